//! An operator on the LAN looks into a gateway with a balancer, by the `kodo` command alone.
//!
//! Concerns: `diagnosis` `commands/capture` `commands/connections`

use std::net::{SocketAddrV4, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_config::secrets::{hex, sha256};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::{Flood, Pinger, StrayPacket, saturate};
use kodo_tests_lab::pauses::HostPauses;
use kodo_tests_lab::traffic::{EchoConnection, LoopThread, echo_server, web_server};
use kodo_tests_lab::{Cluster, DIRECTORS, KodoOutput, Scenario, TOKEN, command};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(60);
const VIP: [u8; 4] = [192, 168, 0, 33];
const NODE1: &str = "--node 192.168.0.18";
const TABLES: &str = r#"[filter]
allow = [{ forward = true, from_lan = 2 }]

[[nat]]
vip = "outside"
udp = [2222]
to = "10.1.0.21:9"

[balancing]
udp_timeout = "30min"

[[balancer]]
name = "datagrams"
vip = "outside"
protocol = "udp"
port = 7000
probe = { kind = "none" }
server = [{ address = "10.1.0.22" }]

[watchdog]"#;
const GATEWAY: Cluster = DIRECTORS.with_ports(&[]).with(&[
    ("gateway =", "forward = true\ngateway ="),
    ("port = 21\nprotocol = \"ftp\"", "port = 7000\nprobe = { kind = \"none\" }"),
    ("[watchdog]", TABLES),
]);

struct Fixture {
    scenario: Scenario,
    outside: Host,
    inside: Host,
    home: tempfile::TempDir,
    _servers: [LoopThread; 2],
}

impl Fixture {
    /// Boots the pair, and applies TLS and a viewer's token.
    fn start(cluster: Cluster, memory_mb: u32) -> Option<Fixture> {
        if let Some(reason) = hosts::skip_reason() {
            kodo_tests_support::skip::skip(reason);
            return None;
        }
        let scenario = Scenario::powered_off_with_memory(cluster, memory_mb);
        let outside = Host::join(&scenario.lab, "lan", "outside", &["192.168.0.50/24"]);
        let inside = Host::join(&scenario.lab, "lan2", "inside", &["10.1.0.21/24", "10.1.0.22/24"]);
        inside.ip("route add default via 10.1.0.1");
        let _servers = [web_server(&inside, 80, "server"), echo_server(&inside, 7000, "server")];
        let fixture = Fixture {
            scenario: scenario.boot_and_settle(),
            outside,
            inside,
            home: tempfile::tempdir().expect("a directory"),
            _servers,
        };
        let viewer = format!(
            "[[admin.token]]\nname = 'v'\nrole = 'viewer'\nsha256 = '{}'\n",
            hex(&sha256("viewer"))
        );
        let text = std::fs::read_to_string(fixture.scenario.cluster_file()).expect("the file");
        std::fs::write(
            fixture.path("cluster.toml"),
            text.replace("tls = \"off\"", "tls = \"both\"") + &viewer,
        )
        .expect("written");
        fixture.kodo_ok("keygen --tls cluster.toml");
        fixture.kodo_ok("apply --yes cluster.toml");
        Some(fixture)
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.home.path().join(name)
    }

    fn command(&self, token: &str, words: &str) -> Command {
        let mut kodo = Command::new(command());
        kodo.args(words.split(' '))
            .current_dir(self.home.path())
            .env("KODO_TOKEN", token)
            .env("KODO_NODE", "192.168.0.18,192.168.0.19");
        kodo
    }

    fn kodo(&self, token: &str, words: &str) -> KodoOutput {
        let mut kodo = self.command(token, words);
        let output = self.outside.run(&mut kodo);
        self.scenario.record_kodo(&kodo, output)
    }

    /// Runs `kodo WORDS`, which must succeed. Returns its output.
    #[track_caller]
    fn kodo_ok(&self, words: &str) -> String {
        let KodoOutput { code, text } = self.kodo(TOKEN, words);
        assert_eq!(code, 0, "{text}");
        text
    }

    /// Waits until a command prints a line with all these parts.
    fn wait_output(&self, words: &str, parts: &[&str]) {
        self.scenario.wait_for(words, SOON, |_| {
            self.kodo_ok(words)
                .lines()
                .any(|line| parts.iter().all(|part| line.contains(part)))
                .then_some(())
        });
    }
}

/// One field of each packet in a capture.
fn capture_fields(file: &Path, field: &str) -> String {
    let output = Command::new("tshark")
        .args(["-n", "-T", "fields", "-e", field, "-r"])
        .arg(file)
        .output()
        .expect("tshark");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
#[ignore = "long"]
fn operator_sees_packets_flows_and_drops_and_a_viewer_only_looks() {
    let Some(fixture) = Fixture::start(GATEWAY, 192) else { return };
    let Fixture { scenario, outside, .. } = &fixture;
    let _open = EchoConnection::open(outside, (VIP, 7000).into(), 1);
    let client = outside.enter(|| UdpSocket::bind("0.0.0.0:4000")).expect("a free port");
    let datagrams = LoopThread::on(outside, move || {
        [2222, 2223].iter().for_each(|port| {
            drop(client.send_to(b"private", SocketAddrV4::new(VIP.into(), *port)));
        });
        std::thread::sleep(Duration::from_millis(100));
    });

    fixture.wait_output(
        "filter --drops",
        &["lan ", "udp 192.168.0.50:4000 -> 192.168.0.33:2223", "all else"],
    );
    fixture.wait_output(
        "explain packet cluster.toml udp 192.168.0.50 192.168.0.33:2222",
        &["forwarded on lan2 to 10.1.0.21:9"],
    );
    fixture.wait_output(
        "connections --port 2222",
        &["flow", "192.168.0.50:4000", "to 10.1.0.21:9", "unanswered", "node1 node2"],
    );
    fixture.wait_output(
        "connections --address 10.1.0.20/30",
        &["balanced", "192.168.0.33:7000", "established", "node1 node2"],
    );
    fixture.wait_output(
        "connections --kind socket",
        &["192.168.0.19:5580", "kodo-admin", "listening"],
    );
    fixture.wait_output("processes", &["kodo-conntrack"]);
    fixture.wait_output("ping -c 1 10.1.0.21", &["node2: 10.1.0.21 replies", "from 10.1.0.12"]);
    fixture.kodo_ok("connect 10.1.0.22:80");
    for (words, cause) in [
        ("connect 10.1.0.22:81", "refused"),
        ("lookup shop.test", "no name server"),
        (&format!("capture {NODE1} -w a"), "needs TLS"),
    ] {
        let result = fixture.kodo(TOKEN, words);
        assert!(result.code == 1 && result.text.contains(cause));
    }

    let capture = format!("capture {NODE1} --ca tls/authority.crt");
    assert!(
        fixture
            .kodo_ok(&format!("{capture} -c 8 -w nat udp dst port 2222 or 9"))
            .contains("8 packets captured, 0 lost")
    );
    let ports = capture_fields(&fixture.path("nat"), "udp.dstport");
    assert!(
        ports.contains("2222\n9\n") && ports.lines().all(|port| ["2222", "9"].contains(&port)),
        "{ports}"
    );
    fixture.wait_output("log", &["operator operator: capture on lan, lan2 udp dst port 2222 or 9"]);

    drop(datagrams);
    for words in [
        format!("{capture} -w b"),
        "connections --delete --yes --port 2222".into(),
        "ping 10.1.0.21".into(),
        "connect 10.1.0.21:80".into(),
        "lookup a".into(),
    ] {
        let result = fixture.kodo("viewer", &words);
        assert!(result.code == 1 && result.text.contains("viewer"));
    }
    assert!(fixture.kodo("viewer", "connections --port 2222").text.contains("1 in all"));
    assert!(fixture.kodo_ok("connections --delete --yes --port 2222").contains("node1: 1 deleted"));
    assert!(fixture.kodo_ok("connections --port 2222").contains("0 in all"));

    assert!(!fixture.kodo_ok("support all.tar.gz").contains("missing"));
    let archive = Command::new("tar")
        .arg("-xzOf")
        .arg(fixture.path("all.tar.gz"))
        .output()
        .expect("tar")
        .stdout;
    let archive = String::from_utf8_lossy(&archive);
    assert!(
        ["192.168.0.33:2223", "\"balanced\"", "kodo-filter"]
            .iter()
            .all(|view| archive.contains(view))
            && !archive.contains("private")
    );
    scenario.wait_for("the end of the idle processes", SOON, |_| {
        let all = fixture.kodo_ok("processes --json");
        ["kodo-capture", "kodo-connection", "kodo-net-test"]
            .iter()
            .all(|name| !all.contains(name))
            .then_some(())
    });
    fixture.scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn capture_of_a_flood_and_half_a_million_connections_cause_no_failover() {
    const FLOWS: u64 = 500_000;
    let prompt =
        GATEWAY.with_edits_applied().with(&[("profile = \"lab\"", "profile = \"prompt\"")]);
    let Some(fixture) = Fixture::start(prompt, 1400) else { return };
    let Fixture { scenario, outside, inside, .. } = &fixture;
    let mut pauses = HostPauses::watch(scenario);
    let before = scenario.now();
    let mut assert_undisturbed = || {
        for node in scenario.nodes() {
            pauses.assert_not_logged(
                scenario,
                &node,
                &["is dead", "failover", "director: stop"],
                before,
            );
        }
    };

    let flood = saturate(outside, VIP.into());
    // Longer than the life of an ordinary connection to the API.
    let summary = fixture
        .kodo_ok(&format!("capture {NODE1} --ca tls/authority.crt --time 70s --json -w flood"));
    drop(flood);
    let summary: Value =
        serde_json::from_str(summary.lines().next().expect("a line")).expect("JSON");
    let kept = capture_fields(&fixture.path("flood"), "tcp.port");
    assert!(
        summary["packets"] == kept.lines().count()
            && summary["packets"].as_u64() > Some(1000)
            && !kept.contains("5580")
    );
    assert_undisturbed();

    // A flow of an unknown protocol lasts ten minutes. A stray TCP segment would expire before it
    // is listed.
    let tables = [
        ("flow", "conntrack-table", inside, [10, 1, 0, 1], [192, 168, 0, 50], StrayPacket::Unknown),
        ("balanced", "ipvs-table", outside, VIP, VIP, StrayPacket::Udp),
    ];
    for host in [inside, outside] {
        host.ip("route add blackhole 172.16.0.0/16");
    }
    for (kind, table, host, via, to, packet) in tables {
        // More than the node can receive would make its health checks time out, and move the group.
        let pace = Pinger::new(host, via.into());
        let mut packets = Flood::new(host, SocketAddrV4::new(to.into(), 7000), packet);
        scenario.wait_for("a large table", 10 * SOON, |_| {
            packets.fill(20_000, &pace);
            let status = scenario.admin("node1").status().ok()?;
            status["limits"]
                .as_array()?
                .iter()
                .any(|limit| {
                    limit["kind"] == table && limit["used"].as_u64() > Some(FLOWS + 20_000)
                })
                .then_some(())
        });
        let began = Instant::now();
        let list = outside.run(&mut fixture.command(TOKEN, &format!("connections --kind {kind}")));
        let count = String::from_utf8_lossy(&list.stdout).lines().count() as u64;
        println!(">> {count} connections of the kind {kind} listed in {:?}", began.elapsed());
        assert!(
            list.status.success() && count > FLOWS,
            "{}",
            String::from_utf8_lossy(&list.stderr)
        );
        assert_undisturbed();
    }
    fixture.scenario.end_unchecked();
}
