//! Promise 3: no takeover begins before the old holder confirmed its stop, was confirmed restarted
//! or fenced, or was silent for its own W.
//!
//! Owns, by group and machine, how its last tenure ended. A stop is confirmed when the kernel has
//! removed the address.
//!
//! A takeover begins when the group's first resource starts. An old holder that is heard again
//! after that has lost the group, and promise 1 covers its silence. Promise 1 also covers an old
//! holder that was left out of the view because others do not hear it: W then counts from the last
//! grant, and the taker may hear the old holder all the time.

use core::time::Duration;

use crate::check::Finding;
use crate::check::bounds::Bounds;
use crate::check::hearing::HeartbeatTracker;
use crate::clock::At;
use crate::machine::Machine;
use crate::plan::{Machine as Name, MachineSet, Plan};
use crate::story::VipName;

/// The clock of a node is read slightly before its helper binds an address.
const ROUNDING: Duration = Duration::from_micros(10);

/// The state of a machine's newest tenure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tenure {
    /// No tenure, or its address was removed.
    None,
    /// It holds the group in this incarnation, or held it when the incarnation ended.
    Unconfirmed(u32),
}

#[derive(Debug)]
pub(crate) struct TakeoverChecker {
    bounds: Vec<Bounds>,
    /// Number of nodes in the file. Second machines with the same identity are not checked.
    nodes: usize,
    /// By group and machine.
    tenure: Vec<Vec<Tenure>>,
    /// By group and machine: whether its newest start was a takeover without a fault.
    rightful: Vec<Vec<bool>>,
    /// By group and machine: when it last bound the address.
    bound_at: Vec<Vec<At>>,
    /// Both sides of a split may serve.
    may_split: bool,
}

impl TakeoverChecker {
    pub(crate) fn new(plan: &Plan, bounds: Vec<Bounds>) -> TakeoverChecker {
        let groups = plan.cluster.group_count();
        let machines = plan.machines.len();
        TakeoverChecker {
            bounds,
            nodes: plan.cluster.nodes,
            tenure: vec![vec![Tenure::None; machines]; groups],
            rightful: vec![vec![false; machines]; groups],
            bound_at: vec![vec![At::ZERO; machines]; groups],
            may_split: !plan.cluster.policy.is_exclusive(),
        }
    }

    pub(crate) fn handle_boot(&mut self, id: usize) {
        for rightful in &mut self.rightful {
            rightful[id] = false;
        }
    }

    /// Leaves the tenures of a machine that goes down unconfirmed.
    pub(crate) fn handle_shutdown(&mut self, id: usize, machines: &[Machine]) {
        // The address may have been bound without the others ever hearing that this ended.
        let machine = &machines[id];
        for (tenure, bound) in self.tenure.iter_mut().zip(&machine.kernel.held) {
            if *bound {
                tenure[id] = Tenure::Unconfirmed(machine.incarnation);
            }
        }
    }

    pub(crate) fn handle_fenced(&mut self, id: usize) {
        for tenure in &mut self.tenure {
            tenure[id] = Tenure::None;
        }
    }

    pub(crate) fn handle_vip_removed(&mut self, id: usize, group: usize) {
        self.tenure[group][id] = Tenure::None;
    }

    /// Notes whether a machine that starts a group has waited long enough.
    pub(crate) fn handle_group_start(
        &mut self,
        now: At,
        id: usize,
        group: usize,
        observations: &Observations<'_>,
    ) {
        self.rightful[group][id] = self.check_wait(now, id, group, observations).is_none();
    }

    /// Records a new tenure, and checks its wait unless that was long enough at the group's start.
    pub(crate) fn handle_vip_bound(
        &mut self,
        now: At,
        id: usize,
        group: usize,
        observations: &Observations<'_>,
    ) -> Finding {
        self.tenure[group][id] = Tenure::Unconfirmed(observations.machines[id].incarnation);
        self.bound_at[group][id] = now;
        if core::mem::take(&mut self.rightful[group][id]) {
            return None;
        }
        self.check_wait(now, id, group, observations)
    }

    /// Checks that each earlier holder has restarted, or has been silent for its W.
    fn check_wait(
        &self,
        now: At,
        id: usize,
        group: usize,
        observations: &Observations<'_>,
    ) -> Finding {
        // As for promise 1: the survivors' lease does not end, so no wait would help a node that
        // was declared dead and loses them again. See "What cannot be promised" in split-brain.md.
        if observations.declared_dead.has(id) {
            return None;
        }
        let me = &observations.machines[id];
        let others = (0..observations.machines.len()).filter(|other| *other != id);
        for other in others.filter(|other| !observations.declared_dead.has(*other)) {
            let Tenure::Unconfirmed(incarnation) = self.tenure[group][other] else {
                continue;
            };
            let heard = observations.hearing.last_heartbeat(id, other);
            if heard.is_some_and(|(newest, _)| newest > incarnation) {
                // Confirmed restarted.
                continue;
            }
            // A grant of an earlier incarnation is older than this kernel's boot.
            let since = heard.map_or(Duration::ZERO, |(_, local)| local);
            // The old holder's own bound counts, whatever the taker's file says.
            let wait = self.bounds[other].wait_of(group);
            let silent = me.clock.local(now).saturating_sub(since)
                + observations.hearing.queue_delay(id, other);
            let is_unheard_of = self.may_split && self.bound_at[group][other] + silent > now;
            if silent + ROUNDING < wait
                && !is_unheard_of
                && !self.is_left_out_of_view(now, id, other, observations)
            {
                let name = Name(id);
                let old = Name(other);
                let vip = VipName(group);
                let text = format!(
                    "{name} binds the {vip} {silent:?} after it heard {old} (its last holder) last; W is {wait:?}"
                );
                return Some(("3", text));
            }
        }
        None
    }

    /// Whether a third node that the taker hears does not hear the old holder, or did not a short
    /// time ago.
    fn is_left_out_of_view(
        &self,
        now: At,
        id: usize,
        old: usize,
        observations: &Observations<'_>,
    ) -> bool {
        let within = self.bounds[old].wait + self.bounds[id].deadtime;
        let thirds = (0..self.nodes).filter(|third| *third != id && *third != old);
        let machines = observations.machines;
        let mut heard = thirds.filter(|third| {
            observations.hearing.connected_since(now, id, *third, machines).is_some()
        });
        heard.any(|third| observations.hearing.were_partitioned(now, old, third, within, machines))
    }
}

/// The facts by which a takeover is judged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observations<'a> {
    pub(crate) machines: &'a [Machine],
    pub(crate) hearing: &'a HeartbeatTracker,
    pub(crate) declared_dead: MachineSet,
}
