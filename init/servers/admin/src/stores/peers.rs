//! The other nodes' last answers about their configuration and release.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kodo_api as api;
use kodo_api::{ActiveConfiguration, PeerReport, ServiceRoot};

use crate::Name;

/// For each other node that answers: this node's active configuration when it asked, and the other
/// node's report.
#[derive(Debug, Default)]
pub(crate) struct PeerStates(Mutex<BTreeMap<Name, (Option<ActiveConfiguration>, PeerReport)>>);

impl PeerStates {
    pub(crate) fn all(
        &self,
    ) -> MutexGuard<'_, BTreeMap<Name, (Option<ActiveConfiguration>, PeerReport)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds to a status this node's release, and those of the nodes that answer.
    pub(crate) fn add_releases(&self, status: &mut api::Status, own: &str) {
        let peer_states = self.all();
        own.clone_into(&mut status.release);
        for node in &mut status.nodes {
            let theirs = peer_states.iter().find(|(name, _)| **name == *node.name);
            let theirs = theirs.map(|(_, (_, report))| report.release.clone());
            node.release = if node.name == status.node { Some(own.to_owned()) } else { theirs };
        }
    }

    /// Adds to a status this node's active configuration, and the nodes that have other files.
    pub(crate) fn complete(&self, status: &mut api::Status, active: ActiveConfiguration) {
        let peer_states = self.all();
        for node in &mut status.nodes {
            let theirs = peer_states.iter().find(|(name, _)| **name == *node.name);
            node.versions = match theirs {
                _ if node.name == status.node => active.versions.clone(),
                Some((_, (_, report))) => report.active.versions.clone(),
                None => BTreeMap::new(),
            };
            // An older answer does not account for a change applied since.
            if let Some((_, (Some(ours), PeerReport { active: theirs, .. }))) = theirs
                && *ours == active
                && theirs.file == active.file
            {
                let files = active.files.iter();
                let other = files.filter(|(name, digest)| theirs.files.get(*name) != Some(digest));
                let has_other_root = |(name, ours): &(&String, &ServiceRoot)| {
                    let theirs = theirs.roots.as_ref().and_then(|roots| roots.get(*name));
                    theirs.is_some_and(|theirs| {
                        theirs.source != ours.source && theirs.deployed != ours.deployed
                    })
                };
                let deployed = active
                    .roots
                    .iter()
                    .flatten()
                    .filter(has_other_root)
                    .map(|(name, _)| name.clone());
                let names: BTreeSet<_> =
                    other.map(|(name, _)| name.clone()).chain(deployed).collect();
                node.other_files = names.into_iter().collect();
            }
        }
        status.active = Some(active);
    }
}
