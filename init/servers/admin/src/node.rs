//! The admin process's requests to PID 1, each with a time limit.
//!
//! Owns the tokens that match answers to requests. Late answers are dropped.

use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use kodo_api::{self as api, Device, FileRefused, Slots};
use kodo_node::fact::LogClass;
use kodo_node::io::{Reply, Request, Token};
use kodo_processes::admin as relay;
use kodo_processes::admin::{FileRead, FromAdmin, FromNode};
use kodo_processes::channel::memory::share;
use kodo_processes::channel::{Channel, DATAGRAM};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::lock::lock;
use crate::stores::output::OutputStore;
use crate::{AdminConfig, limits};

/// The connection to PID 1.
#[derive(Debug)]
pub(crate) struct Pid1Connection {
    channel: Channel,
    pending: Mutex<PendingRequests>,
    facts: Mutex<NodeFacts>,
    /// The engine's configuration without its keys, for predictions.
    pub(crate) engine: Mutex<Option<Box<kodo_engine::Config>>>,
    pub(crate) output: Mutex<OutputStore>,
    pub(crate) drops: Mutex<crate::stores::drops::DroppedPackets>,
    pub(crate) disks: Mutex<crate::stores::disks::Disks>,
    /// By the index of each NIC in use.
    pub(crate) queues: Mutex<std::collections::BTreeMap<u32, kodo_api::NetQueues>>,
    /// The events on the state partition, until the journal takes them. Empty if it has none.
    pub(crate) stored: Mutex<Option<Bytes>>,
}

/// The newest facts that PID 1 has reported about this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFacts {
    /// The active configuration; `None` until PID 1 has reported it.
    pub(crate) active: Option<api::ActiveConfiguration>,
    /// The sealed change that other nodes can fetch.
    pub(crate) update: Option<Bytes>,
    /// The image that this node started from, and its slot.
    pub(crate) slots: Option<Slots>,
    /// NICs and disk controllers of this machine.
    pub(crate) devices: Vec<Device>,
    /// As in [`FromNode::Clock`].
    pub(crate) synchronized_at: Option<Duration>,
    pub(crate) clock_problem: Option<String>,
    /// The use of the services' limits.
    pub(crate) limits: Vec<api::Limit>,
    /// The state of the balancers.
    pub(crate) balancing: relay::BalancerStates,
    /// The bonds that have lost members.
    pub(crate) bonds: Vec<api::DegradedBond>,
    pub(crate) acme: Vec<api::AcmeCertificate>,
    pub(crate) jobs: Vec<api::Job>,
    pub(crate) filter: std::sync::Arc<api::Filter>,
    pub(crate) bgp: Vec<api::Peering>,
    pub(crate) bgp_trial: Option<api::PeeringTrial>,
    pub(crate) forwarded: Option<api::ForwardedTable>,
    faults: Vec<api::Fault>,
}

/// The requests that await PID 1's answer, by token.
#[derive(Debug, Default)]
struct PendingRequests {
    next: u32,
    waiting: HashMap<u32, oneshot::Sender<FromNode>>,
}

/// Why a request to PID 1 has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoAnswer {
    /// Too many requests are open already, so this one was not sent.
    Busy,
    /// The request was sent, and no answer came in time.
    Silent,
}

impl Pid1Connection {
    pub(crate) fn new(fd: OwnedFd, kernel_log: Option<OwnedFd>) -> io::Result<Pid1Connection> {
        let (pending, facts, engine, drops, queues, stored) = Default::default();
        let output = Mutex::new(OutputStore::new(kernel_log));
        Ok(Pid1Connection {
            channel: Channel::new(fd)?,
            pending,
            facts,
            engine,
            output,
            drops,
            disks: Mutex::default(),
            queues,
            stored,
        })
    }

    /// Adds a line to the node's log. If PID 1 is gone,
    /// [`Pid1Connection::receive_until_new_settings`] notices.
    pub(crate) async fn note(&self, class: LogClass, text: &str) {
        if let Ok(text) = text.try_into()
            && let Ok(datagram) =
                kodo_processes::channel::encode(&FromAdmin::Note(class, text), &mut [0; 1024])
        {
            let _ = self.channel.send(datagram).await;
        }
    }

    /// Asks PID 1 to write these events to the state partition.
    pub(crate) async fn store(&self, events: &[u8]) {
        if let (Ok(memory), Ok(datagram)) =
            (share(events), kodo_processes::channel::encode(&FromAdmin::Journal, &mut [0; 8]))
        {
            let _ = self.channel.send_with(datagram, &memory).await;
        }
    }

    /// Sends `message` to PID 1 with memory or a channel attached, for PID 1 to pass on to another
    /// process.
    pub(crate) async fn send_with_descriptor(
        &self,
        message: &FromAdmin,
        channel: OwnedFd,
    ) -> io::Result<()> {
        self.channel
            .send_with(kodo_processes::channel::encode(message, &mut [0; 8])?, &channel)
            .await
    }

    /// Sends a request and waits for the answer.
    pub(crate) async fn ask(&self, request: Request) -> Result<Reply, NoAnswer> {
        let message = |token| FromAdmin::Ask { token, request };
        match self.exchange(message, None, limits::NODE_TIMEOUT).await? {
            FromNode::Reply { reply, .. } => Ok(*reply),
            _ => Err(NoAnswer::Silent),
        }
    }

    /// The newest facts that PID 1 has reported about this node.
    pub(crate) fn facts(&self) -> MutexGuard<'_, NodeFacts> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The faults that PID 1, the balancer helper and the disks have reported.
    pub(crate) fn faults(&self) -> Vec<api::Fault> {
        let facts = self.facts();
        let failure = facts.balancing.failure.iter();
        let rules = failure.map(|why| api::Fault::new(api::Reason::Rules, "balancers", why));
        facts.faults.iter().cloned().chain(rules).chain(lock(&self.disks).faults()).collect()
    }

    /// Sends PID 1 a request that takes a while, with these bytes. The inner error says why PID 1
    /// did not carry it out.
    pub(crate) async fn execute(
        &self,
        message: impl FnOnce(Token) -> FromAdmin,
        bytes: Option<&[u8]>,
    ) -> Result<Result<(), String>, NoAnswer> {
        let limit = limits::FILE_TIMEOUT + api::transfer_time(bytes.map_or(0, <[u8]>::len));
        match self.exchange(message, bytes, limit).await? {
            FromNode::Done { result, .. } => Ok(result),
            _ => Err(NoAnswer::Silent),
        }
    }

    /// Sends PID 1 a sealed message, and returns the sealed answer or the refusal.
    pub(crate) async fn transfer(
        &self,
        message: impl FnOnce(Token) -> FromAdmin,
        sealed: &[u8],
    ) -> Result<Result<Bytes, String>, NoAnswer> {
        let limit = limits::FILE_TIMEOUT + api::transfer_time(sealed.len());
        self.transfer_within(message, sealed, limit).await
    }

    /// The same, with this time limit.
    pub(crate) async fn transfer_within(
        &self,
        message: impl FnOnce(Token) -> FromAdmin,
        sealed: &[u8],
        limit: Duration,
    ) -> Result<Result<Bytes, String>, NoAnswer> {
        let memory = share(sealed).map_err(|_| NoAnswer::Busy)?;
        match self.exchange_with(message, Some(&memory), limit).await? {
            FromNode::Done { result: Err(why), .. } => Ok(Err(why)),
            FromNode::Done { .. } => content(memory).map(Ok).map_err(|_| NoAnswer::Silent),
            _ => Err(NoAnswer::Silent),
        }
    }

    /// Sends PID 1 a sealed change, from an operator or from another node, and waits for the
    /// verdict.
    pub(crate) async fn submit_change(
        &self,
        message: impl FnOnce(Token) -> FromAdmin,
        sealed: &[u8],
    ) -> Result<Result<FileRead, FileRefused>, NoAnswer> {
        let limit = limits::FILE_TIMEOUT + api::MOST_EXTRA_TIME;
        match self.exchange(message, Some(sealed), limit).await? {
            FromNode::File { verdict, .. } => Ok(verdict),
            _ => Err(NoAnswer::Silent),
        }
    }

    /// Like `exchange_with`, but copies `bytes` into shared memory first.
    async fn exchange(
        &self,
        message: impl FnOnce(Token) -> FromAdmin,
        bytes: Option<&[u8]>,
        limit: Duration,
    ) -> Result<FromNode, NoAnswer> {
        let memory = bytes.map(share).transpose().map_err(|_| NoAnswer::Busy)?;
        self.exchange_with(message, memory.as_ref(), limit).await
    }

    /// Sends a message with a new token, and waits up to `limit` for the answer with that token.
    async fn exchange_with(
        &self,
        message: impl FnOnce(Token) -> FromAdmin,
        memory: Option<&OwnedFd>,
        limit: Duration,
    ) -> Result<FromNode, NoAnswer> {
        let (answer, waiting) = oneshot::channel();
        let ticket = self.register_request(answer).ok_or(NoAnswer::Busy)?;
        let asked = async {
            let mut buffer = [0; 1024];
            let message = message(Token(ticket.token));
            let datagram = kodo_processes::channel::encode(&message, &mut buffer)
                .map_err(|_| NoAnswer::Silent)?;
            let sent = match memory {
                None => self.channel.send(datagram).await,
                Some(memory) => self.channel.send_with(datagram, memory).await,
            };
            sent.map_err(|_| NoAnswer::Silent)?;
            waiting.await.map_err(|_| NoAnswer::Silent)
        };
        timeout(limit, asked).await.unwrap_or(Err(NoAnswer::Silent))
    }

    /// Passes answers on to the waiting requests, until PID 1 sends other settings or closes the
    /// socket.
    pub(crate) async fn receive_until_new_settings(
        &self,
        current: &AdminConfig,
    ) -> Result<AdminConfig, Error> {
        let mut buffer = vec![0; DATAGRAM + 1];
        loop {
            let (datagram, memory) = match self.channel.recv(&mut buffer).await {
                Ok(Some(received)) => received,
                Ok(None) => return Err(Error::Orphaned),
                Err(error) => return Err(Error::Io(error)),
            };
            // PID 1 is of the same build: it does not write anything else.
            let Ok(answer) = kodo_processes::channel::decode::<FromNode>(datagram) else {
                continue;
            };
            match answer {
                FromNode::Reply { token, .. }
                | FromNode::File { token, .. }
                | FromNode::Done { token, .. } => {
                    if let Some(waiting) = self.pending().waiting.remove(&token.0) {
                        let _ = waiting.send(answer);
                    }
                }
                FromNode::Slots(slots) => self.facts().slots = Some(slots),
                FromNode::Devices(devices) => self.facts().devices = devices,
                FromNode::Disks => {
                    let examined = decode(memory).unwrap_or_default();
                    lock(&self.disks).update(examined, crate::clock::uptime_ms());
                }
                FromNode::Certificates(all) => self.facts().acme = all,
                FromNode::Jobs => self.facts().jobs = decode(memory).unwrap_or_default(),
                FromNode::Faults(faults) => self.facts().faults = faults,
                FromNode::Queues(nic, queues) => _ = lock(&self.queues).insert(nic, queues),
                FromNode::Bonds(bonds) => self.facts().bonds = bonds,
                FromNode::Active(active) => {
                    self.facts().active = Some(active.into());
                    self.facts().update = memory.and_then(|memory| content(memory).ok());
                }
                FromNode::Limits(limits) => self.facts().limits = limits,
                FromNode::Filter => {
                    self.facts().filter = decode::<api::Filter>(memory).unwrap_or_default().into();
                }
                FromNode::Dropped(packets) => {
                    let mut drops = lock(&self.drops);
                    let now = crate::clock::now_ms();
                    packets.into_iter().for_each(|packet| drops.add(now, packet));
                }
                FromNode::Peerings(all, trial) => {
                    self.facts().bgp = all;
                    self.facts().bgp_trial = trial;
                }
                FromNode::Forwarded(table) => self.facts().forwarded = table,
                FromNode::Balancing => self.facts().balancing = decode(memory).unwrap_or_default(),
                FromNode::Setup => {
                    let (config, engine): relay::Setup =
                        decode(memory).ok_or(io::Error::from(io::ErrorKind::InvalidData))?;
                    *lock(&self.engine) = Some(engine);
                    if config != *current {
                        return Ok(config);
                    }
                }
                FromNode::Output { service, lines } => {
                    lines.iter().for_each(|line| lock(&self.output).add(&service, line));
                }
                FromNode::Journal => {
                    *lock(&self.stored) =
                        Some(memory.and_then(|memory| content(memory).ok()).unwrap_or_default());
                }
                FromNode::Clock { synchronized_at, problem } => {
                    self.facts().synchronized_at = synchronized_at;
                    self.facts().clock_problem = problem;
                }
            }
        }
    }

    /// Registers a request under a new token; `None` if too many are open.
    fn register_request(&self, answer: oneshot::Sender<FromNode>) -> Option<RequestGuard<'_>> {
        let mut pending = self.pending();
        if pending.waiting.len() >= limits::PENDING {
            return None;
        }
        let token = pending.next;
        pending.next = pending.next.wrapping_add(1);
        pending.waiting.insert(token, answer);
        Some(RequestGuard { node: self, token })
    }

    fn pending(&self) -> MutexGuard<'_, PendingRequests> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn decode<T: serde::de::DeserializeOwned>(memory: Option<OwnedFd>) -> Option<T> {
    kodo_processes::channel::memory::decode(memory?).ok()
}

fn content(memory: OwnedFd) -> io::Result<Bytes> {
    kodo_processes::channel::memory::content(memory, usize::MAX).map(Bytes::from)
}

/// The place of an open request. It is freed however the wait ends.
struct RequestGuard<'n> {
    node: &'n Pid1Connection,
    token: u32,
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        self.node.pending().waiting.remove(&self.token);
    }
}

/// Why the child cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The runtime or the socket to PID 1 failed.
    #[error("admin: the socket to PID 1 failed: {0}")]
    Io(#[from] io::Error),
    /// PID 1 closed its end.
    #[error("admin: PID 1 closed the socket")]
    Orphaned,
}
