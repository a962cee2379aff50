//! Backups of a busy PostgreSQL and its uploads, each restored by `kodo backup drill`.
//!
//! Concerns: `commands/backup/drill` `volume/snapshot` `host-tools/src/lab`

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::records::{self, ask, upload};
use kodo_tests_lab::repository::{self, ADDRESS, RESTIC_MB, Repository};
use kodo_tests_lab::site::{Monitor, WEBHOOK};
use kodo_tests_lab::{DATABASE, Story, Told, Variant, command};

use crate::backups::back_up;
use crate::sql::SLOW;

const UPLOADS: Variant = &[
    (
        "\n[[group]]",
        "\n[[service]]\nname = \"web\"\nprogram = \"../records\"\nuser = \"1000\"\nprobe = { kind = \"tcp\" }\n\n[[group]]",
    ),
    ("\"postgresql\", \"vip\"", "\"postgresql\", \"web\", \"vip\""),
    records::NO_BOOT_DISK,
    WEBHOOK,
];
/// A post lasts for so many further ones. Then its row is deleted, and after that its file.
const KEPT: u32 = 3;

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
fn sql(client: &Host, statements: &str) {
    let mut psql = Command::new("psql");
    psql.args(["-Xq", "-h192.168.0.33", "-Upostgres", "-c", statements]);
    let done = client.run(psql.env("PGPASSWORD", "kodo-example"));
    assert!(done.status.success(), "{statements}: {done:?}");
}

/// Uploads a file and then names it in a row, as an application does.
fn post(client: &Host, port: u16, number: u32) {
    assert!(upload(port, number, 200), "upload {number}");
    let old = number.saturating_sub(KEPT);
    let statement = format!(
        "insert into posts select {number}, md5(random()::text) from generate_series(1, 200); \
          insert into files values ({number}); delete from files where n = {old}"
    );
    sql(client, &statement);
    assert!(ask(port, &format!("/delete/{old}"), SLOW).is_some(), "deletion {old}");
}

fn drill(story: &Story, operator: &Host, id: &str, verdict: &str) -> Told {
    let home = tempfile::tempdir().expect("a directory");
    let mut kodo = Command::new(command());
    kodo.args(["--cluster", story.cluster_file(), "backup", "drill", "--at", id]);
    kodo.args(["--", "sh", "-c", CHECK])
        .arg(command())
        .args([verdict, story.cluster_file()])
        .current_dir(&home);
    let done = operator.run(&mut kodo);
    story.note_kodo(&kodo, done)
}

fn numbers(told: &Told, kind: &str) -> BTreeSet<u32> {
    told.text.lines().filter_map(|line| line.strip_prefix(kind)?.parse().ok()).collect()
}

#[test]
#[ignore = "long"]
fn five_backups_under_load_are_each_one_instant() {
    records::compile();
    let cluster = DATABASE.with([UPLOADS, &[repository::table()]].concat().leak());
    let story = Story::dark_on(cluster.serving(&[80]), |machines| {
        machines.memory_mb = 640 + RESTIC_MB;
    });
    let data = tempfile::tempdir().expect("a directory");
    let repository = Repository::join(&story, data.path(), &["--append-only"]);
    story.lab.power_on_all().expect("power");
    let active = story.serving(SLOW);
    story.settled();
    let client = Host::join(&story.lab, "lan", "poster", &["192.168.0.9/24"]);
    sql(
        &client,
        "create table posts (n int, text text primary key); create table files (n int primary key)",
    );
    story.has_backup(&active);

    let posted = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    let began = story.now();
    let port = story.port(&active);
    let backups = std::thread::scope(|scope| {
        let poster = scope.spawn(|| {
            for number in (1..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                post(&client, port, number);
                posted.store(number, Ordering::Relaxed);
            }
        });
        let has_posted = || poster.is_finished() || posted.load(Ordering::Relaxed) > KEPT;
        story.waits("some posts", SLOW, |_| has_posted().then_some(()));
        let take = || [(); 5].map(|()| (posted.load(Ordering::Relaxed), back_up(&story)));
        let taken = std::panic::catch_unwind(std::panic::AssertUnwindSafe(take));
        is_over.store(true, Ordering::Relaxed);
        taken.expect("five backups")
    });
    story.undisturbed(&active, began);
    let pauses = story.lab.console(&active, began).into_iter().map(|(_, line)| line);
    pauses.filter(|line| line.contains("snapshot taken")).for_each(|line| println!("{line}"));
    story.nodes().iter().for_each(|node| story.lab.power_off(node).expect("power"));

    let monitor = Monitor::join(&story);
    let operator = Host::join(&story.lab, "lan", "operator", &["192.168.0.8/24"]);
    operator.ip("route add default via 192.168.0.1");
    let stored = repository.files();
    let mut capture = Command::new("tcpdump");
    let [a, b, c, d] = ADDRESS;
    let others =
        format!("src host 192.168.0.8 and ip and not (dst host {a}.{b}.{c}.{d} and tcp port 8000)");
    let file = data.path().with_extension("pcap");
    let tcpdump =
        operator.start(capture.args(["-Z", "root", "-Uni", "eth0", "-w"]).arg(&file).arg(others));
    story.waits("the capture", SLOW, |_| file.exists().then_some(()));
    for (verdict, (acknowledged, id)) in [0, 0, 0, 0, 7].into_iter().zip(backups) {
        let told = drill(&story, &operator, &id, &verdict.to_string());
        assert_eq!(told.code, verdict);
        let posts = numbers(&told, "post ");
        let rows = numbers(&told, "row ");
        let files = numbers(&told, "file ");
        assert!(posts.is_superset(&(1..=acknowledged).collect()), "{acknowledged}: {posts:?}");
        assert!(!rows.is_empty() && files.is_superset(&rows), "{rows:?} {files:?}");
    }
    drop(tcpdump);
    let sent =
        Command::new("tcpdump").args(["-Z", "root", "-nr"]).arg(&file).output().expect("tcpdump");
    assert!(sent.status.success() && sent.stdout.is_empty(), "{sent:?}");
    assert!(repository.files() == stored && monitor.kinds().is_empty());
    story.measured();
}
