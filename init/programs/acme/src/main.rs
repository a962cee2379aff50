//! The program that orders and renews the proxies' certificates by ACME (RFC 8555), without
//! privileges.
//!
//! It runs on every node, and only a group's active node orders. Two active nodes would only waste
//! an order.

mod advice;
mod authority;
mod helper;
mod origins;
mod peers;
mod state;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use kodo_engine::Key;
use kodo_processes::channel::Channel;
use kodo_processes::proxy::OrderPreconditions;
use kodo_processes::{Process, spawn};
use kodo_settings::acme::{Setup, WantedCertificate};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::authority::Client;
use crate::state::{CertificateRecord, FIRST_WAIT, State, Subject};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Interval at which due times are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long an order waits for another node, the disk or HAProxy. None of them may prevent a
/// renewal.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The time of day in seconds since 1970.
fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed()
}

/// The state that the tasks share and watch for changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SharedState {
    state: State,
    /// What each other node had at the last exchange.
    theirs: BTreeMap<String, State>,
    facts: OrderPreconditions,
    /// The account's thumbprint, from the beginning of an order until one has succeeded.
    thumbprint: String,
    /// The number of `Desired` messages sent to the helper.
    revision: u64,
}

/// This node's settings and the shared state.
struct AcmeContext {
    setup: Setup,
    known: watch::Sender<SharedState>,
}

impl AcmeContext {
    /// Applies `change` to the shared state, updates what is derived from it, and wakes the other
    /// tasks if anything has changed.
    fn change(&self, change: impl FnOnce(&mut SharedState)) {
        self.known.send_if_modified(|known| {
            let before = known.clone();
            change(known);
            for wanted in &self.setup.wanted {
                known.state.inherit(now(), &wanted.proxy, self.subject(wanted));
            }
            known.state.trim(|proxy| self.setup.wanted.iter().any(|wanted| wanted.proxy == proxy));
            known.state.record_origins(&self.setup.keys);
            *known != before
        });
    }

    /// Applies `change` to the record of one certificate, which is created if it is missing.
    fn change_record(
        &self,
        wanted: &WantedCertificate,
        change: impl FnOnce(&mut CertificateRecord, Subject),
    ) {
        self.change(|known| {
            change(
                known.state.records.entry(wanted.proxy.clone()).or_default(),
                self.subject(wanted),
            );
        });
    }

    /// Waits until `holds` is true of the shared state, but no longer than `limit`.
    async fn wait_until(&self, limit: Duration, holds: impl FnMut(&SharedState) -> bool) {
        let _ = tokio::time::timeout(limit, self.known.subscribe().wait_for(holds)).await;
    }

    /// A hash of the authority and the names of a certificate. If it changes, a new order is
    /// needed.
    fn subject(&self, wanted: &WantedCertificate) -> Subject {
        kodo_sealed::cipher::derive(
            &Key([0; 32]),
            format!("{} {}", self.setup.authority.directory, wanted.names.join(" ")).as_bytes(),
        )
    }

    /// The names of the other nodes that run this program, and are alive.
    fn live_peers(&self, known: &SharedState) -> impl Iterator<Item = &String> {
        self.setup
            .peers
            .iter()
            .map(|(name, _)| name)
            .filter(|peer| known.facts.peers.contains(peer))
    }

    /// Whether every live peer had this node's current state at the last exchange.
    fn is_shared(&self, known: &SharedState) -> bool {
        self.live_peers(known).all(|peer| known.theirs.get(peer) == Some(&known.state))
    }

    /// When a certificate must be replaced; `i64::MIN` if it is missing or retired.
    fn due_at(&self, known: &SharedState, wanted: &WantedCertificate) -> i64 {
        known.state.due_at(&wanted.proxy, self.subject(wanted), &self.setup.keys)
    }

    /// When the next order for a certificate may be placed.
    fn next_order(&self, known: &SharedState, wanted: &WantedCertificate) -> i64 {
        let wait = known.state.record(&wanted.proxy).waits_until(now(), self.subject(wanted));
        self.due_at(known, wanted).max(wait.unwrap_or(0))
    }

    /// A certificate that this node must order now, if there is one.
    fn due_certificate(&self, known: &SharedState) -> Option<&WantedCertificate> {
        let mut own =
            self.setup.wanted.iter().filter(|wanted| known.facts.groups.contains(&wanted.group));
        own.find(|wanted| self.next_order(known, wanted) <= now())
    }

    /// Retires a proxy's certificate and ends any wait, so that the active node replaces it at
    /// once.
    fn force_renewal(&self, proxy: &str) {
        let Some(wanted) = self.setup.wanted.iter().find(|wanted| wanted.proxy == proxy) else {
            return;
        };
        self.change(|SharedState { state, .. }| {
            let record = state.records.entry(wanted.proxy.clone()).or_default();
            record.end_wait(self.subject(wanted));
            record.issued.iter().for_each(|issued| state.origins.retire(issued.pem.as_bytes()));
        });
    }

    /// Orders one certificate, and records it. First waits, for a limited time, until HAProxy can
    /// answer the challenges and the other nodes know of the attempt.
    async fn order(&self, client: &Client, wanted: &WantedCertificate) -> Result<()> {
        let state = self.known.borrow().state.clone();
        let is_retired = state.origins.is_retired(&state.account, &self.setup.keys);
        let found = client.find_or_create_account(&self.setup, &state.account, is_retired).await;
        // An authority that cannot be reached has counted nothing, so the wait does not grow.
        if found.as_ref().is_err_and(|error| authority::problem(&**error).is_some()) {
            self.change_record(wanted, |record, subject| record.begin_order(now(), subject));
        }
        let (account, new_key) = found?;
        if let Some(key) = new_key {
            self.change(|known| known.state.replace_account(key));
        }
        let before = self.known.borrow().revision;
        self.change(|known| account.key_thumbprint().clone_into(&mut known.thumbprint));
        self.change_record(wanted, |record, subject| record.begin_order(now(), subject));
        self.wait_until(TIMEOUT, |known| {
            known.revision > before
                && known.facts.fulfilled == known.revision
                && self.is_shared(known)
        })
        .await;
        let record = state.record(&wanted.proxy);
        let former = record.issued_for(self.subject(wanted)).map(|issued| &*issued.pem);
        let identity = authority::order(&account, &wanted.names, former).await?;
        let life = (identity.validity().from, identity.validity().until);
        self.change_record(wanted, |record, subject| {
            record.record_success(now(), subject, life, identity.pem());
        });
        // Each change of the thumbprint reloads the proxy.
        if self.due_certificate(&self.known.borrow()).is_none() {
            self.change(|known| known.thumbprint.clear());
        }
        Ok(())
    }
}

/// Orders each certificate when it is due, and records failed orders. Runs forever.
async fn renew_certificates(node: Arc<AcmeContext>) -> Result<()> {
    let client = Client::new(&node.setup.authority.trust)?;
    loop {
        node.wait_until(CHECK_INTERVAL, |known| node.due_certificate(known).is_some()).await;
        // Another node may have the certificate, or know of a wait.
        node.wait_until(TIMEOUT, |known| {
            node.is_shared(known) || node.due_certificate(known).is_none()
        })
        .await;
        let Some(wanted) = node.due_certificate(&node.known.borrow()) else { continue };
        if let Err(why) = node.order(&client, wanted).await {
            let earliest = client.retry_at.swap(0, Ordering::Relaxed).max(now() + FIRST_WAIT);
            node.change_record(wanted, |record, subject| {
                record.record_failure(subject, &authority::describe(&*why), earliest);
            });
        }
    }
}

/// Runs until a task fails.
fn run() -> Result<()> {
    let mut pid1 = spawn::enter(Process::Acme)
        .map_err(|error| format!("only a node's PID 1 can start this program: {error}"))?;
    let (setup, helper) = pid1.expect::<Setup>()?;
    let node = Arc::new(AcmeContext { setup, known: watch::Sender::default() });
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut tasks = JoinSet::new();
        let pid1 = Channel::new(pid1.into_fd())?;
        // PID 1 sends only pings.
        tasks.spawn(async move { Ok(pid1.recv(&mut [0; 8]).await.map(drop)?) });
        tasks.spawn(helper::exchange_messages(
            Arc::clone(&node),
            Channel::new(helper.ok_or("the proxy helper's channel is missing")?)?,
        ));
        tasks.spawn(peers::serve(Arc::clone(&node)));
        for peer in node.setup.peers.clone() {
            tasks.spawn(peers::follow(Arc::clone(&node), peer));
        }
        tasks.spawn(advice::follow(Arc::clone(&node)));
        tasks.spawn(renew_certificates(node));
        tasks.join_next().await.transpose()?.unwrap_or(Ok(()))
    })
}

fn main() -> ExitCode {
    run()
        .inspect_err(|why| spawn::report(Process::Acme.name(), why))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
