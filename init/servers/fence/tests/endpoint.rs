//! A Redfish controller with one machine, over TLS.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use kodo_fence::{Device, Protocol, Secret};
use kodo_tests_support::mock::{Request, Response};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

/// `kodo:geheim`, as HTTP has it.
const LOGIN: &str = "Basic a29kbzpnZWhlaW0=";

/// The controller's memory.
pub(crate) struct State {
    pub(crate) power: &'static str,
    /// The states that follow an order, one for each time that somebody asks.
    pub(crate) after: Vec<&'static str>,
    /// Requests until the controller dies.
    pub(crate) alive: usize,
    /// The number of systems.
    pub(crate) systems: usize,
    /// The orders that it carried out.
    pub(crate) commands: Vec<String>,
    /// Orders that it accepts and ignores before it obeys.
    pub(crate) ignores: usize,
    /// Requests for the list of systems that get an empty one.
    pub(crate) booting: usize,
    /// Redirects each path without a final slash: the status, and the text before the path.
    pub(crate) redirect: Option<(u16, &'static str)>,
    /// The privileges of the user's role. `None`: it has no account service.
    pub(crate) privileges: Option<&'static str>,
    /// Time that each answer takes.
    pub(crate) delay: Duration,
}

pub(crate) struct Endpoint {
    pub(crate) state: Arc<Mutex<State>>,
    address: SocketAddr,
}

impl Endpoint {
    /// Serves for as long as the test runs.
    pub(crate) fn start() -> Endpoint {
        let state = State {
            power: "On",
            after: Vec::new(),
            alive: usize::MAX,
            systems: 1,
            commands: Vec::new(),
            ignores: 0,
            booting: 0,
            redirect: None,
            privileges: None,
            delay: Duration::ZERO,
        };
        let state = Arc::new(Mutex::new(state));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let tls = settings();
        let served = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming() {
                // A client may leave in the middle of a request.
                let _ = serve(stream.unwrap(), &tls, &served);
            }
        });
        Endpoint { state, address }
    }

    pub(crate) fn device(&self) -> Device {
        Device {
            protocol: Protocol::Redfish { system: None },
            address: self.address,
            user: "kodo".to_owned(),
            password: Secret::from("geheim".to_owned()),
            level: 1,
            timeout: Duration::from_secs(10),
        }
    }
}

/// Settings with a certificate that nobody else signed, like that of a new controller.
fn settings() -> Arc<ServerConfig> {
    let made = rcgen::generate_simple_self_signed(["controller".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    #[expect(deprecated, reason = "it lacks secrecy against quantum computers")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    Arc::new(config.with_single_cert(vec![made.cert.der().clone()], key).unwrap())
}

fn serve(stream: TcpStream, tls: &Arc<ServerConfig>, state: &Mutex<State>) -> Option<()> {
    let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(tls)).unwrap(), stream);
    let Request { method, path, head, body } = Request::read(&mut stream)?;
    let mut state = state.lock().unwrap();
    // Like some BMCs, it does not recognise a header's name in lower case.
    if !head.contains(&format!("Authorization: {LOGIN}\r\n")) {
        Response::new(401, "").send(stream);
        return None;
    }
    state.alive = state.alive.checked_sub(1)?;
    thread::sleep(state.delay);
    let response = match state.redirect.filter(|_| !path.ends_with('/')) {
        Some((status, origin)) => {
            Response::new(status, "").with(&format!("Location: {origin}{path}/"))
        }
        None => {
            let (status, answer) =
                state.answer(&format!("{method} {path}"), str::from_utf8(&body).unwrap());
            Response::new(status, answer)
        }
    };
    response.send(stream);
    Some(())
}

impl State {
    /// The status and the body for a `request` such as `GET /role`.
    fn answer(&mut self, request: &str, body: &str) -> (u16, String) {
        const ACCOUNTS: &str = "/redfish/v1/AccountService/Accounts";
        match request.trim_end_matches('/') {
            "GET /redfish/v1/AccountService/Accounts" if self.privileges.is_some() => {
                let members =
                    [1, 2, 3].map(|id| json!({ "@odata.id": format!("{ACCOUNTS}/{id}") }));
                (200, json!({ "Members": members }).to_string())
            }
            "GET /redfish/v1/AccountService/Accounts/1" => (403, String::new()),
            "GET /redfish/v1/AccountService/Accounts/2" => {
                (200, json!({ "UserName": "root", "RoleId": "Administrator" }).to_string())
            }
            "GET /redfish/v1/AccountService/Accounts/3" => {
                let links = json!({ "Role": { "@odata.id": "/role" } });
                (200, json!({ "UserName": "kodo", "RoleId": "Own", "Links": links }).to_string())
            }
            "GET /role" => {
                let privileges: Vec<_> = self.privileges.unwrap().split(' ').collect();
                (200, json!({ "AssignedPrivileges": privileges }).to_string())
            }
            "GET /redfish/v1/Systems" if self.booting > 0 => {
                self.booting -= 1;
                (200, ["{}", "{\"Members\":[]}"][self.booting % 2].to_owned())
            }
            "POST /reset/1" if self.ignores > 0 => {
                self.ignores -= 1;
                (204, String::new())
            }
            "GET /redfish/v1/Systems" => {
                let member = |id| format!("{{\"@odata.id\":\"/redfish/v1/Systems/{id}\"}}");
                let members: Vec<String> = (1..=self.systems).map(member).collect();
                (200, format!("{{\"Members\":[{}]}}", members.join(",")))
            }
            "GET /redfish/v1/Systems/1" => {
                if !self.after.is_empty() {
                    self.power = self.after.remove(0);
                }
                let reset = "{\"#ComputerSystem.Reset\":{\"target\":\"/reset/1\"}}";
                let power = self.power;
                (200, format!("{{\"PowerState\":\"{power}\",\"Actions\":{reset}}}"))
            }
            "POST /reset/1" => {
                self.commands.push(body.to_owned());
                self.after = match body {
                    "{\"ResetType\":\"ForceOff\"}" => vec!["On", "PoweringOff", "Off"],
                    "{\"ResetType\":\"On\"}" => vec!["PoweringOn", "On"],
                    _ => return (400, String::new()),
                };
                (204, String::new())
            }
            _ => (404, String::new()),
        }
    }
}
