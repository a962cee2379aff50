//! A second machine with this node's identity, and which of the two gives way.
//!
//! The machine with the shorter uptime refuses itself. If both booted within a network delay, both
//! may think that they are older. Then, after two deadtimes in which neither gave way, the one with
//! the larger boot id does. The refused machine stays up and claims nothing. It takes part again
//! when the other one gave way; or, where silence may be trusted, when the other one has been
//! silent for deadtime.

use crate::peer::{CandidateFrame, CandidateIncarnations};
use crate::types::{BootId, Now, PathId};

/// The other machine, once it has proved itself by an echo.
#[derive(Clone, Copy, Debug, Hash)]
struct OtherMachine {
    boot: BootId,
    /// It has been up for longer than this one.
    is_older: bool,
    since: Now,
    last: Now,
    /// Since when it reports that it gave way.
    gave_way: Option<Now>,
}

/// The known machines with this node's identity.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct TwinDetector {
    pub(crate) candidates: CandidateIncarnations,
    other: Option<OtherMachine>,
    refused: bool,
}

/// A change of this machine's right to take part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TwinDecision {
    /// Give everything up.
    Refuse(BootId),
    /// Take part again.
    Recover(BootId),
}

impl TwinDetector {
    /// Takes an authentic frame with this node's id and another boot id.
    pub(crate) fn record_frame(
        &mut self,
        now: Now,
        path: PathId,
        boot: BootId,
        seq: u64,
    ) -> CandidateFrame {
        self.candidates.record_frame(now, path, boot, seq)
    }

    /// That frame echoes a recent heartbeat of this machine, so the other one really exists.
    pub(crate) fn confirm(&mut self, now: Now, boot: BootId, uptime: Now, gave_way: bool) {
        let known = self.other.filter(|other| other.boot == boot);
        self.other = Some(OtherMachine {
            boot,
            is_older: uptime > now,
            since: known.map_or(now, |other| other.since),
            last: now,
            gave_way: gave_way.then(|| known.and_then(|other| other.gave_way).unwrap_or(now)),
        });
    }

    /// True while this machine must not become a member because of another one.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.refused || self.other.is_some_and(|other| other.gave_way.is_none())
    }

    pub(crate) fn is_heard(&self) -> bool {
        self.other.is_some()
    }

    /// Takes a recovery back: silence alone does not prove that the other machine is gone.
    pub(crate) fn stay_refused(&mut self) {
        self.refused = true;
    }

    /// Judges again. `refused_by_peer` is set if a peer reports that this machine is the second
    /// one.
    pub(crate) fn decide(
        &mut self,
        now: Now,
        me: BootId,
        deadtime: Now,
        refused_by_peer: Option<BootId>,
    ) -> Option<TwinDecision> {
        if self.other.is_some_and(|other| now - other.last >= deadtime) {
            self.other = None;
        }
        let refuse = match (self.other, refused_by_peer) {
            (_, Some(kept)) => Some(kept),
            (Some(other), None) => {
                self.gives_way_to(&other, now, me, deadtime).then_some(other.boot)
            }
            (None, None) => None,
        };
        match (self.refused, refuse) {
            (false, Some(other)) => {
                self.refused = true;
                Some(TwinDecision::Refuse(other))
            }
            (true, None) => {
                self.refused = false;
                Some(TwinDecision::Recover(self.other.map_or(me, |other| other.boot)))
            }
            _ => None,
        }
    }

    /// Whether this machine, and not `other`, must give up the shared identity.
    fn gives_way_to(&self, other: &OtherMachine, now: Now, me: BootId, deadtime: Now) -> bool {
        match other.gave_way {
            // Both gave way: one of them comes back.
            Some(since) if self.refused => now - since < deadtime || me > other.boot,
            Some(_) => false,
            None if other.is_older => true,
            None => self.refused || (now - other.since >= 2 * deadtime && me > other.boot),
        }
    }

    /// When the result of [`TwinDetector::decide`] may change.
    pub(crate) fn deadline(&self, deadtime: Now) -> Option<Now> {
        let other = self.other?;
        let decision = other.gave_way.map_or(other.since + 2 * deadtime, |since| since + deadtime);
        Some(decision.min(other.last + deadtime))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEAD: Now = Now::from_millis(500);
    const ME: BootId = BootId(5);

    fn ms(n: u64) -> Now {
        Now::from_millis(n)
    }

    #[test]
    fn younger_duplicate_gives_way_until_the_older_is_gone() {
        let mut twin = TwinDetector::default();
        twin.confirm(ms(100), BootId(1), ms(9000), false);
        assert!(twin.is_unresolved());
        assert_eq!(twin.decide(ms(100), ME, DEAD, None), Some(TwinDecision::Refuse(BootId(1))));
        assert_eq!(twin.decide(ms(599), ME, DEAD, None), None);
        assert_eq!(twin.decide(ms(600), ME, DEAD, None), Some(TwinDecision::Recover(ME)));
        assert!(!twin.is_unresolved());
    }

    #[test]
    fn older_duplicate_stays() {
        let mut twin = TwinDetector::default();
        twin.confirm(ms(9000), BootId(9), ms(100), false);
        assert_eq!(twin.decide(ms(9000), ME, DEAD, None), None);
        twin.confirm(ms(9100), BootId(9), ms(200), true);
        assert_eq!(twin.decide(ms(9100), ME, DEAD, None), None);
        assert!(!twin.is_unresolved());
    }

    #[test]
    fn one_of_two_duplicates_that_booted_together_gives_way() {
        let mut small = TwinDetector::default();
        let mut large = TwinDetector::default();
        for now in (1000..3000).step_by(100) {
            small.confirm(ms(now), BootId(9), ms(now - 1), large.refused);
            large.confirm(ms(now), BootId(5), ms(now - 1), small.refused);
            small.decide(ms(now), BootId(5), DEAD, None);
            large.decide(ms(now), BootId(9), DEAD, None);
        }
        assert!(!small.refused && large.refused);
    }

    #[test]
    fn one_of_two_refused_duplicates_recovers() {
        let mut small = TwinDetector::default();
        let mut large = TwinDetector::default();
        small.refused = true;
        large.refused = true;
        for now in (1000..3000).step_by(100) {
            small.confirm(ms(now), BootId(9), ms(now + 1), large.refused);
            large.confirm(ms(now), BootId(5), ms(now + 1), small.refused);
            small.decide(ms(now), BootId(5), DEAD, None);
            large.decide(ms(now), BootId(9), DEAD, None);
        }
        assert!(!small.refused && large.refused);
    }

    #[test]
    fn refusal_by_a_peer_makes_this_machine_give_way() {
        let mut twin = TwinDetector::default();
        assert_eq!(
            twin.decide(ms(100), ME, DEAD, Some(BootId(1))),
            Some(TwinDecision::Refuse(BootId(1)))
        );
        assert_eq!(twin.decide(ms(200), ME, DEAD, None), Some(TwinDecision::Recover(ME)));
    }
}
