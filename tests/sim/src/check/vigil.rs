//! Promise 8, and the watchdog: a running node sends its heartbeats in time, whatever is asked of
//! it. A node whose PID 1 is stuck is reset in time, and no other one is.

use core::time::Duration;

use crate::check::Finding;
use crate::check::bounds::Bounds;
use crate::clock::At;
use crate::machine::{Machine, MachineFaults, PORTS};
use crate::plan::{Machine as Name, Plan};

/// The number of ports and serial lines of a machine.
const SLOTS: usize = PORTS + 2;
/// Tolerance for wake-ups and for a reset.
const SLACK: Duration = Duration::from_millis(30);

#[derive(Debug)]
pub(crate) struct ProgressChecker {
    bounds: Vec<Bounds>,
    watched: Vec<MachineProgress>,
}

/// The record of one machine.
#[derive(Clone, Debug, Default)]
struct MachineProgress {
    /// By port, then by serial line: the last heartbeat. `None` while a missing one is excused.
    last_heartbeat: [Option<At>; SLOTS],
    /// Since when PID 1 is stuck.
    stuck: Option<At>,
    /// Since when it is paused, if it is.
    paused: At,
    /// When it last stalled or was stuck.
    halted: Option<At>,
}

impl ProgressChecker {
    pub(crate) fn new(plan: &Plan, bounds: Vec<Bounds>) -> ProgressChecker {
        ProgressChecker { bounds, watched: vec![MachineProgress::default(); plan.machines.len()] }
    }

    pub(crate) fn handle_boot(&mut self, now: At, id: usize) {
        let watched = &mut self.watched[id];
        watched.last_heartbeat = [None; SLOTS];
        watched.stuck = watched.stuck.map(|_| now);
    }

    pub(crate) fn handle_shutdown(&mut self, now: At, id: usize) {
        self.handle_boot(now, id);
    }

    pub(crate) fn handle_fault_change(
        &mut self,
        now: At,
        id: usize,
        old: MachineFaults,
        new: MachineFaults,
    ) {
        let watched = &mut self.watched[id];
        let halts = |faults: MachineFaults| faults.is_halted() || faults.stuck;
        if halts(old) || halts(new) || !new.sluggish.is_zero() {
            watched.halted = Some(now);
            watched.last_heartbeat = [None; SLOTS];
        }
        watched.stuck = new.stuck.then(|| watched.stuck.unwrap_or(now));
        // A paused machine's watchdog is paused with it.
        if new.paused && !old.paused {
            watched.paused = now;
        } else if old.paused && !new.paused {
            let paused = now - watched.paused;
            watched.stuck = watched.stuck.map(|since| since + paused);
        }
    }

    /// Checks a heartbeat that leaves a port or a line. Lines have the numbers after the ports.
    pub(crate) fn check_sent_heartbeat(
        &mut self,
        now: At,
        id: usize,
        port: u8,
        machine: &Machine,
    ) -> Finding {
        let slot = usize::from(port);
        let last = self.watched[id].last_heartbeat[slot].replace(now);
        self.check_gap(last?, now, id, slot, machine)
    }

    /// Checks the time since the last heartbeat on a port or a serial line.
    fn check_gap(&self, last: At, now: At, id: usize, slot: usize, machine: &Machine) -> Finding {
        if !machine.faults.sluggish.is_zero() {
            return None;
        }
        let keepalive = match slot {
            PORTS.. => machine
                .config
                .engine
                .paths
                .iter()
                .map(|path| path.keepalive)
                .max()
                .unwrap_or_default(),
            _ => self.bounds[id].keepalive,
        };
        let gap = now - last;
        let text = || {
            let name = Name(id);
            format!("{name} is silent for {gap:?} on port {slot}, keepalive is {keepalive:?}")
        };
        (gap > keepalive * 3 / 2 + SLACK).then(|| ("8", text()))
    }

    /// Checks one machine.
    pub(crate) fn check(&mut self, now: At, id: usize, machine: &Machine) -> Finding {
        let watched = &self.watched[id];
        if let Some(since) = watched.stuck
            && machine.watchdog.is_some()
            && !machine.faults.is_halted()
            && watched.halted.is_none_or(|at| now > at + SLACK)
            && now > since + self.bounds[id].granted + SLACK
        {
            let name = Name(id);
            let text = format!(
                "{name} is stuck for {:?} and was not reset; its watchdog was granted {:?}",
                now - since,
                self.bounds[id].granted
            );
            return Some(("8", text));
        }
        let decides = machine.is_pid1_running();
        for slot in 0..SLOTS {
            // A serial line has no carrier that could be missing.
            let lost = machine.ports.get(slot).is_some_and(|port| !port.carrier);
            if !decides || lost {
                self.watched[id].last_heartbeat[slot] = None;
            } else if slot < PORTS
                && let Some(last) = self.watched[id].last_heartbeat[slot]
                && let Some(found) = self.check_gap(last, now, id, slot, machine)
            {
                return Some(found);
            }
        }
        None
    }

    /// Reports a watchdog that fires although PID 1 was neither stuck nor stalled.
    pub(crate) fn check_watchdog_reset(&mut self, now: At, id: usize) -> Finding {
        let watched = &self.watched[id];
        let excused = watched.stuck.is_some()
            || watched.halted.is_some_and(|at| now - at <= self.bounds[id].granted + SLACK);
        (!excused).then(|| {
            let text = format!("the watchdog of {} fired although it runs", Name(id));
            ("8", text)
        })
    }
}
