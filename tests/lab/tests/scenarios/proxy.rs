//! A pair of reverse proxies in front of Linux hosts: a changed file, and a failover.
//!
//! Concerns: `features/proxy` `src/haproxy` `helpers/proxy`

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::mpsc;
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::{LoopThread, Page, connect, read_line, unix_millis, web_server};
use kodo_tests_lab::{Cluster, OperatorDir, PROXY, Scenario};

const SOON: Duration = Duration::from_secs(40);
const SITE: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::new(192, 168, 0, 33), 80));
const CLIENTS: usize = 12;

/// A first route to two hosts, which outlive a node.
const ROUTE: (&str, &str) = (
    "max_url = 4096\n",
    r#"max_url = 4096

[[proxy.route]]
path = "/shop/"
sticky = "20min"
sticky_by = "cookie SESSION"
server = [{ address = "192.168.0.41:80" }, { address = "192.168.0.42:80" }]
"#,
);
pub(super) const SHOP: Cluster = PROXY.with(&[ROUTE]);

#[test]
#[ignore = "long"]
fn clients_keep_their_connections_in_a_reload_and_their_server_in_a_failover() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = Scenario::powered_off(SHOP, |options| {
        options.memory_mb = 224;
        options.probe.balanced = true;
        options.probe.every = Duration::from_millis(100);
    });
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let servers = [("a", "192.168.0.41/24"), ("b", "192.168.0.42/24")].map(|(name, address)| {
        let host = Host::join(&scenario.lab, "lan", name, &[address]);
        (web_server(&host, 80, name), host)
    });
    let scenario = scenario.boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    let page =
        |path: &str, headers: &str| Page::fetch(&client, SITE, path, headers).expect("a page");
    let mut nodes = scenario.nodes();
    scenario.wait_for("a page from each node's own server", SOON, |_| {
        let page = page("/", "");
        nodes.retain(|node| page.header("x-kodo-node") != Some(node));
        nodes.is_empty().then_some(())
    });

    let session = |_| {
        let first = page("/shop/", "");
        let cookie = first.header("set-cookie").expect("a new session");
        (first.body.clone(), format!("Cookie: {cookie}\r\n"))
    };
    // Sorted, so that taking the servers in turn cannot look like affinity.
    let mut sessions: Vec<(String, String)> = (0..CLIENTS).map(session).collect();
    sessions.sort();
    assert_ne!(sessions[0].0, sessions[CLIENTS - 1].0, "both servers have clients");
    let keep_their_servers = |after: &str| {
        for (server, cookie) in &sessions {
            assert_eq!(page("/shop/", cookie).body, *server, "after {after}");
        }
    };

    assert!(page("/old/", "").head.starts_with("HTTP/1.1 301"));
    assert_lossless_reload(&scenario, &client);
    assert!(page("/old/", "").head.starts_with("HTTP/1.1 308"));
    keep_their_servers("a reload");

    scenario.cut_power(&active, &standby, SOON);
    keep_their_servers("a failover");

    let before = scenario.now();
    drop(servers);
    let down = scenario.lab.wait_line(&standby, "server 192.168.0.41:80 is down", before, SOON);
    down.expect("an event, which becomes an alert");
    scenario.end();
}

/// Applies a changed route during a download, requests on new connections, and requests on a
/// connection that is kept alive.
fn assert_lossless_reload(scenario: &Scenario, client: &Host) {
    let mut download = client.enter(|| connect(SITE)).expect("a connection");
    Page::get(&mut download, "/shop/clock", "").expect("the beginning");
    let (report, results) = mpsc::channel();
    let clients = ["close", "keep-alive"].map(|mode| {
        let report = report.clone();
        let mut open = None;
        LoopThread::on(client, move || {
            let result = open.take().map_or_else(|| connect(SITE), Ok).and_then(|mut stream| {
                let page = Page::get(&mut stream, "/shop/", &format!("Connection: {mode}\r\n"))?;
                open = (page.header("connection") != Some("close")).then_some(stream);
                Ok(page.body)
            });
            report.send(result.map_err(|error| format!("{mode}: {error}"))).expect("a receiver");
            // Limits the rate, because the nodes are emulated.
            std::thread::sleep(Duration::from_millis(50));
        })
    });

    let file = OperatorDir::new("proxy", SHOP)
        .write_cluster_file(&[ROUTE, ("status = 301", "status = 308")], "");
    assert_eq!(OperatorDir::kodo(scenario, &["apply", "--yes"], &file).code, 0);
    scenario.set_active_file(&file);
    let after = unix_millis() + 1000;
    while read_line(&mut download).expect("the download goes on").parse().unwrap_or(0) < after {}

    drop(clients);
    let is_good = |result: &Result<String, String>| matches!(result.as_deref(), Ok("a" | "b"));
    let (good, bad): (Vec<_>, Vec<_>) = results.try_iter().partition(is_good);
    println!("{} requests during the reload", good.len());
    assert_eq!(bad, []);
    assert!(good.len() > 10);
}
