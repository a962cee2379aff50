//! The peers of a staged cluster file, while the node tries them. No I/O.
//!
//! Peers that the file removes stay meanwhile, so a wrong address causes no outage.

use std::net::IpAddr;

use kodo_api::Peering;
use kodo_node::trial::TrialEvidence;
use kodo_settings::bgp::Speaker;

pub(super) struct Trial {
    pub(super) staged: Speaker,
    /// The routers with a session before the trial.
    pub(super) had_session: Vec<IpAddr>,
}

impl Trial {
    /// The settings for BIRD: the staged peers, the active peers that the staged file removes, and
    /// the active VIPs.
    pub(super) fn speaker(&self, active: &Speaker) -> Speaker {
        let removed = active
            .peers
            .iter()
            .filter(|old| self.staged.peers.iter().all(|new| new.address != old.address));
        let peers = self.staged.peers.iter().chain(removed).cloned().collect();
        Speaker { peers, vips: active.vips.clone(), ..self.staged }
    }

    /// Compares the sessions with those before the trial. They are worse if a router has lost its
    /// session, or if the routers no longer get all VIPs. Also returns the staged ones that are
    /// down.
    pub(super) fn evaluate(
        &self,
        active: &Speaker,
        peerings: &[Peering],
    ) -> (TrialEvidence, Vec<Peering>) {
        let staged = peerings
            .iter()
            .filter(|peering| self.staged.peers.iter().any(|peer| peer.address == peering.peer));
        let (up, down): (Vec<_>, Vec<_>) = staged.cloned().partition(|peering| peering.established);
        let is_worse = down.iter().any(|peering| self.had_session.contains(&peering.peer))
            || (active.is_fully_announced_to(&self.had_session)
                && !self.staged.is_fully_announced_to(&super::established_peers(&up)));
        let evidence = match (is_worse, down.is_empty()) {
            (true, _) => TrialEvidence::Worse,
            (false, true) => TrialEvidence::Good,
            (false, false) => TrialEvidence::Tolerable,
        };
        (evidence, down)
    }
}
