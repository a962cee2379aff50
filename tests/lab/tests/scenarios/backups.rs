//! `[[backup]]` and `kodo backup`, against Debian's restic-rest-server.
//!
//! Concerns: `worker/src/backup` `features/backup` `commands/backup` `volume/archive`
//! Concerns: `volume/snapshot` `volume/mapping` `svc/jobs`

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, get_body, upload};
use kodo_tests_lab::repository::{self, BackupServer, LEAP_DAY, RESTIC_MB};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::{Cluster, FileEdits, OperatorDir, Scenario};
use tempfile::TempDir;

use crate::bad_days::assert_keeps_records;

/// Time for a scheduled backup to begin, and for restic to give up.
const LONG: Duration = Duration::from_secs(420);

fn with_backup(changes: FileEdits) -> Cluster {
    cluster([changes, &[repository::backup_table()]].concat().leak()).with_edits_applied()
}

/// Boots a pair whose repository is in `data`.
fn boot(
    cluster: Cluster,
    volume_mb: u64,
    data: &TempDir,
    server: &[&str],
) -> (Scenario, BackupServer) {
    let scenario = Scenario::powered_off(cluster, |machines| {
        machines.memory_mb = MEMORY_MB + RESTIC_MB;
        machines.volume_mb = volume_mb;
    });
    let repository = BackupServer::join(&scenario, data.path(), server);
    (scenario.boot_and_settle(), repository)
}

fn temp_dir() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn kodo_command(scenario: &Scenario, words: &str) -> Command {
    let mut kodo = scenario.kodo_command(&["--cluster", scenario.cluster_file()]);
    kodo.args(words.split(' '));
    kodo
}

/// Runs `kodo WORDS`, which must end with this code and print this. Returns its output.
pub(crate) fn expect_kodo(scenario: &Scenario, words: &str, code: i32, prints: &str) -> String {
    let result = scenario.run_kodo(&mut kodo_command(scenario, words));
    assert!(result.code == code && result.text.contains(prints), "{words}: {result:?}");
    result.text
}

fn spawn_kodo(scenario: &Scenario, words: &str) -> Child {
    kodo_command(scenario, words).stdout(Stdio::null()).spawn().expect("kodo runs")
}

/// Makes a backup, and returns its id.
pub(crate) fn back_up(scenario: &Scenario) -> String {
    let output = expect_kodo(scenario, "backup now", 0, "is complete");
    let line = output.lines().find_map(|line| line.strip_prefix("backup ")?.split_once(' '));
    line.expect("an id").0.to_owned()
}

fn count_backups(scenario: &Scenario) -> usize {
    let list = expect_kodo(scenario, "backup list", 0, "time (UTC)");
    list.lines().skip_while(|line| !line.contains("time (UTC)")).count() - 1
}

fn upload_files(scenario: &Scenario, node: &str, numbers: std::ops::Range<u32>, kibibytes: u32) {
    for number in numbers {
        assert!(upload(scenario.service_port(node), number, kibibytes), "upload {number}");
    }
}

/// The numbers of the uploads that are whole.
fn intact_uploads(scenario: &Scenario, node: &str) -> BTreeSet<u32> {
    let text = get_body(scenario.service_port(node), "/uploads", SOON).expect("an answer");
    text.lines().map(|line| line.parse().expect("a number")).collect()
}

#[test]
#[ignore = "boots machines, in CI"]
fn one_directory_is_restored_after_a_failover() {
    let data = temp_dir();
    let (scenario, repository) = boot(with_backup(&[]), 256, &data, &["--append-only"]);
    let (active, other) = scenario.wait_roles(SOON);
    let first = scenario.write_records(&active, 0..5);
    upload_files(&scenario, &active, 0..3, 100);
    let id = back_up(&scenario);
    let made_at = scenario.wait_backup(&active);
    get_body(scenario.service_port(&active), "/delete/1", SOON).expect("an answer");
    let all = &first | &scenario.write_records(&active, 5..10);
    scenario.lab.power_off(&active).expect("power");
    scenario.wait_served_by(&other, SOON);
    assert!(scenario.wait_backup(&other) >= made_at);

    expect_kodo(&scenario, &format!("backup restore /data/uploads --at {id}"), 64, "uploads/");
    assert_eq!(intact_uploads(&scenario, &other), [0, 2].into());
    expect_kodo(
        &scenario,
        &format!("backup restore /data/uploads --at {id} --yes"),
        0,
        "is running again",
    );
    assert_eq!(
        (intact_uploads(&scenario, &other), scenario.read_records(&other)),
        ([0, 1, 2].into(), all)
    );
    assert_eq!(repository.restic(&["dump", &id, "/records"]), "0\n1\n2\n3\n4\n");
    scenario.end_unchecked();
}

/// Starts a backup, and keeps it from ending once it has its snapshot.
fn start_stuck_backup(
    scenario: &Scenario,
    repository: &BackupServer,
    node: &str,
    number: u32,
) -> Child {
    upload_files(scenario, node, number..number + 1, 20 << 10);
    let before = scenario.now();
    let kodo = spawn_kodo(scenario, "backup now");
    scenario.wait_log(node, "snapshot taken", before, SOON);
    repository.pause();
    kodo
}

#[test]
#[ignore = "long"]
fn interrupted_backup_does_not_count_and_delays_nothing() {
    let data = temp_dir();
    let (scenario, mut repository) = boot(with_backup(&[]), 512, &data, &[]);
    let (active, other) = scenario.wait_roles(SOON);
    scenario.wait_backup(&active);
    let assert_backup_fails = |mut kodo: Child, repository: &mut BackupServer| {
        assert!(!kodo.wait().expect("its end").success());
        repository.restart(&scenario, &[]);
        assert_eq!(count_backups(&scenario), 1);
    };
    assert_keeps_records(&scenario, &active, 0, || {
        let kodo = start_stuck_backup(&scenario, &repository, &active, 0);
        let before = scenario.now();
        let began = Instant::now();
        scenario.kodo(&["move", "www", &other]);
        scenario.wait_served_by(&other, SOON);
        println!("moved in {:?}", began.elapsed());
        assert!(!scenario.has_logged(&active, "ALERT", before));
        assert_backup_fails(kodo, &mut repository);

        let kodo = start_stuck_backup(&scenario, &repository, &other, 1);
        scenario.lab.power_off(&other).expect("power");
        scenario.wait_served_by(&active, SOON);
        assert_backup_fails(kodo, &mut repository);

        let mut kodo = start_stuck_backup(&scenario, &repository, &active, 2);
        expect_kodo(&scenario, "volume data export -", 1, "has the volume's snapshot");
        // That is more than the snapshot has room for, so the backup takes another one.
        let before = scenario.now();
        assert_eq!(
            get_body(scenario.service_port(&active), "/fill", LONG).as_deref(),
            Some("full")
        );
        repository.restart(&scenario, &[]);
        assert!(kodo.wait().expect("its end").success());
        assert!(scenario.has_logged(&active, "snapshot taken", before));
        assert!(!scenario.has_logged(&active, "service web", before));
    });
    let files = repository.restic(&["ls", "--long", "--tag", "complete", "latest"]);
    assert!(files.contains(&(256 << 20).to_string()), "{files}");
    expect_kodo(&scenario, "backup verify", 0, "is intact");
    assert_eq!(count_backups(&scenario), 2);
    repository.restic(&["check", "--read-data"]);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn lasting_faults_reach_the_webhook_and_the_backup_is_made_up() {
    const EACH_MINUTE: (&str, &str) =
        ("\nschedule = \"0 0 29 2 *\"", "\nschedule = \"* * * * *\"\nkeep = [\"1 daily\"]");
    assert!(EACH_MINUTE.0.contains(LEAP_DAY));
    let data = temp_dir();
    let cluster = with_backup(&[WEBHOOK, ("192.168.0.5", "192.168.0.4")]);
    let (scenario, mut repository) = boot(cluster, 256, &data, &[]);
    let monitor = AlertReceiver::join(&scenario);
    let (active, other) = scenario.wait_roles(SOON);
    let made_at = scenario.wait_backup(&active);
    let apply = |changes: FileEdits| {
        let mut text = fs::read_to_string(scenario.cluster_file()).expect("the cluster file");
        changes.iter().for_each(|(old, new)| text = text.replace(old, new));
        let file = Path::new(scenario.cluster_file()).with_file_name("changed.toml");
        fs::write(&file, text).expect("written");
        assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    };
    let wait_alert =
        |text: &str| scenario.wait_for(text, LONG, |_| monitor.mentions(text).then_some(()));
    let wait_healthy = |node: &str| {
        scenario.wait_status(node, "health", LONG, |status| {
            (status["health"] == "healthy").then_some(())
        });
    };
    assert_keeps_records(&scenario, &other, 0, || {
        apply(&[EACH_MINUTE, ("right.password", "wrong.password")]);
        wait_alert("does not open the repository");
        wait_alert("job-overdue");
        // The other node knows of it at once.
        scenario.kodo(&["move", "www", &other]);
        scenario.wait_served_by(&other, SOON);
        let status = scenario.admin(&other).status().expect("a status");
        assert!(status["problems"].to_string().contains("job-overdue"), "{status}");
        let series = "kodo_job_last_success_timestamp_seconds{service=\"backup\",name=\"create\"}";
        assert!(monitor.scrape(&other).contains(&format!("{series} {made_at}")));
        assert_eq!(repository.restic(&["list", "snapshots"]).lines().count(), 1);
        apply(&[EACH_MINUTE]);
        wait_healthy(&other);

        repository.restart(&scenario, &["--max-size", &(repository.size() + 100_000).to_string()]);
        upload_files(&scenario, &other, 0..1, 1024);
        wait_alert("507 Insufficient Storage");
        let complete = repository.restic(&["ls", "--tag", "complete", "latest"]);
        assert!(complete.contains("/records") && !complete.contains("/uploads/0"));
        repository.restart(&scenario, &[]);
        wait_healthy(&other);

        repository.stop();
        wait_alert("connection refused");
        repository.restart(&scenario, &[]);
        wait_healthy(&other);
    });
    assert!(repository.restic(&["ls", "--tag", "complete", "latest"]).contains("/uploads/0"));
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn full_volume_is_restored_through_a_power_cut_and_into_a_new_pair() {
    const MEBIBYTES: u32 = 100;
    let data = temp_dir();
    let cluster = with_backup(&[]);
    let (scenario, mut repository) = boot(cluster, 128, &data, &[]);
    let (active, other) = scenario.wait_roles(SOON);
    let kept = (scenario.write_records(&active, 0..5), (0..MEBIBYTES).collect::<BTreeSet<_>>());
    upload_files(&scenario, &active, 0..MEBIBYTES, 1024);
    scenario
        .wait_volume(&active, "90 % in use", |volume| volume["used_percent"].as_u64() >= Some(90));
    scenario.wait_backup(&active);
    back_up(&scenario);
    scenario.write_records(&active, 5..10);
    let staging = temp_dir();
    fs::create_dir(staging.path().join("files")).expect("a directory");
    fs::write(staging.path().join("files/large"), vec![1; 50 << 20]).expect("a file");
    let import = format!("volume data import {} --yes", pack_files(staging.path()));
    expect_kodo(&scenario, &import, 1, "add --in-place");

    let before = scenario.now();
    let mut kodo = spawn_kodo(&scenario, "backup restore --yes");
    scenario.wait_log(&active, "erasing", before, SOON);
    scenario.wait_volume(&active, "few files", |volume| volume["used_percent"].as_u64() < Some(50));
    scenario.wait_volume(&active, "some new files", |volume| {
        volume["used_percent"].as_u64() > Some(20)
    });
    repository.pause();
    let cut = scenario.now();
    scenario.lab.power_off(&active).expect("power");
    assert!(!kodo.wait().expect("its end").success());
    repository.restart(&scenario, &[]);
    let assert_not_served = |node: &str| {
        scenario.wait_status(node, "the problem", SOON, |status| {
            status["problems"].to_string().contains("volume-incomplete").then_some(())
        });
        assert_eq!(get_body(scenario.service_port(node), "/all", Duration::from_secs(3)), None);
    };
    assert_not_served(&other);
    scenario.lab.power_on(&active).expect("power");
    scenario.wait_volume(&active, "a current replica", |volume| volume["copy"] == "in-sync");
    scenario.kodo(&["move", "www", &active]);
    scenario.wait_volume(&active, "the mount", |volume| volume["mounted"] == true);
    assert_not_served(&active);
    assert!(scenario.nodes().iter().all(|node| !scenario.has_logged(
        node,
        "member web is up",
        cut
    )));
    // A full repository cannot even store a lock.
    repository.restart(&scenario, &["--max-size", "1000"]);
    expect_kodo(&scenario, "backup restore --yes", 0, "is running again");
    assert_eq!((scenario.read_records(&active), intact_uploads(&scenario, &active)), kept);
    scenario.end_unchecked();
    drop(repository);

    let (scenario, _repository) = boot(cluster, 128, &data, &[]);
    let active = scenario.wait_active(SOON);
    let before = count_backups(&scenario);
    expect_kodo(&scenario, "backup now", 1, "backups of an earlier volume");
    expect_kodo(&scenario, "backup restore --yes", 0, "is running again");
    assert_eq!((scenario.read_records(&active), intact_uploads(&scenario, &active)), kept);
    back_up(&scenario);
    assert!(count_backups(&scenario) > before);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn xfs_is_restored_while_its_service_cannot_start() {
    let data = temp_dir();
    let staging = temp_dir();
    let xfs = with_backup(&[("mount = ", "file_system = \"xfs\"\nmount = ")]);
    let (scenario, _repository) = boot(xfs, 512, &data, &[]);
    let active = scenario.wait_active(SOON);
    let kept = scenario.write_records(&active, 0..5);
    scenario.wait_backup(&active);
    let id = back_up(&scenario);
    // The service cannot open a directory.
    fs::create_dir_all(staging.path().join("files/records")).expect("a directory");
    expect_kodo(
        &scenario,
        &format!("volume data import {} --yes", pack_files(staging.path())),
        1,
        "did not start",
    );
    scenario.wait_holder(&active, "www", None, LONG);
    expect_kodo(&scenario, &format!("backup restore --at {id} --yes"), 0, "is running again");
    assert_eq!(scenario.read_records(&scenario.wait_active(SOON)), kept);
    scenario.end_unchecked();
}

/// Packs the directory `files`, and returns the archive's path.
fn pack_files(staging: &Path) -> String {
    let words = "--owner=1000 --group=1000 --remove-files -cf ../files.tar .";
    let packed =
        Command::new("tar").args(words.split(' ')).current_dir(staging.join("files")).output();
    assert!(staging.join("files.tar").exists(), "{packed:?}");
    staging.join("files.tar").display().to_string()
}

#[test]
#[ignore = "long"]
fn second_backup_of_many_files_sends_little_and_memory_is_bounded() {
    const FILES: u32 = 100_000;
    let data = temp_dir();
    let staging = temp_dir();
    for number in 0..FILES {
        let path = staging.path().join(format!("files/media/{}/{number}", number % 300));
        let content: Vec<u8> = (0..1342).flat_map(|_| fastrand::u64(..).to_ne_bytes()).collect();
        fs::create_dir_all(path.with_file_name("")).expect("a directory");
        fs::write(path, content).expect("a file");
    }
    let archive = pack_files(staging.path());
    let cluster = with_backup(&[]).with(&[("\nverify =", "\nmemory = \"384M\"\nverify =")]);
    let (scenario, repository) = boot(cluster, 3072, &data, &[]);
    let active = scenario.wait_active(SOON);
    scenario.wait_backup(&active);
    expect_kodo(&scenario, &format!("volume data import {archive} --yes"), 0, "is running again");
    let timed = |what: &str| {
        let before = repository.size();
        let began = Instant::now();
        back_up(&scenario);
        println!("{what}: {} bytes in {:?}", repository.size() - before, began.elapsed());
        repository.size() - before
    };
    let first = timed("the first backup");
    upload_files(&scenario, &active, 0..1, 1024);
    let second = timed("the second backup");
    assert!(first > 1 << 30 && second < first / 100);
    assert!(!scenario.has_logged(&active, "out of memory", scenario.start_mark()));
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn recorded_backup_of_version_1_is_restored_and_continued() {
    let data = temp_dir();
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/../released/backup-1");
    let copied = Command::new("cp").args(["-r", recorded]).arg(data.path().join("site")).status();
    assert!(copied.expect("cp").success());
    let (scenario, _repository) = boot(with_backup(&[]), 128, &data, &[]);
    let active = scenario.wait_active(SOON);
    assert_eq!(count_backups(&scenario), 2);
    expect_kodo(&scenario, "backup restore --yes", 0, "is running again");
    assert_eq!(scenario.read_records(&active), (0..5).collect());
    assert_eq!(intact_uploads(&scenario, &active), [0, 1].into());
    back_up(&scenario);
    expect_kodo(&scenario, "backup verify", 0, "is intact");
    scenario.end_unchecked();
}
