//! One VIP on its port: announces it while it is bound here, and detects other holders.
//!
//! [`search`] finds out whether a machine outside the cluster has the address: before it is bound;
//! while it is bound, by listening and by one question with each burst and refresh; and after it
//! was withdrawn because of such a machine. Answers of members do not count: members follow the
//! lease, and usually one of them holds the address that is searched for.
//!
//! Without a usable link nothing is sent, and a search ends with "free". No machine on a dead link
//! can have the address, and the start of a service must not fail because of it. This result is
//! dropped when the link comes up. A bound VIP is then announced and searched for.
//!
//! The engine decides whether this node holds the VIP. Packets to send are kept as flags, so
//! `withdraw` cancels those that have not left yet.

mod search;

use core::net::{IpAddr, Ipv6Addr};

use crate::jitter::Jitter;
use crate::limits;
use crate::packet::{self, Frame};
use crate::types::{Mac, Now};

use search::Search;
pub(crate) use search::Verdict;

/// The sender of a claim on an address, or of a query for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claimant {
    /// Another node of the cluster.
    Member(Mac),
    /// A machine outside the cluster.
    Stranger(Mac),
}

/// Position of a bound VIP in the announcement schedule, with the announcements left in a burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    First(u8),
    Second(u8),
    Slow,
}

/// Announcements to send, in both forms.
#[derive(Clone, Copy, Debug, Default)]
struct Pending {
    request: bool,
    reply: bool,
}

#[derive(Debug)]
pub(crate) struct Vip {
    address: IpAddr,
    search: Search,
    /// The position in the schedule, while it is bound here.
    bound: Option<Phase>,
    bound_at: Now,
    /// Whether the port has a device and carrier.
    link: bool,
    /// When the next announcement is due.
    due: Option<Now>,
    pending: Pending,
    conflict: Option<Mac>,
    may_defend: bool,
    announced: Option<Now>,
    conflicted: Option<Now>,
}

impl Vip {
    /// A VIP about which nothing is known. `standing` is as in the configuration.
    pub(crate) fn new(address: IpAddr, standing: bool) -> Vip {
        Vip {
            address,
            search: Search::new(standing),
            bound: None,
            bound_at: Now::ZERO,
            link: false,
            due: None,
            pending: Pending::default(),
            conflict: None,
            may_defend: false,
            announced: None,
            conflicted: None,
        }
    }

    /// Sets whether the VIP may come to this node.
    pub(crate) fn stand(&mut self, now: Now, standing: bool) {
        let due = (self.link && !self.bound()).then_some(now);
        self.search.stand(due, standing);
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.address
    }

    pub(crate) fn due(&self) -> Option<Now> {
        self.due.into_iter().chain(self.search.due()).min()
    }

    /// True from `announce` to `withdraw`.
    pub(crate) fn bound(&self) -> bool {
        self.bound.is_some()
    }

    /// Whether it was bound so recently that a conflicting machine must have had it before.
    pub(crate) fn young(&self, now: Now) -> bool {
        self.bound() && now.saturating_sub(self.bound_at) < limits::YOUNG
    }

    /// The machine outside the cluster that answers for it, as far as known.
    pub(crate) fn stranger(&self) -> Option<Mac> {
        self.search.stranger()
    }

    /// Starts a search, or confirms the result of one that is still valid.
    pub(crate) fn probe(&mut self, now: Now, jitter: &mut Jitter) {
        if !self.bound() {
            self.search.begin(now, jitter);
        }
    }

    /// Announces the VIP, which is bound here, from the start of the schedule.
    pub(crate) fn announce(&mut self, now: Now, jitter: &mut Jitter) {
        if !self.bound() {
            self.bound_at = now;
        }
        self.bound = Some(Phase::First(limits::BURST));
        self.pending = Pending::default();
        self.search.rest();
        let spaced = self.announced.map_or(now, |at| at.saturating_add(limits::BURST_SPACING));
        self.due = self.link.then_some(spaced);
        self.timer(now, jitter);
    }

    /// Stops all packets at once, except for a search after a conflict.
    pub(crate) fn withdraw(&mut self, now: Now) {
        self.search.go_on(now, self.bound());
        self.bound = None;
        self.due = None;
        self.pending = Pending::default();
        (self.conflict, self.conflicted) = (None, None);
        self.may_defend = false;
    }

    /// Sets whether to answer a conflict. Allowed only with a valid lease.
    pub(crate) fn defend(&mut self, allowed: bool) {
        self.may_defend = allowed;
    }

    /// Whether it is neither announced nor searched for, and nothing is known about it.
    pub(crate) fn idle(&self) -> bool {
        !self.bound() && self.search.idle()
    }

    /// The port became usable or unusable. `anew` if it has another device now.
    pub(crate) fn link(&mut self, now: Now, up: bool, anew: bool, jitter: &mut Jitter) {
        let came = up && (anew || !self.link);
        self.link = up;
        if !up {
            self.pending = Pending::default();
            self.due = None;
            self.search.link_down();
        } else if came {
            self.search.link_up(now, jitter);
            if self.bound() {
                self.announce(now, jitter);
            }
        }
    }

    /// Handles a packet from another machine that claims this address.
    pub(crate) fn claimed(&mut self, now: Now, by: Claimant, jitter: &mut Jitter) {
        if !self.bound() {
            return self.wanted(now, by, jitter);
        }
        let quiet =
            self.conflicted.is_none_or(|at| now.saturating_sub(at) >= limits::DEFEND_INTERVAL);
        if quiet {
            self.conflicted = Some(now);
            if self.may_defend && self.link {
                self.tell(now);
            }
        }
        match by {
            Claimant::Stranger(mac) => self.search.heard(now, mac, jitter),
            Claimant::Member(mac) if quiet => self.conflict = Some(mac),
            Claimant::Member(_) => {}
        }
    }

    /// Handles a packet from another machine that asks whether this address is free. While it is
    /// bound, the kernel answers.
    pub(crate) fn wanted(&mut self, now: Now, by: Claimant, jitter: &mut Jitter) {
        if let Claimant::Stranger(mac) = by
            && !self.bound()
            && !self.search.idle()
        {
            self.search.heard(now, mac, jitter);
        }
    }

    /// Runs the timers of the search and of the announcements.
    pub(crate) fn timer(&mut self, now: Now, jitter: &mut Jitter) {
        self.search.timer(now, jitter);
        let Some(phase) = self.bound else { return };
        if self.due.is_none_or(|due| due > now) {
            return;
        }
        let (next, wait) = match phase {
            Phase::First(left @ 2..) => (Phase::First(left - 1), limits::BURST_SPACING),
            Phase::First(_) => (Phase::Second(limits::BURST), limits::SECOND_BURST),
            Phase::Second(left @ 2..) => (Phase::Second(left - 1), limits::BURST_SPACING),
            Phase::Second(_) | Phase::Slow => {
                let spread = jitter.up_to(limits::REFRESH_JITTER);
                (Phase::Slow, limits::REFRESH - spread)
            }
        };
        self.tell(now);
        let starts = [Phase::First(limits::BURST), Phase::Second(limits::BURST), Phase::Slow];
        if starts.contains(&phase) {
            self.search.ask();
        }
        self.bound = Some(next);
        self.due = Some(now.saturating_add(wait));
    }

    /// The next frame to send from the port's hardware address, if any. `own` is a static IPv6
    /// address of the port.
    pub(crate) fn transmit(&mut self, mac: Mac, own: Option<Ipv6Addr>) -> Option<Frame> {
        if !self.link {
            return None;
        }
        let pending = &mut self.pending;
        match self.address {
            IpAddr::V4(address) => {
                if core::mem::take(&mut pending.request) {
                    return Some(packet::announce_request(mac, address));
                }
                if core::mem::take(&mut pending.reply) {
                    return Some(packet::announce_reply(mac, address));
                }
                let question = self.search.take_question();
                question.then(|| packet::query(mac, self.address))
            }
            IpAddr::V6(address) => {
                pending.reply = false;
                if core::mem::take(&mut pending.request) {
                    return Some(packet::advertise(mac, address));
                }
                if !self.search.take_question() {
                    return None;
                }
                // A solicitation without a source address is answered to all nodes, which would
                // then use the other machine. With a source address, only this node gets the
                // answer.
                match own {
                    Some(own) if self.bound() || !self.search.is_probing() => {
                        packet::ask(mac, own.into(), self.address)
                    }
                    None if self.bound() => None,
                    _ => Some(packet::query(mac, self.address)),
                }
            }
        }
    }

    /// The newest result of the search. Returned once.
    pub(crate) fn poll_verdict(&mut self) -> Option<Verdict> {
        self.search.poll_verdict()
    }

    /// The member that last claimed the VIP while it was bound here. Returned once.
    pub(crate) fn poll_conflict(&mut self) -> Option<Mac> {
        self.conflict.take()
    }

    /// Queues one announcement.
    fn tell(&mut self, now: Now) {
        self.pending.request = true;
        self.pending.reply = true;
        self.announced = Some(now);
    }
}

#[cfg(test)]
mod tests;
