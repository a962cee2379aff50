//! The typed part of a log line, for programs that must not parse its text: alerts, SNMP traps, the
//! timeline and translations.

use kodo_engine::Now;
pub use kodo_engine::surface::Level;
use serde::{Deserialize, Serialize};

use crate::text::{Name, name};

/// What a log line is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    /// What happened.
    pub kind: EventKind,
    /// The group, member, path or server that [`EventKind`] names.
    pub subject: Name,
    /// The other node, if there is one.
    pub peer: Name,
    /// The duration that [`EventKind`] names.
    pub duration: Option<Now>,
}

/// The kind of an event. Stored events contain the variant's index, so add a new kind just before
/// `Unknown`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    /// Heartbeats of `peer` arrive: for the first time, again, or after its reboot.
    NodeUp,
    /// `peer` is late; the duration is its silence.
    NodeLate,
    /// `peer` is dead; the duration is its silence.
    NodeDead,
    /// `peer` was powered off through its BMC.
    NodeFenced,
    /// This node has left the cluster gracefully, or `peer` has and is off.
    NodeLeft,
    /// The members of the cluster changed.
    View,
    /// This node has lost quorum.
    NoQuorum,
    /// The path `subject` to `peer` works.
    PathUp,
    /// The path `subject` to `peer` is down, or works one way only.
    PathDown,
    /// The path `subject` has no carrier at this node.
    CarrierLost,
    /// This node begins to start the group `subject`, because `peer` or the group there failed.
    Failover,
    /// This node begins to start the group `subject` for another reason.
    GroupStarting,
    /// The member `subject` of a group has started.
    MemberStarted,
    /// The group `subject` runs here; the duration is that of its start.
    GroupStarted,
    /// The group `subject` no longer runs here.
    GroupStopped,
    /// No node may run the group `subject`.
    GroupDown,
    /// The member `subject` of a group failed, or could not be started or stopped.
    ServiceFailed,
    /// The member `subject` of a group runs again.
    ServiceRecovered,
    /// This node and `peer` both held the group `subject`.
    SplitBrain,
    /// The mirrored volume of the group `subject` runs without its other replica.
    VolumeDegraded,
    /// An operator's command was accepted.
    Command,
    /// Another cluster file is active.
    FileApplied,
    /// A real server of the balancer `subject` passed its health check.
    ServerUp,
    /// A real server of the balancer `subject` failed, and was removed.
    ServerDown,
    /// The balancer `subject` has no regular server that takes clients. Or the node `peer` gives
    /// the group `subject` up for that reason.
    NoServer,
    /// The service `subject` is busy, or the limit `subject` is nearly reached.
    Overloaded,
    /// That is over.
    LoadNormal,
    /// The certificate of the service `subject`, or of the API, is due for renewal or has expired.
    CertificateExpiry,
    /// An operator asked for a test alert.
    AlertTest,
    /// An alert was delivered to the channel `subject`.
    AlertSent,
    /// An alert could not be delivered to the channel `subject`.
    AlertFailed,
    /// BGP or BFD with the router `subject` went down.
    PeeringDown,
    /// Both are up.
    PeeringUp,
    /// The node's own process `subject` has died, or hangs.
    ProcessDown,
    /// It works again.
    ProcessUp,
    /// A problem of the status has lasted, for which there is no other kind. `subject` begins with
    /// its reason.
    Degraded,
    /// A problem with this `subject` has ended, for whose end there is no other kind.
    Recovered,
    /// The periodic message of a healthy cluster. It is only sent, and never logged.
    AllWell,
    /// Any other line. Its level is never `Alert`.
    #[default]
    Other,
    /// This node did not run for the duration.
    Stalled,
    /// This node's lease has expired; the duration is how late the node itself was.
    LeaseExpired,

    /// A problem of the status has begun. `subject` is its reason.
    ProblemRaised,
    /// A problem of the status has ended.
    ProblemCleared,
    /// This node resets itself.
    Reset,
    /// The watchdog caused this node's last reset.
    WatchdogReset,
    /// A step of fencing `peer`, other than its success.
    Fencing,
    /// This node decides alone, or the others have excluded it.
    Isolated,
    /// Two machines have the identity of `peer`.
    DuplicateNode,
    /// `peer` is in quarantine.
    Quarantined,
    /// The group `subject` may not run here.
    GroupBanned,
    /// A foreign host answers for a VIP.
    AddressConflict,
    /// `peer` runs another cluster file.
    FileMismatch,
    /// An operator's command or cluster file is no longer in force.
    CommandUndone,
    /// Frames were rejected that no node of this cluster should send.
    FramesRejected,
    /// The witness never votes for this cluster.
    WitnessUnfit,
    /// The state partition, the boot disk or a heartbeat disk cannot be used as it should.
    DiskError,
    /// An operation on the volume `subject` has failed, or the volume needs attention.
    VolumeError,
    /// The service `subject` was killed for lack of memory.
    OutOfMemory,
    /// A step of the node's own process `subject` has failed, and the process goes on.
    InternalError,
    /// `peer` is about to reset, and has sent the cause.
    ResetAnnounced,
    /// The firmware has kept a kernel panic from before this boot.
    KernelPanic,
    /// This node's state partition shows that its last shutdown was graceful.
    CleanShutdown,
    /// This node's previous boot ended without a shutdown. The text has the cause, if that is
    /// known.
    UnplannedReboot,
    /// A kind that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// The level and the fact of a line that is to be logged. An alert can only be made with a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogClass {
    level: Level,
    fact: Fact,
}

impl LogClass {
    /// Information without a kind.
    pub const INFO: LogClass = LogClass::plain(Level::Info);
    /// A warning without a kind.
    pub const WARN: LogClass = LogClass::plain(Level::Warn);

    const fn plain(level: Level) -> LogClass {
        let fact = Fact {
            kind: EventKind::Other,
            subject: Name::new(),
            peer: Name::new(),
            duration: None,
        };
        LogClass { level, fact }
    }

    /// An event about a subject. A long name is cut.
    #[must_use]
    pub fn new(level: Level, kind: EventKind, subject: &str) -> LogClass {
        debug_assert!(kind != EventKind::Other, "only `INFO` and `WARN` have no kind");
        LogClass { level, fact: Fact { kind, subject: name(subject), ..Fact::default() } }
    }

    /// An event of the level `Alert`.
    #[must_use]
    pub fn alert(kind: EventKind, subject: &str) -> LogClass {
        LogClass::new(Level::Alert, kind, subject)
    }

    /// Sets the other node that the event concerns.
    #[must_use]
    pub fn at(mut self, peer: &str) -> LogClass {
        self.fact.peer = name(peer);
        self
    }

    pub(crate) fn with_duration(mut self, duration: Option<Now>) -> LogClass {
        self.fact.duration = duration;
        self
    }

    /// Its level and its fact.
    #[must_use]
    pub fn into_parts(self) -> (Level, Fact) {
        (self.level, self.fact)
    }
}
