//! Power fencing: silent nodes are switched off before anything is taken over from them.
//!
//! With this policy silence proves nothing. A holder keeps its groups, whoever it hears, and a taker
//! begins only when the holder was switched off for certain ([`Gone::Fenced`]). Two nodes that no
//! longer hear each other must not switch each other off. So the one with groups does it at once,
//! and the other one waits until that would have happened. If both have groups, the first node of
//! the file does it at once.

use super::Engine;
use super::outbox::Queued;
use crate::config::SplitBrain;
use crate::limits;
use crate::peer::Reported;
use crate::schedule::Timer;
use crate::surface::{Event, Gone};
use crate::types::{NodeId, Now};

impl Engine {
    /// Whether only a power-off proves that a silent node holds nothing.
    pub(super) fn fences(&self) -> bool {
        self.config.split_brain == SplitBrain::Fence
    }

    /// Requests the power-off of nodes that are silent and may still hold something.
    pub(super) fn fence(&mut self, now: Now) {
        if !self.fences() || self.view().is_none() || self.is_in_the_way() {
            return;
        }
        for node in self.outsiders().iter() {
            if self.alive(node).is_some() || self.gone(now, node).is_some() {
                continue;
            }
            let at = self.fence_due(node);
            if now < at {
                self.schedule.set(Timer::Run, at);
                continue;
            }
            self.grants.absent[node.index()].fenced = Some(now);
            self.outbox.push(Queued::Fence(node));
            self.outbox.log(Event::Fencing { peer: node });
        }
    }

    /// When to switch a silent node off, or to try it again.
    fn fence_due(&self, node: NodeId) -> Now {
        if let Some(tried) = self.grants.absent[node.index()].fenced {
            return tried + limits::FENCE_AGAIN;
        }
        let peer = self.incarnation(node);
        let theirs = peer.is_some_and(|peer| Reported::holds_any(&peer.reported));
        let first = self.holds_any() && (!theirs || self.config.me < node);
        self.views.view_since() + if first { Now::ZERO } else { limits::FENCE_WAIT }
    }

    /// Takes the result of a request to switch a node off: whether it is off for certain.
    ///
    /// It also counts if the node came back while the request was under way, since it was hit all
    /// the same. A second request could hit its next boot, and so on for ever. Its next heartbeat
    /// ends the proof.
    pub fn handle_fenced(&mut self, now: Now, node: NodeId, off: bool) {
        self.enter(now);
        if off || self.alive(node).is_none() {
            self.outbox.log(Event::Fenced { peer: node, off });
        }
        if off {
            self.grants.prove_gone(now, node, Gone::Fenced);
            self.end_lending(node);
            self.changed();
        }
        self.decide(now);
    }
}
