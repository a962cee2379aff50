//! A client that writes numbered records to PostgreSQL through the VIP, by `psql` of this host, and
//! notes which ones were acknowledged.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use kodo_tests_lab::{Cluster, Story};

/// Time for an empty database, a copy, or a boot, under emulation.
pub(crate) const SLOW: Duration = Duration::from_secs(180);
/// Seconds after which the client gives up a connection, as to a dead node.
const PATIENCE: &str = "5";
/// Enough for the image, a database and its copy under way.
const MEMORY_MB: u32 = 384;
/// Records in one connection, each in a transaction of its own.
const RECORDS: u32 = 50;

/// The number of a record, and when it was acknowledged.
type Acknowledged = (u32, Instant);

pub(crate) struct Client {
    port: u16,
    /// `None` after each connection.
    news: Receiver<Option<Acknowledged>>,
    seen: Vec<Acknowledged>,
}

/// Boots a cluster, and writes to it until the client is dropped.
pub(crate) fn start(cluster: Cluster) -> (Story, Client) {
    let story = Story::dark_on(cluster, |machines| {
        machines.memory_mb = MEMORY_MB;
        machines.probe.connect_only();
    });
    story.lab.power_on_all().expect("power");
    story.serving(SLOW);
    let port = story.lab.client().port().expect("a VIP");
    let table = "create table if not exists records (n int primary key)";
    story.waits("a table", SLOW, |_| sql(port, table));
    let (sender, news) = channel();
    std::thread::spawn(move || (0..).try_for_each(|n| write(port, n * RECORDS, &sender)));
    (story, Client { port, news, seen: Vec::new() })
}

impl Client {
    /// Waits for new acknowledged records. Fails unless the database has them, and all earlier ones.
    pub(crate) fn has_lost_nothing(&mut self, story: &Story, after: &str) {
        let (before, start) = (self.seen.len().saturating_sub(1), Instant::now());
        self.seen.extend(self.news.try_iter().flatten());
        let enough = self.seen.len() + RECORDS as usize;
        while self.seen.len() < enough {
            assert!(start.elapsed() < SLOW, "{after}: nothing is acknowledged");
            self.seen.extend(self.news.recv().expect("the client"));
        }
        let there = story.waits("the records", SLOW, |_| sql(self.port, "select n from records"));
        let there: BTreeSet<u32> = there.lines().map(|n| n.parse().expect("a number")).collect();
        let lost = self.seen.iter().filter(|(record, _)| !there.contains(record));
        assert_eq!(lost.count(), 0, "{after}: acknowledged records are lost");
        let gaps = self.seen[before..].windows(2).map(|pair| pair[1].1 - pair[0].1);
        println!(
            "{after}: all {enough} records are there, longest wait {:.1?}",
            gaps.max().unwrap_or_default()
        );
    }
}

fn psql(port: u16) -> Command {
    let mut command = Command::new("timeout");
    command.args([PATIENCE, "psql", "-XAtq", "-Upostgres", "-h127.0.0.1", "-p", &port.to_string()]);
    command.env("PGPASSWORD", "kodo-example").stderr(Stdio::null());
    command
}

/// Writes over one connection. `psql` prints a result only after its commit. `None` if nobody
/// listens any more.
fn write(port: u16, first: u32, news: &Sender<Option<Acknowledged>>) -> Option<()> {
    let inserts =
        (first..first + RECORDS).map(|n| format!("-cinsert into records values ({n}) returning n"));
    let mut client = psql(port).args(inserts).stdout(Stdio::piped()).spawn().expect("timeout");
    for line in BufReader::new(client.stdout.take().expect("a pipe")).lines().map_while(Result::ok)
    {
        let _ = news.send(Some((line.parse().expect("a number"), Instant::now())));
    }
    client.wait().expect("its end");
    news.send(None).ok()
}

/// The output of a statement; `None` if it was not acknowledged.
fn sql(port: u16, statement: &str) -> Option<String> {
    let done = psql(port).args(["-c", statement]).output().expect("timeout, of coreutils");
    assert_ne!(done.status.code(), Some(127), "psql, of postgresql-client, is missing");
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
}
