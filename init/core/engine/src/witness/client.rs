//! The node's side of the witness protocol.
//!
//! Owns the numbers and send times of its questions, the newest challenge, and the newest answer.
//! An answer counts once, only in the order of the questions, only in the incarnation that asked,
//! and only while its question is younger than W. The engine decides whether a grant is needed, and
//! what follows from it.

use core::hash::{Hash, Hasher};

use super::codec::millis;
use super::{Answer, Challenge, Codec, Question, WitnessFrame, WitnessVerdict};
use crate::limits;
use crate::pauses::ClockReading;
use crate::record::Requests;
use crate::sends::SendTimes;
use crate::surface::RejectReason;
use crate::types::{BootId, Key, NodeId, NodeSet, Now};

/// One node's questions to its witness.
#[derive(Clone, Debug)]
pub struct Client {
    codec: Codec,
    me: NodeId,
    boot: BootId,
    wait: Now,
    sends: SendTimes,
    /// The newest answer, and when it arrived.
    newest: Option<(Answer, Now)>,
    /// When the unbroken run of answers up to the newest began.
    since: Now,
}

impl Hash for Client {
    fn hash<H: Hasher>(&self, to: &mut H) {
        let Client {
            // The key goes into no other hash.
            codec: _,
            me,
            boot,
            wait,
            sends,
            newest,
            since,
        } = self;
        (me, boot, wait, sends, newest, since).hash(to);
    }
}

/// The meaning of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnswerOutcome {
    /// The witness granted `side` a lease. It runs from this time, when *this node sent* the
    /// question.
    pub granted: Option<Now>,
    /// The side that the question was for.
    pub side: NodeSet,
    /// The witness restarted since its last answer.
    pub restarted: bool,
}

/// Whether the witness answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WitnessReachability {
    /// It has never answered in this incarnation of the node.
    Never,
    /// It has answered since then without a long gap.
    Since(Now),
    /// It has not answered since then.
    LostSince(Now),
}

impl Client {
    /// Sets the largest W.
    pub(crate) fn set_wait(&mut self, wait: Now) {
        self.wait = wait;
    }

    /// Creates the client for incarnation `boot` of node `me`, whose largest W is `wait`.
    pub fn new(cluster_id: u32, key: &Key, me: NodeId, boot: BootId, wait: Now) -> Client {
        Client {
            codec: Codec::new(cluster_id, key),
            me,
            boot,
            wait,
            sends: SendTimes::new(),
            newest: None,
            since: Now::ZERO,
        }
    }

    /// The question to send now, once per keepalive. `side` is the set of nodes that need the
    /// witness: the voting members whose grants it would complete, with this node if it votes.
    /// Empty if no grant is needed.
    pub fn ask(&mut self, now: Now, side: NodeSet) -> WitnessFrame {
        self.ask_with(now, side, Requests::default())
    }

    /// The same, with requests about records.
    pub(crate) fn ask_with(&mut self, now: Now, side: NodeSet, requests: Requests) -> WitnessFrame {
        // A witness that falls silent may have been rolled back, and reject a question with
        // requests.
        let takes_requests =
            self.newest.is_some_and(|(answer, at)| answer.kept.is_some() && now <= at + self.wait);
        self.codec.ask(&Question {
            node: self.me,
            boot: self.boot.0,
            seq: self.sends.next(now),
            wait: millis(self.wait),
            side,
            heard: self.newest.map(|(answer, _)| answer.challenge.echo()),
            requests: if takes_requests { requests } else { Requests::default() },
        })
    }

    /// Takes an answer's bytes.
    ///
    /// # Errors
    /// The reason why it changed nothing: [`RejectReason::Malformed`],
    /// [`RejectReason::OtherCluster`], [`RejectReason::Forged`]; [`RejectReason::WrongPath`] if it
    /// is for another node; [`RejectReason::Replayed`] if it is for another incarnation of this
    /// node, or not newer than the newest one; [`RejectReason::Stale`] if its question is older
    /// than W.
    pub fn hear(&mut self, now: Now, bytes: &[u8]) -> Result<AnswerOutcome, RejectReason> {
        let answer = self.codec.heard(bytes)?;
        if answer.node != self.me {
            return Err(RejectReason::WrongPath);
        }
        let known = self.newest.map_or(0, |(newest, _)| newest.seq);
        if answer.boot != self.boot.0 || answer.seq <= known {
            return Err(RejectReason::Replayed);
        }
        let sent = self.sends.time_of(answer.seq);
        let sent = sent.filter(|sent| now.saturating_sub(*sent) <= self.wait);
        let sent = sent.ok_or(RejectReason::Stale)?;
        let before = self.newest.replace((answer, now));
        if before.is_none_or(|(_, at)| now.saturating_sub(at) > self.timeout()) {
            self.since = now;
        }
        Ok(AnswerOutcome {
            granted: (answer.word == WitnessVerdict::Granted).then_some(sent),
            side: answer.side,
            restarted: before
                .is_some_and(|(before, _)| before.challenge.life != answer.challenge.life),
        })
    }

    /// The witness's clock in the newest answer.
    pub(crate) fn reading(&self) -> Option<ClockReading> {
        let (Answer { seq, challenge, .. }, _) = self.newest?;
        let asked = self.sends.time_of(seq)?;
        Some(ClockReading { boot: challenge.life, clock: Now::from_micros(challenge.at), asked })
    }

    /// The asking node.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// Whether the witness answers.
    pub fn reach(&self, now: Now) -> WitnessReachability {
        match self.newest {
            None => WitnessReachability::Never,
            Some((_, at)) if now.saturating_sub(at) > self.timeout() => {
                WitnessReachability::LostSince(at)
            }
            Some(_) => WitnessReachability::Since(self.since),
        }
    }

    /// The newest answer, and when it arrived.
    pub fn newest(&self) -> Option<(Answer, Now)> {
        self.newest
    }

    /// The witness's incarnation in the newest answer.
    pub fn life(&self) -> Option<u64> {
        self.newest.map(|(answer, _)| {
            let Challenge { life, .. } = answer.challenge;
            life
        })
    }

    /// Time without an answer after which the witness counts as out of reach. At 30 % loss each way
    /// half of all questions go unanswered.
    pub fn timeout(&self) -> Now {
        limits::PING_SILENCE * self.wait
    }
}
