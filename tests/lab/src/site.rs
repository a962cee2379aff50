//! What a site has beside its cluster, for scenarios under load: a client with curl, and a receiver
//! of alerts.

use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kodo_tests_support::mock::{Request, Response};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use serde_json::Value;

use crate::hosts::Host;
use crate::story::{Scenario, TOKEN};
use crate::traffic::LoopThread;

/// Adds the receiver to an example's cluster file.
pub const WEBHOOK: (&str, &str) = (
    "\n[watchdog]",
    concat!(
        "\n[[webhook]]\nurl_file = \"",
        env!("CARGO_MANIFEST_DIR"),
        "/src/webhook.url\"\n\n[watchdog]"
    ),
);

/// curl, with its options for the lab and further words.
pub fn curl(words: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-qfsSk", "--noproxy", "*"]).args(words.split(' '));
    curl
}

/// The host 192.168.0.5, which receives the webhook.
#[derive(Debug)]
pub struct AlertReceiver {
    alerts: Arc<Mutex<Vec<Value>>>,
    _server: LoopThread,
    host: Host,
}

/// Reads the JSON of a webhook's request, and acknowledges it.
fn receive_alert(stream: &TcpStream) -> Option<Value> {
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    let alert = serde_json::from_slice(&Request::read(stream)?.body).ok()?;
    Response::new(200, "").send(stream);
    Some(alert)
}

impl AlertReceiver {
    /// Connects the host to the first LAN.
    pub fn join(scenario: &Scenario) -> AlertReceiver {
        let host = Host::join(&scenario.lab, "lan", "monitor", &["192.168.0.5/24"]);
        let listener = host.enter(|| TcpListener::bind("0.0.0.0:80")).expect("a free port");
        let tick = Some(Duration::from_millis(100));
        set_socket_timeout(&listener, Timeout::Recv, tick).expect("a timeout");
        let alerts = Arc::new(Mutex::new(Vec::<Value>::new()));
        let shared = Arc::clone(&alerts);
        let server = LoopThread::on(&host, move || {
            let alert = listener.accept().ok().and_then(|(stream, _)| receive_alert(&stream));
            let mut all = shared.lock().expect("no panic");
            // An alert whose acknowledgement was late comes again.
            let alert = alert.filter(|new| all.iter().all(|old| old["id"] != new["id"]));
            all.extend(alert);
        });
        AlertReceiver { alerts, _server: server, host }
    }

    /// The kinds of all alerts so far that are warnings or critical.
    pub fn problems(&self) -> Vec<String> {
        let all = self.alerts.lock().expect("no panic");
        let problems = all.iter().filter(|alert| alert["severity"] != "info");
        problems.map(|alert| alert["kind"].as_str().expect("a kind").to_owned()).collect()
    }

    /// Whether an alert so far has contained this text.
    pub fn mentions(&self, text: &str) -> bool {
        self.alerts.lock().expect("no panic").iter().any(|alert| alert.to_string().contains(text))
    }

    /// The kinds of all events that the alerts so far have listed.
    pub fn kinds(&self) -> Vec<String> {
        let all = self.alerts.lock().expect("no panic");
        let events = all.iter().flat_map(|alert| alert["events"].as_array().expect("a list"));
        events.map(|event| event["kind"].as_str().expect("a kind").to_owned()).collect()
    }

    /// All metrics of a node of the examples.
    pub fn scrape(&self, node: &str) -> String {
        let last = if node == "node1" { 18 } else { 19 };
        let words =
            format!("-m30 --retry 3 --oauth2-bearer {TOKEN} http://192.168.0.{last}:5580/metrics");
        String::from_utf8(self.host.run(&mut curl(&words)).stdout).expect("text")
    }

    /// The values of some of its series.
    pub fn metrics<const N: usize>(&self, node: &str, series: [&str; N]) -> [f64; N] {
        let text = self.scrape(node);
        series.map(|name| {
            let value = text
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
            value.unwrap_or_else(|| panic!("no {name} in\n{text}"))
        })
    }
}
