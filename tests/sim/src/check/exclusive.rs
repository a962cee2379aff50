//! Promise 1: at most one machine answers for a VIP, or runs anything of a guarded group.
//!
//! Owns the list of exceptions, which is the documentation's list:
//! - The policy does not exclude a second owner (`accept`, or `ping` while both reach the group at
//!   the same time), and the machines have not exchanged fresh heartbeats for deadtime. A takeover
//!   that began then may be finished. The old holder falls silent once it has heard a fresh
//!   heartbeat that names the new one.
//! - One of them was paused, with its clock, and has just continued.
//! - An operator declared one of them dead.
//!
//! A machine that stalled, or whose PID 1 is stuck, is no exception: its gate closes when its lease
//! ends, by a clock that runs on. Only the role of a light group is not checked meanwhile, because
//! no gate demotes an instance.

use core::time::Duration;

use crate::check::Found;
use crate::check::bounds::{Bounds, YIELD};
use crate::check::hearing::Hearing;
use crate::clock::At;
use crate::machine::{Ills, Machine};
use crate::origin::Origin;
use crate::plan::{FOR_GOOD, Machine as Name, Part, Plan, Policy};
use crate::story::Vip;

/// Tolerance for a wake-up, the reading of a clock, and a packet on its way.
const SLACK: Duration = Duration::from_millis(5);

/// Time of a takeover from the decision to a bound VIP, including the start of a service.
const UNDER_WAY: Duration = Duration::from_millis(600);

#[derive(Debug)]
pub(crate) struct Exclusive {
    bounds: Vec<Bounds>,
    policy: Policy,
    /// By machine: when the ping group answered last, and since when it has answered without a gap.
    pinged: Vec<Option<(At, At)>>,
    /// By group and machine: since when the VIP is bound.
    holds: Vec<Vec<Option<At>>>,
    /// By group and machine: since when it has the role.
    promoted: Vec<Vec<Option<At>>>,
    /// Whether a group may have two holders at present.
    several: bool,
    /// By group: whether it promotes an instance.
    promotable: Vec<bool>,
    /// By group, hearer and holder: when the hearer first heard in a fresh heartbeat that this node
    /// holds the group.
    named: Vec<Vec<Vec<Option<At>>>>,
    /// Until when a machine that was paused may still answer.
    grace: Vec<At>,
    /// By machine: those that have booted since its last pause began. It may refuse them as
    /// duplicates.
    missed_boots: Vec<Vec<usize>>,
    /// Until when the cables let all machines reach the ping group.
    all_reach_until: At,
    /// Until when a machine whose PID 1 did not run may still have a role.
    demotes_by: Vec<At>,
    /// By machine whose PID 1 is stuck: when its gates have closed at the latest.
    silent_by: Vec<Option<At>>,
}

impl Exclusive {
    pub(crate) fn new(plan: &Plan, bounds: Vec<Bounds>) -> Exclusive {
        let groups = plan.cluster.group_count();
        let machines = plan.machines.len();
        Exclusive {
            bounds,
            policy: plan.cluster.policy,
            pinged: vec![None; machines],
            holds: vec![vec![None; machines]; groups],
            promoted: vec![vec![None; machines]; groups],
            several: false,
            all_reach_until: FOR_GOOD,
            promotable: (0..groups).map(|group| plan.cluster.promotable(group)).collect(),
            named: vec![vec![vec![None; machines]; machines]; groups],
            grace: vec![Duration::ZERO; machines],
            missed_boots: vec![Vec::new(); machines],
            demotes_by: vec![Duration::ZERO; machines],
            silent_by: vec![None; machines],
        }
    }

    pub(crate) fn life_begins(&mut self, id: usize) {
        self.pinged[id] = None;
        self.silent_by[id] = None;
        self.grace[id] = Duration::ZERO;
        self.missed_boots.iter_mut().for_each(|missed| missed.push(id));
        for (holds, named) in self.holds.iter_mut().zip(&mut self.named) {
            holds[id] = None;
            named[id].fill(None);
        }
        self.count();
    }

    pub(crate) fn bound(&mut self, now: At, id: usize, group: usize) {
        self.holds[group][id] = Some(now);
        for named in &mut self.named[group] {
            named[id] = None;
        }
        self.count();
    }

    pub(crate) fn removed(&mut self, id: usize, group: usize) {
        self.holds[group][id] = None;
        self.count();
    }

    fn count(&mut self) {
        // A guarded group is also checked while its address is not bound.
        let several = |(group, holds): (usize, &Vec<Option<At>>)| {
            self.bounds[0].is_guarded(group)
                || self.promotable[group]
                || holds.iter().flatten().nth(1).is_some()
        };
        self.several = self.holds.iter().enumerate().any(several);
    }

    pub(crate) fn pinged(&mut self, now: At, id: usize) {
        let lease = self.bounds[id].lease;
        let run = self.pinged[id].filter(|(last, _)| now - *last <= lease);
        self.pinged[id] = Some((now, run.map_or(now, |(_, since)| since)));
    }

    /// Records whether the cables let all machines reach the ping group.
    pub(crate) fn cabled(&mut self, now: At, all_reach: bool) {
        self.all_reach_until = if all_reach { FOR_GOOD } else { self.all_reach_until.min(now) };
    }

    /// Gives a machine that was paused a short time to notice. Its clocks stalled, so it trusts
    /// its lease to the end.
    pub(crate) fn ails(&mut self, now: At, id: usize, old: Ills, new: Ills) {
        self.silent_by[id] = new.stuck.then(|| now + self.bounds[id].lease + SLACK);
        if old.still() || old.stuck {
            self.demotes_by[id] = now + self.bounds[id].release + YIELD;
        }
        if new.paused && !old.paused && now > self.grace[id] {
            self.missed_boots[id].clear();
        }
        if old.paused && !new.paused {
            self.grace[id] = now + self.bounds[id].lease + YIELD;
        }
    }

    /// Records a fresh heartbeat that reached PID 1.
    pub(crate) fn heard(&mut self, now: At, id: usize, origin: &Origin) {
        let from = origin.machine;
        let mut knows_all = true;
        for (holds, named) in self.holds.iter().zip(&mut self.named) {
            if holds[from].is_some_and(|since| since <= origin.sent) {
                named[id][from].get_or_insert(now);
            }
            knows_all &= holds[id].is_none()
                || named[id].iter().zip(holds).enumerate().any(|(holder, (at, since))| {
                    at.is_some() && !self.missed_boots[id].contains(&holder) && *since > holds[id]
                });
        }
        if knows_all && self.holds.iter().any(|holds| holds[id].is_some()) {
            self.grace[id] = self.grace[id].min(now + YIELD);
        }
    }

    pub(crate) fn look(
        &mut self,
        now: At,
        machines: &[Machine],
        hearing: &Hearing,
        declared_dead: Part,
    ) -> Found {
        if !self.several {
            return None;
        }
        for group in 0..self.holds.len() {
            for (since, machine) in self.promoted[group].iter_mut().zip(machines) {
                *since = (self.promotable[group] && machine.has_role(group))
                    .then(|| since.unwrap_or(now));
            }
            let guarded = self.bounds[0].is_guarded(group);
            let acts = |id: &usize| {
                if guarded {
                    machines[*id].runs(group, now)
                } else if self.promotable[group]
                    && machines[*id].has_role(group)
                    && now > self.demotes_by[*id]
                {
                    true
                } else {
                    machines[*id].speaks(group, now)
                }
            };
            let holders: Vec<_> = (0..machines.len()).filter(acts).collect();
            for (at, a) in holders.iter().enumerate() {
                for b in &holders[at + 1..] {
                    let excused = |id: usize| {
                        let release = if guarded {
                            self.bounds[id].release_of(group)
                        } else {
                            Duration::ZERO
                        };
                        declared_dead.has(id) || self.excused(now.saturating_sub(release), id)
                    };
                    if excused(*a) || excused(*b) {
                        continue;
                    }
                    let found = self.judge(now, group, (*a, *b), machines, hearing);
                    if found.is_some() {
                        return found;
                    }
                }
            }
        }
        None
    }

    /// Judges two machines that answer for one VIP: whether an exception allows it.
    fn judge(
        &self,
        now: At,
        group: usize,
        (a, b): (usize, usize),
        machines: &[Machine],
        hearing: &Hearing,
    ) -> Found {
        let is_overdue = |id: usize| {
            self.silent_by[id].is_some_and(|by| now > by) && machines[id].speaks(group, now)
        };
        // An instance that cannot be killed keeps its role until its node resets itself.
        let is_unkillable =
            |id: usize| machines[id].ills.unkillable && !machines[id].speaks(group, now);
        let reset =
            [a, b].into_iter().filter(|id| is_unkillable(*id)).map(|id| self.bounds[id].release);
        let reset = reset.max().unwrap_or_default();
        let why = match hearing.together(now, a, b, machines) {
            _ if is_overdue(a) || is_overdue(b) => "and a stuck one has an open gate".to_owned(),
            _ if self.policy.excludes() => "where votes decide".to_owned(),
            None if self.policy == Policy::Accept || self.both_reach(now, a, b) => return None,
            None => "they do not hear each other, and not both reach the ping group".to_owned(),
            Some(since) if now <= self.yields_by(since, group, a, b) + reset => return None,
            Some(since) => format!("and hear each other for {} ms", (now - since).as_millis()),
        };
        let a = Name(a);
        let b = Name(b);
        let vip = Vip(group);
        let role = if self.promotable[group] { " or its role" } else { "" };
        Some(("1", format!("{a} and {b} both have the {vip}{role}, {why}")))
    }

    /// When one of two machines that hear each other again must have fallen silent: soon after it
    /// heard of the newer holder, if that one's takeover began before.
    fn yields_by(&self, since: At, group: usize, a: usize, b: usize) -> At {
        // A role begins before its VIP is bound, and ends after its removal.
        let began = |id: usize| self.holds[group][id].or(self.promoted[group][id]);
        let (older, newer) = if began(a) <= began(b) { (a, b) } else { (b, a) };
        let began_apart = began(newer).is_some_and(|at| at <= since + UNDER_WAY);
        if !began_apart {
            return since + YIELD;
        }
        match self.named[group][older][newer] {
            Some(at) => at.max(since) + YIELD,
            None => since + UNDER_WAY + self.bounds[older].deadtime,
        }
    }

    /// Whether both reach the ping group, or did within the last W: not only one after the other.
    fn both_reach(&self, now: At, a: usize, b: usize) -> bool {
        let recent = |id: usize| {
            let window = self.bounds[a].wait.max(self.bounds[b].wait) + SLACK;
            self.pinged[id].filter(|(last, _)| now - *last <= window)
        };
        match (recent(a), recent(b)) {
            _ if now <= self.all_reach_until + self.bounds[a].wait => true,
            (Some((last_a, since_a)), Some((last_b, since_b))) => {
                since_a <= last_b && since_b <= last_a
            }
            _ => false,
        }
    }

    /// Whether a machine may answer beside another one because it was paused.
    pub(crate) fn excused(&self, now: At, id: usize) -> bool {
        now <= self.grace[id]
    }
}
