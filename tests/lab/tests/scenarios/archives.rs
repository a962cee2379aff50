//! `kodo volume data export` and `import`, judged by GNU tar.
//!
//! Concerns: `volume/archive` `sealed/src/archive` `routes/archive`

use std::path::Path;
use std::process::Command;

use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster};
use kodo_tests_lab::{Story, Told};

/// Files of several users, some of them closed to the service.
const FILES: &str = "mkdir -p files/private/empty; cd files
    echo 7 > records; chown 1000:1000 records
    seq 500000 > private/numbers; ln private/numbers twin; ln -s /etc/passwd link
    chown -R 5432:70000 private; chown -h 3:4 link; chmod 4400 twin; chmod 2700 private
    tar -cf ../first.tar .; head -c 2000384 ../first.tar > ../cut.tar";
/// The names, types, modes, owners, links and contents in the archive `$0`.
const LISTING: &str = "mkdir $0.d; cd $0.d; tar --numeric-owner -xpf ../$0
    find . -mindepth 1 -printf '%p %y %m %U:%G %n %l\\n' -type f -exec cksum {} + | sort";

fn shell(directory: &Path, script: &str, argument: &str) -> String {
    let done = Command::new("sh").args(["-ec", script, argument]).current_dir(directory).output();
    let done = done.expect("sh");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).expect("text")
}

fn transfer(story: &Story, direction: &str, archive: &Path, options: &[&str]) -> Told {
    let archive = archive.to_str().expect("a path in UTF-8");
    let words = ["volume", "data", direction, archive, "--cluster", story.cluster_file()];
    story.kodo(&[&words, options].concat())
}

#[test]
#[ignore = "long"]
fn volume_moves_to_a_new_cluster() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let desk = tempfile::tempdir().expect("a directory");
    let at = |name| desk.path().join(name);
    let listing = |archive| shell(desk.path(), LISTING, archive);
    shell(desk.path(), FILES, "sh");

    let story = Story::sized(cluster(&[]), MEMORY_MB).up();
    let (active, other) = story.roles(SOON);
    let old = story.writes(&active, 0..5);
    assert_eq!(transfer(&story, "import", &at("first.tar"), &[]).code, 64, "not confirmed");
    let cut = transfer(&story, "import", &at("cut.tar"), &["--yes"]);
    assert!(cut.code == 1 && cut.text.contains("unchanged"), "{cut:?}");
    assert_eq!(story.records(&active), old);
    assert_eq!(transfer(&story, "import", &at("first.tar"), &["--yes"]).code, 0);
    assert_eq!(story.records(&active), [7].into());

    let lan = story.lab.wire().frames(&format!("lan-{active}"), story.began().at);
    let is_readable = |frame: &[u8]| frame.windows(12).any(|window| window == b"12345\n12346\n");
    assert!(!lan.is_empty() && !lan.iter().any(|frame| is_readable(&frame.data)));

    // The import is on both disks when the command ends.
    story.power_loss(&active, &other, SOON);
    assert_eq!(transfer(&story, "export", &at("second.tar"), &[]).code, 0);
    assert_eq!(listing("second.tar"), listing("first.tar"));
    assert_eq!(transfer(&story, "export", &at("second.tar"), &[]).code, 64, "it exists");
    let mut kept = story.writes(&other, 10..30);
    kept.insert(7);
    let before = story.now();
    assert_eq!(transfer(&story, "export", &at("backup.tar"), &["--stop"]).code, 0);
    story.says(&other, "service web was killed by signal 15", before, SOON);
    assert_eq!(story.records(&other), kept);
    story.end();

    let story = Story::sized(cluster(&[]), MEMORY_MB).up();
    let active = story.serving(SOON);
    assert_eq!(transfer(&story, "import", &at("backup.tar"), &["--yes"]).code, 0);
    assert_eq!(story.records(&active), kept);
    assert_eq!(transfer(&story, "export", &at("restored.tar"), &[]).code, 0);
    assert_eq!(listing("restored.tar"), listing("backup.tar"));
    assert_eq!(story.kodo(&["restart", "web"]).code, 0);
    assert_eq!(story.kodo(&["restart", "vip"]).code, 1);
    story.settled();
    story.end();
}
