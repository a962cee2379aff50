//! One ping target: sends echo requests at its interval and matches the answers.
//!
//! An answer proves that the target was reachable when the request was *sent*, not when the answer
//! arrived, so the time of sending is reported. An answer counts only if it comes from the target
//! to the address that asked, with our mark and the sequence number of an earlier request. The
//! engine decides whether the public network is reachable.

use core::net::IpAddr;

use crate::config::{PortConfig, TargetConfig};
use crate::jitter::Jitter;
use crate::limits;
use crate::neighbour::NextHop;
use crate::packet::{self, ECHO_DATA, EchoReply, Frame};
use crate::types::{Mac, Now};

#[derive(Debug)]
pub(crate) struct PingTarget {
    address: IpAddr,
    interval: Now,
    pub(crate) hop: NextHop,
    /// Random since boot. Tells our requests from the kernel's and from those before a reboot.
    ident: u16,
    mark: [u8; ECHO_DATA],
    seq: u16,
    /// Pending requests, by the low bits of their sequence number.
    waiting: [Option<(u16, Now)>; limits::ECHOES],
    due: Option<Now>,
    /// Until this time, requests may be `slow_interval` apart.
    slow_until: Now,
    slow_interval: Now,
    /// The newest request came after the longer interval.
    was_slow: bool,
    echo: Option<u16>,
    answered: Option<Now>,
}

impl PingTarget {
    pub(crate) fn new(config: &TargetConfig, port: &PortConfig, jitter: &mut Jitter) -> PingTarget {
        let mark = jitter.bits().to_be_bytes();
        let [high, low, ..] = jitter.bits().to_be_bytes();
        PingTarget {
            address: config.address,
            interval: config.interval,
            hop: NextHop::to(config.address, config.port, port),
            ident: u16::from_be_bytes([high, low]),
            mark,
            seq: 0,
            waiting: [None; limits::ECHOES],
            due: None,
            slow_until: Now::ZERO,
            slow_interval: config.interval,
            was_slow: false,
            echo: None,
            answered: None,
        }
    }

    pub(crate) fn due(&self) -> Option<Now> {
        self.schedule().map(|(due, _)| due)
    }

    /// When the next request is due, and how much earlier it may go out to share the heartbeat's
    /// wake-up.
    fn schedule(&self) -> Option<(Now, Now)> {
        let due = self.due?;
        let until = self.slow_until;
        let longer = self.slow_interval;
        let last = due.saturating_sub(self.interval);
        let is_answered = self.hop.is_known() && self.waiting[slot(self.seq)].is_none();
        let (next, early) = if is_answered && last < until {
            (last + longer, longer / 2)
        } else if self.was_slow {
            // This makes up for the request that was left out.
            (last + self.interval / 2, Now::ZERO)
        } else {
            (due, self.interval / 8)
        };
        // The first request whose answer counts for the lease goes out at once.
        Some(if last < until && until < next { (until, Now::ZERO) } else { (next, early) })
    }

    /// Allows the longer `interval` between requests until `until`, as long as the target answers.
    pub(crate) fn slow_down(&mut self, until: Now, interval: Now) {
        self.slow_until = until;
        self.slow_interval = interval;
    }

    /// Handles a change of the port's link. `is_new_device` is true if the port has another device
    /// now.
    pub(crate) fn handle_link(&mut self, now: Now, up: bool, is_new_device: bool) {
        if self.hop.handle_link(up, is_new_device) {
            self.echo = None;
            self.due = (up && self.hop.route.is_some()).then_some(now);
            self.slow_until = Now::ZERO;
            self.was_slow = false;
            self.handle_timer(now);
        }
    }

    /// Handles a claim on `address`, which may be our next hop.
    pub(crate) fn learn(&mut self, now: Now, address: IpAddr, mac: Mac, replaces: bool) {
        let waited = !self.hop.is_known();
        self.hop.learn(now, address, mac, replaces);
        if waited && self.hop.is_known() && self.hop.link {
            self.queue_echo(now);
        }
    }

    /// Sends the next request if it is due.
    pub(crate) fn handle_timer(&mut self, now: Now) {
        if self.schedule().is_none_or(|(due, early)| due > now.saturating_add(early)) {
            return;
        }
        self.was_slow = now < self.slow_until
            && self.slow_interval > self.interval
            && self.waiting[slot(self.seq)].is_none();
        self.due = Some(now.saturating_add(self.interval));
        self.hop.resolve_if_due(now);
        if self.hop.is_known() {
            self.queue_echo(now);
        }
    }

    /// Handles an echo reply on this target's port, which may answer one of our requests.
    pub(crate) fn handle_reply(&mut self, now: Now, echo: &EchoReply<'_>) {
        let route = self.hop.route;
        let ours = route.is_some_and(|route| route.own == echo.destination)
            && echo.source == self.address
            && echo.ident == self.ident
            && echo.data == self.mark;
        if !ours {
            return;
        }
        let Some(sent) = self.take_request(echo.seq) else {
            return;
        };
        self.hop.confirm(now);
        // Answers may arrive in another order. The newest request counts.
        self.answered = self.answered.max(Some(sent));
    }

    /// Removes the pending request `seq`, and returns when it was sent. During a flood, a reply may
    /// arrive after its request is forgotten. The result is then time zero, which extends no lease.
    fn take_request(&mut self, seq: u16) -> Option<Now> {
        let behind = self.seq.wrapping_sub(seq).cast_signed();
        if usize::try_from(behind).ok()? >= limits::ECHOES {
            return Some(Now::ZERO);
        }
        self.waiting[slot(seq)].take_if(|(pending, _)| *pending == seq).map(|(_, sent)| sent)
    }

    /// The next frame to send, if any.
    pub(crate) fn poll_transmit(&mut self, mac: Mac) -> Option<Frame> {
        if let Some(frame) = self.hop.take_question(mac) {
            return Some(frame);
        }
        let seq = self.echo.take()?;
        let (own, macs) = self.hop.addresses(mac)?;
        packet::echo_request(macs, (own, self.address), self.ident, seq, &self.mark)
    }

    /// The time of sending of the newest request answered since the last call.
    pub(crate) fn poll_answered(&mut self) -> Option<Now> {
        self.answered.take()
    }

    fn queue_echo(&mut self, now: Now) {
        self.seq = self.seq.wrapping_add(1);
        self.waiting[slot(self.seq)] = Some((self.seq, now));
        self.echo = Some(self.seq);
    }
}

/// The position in `waiting` of the request with this sequence number.
fn slot(seq: u16) -> usize {
    usize::from(seq) % limits::ECHOES
}
