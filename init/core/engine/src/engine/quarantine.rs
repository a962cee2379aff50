//! Quarantine for nodes that die again and again.
//!
//! Every member counts the restarts that it sees of nodes that had not left in order. The
//! coordinator puts a node into quarantine when the count reaches the file's number. Only an
//! operator's command ends it, and every member's count then starts anew. Placement ignores
//! quarantine if no other node is left to run groups.

use super::Engine;
use super::detect::CrashCount;
use crate::operator::RegisterKey;
use crate::surface::Event;
use crate::types::{NodeId, Now};

impl Engine {
    /// Counts a restart of a node that had not left.
    pub(super) fn count_crash(&mut self, now: Now, node: NodeId) {
        let Some(rule) = self.config.quarantine else {
            return;
        };
        let released = self.registers.released(node);
        let exits = &mut self.detection.exits[node.index()];
        let was_released = released && exits.count >= rule.exits;
        let is_repeat = now < exits.at + rule.window && !was_released;
        *exits = CrashCount {
            count: if is_repeat { exits.count.saturating_add(1) } else { 1 },
            at: now,
        };
        let count = exits.count;
        if self.is_coordinator() && count >= rule.exits && !self.registers.quarantined(node) {
            self.write_setting(RegisterKey::Quarantine(node), 1);
            self.outbox.log(Event::Quarantined { node, exits: count });
        }
    }
}
