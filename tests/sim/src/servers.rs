//! The health checks of the real servers behind the first group and the agents' group.
//!
//! Each machine checks at its own times, and PID 1 hears of a result up to a poll later.

use core::time::Duration;

use kodo_node::io::{Input, UnservedCounts};
use kodo_node::status::name;

use crate::queue::MachineEvent;
use crate::world::World;

pub(crate) const INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const POLL: Duration = Duration::from_secs(1);

/// What a machine knows of the servers.
#[derive(Debug, Default)]
pub(crate) struct ServerChecker {
    /// `None` before the first check.
    is_up: Option<bool>,
    /// The checks in a row that have failed while they count as up.
    failures: u8,
}

impl World {
    pub(crate) fn start_checker(&mut self, id: usize) {
        if self.plan.cluster.servers.is_some() {
            let wait = self.machines[id].rng.time(Duration::ZERO, INTERVAL);
            self.schedule_event(id, wait, MachineEvent::ServerCheck(None));
        }
    }

    /// Begins a check, or takes its result.
    pub(crate) fn run_server_check(&mut self, id: usize, result: Option<bool>) {
        let machine = &mut self.machines[id];
        let Some(has_passed) = result else {
            let passes = !machine.faults.no_servers;
            return self.schedule_event(
                id,
                if passes { Duration::ZERO } else { TIMEOUT },
                MachineEvent::ServerCheck(Some(passes)),
            );
        };
        let checker = &mut machine.kernel.checker;
        checker.failures = if has_passed { 0 } else { checker.failures.saturating_add(1) };
        if has_passed || Some(checker.failures) >= self.plan.cluster.servers {
            checker.is_up = Some(has_passed);
        }
        let wait = machine.rng.time(Duration::ZERO, POLL);
        self.schedule_event(id, wait, MachineEvent::Servers);
        self.schedule_event(
            id,
            if has_passed { INTERVAL } else { INTERVAL.saturating_sub(TIMEOUT) },
            MachineEvent::ServerCheck(None),
        );
    }

    /// Passes the state of the real servers to PID 1.
    pub(crate) fn report_servers(&mut self, id: usize) {
        let ServerChecker { is_up, failures } = self.machines[id].kernel.checker;
        let unserved = UnservedCounts {
            certainly: u16::from(is_up == Some(false)),
            possibly: u16::from(is_up != Some(true) || failures > 0),
            round: INTERVAL + TIMEOUT,
            is_hasty: self.plan.cluster.servers == Some(1),
        };
        self.step(id, Input::Servers(&["www", "agents"].map(|group| (name(group), unserved))));
    }
}
