//! `kodo import` as an operator runs it: its output, files and exit codes.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn kodo(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kodo")).args(args).env_clear().output().unwrap()
}

fn sample(name: &str) -> String {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("import/samples");
    samples.join(name).display().to_string()
}

/// A new directory for the files of a test.
fn test_directory(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = std::fs::remove_dir_all(&root);
    std::fs::create_dir_all(&root).unwrap();
    root
}

fn stdout_and_stderr(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (text(&output.stdout), text(&output.stderr))
}

#[test]
fn help_says_how_to_begin() {
    let output = kodo(&["import", "--help"]);
    let (out, _) = stdout_and_stderr(&output);
    assert_eq!(output.status.code(), Some(0));
    for word in ["haresources", "cibadmin -Q", "--machine", "REPLACE", "kodo keygen"] {
        assert!(out.contains(word), "{word} in\n{out}");
    }
}

#[test]
fn imported_file_passes_kodo_check() {
    let root = test_directory("import-written");
    let out = root.join("cluster.toml").display().to_string();
    let cf = sample("made-heartbeat-pair/ha.cf");
    let resources = sample("made-heartbeat-pair/haresources");
    let output = kodo(&["import", &cf, &resources, "-o", &out]);
    let (stdout, left) = stdout_and_stderr(&output);
    assert_eq!(output.status.code(), Some(0), "{left}");
    assert!(stdout.contains(&format!("kodo check {out}")), "{stdout}");
    assert!(left.contains("ha.cf:17: respawn: no programs are started"), "{left}");
    let checked = kodo(&["check", &out]);
    assert_eq!(checked.status.code(), Some(0));
    assert!(
        stdout_and_stderr(&checked)
            .0
            .contains("warning: this is the placeholder key of `kodo import`")
    );

    // An existing file is not overwritten.
    let output = kodo(&["import", &cf, &resources, "-o", &out]);
    let (_, why) = stdout_and_stderr(&output);
    assert_eq!(output.status.code(), Some(1));
    assert!(why.contains("name a file that does not exist yet"), "{why}");
}

#[test]
fn a_refusal_says_where_and_what_to_do() {
    let root = test_directory("import-refused");
    let broken = root.join("keepalived.conf");
    std::fs::write(&broken, "! mine\nvrrp_instance V {\n").unwrap();
    let broken = broken.display().to_string();
    let cases = [
        (broken.as_str(), ":2: the block `vrrp_instance` is not closed; close it"),
        ("nowhere/ha.cf", "name a file that can be read"),
    ];
    for (file, words) in cases {
        let output = kodo(&["import", file]);
        let (out, why) = stdout_and_stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{why}");
        assert!(out.is_empty(), "{out}");
        assert!(why.contains(words), "{words} in {why}");
    }
    assert_eq!(kodo(&["import"]).status.code(), Some(64));
}

#[test]
fn machine_and_gateway_options_replace_placeholders() {
    let resources = sample("made-heartbeat-pair/haresources");
    let output = kodo(&[
        "import",
        &resources,
        "--gateway",
        "192.168.0.1",
        "--machine",
        "alpha=192.168.0.18/24,52:54:00:00:01:01,52:54:00:00:01:02",
        "--machine",
        "beta=192.168.0.19/24,52:54:00:00:02:01,52:54:00:00:02:02",
    ]);
    let (out, _) = stdout_and_stderr(&output);
    let left: Vec<&str> = out.lines().filter(|line| line.contains("REPLACE:")).collect();
    assert_eq!(left.len(), 4, "the key, the token, ha.cf's times and what to ping: {left:#?}");
    let output = kodo(&["import", &resources, "--machine", "alpha"]);
    assert_eq!(output.status.code(), Some(64));
}

#[test]
fn the_result_is_the_same_from_any_directory() {
    let root = test_directory("import-paths");
    let haproxy = "frontend door\n    bind :80\n    acl banned src -f /opt/app/deny.lst\n    \
        acl staff src -f /srv/lists/staff.lst\n";
    for (path, text) in [
        ("old/opt/app/haproxy.cfg", haproxy),
        ("old/opt/app/deny.lst", "10.9.0.1\n"),
        ("old/srv/lists/staff.lst", "10.9.0.2\n"),
    ] {
        std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        std::fs::write(root.join(path), text).unwrap();
    }
    std::os::unix::fs::symlink("old/opt/app", root.join("alias")).unwrap();
    let whole = root.join("old/opt/app/haproxy.cfg").display().to_string();
    let ways = [
        ("old", "opt/app/haproxy.cfg"),
        ("old", &whole),
        ("", "old/opt/app/haproxy.cfg"),
        ("", "alias/haproxy.cfg"),
        ("old/opt/app", "haproxy.cfg"),
        ("old/srv", "../opt/./app/haproxy.cfg"),
    ];
    let mut results = Vec::new();
    for (number, (directory, path)) in ways.into_iter().enumerate() {
        let out = root.join(number.to_string());
        std::fs::create_dir(&out).unwrap();
        let mut import = Command::new(env!("CARGO_BIN_EXE_kodo"));
        import.current_dir(root.join(directory)).args(["import", path, "-o"]);
        assert!(import.arg(out.join("cluster.toml")).output().unwrap().status.success(), "{path}");
        let files =
            ["cluster.toml", "haproxy-files/opt/app/deny.lst", "haproxy-files/srv/lists/staff.lst"];
        results.push(files.map(|file| std::fs::read_to_string(out.join(file)).expect(path)));
        assert_eq!(results[number], results[0], "{path}");
    }
}
