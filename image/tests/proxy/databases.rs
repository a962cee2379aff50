//! Two MariaDB servers behind a TCP proxy, and a pool of clients that write.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::site::{Site, eventually};

struct Database {
    address: String,
    process: Child,
}

fn client(address: &str, port: u16) -> Command {
    let mut client = Command::new("mariadb");
    client.args(["--no-defaults", "--skip-reconnect", "-NBn", "-h", address, &format!("-P{port}")]);
    client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    client
}

impl Database {
    fn start(site: &Site, name: char) -> Database {
        let address = format!("{}{}", site.net, name as u8);
        let home = site.home.path().join(name.to_string());
        std::fs::create_dir(&home).unwrap();
        let mut server = Command::new("/usr/sbin/mariadbd");
        server
            .arg("--no-defaults")
            .arg("--datadir")
            .arg(&home)
            .arg("--socket")
            .arg(home.join("socket"));
        server.args([
            "--user=root",
            "--skip-grant-tables",
            "--skip-name-resolve",
            "--skip-innodb",
            "--default-storage-engine=MyISAM",
        ]);
        let process =
            server.args(["--bind-address", &address]).stderr(Stdio::null()).spawn().unwrap();
        let database = Database { address, process };
        eventually("a database", || {
            database.query("create database pool; create table pool.writes (tick bigint)").is_some()
        });
        database
    }

    /// Runs SQL, and returns the numbers that it prints. `None` if it fails.
    fn query(&self, query: &str) -> Option<Vec<u64>> {
        let done = client(&self.address, 3306).args(["-e", query]).output().unwrap();
        done.status
            .success()
            .then(|| done.stdout.lines().map(|line| line.unwrap().parse().unwrap()).collect())
    }

    fn writes(&self) -> Vec<u64> {
        self.query("select tick from pool.writes").unwrap()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Writes through one connection, until that ends or has been used so often. Each row has the time
/// at which it was sent, by a clock that all clients share.
fn write(site: &Site, uses: usize, clock: &AtomicU64, is_over: &AtomicBool) {
    let mut client = client(&format!("{}10", site.net), 8000).spawn().unwrap();
    let mut input = client.stdin.take().unwrap();
    let mut answers = BufReader::new(client.stdout.take().unwrap()).lines();
    let rows = std::iter::repeat_with(|| {
        format!("insert into pool.writes values ({});", clock.fetch_add(1, SeqCst))
    });
    // The first answer shows that the connection has its server.
    for statement in [String::new()].into_iter().chain(rows.take(uses)) {
        if writeln!(input, "{statement} select sleep(0.005);").is_err()
            || answers.next().is_none()
            || is_over.load(SeqCst)
        {
            break;
        }
    }
    drop(input);
    client.wait().unwrap();
}

/// The servers in the order of their writes, while `a` fails its health check and then recovers.
fn write_order(keys: &str) -> String {
    let mut site = Site::new();
    let [a, b] = ['a', 'b'].map(|name| Database::start(&site, name));
    site.start(&format!(
        r#"protocol = "tcp"
[[proxy.route]]
{keys}
probe = {{ kind = "http", port = 8080, path = "/health", interval = "200ms", timeout = "30s", fall = 5 }}
server = [{{ address = "192.168.0.97:3306" }}, {{ address = "192.168.0.98:3306", backup = true }}]"#
    ));
    let clock = &AtomicU64::new(0);
    let is_over = &AtomicBool::new(false);
    let site = &site;
    let servers = [('a', &a), ('b', &b)];
    std::thread::scope(|scope| {
        // A pool keeps most connections, and renews some.
        for uses in [usize::MAX, usize::MAX, usize::MAX, 20] {
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    write(site, uses, clock, is_over);
                }
            });
        }
        let phases = scope.spawn(|| {
            for (unhealthy, server) in [(vec![], &a), (vec!['a'], &b), (vec![], &a)] {
                *site.unhealthy.lock().unwrap() = unhealthy;
                let goal = clock.load(SeqCst) + 1000;
                eventually("writes to the next server", || {
                    server.writes().into_iter().max() > Some(goal)
                });
            }
        });
        let result = phases.join();
        is_over.store(true, SeqCst);
        result.unwrap();
    });
    let mut all: Vec<_> = servers
        .iter()
        .flat_map(|(name, server)| server.writes().into_iter().map(|tick| (tick, *name)))
        .collect();
    all.sort_unstable();
    let turns: String = all.chunk_by(|one, other| one.1 == other.1).map(|turn| turn[0].1).collect();
    println!("{keys}: {} writes in {} turns", all.len(), turns.len());
    turns
}

#[test]
#[ignore = "needs HAProxy and MariaDB"]
fn writes_of_two_databases_overlap_only_if_connections_are_kept() {
    assert_eq!(write_order(""), "aba");
    assert!(write_order("failover = \"keep\"").len() > 3);
}
