//! The search for an address conflict: does a machine outside the cluster answer for an address?
//!
//! ```text
//!           begin            no answer
//! Unknown ---------> Asking ------------> Free
//!                     |  ^                 |
//!            conflict |  | every 3 s       | conflict
//!                     v  |                 v
//!                    Taken <---------------+
//! ```
//!
//! If the address may come to this node, the search is repeated as long as the link is up, so that
//! a takeover finds a valid result. These results are reported only if there is a conflict. The
//! takeover asks one last question, for a machine that came since.
//!
//! After a conflict the search is repeated until the other machine is gone, even if the address is
//! no longer needed here. Both results are reported, so the node can undo what it did after the
//! first one. The machine counts as gone only after a search whose questions were really sent.
//!
//! Owns the result only. [`super`] announces and defends the address.

use crate::jitter::Jitter;
use crate::limits;
use crate::types::{Mac, Now};

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No machine outside the cluster answered.
    Free,
    /// This machine answered.
    Taken(Mac),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unknown,
    /// `sent` questions were sent. The search ends at `ends`. `stranger` had the address before
    /// this search.
    Asking {
        sent: u8,
        ends: Now,
        stranger: Option<Mac>,
    },
    Free,
    Taken(Mac),
}

/// The search for one address.
#[derive(Debug)]
pub(super) struct Search {
    state: State,
    due: Option<Now>,
    question: bool,
    verdict: Option<Verdict>,
    /// Whether to search regularly, without a request.
    standing: bool,
    /// Whether the result was requested.
    awaited: bool,
    /// The result "free" is valid until this time.
    free_until: Now,
    /// When a valid result is repeated, unless the last question is answered before.
    repeat: Option<Now>,
}

impl Search {
    pub(super) fn new(standing: bool) -> Search {
        Search {
            state: State::Unknown,
            due: None,
            question: false,
            verdict: None,
            standing,
            awaited: false,
            free_until: Now::ZERO,
            repeat: None,
        }
    }

    /// Starts regular searches at `due`, or ends them.
    pub(super) fn stand(&mut self, due: Option<Now>, standing: bool) {
        let begins = standing && !self.standing;
        self.standing = standing;
        if begins && self.state == State::Unknown {
            self.due = due;
        }
    }

    pub(super) fn due(&self) -> Option<Now> {
        self.due.into_iter().chain(self.repeat).min()
    }

    /// Whether nothing is searched for or known.
    pub(super) fn idle(&self) -> bool {
        self.state == State::Unknown && !self.standing && self.repeat.is_none()
    }

    /// Whether a search is under way, and no conflict is known.
    pub(super) fn is_probing(&self) -> bool {
        matches!(self.state, State::Asking { stranger: None, .. })
    }

    /// The machine outside the cluster that has the address, as far as known.
    pub(super) fn stranger(&self) -> Option<Mac> {
        match self.state {
            State::Taken(mac) => Some(mac),
            State::Asking { stranger, .. } => stranger,
            State::Unknown | State::Free => None,
        }
    }

    /// Starts a search, or asks one last question if the result of an earlier one is still valid.
    pub(super) fn begin(&mut self, now: Now, jitter: &mut Jitter) {
        match (self.stranger(), self.state) {
            (Some(mac), _) => self.verdict = Some(Verdict::Taken(mac)),
            (None, _) if now < self.free_until => {
                self.repeat = Some(now.saturating_add(limits::LAST_QUESTION));
                self.question = true;
            }
            (None, State::Asking { .. }) => self.awaited = true,
            (None, _) => {
                self.awaited = true;
                self.ask_all(now, None, jitter);
            }
        }
    }

    /// Queues one question. Only an answer to it has a meaning.
    pub(super) fn ask(&mut self) {
        self.question = true;
    }

    /// A machine outside the cluster has the address, or wants it.
    pub(super) fn heard(&mut self, now: Now, mac: Mac, jitter: &mut Jitter) {
        (self.free_until, self.repeat) = (Now::ZERO, None);
        if let State::Taken(_) = self.state {
            self.state = State::Taken(mac);
            return;
        }
        if self.stranger() != Some(mac) {
            self.verdict = Some(Verdict::Taken(mac));
        }
        self.state = State::Taken(mac);
        (self.question, self.awaited) = (false, false);
        let wait = limits::REPROBE + jitter.up_to(limits::PROBE_TIME);
        self.due = Some(now.saturating_add(wait));
    }

    /// The address is bound here: ends the search, except after a conflict.
    pub(super) fn rest(&mut self) {
        if self.stranger().is_none() {
            *self = Search::new(self.standing);
        }
    }

    /// The address is not needed here any more. If it was `bound` here, it had no other owner.
    pub(super) fn go_on(&mut self, now: Now, bound: bool) {
        if !self.standing {
            return self.rest();
        }
        (self.awaited, self.repeat) = (false, None);
        if bound && self.stranger().is_none() {
            self.free(now);
        }
    }

    /// The link went down. Nothing can be asked, and no machine counts as gone.
    pub(super) fn link_down(&mut self) {
        self.question = false;
        self.free_until = Now::ZERO;
        if let Some(mac) = self.stranger() {
            (self.state, self.due) = (State::Taken(mac), None);
        } else if !self.awaited {
            (self.state, self.due) = (State::Unknown, None);
        }
    }

    /// The link came up, or is another one. Earlier results are dropped.
    pub(super) fn link_up(&mut self, now: Now, jitter: &mut Jitter) {
        self.free_until = Now::ZERO;
        self.awaited |= self.repeat.take().is_some();
        match self.state {
            State::Unknown | State::Free if !self.standing && !self.awaited => {
                (self.state, self.due) = (State::Unknown, None);
            }
            _ => self.ask_all(now, self.stranger(), jitter),
        }
    }

    /// Sends the next question, or ends or repeats the search.
    pub(super) fn timer(&mut self, now: Now, jitter: &mut Jitter) {
        if self.repeat.take_if(|at| *at <= now).is_some() {
            self.verdict = Some(Verdict::Free);
        }
        if self.due.is_none_or(|due| due > now) {
            return;
        }
        match self.state {
            State::Unknown | State::Free if !self.standing => {
                (self.state, self.due) = (State::Unknown, None);
            }
            State::Unknown | State::Free => self.ask_all(now, None, jitter),
            State::Asking { ends, stranger, .. } if ends <= now => {
                if self.awaited || stranger.is_some() {
                    self.verdict = Some(Verdict::Free);
                }
                (self.question, self.awaited) = (false, false);
                self.free(now);
            }
            State::Asking { sent, ends, stranger } => {
                self.question = true;
                let sent = sent + 1;
                self.state = State::Asking { sent, ends, stranger };
                self.due = Some(if sent < limits::PROBES {
                    let spacing = match stranger {
                        Some(_) => limits::GONE_SPACING,
                        None => limits::PROBE_SPACING,
                    };
                    let spacing = spacing + jitter.up_to(limits::PROBE_JITTER);
                    now.saturating_add(spacing).min(ends)
                } else {
                    ends
                });
            }
            State::Taken(mac) => self.ask_all(now, Some(mac), jitter),
        }
    }

    /// Whether to send a question. True once for each.
    pub(super) fn take_question(&mut self) -> bool {
        core::mem::take(&mut self.question)
    }

    /// The newest result. Returned once.
    pub(super) fn poll_verdict(&mut self) -> Option<Verdict> {
        self.verdict.take()
    }

    fn free(&mut self, now: Now) {
        self.state = State::Free;
        self.free_until = now.saturating_add(limits::VERDICT_VALID);
        self.due = Some(match self.standing {
            true => now.saturating_add(limits::SEARCH),
            false => self.free_until,
        });
    }

    fn ask_all(&mut self, now: Now, stranger: Option<Mac>, jitter: &mut Jitter) {
        let time = match stranger {
            Some(_) => limits::GONE_TIME,
            None => limits::PROBE_TIME,
        };
        self.state = State::Asking { sent: 0, ends: now.saturating_add(time), stranger };
        self.due = Some(now);
        self.timer(now, jitter);
    }
}
