//! Polls the other nodes for their active configuration, and fetches updates that this node missed.
//!
//! Updates are sealed: this child passes them on unread, and PID 1 alone decides on them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kodo_api::{self as api, ActiveConfiguration, FileRefused, PeerReport, ServiceRoot};
use kodo_processes::admin::ToNode;
use tokio::time::{sleep, timeout};

use crate::app::App;
use crate::http::members::request;
use crate::{AdminConfig, Name, limits};

/// For each other node that answers: this node's active configuration when it asked, and the other
/// node's report.
#[derive(Debug, Default)]
pub(crate) struct Heard(Mutex<BTreeMap<Name, (Option<ActiveConfiguration>, PeerReport)>>);

impl Heard {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Name, (Option<ActiveConfiguration>, PeerReport)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds to a status this node's release, and those of the nodes that answer.
    pub(crate) fn add_releases(&self, status: &mut api::Status, own: &str) {
        let heard = self.all();
        own.clone_into(&mut status.release);
        for node in &mut status.nodes {
            let theirs = heard.iter().find(|(name, _)| **name == *node.name);
            let theirs = theirs.map(|(_, (_, report))| report.release.clone());
            node.release = if node.name == status.node { Some(own.to_owned()) } else { theirs };
        }
    }

    /// Adds to a status this node's active configuration, and the nodes that have other files.
    pub(crate) fn complete(&self, status: &mut api::Status, active: ActiveConfiguration) {
        let heard = self.all();
        for node in &mut status.nodes {
            let theirs = heard.iter().find(|(name, _)| **name == *node.name);
            node.versions = match theirs {
                _ if node.name == status.node => active.versions.clone(),
                Some((_, (_, report))) => report.active.versions.clone(),
                None => BTreeMap::new(),
            };
            // An older answer does not account for an update applied since.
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

/// Polls the other nodes for ever, and passes missed updates on to PID 1.
pub(crate) async fn listen(app: Arc<App>) {
    let config = app.config();
    let AdminConfig { others, port, .. } = &*config;
    let node = &app.node;
    let heard = &app.heard;

    let mut refused = None;
    loop {
        let fresh = heard.all().is_empty();
        for (name, addresses) in &others.nodes {
            let ask = async |path, limit, bytes| {
                for address in addresses {
                    let address = SocketAddr::new(*address, *port);
                    let answer = timeout(limit, request(&app, address, path, None, bytes));
                    if let Ok(Some(answer)) = answer.await {
                        return Some(answer);
                    }
                }
                None
            };
            let active = async || {
                let answer = ask(api::ACTIVE, limits::OTHER_TIMEOUT, limits::ACTIVE).await?;
                // Any host on the LAN can have sent it.
                serde_json::from_slice::<PeerReport>(&answer)
                    .ok()
                    .filter(|report| is_release(&report.release))
            };
            let missed = |PeerReport { active: theirs, .. }: &PeerReport| {
                let ours = &node.told().active;
                ours.as_ref().is_some_and(|ours| ours.misses(theirs))
                    && refused.as_ref() != Some(theirs)
            };
            let mut theirs = active().await;
            if !fresh && theirs.as_ref().is_some_and(missed) {
                // While an operator's update spreads, the nodes switch to it one after the other.
                sleep(limits::SPREADING).await;
                theirs = active().await;
            }
            if let Some(theirs) = theirs.as_ref().filter(|theirs| missed(theirs))
                && let Some(update) =
                    ask(api::ACTIVE_UPDATE, limits::UPDATE_TIMEOUT, limits::FILE).await
                && let Some(FileRefused::Wrong(_)) = hand_over(&app, name, &update).await
            {
                refused = Some(theirs.active.clone());
            }
            match theirs {
                Some(theirs) => {
                    let ours = node.told().active.clone();
                    heard.all().insert(name.clone(), (ours, theirs))
                }
                None => heard.all().remove(name),
            };
        }
        let pause = if heard.all().is_empty() { limits::FIRST_LOOK } else { limits::LOOK };
        sleep(pause).await;
    }
}

/// Passes an update from the node `from` to PID 1, and retries while PID 1 is busy, as it is while
/// it reads its own disk. Returns PID 1's refusal; `None` if it accepted or did not answer.
async fn hand_over(app: &App, from: &Name, update: &[u8]) -> Option<FileRefused> {
    loop {
        let handed = |token| ToNode::Handed { token, node: from.clone() };
        match app.node.file(handed, update).await.ok()?.err()? {
            FileRefused::Busy => sleep(limits::HAND_OVER).await,
            refused => return Some(refused),
        }
    }
}

/// Whether a text can be the name of a release.
fn is_release(text: &str) -> bool {
    text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')
}
