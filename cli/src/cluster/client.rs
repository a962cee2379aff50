//! HTTP requests to a node's admin API.
//!
//! Owns addresses, the token, and the check of answers. A query goes to the nodes in turn until one
//! answers. A command goes to the first node that accepts the connection. It is never repeated at
//! another node, because the first one may have carried it out.

mod stream;
mod tls;

use std::fmt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kodo_api as api;
use serde::de::DeserializeOwned;
use ureq::http::Request;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector as _, TcpConnector};

pub(crate) use self::stream::Stream;
use crate::error::Error;
use crate::wait;

/// The port of the admin API unless the cluster file says otherwise.
pub(crate) const PORT: u16 = 5580;
/// Time to connect. A machine that is off does not answer, and the next address must not wait long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the whole request. The node itself gives up earlier.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Bytes of an answer.
const MAX_RESPONSE_BYTES: u64 = 16 << 20;

/// Advice when no node answers.
pub(crate) const NOBODY_ANSWERS: &str = "check these addresses, the nodes' power and the LAN";

/// The operator's token, and how it travels.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) token: kodo_settings::Secret,
    /// With these settings the client uses HTTPS, and never falls back.
    tls: Option<Arc<rustls::ClientConfig>>,
    /// The nodes that are known to accept plain HTTP.
    plain: Arc<Mutex<Vec<ApiAddress>>>,
}

impl Login {
    pub(crate) fn new(token: String, tls: Option<Arc<rustls::ClientConfig>>) -> Login {
        Login { token: token.into(), tls, plain: Arc::default() }
    }
}

/// The nodes to ask, and the operator's token.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    nodes: Vec<ApiAddress>,
    login: Login,
    agent: ureq::Agent,
    /// Whether a good answer is a stream.
    streams: bool,
}

/// Why a request has failed.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// No node could be asked: each address with the reason.
    Unreachable(Vec<(ApiAddress, String)>),
    /// A node refused the request.
    Refused(ApiAddress, api::Error),
    /// A node does not know the token.
    Unauthorised(ApiAddress, api::Error),
    /// A node's answer makes no sense to this program.
    Foreign(ApiAddress, String),
    /// A command was sent, and it is unknown whether the node carried it out.
    Uncertain(ApiAddress, String),
}

impl RequestError {
    /// Whether a node is up, but this command does not trust it.
    pub(crate) fn is_wrong_authority(&self) -> bool {
        matches!(self, RequestError::Unreachable(tried) if tried.iter().any(|(_, why)| why == tls::WRONG_AUTHORITY))
    }
}

impl From<&RequestError> for Error {
    fn from(failure: &RequestError) -> Error {
        match failure {
            RequestError::Unreachable(tried) => {
                let (what, hint) = if failure.is_wrong_authority() {
                    ("no trusted node answered", "--ca with the cluster's authority.crt")
                } else {
                    ("no node answered", NOBODY_ANSWERS)
                };
                let reasons: String =
                    tried.iter().map(|(node, why)| format!("\n  {node}: {why}")).collect();
                Error::unknown(format!("{what}{reasons}")).hint(hint)
            }
            RequestError::Refused(node, error) => {
                Error::refused(format!("{node} refused: {}", error.error)).hint(&error.hint)
            }
            RequestError::Unauthorised(node, error) => {
                Error::unknown(format!("{node}: {}", error.error))
                    .hint(format!("--token-file FILE or KODO_TOKEN; {}", error.hint))
            }
            RequestError::Foreign(node, what) => {
                Error::unknown(format!("{node} sent an unexpected response: {what}"))
                    .hint("is that the admin API of a kodo node?")
            }
            RequestError::Uncertain(node, why) => {
                Error::unknown(format!("{node} received the command but did not confirm it: {why}"))
                    .hint("kodo status, to see whether it was done")
            }
        }
    }
}

impl From<RequestError> for Error {
    fn from(failure: RequestError) -> Error {
        Error::from(&failure)
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Error::from(self).fmt(f)
    }
}

impl Client {
    pub(crate) fn new(nodes: Vec<ApiAddress>, login: &Login) -> Client {
        let config = ureq::Agent::config_builder()
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(REQUEST_TIMEOUT))
            .http_status_as_error(false)
            // A node closes idle connections, and a command that meets that moment is not repeated.
            .max_idle_connections(0)
            // The management LAN is not behind a proxy, and a proxy must not see tokens.
            .proxy(None)
            .max_redirects(0)
            .user_agent(concat!("kodo/", env!("CARGO_PKG_VERSION")))
            .build();
        let agent = match login.tls.clone().map(tls::TlsConnector) {
            Some(tls) => {
                let connector = ().chain(TcpConnector::default()).chain(tls);
                ureq::Agent::with_parts(config, connector, DefaultResolver::default())
            }
            None => config.new_agent(),
        };
        Client { nodes, login: login.clone(), agent, streams: false }
    }

    /// Returns a copy of this client that contacts only `node`.
    pub(crate) fn for_node(&self, node: ApiAddress) -> Client {
        Client { nodes: vec![node], ..self.clone() }
    }

    pub(crate) fn status(&self) -> Result<api::Status, RequestError> {
        self.request_json("GET", api::STATUS, b"")
    }

    /// Queries the status. Returns the address of the node that answered, and its status.
    pub(crate) fn locate(&self) -> Result<(ApiAddress, api::Status), RequestError> {
        let (node, answer) = self.request("GET", api::STATUS, b"")?;
        Ok((node.clone(), answer.read(node)?))
    }

    /// Sends any query.
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.request_json("GET", path, b"")
    }

    /// As [`Client::get`], but `None` if the node lacks the route, as older releases do.
    pub(crate) fn get_optional<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, RequestError> {
        match self.request("GET", path, b"")? {
            (_, Response { status: 404, .. }) => Ok(None),
            (node, answer) => answer.read(node).map(Some),
        }
    }

    /// Sends a command. The answer says how many nodes it reaches.
    pub(crate) fn order(&self, order: &api::OperatorCommand) -> Result<api::Done, RequestError> {
        let (name, body) = order.request();
        self.post(&format!("/v1/{name}"), body.as_bytes())
    }

    /// Sends a POST request, which is never repeated at another node.
    pub(crate) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &[u8],
    ) -> Result<T, RequestError> {
        self.request_json("POST", path, body)
    }

    /// Sends a request, and returns the body of the response without parsing it.
    pub(crate) fn bytes(
        &self,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<Vec<u8>, RequestError> {
        match self.request(method, path, body)? {
            (_, Response { status: 200, body, .. }) => Ok(body),
            (node, refusal) => refusal.read(node),
        }
    }

    /// [Polls](wait::until) the status until `condition` returns `Ok`. `condition` gets `None`
    /// while no node answers. The inner error is a timeout; the outer error is a failed request.
    pub(crate) fn poll_status<T>(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(Option<api::Status>) -> Result<T, wait::Pending>,
    ) -> Result<Result<T, wait::Pending>, RequestError> {
        let poll = wait::throttled(timeout, || match self.status() {
            Ok(status) => condition(Some(status)).map(Ok),
            Err(RequestError::Unreachable(_)) => condition(None).map(Ok),
            Err(failure) => Ok(Err(failure)),
        });
        match wait::until(timeout, poll) {
            Ok(result) => result.map(Ok),
            Err(pending) => Ok(Err(pending)),
        }
    }

    /// Sends a request, and parses its JSON response.
    fn request_json<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<T, RequestError> {
        let (node, answer) = self.request(method, path, body)?;
        answer.read(node)
    }

    /// Tries the nodes in turn, and returns the first response with its node. Only a GET is
    /// repeated at another node after it may have arrived.
    fn request(
        &self,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<(&ApiAddress, Response), RequestError> {
        let is_query = method == "GET";
        let mut tried = Vec::new();
        for node in &self.nodes {
            match self.probe_plain_http(node) {
                Ok(None) => {}
                Ok(Some(refusal)) => return Ok((node, refusal)),
                Err(error) => {
                    tried.push((node.clone(), describe_error(&error)));
                    continue;
                }
            }
            let why = match self.request_from_node(method, node, path, body) {
                // PID 1 of this node is stuck or busy, but another node may answer.
                Ok(Response { status: 503 | 504, body, .. }) if is_query => {
                    serde_json::from_slice::<api::Error>(&body)
                        .map_or_else(|_| "too busy to answer".to_owned(), |error| error.error)
                }
                Ok(answer) => return Ok((node, answer)),
                Err(error) if is_query || never_sent(node, &error) => describe_error(&error),
                Err(error) => return Err(RequestError::Uncertain(node.clone(), error.to_string())),
            };
            tried.push((node.clone(), why));
        }
        Err(RequestError::Unreachable(tried))
    }

    /// Sends one request without the token, so that a forgotten `--ca` does not expose the token.
    /// Returns the node's response if it refuses plain HTTP.
    fn probe_plain_http(&self, node: &ApiAddress) -> Result<Option<Response>, ureq::Error> {
        let plain = || self.login.plain.lock().unwrap_or_else(PoisonError::into_inner);
        if self.login.tls.is_some() || plain().contains(node) {
            return Ok(None);
        }
        let answer = self.request_from_node("OPTIONS", node, api::STATUS, b"")?;
        if answer.status == 403 {
            return Ok(Some(answer));
        }
        plain().push(node.clone());
        Ok(None)
    }

    /// Sends one HTTP request to one node. All methods except OPTIONS carry the token.
    fn request_from_node(
        &self,
        method: &str,
        node: &ApiAddress,
        path: &str,
        body: &[u8],
    ) -> Result<Response, ureq::Error> {
        let scheme = if self.login.tls.is_some() { "https" } else { "http" };
        let request = Request::builder().method(method).uri(format!("{scheme}://{node}{path}"));
        let token = format!("Bearer {}", self.login.token.expose());
        let limit = if self.streams && path == api::RUN {
            api::LONGEST_RUN
        } else if self.streams {
            api::LONGEST_STREAM
        } else {
            REQUEST_TIMEOUT + api::extra_time(path, body.len())
        };
        let response = match method {
            "OPTIONS" => self.agent.run(request.body(())?)?,
            "GET" => {
                let request = request.header("Authorization", token).body(())?;
                self.agent.run(
                    self.agent.configure_request(request).timeout_global(Some(limit)).build(),
                )?
            }
            _ => {
                let request = request.header("Authorization", token).body(body)?;
                self.agent.run(
                    self.agent.configure_request(request).timeout_global(Some(limit)).build(),
                )?
            }
        };
        let status = response.status().as_u16();
        let mut body = response.into_body();
        Ok(match status {
            200 if self.streams => Response { status, body: Vec::new(), stream: Some(body) },
            _ => Response {
                status,
                body: body.with_config().limit(MAX_RESPONSE_BYTES).read_to_vec()?,
                stream: None,
            },
        })
    }
}

fn describe_error(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Other(cause) => cause.to_string(),
        _ => error.to_string(),
    }
}

/// Whether a command certainly did not reach the node.
fn never_sent(node: &ApiAddress, error: &ureq::Error) -> bool {
    match error {
        _ if node.0.to_socket_addrs().is_err() => true,
        ureq::Error::Other(cause) => cause.is::<tls::HandshakeError>(),
        ureq::Error::HostNotFound
        | ureq::Error::ConnectionFailed
        | ureq::Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => true,
        ureq::Error::Io(error) => matches!(
            error.kind(),
            std::io::ErrorKind::ConnectionRefused
                | std::io::ErrorKind::HostUnreachable
                | std::io::ErrorKind::NetworkUnreachable
        ),
        _ => false,
    }
}

struct Response {
    status: u16,
    body: Vec<u8>,
    /// The unread body, in place of `body`.
    stream: Option<ureq::Body>,
}

impl Response {
    /// Parses the body as JSON, or converts an error status to a `RequestError`.
    fn read<T: DeserializeOwned>(&self, node: &ApiAddress) -> Result<T, RequestError> {
        let foreign = |what| RequestError::Foreign(node.clone(), what);
        if self.status == 200 {
            return serde_json::from_slice(&self.body).map_err(|error| foreign(error.to_string()));
        }
        let error = serde_json::from_slice::<api::Error>(&self.body);
        match (error, self.status) {
            (Ok(error), 401 | 429) => Err(RequestError::Unauthorised(node.clone(), error)),
            (Ok(error), 504) => Err(RequestError::Uncertain(node.clone(), error.error)),
            (Ok(error), _) => Err(RequestError::Refused(node.clone(), error)),
            (Err(_), status) => Err(foreign(format!("HTTP status {status}"))),
        }
    }
}

/// Address of a node's API: `host:port`, as in a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiAddress(String);

impl fmt::Display for ApiAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl ApiAddress {
    /// An address from a cluster file.
    pub(crate) fn at(address: SocketAddr) -> ApiAddress {
        ApiAddress(address.to_string())
    }

    /// Parses an address or a host name, with or without a port.
    ///
    /// # Errors
    /// The mistake in the text.
    pub(crate) fn parse(text: &str) -> Result<ApiAddress, String> {
        if text.contains("://") {
            return Err(
                "write the address alone, without http:// or https://; the cluster file or --ca turns HTTPS on"
                    .to_owned(),
            );
        }
        if let Ok(whole) = text.parse::<SocketAddr>() {
            return Ok(ApiAddress(whole.to_string()));
        }
        let bare = text.strip_circumfix('[', ']').unwrap_or(text);
        if let Ok(ip) = bare.parse::<IpAddr>() {
            return Ok(ApiAddress(SocketAddr::new(ip, PORT).to_string()));
        }
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => {
                let port = port.parse::<u16>().map_err(|_| format!("{port:?} is not a port"))?;
                (host, port)
            }
            None => (text, PORT),
        };
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        if host.is_empty() || !host.chars().all(plain) {
            return Err(format!(
                "{text:?} is not the address of a node: write 192.168.0.18, [fd00::18]:5580 or a host name"
            ));
        }
        Ok(ApiAddress(format!("{host}:{port}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_and_host_names_with_optional_port() {
        for (text, authority) in [
            ("192.168.0.18", "192.168.0.18:5580"),
            ("192.168.0.18:80", "192.168.0.18:80"),
            ("fd00::18", "[fd00::18]:5580"),
            ("[fd00::18]", "[fd00::18]:5580"),
            ("[fd00::18]:80", "[fd00::18]:80"),
            ("node1.example", "node1.example:5580"),
            ("localhost:8080", "localhost:8080"),
        ] {
            assert_eq!(ApiAddress::parse(text), Ok(ApiAddress(authority.to_owned())), "{text}");
        }
        for bad in ["", ":80", "node1:", "node1:http", "http://node1", "a/b", "node 1", "[node1]"] {
            assert!(ApiAddress::parse(bad).is_err(), "{bad}");
        }
    }
}
