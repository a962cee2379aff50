//! The level and the kind of each event of the engine.

use kodo_engine::surface::{ActionReason, Event, Health, PathState, RejectReason, ReleaseProof};
use kodo_engine::witness::WitnessVerdict;
use kodo_engine::{GroupId, NodeId, PathId, ResourceId};

use crate::fact::{EventKind as Kind, LogClass};
use crate::node::Node;

impl Node {
    /// Returns the level, kind and subject with which an event is logged.
    #[expect(clippy::too_many_lines, reason = "one table, in which the first match counts")]
    pub(crate) fn classify(&self, event: &Event) -> LogClass {
        use kodo_engine::surface::Level::{Alert, Info, Warn};
        let config = &self.config.engine;
        let name = |node: NodeId| &config.nodes[node.index()];
        let without_subject = |level, kind| LogClass::new(level, kind, "");
        let of_node = |level, kind, node| without_subject(level, kind).at(name(node));
        let of_group =
            |level, kind, id: GroupId| LogClass::new(level, kind, &config.groups[id.index()].name);
        let of_path =
            |level, kind, id: PathId| LogClass::new(level, kind, &config.paths[id.index()].name);
        let of_member = |level, kind, id: ResourceId| {
            LogClass::new(level, kind, &config.resources[id.index()].name)
        };
        match *event {
            Event::Waiting { .. }
            | Event::Plan { .. }
            | Event::Awaits { .. }
            | Event::Stopping { .. }
            | Event::Released { .. }
            | Event::Unmet { off: true, .. }
            | Event::ReplicaOld { yes: false, .. }
            | Event::Restored { .. }
            | Event::DiskWorks
            | Event::Staged { .. }
            | Event::Parts { .. }
            | Event::Watchdog { .. }
            | Event::Carrier { up: true, .. }
            | Event::Reachable { yes: true, .. }
            | Event::CutOff { yes: false, .. }
            | Event::Health { health: Health::Green }
            | Event::Witness { yes: true, .. }
            | Event::WitnessAnswered { word: WitnessVerdict::Granted, .. }
            | Event::Refused { yes: false, .. }
            | Event::OtherFile { yes: false, .. }
            | Event::Banned { until: None, .. } => LogClass::INFO,
            Event::Reachable { .. }
            | Event::Health { .. }
            | Event::Unanswered { .. }
            | Event::Banned { .. }
            | Event::Retrying { .. }
            | Event::ReplicaOld { .. }
            | Event::ReplicaWaits { .. }
            | Event::Dropped { .. }
            | Event::Witness { .. }
            | Event::WitnessRestarted
            | Event::WitnessAnswered {
                word:
                    WitnessVerdict::Idle
                    | WitnessVerdict::Unproven
                    | WitnessVerdict::Taken
                    | WitnessVerdict::HoldingOff(_),
                ..
            }
            | Event::Rejected {
                reject:
                    RejectReason::Malformed
                    | RejectReason::OtherCluster
                    | RejectReason::WrongPath
                    | RejectReason::Own,
                ..
            } => LogClass::WARN,

            Event::Heard { peer, .. } | Event::Back { peer, .. } => {
                of_node(Info, Kind::NodeUp, peer)
            }
            Event::Restarted { peer, .. } => of_node(Alert, Kind::NodeUp, peer),
            Event::Late { peer, silent } => {
                of_node(Warn, Kind::NodeLate, peer).with_duration(Some(silent))
            }
            Event::Dead { peer, evidence } => match evidence.gone {
                ReleaseProof::Left => of_node(Info, Kind::NodeLeft, peer),
                _ => of_node(Alert, Kind::NodeDead, peer).with_duration(evidence.silent),
            },
            Event::Fenced { peer, off: true } => of_node(Alert, Kind::NodeFenced, peer),
            Event::Fencing { peer } | Event::Fenced { peer, .. } | Event::Unmet { peer, .. } => {
                of_node(Alert, Kind::Fencing, peer)
            }
            Event::Twin { node, .. } => of_node(Alert, Kind::DuplicateNode, node),
            Event::Refused { .. } => of_node(Alert, Kind::DuplicateNode, config.me),
            Event::Quarantined { node, .. } => of_node(Alert, Kind::Quarantined, node),
            Event::Stalled { gap } => without_subject(Warn, Kind::Stalled).with_duration(Some(gap)),
            Event::LeaseEnded { late, .. } => {
                without_subject(Alert, Kind::LeaseExpired).with_duration(Some(late))
            }
            Event::Left => without_subject(Info, Kind::NodeLeft),
            Event::Reset { .. } => without_subject(Alert, Kind::Reset),
            Event::View { .. } => without_subject(Info, Kind::View),
            Event::Alone { .. } | Event::LeftOut { .. } => without_subject(Alert, Kind::Isolated),
            Event::NoQuorum { .. } | Event::NoEvidence { .. } | Event::Abstains { .. } => {
                without_subject(Alert, Kind::NoQuorum)
            }
            Event::WitnessAnswered { .. } => without_subject(Alert, Kind::WitnessUnfit),
            Event::Rejected { .. } | Event::WitnessRejected { .. } => {
                without_subject(Alert, Kind::FramesRejected)
            }
            Event::Path { peer, path, state } => match state {
                PathState::Up => of_path(Info, Kind::PathUp, path).at(name(peer)),
                _ => of_path(Warn, Kind::PathDown, path).at(name(peer)),
            },
            Event::Carrier { path, .. } => of_path(Warn, Kind::CarrierLost, path),

            Event::Starting { group, reason, .. } => {
                let is_failover = reason == ActionReason::Failover
                    && config.groups[group.index()].clones.is_none();
                let kind = if is_failover { Kind::Failover } else { Kind::GroupStarting };
                let former = self.engine.former_holder(group);
                of_group(Info, kind, group).at(former.map_or("", |node| name(node)))
            }
            Event::Takeover { group, from, evidence, .. } => match evidence.gone {
                ReleaseProof::Left => of_group(Info, Kind::GroupStarting, group).at(name(from)),
                _ => of_group(Alert, Kind::Failover, group).at(name(from)),
            },
            Event::Resumed { group, .. } => of_group(Info, Kind::GroupStarting, group),
            Event::Started { group, took } => {
                of_group(Info, Kind::GroupStarted, group).with_duration(Some(took))
            }
            Event::Stopped { group } => of_group(Info, Kind::GroupStopped, group),
            Event::NoEligible { group, kept: None, .. } | Event::HeldDown { group, .. } => {
                of_group(Alert, Kind::GroupDown, group)
            }
            Event::NoEligible { group, .. } | Event::Unguarded { group, .. } => {
                of_group(Alert, Kind::GroupBanned, group)
            }
            Event::CutOff { group, .. } => {
                of_group(Warn, Kind::NoServer, group).at(name(config.me))
            }
            Event::Failed { resource, .. } | Event::EarlyStartFailed { resource } => {
                of_member(Warn, Kind::ServiceFailed, resource)
            }
            Event::StartFailed { resource, .. } | Event::StopBlocked { resource, .. } => {
                of_member(Alert, Kind::ServiceFailed, resource)
            }
            Event::Recovered { resource } => of_member(Info, Kind::ServiceRecovered, resource),
            Event::Obstructed { resource } => of_member(Alert, Kind::AddressConflict, resource),
            Event::Conflict { group, peer, .. } | Event::Superseded { group, by: peer, .. } => {
                of_group(Alert, Kind::SplitBrain, group).at(name(peer))
            }
            Event::Kept { group, from } => of_group(Info, Kind::SplitBrain, group).at(name(from)),
            Event::ReplicaAlone { group } => of_group(Alert, Kind::VolumeDegraded, group),

            Event::Commanded { .. } => without_subject(Info, Kind::Command),
            Event::Adopted { .. } => without_subject(Info, Kind::FileApplied),
            Event::OtherFile { peer, .. } => of_node(Alert, Kind::FileMismatch, peer),
            Event::Withdrawn { .. } | Event::Overridden { .. } | Event::ImageFile => {
                without_subject(Alert, Kind::CommandUndone)
            }
            Event::Disk { .. } => without_subject(Alert, Kind::DiskError),
        }
    }
}
