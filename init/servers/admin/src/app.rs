//! The state that all requests and background tasks share, and the status that is made from it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use kodo_api::{self as api, Clock};
use kodo_engine::surface::Level;
use kodo_node::fact::LogClass;
use kodo_node::io::{Reply, Request};
use kodo_settings::admin::TlsMode;
use kodo_transport::tls::{Identity, Validity};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::clock::now_ms;
use crate::events::{ClientFaultLog, log_to_console};
use crate::http::reply::Failure;
use crate::lock::lock;
use crate::node::Pid1Connection;
use crate::stores::journal::Journal;
use crate::stores::load::LoadHistories;
use crate::stores::peers::PeerStates;
use crate::stores::reports::Reports;
use crate::{AdminConfig, haproxy, limits};

/// State that all requests share.
pub(crate) struct App {
    settings: Mutex<(Arc<AdminConfig>, Option<Arc<Tls>>)>,
    pub(crate) node: Arc<Pid1Connection>,
    pub(crate) events: Arc<ClientFaultLog>,
    /// Answers of the other nodes.
    pub(crate) peer_states: PeerStates,
    /// The last challenge of each other node; `None` if its release has none.
    pub(crate) challenges: Mutex<BTreeMap<SocketAddr, Option<String>>>,
    /// One permit for each byte that large bodies may still take.
    pub(crate) body_room: Arc<Semaphore>,
    pub(crate) journal: Mutex<Journal>,
    pub(crate) reports: Mutex<Reports>,
    pub(crate) history: Mutex<LoadHistories>,
    pub(crate) down: Mutex<haproxy::DownServers>,
    pub(crate) used: Mutex<haproxy::ServerUse>,
    pub(crate) limits: Mutex<Vec<api::Limit>>,
}

/// This node's certificate.
pub(crate) struct Tls {
    pub(crate) validity: Validity,
    pub(crate) acceptor: TlsAcceptor,
}

impl App {
    pub(crate) fn new(config: AdminConfig, node: Arc<Pid1Connection>) -> App {
        let app = App {
            settings: Mutex::default(),
            events: Arc::new(ClientFaultLog::new(Arc::clone(&node))),
            peer_states: PeerStates::default(),
            challenges: Mutex::default(),
            body_room: Arc::new(Semaphore::new(limits::BODIES)),
            journal: Mutex::new(Journal::new(&config)),
            reports: Mutex::default(),
            history: Mutex::default(),
            down: Mutex::default(),
            used: Mutex::default(),
            limits: Mutex::default(),
            node,
        };
        app.configure(config);
        app
    }

    /// Takes new settings. Each request is checked against the newest, so a removed token stops
    /// working at once, also on open connections.
    pub(crate) fn configure(&self, config: AdminConfig) {
        let tls = |pem: &str| {
            let identity = Identity::read(pem)?;
            let server = identity.server().map_err(|error| error.to_string())?;
            Ok::<_, String>(Arc::new(Tls {
                validity: identity.validity(),
                acceptor: Arc::new(server).into(),
            }))
        };
        let pem = config.certificate.as_ref().filter(|_| config.tls != TlsMode::Off);
        let tls = pem.and_then(|pem| {
            tls(pem.expose())
                .inspect_err(|why| log_to_console(&format!("its certificate is unusable: {why}")))
                .ok()
        });
        *lock(&self.settings) = (Arc::new(config), tls);
    }

    pub(crate) fn config(&self) -> Arc<AdminConfig> {
        Arc::clone(&lock(&self.settings).0)
    }

    /// Logs an operator's name and command. Use this for commands that PID 1 does not log.
    pub(crate) async fn log_command(&self, operator: &str, command: &str) {
        let mut text = format!("operator {operator}: {command}").replace(char::is_control, " ");
        text.truncate(text.floor_char_boundary(kodo_node::limits::LOG_TEXT));
        self.node
            .note(LogClass::new(Level::Info, api::EventKind::Command, ""), text.trim_end())
            .await;
    }

    pub(crate) fn tls(&self) -> Option<Arc<Tls>> {
        lock(&self.settings).1.clone()
    }

    /// The node's own status and its limits, without asking other processes or nodes.
    pub(crate) async fn node_status(&self) -> Result<api::Status, Failure> {
        match self.node.ask(Request::Status).await? {
            Reply::Status(status) => {
                Ok(api::Status { limits: lock(&self.limits).clone(), ..api::Status::from(&status) })
            }
            other => Err(other.into()),
        }
    }

    /// The status with everything that this process knows about its own node. `api::judge` has not
    /// filled in its health and problems yet.
    pub(crate) async fn local_status(&self) -> Result<api::Status, Failure> {
        let mut status = self.node_status().await?;
        let config = self.config();
        self.peer_states.add_releases(&mut status, &config.release);
        let facts = self.node.facts().clone();

        if let Some(active) = facts.active {
            self.peer_states.complete(&mut status, active);
        }
        if let Some(own) = status.nodes.iter_mut().find(|node| node.name == status.node) {
            own.degraded_bonds = facts.bonds;
        }
        status.image = facts.slots;
        status.devices = facts.devices;
        status.acme = facts.acme;
        status.filter = facts.filter.summary.clone();
        status.forwarded = facts.forwarded;
        status.bgp = facts.bgp;
        status.bgp_trial = facts.bgp_trial;
        status.jobs = facts.jobs;
        facts.balancing.complete(&mut status);
        let synchronized = facts
            .synchronized_at
            .is_some_and(|at| kodo_sys::clock::boottime() < at + limits::SYNCHRONIZED);
        status.clock = Some(Clock {
            time_ms: now_ms(),
            synchronized: config.ntp.then_some(synchronized),
            problem: facts.clock_problem.filter(|_| config.ntp),
        });
        let validity = self.tls().map(|tls| tls.validity);
        status.certificate_days = validity.map(Validity::days_left);
        status.certificate_due = validity.and_then(Validity::due).is_some();
        Ok(status)
    }

    /// The complete status.
    pub(crate) async fn status(&self) -> Result<api::Status, Failure> {
        let mut status = self.local_status().await?;
        let config = self.config();
        for proxy in &config.proxies {
            let (routes, info) = tokio::join!(haproxy::routes(proxy), haproxy::info(proxy));
            // A proxy that runs, but did not answer `info` in time, gets an empty description:
            // which files it has loaded is unknown.
            let loaded =
                info.map(|info| info.description).or(routes.first().map(|_| String::new()));
            status.loaded.extend(loaded.map(|description| (proxy.service.clone(), description)));
            status.balancers.extend(routes);
        }
        lock(&self.reports).complete(&mut status);
        api::judge(&mut status, &self.node.faults());
        lock(&self.reports).add_problems(&mut status);
        Ok(status)
    }
}
