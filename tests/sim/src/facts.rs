//! The results of a run, for judges: tenures, ends of incarnations, outages, answers.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_node::fact::EventKind;
use kodo_node::io::{Reply, Token};

use crate::clock::At;
use crate::plan::Wish;

/// Interval at which operators check whether something is left to put right.
const TIDY: Duration = Duration::from_secs(1);
/// A client notices when it gets no answer for this long.
pub const NOTICED: Duration = Duration::from_millis(350);

/// The results of a run.
#[derive(Debug, Default)]
pub struct Facts {
    /// When a machine bound the VIP of a group on the second LAN.
    pub(crate) inside: Vec<(At, usize, usize)>,
    /// When the router gained or lost a machine's route: to the first group's VIP (0), or the
    /// active-active one (1).
    pub(crate) routes: Vec<RouteChange>,
    /// When the router had no route to the first group's VIP, and when a client of the
    /// active-active VIP failed.
    pub(crate) unrouted: Vec<At>,
    pub(crate) shared_failures: Vec<At>,
    /// When a machine reset the connections of the first group's VIP.
    pub(crate) disconnected: Vec<(At, usize)>,
    /// How many addresses of that VIP were bound last.
    pub(crate) addresses: usize,
    /// When a node logged that another one is dead, or that a path is down.
    pub(crate) alarms: Vec<At>,
    /// By group: the machine whose lease expired while it served, until a machine starts the group.
    pub(crate) interrupted: BTreeMap<usize, usize>,
    /// By group: the machine that began to start it last.
    pub(crate) starters: BTreeMap<usize, usize>,
    /// By group and machine: when a start began that has not bound the VIP yet.
    pub(crate) starting: BTreeMap<(usize, usize), At>,
    /// In the order of their beginnings.
    pub tenures: Vec<Tenure>,
    /// Incarnations that ended, with the reason.
    pub ends: Vec<End>,
    /// Times without service for the client, by group, after the first service.
    pub outages: Vec<Outage>,
    /// Operators' orders, and the answers.
    pub requests: Vec<Asked>,
    /// Recordings sent again.
    pub replayed: u64,
    /// Forged and junk frames sent.
    pub forged: u64,
    /// Foreign frames that nodes counted.
    pub counted: u64,
    /// Whether a node has reported that its witness is too slow.
    pub slow_witness: bool,
    /// By machine: heartbeats that it counted as replayed, by its last status.
    pub replays: BTreeMap<usize, u32>,
    /// Views that machines installed, by their status.
    pub views: Vec<Installed>,
    /// Cluster files that machines activated while they ran.
    pub adopted: Vec<Adopted>,
    /// When everything was repaired.
    pub healed: At,
    /// When the healed cluster was found settled.
    pub converged: Option<At>,
    /// The orders that nodes reported as stored, after each request that a disk completed.
    pub kept: Vec<Kept>,
    /// The stated time for this cluster to settle.
    pub bound: Duration,
    /// The longest time between two acknowledged writes to a mirrored volume, and the last of them.
    pub frozen: Duration,
    wrote: Option<At>,
    /// Times of more than [`NOTICED`] without an acknowledged write to a mirrored volume.
    pub write_gaps: Vec<Range<At>>,
    /// By group: when the client was served last.
    last_served: Vec<Option<At>>,
    tidied: At,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RouteChange {
    pub(crate) at: At,
    pub(crate) machine: usize,
    pub(crate) vip: usize,
    pub(crate) is_present: bool,
}

/// A node's report that its disk holds all orders.
#[derive(Clone, Debug)]
pub struct Kept {
    /// When it was reported.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// The nodes on standby.
    pub standby: Vec<usize>,
    /// Whether maintenance was on.
    pub maintenance: bool,
}

/// A view was installed.
#[derive(Clone, Copy, Debug)]
pub struct Installed {
    /// When it was seen.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// Its epoch.
    pub epoch: u64,
}

/// A machine activated a cluster file.
#[derive(Clone, Copy, Debug)]
pub struct Adopted {
    /// When it did.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// The file's hash.
    pub hash: u64,
}

/// A time during which a group did not serve the client.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    /// The group.
    pub group: usize,
    /// The last answer before it.
    pub from: At,
    /// The next answer.
    pub until: At,
}

/// A time in which a machine had a group's VIP bound, or ran the agent. The agent has the number
/// after the groups.
#[derive(Clone, Copy, Debug)]
pub struct Tenure {
    /// The group.
    pub group: usize,
    /// The machine.
    pub machine: usize,
    /// When the group's first member started.
    pub started: At,
    /// When it began.
    pub from: At,
    /// When it ended. `None` if it goes on.
    pub until: Option<At>,
}

/// The end of an incarnation.
#[derive(Clone, Debug)]
pub struct End {
    /// When it ended.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// The reason.
    pub why: String,
}

/// A request to a node.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The machine.
    pub machine: usize,
    /// The order.
    pub wish: Wish,
    /// Whether the node accepted it. `None` until it answers.
    pub agreed: Option<bool>,
}

impl Facts {
    pub(crate) fn bound(&mut self, now: At, machine: usize, group: usize) {
        self.interrupted.remove(&group);
        let started = self.starting.remove(&(group, machine)).unwrap_or(now);
        self.tenures.push(Tenure { group, machine, started, from: now, until: None });
    }

    pub(crate) fn logged(&mut self, now: At, kind: EventKind) {
        self.alarms
            .extend(matches!(kind, EventKind::NodeDead | EventKind::PathDown).then_some(now));
    }

    /// Whether the router had a machine's route to a VIP at a time.
    pub(crate) fn has_route(&self, machine: usize, vip: usize, at: At) -> bool {
        let last = self
            .routes
            .iter()
            .rfind(|change| (change.machine, change.vip) == (machine, vip) && change.at <= at);
        last.is_some_and(|change| change.is_present)
    }

    pub(crate) fn removed(&mut self, now: At, machine: usize, group: usize) {
        self.close(now, machine, |of| of == group);
    }

    fn close(&mut self, now: At, machine: usize, which: impl Fn(usize) -> bool) {
        let tenures = self.tenures.iter_mut();
        for tenure in tenures.filter(|tenure| tenure.until.is_none()) {
            if tenure.machine == machine && which(tenure.group) {
                tenure.until = Some(now);
            }
        }
    }

    pub(crate) fn life_ends(&mut self, now: At, machine: usize, why: &str) {
        self.close(now, machine, |_| true);
        self.interrupted.retain(|_, holder| *holder != machine);
        self.ends.push(End { at: now, machine, why: why.to_owned() });
    }

    pub(crate) fn wrote(&mut self, now: At) {
        let last = self.wrote.replace(now).unwrap_or(now);
        self.frozen = self.frozen.max(now - last);
        if now - last > NOTICED {
            self.write_gaps.push(last..now);
        }
    }

    pub(crate) fn answered(&mut self, now: At, group: usize) {
        if self.last_served.len() <= group {
            self.last_served.resize(group + 1, None);
        }
        let last = self.last_served[group].replace(now);
        if let Some(from) = last.filter(|last| now - *last > NOTICED) {
            let until = now;
            self.outages.push(Outage { group, from, until });
        }
    }

    pub(crate) fn viewed(&mut self, at: At, machine: usize, epoch: u64) {
        let mut latest = self.views.iter().rev();
        let latest = latest.find(|view| view.machine == machine);
        if latest.is_none_or(|view| view.epoch != epoch) {
            self.views.push(Installed { at, machine, epoch });
        }
    }

    pub(crate) fn asked(&mut self, machine: usize, wish: Wish) -> Token {
        self.requests.push(Asked { machine, wish, agreed: None });
        Token(u32::try_from(self.requests.len()).unwrap_or(u32::MAX))
    }

    pub(crate) fn replied(&mut self, token: Token, reply: &Reply) -> Option<Wish> {
        self.settle(token, !matches!(reply, Reply::Refused(_)))
    }

    pub(crate) fn settle(&mut self, token: Token, agreed: bool) -> Option<Wish> {
        let at = usize::try_from(token.0).ok()?.checked_sub(1)?;
        let asked = self.requests.get_mut(at)?;
        if asked.agreed.is_some() {
            return None;
        }
        asked.agreed = Some(agreed);
        Some(asked.wish)
    }

    pub(crate) fn adopted(&mut self, at: At, machine: usize, hash: u64) {
        self.adopted.push(Adopted { at, machine, hash });
    }

    pub(crate) fn tidy_due(&mut self, now: At) -> bool {
        let due = now.saturating_sub(self.tidied) >= TIDY;
        if due {
            self.tidied = now;
        }
        due
    }

    /// A group's tenures in the order of their beginnings.
    pub fn of(&self, group: usize) -> impl Iterator<Item = &Tenure> {
        let tenures = self.tenures.iter();
        tenures.filter(move |tenure| tenure.group == group)
    }

    /// How often a group's VIP moved to another machine.
    #[must_use]
    pub fn moves(&self, group: usize) -> usize {
        let tenures: Vec<_> = self.of(group).collect();
        let pairs = tenures.windows(2);
        pairs.filter(|pair| pair[0].machine != pair[1].machine).count()
    }

    /// A group's tenures that began within this time.
    pub fn begun(&self, group: usize, from: At, until: At) -> impl Iterator<Item = &Tenure> {
        let tenures = self.of(group);
        tenures.filter(move |tenure| (from..until).contains(&tenure.from))
    }

    /// The machine with a group's VIP at a time. Of several, the one that began first.
    #[must_use]
    pub fn holder(&self, group: usize, at: At) -> Option<usize> {
        self.holders(group, at).next()
    }

    /// All machines with a group's VIP at a time.
    pub fn holders(&self, group: usize, at: At) -> impl Iterator<Item = usize> {
        let had = move |tenure: &&Tenure| {
            tenure.from <= at && tenure.until.is_none_or(|until| until > at)
        };
        self.of(group).filter(had).map(|tenure| tenure.machine)
    }

    /// The longest outage that overlaps this time.
    #[must_use]
    pub fn longest_outage(&self, group: usize, from: At, until: At) -> Duration {
        let outages = self.outages.iter().filter(|outage| outage.group == group);
        let within = outages.filter(|outage| outage.until > from && outage.from < until);
        let lasted = within.map(|outage| outage.until - outage.from);
        lasted.max().unwrap_or_default()
    }
}
