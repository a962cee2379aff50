//! One VIP on its port: announces its addresses while they are bound here, and detects other
//! holders.
//!
//! [`search`] finds out whether a machine outside the cluster has an address: before it is bound;
//! while it is bound, by listening and by one question with each burst and refresh; and after it
//! was withdrawn because of such a machine. Answers of members do not count: members follow the
//! lease, and usually one of them holds the address that is searched for.
//!
//! Without a usable link nothing is sent, and a search ends with "free". No machine on a dead link
//! can have the address, and the start of a service must not fail because of it. This result is
//! dropped when the link comes up. A bound VIP is then announced and searched for.
//!
//! The engine decides whether this node holds the VIP. Packets to send are kept as selections of
//! addresses, so `withdraw` cancels those that have not left yet. They leave at a limited rate, and
//! the schedule waits for them.

mod search;

use core::net::{IpAddr, Ipv6Addr};

use crate::jitter::Jitter;
use crate::limits;
use crate::packet::{self, Frame};
use crate::selection::AddressSubset;
use crate::types::{Mac, Now};

use search::AddressProbe;
pub(crate) use search::ProbeVerdict;

/// The sender of a claim on an address, or of a query for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArpSender {
    /// Another node of the cluster.
    Member(Mac),
    /// A machine outside the cluster.
    Foreign(Mac),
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
struct PendingAnnouncements {
    requests: AddressSubset,
    replies: AddressSubset,
    queued_at: Now,
}

impl PendingAnnouncements {
    fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.replies.is_empty()
    }
}

/// The addresses and the router flag of the port from which frames about a VIP are sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PortIdentity {
    pub(crate) mac: Mac,
    /// A static IPv6 address of the port.
    pub(crate) own: Option<Ipv6Addr>,
    pub(crate) router: bool,
}

/// One VIP on its port: its announcement schedule, and its search for conflicts.
#[derive(Debug)]
pub(crate) struct Vip {
    search: AddressProbe,
    /// The addresses that the kernel was last told to bind.
    held: AddressSubset,
    /// The kernel may have addresses that are not in `held` any more.
    shrunk: bool,
    /// The position in the schedule, while it is bound here.
    bound: Option<Phase>,
    bound_at: Now,
    /// Whether the port has a device and carrier.
    link: bool,
    /// When the next announcement is due.
    due: Option<Now>,
    pending: PendingAnnouncements,
    conflict: Option<(usize, Mac)>,
    may_defend: bool,
    announced_at: Option<Now>,
    conflict_at: Option<Now>,
}

impl Vip {
    /// A VIP of `count` addresses about which nothing is known. `standing` is as in the
    /// configuration.
    pub(crate) fn new(count: usize, standing: bool) -> Vip {
        let all = AddressSubset::first(count);
        Vip {
            search: AddressProbe::new(all, standing),
            held: all,
            shrunk: false,
            bound: None,
            bound_at: Now::ZERO,
            link: false,
            due: None,
            pending: PendingAnnouncements::default(),
            conflict: None,
            may_defend: false,
            announced_at: None,
            conflict_at: None,
        }
    }

    /// Sets whether the VIP may come to this node.
    pub(crate) fn set_standing(&mut self, now: Now, standing: bool) {
        let due = (self.link && !self.is_bound()).then_some(now);
        self.search.set_standing(due, standing);
    }

    /// Changes the list of addresses. Those that stay keep their state.
    pub(crate) fn change_addresses(
        &mut self,
        now: Now,
        old: &[IpAddr],
        new: &[IpAddr],
        jitter: &mut Jitter,
    ) {
        let moved = |at: usize| new.binary_search(&old[at]).ok();
        let kept = self.held.moved(&moved);
        self.shrunk |= kept.len() < self.held.len();
        self.held = kept;
        self.pending.requests = self.pending.requests.moved(&moved);
        self.pending.replies = self.pending.replies.moved(&moved);
        self.conflict = None;
        self.search.change_addresses(now, new.len(), &moved, self.is_bound(), jitter);
    }

    /// Makes newly added addresses usable without a search for conflicts. For routed VIPs, whose
    /// addresses no host on the LAN can have.
    pub(crate) fn trust_added(&mut self) {
        self.search.trust_added();
    }

    /// Returns the addresses to bind now, and records them as the ones to announce.
    pub(crate) fn hold(&mut self) -> AddressSubset {
        let kept = if self.is_bound() { self.held } else { AddressSubset::NONE };
        self.held = self.search.usable(kept);
        self.shrunk = false;
        self.held
    }

    /// Whether [`Vip::hold`] would give other addresses than the kernel has.
    pub(crate) fn is_stale(&self) -> bool {
        self.shrunk || self.held != self.search.usable(self.held)
    }

    pub(crate) fn due(&self) -> Option<Now> {
        let own = self.due.filter(|_| self.pending.is_empty());
        own.into_iter().chain(self.search.due()).min()
    }

    /// True from `announce` to `withdraw`.
    pub(crate) fn is_bound(&self) -> bool {
        self.bound.is_some()
    }

    /// Whether it was bound so recently that a conflicting machine must have had it before.
    pub(crate) fn is_recently_bound(&self, now: Now) -> bool {
        self.is_bound() && now.saturating_sub(self.bound_at) < limits::YOUNG
    }

    /// A machine outside the cluster that answers for an address, as far as known.
    pub(crate) fn foreign_host(&self) -> Option<(usize, Mac)> {
        self.search.foreign_host()
    }

    /// Whether other machines answer for all addresses.
    pub(crate) fn is_blocked(&self) -> bool {
        self.search.is_blocked()
    }

    /// Starts a search, or confirms the result of one that is still valid.
    pub(crate) fn probe(&mut self, now: Now, jitter: &mut Jitter) {
        if !self.is_bound() {
            self.search.begin(now, jitter);
        }
    }

    /// Announces the VIP, which is bound here, from the start of the schedule.
    pub(crate) fn announce(&mut self, now: Now, jitter: &mut Jitter) {
        if !self.is_bound() {
            self.bound_at = now;
        }
        self.bound = Some(Phase::First(limits::BURST));
        self.pending = PendingAnnouncements::default();
        self.search.end_unless_needed();
        self.search.search_added(now, jitter);
        let spaced = self.announced_at.map_or(now, |at| at.saturating_add(limits::BURST_SPACING));
        self.due = self.link.then_some(spaced);
        self.handle_timer(now, jitter);
    }

    /// Announces the VIP once, although it is not bound here. Leaves out the addresses of other
    /// machines, and gives way to frames that still wait.
    pub(crate) fn announce_unbound(&mut self, now: Now) {
        if self.link && !self.is_bound() && !self.has_frames() {
            self.queue_announcement(now, self.search.usable(AddressSubset::NONE));
        }
    }

    /// Stops all packets at once, except for a search after a conflict.
    pub(crate) fn withdraw(&mut self, now: Now) {
        self.search.handle_withdrawal(now, self.is_bound());
        self.bound = None;
        self.due = None;
        self.pending = PendingAnnouncements::default();
        self.conflict = None;
        self.conflict_at = None;
        self.may_defend = false;
    }

    /// Sets whether to answer a conflict. Allowed only with a valid lease.
    pub(crate) fn defend(&mut self, allowed: bool) {
        self.may_defend = allowed;
    }

    /// Handles a change of the port's link. `is_new_device` is true if the port has another device
    /// now.
    pub(crate) fn handle_link(
        &mut self,
        now: Now,
        up: bool,
        is_new_device: bool,
        jitter: &mut Jitter,
    ) {
        let came_up = up && (is_new_device || !self.link);
        self.link = up;
        if !up {
            self.pending = PendingAnnouncements::default();
            self.due = None;
            self.search.link_down();
        } else if came_up {
            self.search.link_up(now, self.is_bound(), jitter);
            if self.is_bound() {
                self.announce(now, jitter);
            }
        }
    }

    /// Handles a packet from another machine that claims the address at this position.
    pub(crate) fn handle_claim(&mut self, now: Now, at: usize, by: ArpSender, jitter: &mut Jitter) {
        if !self.holds(at) {
            return self.handle_query(now, at, by, jitter);
        }
        let is_interval_over =
            self.conflict_at.is_none_or(|at| now.saturating_sub(at) >= limits::DEFEND_INTERVAL);
        if is_interval_over {
            self.conflict_at = Some(now);
            if self.may_defend && self.link {
                self.queue_announcement(now, [at].into_iter().collect());
            }
        }
        match by {
            ArpSender::Foreign(mac) => {
                self.search.handle_foreign_claim(now, at, mac, jitter);
                // The other machine had the address first. The rest of the list stays.
                if self.is_recently_bound(now) && !self.is_blocked() {
                    self.give_up(at);
                }
            }
            ArpSender::Member(mac) if is_interval_over => self.conflict = Some((at, mac)),
            ArpSender::Member(_) => {}
        }
    }

    /// Handles a packet from another machine that asks whether the address at this position is
    /// free. While it is bound, the kernel answers.
    pub(crate) fn handle_query(&mut self, now: Now, at: usize, by: ArpSender, jitter: &mut Jitter) {
        if let ArpSender::Foreign(mac) = by
            && !self.holds(at)
            && !self.search.is_idle()
        {
            self.search.handle_foreign_claim(now, at, mac, jitter);
        }
    }

    /// Runs the timers of the search and of the announcements.
    pub(crate) fn handle_timer(&mut self, now: Now, jitter: &mut Jitter) {
        self.search.handle_timer(now, jitter);
        let Some(phase) = self.bound else { return };
        if self.due.is_none_or(|due| due > now) || !self.pending.is_empty() {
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
        self.queue_announcement(now, self.held);
        let starts = [Phase::First(limits::BURST), Phase::Second(limits::BURST), Phase::Slow];
        if starts.contains(&phase) {
            self.search.queue_questions(now);
        }
        self.bound = Some(next);
        self.due = Some(now.saturating_add(wait));
    }

    /// Whether frames wait to be sent.
    pub(crate) fn has_frames(&self) -> bool {
        !self.pending.is_empty() || self.search.has_questions()
    }

    /// Whether clients wait for the next frame: it is the first announcement of its address, or
    /// belongs to the search before that.
    pub(crate) fn is_urgent(&self) -> bool {
        let first = self.bound == Some(Phase::First(limits::BURST - 1));
        (first && !self.pending.requests.is_empty()) || self.search.is_urgent()
    }

    /// The next frame to send, if any. `addresses` is the VIP's list.
    pub(crate) fn poll_transmit(
        &mut self,
        now: Now,
        addresses: &[IpAddr],
        by: PortIdentity,
    ) -> Option<Frame> {
        self.next_announcement(now, addresses, by)
            .or_else(|| self.next_question(now, addresses, by))
    }

    /// Builds the next queued announcement. For IPv4, all requests go first, and then the replies.
    fn next_announcement(
        &mut self,
        now: Now,
        addresses: &[IpAddr],
        by: PortIdentity,
    ) -> Option<Frame> {
        let pending = &mut self.pending;
        let request = pending.requests.pop();
        let at = request.or_else(|| pending.replies.pop())?;
        let frame = match addresses[at] {
            IpAddr::V4(address) if request.is_some() => {
                pending.replies.insert(at);
                packet::announce_request(by.mac, address)
            }
            IpAddr::V4(address) => packet::announce_reply(by.mac, address),
            IpAddr::V6(address) => packet::advertise(by.mac, address, by.router),
        };
        if pending.is_empty() {
            // The schedule does not count the time that the rate limit has cost.
            let waited = now.saturating_sub(pending.queued_at);
            self.due = self.due.map(|due| due.saturating_add(waited));
        }
        Some(frame)
    }

    /// Builds the next queued question of the search: a probe, or a solicitation from our own
    /// address.
    fn next_question(&mut self, now: Now, addresses: &[IpAddr], by: PortIdentity) -> Option<Frame> {
        loop {
            let at = self.search.take_question(now)?;
            let address = addresses[at];
            // A solicitation without a source address is answered to all nodes, which would then
            // use the other machine. With a source address, only this node gets the answer.
            match by.own {
                _ if address.is_ipv4() => {}
                Some(own) if self.holds(at) || !self.search.is_probing(at) => {
                    return packet::ask(by.mac, own.into(), address);
                }
                None if self.holds(at) => continue,
                _ => {}
            }
            return Some(packet::query(by.mac, address));
        }
    }

    /// The newest result of the search. Returned once.
    pub(crate) fn poll_verdict(&mut self) -> Option<ProbeVerdict> {
        self.search.poll_verdict()
    }

    /// The member that last claimed an address while it was bound here. Returned once.
    pub(crate) fn poll_conflict(&mut self) -> Option<(usize, Mac)> {
        self.conflict.take()
    }

    /// Whether the address at this position is bound here.
    pub(crate) fn holds(&self, at: usize) -> bool {
        self.is_bound() && self.held.contains(at)
    }

    /// Stops announcing the address at this position, and marks the bound addresses as stale.
    fn give_up(&mut self, at: usize) {
        self.held.remove(at);
        self.pending.requests.remove(at);
        self.pending.replies.remove(at);
        self.shrunk = true;
    }

    /// Queues one announcement of these addresses.
    fn queue_announcement(&mut self, now: Now, mut addresses: AddressSubset) {
        if self.pending.is_empty() {
            self.pending.queued_at = now;
        }
        while let Some(at) = addresses.pop() {
            self.pending.requests.insert(at);
        }
        self.announced_at = Some(now);
    }
}

#[cfg(test)]
mod tests;
