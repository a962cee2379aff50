//! The search for address conflicts: does a machine outside the cluster answer for an address of a
//! VIP?
//!
//! A search asks for every address of the VIP three times. If the VIP may come to this node, the
//! search is repeated as long as the link is up, so that a failover finds a valid result. These
//! results are reported only if there is a conflict. The failover asks one last question, for a
//! machine that came since.
//!
//! After a conflict the search is repeated every 3 s until the other machine is gone, even if the
//! address is no longer needed here. Both results are reported, so the node can undo what it did
//! after the first one. The machine counts as gone only after a search whose questions were really
//! sent. A conflict blocks the VIP only if it concerns all of its addresses.
//!
//! Questions leave at a limited rate. The search's clock stops while some of them wait.
//!
//! Owns the result only. [`super`] announces and defends the addresses.

use crate::jitter::Jitter;
use crate::limits;
use crate::selection::AddressSubset;
use crate::types::{Mac, Now};

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeVerdict {
    /// There are addresses for which no machine outside the cluster answered.
    Free,
    /// This machine answered for the address at this position.
    Taken(usize, Mac),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unknown,
    /// `sent` rounds of questions were sent. The search ends at `ends`. It is `slow` after a
    /// conflict.
    Asking {
        sent: u8,
        ends: Now,
        slow: bool,
    },
    /// A result is known.
    Done,
}

/// The search for the addresses of one VIP.
#[derive(Debug)]
pub(super) struct AddressProbe {
    all: AddressSubset,
    link: bool,
    state: State,
    due: Option<Now>,
    /// Addresses whose question has not left yet, and since when.
    questions: AddressSubset,
    queued_at: Now,
    /// Addresses that other machines have, and those of them without an answer in this search.
    taken: AddressSubset,
    silent: AddressSubset,
    /// The latest answer.
    foreign_host: Option<(usize, Mac)>,
    /// Addresses that were added to the VIP and not searched for yet.
    added: AddressSubset,
    verdict: Option<ProbeVerdict>,
    /// Whether to search regularly, without a request.
    standing: bool,
    /// Whether the result was requested.
    awaited: bool,
    /// The result "free" is valid until this time.
    free_until: Now,
    /// When a valid result is reported again, unless the last question is answered before.
    confirm_at: Option<Now>,
}

impl AddressProbe {
    pub(super) fn new(all: AddressSubset, standing: bool) -> AddressProbe {
        AddressProbe {
            all,
            link: false,
            state: State::Unknown,
            due: None,
            questions: AddressSubset::NONE,
            queued_at: Now::ZERO,
            taken: AddressSubset::NONE,
            silent: AddressSubset::NONE,
            foreign_host: None,
            added: AddressSubset::NONE,
            verdict: None,
            standing,
            awaited: false,
            free_until: Now::ZERO,
            confirm_at: None,
        }
    }

    /// Starts regular searches at `due`, or ends them.
    pub(super) fn set_standing(&mut self, due: Option<Now>, standing: bool) {
        let begins = standing && !self.standing;
        self.standing = standing;
        if begins && self.state == State::Unknown {
            self.due = due;
        }
    }

    /// Changes to a list of `count` addresses. `moved` gives the new position of each old one. If
    /// the VIP is `in_use`, the added ones are searched for at once.
    pub(super) fn change_addresses(
        &mut self,
        now: Now,
        count: usize,
        moved: &impl Fn(usize) -> Option<usize>,
        in_use: bool,
        jitter: &mut Jitter,
    ) {
        self.awaited |= self.is_blocked();
        let known = self.all.minus(self.added).moved(moved);
        self.all = AddressSubset::first(count);
        self.added = self.all.minus(known);
        self.taken = self.taken.moved(moved);
        self.foreign_host = self.foreign_host.and_then(|(at, mac)| Some((moved(at)?, mac)));
        self.questions = AddressSubset::NONE;
        self.silent = AddressSubset::NONE;
        self.awaited |= self.verdict.take() == Some(ProbeVerdict::Free);
        self.restart(now, in_use, jitter);
    }

    /// Treats the newly added addresses as free of conflicts, without searching.
    pub(super) fn trust_added(&mut self) {
        self.added = AddressSubset::NONE;
    }

    /// When the timer must run next. `None` while questions wait to be sent.
    pub(super) fn due(&self) -> Option<Now> {
        self.due.into_iter().chain(self.confirm_at).min().filter(|_| !self.has_questions())
    }

    /// Whether nothing is searched for or known.
    pub(super) fn is_idle(&self) -> bool {
        self.state == State::Unknown && !self.standing && self.confirm_at.is_none()
    }

    /// Whether a search is under way, and no conflict is known for this address.
    pub(super) fn is_probing(&self, at: usize) -> bool {
        self.is_asking() && !self.taken.contains(at)
    }

    /// A machine outside the cluster that has an address, as far as known.
    pub(super) fn foreign_host(&self) -> Option<(usize, Mac)> {
        self.foreign_host
    }

    /// Whether other machines have all addresses.
    pub(super) fn is_blocked(&self) -> bool {
        self.foreign_host.is_some() && self.taken == self.all
    }

    /// The addresses that may be bound. Those that are `held` here stay, even after a conflict.
    pub(super) fn usable(&self, held: AddressSubset) -> AddressSubset {
        self.all.minus(self.added).minus(self.taken.minus(held))
    }

    /// Starts a search, or asks one last question if the result of an earlier one is still valid.
    pub(super) fn begin(&mut self, now: Now, jitter: &mut Jitter) {
        let clock = if self.has_questions() { self.queued_at } else { now };
        if let Some((at, mac)) = self.foreign_host.filter(|_| self.is_blocked()) {
            self.verdict = Some(ProbeVerdict::Taken(at, mac));
        } else if clock >= self.free_until {
            self.awaited = true;
            if !self.is_asking() {
                self.start_search(now, jitter);
            }
        } else if self.all.len() > limits::LAST_QUESTIONS {
            self.verdict = Some(ProbeVerdict::Free);
        } else {
            self.confirm_at = Some(clock.saturating_add(limits::LAST_QUESTION));
            self.queue_questions(now);
        }
    }

    /// Queues one question for each address. Only an answer to it has a meaning.
    pub(super) fn queue_questions(&mut self, now: Now) {
        if self.link {
            if !self.has_questions() {
                self.queued_at = now;
            }
            self.questions = self.all;
        }
    }

    /// Records that a foreign host has the address at this position, or wants it.
    pub(super) fn handle_foreign_claim(
        &mut self,
        now: Now,
        at: usize,
        mac: Mac,
        jitter: &mut Jitter,
    ) {
        let is_new_conflict = !self.taken.contains(at);
        let is_other_host = self
            .foreign_host
            .is_some_and(|(known_at, known_mac)| known_at == at && known_mac != mac);
        if is_new_conflict || (is_other_host && self.is_asking()) {
            self.verdict = Some(ProbeVerdict::Taken(at, mac));
        }
        self.taken.insert(at);
        self.silent.remove(at);
        self.foreign_host = Some((at, mac));
        if self.is_blocked() {
            self.free_until = Now::ZERO;
            self.confirm_at = None;
        }
        // A running search ends early once every address is known to be taken. Outside a search, a
        // new conflict schedules the next one.
        let ends_search = if self.is_asking() {
            self.is_blocked() && self.silent.is_empty()
        } else {
            is_new_conflict
        };
        if !ends_search {
            return;
        }
        if self.is_blocked() {
            self.questions = AddressSubset::NONE;
            self.added = AddressSubset::NONE;
            self.awaited = false;
        }
        self.state = State::Done;
        let wait = limits::REPROBE + jitter.up_to(limits::PROBE_TIME);
        self.due = Some(now.saturating_add(wait));
    }

    /// Ends the search and forgets its result, unless an address is in conflict or was just added.
    pub(super) fn end_unless_needed(&mut self) {
        if self.taken.is_empty() && self.added.is_empty() {
            *self = AddressProbe { link: self.link, ..AddressProbe::new(self.all, self.standing) };
        }
    }

    /// Searches for addresses that were added while the VIP was not in use.
    pub(super) fn search_added(&mut self, now: Now, jitter: &mut Jitter) {
        if !self.added.is_empty() && !self.is_asking() {
            self.restart(now, true, jitter);
        }
    }

    /// Handles the withdrawal of the VIP. If it was `bound` here without a conflict, that counts as
    /// a search with the result "free".
    pub(super) fn handle_withdrawal(&mut self, now: Now, bound: bool) {
        self.awaited = false;
        self.confirm_at = None;
        if !self.standing {
            self.end_unless_needed();
        } else if bound && self.taken.is_empty() && self.added.is_empty() {
            self.questions = AddressSubset::NONE;
            self.finish(now);
        }
    }

    /// Handles the loss of the link. Nothing can be asked then, and no machine counts as gone.
    pub(super) fn link_down(&mut self) {
        self.link = false;
        self.questions = AddressSubset::NONE;
        self.silent = AddressSubset::NONE;
        self.free_until = Now::ZERO;
        if !self.awaited {
            self.state = if self.taken.is_empty() { State::Unknown } else { State::Done };
            self.due = None;
        }
    }

    /// Searches again, because the link came up or has another device.
    pub(super) fn link_up(&mut self, now: Now, in_use: bool, jitter: &mut Jitter) {
        self.link = true;
        self.restart(now, in_use, jitter);
    }

    /// Sends the next questions, or ends or repeats the search.
    pub(super) fn handle_timer(&mut self, now: Now, jitter: &mut Jitter) {
        if self.has_questions() {
            return;
        }
        if self.confirm_at.take_if(|at| *at <= now).is_some() {
            self.verdict = Some(ProbeVerdict::Free);
        }
        if self.due.is_none_or(|due| due > now) {
            return;
        }
        match self.state {
            State::Asking { ends, .. } if ends <= now => {
                let gone = core::mem::take(&mut self.silent);
                self.taken = self.taken.minus(gone);
                self.foreign_host = self.foreign_host.filter(|(at, _)| self.taken.contains(*at));
                if (self.awaited || !gone.is_empty()) && !self.is_blocked() {
                    self.verdict = Some(ProbeVerdict::Free);
                }
                self.added = AddressSubset::NONE;
                self.awaited = false;
                self.finish(now);
            }
            State::Asking { sent, ends, slow } => {
                self.queue_probes(now, sent, ends, slow, jitter);
            }
            _ if self.standing || !self.taken.is_empty() => self.start_search(now, jitter),
            _ => {
                self.state = State::Unknown;
                self.due = None;
            }
        }
    }

    pub(super) fn has_questions(&self) -> bool {
        !self.questions.is_empty()
    }

    /// Whether the start of the VIP waits for the questions.
    pub(super) fn is_urgent(&self) -> bool {
        self.has_questions() && (self.awaited || self.confirm_at.is_some())
    }

    /// The position of the next address to ask for. After the last one the clock runs again.
    pub(super) fn take_question(&mut self, now: Now) -> Option<usize> {
        let at = self.questions.pop()?;
        if !self.has_questions() {
            // Postpone every deadline by the time for which the questions were queued.
            let waited = now.saturating_sub(self.queued_at);
            let ends = match &mut self.state {
                State::Asking { ends, .. } => Some(ends),
                _ => None,
            };
            let valid = (self.free_until > self.queued_at).then_some(&mut self.free_until);
            let times = [self.due.as_mut(), self.confirm_at.as_mut(), ends, valid];
            times.into_iter().flatten().for_each(|time| *time = time.saturating_add(waited));
        }
        Some(at)
    }

    /// The newest result. Returned once.
    pub(super) fn poll_verdict(&mut self) -> Option<ProbeVerdict> {
        self.verdict.take()
    }

    fn is_asking(&self) -> bool {
        matches!(self.state, State::Asking { .. })
    }

    /// Drops earlier results, and searches again if anything depends on it.
    fn restart(&mut self, now: Now, in_use: bool, jitter: &mut Jitter) {
        self.free_until = Now::ZERO;
        self.awaited |= self.confirm_at.take().is_some();
        let wanted = self.standing || !self.taken.is_empty() || (in_use && !self.added.is_empty());
        if self.awaited || (wanted && self.link) {
            self.start_search(now, jitter);
        } else {
            self.state = State::Unknown;
            self.due = None;
        }
    }

    /// Ends a search, and schedules the next one or the expiry of its result.
    fn finish(&mut self, now: Now) {
        self.state = State::Done;
        if !self.is_blocked() {
            self.free_until = now.saturating_add(limits::VERDICT_VALID);
        }
        self.due = Some(match (self.taken.is_empty(), self.standing) {
            (false, _) => now.saturating_add(limits::REPROBE),
            (true, true) => now.saturating_add(limits::SEARCH),
            (true, false) => self.free_until,
        });
    }

    /// Starts a search for all addresses. It is a slow one if it must confirm that a foreign host
    /// is gone.
    fn start_search(&mut self, now: Now, jitter: &mut Jitter) {
        self.silent = if self.link { self.taken } else { AddressSubset::NONE };
        let slow = !self.silent.is_empty();
        let time = if slow { limits::GONE_TIME } else { limits::PROBE_TIME };
        self.questions = AddressSubset::NONE;
        self.queue_probes(now, 0, now.saturating_add(time), slow, jitter);
    }

    /// Queues the next round of questions of a search.
    fn queue_probes(&mut self, now: Now, sent: u8, ends: Now, slow: bool, jitter: &mut Jitter) {
        self.queue_questions(now);
        let sent = sent + 1;
        self.state = State::Asking { sent, ends, slow };
        self.due = Some(if sent < limits::PROBES {
            let spacing = if slow { limits::GONE_SPACING } else { limits::PROBE_SPACING };
            now.saturating_add(spacing + jitter.up_to(limits::PROBE_JITTER)).min(ends)
        } else {
            ends
        });
    }
}
