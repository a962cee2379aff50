//! `kodo volume data export` and `import`, judged by GNU tar.
//!
//! Concerns: `volume/archive` `sealed/src/archive` `routes/archive`

use std::path::Path;
use std::process::Command;

use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster};
use kodo_tests_lab::{KodoOutput, Scenario};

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

/// Runs `kodo volume data DIRECTION ARCHIVE`.
fn transfer(scenario: &Scenario, direction: &str, archive: &Path, options: &[&str]) -> KodoOutput {
    let archive = archive.to_str().expect("a path in UTF-8");
    let words = ["volume", "data", direction, archive, "--cluster", scenario.cluster_file()];
    scenario.kodo(&[&words, options].concat())
}

#[test]
#[ignore = "long"]
fn volume_moves_to_a_new_cluster() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let path_of = |name| directory.path().join(name);
    let listing = |archive| shell(directory.path(), LISTING, archive);
    shell(directory.path(), FILES, "sh");

    let scenario = Scenario::powered_off_with_memory(cluster(&[]), MEMORY_MB).boot_and_settle();
    let (active, other) = scenario.wait_roles(SOON);
    let old = scenario.write_records(&active, 0..5);
    assert_eq!(transfer(&scenario, "import", &path_of("first.tar"), &[]).code, 64, "not confirmed");
    let cut = transfer(&scenario, "import", &path_of("cut.tar"), &["--yes"]);
    assert!(cut.code == 1 && cut.text.contains("unchanged"), "{cut:?}");
    assert_eq!(scenario.read_records(&active), old);
    assert_eq!(transfer(&scenario, "import", &path_of("first.tar"), &["--yes"]).code, 0);
    assert_eq!(scenario.read_records(&active), [7].into());

    let lan = scenario.lab.wire().frames(&format!("lan-{active}"), scenario.start_mark().at);
    let is_readable = |frame: &[u8]| frame.windows(12).any(|window| window == b"12345\n12346\n");
    assert!(!lan.is_empty() && !lan.iter().any(|frame| is_readable(&frame.data)));

    // The import is on both disks when the command ends.
    scenario.cut_power(&active, &other, SOON);
    std::fs::write(path_of("second.tar.partial"), "of an interrupted export").expect("a file");
    assert_eq!(transfer(&scenario, "export", &path_of("second.tar"), &[]).code, 0);
    assert_eq!(listing("second.tar"), listing("first.tar"));
    assert_eq!(transfer(&scenario, "export", &path_of("second.tar"), &[]).code, 64, "it exists");
    let mut kept = scenario.write_records(&other, 10..30);
    kept.insert(7);
    let before = scenario.now();
    assert_eq!(transfer(&scenario, "export", &path_of("backup.tar"), &["--stop"]).code, 0);
    scenario.wait_log(&other, "service web was killed by signal 15", before, SOON);
    assert_eq!(scenario.read_records(&other), kept);
    scenario.end();

    let scenario = Scenario::powered_off_with_memory(cluster(&[]), MEMORY_MB).boot_and_settle();
    let active = scenario.wait_active(SOON);
    assert_eq!(transfer(&scenario, "import", &path_of("backup.tar"), &["--yes"]).code, 0);
    assert_eq!(scenario.read_records(&active), kept);
    assert_eq!(transfer(&scenario, "export", &path_of("restored.tar"), &[]).code, 0);
    assert_eq!(listing("restored.tar"), listing("backup.tar"));
    assert_eq!(scenario.kodo(&["restart", "web"]).code, 0);
    assert_eq!(scenario.kodo(&["restart", "vip"]).code, 1);
    scenario.wait_settled();
    scenario.end();
}
