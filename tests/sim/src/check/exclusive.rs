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

use crate::check::Finding;
use crate::check::bounds::{Bounds, YIELD};
use crate::check::hearing::HeartbeatTracker;
use crate::clock::At;
use crate::machine::{Machine, MachineFaults};
use crate::origin::Origin;
use crate::plan::{FOREVER, Machine as Name, MachineSet, Plan, Policy};
use crate::story::VipName;

/// Tolerance for a wake-up, the reading of a clock, and a packet on its way.
const SLACK: Duration = Duration::from_millis(5);

/// Time of a takeover from the decision to a bound VIP, including the start of a service.
const TAKEOVER_TIME: Duration = Duration::from_millis(600);

#[derive(Debug)]
pub(crate) struct OwnerChecker {
    bounds: Vec<Bounds>,
    policy: Policy,
    /// By machine: when the ping group answered last, and since when it has answered without a gap.
    pinged: Vec<Option<(At, At)>>,
    /// By group and machine: since when the VIP is bound.
    holds: Vec<Vec<Option<At>>>,
    /// By group and machine: since when it has the role.
    promoted: Vec<Vec<Option<At>>>,
    /// Whether a group may have two holders at present.
    needs_check: bool,
    /// By group: whether it promotes an instance.
    promotable: Vec<bool>,
    /// By group, hearer and holder: when the hearer first heard in a fresh heartbeat that this node
    /// holds the group.
    named: Vec<Vec<Vec<Option<At>>>>,
    /// Until when a machine that was paused may still answer.
    excused_until: Vec<At>,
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

impl OwnerChecker {
    pub(crate) fn new(plan: &Plan, bounds: Vec<Bounds>) -> OwnerChecker {
        let groups = plan.cluster.group_count();
        let machines = plan.machines.len();
        OwnerChecker {
            bounds,
            policy: plan.cluster.policy,
            pinged: vec![None; machines],
            holds: vec![vec![None; machines]; groups],
            promoted: vec![vec![None; machines]; groups],
            needs_check: false,
            all_reach_until: FOREVER,
            promotable: (0..groups).map(|group| plan.cluster.promotable(group)).collect(),
            named: vec![vec![vec![None; machines]; machines]; groups],
            excused_until: vec![Duration::ZERO; machines],
            missed_boots: vec![Vec::new(); machines],
            demotes_by: vec![Duration::ZERO; machines],
            silent_by: vec![None; machines],
        }
    }

    pub(crate) fn handle_boot(&mut self, id: usize) {
        self.pinged[id] = None;
        self.silent_by[id] = None;
        self.excused_until[id] = Duration::ZERO;
        self.missed_boots.iter_mut().for_each(|missed| missed.push(id));
        for (holds, named) in self.holds.iter_mut().zip(&mut self.named) {
            holds[id] = None;
            named[id].fill(None);
        }
        self.update_needs_check();
    }

    /// Records a new holder, of which no heartbeat has told the other machines yet.
    pub(crate) fn handle_vip_bound(&mut self, now: At, id: usize, group: usize) {
        self.holds[group][id] = Some(now);
        for named in &mut self.named[group] {
            named[id] = None;
        }
        self.update_needs_check();
    }

    pub(crate) fn handle_vip_removed(&mut self, id: usize, group: usize) {
        self.holds[group][id] = None;
        self.update_needs_check();
    }

    /// Notes whether any group may have two owners at present.
    fn update_needs_check(&mut self) {
        // A guarded group is also checked while its address is not bound.
        let needs_check = |(group, holds): (usize, &Vec<Option<At>>)| {
            self.bounds[0].is_guarded(group)
                || self.promotable[group]
                || holds.iter().flatten().nth(1).is_some()
        };
        self.needs_check = self.holds.iter().enumerate().any(needs_check);
    }

    /// Records an answer of the ping group. A gap of more than a lease begins a new series.
    pub(crate) fn handle_ping_reply(&mut self, now: At, id: usize) {
        let lease = self.bounds[id].lease;
        let run = self.pinged[id].filter(|(last, _)| now - *last <= lease);
        self.pinged[id] = Some((now, run.map_or(now, |(_, since)| since)));
    }

    /// Records whether the cables let all machines reach the ping group.
    pub(crate) fn set_all_reach_ping_group(&mut self, now: At, all_reach: bool) {
        self.all_reach_until = if all_reach { FOREVER } else { self.all_reach_until.min(now) };
    }

    /// Gives a machine that was paused a short time to notice. Its clocks stopped, so it trusts
    /// its lease to the end.
    pub(crate) fn handle_fault_change(
        &mut self,
        now: At,
        id: usize,
        old: MachineFaults,
        new: MachineFaults,
    ) {
        self.silent_by[id] = new.stuck.then(|| now + self.bounds[id].lease + SLACK);
        if old.is_halted() || old.stuck {
            self.demotes_by[id] = now + self.bounds[id].release + YIELD;
        }
        if new.paused && !old.paused && now > self.excused_until[id] {
            self.missed_boots[id].clear();
        }
        if old.paused && !new.paused {
            self.excused_until[id] = now + self.bounds[id].lease + YIELD;
        }
    }

    /// Records a fresh heartbeat that reached PID 1.
    pub(crate) fn handle_heartbeat(&mut self, now: At, id: usize, origin: &Origin) {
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
            self.excused_until[id] = self.excused_until[id].min(now + YIELD);
        }
    }

    /// Checks each pair of machines that are active for the same group.
    pub(crate) fn check(
        &mut self,
        now: At,
        machines: &[Machine],
        hearing: &HeartbeatTracker,
        declared_dead: MachineSet,
    ) -> Finding {
        if !self.needs_check {
            return None;
        }
        for group in 0..self.holds.len() {
            for (since, machine) in self.promoted[group].iter_mut().zip(machines) {
                *since = (self.promotable[group] && machine.has_role(group))
                    .then(|| since.unwrap_or(now));
            }
            let guarded = self.bounds[0].is_guarded(group);
            let is_active = |id: &usize| {
                if guarded {
                    machines[*id].runs_guarded_resource(group, now)
                } else if self.promotable[group]
                    && machines[*id].has_role(group)
                    && now > self.demotes_by[*id]
                {
                    true
                } else {
                    machines[*id].answers_for_vip(group, now)
                }
            };
            let holders: Vec<_> = (0..machines.len()).filter(is_active).collect();
            for (at, a) in holders.iter().enumerate() {
                for b in &holders[at + 1..] {
                    let excused = |id: usize| {
                        let release = if guarded {
                            self.bounds[id].release_of(group)
                        } else {
                            Duration::ZERO
                        };
                        declared_dead.has(id) || self.is_excused(now.saturating_sub(release), id)
                    };
                    if excused(*a) || excused(*b) {
                        continue;
                    }
                    let found = self.check_pair(now, group, (*a, *b), machines, hearing);
                    if found.is_some() {
                        return found;
                    }
                }
            }
        }
        None
    }

    /// Judges two machines that answer for one VIP: whether an exception allows it.
    fn check_pair(
        &self,
        now: At,
        group: usize,
        (a, b): (usize, usize),
        machines: &[Machine],
        hearing: &HeartbeatTracker,
    ) -> Finding {
        let is_overdue = |id: usize| {
            self.silent_by[id].is_some_and(|by| now > by)
                && machines[id].answers_for_vip(group, now)
        };
        // An instance that cannot be killed keeps its role until its node resets itself.
        let is_unkillable =
            |id: usize| machines[id].faults.unkillable && !machines[id].answers_for_vip(group, now);
        let reset =
            [a, b].into_iter().filter(|id| is_unkillable(*id)).map(|id| self.bounds[id].release);
        let reset = reset.max().unwrap_or_default();
        let why = match hearing.connected_since(now, a, b, machines) {
            _ if is_overdue(a) || is_overdue(b) => "and a stuck one has an open gate".to_owned(),
            _ if self.policy.is_exclusive() => "where votes decide".to_owned(),
            None if self.policy == Policy::Accept || self.both_reach_ping_group(now, a, b) => {
                return None;
            }
            None => "they do not hear each other, and not both reach the ping group".to_owned(),
            Some(since) if now <= self.yield_deadline(since, group, a, b) + reset => return None,
            Some(since) => format!("and hear each other for {} ms", (now - since).as_millis()),
        };
        let a = Name(a);
        let b = Name(b);
        let vip = VipName(group);
        let role = if self.promotable[group] { " or its role" } else { "" };
        Some(("1", format!("{a} and {b} both have the {vip}{role}, {why}")))
    }

    /// When one of two machines that hear each other again must have fallen silent: soon after it
    /// heard of the newer holder, if that one's takeover began before.
    fn yield_deadline(&self, since: At, group: usize, a: usize, b: usize) -> At {
        // A role begins before its VIP is bound, and ends after its removal.
        let began = |id: usize| self.holds[group][id].or(self.promoted[group][id]);
        let (older, newer) = if began(a) <= began(b) { (a, b) } else { (b, a) };
        let began_apart = began(newer).is_some_and(|at| at <= since + TAKEOVER_TIME);
        if !began_apart {
            return since + YIELD;
        }
        match self.named[group][older][newer] {
            Some(at) => at.max(since) + YIELD,
            None => since + TAKEOVER_TIME + self.bounds[older].deadtime,
        }
    }

    /// Whether both reach the ping group, or did within the last W: not only one after the other.
    fn both_reach_ping_group(&self, now: At, a: usize, b: usize) -> bool {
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
    pub(crate) fn is_excused(&self, now: At, id: usize) -> bool {
        now <= self.excused_until[id]
    }
}
