//! Client for a node's admin API, through the client host on the lab's LAN.
//!
//! Owns the paths of the API. Does not interpret the answers.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use ureq::Agent;
use ureq::http::Request;

use crate::error::{Error, Result};

/// Default timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The admin API of one node.
#[derive(Clone, Debug)]
pub struct AdminClient {
    node: Arc<str>,
    port: u16,
    token: Option<String>,
    timeout: Duration,
}

impl AdminClient {
    pub(crate) fn new(node: Arc<str>, port: u16, token: Option<String>) -> Self {
        Self { node, port, token, timeout: TIMEOUT }
    }

    /// Sets the timeout of a request.
    #[must_use]
    pub(crate) fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// The API's address on this machine, for other programs.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// The node's status.
    pub fn status(&self) -> Result<Value> {
        self.request("/v1/status", None)
    }

    /// Puts a node on standby, or ends its standby.
    pub fn standby(&self, node: &str, on: bool) -> Result<Value> {
        self.post("standby", &json!({"node": node, "on": on}))
    }

    /// Moves a group to a node. The group prefers that node from then on.
    pub fn move_group(&self, group: &str, node: &str) -> Result<Value> {
        self.post("move", &json!({"group": group, "node": node}))
    }

    /// Begins or ends maintenance, during which the cluster leaves all groups as they are.
    pub fn maintenance(&self, on: bool) -> Result<Value> {
        self.post("maintenance", &json!({"on": on}))
    }

    /// Starts a drill, a deliberate failure of the node: `service-kill`, `kernel-panic`,
    /// `pid1-stuck`, ….
    pub fn drill(&self, kind: &str) -> Result<Value> {
        self.post("drill", &json!({"kind": kind}))
    }

    /// The node leaves the cluster in order, then does `power-off` or `reboot`.
    pub fn halt(&self, kind: &str) -> Result<Value> {
        self.post("halt", &json!({"kind": kind}))
    }

    /// Posts any command, by its name in the API.
    pub(crate) fn post(&self, command: &str, body: &Value) -> Result<Value> {
        self.request(&format!("/v1/{command}"), Some(body))
    }

    /// Sends a GET, or a POST if there is a body. A refusal becomes an error with the node's
    /// message.
    fn request(&self, path: &str, body: Option<&Value>) -> Result<Value> {
        let (status, text) = self.exchange(path, body).map_err(|error| {
            let hint = "is it up, and its LAN cable in?";
            let what = format!("no answer from its admin API ({error}); {hint}");
            Error::node(&self.node, what)
        })?;
        let json: Result<Value, _> = serde_json::from_str(&text);
        if (200..300).contains(&status) {
            let why = |error| format!("did not answer with JSON: {error}");
            return json.map_err(|error| Error::node(&self.node, why(error)));
        }
        let json = json.unwrap_or_default();
        let mut what = match json["error"].as_str() {
            Some(why) => why.to_owned(),
            None => format!("HTTP status {status}"),
        };
        if let Some(hint) = json["hint"].as_str() {
            what += &format!("; {hint}");
        }
        Err(Error::node(&self.node, what))
    }

    /// Opens a new connection for each request, because the node may have restarted since the last
    /// one.
    fn exchange(&self, path: &str, body: Option<&Value>) -> Result<(u16, String), ureq::Error> {
        let agent = Agent::config_builder()
            .timeout_global(Some(self.timeout))
            .http_status_as_error(false)
            .proxy(None)
            .build()
            .new_agent();
        let mut request = Request::builder()
            .uri(format!("http://{}{path}", self.address()))
            .header("Connection", "close");
        if let Some(token) = &self.token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        let mut answer = match body {
            None => agent.run(request.body(())?)?,
            Some(body) => {
                let request = request.header("Content-Type", "application/json");
                agent.run(request.method("POST").body(body.to_string())?)?
            }
        };
        let status = answer.status().as_u16();
        Ok((status, answer.body_mut().read_to_string()?))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, Write};
    use std::net::TcpListener;

    use super::*;

    /// Answers one request and returns it.
    fn serve(answer: &'static str) -> (AdminClient, std::thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let admin = AdminClient::new("node1".into(), port, Some("t0ken".into()));
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut reader = std::io::BufReader::new(stream.try_clone().unwrap());
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                reader.read_line(&mut request).unwrap();
            }
            stream.write_all(answer.as_bytes()).unwrap();
            request
        });
        (admin, server)
    }

    #[test]
    fn status_sends_the_token_and_returns_json() {
        let (admin, server) =
            serve("HTTP/1.1 200 OK\r\nContent-Length: 16\r\n\r\n{\"node\":\"node1\"}");
        assert_eq!(admin.status().unwrap()["node"], "node1");
        let request = server.join().unwrap();
        assert!(request.starts_with("GET /v1/status HTTP/1.1\r\n"));
        assert!(request.contains("authorization: Bearer t0ken\r\n"));
    }

    #[test]
    fn refusal_keeps_the_nodes_error_and_hint() {
        let (admin, server) = serve(
            "HTTP/1.1 409 No\r\n\r\n{\"error\": \"drills are forbidden\", \"hint\": \"set drills = true\"}",
        );
        let message = admin.drill("service-kill").unwrap_err().to_string();
        assert_eq!(message, "node1: drills are forbidden; set drills = true");
        let request = server.join().unwrap();
        assert!(request.contains("content-length: 23"), "{request}");
    }
}
