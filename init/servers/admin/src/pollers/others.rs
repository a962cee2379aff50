//! Polls the other nodes for their active configuration, and fetches changes that this node missed.
//!
//! Changes are sealed: this child passes them on unread, and PID 1 alone decides on them.

use std::net::SocketAddr;
use std::sync::Arc;

use kodo_api::{self as api, FileRefused, PeerReport};
use kodo_processes::admin::FromAdmin;
use tokio::time::{sleep, timeout};

use crate::app::App;
use crate::http::members::request;
use crate::{AdminConfig, Name, limits};

/// Polls the other nodes for ever, and passes missed changes on to PID 1.
pub(crate) async fn listen(app: Arc<App>) {
    let config = app.config();
    let AdminConfig { others, port, .. } = &*config;
    let node = &app.node;
    let peer_states = &app.peer_states;

    let mut refused = None;
    loop {
        let fresh = peer_states.all().is_empty();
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
            // Whether the other node has a change that this node lacks, and has not refused.
            let missed = |PeerReport { active: theirs, .. }: &PeerReport| {
                let ours = &node.facts().active;
                ours.as_ref().is_some_and(|ours| ours.is_behind_peer(theirs))
                    && refused.as_ref() != Some(theirs)
            };
            let mut theirs = active().await;
            if !fresh && theirs.as_ref().is_some_and(missed) {
                // While an operator's change spreads, the nodes switch to it one after the other.
                sleep(limits::SPREADING).await;
                theirs = active().await;
            }
            if let Some(theirs) = theirs.as_ref().filter(|theirs| missed(theirs))
                && let Some(update) =
                    ask(api::ACTIVE_CHANGE, limits::CHANGE_TIMEOUT, limits::FILE).await
                && let Some(FileRefused::Wrong(_)) =
                    hand_over(&app, name, &update, || missed(theirs)).await
            {
                refused = Some(theirs.active.clone());
            }
            match theirs {
                Some(theirs) => {
                    let ours = node.facts().active.clone();
                    peer_states.all().insert(name.clone(), (ours, theirs))
                }
                None => peer_states.all().remove(name),
            };
        }
        let pause =
            if peer_states.all().is_empty() { limits::FIRST_PEER_POLL } else { limits::PEER_POLL };
        sleep(pause).await;
    }
}

/// Passes a change from the node `from` to PID 1, and retries while PID 1 is busy and the change is
/// still missed: PID 1 may be reading the same change from an operator or its disk. Returns PID 1's
/// refusal, if there is one.
async fn hand_over(
    app: &App,
    from: &Name,
    update: &[u8],
    is_missed: impl Fn() -> bool,
) -> Option<FileRefused> {
    while is_missed() {
        let handed = |token| FromAdmin::Handed { token, node: from.clone() };
        match app.node.submit_change(handed, update).await.ok()?.err()? {
            FileRefused::Busy => sleep(limits::HAND_OVER).await,
            refused => return Some(refused),
        }
    }
    None
}

/// Whether a text can be the name of a release.
fn is_release(text: &str) -> bool {
    text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')
}
