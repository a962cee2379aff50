//! The privileged helpers of a machine, and its service processes.
//!
//! Owns the steps between a request and its answer: one queue for addresses and one for processes,
//! each in order, each with its own faults.

use core::time::Duration;

use kodo_engine::surface::ActionReason;
use kodo_node::io::{ActError, Action, Exit, ServiceId, Token, VipIndex};

use crate::kernel::Process;
use crate::queue::MachineEvent;
use crate::story::GroupSuffix;
use crate::world::World;

const ENOENT: i32 = 2;
const EADDRNOTAVAIL: i32 = 99;

const fn us(us: u64) -> Duration {
    Duration::from_micros(us)
}

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The group of a service. Each group has one service, in the same order; the agent comes last.
pub(crate) fn group_of(service: ServiceId) -> usize {
    usize::from(service.0)
}

impl World {
    /// Queues an action of PID 1 for its helper, and records the start of a group.
    pub(crate) fn handle_action(&mut self, id: usize, token: Token, action: Action) {
        let now = self.now();
        self.story.log_machine(now, id, format_args!("{action:?}"));
        if let Action::Spawn(service, reason) | Action::Promote(service, reason) = action
            && reason != ActionReason::Recover
            && group_of(service) < self.plan.cluster.group_count()
        {
            let group = group_of(service);
            let promotion = matches!(action, Action::Promote(..));
            let is_first = group > 0 || !self.plan.cluster.volume;
            if is_first && promotion == self.plan.cluster.promotable(group) {
                self.record_group_start(id, group);
            }
        }
        // A group that resumes starts nothing else.
        if let Action::Bind(vip, _) = action
            && let group = usize::from(vip.0)
            && group < self.plan.cluster.group_count()
            && !self.facts.starting.contains_key(&(group, id))
        {
            self.record_group_start(id, group);
        }
        if matches!(action, Action::Mount(..)) {
            self.record_group_start(id, 0);
        }
        let machine = &mut self.machines[id];
        match action {
            Action::Flush(_) => {
                let wait = machine.rng.time(ms(1), ms(1000));
                self.schedule_event(id, wait, MachineEvent::Done(token, Ok(())));
            }
            Action::Drain(_) | Action::DrainVip(_) => {
                // With a long request, there is no answer.
                if !(self.deploy.is_some() && machine.rng.chance(200)) {
                    self.schedule_event(id, ms(20), MachineEvent::Done(token, Ok(())));
                }
            }
            Action::Bind(..) | Action::Rebind(..) | Action::Unbind(_) => {
                machine.kernel.net.push_back((token, action));
                if machine.kernel.net.len() == 1 {
                    self.schedule_net_helper(id);
                }
            }
            Action::Mount(..) | Action::Unmount(_) => self.run_volume_helper(id, token, &action),
            Action::Spawn(..)
            | Action::Terminate(_)
            | Action::Kill(_)
            | Action::Promote(..)
            | Action::Demote(_) => {
                if matches!(action, Action::Demote(_)) {
                    machine.demoted_at = Some(now);
                }
                // One after the other: requests never overtake each other.
                let taken = machine.helper_free.max(now) + machine.rng.time(us(200), ms(3));
                machine.helper_free = taken;
                self.schedule_event(id, taken - now, MachineEvent::RunServiceHelper(token, action));
            }
        }
    }

    fn record_group_start(&mut self, id: usize, group: usize) {
        self.checks.handle_group_start(self.now(), id, group, &self.machines);
        self.facts.starters.insert(group, id);
        self.facts.starting.insert((group, id), self.now());
        self.facts.interrupted.remove(&group);
    }

    /// Schedules the net helper's next request.
    fn schedule_net_helper(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        let wait = machine.rng.time(us(80), us(900)) + machine.faults.slow_net;
        self.schedule_event(id, wait, MachineEvent::RunNetHelper);
    }

    /// The net helper performs its oldest request.
    pub(crate) fn run_net_helper(&mut self, id: usize) {
        let now = self.now();
        let machine = &mut self.machines[id];
        if machine.faults.dead_net {
            return;
        }
        let Some((token, action)) = machine.kernel.net.pop_front() else {
            return;
        };
        machine.net_acted = now;
        if let Action::Bind(VipIndex(0), selection) | Action::Rebind(VipIndex(0), selection) =
            action
        {
            self.facts.addresses = selection.of(&[(); 8]).count();
        }
        let (bind, vip) = match action {
            Action::Bind(vip, _) | Action::Rebind(vip, _) => (true, vip),
            Action::Unbind(vip) => (false, vip),
            _ => unreachable!("the service helper's"),
        };
        let group = usize::from(vip.0);
        let refused = bind && machine.faults.refused_net;
        let result = if refused { Err(ActError::Errno(EADDRNOTAVAIL)) } else { Ok(()) };
        if let Some(group) = group.checked_sub(self.plan.cluster.group_count()) {
            machine.kernel.inside[group] = bind && !refused;
            if machine.kernel.inside[group] {
                self.facts.inside.push((now, id, group));
            }
            self.check_second_lan(vip);
        } else if !refused && machine.kernel.bound[group] != bind {
            machine.kernel.bound[group] = bind;
            self.set_tenure(id, group, bind);
        }
        let machine = &mut self.machines[id];
        let wait = machine.rng.time(us(10), us(150));
        let more = !machine.kernel.net.is_empty();
        self.schedule_event(id, wait, MachineEvent::Done(token, result));
        if more {
            self.schedule_net_helper(id);
        }
    }

    /// Checks that at most one machine answers for a VIP on the second LAN. The scenarios with such
    /// a LAN decide by quorum.
    pub(crate) fn check_second_lan(&mut self, vip: VipIndex) {
        let Some(group) = usize::from(vip.0).checked_sub(self.plan.cluster.group_count()) else {
            return;
        };
        if self.plan.cluster.router.is_some() {
            return;
        }
        let now = self.now();
        let running = self
            .machines
            .iter()
            .filter(|machine| machine.node.is_some() && !machine.faults.is_halted());
        if running
            .filter(|machine| machine.kernel.answers_on_second_lan(group, machine.clock.local(now)))
            .count()
            > 1
        {
            self.checks.record_violation(
                "1",
                now,
                "two machines answer for a VIP on the second LAN",
            );
        }
    }

    /// The service helper performs a request.
    pub(crate) fn run_service_helper(&mut self, id: usize, token: Token, action: &Action) {
        let now = self.now();
        let group = match action {
            Action::Spawn(service, _)
            | Action::Terminate(service)
            | Action::Kill(service)
            | Action::Promote(service, _)
            | Action::Demote(service) => group_of(*service),
            _ => unreachable!("another helper's"),
        };
        let promotable = self.plan.cluster.promotable(group);
        let machine = &mut self.machines[id];
        let service = &mut machine.kernel.services[group];
        let generation = service.process.map(|process| process.generation);
        let wait = machine.rng.time(us(10), us(200));
        match (action, generation) {
            (Action::Spawn(..), Some(_)) => {
                self.checks.record_violation("1", now, "the service is run twice on one machine");
            }
            (Action::Spawn(..), None) if machine.faults.no_exec => {
                self.schedule_event(
                    id,
                    wait,
                    MachineEvent::Done(token, Err(ActError::Errno(ENOENT))),
                );
            }
            (Action::Spawn(..), None) => {
                service.generation += 1;
                service.process = Some(Process {
                    generation: service.generation,
                    ready: now + machine.plan.startup,
                    promoted: !promotable,
                });
                if group >= self.plan.cluster.group_count() {
                    self.facts.begin_tenure(now, id, group);
                }
                self.schedule_event(id, wait, MachineEvent::Done(token, Ok(())));
                if group == 0 {
                    self.load_version(id);
                }
            }
            (Action::Terminate(_) | Action::Promote(..) | Action::Demote(_), None) => {
                self.schedule_event(id, wait, MachineEvent::Done(token, Err(ActError::Absent)));
            }
            (Action::Terminate(_), Some(generation)) => {
                let survives_term = machine.faults.ignores_term || machine.faults.unkillable;
                let ends = machine.rng.time(ms(2), ms(60));
                self.schedule_event(id, wait, MachineEvent::Done(token, Ok(())));
                if !survives_term {
                    self.schedule_event(
                        id,
                        ends,
                        MachineEvent::Exits(group, generation, Exit::Code(0)),
                    );
                }
            }
            (Action::Kill(_), Some(_)) if machine.faults.unkillable => {
                service.kills.push(token);
            }
            (Action::Promote(..) | Action::Demote(_), Some(_)) if service.hook.is_some() => {
                self.checks.record_violation("1", now, "two hooks run at once on one machine");
            }
            (Action::Promote(..) | Action::Demote(_), Some(_)) => {
                // The worst case: the instance is promoted when the hook begins, and demoted only
                // when its hook ends.
                let promoted = matches!(action, Action::Promote(..));
                let hangs = machine.faults.hook_hangs;
                let ends = machine.rng.time(ms(1), ms(40));
                service.hook = Some(token);
                if let Some(process) = &mut service.process {
                    process.promoted |= promoted;
                }
                if !hangs {
                    self.schedule_event(id, ends, MachineEvent::HookEnds(group, token, promoted));
                }
            }
            (Action::Kill(_), generation) => {
                if let Some(hook) = service.hook.take() {
                    let killed = Err(ActError::Ended(Exit::Signal(9)));
                    self.schedule_event(id, wait, MachineEvent::Done(hook, killed));
                }
                if let Some(generation) = generation {
                    self.schedule_event(
                        id,
                        wait,
                        MachineEvent::Exits(group, generation, Exit::Signal(9)),
                    );
                }
                self.schedule_event(id, wait + us(50), MachineEvent::Done(token, Ok(())));
            }
            _ => unreachable!("another helper's"),
        }
    }

    /// Ends a hook, unless it was killed meanwhile.
    pub(crate) fn end_hook(&mut self, id: usize, group: usize, token: Token, promoted: bool) {
        let now = self.now();
        let service = &mut self.machines[id].kernel.services[group];
        if service.hook != Some(token) {
            return;
        }
        service.hook = None;
        let result = match &mut service.process {
            Some(process) => {
                process.promoted = promoted;
                Ok(())
            }
            None => Err(ActError::Ended(Exit::Code(1))),
        };
        let role = if promoted { "promoted" } else { "demoted" };
        let number = GroupSuffix(group);
        self.story.log_machine(now, id, format_args!("service{number} {role}"));
        self.deliver_to_pid1(id, MachineEvent::Done(token, result));
    }

    /// Ends a service's process and reports that to PID 1, unless it has been replaced.
    pub(crate) fn end_process(&mut self, id: usize, group: usize, generation: u32, exit: Exit) {
        let service = &mut self.machines[id].kernel.services[group];
        if service.process.is_some_and(|process| process.generation == generation) {
            service.process = None;
            let now = self.now();
            if group >= self.plan.cluster.group_count() {
                self.facts.end_tenure(now, id, group);
            }
            let number = GroupSuffix(group);
            self.story.log_machine(now, id, format_args!("service{number} {exit}"));
            self.deliver_to_pid1(id, MachineEvent::Exited(group, exit));
        }
    }

    /// Kills the processes that could not be killed before.
    pub(crate) fn finish_pending_kills(&mut self, id: usize) {
        for group in 0..self.machines[id].kernel.services.len() {
            let service = &mut self.machines[id].kernel.services[group];
            let kills = core::mem::take(&mut service.kills);
            service.hook.take_if(|_| !kills.is_empty());
            let generation = service.process.map(|process| process.generation);
            if let (Some(generation), false) = (generation, kills.is_empty()) {
                let exits = MachineEvent::Exits(group, generation, Exit::Signal(9));
                self.schedule_event(id, ms(1), exits);
            }
            for token in kills {
                self.schedule_event(id, ms(2), MachineEvent::Done(token, Ok(())));
            }
        }
    }

    /// Ends the main process of each service.
    pub(crate) fn crash_services(&mut self, id: usize) {
        for group in 0..self.machines[id].kernel.services.len() {
            if let Some(process) = self.machines[id].kernel.services[group].process {
                let exits = MachineEvent::Exits(group, process.generation, Exit::Signal(11));
                self.schedule_event(id, us(100), exits);
            }
        }
    }

    /// Panics the kernel: nothing answers until it resets.
    pub(crate) fn panic_kernel(&mut self, id: usize, wait: Duration) {
        if self.machines[id].node.is_some() {
            self.machines[id].dying = true;
            self.schedule_event(id, wait, MachineEvent::Reset);
            let now = self.now();
            self.story.log_machine(now, id, format_args!("kernel panic"));
        }
    }
}
