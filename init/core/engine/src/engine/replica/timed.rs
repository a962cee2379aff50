//! Rights to promote that end with time, for replicas that no record covers.
//!
//! Owns this node's right, and the one that it has lent. A right is in memory only. It lasts for T
//! on the borrower's clock, from when the borrower *sent* the heartbeat that the lender's one
//! echoes. The lender counts T′ from when it *received* that heartbeat, which is later. Where nodes
//! are fenced, T never ends.

use crate::types::Now;

/// This node's timed right to promote, and the one that it has lent to its partner.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct TimedRights {
    /// This node has a right until then.
    until: Option<Now>,
    /// This node's newest heartbeat when the partner began to recall the right.
    recalled_after: Option<u64>,
    /// From when a right counts that this node has lent, and that may not be over yet.
    lent_at: Option<Now>,
    /// The number of the newest heartbeat that lent it.
    lent_by: u64,
}

impl TimedRights {
    /// An earlier incarnation may have lent a right until `now`.
    pub(super) fn new(now: Now) -> TimedRights {
        TimedRights { until: None, recalled_after: None, lent_at: Some(now), lent_by: 0 }
    }

    /// When this node's right ends, unless it has ended.
    pub(super) fn valid_until(&self, now: Now) -> Option<Now> {
        self.until.filter(|until| now < *until)
    }

    /// Takes a heartbeat that lends the right.
    pub(super) fn borrow(&mut self, until: Now) {
        self.until = self.until.max(Some(until));
        self.recalled_after = None;
    }

    /// Takes a heartbeat that recalls it. `echoed` is this node's newest heartbeat that the partner
    /// received, and `sent` the newest one sent. The right ends only once the partner has shown
    /// that it still receives: a holder that receives nothing gains nothing by that, and its
    /// standby needs the right. True if the partner should get a heartbeat to show it.
    pub(super) fn recall(&mut self, now: Now, echoed: u64, sent: u64) -> bool {
        match self.recalled_after {
            None if self.valid_until(now).is_some() => {
                self.recalled_after = Some(sent);
                return true;
            }
            Some(after) if echoed <= after => {}
            _ => self.give_up(),
        }
        false
    }

    pub(super) fn give_up(&mut self) {
        self.until = None;
        self.recalled_after = None;
    }

    /// Records that a heartbeat lends a right, and echoes one that arrived at `heard_at`.
    pub(super) fn lend(&mut self, heard_at: Option<Now>, heartbeat: u64) {
        self.lent_at = self.lent_at.max(heard_at);
        self.lent_by = heartbeat;
    }

    /// The partner reports no right, in a heartbeat that echoes `echoed`.
    pub(super) fn note_partner_has_no_right(&mut self, echoed: u64) {
        // It accepts no older heartbeat any more.
        if echoed > self.lent_by {
            self.end_lending();
        }
    }

    pub(super) fn end_lending(&mut self) {
        self.lent_at = None;
    }

    /// From when the partner's right counts. `None` if it has none.
    pub(super) fn lent_at(&self) -> Option<Now> {
        self.lent_at
    }
}
