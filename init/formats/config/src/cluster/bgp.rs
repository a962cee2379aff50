//! The part of the file's hash that BGP adds.

use kodo_settings::bgp::{Announcement, Session, Speaker};
use serde::Serialize;

use super::Cluster;

impl Cluster {
    /// The BGP settings that enter the file's hash, in two parts: the settings that release 0.3.0
    /// has, and the newer ones. The second part is `None` if all newer settings have their
    /// defaults.
    pub(super) fn hashed_bgp(&self) -> (impl Serialize, Option<impl Serialize>) {
        let speakers: Vec<_> = self
            .bgp
            .iter()
            .map(|Speaker { id, asn, bfd, peers, .. }| {
                (
                    id,
                    asn,
                    bfd,
                    peers
                        .iter()
                        .map(|peer| (peer.address, peer.local, peer.asn, &peer.password))
                        .collect::<Vec<_>>(),
                )
            })
            .collect();
        let sessions: Vec<_> =
            self.bgp.iter().flat_map(|speaker| &speaker.peers).map(|peer| peer.session).collect();
        let announcements: Vec<_> = self.vips.iter().map(|vip| &vip.announcement).collect();
        let is_used = sessions.iter().any(|session| *session != Session::default())
            || announcements.iter().any(|announcement| **announcement != Announcement::default());
        (
            (speakers, self.vips.iter().map(|vip| vip.routed).collect::<Vec<_>>()),
            is_used.then_some((sessions, announcements)),
        )
    }
}
