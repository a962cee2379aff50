//! Tries the peers of a staged cluster file, and undoes them if they are worse than the active ones. No I/O.
//!
//! Peers that the file removes stay during the trial, so a wrong address causes no outage. The trial ends by
//! itself, whatever happens to the command that began it.

use std::net::IpAddr;
use std::time::Duration;

use kodo_api::{PEERING_TRIAL, Peering, PeeringTrial, TrialState};
use kodo_config::cluster::Speaker;

/// A changed session may still show as established for a moment.
const RESTART: Duration = Duration::from_secs(1);
/// How long the result stays. Peers that have passed stay too, while the command tries the other nodes.
const KEPT: Duration = Duration::from_secs(120);

pub(super) struct Trial {
    began_at: Duration,
    staged: Speaker,
    /// The routers with a session before the trial, and whether they got all VIPs.
    pub(super) had_session: Vec<IpAddr>,
    was_heard: bool,
    report: PeeringTrial,
}

impl Trial {
    pub(super) fn new(
        now: Duration,
        file: u64,
        staged: Speaker,
        active: &Speaker,
        had_session: Vec<IpAddr>,
    ) -> Trial {
        let report = PeeringTrial {
            file: kodo_api::hash(file),
            state: TrialState::Running,
            down: Vec::new(),
        };
        Trial {
            began_at: now,
            staged,
            was_heard: active.is_heard_by(&had_session),
            had_session,
            report,
        }
    }

    /// Whether this is the trial of the cluster file with the hash `file`, and has not been undone.
    pub(super) fn is_in_force_for(&self, file: u64) -> bool {
        self.report.file == kodo_api::hash(file) && self.report.state != TrialState::Undone
    }

    pub(super) fn is_over(&self, now: Duration) -> bool {
        now >= self.began_at + KEPT
    }

    /// The settings for BIRD during the trial: the staged peers, the active peers that the staged
    /// file removes, and the active VIPs. Returns `None` if the trial was undone.
    pub(super) fn speaker(&self, active: &Speaker) -> Option<Speaker> {
        let removed = active
            .peers
            .iter()
            .filter(|old| self.staged.peers.iter().all(|new| new.address != old.address));
        let peers = self.staged.peers.iter().chain(removed).cloned().collect();
        (self.report.state != TrialState::Undone).then(|| Speaker {
            peers,
            vips: active.vips.clone(),
            ..self.staged
        })
    }

    /// Updates the trial from the current sessions, and returns its report. It is decided when all
    /// staged peers are up, or its time is over. It is undone if a router has lost its session, or
    /// if the routers no longer get all VIPs; otherwise it has passed.
    pub(super) fn judge(&mut self, now: Duration, peerings: &[Peering]) -> PeeringTrial {
        if self.report.state == TrialState::Running && now >= self.began_at + RESTART {
            let staged = peerings.iter().filter(|peering| {
                self.staged.peers.iter().any(|peer| peer.address == peering.peer)
            });
            let (up, down): (Vec<_>, Vec<_>) =
                staged.cloned().partition(|peering| peering.established);
            let is_worse = down.iter().any(|peering| self.had_session.contains(&peering.peer))
                || (self.was_heard && !self.staged.is_heard_by(&super::established(&up)));
            if down.is_empty() || now >= self.began_at + PEERING_TRIAL {
                self.report.state = if is_worse { TrialState::Undone } else { TrialState::Passed };
            }
            self.report.down = down;
        }
        self.report.clone()
    }
}
