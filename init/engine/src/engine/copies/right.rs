//! A standby's right to promote its replica: the proof that the holder has not run degraded.
//!
//! Owns how the right begins, is prolonged and ends. The parent module has the holder's side.
//!
//! In a pair with a witness, the holder runs degraded only with a vote that it requested after the
//! right had expired. So an expired right is as good as new while the witness shows that the holder
//! has had no vote since.

use crate::types::Now;
use crate::witness::{Answer, Word};

/// The right to promote of one group on this node.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Right {
    /// The holder granted it until then.
    until: Option<Now>,
    /// The holder promised to wait for a vote of the witness.
    is_extensible: bool,
    /// The witness's incarnation and its stamp of the holder's newest vote, from before `until`.
    /// `None` once either has changed.
    witnessed: Option<(u64, u64)>,
    /// The witness's vote for this node keeps the holder from a vote until then.
    extended_until: Option<Now>,
    /// This node's newest heartbeat when the holder ceased to grant the right.
    recalled_after: Option<u64>,
    /// The holder honours the right even after this node has held the group. Older releases do not.
    outlasts_takeover: bool,
}

impl Right {
    /// Whether the replica here has every acknowledged write.
    pub(super) fn is_valid(&self, now: Now) -> bool {
        self.until.max(self.extended_until).is_some_and(|until| now < until)
    }

    /// Whether the right is valid, or a vote of the witness may make it so.
    pub(super) fn is_alive(&self, now: Now) -> bool {
        self.is_valid(now) || self.witnessed.is_some()
    }

    /// When [`Right::is_valid`] ends.
    pub(super) fn expires_at(&self) -> Option<Now> {
        self.until.max(self.extended_until)
    }

    /// Takes a heartbeat that grants the right.
    pub(super) fn grant(&mut self, until: Now, outlasts_takeover: bool, is_extensible: bool) {
        self.outlasts_takeover = outlasts_takeover;
        (self.until, self.recalled_after) = (self.until.max(Some(until)), None);
        match is_extensible {
            true => self.is_extensible = true,
            false => self.forget_witness(),
        }
    }

    /// Takes a heartbeat that does not grant it. `echoed` is this node's newest heartbeat that the
    /// holder received, and `sent` the newest one sent. The right ends only once the holder has
    /// shown that it still receives: a deaf holder gains nothing by that, and its standby needs the
    /// right. True if the holder should get a heartbeat to show it.
    pub(super) fn recall(&mut self, now: Now, echoed: u64, sent: u64) -> bool {
        match self.recalled_after {
            None if self.is_alive(now) => {
                self.recalled_after = Some(sent);
                return true;
            }
            Some(after) if echoed <= after => {}
            _ => self.end(),
        }
        false
    }

    /// Takes an answer of the witness. A vote in it would last until `lease_end`.
    pub(super) fn hear_witness(&mut self, now: Now, answer: &Answer, lease_end: Now) {
        let shown = answer.last_rival.map(|stamp| (answer.challenge.life, stamp));
        if self.is_extensible && self.until.is_some_and(|until| now < until) {
            self.witnessed = shown;
        } else if self.witnessed != shown {
            self.witnessed = None;
        }
        if self.witnessed.is_some() && answer.word == Word::Granted {
            self.extended_until = Some(lease_end);
        }
    }

    /// The witness proves nothing any more: the holder has not promised to wait for it.
    pub(super) fn forget_witness(&mut self) {
        (self.is_extensible, self.witnessed, self.extended_until) = (false, None, None);
    }

    /// This node takes the group over. It keeps the right, because it may lose its lease before its
    /// disk records the other replica as outdated.
    pub(super) fn exercise(&mut self) {
        if !self.outlasts_takeover {
            self.end();
        }
    }

    pub(super) fn end(&mut self) {
        *self = Right::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takeover_keeps_the_right_unless_an_older_release_granted_it() {
        for outlasts_takeover in [true, false] {
            let mut right = Right::default();
            right.grant(Now::from_secs(2), outlasts_takeover, false);
            right.exercise();
            assert_eq!(right.is_valid(Now::from_secs(1)), outlasts_takeover);
        }
    }
}
