//! The results of a run, for judges: tenures, ends of incarnations, outages, answers.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_node::fact::EventKind;
use kodo_node::io::{Reply, Token};

use crate::clock::At;
use crate::plan::OperatorCommand;

/// Interval at which operators check whether something is left to put right.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);
/// A client notices when it gets no answer for this long.
pub const NOTICEABLE_OUTAGE: Duration = Duration::from_millis(350);

/// The results of a run.
#[derive(Debug, Default)]
pub struct RunResults {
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
    pub ends: Vec<IncarnationEnd>,
    /// Times without service for the client, by group, after the first service.
    pub outages: Vec<Outage>,
    /// Operators' commands, and the answers.
    pub requests: Vec<OperatorRequest>,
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
    pub views: Vec<InstalledView>,
    /// Cluster files that machines activated while they ran.
    pub adopted: Vec<AdoptedFile>,
    /// When everything was repaired.
    pub healed: At,
    /// When the healed cluster was found settled.
    pub converged: Option<At>,
    /// The settings that nodes reported as stored, after each request that a disk completed.
    pub kept: Vec<StoredSettings>,
    /// The stated time for this cluster to settle.
    pub bound: Duration,
    /// The longest time between two acknowledged writes to a mirrored volume, and the last of them.
    pub frozen: Duration,
    wrote: Option<At>,
    /// Times of more than [`NOTICEABLE_OUTAGE`] without an acknowledged write to a mirrored volume.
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

/// A node's report that its disk holds all settings.
#[derive(Clone, Debug)]
pub struct StoredSettings {
    /// When it was reported.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// The nodes on standby.
    pub standby: Vec<usize>,
    /// Whether maintenance was on.
    pub maintenance: bool,
}

/// A view that a machine installed.
#[derive(Clone, Copy, Debug)]
pub struct InstalledView {
    /// When it was seen.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// Its epoch.
    pub epoch: u64,
}

/// A cluster file that a machine activated.
#[derive(Clone, Copy, Debug)]
pub struct AdoptedFile {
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
pub struct IncarnationEnd {
    /// When it ended.
    pub at: At,
    /// The machine.
    pub machine: usize,
    /// The reason.
    pub why: String,
}

/// A request to a node.
#[derive(Clone, Debug)]
pub struct OperatorRequest {
    /// The machine.
    pub machine: usize,
    /// The command.
    pub wish: OperatorCommand,
    /// Whether the node accepted it. `None` until it answers.
    pub agreed: Option<bool>,
}

impl RunResults {
    pub(crate) fn begin_tenure(&mut self, now: At, machine: usize, group: usize) {
        self.interrupted.remove(&group);
        let started = self.starting.remove(&(group, machine)).unwrap_or(now);
        self.tenures.push(Tenure { group, machine, started, from: now, until: None });
    }

    /// Records the time of an event if it is an alarm.
    pub(crate) fn record_log_event(&mut self, now: At, kind: EventKind) {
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

    pub(crate) fn end_tenure(&mut self, now: At, machine: usize, group: usize) {
        self.end_tenures(now, machine, |of| of == group);
    }

    /// Ends a machine's open tenures of the groups that `which` accepts.
    fn end_tenures(&mut self, now: At, machine: usize, which: impl Fn(usize) -> bool) {
        let tenures = self.tenures.iter_mut();
        for tenure in tenures.filter(|tenure| tenure.until.is_none()) {
            if tenure.machine == machine && which(tenure.group) {
                tenure.until = Some(now);
            }
        }
    }

    pub(crate) fn record_shutdown(&mut self, now: At, machine: usize, why: &str) {
        self.end_tenures(now, machine, |_| true);
        self.interrupted.retain(|_, holder| *holder != machine);
        self.ends.push(IncarnationEnd { at: now, machine, why: why.to_owned() });
    }

    /// Records an acknowledged write to the mirrored volume, and the gap before it.
    pub(crate) fn record_write(&mut self, now: At) {
        let last = self.wrote.replace(now).unwrap_or(now);
        self.frozen = self.frozen.max(now - last);
        if now - last > NOTICEABLE_OUTAGE {
            self.write_gaps.push(last..now);
        }
    }

    /// Records that a group has answered the client, and the outage before that.
    pub(crate) fn record_client_answer(&mut self, now: At, group: usize) {
        if self.last_served.len() <= group {
            self.last_served.resize(group + 1, None);
        }
        let last = self.last_served[group].replace(now);
        if let Some(from) = last.filter(|last| now - *last > NOTICEABLE_OUTAGE) {
            let until = now;
            self.outages.push(Outage { group, from, until });
        }
    }

    /// Records a machine's view, unless it is the same as before.
    pub(crate) fn record_view(&mut self, at: At, machine: usize, epoch: u64) {
        let mut latest = self.views.iter().rev();
        let latest = latest.find(|view| view.machine == machine);
        if latest.is_none_or(|view| view.epoch != epoch) {
            self.views.push(InstalledView { at, machine, epoch });
        }
    }

    /// Records an operator's command. Returns the token for its reply.
    pub(crate) fn record_request(&mut self, machine: usize, wish: OperatorCommand) -> Token {
        self.requests.push(OperatorRequest { machine, wish, agreed: None });
        Token(u32::try_from(self.requests.len()).unwrap_or(u32::MAX))
    }

    pub(crate) fn record_reply(&mut self, token: Token, reply: &Reply) -> Option<OperatorCommand> {
        self.record_verdict(token, !matches!(reply, Reply::Refused(_)))
    }

    /// Records whether a command was accepted, and returns it. `None` if the token is unknown, or
    /// was answered before.
    pub(crate) fn record_verdict(&mut self, token: Token, agreed: bool) -> Option<OperatorCommand> {
        let at = usize::try_from(token.0).ok()?.checked_sub(1)?;
        let asked = self.requests.get_mut(at)?;
        if asked.agreed.is_some() {
            return None;
        }
        asked.agreed = Some(agreed);
        Some(asked.wish)
    }

    pub(crate) fn record_adoption(&mut self, at: At, machine: usize, hash: u64) {
        self.adopted.push(AdoptedFile { at, machine, hash });
    }

    /// Whether the operators' next cleanup is due. If so, restarts its interval.
    pub(crate) fn take_cleanup_turn(&mut self, now: At) -> bool {
        let due = now.saturating_sub(self.tidied) >= CLEANUP_INTERVAL;
        if due {
            self.tidied = now;
        }
        due
    }

    /// A group's tenures in the order of their beginnings.
    pub fn tenures_of(&self, group: usize) -> impl Iterator<Item = &Tenure> {
        let tenures = self.tenures.iter();
        tenures.filter(move |tenure| tenure.group == group)
    }

    /// How often a group's VIP moved to another machine.
    #[must_use]
    pub fn move_count(&self, group: usize) -> usize {
        let tenures: Vec<_> = self.tenures_of(group).collect();
        let pairs = tenures.windows(2);
        pairs.filter(|pair| pair[0].machine != pair[1].machine).count()
    }

    /// A group's tenures that began within this time.
    pub fn tenures_begun(
        &self,
        group: usize,
        from: At,
        until: At,
    ) -> impl Iterator<Item = &Tenure> {
        let tenures = self.tenures_of(group);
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
        self.tenures_of(group).filter(had).map(|tenure| tenure.machine)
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
