//! The witness's decision for one cluster: which side gets its grant.
//!
//! Owns the grants, the records of volumes, and the known incarnations of nodes. The parent module
//! explains the rules. Time, the witness's incarnation and decoded messages are arguments.

use heapless::Vec;

use super::codec::{AnswerFormat, millis};
use super::{Answer, Challenge, GrantHolder, KeptRecords, Question, WitnessVerdict};
use crate::limits;
use crate::record::{ArbiterRecords, Table};
use crate::surface::RejectReason;
use crate::types::{BootId, NodeId, NodeSet, Now};

/// The state of a witness for one cluster.
///
/// # Contract
/// `now` is a clock that never goes back while the program runs, and also runs while the machine
/// sleeps. `life` is random, drawn at every start of the program. A witness with a disk writes
/// [`VoteGranter::unstored`] after each question, and reports the result to
/// [`VoteGranter::handle_stored`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VoteGranter {
    life: u64,
    hold_off: Now,
    /// Until then, nothing is granted.
    free_at: Now,
    incarnations: Vec<KnownIncarnation, { limits::WITNESS_INCARNATIONS }>,
    /// By node: the stamp of its newest grant, or 0. See [`VoteGranter::next_stamp`].
    stamps: [u64; limits::NODES],
    records: ArbiterRecords,
    is_disk_failing: bool,
}

/// An incarnation of a node that asked a fresh question lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct KnownIncarnation {
    node: NodeId,
    boot: BootId,
    /// The number of its newest question.
    seq: u64,
    /// After this time, its older questions can no longer be fresh.
    until: Now,
    granted: Option<(NodeSet, Now)>,
}

impl VoteGranter {
    /// Creates a witness that has just started. It grants nothing for `hold_off`. `stored` is what
    /// it has read from its disk, or `None` if it has no disk.
    pub fn new(life: u64, hold_off: Now, now: Now, stored: Option<Table>) -> VoteGranter {
        VoteGranter {
            life,
            hold_off,
            free_at: now + hold_off,
            incarnations: Vec::new(),
            stamps: [0; limits::NODES],
            records: ArbiterRecords::new(life, stored),
            is_disk_failing: false,
        }
    }

    /// The records to write, unless they are on the disk already.
    pub fn unstored(&self) -> Option<Table> {
        self.records.unstored()
    }

    /// The records that nodes may rely on.
    pub fn records(&self) -> Table {
        self.records.published()
    }

    /// Takes the result of a write: the table that is on the disk, or `None` if the write has
    /// failed or is overdue.
    pub fn handle_stored(&mut self, table: Option<Table>) {
        self.is_disk_failing = table.is_none();
        if let Some(table) = table {
            self.records.handle_stored(table);
        }
    }

    /// Answers an authentic question that was received at `now`.
    ///
    /// # Errors
    /// [`RejectReason::Replayed`] if that incarnation already asked this question or a newer one.
    pub fn judge(&mut self, now: Now, question: &Question) -> Result<Answer, RejectReason> {
        self.forget_expired(now);
        if self.known_incarnation(question).is_some_and(|known| question.seq <= known.seq) {
            return Err(RejectReason::Replayed);
        }
        let word = if self.record_if_fresh(now, question) {
            self.decide(now, question)
        } else {
            WitnessVerdict::Unproven
        };
        let answer_format = self.answer_format(question);
        let kept =
            KeptRecords { records: self.records.published(), is_failing: self.is_disk_failing };
        let rivals = self.stamps.iter().enumerate().filter(|(n, _)| *n != question.node.index());
        Ok(Answer {
            node: question.node,
            boot: question.boot,
            seq: question.seq,
            side: question.side,
            challenge: Challenge::new(self.life, now),
            word,
            holder: self.holder(now, question),
            last_rival: rivals
                .map(|(_, stamp)| *stamp)
                .max()
                .filter(|_| answer_format == AnswerFormat::Rival),
            kept: (answer_format == AnswerFormat::Records).then_some(kept),
        })
    }

    /// The valid grants: node, side, and end.
    pub fn words(&self, now: Now) -> impl Iterator<Item = (NodeId, NodeSet, Now)> + '_ {
        self.incarnations.iter().filter_map(move |known| {
            known.valid_grant(now).map(|(side, until)| (known.node, side, until))
        })
    }

    /// How much longer it grants nothing.
    pub fn holds_off(&self, now: Now) -> Now {
        self.free_at.saturating_sub(now)
    }

    /// Another release may have made the challenge of another incarnation.
    fn answer_format(&self, question: &Question) -> AnswerFormat {
        let heard = question.heard.filter(|heard| heard.life == self.life);
        heard.map_or(AnswerFormat::Plain, Challenge::answer_format)
    }

    /// Drops incarnations that no longer matter.
    fn forget_expired(&mut self, now: Now) {
        self.incarnations.retain(|known| now <= known.until || known.valid_grant(now).is_some());
    }

    fn known_incarnation(&self, question: &Question) -> Option<&KnownIncarnation> {
        self.incarnations.iter().find(|known| known.is_asker_of(question))
    }

    /// Records a fresh question. False if it is not fresh, or if there is no room to remember it.
    /// Then it must not change anything.
    fn record_if_fresh(&mut self, now: Now, question: &Question) -> bool {
        let heard = question.heard.filter(|heard| heard.life == self.life);
        let Some(age) = heard.map(|heard| now.checked_sub(heard.issued_at())) else {
            return false;
        };
        let Some(age) = age else {
            // The challenge is from the future of this clock, so this memory is an old copy.
            self.free_at = now + self.hold_off;
            self.stamps = [self.next_stamp(now); limits::NODES];
            return false;
        };
        if age > question.wait() {
            return false;
        }
        let until = now + question.wait();
        match self.incarnations.iter_mut().find(|known| known.is_asker_of(question)) {
            Some(known) => {
                known.seq = question.seq;
                known.until = known.until.max(until);
                true
            }
            None => self
                .incarnations
                .push(KnownIncarnation {
                    node: question.node,
                    boot: question.boot(),
                    seq: question.seq,
                    until,
                    granted: None,
                })
                .is_ok(),
        }
    }

    /// The verdict on a fresh question. Gives the grant if the rules allow it.
    fn decide(&mut self, now: Now, question: &Question) -> WitnessVerdict {
        for request in question.requests.into_iter().flatten() {
            self.records.handle_request(question.node, request);
        }
        // Reported even without need, because this fault would block every later grant.
        if question.wait() > self.hold_off {
            return WitnessVerdict::WaitTooLong;
        }
        if now < self.free_at {
            return WitnessVerdict::HoldingOff(millis(self.free_at - now));
        }
        if question.side.is_empty() {
            return WitnessVerdict::Idle;
        }
        if self.blocking_grant(now, question).is_some() {
            return WitnessVerdict::Taken;
        }
        // With this vote, a node of an older release may write alone without a claim.
        if self.answer_format(question) != AnswerFormat::Records && !self.records.erase(|_| true) {
            return WitnessVerdict::HoldingOff(1);
        }
        let asker = self.incarnations.iter_mut().find(|known| known.is_asker_of(question));
        let Some(asker) = asker else {
            return WitnessVerdict::Unproven;
        };
        let until = now + question.wait();
        let before = asker.valid_grant(now).map_or(until, |(_, before)| before);
        asker.granted = Some((question.side, until.max(before)));
        self.stamps[question.node.index()] = self.next_stamp(now);
        WitnessVerdict::Granted
    }

    /// A number greater than all stamps so far: the clock in microseconds, if that has advanced.
    fn next_stamp(&self, now: Now) -> u64 {
        self.stamps.iter().fold(micros(now), |stamp, old| stamp.max(old.saturating_add(1)))
    }

    /// A grant that excludes this question's side.
    fn blocking_grant(&self, now: Now, question: &Question) -> Option<&KnownIncarnation> {
        self.incarnations.iter().find(|known| {
            known.valid_grant(now).is_some_and(|(side, _)| {
                if known.is_asker_of(question) {
                    // The node may still act by the grant for the other side.
                    side != question.side
                } else {
                    known.node == question.node || side.is_disjoint(question.side)
                }
            })
        })
    }

    /// The node with a grant that this asker should know of.
    fn holder(&self, now: Now, question: &Question) -> Option<GrantHolder> {
        let wants = !question.side.is_empty();
        let holder = self
            .blocking_grant(now, question)
            .filter(|_| wants)
            .or_else(|| {
                self.known_incarnation(question).filter(|known| known.valid_grant(now).is_some())
            })
            .or_else(|| self.incarnations.iter().find(|known| known.valid_grant(now).is_some()))?;
        holder
            .valid_grant(now)
            .map(|(_, until)| GrantHolder { node: holder.node, left: millis(until - now) })
    }
}

impl KnownIncarnation {
    fn is_asker_of(&self, question: &Question) -> bool {
        self.node == question.node && self.boot == question.boot()
    }

    /// The grant, unless it has expired.
    fn valid_grant(&self, now: Now) -> Option<(NodeSet, Now)> {
        self.granted.filter(|(_, until)| now < *until)
    }
}

fn micros(now: Now) -> u64 {
    u64::try_from(now.as_micros()).unwrap_or(u64::MAX)
}
