//! `[[backup]]` and `kodo backup`, against Debian's restic-rest-server.
//!
//! Concerns: `worker/src/backup` `features/backup` `commands/backup` `volume/archive`
//! Concerns: `volume/snapshot` `volume/mapping` `svc/jobs`

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kodo_tests_lab::records::{MEMORY_MB, SOON, ask, cluster, upload};
use kodo_tests_lab::repository::{self, LEAP_DAY, RESTIC_MB, Repository};
use kodo_tests_lab::site::{Monitor, WEBHOOK};
use kodo_tests_lab::{Cluster, Desk, Story, Variant};
use tempfile::TempDir;

use crate::bad_days::keeps_records;

/// Time for a scheduled backup to begin, and for restic to give up.
const LONG: Duration = Duration::from_secs(420);

fn with_backup(changes: Variant) -> Cluster {
    cluster([changes, &[repository::table()]].concat().leak()).changed()
}

/// Boots a pair whose repository is in `data`.
fn boot(cluster: Cluster, volume_mb: u64, data: &TempDir, server: &[&str]) -> (Story, Repository) {
    let story = Story::dark_on(cluster, |machines| {
        machines.memory_mb = MEMORY_MB + RESTIC_MB;
        machines.volume_mb = volume_mb;
    });
    let repository = Repository::join(&story, data.path(), server);
    (story.up(), repository)
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn command(story: &Story, words: &str) -> Command {
    let mut kodo = story.kodo_command(&["--cluster", story.cluster_file()]);
    kodo.args(words.split(' '));
    kodo
}

/// Runs `kodo WORDS`, which must end with this code and print this. Returns its output.
pub(crate) fn run(story: &Story, words: &str, code: i32, prints: &str) -> String {
    let told = story.run_kodo(&mut command(story, words));
    assert!(told.code == code && told.text.contains(prints), "{words}: {told:?}");
    told.text
}

fn start(story: &Story, words: &str) -> Child {
    command(story, words).stdout(Stdio::null()).spawn().expect("kodo runs")
}

/// Makes a backup, and returns its id.
pub(crate) fn back_up(story: &Story) -> String {
    let output = run(story, "backup now", 0, "is complete");
    let line = output.lines().find_map(|line| line.strip_prefix("backup ")?.split_once(' '));
    line.expect("an id").0.to_owned()
}

fn count(story: &Story) -> usize {
    let list = run(story, "backup list", 0, "time (UTC)");
    list.lines().skip_while(|line| !line.contains("time (UTC)")).count() - 1
}

fn uploads(story: &Story, node: &str, numbers: std::ops::Range<u32>, kibibytes: u32) {
    for number in numbers {
        assert!(upload(story.port(node), number, kibibytes), "upload {number}");
    }
}

/// The numbers of the uploads that are whole.
fn whole(story: &Story, node: &str) -> BTreeSet<u32> {
    let text = ask(story.port(node), "/uploads", SOON).expect("an answer");
    text.lines().map(|line| line.parse().expect("a number")).collect()
}

#[test]
#[ignore = "boots machines, in CI"]
fn one_directory_is_restored_after_a_failover() {
    let data = directory();
    let (story, repository) = boot(with_backup(&[]), 256, &data, &["--append-only"]);
    let (active, other) = story.roles(SOON);
    let first = story.writes(&active, 0..5);
    uploads(&story, &active, 0..3, 100);
    let id = back_up(&story);
    let made_at = story.has_backup(&active);
    ask(story.port(&active), "/delete/1", SOON).expect("an answer");
    let all = &first | &story.writes(&active, 5..10);
    story.lab.power_off(&active).expect("power");
    story.served_by(&other, SOON);
    assert!(story.has_backup(&other) >= made_at);

    run(&story, &format!("backup restore /data/uploads --at {id}"), 64, "uploads/");
    assert_eq!(whole(&story, &other), [0, 2].into());
    run(&story, &format!("backup restore /data/uploads --at {id} --yes"), 0, "is running again");
    assert_eq!((whole(&story, &other), story.records(&other)), ([0, 1, 2].into(), all));
    assert_eq!(repository.restic(&["dump", &id, "/records"]), "0\n1\n2\n3\n4\n");
    story.measured();
}

/// Starts a backup, and keeps it from ending once it has its snapshot.
fn stuck_backup(story: &Story, repository: &Repository, node: &str, number: u32) -> Child {
    uploads(story, node, number..number + 1, 20 << 10);
    let before = story.now();
    let kodo = start(story, "backup now");
    story.says(node, "snapshot taken", before, SOON);
    repository.pause();
    kodo
}

#[test]
#[ignore = "long"]
fn interrupted_backup_does_not_count_and_delays_nothing() {
    let data = directory();
    let (story, mut repository) = boot(with_backup(&[]), 512, &data, &[]);
    let (active, other) = story.roles(SOON);
    story.has_backup(&active);
    let has_failed = |mut kodo: Child, repository: &mut Repository| {
        assert!(!kodo.wait().expect("its end").success());
        repository.restart(&story, &[]);
        assert_eq!(count(&story), 1);
    };
    keeps_records(&story, &active, 0, || {
        let kodo = stuck_backup(&story, &repository, &active, 0);
        let before = story.now();
        let began = Instant::now();
        story.kodo(&["move", "www", &other]);
        story.served_by(&other, SOON);
        println!("moved in {:?}", began.elapsed());
        assert!(!story.said(&active, "ALERT", before));
        has_failed(kodo, &mut repository);

        let kodo = stuck_backup(&story, &repository, &other, 1);
        story.lab.power_off(&other).expect("power");
        story.served_by(&active, SOON);
        has_failed(kodo, &mut repository);

        let mut kodo = stuck_backup(&story, &repository, &active, 2);
        run(&story, "volume data export -", 1, "has the volume's snapshot");
        // That is more than the snapshot has room for, so the backup takes another one.
        let before = story.now();
        assert_eq!(ask(story.port(&active), "/fill", LONG).as_deref(), Some("full"));
        repository.restart(&story, &[]);
        assert!(kodo.wait().expect("its end").success());
        assert!(story.said(&active, "snapshot taken", before));
        assert!(!story.said(&active, "service web", before));
    });
    let files = repository.restic(&["ls", "--long", "--tag", "complete", "latest"]);
    assert!(files.contains(&(256 << 20).to_string()), "{files}");
    run(&story, "backup verify", 0, "is intact");
    assert_eq!(count(&story), 2);
    repository.restic(&["check", "--read-data"]);
    story.measured();
}

#[test]
#[ignore = "long"]
fn lasting_faults_reach_the_webhook_and_the_backup_is_made_up() {
    const EACH_MINUTE: (&str, &str) =
        ("\nschedule = \"0 0 29 2 *\"", "\nschedule = \"* * * * *\"\nkeep = [\"1 daily\"]");
    assert!(EACH_MINUTE.0.contains(LEAP_DAY));
    let data = directory();
    let cluster = with_backup(&[WEBHOOK, ("192.168.0.5", "192.168.0.4")]);
    let (story, mut repository) = boot(cluster, 256, &data, &[]);
    let monitor = Monitor::join(&story);
    let (active, other) = story.roles(SOON);
    let made_at = story.has_backup(&active);
    let apply = |changes: Variant| {
        let mut text = fs::read_to_string(story.cluster_file()).expect("the cluster file");
        changes.iter().for_each(|(old, new)| text = text.replace(old, new));
        let file = Path::new(story.cluster_file()).with_file_name("changed.toml");
        fs::write(&file, text).expect("written");
        assert_eq!(Desk::kodo(&story, &["apply", "--yes"], &file).code, 0);
    };
    let alerts = |text: &str| story.waits(text, LONG, |_| monitor.mentions(text).then_some(()));
    let is_healthy = |node: &str| {
        story.status(node, "health", LONG, |it| (it["health"] == "healthy").then_some(()));
    };
    keeps_records(&story, &other, 0, || {
        apply(&[EACH_MINUTE, ("right.password", "wrong.password")]);
        alerts("does not open the repository");
        alerts("job-overdue");
        // The other node knows of it at once.
        story.kodo(&["move", "www", &other]);
        story.served_by(&other, SOON);
        let status = story.admin(&other).status().expect("a status");
        assert!(status["problems"].to_string().contains("job-overdue"), "{status}");
        let series = "kodo_job_last_success_timestamp_seconds{service=\"backup\",name=\"create\"}";
        assert!(monitor.scrape(&other).contains(&format!("{series} {made_at}")));
        assert_eq!(repository.restic(&["list", "snapshots"]).lines().count(), 1);
        apply(&[EACH_MINUTE]);
        is_healthy(&other);

        repository.restart(&story, &["--max-size", &(repository.size() + 100_000).to_string()]);
        uploads(&story, &other, 0..1, 1024);
        alerts("507 Insufficient Storage");
        let complete = repository.restic(&["ls", "--tag", "complete", "latest"]);
        assert!(complete.contains("/records") && !complete.contains("/uploads/0"));
        repository.restart(&story, &[]);
        is_healthy(&other);

        repository.stop();
        alerts("connection refused");
        repository.restart(&story, &[]);
        is_healthy(&other);
    });
    assert!(repository.restic(&["ls", "--tag", "complete", "latest"]).contains("/uploads/0"));
    story.measured();
}

#[test]
#[ignore = "long"]
fn full_volume_is_restored_through_a_power_cut_and_into_a_new_pair() {
    const MEBIBYTES: u32 = 100;
    let data = directory();
    let cluster = with_backup(&[]);
    let (story, mut repository) = boot(cluster, 128, &data, &[]);
    let (active, other) = story.roles(SOON);
    let kept = (story.writes(&active, 0..5), (0..MEBIBYTES).collect::<BTreeSet<_>>());
    uploads(&story, &active, 0..MEBIBYTES, 1024);
    story.volume(&active, "90 % in use", |it| it["used_percent"].as_u64() >= Some(90));
    story.has_backup(&active);
    back_up(&story);
    story.writes(&active, 5..10);

    let before = story.now();
    let mut kodo = start(&story, "backup restore --yes");
    story.says(&active, "erasing", before, SOON);
    story.volume(&active, "few files", |it| it["used_percent"].as_u64() < Some(50));
    story.volume(&active, "some new files", |it| it["used_percent"].as_u64() > Some(20));
    repository.pause();
    let cut = story.now();
    story.lab.power_off(&active).expect("power");
    assert!(!kodo.wait().expect("its end").success());
    repository.restart(&story, &[]);
    let is_held = |node: &str| {
        story.status(node, "the problem", SOON, |status| {
            status["problems"].to_string().contains("volume-incomplete").then_some(())
        });
        assert_eq!(ask(story.port(node), "/all", Duration::from_secs(3)), None);
    };
    is_held(&other);
    story.lab.power_on(&active).expect("power");
    story.volume(&active, "a current replica", |volume| volume["copy"] == "in-sync");
    story.kodo(&["move", "www", &active]);
    story.volume(&active, "the mount", |volume| volume["mounted"] == true);
    is_held(&active);
    assert!(story.nodes().iter().all(|node| !story.said(node, "member web is up", cut)));
    // A full repository cannot even store a lock.
    repository.restart(&story, &["--max-size", "1000"]);
    run(&story, "backup restore --yes", 0, "is running again");
    assert_eq!((story.records(&active), whole(&story, &active)), kept);
    story.measured();
    drop(repository);

    let (story, _repository) = boot(cluster, 128, &data, &[]);
    let active = story.serving(SOON);
    let before = count(&story);
    run(&story, "backup now", 1, "backups of an earlier volume");
    run(&story, "backup restore --yes", 0, "is running again");
    assert_eq!((story.records(&active), whole(&story, &active)), kept);
    back_up(&story);
    assert!(count(&story) > before);
    story.measured();
}

#[test]
#[ignore = "long"]
fn xfs_is_restored_while_its_service_cannot_start() {
    let data = directory();
    let desk = directory();
    let xfs = with_backup(&[("mount = ", "file_system = \"xfs\"\nmount = ")]);
    let (story, _repository) = boot(xfs, 512, &data, &[]);
    let active = story.serving(SOON);
    let kept = story.writes(&active, 0..5);
    story.has_backup(&active);
    let id = back_up(&story);
    // The service cannot open a directory.
    fs::create_dir_all(desk.path().join("files/records")).expect("a directory");
    run(&story, &format!("volume data import {} --yes", archive(desk.path())), 1, "did not start");
    story.holds(&active, "www", None, LONG);
    run(&story, &format!("backup restore --at {id} --yes"), 0, "is running again");
    assert_eq!(story.records(&story.serving(SOON)), kept);
    story.measured();
}

/// Packs the directory `files`, and returns the archive's path.
fn archive(desk: &Path) -> String {
    let words = "--owner=1000 --group=1000 --remove-files -cf ../files.tar .";
    let packed =
        Command::new("tar").args(words.split(' ')).current_dir(desk.join("files")).output();
    assert!(desk.join("files.tar").exists(), "{packed:?}");
    desk.join("files.tar").display().to_string()
}

#[test]
#[ignore = "long"]
fn second_backup_of_many_files_sends_little_and_memory_is_bounded() {
    const FILES: u32 = 100_000;
    let data = directory();
    let desk = directory();
    for number in 0..FILES {
        let path = desk.path().join(format!("files/media/{}/{number}", number % 300));
        let content: Vec<u8> = (0..1342).flat_map(|_| fastrand::u64(..).to_ne_bytes()).collect();
        fs::create_dir_all(path.with_file_name("")).expect("a directory");
        fs::write(path, content).expect("a file");
    }
    let archive = archive(desk.path());
    let cluster = with_backup(&[]).with(&[("\nverify =", "\nmemory = \"384M\"\nverify =")]);
    let (story, repository) = boot(cluster, 3072, &data, &[]);
    let active = story.serving(SOON);
    story.has_backup(&active);
    run(&story, &format!("volume data import {archive} --yes"), 0, "is running again");
    let timed = |what: &str| {
        let before = repository.size();
        let began = Instant::now();
        back_up(&story);
        println!("{what}: {} bytes in {:?}", repository.size() - before, began.elapsed());
        repository.size() - before
    };
    let first = timed("the first backup");
    uploads(&story, &active, 0..1, 1024);
    let second = timed("the second backup");
    assert!(first > 1 << 30 && second < first / 100);
    assert!(!story.said(&active, "out of memory", story.began()));
    story.measured();
}
