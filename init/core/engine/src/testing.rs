//! Shared by the unit tests of this crate: a small pair cluster.

mod pair;

pub(crate) use pair::config;

use core::time::Duration;

use crate::codec::{PeerAcceptance, SenderState};
use crate::limits;
use crate::peer::PeerReport;
use crate::surface::Health;
use crate::table::DiskStatus;
use crate::types::NodeSet;

/// The report of an observer without any claim.
pub(crate) fn reported() -> PeerReport {
    PeerReport {
        file: 0x1122_3344_5566_7788,
        next: 0,
        ready: false,
        standing: SenderState::Held,
        reachable: true,
        health: Health::Green,
        mesh: NodeSet::EMPTY,
        declared_dead: NodeSet::EMPTY,
        outstanding: NodeSet::EMPTY,
        outstanding_guarded: NodeSet::EMPTY,
        leased: false,
        alone: false,
        bound: Duration::ZERO,
        terms: 0,
        view: None,
        ballot: None,
        plan: 0,
        disk: DiskStatus::None,
        groups: [None; limits::GROUPS].into(),
        holds_unknown_group: false,
        acceptance: PeerAcceptance::Candidate,
        paths: 0,
        kept: None,
    }
}
