//! A client that writes numbered records to a database through the VIP, by `psql` or `mariadb` of
//! this host, and notes which ones were acknowledged.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use kodo_qemu::Options;
use kodo_tests_lab::{Cluster, Scenario};

/// Time for an empty database, a copy, or a boot, under emulation.
pub(crate) const SLOW: Duration = Duration::from_secs(180);
/// Seconds after which the client gives up a connection, as to a dead node.
const TIMEOUT_SECONDS: &str = "5";
/// Added to the lab's nice value for a client.
const NICE: &str = "15";
/// Pause after a connection that failed.
const RETRY: Duration = Duration::from_millis(250);
/// Enough for the image, a database with its copy under way, and a process for each of a crowd of
/// clients.
const MEMORY_MB: u32 = 640;
/// Records in one connection, each in a transaction of its own.
const RECORDS: u32 = 50;

/// The number of a record, and when it was acknowledged.
type Acknowledged = (u32, Instant);

/// Clients that connect at once to overload a server.
const CROWD: usize = 200;

/// A database behind a port of this host.
#[derive(Clone, Copy)]
pub(crate) struct Database {
    port: u16,
    is_mariadb: bool,
}

/// A client that writes numbered records in the background.
pub(crate) struct RecordWriter {
    pub(crate) server: Database,
    /// `None` after each connection.
    acknowledgements: Receiver<Option<Acknowledged>>,
    seen: Vec<Acknowledged>,
}

/// Boots a cluster, and writes to it until the client is dropped.
pub(crate) fn start(cluster: Cluster) -> (Scenario, RecordWriter) {
    let scenario = powered_off(cluster);
    scenario.lab.power_on_all().expect("power");
    let client = RecordWriter::start(&scenario);
    (scenario, client)
}

/// A cluster with all machines off.
pub(crate) fn powered_off(cluster: Cluster) -> Scenario {
    Scenario::powered_off(cluster, database_hardware)
}

/// Fits the machines and the lab's client to a database.
pub(crate) fn database_hardware(options: &mut Options) {
    options.memory_mb = MEMORY_MB;
    options.probe.connect_only();
}

impl RecordWriter {
    /// Waits for the database, and writes until it is dropped.
    pub(crate) fn start(scenario: &Scenario) -> RecordWriter {
        RecordWriter::start_with_pauses(scenario, 0)
    }

    /// Like `start`, with a pause after each connection, `rest` times as long as the connection
    /// took. That leaves the node a share of its processor, whatever the host's speed.
    pub(crate) fn start_with_pauses(scenario: &Scenario, rest: u32) -> RecordWriter {
        scenario.wait_active(SLOW);
        let port = scenario.lab.client().port().expect("a VIP");
        let server = Database { port, is_mariadb: scenario.lab.options().service_ports == [3306] };
        // Both databases take this statement for a namespace of tables.
        let table = "create schema if not exists lab; create table if not exists lab.records (n int primary key)";
        scenario.wait_for("a table", SLOW, |_| server.sql(table));
        let (sender, acknowledgements) = channel();
        std::thread::spawn(move || {
            (0..).try_for_each(|n| {
                let began = Instant::now();
                server.write(n * RECORDS, &sender)?;
                std::thread::park_timeout(rest * began.elapsed());
                Some(())
            })
        });
        RecordWriter { server, acknowledgements, seen: Vec::new() }
    }

    /// Waits for new acknowledged records. Fails unless the database has them, and all earlier
    /// ones.
    pub(crate) fn assert_nothing_lost(&mut self, scenario: &Scenario, after: &str) {
        let before = self.seen.len().saturating_sub(1);
        let start = Instant::now();
        self.seen.extend(self.acknowledgements.try_iter().flatten());
        let enough = self.seen.len() + RECORDS as usize;
        while self.seen.len() < enough {
            assert!(start.elapsed() < SLOW, "{after}: nothing is acknowledged");
            self.seen.extend(self.acknowledgements.recv().expect("the client"));
        }
        let stored = scenario
            .wait_for("the records", SLOW, |_| self.server.sql("select n from lab.records"));
        let stored: BTreeSet<u32> = stored.lines().map(|n| n.parse().expect("a number")).collect();
        let lost = self.seen.iter().filter(|(record, _)| !stored.contains(record));
        assert_eq!(lost.count(), 0, "{after}: acknowledged records are lost");
        let gaps = self.seen[before..].windows(2).map(|pair| pair[1].1 - pair[0].1);
        println!(
            "{after}: all {enough} records are there, longest wait {:.1?}",
            gaps.max().unwrap_or_default()
        );
    }
}

impl Database {
    /// The database's client, which is killed after so many seconds.
    fn client(self, seconds: &str) -> Command {
        let mut command = Command::new("timeout");
        let (words, password) = if self.is_mariadb {
            ("mariadb --no-defaults -BNn -uroot", "MYSQL_PWD")
        } else {
            ("psql -XAtq -Upostgres", "PGPASSWORD")
        };
        // At the lab's priority, a crowd of clients would take the processors from the machines.
        command.args([seconds, "nice", "-n", NICE]).args(words.split(' '));
        command.args(["-h127.0.0.1", &format!("--port={}", self.port)]);
        command.env(password, "kodo-example").stderr(Stdio::null());
        command
    }

    /// Writes over one connection. The client prints a number only after its commit. `None` if
    /// nobody listens any more.
    fn write(self, first: u32, acknowledgements: &Sender<Option<Acknowledged>>) -> Option<()> {
        let inserts = (first..first + RECORDS).map(|n| {
            if self.is_mariadb {
                format!("-einsert into lab.records values ({n}); select {n};")
            } else {
                format!("-cinsert into lab.records values ({n}) returning n")
            }
        });
        let client = self.client(TIMEOUT_SECONDS).args(inserts).stdout(Stdio::piped()).spawn();
        let mut client = client.expect("the client starts");
        let lines = BufReader::new(client.stdout.take().expect("a pipe")).lines();
        // After an error `mariadb` prints the statement.
        for number in lines.map_while(|line| line.ok()?.parse().ok()) {
            let _ = acknowledgements.send(Some((number, Instant::now())));
        }
        if !client.wait().expect("its end").success() {
            std::thread::park_timeout(RETRY);
        }
        acknowledgements.send(None).ok()
    }

    /// The output of a statement; `None` if it was not acknowledged.
    pub(crate) fn sql(self, statement: &str) -> Option<String> {
        let option = if self.is_mariadb { "-e" } else { "-c" };
        let done = self.client(TIMEOUT_SECONDS).args([option, statement]).output();
        let done = done.expect("timeout, of coreutils");
        assert_ne!(done.status.code(), Some(127), "the database's client is missing");
        done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
    }

    /// Uses up PostgreSQL's connections. Clients that get one hold it until all others are refused,
    /// and then for as long as several health checks take.
    pub(crate) fn overload(self, scenario: &Scenario) {
        let connect = |_| {
            let mut client = self.client("600");
            client.args(["-cselect 1", "-f-"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            client.spawn().expect("the client starts")
        };
        let mut crowd: Vec<_> = (0..CROWD).map(connect).collect();
        let is_served = |client: &mut Child| {
            client.stdout.as_mut().expect("a pipe").read_exact(&mut [0; 2]).is_ok()
        };
        let served = crowd.iter_mut().map(is_served).filter(|served| *served).count();
        println!("{served} of {CROWD} clients got a connection");
        assert!(0 < served && served < CROWD, "the connections are used up");
        scenario.run_for(Duration::from_secs(10));
        crowd.iter_mut().for_each(|client| drop(client.stdin.take()));
        crowd.iter_mut().for_each(|client| drop(client.wait()));
    }
}
