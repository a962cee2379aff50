//! Backups of a busy PostgreSQL and its uploads, each restored by `kodo backup drill`.
//!
//! Concerns: `commands/backup/drill` `volume/snapshot` `host-tools/src/lab`

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::records::{self, get_body, upload};
use kodo_tests_lab::repository::{self, ADDRESS, BackupServer, RESTIC_MB};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::{DATABASE, FileEdits, KodoOutput, Scenario, command};

use crate::backups::back_up;
use crate::sql::SLOW;

const UPLOADS: FileEdits = &[
    (
        "\n[[group]]",
        "\n[[service]]\nname = \"web\"\nprogram = \"../records\"\nuser = \"1000\"\nprobe = { kind = \"tcp\" }\n\n[[group]]",
    ),
    ("\"postgresql\", \"vip\"", "\"postgresql\", \"web\", \"vip\""),
    records::NO_BOOT_DISK,
    WEBHOOK,
];
/// A post lasts for so many further ones. Then its row is deleted, and after that its file.
const KEPT_POSTS: u32 = 3;

/// The owner's check. The lab's nodes also try to reach the receiver of alerts, and the repository.
const CHECK: &str = r#"set -e
file=$2
kodo() { "$0" --cluster "$file" "$@"; }
kodo run postgresql -- pg_amcheck --install-missing --heapallindexed --parent-check
kodo run postgresql -- psql -Atc "select 'post ' || n from posts union select 'row ' || n from files"
kodo run web -- /usr/bin/records uploads | sed 's/^/file /'
kodo alert test || true
if kodo run postgresql -- psql 'host=192.168.0.7 port=8000 connect_timeout=2' -c ''; then exit 99; fi
exit "$1""#;

/// Runs statements, which must succeed.
fn run_sql(client: &Host, statements: &str) {
    let mut psql = Command::new("psql");
    // Without keepalives, it would wait for two hours for a node that has reset.
    psql.args(["-Xq", "-h192.168.0.33", "-Upostgres", "-dkeepalives_idle=30", "-c", statements]);
    let done = client.run(psql.env("PGPASSWORD", "kodo-example"));
    assert!(done.status.success(), "{statements}: {done:?}");
}

/// Uploads a file and then names it in a row, as an application does.
fn post(client: &Host, port: u16, number: u32) {
    assert!(upload(port, number, 200), "upload {number}");
    let old = number.saturating_sub(KEPT_POSTS);
    let statement = format!(
        "insert into posts select {number}, md5(random()::text) from generate_series(1, 200); \
          insert into files values ({number}); delete from files where n = {old}"
    );
    run_sql(client, &statement);
    assert!(get_body(port, &format!("/delete/{old}"), SLOW).is_some(), "deletion {old}");
}

/// Runs `kodo backup drill` for a backup, with a check that exits with the status `verdict`.
fn run_drill(scenario: &Scenario, operator: &Host, id: &str, verdict: &str) -> KodoOutput {
    let home = tempfile::tempdir().expect("a directory");
    let mut kodo = Command::new(command());
    kodo.args(["--cluster", scenario.cluster_file(), "backup", "drill", "--at", id]);
    kodo.args(["--", "sh", "-c", CHECK])
        .arg(command())
        .args([verdict, scenario.cluster_file()])
        .current_dir(&home);
    let done = operator.run(&mut kodo);
    scenario.record_kodo(&kodo, done)
}

/// The numbers in those lines of the output that begin with `kind`.
fn numbers_after(result: &KodoOutput, kind: &str) -> BTreeSet<u32> {
    result.text.lines().filter_map(|line| line.strip_prefix(kind)?.parse().ok()).collect()
}

#[test]
#[ignore = "long"]
fn five_backups_under_load_are_each_one_instant() {
    records::compile_service();
    let cluster = DATABASE.with([UPLOADS, &[repository::backup_table()]].concat().leak());
    let scenario = Scenario::powered_off(cluster.with_ports(&[80]), |machines| {
        machines.memory_mb = 640 + RESTIC_MB;
    });
    let data = tempfile::tempdir().expect("a directory");
    let repository = BackupServer::join(&scenario, data.path(), &["--append-only"]);
    scenario.lab.power_on_all().expect("power");
    let active = scenario.wait_active(SLOW);
    scenario.wait_settled();
    let client = Host::join(&scenario.lab, "lan", "poster", &["192.168.0.9/24"]);
    run_sql(
        &client,
        "create table posts (n int, text text primary key); create table files (n int primary key)",
    );
    scenario.wait_backup(&active);

    let posted = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    let began = scenario.now();
    let port = scenario.service_port(&active);
    let backups = std::thread::scope(|scope| {
        let poster = scope.spawn(|| {
            for number in (1..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                post(&client, port, number);
                posted.store(number, Ordering::Relaxed);
            }
        });
        let has_posted = || poster.is_finished() || posted.load(Ordering::Relaxed) > KEPT_POSTS;
        scenario.wait_for("some posts", SLOW, |_| has_posted().then_some(()));
        let take = || [(); 5].map(|()| (posted.load(Ordering::Relaxed), back_up(&scenario)));
        let taken = std::panic::catch_unwind(std::panic::AssertUnwindSafe(take));
        is_over.store(true, Ordering::Relaxed);
        taken.expect("five backups")
    });
    scenario.assert_undisturbed(&active, began);
    let pauses = scenario.lab.console(&active, began).into_iter().map(|(_, line)| line);
    pauses.filter(|line| line.contains("snapshot taken")).for_each(|line| println!("{line}"));
    scenario.nodes().iter().for_each(|node| scenario.lab.power_off(node).expect("power"));

    let monitor = AlertReceiver::join(&scenario);
    let operator = Host::join(&scenario.lab, "lan", "operator", &["192.168.0.8/24"]);
    operator.ip("route add default via 192.168.0.1");
    let stored = repository.files();
    let mut capture = Command::new("tcpdump");
    let [a, b, c, d] = ADDRESS;
    let others =
        format!("src host 192.168.0.8 and ip and not (dst host {a}.{b}.{c}.{d} and tcp port 8000)");
    let file = data.path().with_extension("pcap");
    let tcpdump =
        operator.start(capture.args(["-Z", "root", "-Uni", "eth0", "-w"]).arg(&file).arg(others));
    scenario.wait_for("the capture", SLOW, |_| file.exists().then_some(()));
    for (verdict, (acknowledged, id)) in [0, 0, 0, 0, 7].into_iter().zip(backups) {
        let result = run_drill(&scenario, &operator, &id, &verdict.to_string());
        assert_eq!(result.code, verdict);
        let posts = numbers_after(&result, "post ");
        let rows = numbers_after(&result, "row ");
        let files = numbers_after(&result, "file ");
        assert!(posts.is_superset(&(1..=acknowledged).collect()), "{acknowledged}: {posts:?}");
        assert!(!rows.is_empty() && files.is_superset(&rows), "{rows:?} {files:?}");
    }
    drop(tcpdump);
    let sent =
        Command::new("tcpdump").args(["-Z", "root", "-nr"]).arg(&file).output().expect("tcpdump");
    assert!(sent.status.success() && sent.stdout.is_empty(), "{sent:?}");
    assert!(repository.files() == stored && monitor.kinds().is_empty());
    scenario.end_unchecked();
}
