//! Events and services' output, as rsyslog parses them.

use kodo_processes::notify::Outcome;
use kodo_tests_receivers::Server;
use serde_json::json;

use crate::node::{ESCAPED, INJECTION_TEXT, Node, site};

fn table(port: u16, transport: &str) -> String {
    let trust = if transport == "tls" { "ca_file = 'ca.pem'" } else { "" };
    format!(
        "[[syslog]]\nhost = '127.0.0.1'\nport = {port}\ntransport = '{transport}'\n\
         facility = 'local3'\n{trust}\n"
    )
}

const TRANSPORTS: [&str; 3] = ["udp", "tcp", "tls"];

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn each_transport_carries_events_and_output() {
    let Some(site) = site() else { return };
    let servers = TRANSPORTS.map(|transport| site.rsyslog(site.free_port(), transport));
    let tables: String =
        servers.iter().zip(TRANSPORTS).map(|(server, how)| table(server.port, how)).collect();
    let mut node = Node::start("b", &site, &tables);
    node.log("failover", "www", "a", INJECTION_TEXT);
    node.print(0, "first line");
    node.print(41, &"\u{e9}".repeat(3000));
    for server in &servers {
        let event = server.json("failover");
        assert_eq!(event["msg"], ESCAPED);
        assert_eq!(
            [&event["hostname"], &event["app-name"], &event["msgid"]],
            ["b", "kodo", "failover"]
        );
        assert_eq!([&event["syslogfacility"], &event["syslogseverity"]], ["19", "2"]);
        let line = server.json("first line");
        assert_eq!([&line["app-name"], &line["timereported"]], ["web", "2027-01-15T08:00:00.123Z"]);
        server.wait("40 lines of output were overwritten", 1);
        server.wait("\u{e9}\u{e9}", 1);
        assert_eq!(server.lines("").len(), 4);
    }
    assert!(node.test_alert().iter().all(|result| result.outcome == Outcome::Sent));

    node.state().status["clock"] = json!({ "time_ms": 0, "synchronized": false });
    node.restart();
    for server in &servers {
        server.wait("failover", 2);
        assert!(server.wait("first line", 2)[1].contains("<158>1 - b web"));
    }
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn events_wait_for_a_server_that_is_down() {
    let Some(site) = site() else { return };
    let ports = TRANSPORTS.map(|transport| (site.free_port(), transport));
    let start =
        || -> Vec<Server> { ports.iter().map(|(port, how)| site.rsyslog(*port, how)).collect() };
    let tables: String = ports.iter().map(|(port, how)| table(*port, how)).collect();
    let servers = start();
    let node = Node::start("b", &site, &tables);
    node.log("view", "", "", "before the outage");
    servers.iter().for_each(|server| drop(server.wait("before", 1)));
    drop(servers);
    node.log("view", "", "", "during the outage");
    for _ in ports {
        let report = node.next_delivery();
        assert!(report.outcome != Outcome::Sent && report.text.contains("refused"), "{report:?}");
    }
    for server in start() {
        server.wait("during", 1);
        assert_eq!(server.lines("").len(), 2);
    }
}
