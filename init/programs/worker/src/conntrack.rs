//! The conntrack process: keeps the forwarded connections of a gateway's active node in the kernels
//! of the other nodes, so that a takeover needs no step.
//!
//! Each node follows each other one over an encrypted connection. An active node sends its whole
//! table and then all changes, and a node that is not active applies and confirms each batch. The
//! active node also lists its table regularly, and the other one looks each connection up in its
//! own kernel.

mod follow;
mod message;
mod serve;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::sync::atomic::AtomicU32;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kodo_api::ForwardedTable;
use kodo_config::cluster::{Cluster, NicRole, Node};
use kodo_node::io::{Token, VipIndex};
use kodo_processes::channel::Link;
use kodo_processes::filter::{FromConntrack, ToConntrack};
use kodo_processes::sizes::MachineLimits;
use kodo_settings::filter::ConntrackSettings;
use kodo_sync::channel::{Channel, Side};
use kodo_sys::Result;
use kodo_sys::conntrack::ConntrackSocket;

/// The longest silence of another node, or of the kernel. Walking a large table takes seconds.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of messages when nothing changes.
const KEEPALIVE: Duration = Duration::from_secs(2);

/// Entries that the table can hold for each spacer. A part of a dump then covers about 5,000
/// buckets.
const ENTRIES_PER_SPACER: u64 = 1024;
const DAY: Duration = Duration::from_secs(86_400);

/// The intervals of replication. Packets extend an entry without any event, so its copy must be
/// renewed.
#[derive(Clone, Copy)]
struct ReplicationIntervals {
    /// Of the check of all entries but those of TCP.
    refresh: Duration,
    /// Of the check of all entries. It is longer if the table is large.
    check: Duration,
    /// Of a new copy of the table, which also removes entries whose end was missed. It is longer
    /// too.
    recopy: Duration,
}

const TIMERS: ReplicationIntervals = ReplicationIntervals {
    refresh: Duration::from_secs(30),
    check: Duration::from_secs(30),
    recopy: Duration::from_secs(600),
};

/// Builds the settings of this process. Returns `None` unless the node shares a gateway group with
/// another node.
pub(crate) fn settings(cluster: &Cluster, node: &Node) -> Option<ConntrackSettings> {
    let group = &cluster.groups[cluster.gateway()?];
    let (own, others): (Vec<_>, Vec<_>) = group
        .prefer
        .iter()
        .map(|at| &cluster.nodes[*at])
        .partition(|member| member.name == node.name);
    let addresses = |node| {
        [NicRole::Crossover, NicRole::Lan]
            .map(|role| crate::setup::admin::addresses(node, &[role]))
            .concat()
    };
    (!own.is_empty() && !others.is_empty()).then(|| ConntrackSettings {
        node: node.name.clone(),
        group: group.name.clone(),
        peers: others.into_iter().map(|peer| (peer.name.clone(), addresses(peer))).collect(),
        secrets: cluster
            .keys
            .iter()
            .map(|key| {
                kodo_sealed::cipher::hex(&kodo_sealed::cipher::derive(key, b"kodo conntrack 1"))
                    .into()
            })
            .collect(),
    })
}

/// A connection of another node to this one.
#[derive(Default)]
struct Follower {
    name: String,
    is_complete: bool,
    /// The newest flush that it has confirmed.
    flushed: u64,
}

#[derive(Default)]
struct State {
    is_active: bool,
    /// By the numbers of their connections.
    followers: BTreeMap<u64, Follower>,
    /// The nodes whose whole table this one has, and those that are not active.
    copied: BTreeSet<String>,
    idle: BTreeSet<String>,
    /// The number of flushes so far, and those that are not answered.
    flushes: u64,
    waiting: Vec<(Token, VipIndex)>,
    is_ready: bool,
    reported: Option<Vec<String>>,
}

/// The state that all threads share.
struct SharedState {
    setup: ConntrackSettings,
    timers: ReplicationIntervals,
    /// The bit in the marks of the newest copy of the table.
    copy: AtomicU32,
    state: Mutex<State>,
    woken: Condvar,
    pid1: Mutex<Link>,
}

impl SharedState {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, message: &FromConntrack) {
        // The main thread notices a closed channel.
        let _ = self.pid1.lock().unwrap_or_else(PoisonError::into_inner).send(message);
    }

    /// Changes the state, and reports to PID 1 what follows from that: completed flushes,
    /// readiness, and the nodes that lack the table.
    fn update_state(&self, change: impl FnOnce(&mut State)) {
        let state = &mut *self.state();
        let ConntrackSettings { node, group, peers, .. } = &self.setup;
        change(state);
        if state.followers.values().all(|follower| follower.flushed == state.flushes) {
            state
                .waiting
                .drain(..)
                .for_each(|(token, vip)| self.send(&FromConntrack::Flushed(token, vip)));
        }
        if !state.is_ready && (!state.copied.is_empty() || state.idle.len() == peers.len()) {
            state.is_ready = true;
            self.send(&FromConntrack::Ready);
        }
        let lacks = |peer: &&String| {
            !state
                .followers
                .values()
                .any(|follower| follower.name == **peer && follower.is_complete)
        };
        let lacking = if state.is_active {
            peers.iter().map(|peer| &peer.0).filter(lacks).cloned().collect()
        } else {
            state.copied.is_empty().then(|| node.clone()).into_iter().collect::<Vec<_>>()
        };
        if state.reported.as_ref() != Some(&lacking) {
            state.reported = Some(lacking.clone());
            self.send(&FromConntrack::Table(ForwardedTable { group: group.clone(), lacking }));
        }
    }

    /// Opens the encrypted channel on a connection to another node.
    fn open_channel(&self, stream: &TcpStream, side: Side) -> Result<Channel> {
        let channel = Channel::open(stream.try_clone()?, side, &self.setup.secrets)?;
        stream.set_read_timeout(Some(TIMEOUT)).map(|()| channel)
    }
}

/// Adds dummy entries, at which the kernel can pause while it walks a large table.
pub(crate) fn add_spacers() -> Result<()> {
    let count = MachineLimits::of_this_machine().conntrack_entries() / ENTRIES_PER_SPACER;
    ConntrackSocket::open(TIMEOUT)?.add_spacers(count.try_into().unwrap_or(u16::MAX), 10 * DAY)
}

pub(crate) fn run(pid1: Link) -> Result<()> {
    // That fails while the table is full, and the spacers of earlier days are still there.
    let _ = add_spacers();
    std::thread::spawn(|| {
        loop {
            std::thread::sleep(DAY);
            let _ = add_spacers();
        }
    });
    replicate(pid1, TIMERS)
}

/// Starts the threads that serve and follow the other nodes, and handles PID 1's requests.
fn replicate(mut pid1: Link, timers: ReplicationIntervals) -> Result<()> {
    let (setup, _) = pid1.expect()?;
    let (is_active, _) = pid1.expect()?;
    let state = Mutex::new(State { is_active, ..State::default() });
    let shared = &*Box::leak(Box::new(SharedState {
        setup,
        timers,
        copy: AtomicU32::new(follow::FIRST_COPY),
        state,
        woken: Condvar::new(),
        pid1: Mutex::new(pid1.try_clone()?),
    }));
    serve::start(shared)?;
    for (peer, addresses) in &shared.setup.peers {
        std::thread::spawn(|| follow::run(shared, peer, addresses));
    }
    while let Some((request, _)) = pid1.receive()? {
        shared.update_state(|state| match request {
            ToConntrack::Active(is_active) => {
                state.is_active = is_active;
                state.copied.clear();
            }
            ToConntrack::Flush(token, vip) => {
                state.flushes += 1;
                state.waiting.push((token, vip));
            }
        });
        shared.woken.notify_all();
    }
    Ok(())
}
