//! Power, boot, reset, standstill and continuation of a machine.

use core::time::Duration;

use kodo_node::Node;

use crate::clock::Clock;
use crate::cluster::{CROSSOVER_PORT, LAN_PORT};
use crate::machine::MachineFaults;
use crate::plan::{Machine as Name, Wire};
use crate::queue::{Event, MachineEvent};
use crate::wires::OUTWARD;
use crate::world::World;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl World {
    /// Switches a machine on, unless its power is cut or already on.
    pub(crate) fn power_on(&mut self, id: usize) {
        let now = self.now();
        let machine = &mut self.machines[id];
        if machine.power || machine.faults.dark {
            return;
        }
        machine.power = true;
        machine.power_turn += 1;
        let boot = machine.plan.boot;
        if id < self.plan.cluster.nodes {
            self.story.log_world(now, format_args!("{} is powered on", Name(id)));
        } else {
            let name = Name(id);
            let of = Name(machine.plan.node);
            self.story.log_world(now, format_args!("{name} is powered on, a twin of {of}"));
        }
        self.schedule_event(id, boot, MachineEvent::Boot);
    }

    /// Cuts a machine's power. In the healed phase, it is switched on again.
    pub(crate) fn power_off(&mut self, id: usize, why: &str) {
        let now = self.now();
        if !self.machines[id].power {
            return;
        }
        self.story.log_world(now, format_args!("{} loses its power: {why}", Name(id)));
        self.end_incarnation(id, why, false);
        let machine = &mut self.machines[id];
        machine.power = false;
        machine.power_turn += 1;
        if self.healed && id < self.plan.cluster.nodes {
            // An earlier command switched it off, so somebody presses the power button.
            let turn = machine.power_turn;
            self.queue.after(ms(500), Event::PowerOn(id, turn));
        }
        self.update_carriers();
    }

    /// Resets a machine, which then boots again.
    pub(crate) fn reset(&mut self, id: usize, why: &str) {
        let now = self.now();
        self.story.log_world(now, format_args!("{} resets: {why}", Name(id)));
        let lit = !self.machines[id].plan.drops_link_on_reset;
        self.end_incarnation(id, why, lit);
        let boot = self.machines[id].plan.boot;
        self.schedule_event(id, boot, MachineEvent::Boot);
        self.update_carriers();
    }

    /// Ends a machine's incarnation. Its ports keep their light if `lit`.
    fn end_incarnation(&mut self, id: usize, why: &str, lit: bool) {
        let now = self.now();
        self.checks.handle_shutdown(now, id, &self.machines);
        self.facts.record_shutdown(now, id, why);
        self.tape.handle_shutdown();
        self.machines[id].end_incarnation(lit);
        self.reset_replica(id);
        self.abort_deploy_on_node_down(id);
    }

    /// Starts PID 1. Inlined, the node on its stack would be probed page by page for every event.
    #[inline(never)]
    pub(crate) fn boot(&mut self, id: usize) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let rng = &mut machine.rng;
        let boot = rng.bits();
        let seed = rng.bits();
        let mut soon = |low, high| rng.time(ms(low), ms(high));
        let waits = [soon(5, 300), soon(5, 300), soon(2, 60), soon(5, 80)];
        machine.clock = Clock::new(machine.plan.ppm, machine.plan.uptime, now);
        let config = machine.config.clone();
        let node =
            machine.node.insert(Box::new(Node::new(config, boot, seed, machine.plan.uptime)));
        if let Some(file) = machine.stored {
            node.set_files_loading(machine.plan.uptime, true);
            let wait = machine.rng.time(ms(50), ms(900));
            self.schedule_event(id, wait, MachineEvent::Loaded(file));
        }
        self.schedule_event(id, ms(1), MachineEvent::GateReady);
        self.story.log_world(now, format_args!("PID 1 starts on {} (boot {boot:016x})", Name(id)));
        self.checks.handle_boot(now, id);
        self.schedule_event(id, waits[0], MachineEvent::PortReady(LAN_PORT));
        if self.plan.cluster.private {
            self.schedule_event(id, waits[1], MachineEvent::PortReady(CROSSOVER_PORT));
        }
        if !self.machines[id].lines.is_empty() {
            self.schedule_event(id, waits[2], MachineEvent::LineReady);
        }
        self.schedule_event(id, waits[3], MachineEvent::Watchdog);
        self.start_disk(id);
        self.attach_replica(id);
        self.drain_outputs(id);
    }

    /// Applies a change of a machine's faults.
    pub(crate) fn apply_machine_faults(
        &mut self,
        id: usize,
        old: MachineFaults,
        new: MachineFaults,
    ) {
        let now = self.now();
        self.checks.handle_fault_change(now, id, old, new);
        let machine = &mut self.machines[id];
        if !old.paused && new.paused {
            machine.clock.stop(now);
            if let Some(watchdog) = &mut machine.watchdog {
                watchdog.stopped = Some(now);
            }
        }
        if old.paused && !new.paused {
            machine.clock.start(now);
            if let Some(watchdog) = &mut machine.watchdog {
                let stopped = watchdog.stopped.take().unwrap_or(now);
                watchdog.due += now.saturating_sub(stopped);
            }
        }
        machine.faults = new;
        if new.dark && !old.dark {
            self.power_off(id, "power cut");
        }
        if old.dark && !new.dark {
            self.power_on(id);
        }
        let machine = &mut self.machines[id];
        if machine.node.is_none() {
            if !new.is_halted() {
                self.resume_machine(id);
            }
            return;
        }
        if old.is_halted() && !new.is_halted() {
            self.resume_machine(id);
        } else if old.stuck && !new.stuck {
            self.resume_pid1(id);
        }
        if old.dead_net && !new.dead_net && !self.machines[id].kernel.net.is_empty() {
            self.schedule_event(id, ms(1), MachineEvent::RunNetHelper);
        }
        if old.hung_disk && !new.hung_disk {
            self.schedule_event(id, ms(1), MachineEvent::CompleteDiskRequest);
        }
        if old.unkillable && !new.unkillable {
            self.finish_pending_kills(id);
        }
    }

    /// Continues a machine. The events that waited happen now, hardware first.
    fn resume_machine(&mut self, id: usize) {
        let incarnation = self.machines[id].incarnation;
        let mut deferred = core::mem::take(&mut self.machines[id].deferred);
        let now = self.now();
        let watchdog = self.machines[id].watchdog;
        let fires = watchdog.is_some_and(|watchdog| watchdog.due <= now);
        if fires {
            deferred.insert(0, MachineEvent::WatchdogDue);
        }
        let timer_first = self.machines[id].rng.chance(500);
        if timer_first && !fires && self.machines[id].is_pid1_running() {
            self.run_timer(id);
        }
        if !self.machines[id].inbox.is_empty() {
            deferred.insert(0, MachineEvent::Awake);
        }
        // The guest's own timers. Nothing else would wake it.
        deferred.push(MachineEvent::Awake);
        for happening in deferred {
            self.queue.after(Duration::ZERO, Event::Machine(id, incarnation, happening));
        }
    }

    /// Continues PID 1. The events that waited are handled now, with the timer first or last.
    pub(crate) fn resume_pid1(&mut self, id: usize) {
        if !self.machines[id].is_pid1_running() {
            return;
        }
        let incarnation = self.machines[id].incarnation;
        if self.machines[id].rng.chance(500) {
            self.run_timer(id);
        }
        for happening in core::mem::take(&mut self.machines[id].inbox) {
            if self.machines[id].incarnation == incarnation && self.machines[id].is_pid1_running() {
                self.handle_in_pid1(id, happening);
            }
        }
        if self.machines[id].incarnation == incarnation && self.machines[id].is_pid1_running() {
            self.run_timer(id);
        }
    }

    /// Updates carrier from the cables and the light of the other end.
    pub(crate) fn update_carriers(&mut self) {
        for id in 0..self.machines.len() {
            for port in [LAN_PORT, CROSSOVER_PORT] {
                let wanted = self.should_have_carrier(id, port);
                let entry = &mut self.machines[id].ports[usize::from(port)];
                if entry.wanted == wanted {
                    continue;
                }
                entry.wanted = wanted;
                let machine = &mut self.machines[id];
                let wait = if wanted {
                    machine.plan.negotiation + machine.rng.time(Duration::ZERO, ms(20))
                } else {
                    machine.rng.time(Duration::ZERO, ms(3))
                };
                self.schedule_event(id, wait, MachineEvent::Carrier(port, wanted));
            }
        }
    }

    /// Whether the driver, the cable and the other end allow carrier on a port.
    fn should_have_carrier(&self, id: usize, port: u8) -> bool {
        let ready = |id: usize| self.machines[id].ports[usize::from(port)].ready;
        let lit = |id: usize| self.machines[id].ports[usize::from(port)].lit;
        let nodes = self.plan.cluster.nodes;
        let (wire, other_end) = match port {
            LAN_PORT => (Wire::Lan(id), true),
            _ if id >= nodes => return false,
            _ if nodes == 2 => (Wire::Crossover, lit(1 - id)),
            _ => (Wire::Private(id), true),
        };
        ready(id) && other_end && self.wires.condition(wire, OUTWARD).plugged
    }
}
