//! Runs `kodo` with limits, and writes container images.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The files of `docker save`, with a place for the list of layers.
pub(crate) const MANIFEST: &str = r#"[{"Config": "config.json", "Layers": [LAYERS]}]"#;
pub(crate) const CONFIG: &str = r#"{"os": "linux", "architecture": "amd64", "config": {"Cmd": ["/server"]},
    "rootfs": {"diff_ids": [LAYERS]}}"#;

/// Runs `kodo` within 256 MB of data and these seconds of processor time. Returns its exit code and
/// output.
pub(crate) fn run_with_limits(home: &Path, seconds: u32, arguments: &str) -> (Option<i32>, String) {
    let script = format!("ulimit -d 262144; ulimit -t {seconds}; exec \"$0\" {arguments} 2>&1");
    let output = Command::new("/bin/sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_kodo")])
        .current_dir(home)
        .env_clear()
        .output()
        .unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(crate) fn shell(home: &Path, script: &str) -> String {
    let done = Command::new("sh").args(["-ec", script]).current_dir(home).output().unwrap();
    assert!(done.status.success(), "{script}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// Replaces `layer.tar` by `image.tar`, which has that layer `count` times.
pub(crate) fn write_container_image(home: &Path, count: usize) {
    let digest = format!("sha256:{}", &shell(home, "sha256sum layer.tar")[..64]);
    for (name, text, layer) in
        [("manifest.json", MANIFEST, "layer.tar"), ("config.json", CONFIG, &digest)]
    {
        let layers = vec![format!("{layer:?}"); count].join(", ");
        fs::write(home.join(name), text.replace("LAYERS", &layers)).unwrap();
    }
    shell(home, "tar --remove-files -cf image.tar manifest.json config.json layer.tar");
}
