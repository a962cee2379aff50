//! The typed part of a log line, for programs that must not parse its text: alerts, SNMP traps, the
//! timeline and translations.

use kodo_engine::surface::{Event, Gone, PathState, Reason};
use kodo_engine::{GroupId, NodeId, Now, PathId, ResourceId};
use serde::{Deserialize, Serialize};

use crate::node::Node;
use crate::status::{Name, name};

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

/// The kind of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The balancer `subject` has no regular server that takes clients. Or the node `peer` gives the
    /// group `subject` up for that reason.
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
    /// A problem of the status has lasted, for which there is no other kind. `subject` begins with its reason.
    Degraded,
    /// A problem with this `subject` has ended, for whose end there is no other kind.
    Recovered,
    /// The periodic message of a healthy cluster. It is only sent, and never logged.
    AllWell,
    /// This node did not run for the duration.
    Stalled,
    /// This node's lease has expired; the duration is how late the node itself was.
    LeaseExpired,
    /// Any other line, and kinds that only a newer node knows.
    #[default]
    #[serde(other)]
    Other,
}

impl Fact {
    /// A fact about a subject. A long name is cut.
    #[must_use]
    pub fn of(kind: EventKind, subject: &str) -> Fact {
        Fact { kind, subject: name(subject), ..Fact::default() }
    }
}

impl Node {
    /// The typed part of the engine's event.
    pub(crate) fn fact(&self, event: &Event) -> Fact {
        let config = &self.config.engine;
        let of_group = |kind, id: GroupId| Fact::of(kind, &config.groups[id.index()].name);
        let of_path = |kind, id: PathId| Fact::of(kind, &config.paths[id.index()].name);
        let of_member = |kind, id: ResourceId| Fact::of(kind, &config.resources[id.index()].name);
        let bare = |kind| Fact::of(kind, "");
        let with = |fact, node: NodeId| Fact { peer: config.nodes[node.index()].clone(), ..fact };
        match *event {
            Event::Heard { peer, .. }
            | Event::Back { peer, .. }
            | Event::Restarted { peer, .. } => with(bare(EventKind::NodeUp), peer),
            Event::Late { peer, silent } => {
                Fact { duration: Some(silent), ..with(bare(EventKind::NodeLate), peer) }
            }
            Event::Dead { peer, evidence } if evidence.gone == Gone::Left => {
                with(bare(EventKind::NodeLeft), peer)
            }
            Event::CutOff { group, yes: true } => {
                with(of_group(EventKind::NoServer, group), config.me)
            }
            Event::Dead { peer, evidence } => {
                Fact { duration: evidence.silent, ..with(bare(EventKind::NodeDead), peer) }
            }
            Event::Fenced { peer, off: true } => with(bare(EventKind::NodeFenced), peer),
            Event::Stalled { gap } => Fact { duration: Some(gap), ..bare(EventKind::Stalled) },
            Event::LeaseEnded { late, .. } => {
                Fact { duration: Some(late), ..bare(EventKind::LeaseExpired) }
            }
            Event::Resumed { group, .. } => of_group(EventKind::GroupStarting, group),
            Event::Left => bare(EventKind::NodeLeft),
            Event::View { .. } => bare(EventKind::View),
            Event::NoQuorum { .. } | Event::NoEvidence { .. } | Event::Abstains { .. } => {
                bare(EventKind::NoQuorum)
            }
            Event::Path { peer, path, state: PathState::Up } => {
                with(of_path(EventKind::PathUp, path), peer)
            }
            Event::Path { peer, path, .. } => with(of_path(EventKind::PathDown, path), peer),
            Event::Carrier { path, up: false } => of_path(EventKind::CarrierLost, path),
            Event::Starting { group, reason, .. } => {
                let is_failover =
                    reason == Reason::Failover && config.groups[group.index()].clones.is_none();
                let kind = if is_failover { EventKind::Failover } else { EventKind::GroupStarting };
                self.engine.former_holder(group).into_iter().fold(of_group(kind, group), with)
            }
            Event::Takeover { group, from, evidence, .. } => match evidence.gone {
                Gone::Left => with(of_group(EventKind::GroupStarting, group), from),
                _ => with(of_group(EventKind::Failover, group), from),
            },
            Event::Started { group, took } => {
                Fact { duration: Some(took), ..of_group(EventKind::GroupStarted, group) }
            }
            Event::Stopped { group } => of_group(EventKind::GroupStopped, group),
            Event::NoEligible { group, kept: None, .. } => of_group(EventKind::GroupDown, group),
            Event::Failed { resource, .. }
            | Event::StartFailed { resource, .. }
            | Event::StopBlocked { resource, .. } => of_member(EventKind::ServiceFailed, resource),
            Event::Recovered { resource } => of_member(EventKind::ServiceRecovered, resource),
            Event::Conflict { group, peer, .. }
            | Event::Superseded { group, by: peer, .. }
            | Event::Kept { group, from: peer } => {
                with(of_group(EventKind::SplitBrain, group), peer)
            }
            Event::CopyAlone { group } => of_group(EventKind::VolumeDegraded, group),
            Event::Commanded { .. } => bare(EventKind::Command),
            Event::Adopted { .. } => bare(EventKind::FileApplied),
            _ => Fact::default(),
        }
    }
}
