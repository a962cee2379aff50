//! One state of the search: small, comparable, and cheap to copy.
//!
//! Owns the state between two ticks. States with the same engine share it. Each engine has a digest
//! of everything that affects its decisions, and states are compared by digests.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kodo_engine::record::Table;
use kodo_engine::surface::{ReplicaStatus, ResourceReport};
use kodo_engine::witness::VoteGranter;
use kodo_engine::{BootId, Engine};

use crate::judge::SafetyChecker;
use crate::replicas::ReplicaPair;
use crate::setting::{FaultBudget, HOLD_OFF, NODES};

/// An engine between two ticks. `kodo_engine` defines what its hash covers.
#[derive(Clone, Debug)]
pub(crate) struct HashedEngine {
    pub(crate) engine: Box<Engine>,
    digest: OnceLock<u64>,
}

impl HashedEngine {
    pub(crate) fn new(engine: Box<Engine>) -> HashedEngine {
        HashedEngine { digest: OnceLock::new(), engine }
    }

    /// The engine, for a change. Discards the cached digest.
    pub(crate) fn engine_mut(&mut self) -> &mut Engine {
        self.digest.take();
        &mut self.engine
    }

    fn digest(&self) -> u64 {
        *self.digest.get_or_init(|| digest(&*self.engine))
    }
}

impl PartialEq for HashedEngine {
    fn eq(&self, other: &HashedEngine) -> bool {
        self.digest() == other.digest()
    }
}

impl Eq for HashedEngine {}

impl Hash for HashedEngine {
    fn hash<H: Hasher>(&self, to: &mut H) {
        to.write_u64(self.digest());
    }
}

/// A hash that is the same in every run, so that stories stay the same.
pub(crate) fn digest(value: &impl Hash) -> u64 {
    ahash::RandomState::with_seeds(1, 2, 3, 4).hash_one(value)
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    pub(crate) instance: Option<Arc<HashedEngine>>,
    /// It is switched on, and boots at this time.
    pub(crate) boots_at: Option<u64>,
    /// Number of incarnations so far.
    pub(crate) incarnations: u8,
    /// When its clock showed zero, and how long it has stalled since.
    pub(crate) booted: u64,
    pub(crate) paused_for: u64,
    /// Since when its clock has stopped.
    pub(crate) paused: Option<u64>,
    /// Its loop stalls, but its clock does not.
    pub(crate) stalled: bool,
    /// Messages that arrived meanwhile.
    pub(crate) inbox: Vec<Payload>,
    pub(crate) next_ping: u64,
    /// It acts as the owner of the resource, as seen from outside.
    pub(crate) is_active: bool,
    /// Until when its gate is open, by its own clock.
    pub(crate) gate: u64,
    /// The table on its state partition.
    pub(crate) table: Arc<[u8]>,
    /// How fast its clock runs, in parts per thousand.
    pub(crate) drift: i64,
    /// How long after the beginning of a tick it boots.
    pub(crate) phase: u64,
}

impl Node {
    pub(crate) fn off(drift: i64, phase: u64) -> Node {
        Node {
            instance: None,
            boots_at: None,
            incarnations: 0,
            booted: 0,
            paused_for: 0,
            paused: None,
            stalled: false,
            inbox: Vec::new(),
            next_ping: 0,
            is_active: false,
            gate: 0,
            table: Arc::default(),
            drift,
            phase,
        }
    }

    /// The time on its clock.
    pub(crate) fn local_time(&self, now: u64) -> u64 {
        let elapsed = self.paused.unwrap_or(now) - self.booted - self.paused_for;
        scale(elapsed, 1000 + self.drift, 1000)
    }

    /// When its clock will show this time, or slightly later.
    pub(crate) fn world_time(&self, local: u64) -> u64 {
        let exact = self.drift == 0;
        let elapsed = scale(local, 1000, 1000 + self.drift) + u64::from(!exact);
        (self.booted + self.paused_for).saturating_add(elapsed)
    }

    /// Whether it is switched on, or about to be.
    pub(crate) fn is_on(&self) -> bool {
        self.instance.is_some() || self.boots_at.is_some()
    }

    /// Whether its loop does not run.
    pub(crate) fn is_halted(&self) -> bool {
        self.stalled || self.paused.is_some()
    }

    /// Whether it has booted, and its loop runs.
    pub(crate) fn is_running(&self) -> bool {
        self.instance.is_some() && !self.is_halted()
    }
}

/// The time on a clock that runs `drift` thousandths too fast.
fn drifted_time(drift: i64, now: u64) -> Duration {
    Duration::from_nanos(scale(now, 1000 + drift, 1000))
}

/// Multiplies a time by `by / of`, without overflow.
fn scale(time: u64, by: i64, of: i64) -> u64 {
    let scaled = i128::from(time) * i128::from(by) / i128::from(of);
    u64::try_from(scaled).unwrap_or(u64::MAX)
}

/// The witness: its incarnation, and its own clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Witness {
    pub(crate) granter: VoteGranter,
    pub(crate) incarnation: u8,
    pub(crate) drift: i64,
}

impl Witness {
    /// A witness that starts at `now` and has forgotten its votes.
    pub(crate) fn start(incarnation: u8, drift: i64, now: u64, records: Table) -> Witness {
        let hold_off = Duration::from_nanos(HOLD_OFF);
        let now = drifted_time(drift, now);
        Witness {
            granter: VoteGranter::new(incarnation.into(), hold_off, now, Some(records)),
            incarnation,
            drift,
        }
    }

    pub(crate) fn clock(&self, now: u64) -> Duration {
        drifted_time(self.drift, now)
    }
}

/// A message on its way to a node, or from a node to the witness.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Message {
    pub(crate) at: u64,
    pub(crate) to: usize,
    pub(crate) payload: Payload,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Payload {
    /// A heartbeat, with its sender's incarnation and its report on the group.
    Frame {
        from: usize,
        incarnation: u8,
        tenure: u64,
        holds: bool,
        bytes: Arc<[u8]>,
    },
    /// A report about the resource, for the incarnation that requested the action.
    Report {
        report: ResourceOutcome,
        incarnation: u8,
    },
    /// The same about the mirrored volume.
    Volume {
        report: ResourceOutcome,
        incarnation: u8,
    },
    /// The same about the service.
    Service(ResourceOutcome),
    /// An operator moves the group to this node.
    Switchover,
    /// The node's controller powers it off, for that incarnation of its peer.
    PowerOff {
        incarnation: u8,
    },
    /// The peer's controller confirms a power-off, or answers a query.
    Fenced,
    Power {
        is_off: bool,
    },
    /// The state of the node's replica of it.
    ReplicaStatus {
        status: ReplicaStatus,
        incarnation: u8,
    },
    /// A table reaches the node's state partition.
    Written {
        serial: u64,
        table: Arc<[u8]>,
    },
    /// The ping group's answer to a request of this local time.
    Pong {
        asked: u64,
        incarnation: u8,
    },
    /// A question to the witness, and its answer to a node.
    Question {
        from: usize,
        bytes: Arc<[u8]>,
    },
    Answer {
        bytes: Arc<[u8]>,
    },
}

/// A [`ResourceReport`] that can be hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ResourceOutcome {
    Started,
    StartFailed,
    Stopped,
}

impl ResourceOutcome {
    pub(crate) fn to_report(self) -> ResourceReport {
        match self {
            ResourceOutcome::Started => ResourceReport::Started,
            ResourceOutcome::StartFailed => ResourceReport::StartFailed,
            ResourceOutcome::Stopped => ResourceReport::Stopped,
        }
    }
}

/// The environment's present faults, and its remaining budget.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Environment {
    /// The shapes that are cut, one bit each.
    pub(crate) cut: u32,
    /// Nodes that the arbiter answers, one bit each; and when it last stopped answering each.
    pub(crate) reach: u8,
    pub(crate) lost_at: [u64; NODES],
    pub(crate) left: FaultBudget,
    /// Ticks since its last move.
    pub(crate) idle: u8,
    /// The moves of one tick come in a fixed order. Only those from here on may follow.
    pub(crate) next: u8,
}

/// The whole state at the beginning of a tick.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub(crate) now: u64,
    pub(crate) nodes: Vec<Node>,
    pub(crate) witness: Option<Witness>,
    pub(crate) replicas: Option<ReplicaPair>,
    pub(crate) resizing: Option<crate::resize::Resizing>,
    pub(crate) messages: Vec<Message>,
    pub(crate) environment: Environment,
    pub(crate) judge: SafetyChecker,
}

impl State {
    /// Switches a machine off, and drops the messages on their way to it.
    pub(crate) fn switch_off(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        node.instance = None;
        node.is_active = false;
        node.paused = None;
        node.stalled = false;
        node.inbox.clear();
        self.messages.retain(|message| {
            message.to != n || matches!(message.payload, Payload::PowerOff { .. })
        });
        if let Some(replicas) = &mut self.replicas {
            replicas.lose_memory(n);
        }
    }
}

/// The boot id of an incarnation: without order between older and newer, and the same in every run.
pub(crate) fn boot_id(node: usize, incarnation: u8) -> BootId {
    let number = node as u64 * 256 + u64::from(incarnation);
    BootId(number.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
}
