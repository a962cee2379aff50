//! Management controllers: a machine has another one switched off, and on again afterwards.
//!
//! A controller has a power feed of its own. A request that was sent is carried out even if its
//! sender has died meanwhile. But only a living sender requests the power-on.

use core::time::Duration;

use kodo_engine::NodeId;
use kodo_node::io::Input;

use crate::plan::Fault;
use crate::queue::{Event, MachineEvent};
use crate::world::World;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const FENCED: &str = "switched off by its controller";

/// A request to switch a machine off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FenceRequest {
    by: usize,
    incarnation: u32,
    target: usize,
}

impl World {
    /// Sends the request of machine `by` to the controller of `node`.
    pub(crate) fn fence(&mut self, by: usize, node: NodeId) {
        let incarnation = self.machines[by].incarnation;
        let target = node.index();
        let wait = self.machines[by].rng.time(ms(200), ms(2500));
        self.queue.after(wait, Event::Fence(FenceRequest { by, incarnation, target }));
    }

    /// Answers the query of machine `by` whether `node` is off.
    pub(crate) fn query_power(&mut self, by: usize, node: NodeId) {
        let is_off = !self.machines[node.index()].power
            && self.active_faults().all(|fault| *fault != Fault::NoFence(node.index()));
        if is_off {
            self.checks.handle_fenced(node.index());
        }
        let wait = self.machines[by].rng.time(ms(20), ms(1000));
        self.schedule_event(by, wait, MachineEvent::Power(node, is_off));
    }

    /// The controller switches its machine off, unless nobody reaches it.
    pub(crate) fn perform_fencing(&mut self, shot: FenceRequest) {
        let FenceRequest { by, incarnation, target } = shot;
        let unreachable = self.active_faults().any(|fault| *fault == Fault::NoFence(target));
        if !unreachable {
            self.power_off(target, FENCED);
            self.checks.handle_fenced(target);
        }
        if self.machines[by].incarnation == incarnation {
            self.schedule_event(by, ms(2), MachineEvent::Fenced(target, !unreachable));
            if !unreachable {
                self.schedule_event(by, ms(1500), MachineEvent::RestorePower(target));
            }
        } else if !unreachable
            && !self.machines[by].power
            && self
                .facts
                .ends
                .iter()
                .rfind(|end| end.machine == by)
                .is_some_and(|end| end.why == FENCED)
        {
            self.checks.check_mutual_fencing(self.now());
        }
    }

    /// Tells PID 1 whether `target` was powered off.
    pub(crate) fn report_fenced(&mut self, id: usize, target: usize, off: bool) {
        self.step(id, Input::Fenced(NodeId::from_index(target), off));
    }
}
