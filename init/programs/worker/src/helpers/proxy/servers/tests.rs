//! Debian's HAProxy with a generated configuration, as a master with its workers.

use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Instant;

use kodo_config::Cluster;
use kodo_generators::haproxy;
use kodo_processes::proxy::DesiredState;
use kodo_settings::haproxy::{LOCAL, LOCAL_CONFIGURATION};

use super::super::local::{LocalFiles, ReloadProgress};
use super::*;

/// A TCP proxy before the servers 1, 2 and 3. The last two are backup servers.
struct Fixture {
    home: tempfile::TempDir,
    instance: Instance,
    /// A bit for each server that fails its health check.
    failing: Arc<AtomicU8>,
    marks: Vec<u32>,
    local: LocalFiles,
    haproxy: Child,
}

/// Starts a real server that greets each client with its number, and answers health checks.
fn start_server(number: u8, failing: Arc<AtomicU8>) {
    let listen = |port| TcpListener::bind(SocketAddr::from(([127, 0, 1, number], port))).unwrap();
    let clients = listen(3306);
    let checks = listen(9200);
    std::thread::spawn(move || {
        clients
            .incoming()
            .flatten()
            .inspect(|mut client| drop(client.write_all(&[number])))
            .collect::<Vec<_>>()
    });
    std::thread::spawn(move || {
        for mut check in checks.incoming().flatten() {
            let status = if failing.load(Ordering::Relaxed) >> number & 1 == 0 { 200 } else { 503 };
            let _ = check
                .read(&mut [0; 512])
                .and_then(|_| check.write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes()));
        }
    });
}

impl Fixture {
    fn start(keys: &str) -> Option<Fixture> {
        if !Path::new("/usr/sbin/haproxy").exists() || kodo_sys::process::unshare_network().is_err()
        {
            kodo_tests_support::skip::skip("needs root and HAProxy");
            return None;
        }
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        let proxy = format!(
            r#"
[[proxy]]
name = "sql"
vip = "vip"
protocol = "tcp"
port = 3306
max_connections = 100
[[proxy.route]]
{keys}
probe = {{ kind = "http", port = 9200, interval = "100ms", timeout = "30s" }}
server = [{{ address = "10.9.9.1:3306" }}, {{ address = "10.9.9.2:3306", backup = true }}, {{ address = "10.9.9.3:3306", backup = true }}]
"#
        );
        let text = include_str!("../../../../../../../image/examples/web.toml").to_owned() + &proxy;
        let cluster = Cluster::parse("", &text, &kodo_config::no_files).unwrap();
        let service = cluster.services.iter().find(|service| service.proxies_of.is_some()).unwrap();
        let mut instance =
            crate::setup::proxy::helper(&cluster, &cluster.nodes[0]).unwrap().remove(0);
        instance.servers =
            (1..=3).map(|number| endpoint(&format!("127.0.1.{number}:3306")).unwrap()).collect();
        let home = tempfile::tempdir().unwrap();
        let failing = Arc::<AtomicU8>::default();
        (1..=3).for_each(|number| start_server(number, Arc::clone(&failing)));
        let mut generated = haproxy::configuration(
            &cluster.proxies_of(service).collect::<Vec<_>>(),
            service.port,
            &cluster.proxy_peers(),
        )
        .replace(LOCAL, ".")
        .replace("192.168.0.", "127.0.2.");
        for (number, server) in (1..).zip(&instance.servers) {
            let written = endpoint(&format!("10.9.9.{number}:3306")).unwrap();
            let [from, to] = [written, *server].map(kodo_settings::haproxy::drain_variable);
            generated = generated.replace(&from, &to);
        }
        for (name, text) in [
            ("haproxy.cfg", &*generated.replace("10.9.9.", "127.0.1.")),
            (LOCAL_CONFIGURATION, "global\n"),
            (SERVER_STATES, NO_STATES),
        ] {
            fs::write(home.path().join(name), text).unwrap();
        }
        let socket = format!("{},level,admin", home.path().join("master").display());
        let mut haproxy = Command::new("/usr/sbin/haproxy");
        haproxy.args(["-W", "-db", "-f", LOCAL_CONFIGURATION, "-f", "haproxy.cfg", "-S", &socket]);
        let haproxy = haproxy
            .env("KODO_NODE", "node1")
            .current_dir(&home)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        Some(Fixture {
            home,
            instance,
            failing,
            marks: Vec::new(),
            local: LocalFiles::default(),
            haproxy,
        })
    }

    fn master(&self) -> MasterSocket {
        MasterSocket(self.home.path().join("master"))
    }

    /// Does the helper's work until `seen` returns a value.
    fn poll_until<T>(&mut self, mut seen: impl FnMut(&Fixture) -> Option<T>) -> T {
        let begun = Instant::now();
        loop {
            self.local.chosen.extend(self.master().chosen(&self.instance).unwrap_or_default());
            self.local
                .write(self.home.path(), &self.instance, &self.marks, &DesiredState::default())
                .unwrap();
            assert_eq!(
                self.local.progress(Duration::ZERO, self.instance.port),
                ReloadProgress::Loaded,
                "no reload"
            );
            let situation =
                ProxyNodeState { marks: self.marks.clone(), ..ProxyNodeState::default() };
            poll(Some(&self.master()), self.home.path(), &self.instance, &situation);
            if let Some(seen) = seen(self) {
                return seen;
            }
            assert!(
                begun.elapsed() < Duration::from_secs(60),
                "{:?}",
                self.master().servers(NEWEST)
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// The first letters of the newest worker's states.
    fn states(&self) -> Option<String> {
        let servers = self.master().servers(NEWEST).ok()?;
        Some(servers.rows().filter_map(|(_, row)| row.get("status").chars().next()).collect())
            .filter(|all: &String| !all.is_empty())
    }

    /// Makes exactly these servers fail their checks, and waits until HAProxy shows `states`.
    fn set_failing(&mut self, servers: &[u8], states: &str) {
        self.failing.store(servers.iter().map(|number| 1 << number).sum(), Ordering::Relaxed);
        // The second poll saves what the first one has seen.
        for _ in 0..2 {
            self.poll_until(|fixture| fixture.states().filter(|now| now == states));
        }
    }

    /// Returns the states with which the new worker begins.
    fn reload(&mut self) -> String {
        let newest = |fixture: &Fixture| {
            fixture
                .master()
                .command("@1 show info")
                .ok()?
                .lines()
                .find(|line| line.starts_with("Pid: "))
                .map(str::to_owned)
        };
        let before = self.poll_until(newest);
        // The master may execute itself before it answers.
        let _ = self.master().command("reload");
        self.poll_until(|fixture| {
            newest(fixture).filter(|pid| *pid != before).and_then(|_| fixture.states())
        })
    }

    /// Connects to the proxy, and asserts that the connection reaches this server.
    fn connect_expecting(&mut self, server: u8) -> TcpStream {
        let client = self.poll_until(|_| TcpStream::connect("127.0.2.33:3306").ok());
        assert_eq!(greeting(&client), server);
        client.set_nonblocking(true).unwrap();
        client
    }

    fn wait_for_close(&mut self, client: &TcpStream) {
        self.poll_until(|_| (!is_open(client)).then_some(()));
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        // SIGTERM also ends the workers.
        let _ = Command::new("sh")
            .args(["-c", &format!("kill {}", self.haproxy.id())])
            .status()
            .and_then(|_| self.haproxy.wait());
    }
}

fn greeting(mut client: &TcpStream) -> u8 {
    let mut byte = [0];
    client.read_exact(&mut byte).unwrap();
    byte[0]
}

fn is_open(mut client: &TcpStream) -> bool {
    client.read(&mut [0]).is_err_and(|error| kodo_sys::would_block(&error))
}

#[test]
#[ignore = "needs root and HAProxy"]
fn former_server_loses_its_clients_in_old_workers_and_among_backup_servers() {
    let Some(mut fixture) = Fixture::start("") else { return };
    let old = fixture.connect_expecting(1);
    assert_eq!(fixture.reload(), "UUU");
    assert!(is_open(&old));
    fixture.set_failing(&[1, 2], "DDU");
    fixture.wait_for_close(&old);
    let last = fixture.connect_expecting(3);
    fixture.set_failing(&[1], "DUU");
    fixture.wait_for_close(&last);
    fixture.connect_expecting(2);
}

#[test]
#[ignore = "needs root and HAProxy"]
fn reload_keeps_states_and_drains_and_a_drain_needs_none() {
    let Some(mut fixture) = Fixture::start("failover = \"keep\"") else { return };
    let kept = fixture.connect_expecting(1);
    fixture.marks = fixture.instance.servers.iter().take(1).map(|server| server.mark()).collect();
    fixture.set_failing(&[2], "MDU");
    // The new worker spreads its first checks over an hour, so only the saved state can say that
    // the server is down.
    let path = fixture.home.path().join("haproxy.cfg");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("inter 100ms", "inter 1h"))
        .unwrap();
    assert_eq!(fixture.reload(), "MDU");
    fixture.connect_expecting(3);
    assert!(is_open(&kept));
    fixture.marks.clear();
    fixture.poll_until(|fixture| fixture.states().filter(|states| !states.starts_with('M')));
    assert!(!fixture.reload().starts_with('M'));
}

#[test]
#[ignore = "needs root and HAProxy"]
fn clients_stay_on_the_backup_server_until_that_fails() {
    let Some(mut fixture) = Fixture::start("failover = \"stay\"") else { return };
    let first = fixture.connect_expecting(1);
    fixture.set_failing(&[1], "DUU");
    fixture.wait_for_close(&first);
    let second = fixture.connect_expecting(2);
    fixture.set_failing(&[], "UUU");
    let crowd: Vec<_> = (0..20).map(|_| TcpStream::connect("127.0.2.33:3306").unwrap()).collect();
    assert!(crowd.iter().all(|client| greeting(client) == 2));
    fixture.reload();
    fixture.connect_expecting(2);
    fixture.set_failing(&[], "UUU");
    fixture.connect_expecting(2);
    assert!(is_open(&second));
    fixture.set_failing(&[2], "UDU");
    fixture.wait_for_close(&second);
    fixture.connect_expecting(1);
}

#[test]
#[ignore = "needs root and HAProxy"]
fn route_is_unserved_only_when_all_its_servers_fail() {
    let Some(mut fixture) = Fixture::start("") else { return };
    for (failing, count) in [(0, 0), (0b1110, 1), (0b0110, 0)] {
        fixture.failing.store(failing, Ordering::Relaxed);
        fixture.poll_until(|fixture| {
            fixture
                .master()
                .unserved(&fixture.instance)
                .ok()
                .filter(|all| [all.certainly, all.possibly] == [count; 2])
        });
    }
}
