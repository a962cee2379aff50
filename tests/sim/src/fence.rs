//! Management controllers: a machine has another one switched off, and on again afterwards.
//!
//! A controller has a power feed of its own. A request that was sent is carried out even if its
//! sender has died meanwhile. But only a living sender requests the power-on.

use core::time::Duration;

use kodo_engine::NodeId;
use kodo_node::io::Input;

use crate::plan::Fault;
use crate::queue::{Event, Happening};
use crate::world::World;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const FENCED: &str = "switched off by its controller";

/// A request to switch a machine off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shot {
    by: usize,
    life: u32,
    target: usize,
}

impl World {
    pub(crate) fn fence(&mut self, by: usize, node: NodeId) {
        let life = self.machines[by].life;
        let target = node.index();
        let wait = self.machines[by].rng.time(ms(200), ms(2500));
        self.queue.after(wait, Event::Shot(Shot { by, life, target }));
    }

    pub(crate) fn query_power(&mut self, by: usize, node: NodeId) {
        let is_off = !self.machines[node.index()].power
            && self.faults().all(|fault| *fault != Fault::NoFence(node.index()));
        if is_off {
            self.checks.fenced(node.index());
        }
        let wait = self.machines[by].rng.time(ms(20), ms(1000));
        self.later(by, wait, Happening::Power(node, is_off));
    }

    /// The controller switches its machine off, unless nobody reaches it.
    pub(crate) fn shoot(&mut self, shot: Shot) {
        let Shot { by, life, target } = shot;
        let unreachable = self.faults().any(|fault| *fault == Fault::NoFence(target));
        if !unreachable {
            self.power_off(target, FENCED);
            self.checks.fenced(target);
        }
        if self.machines[by].life == life {
            self.later(by, ms(2), Happening::Fenced(target, !unreachable));
            if !unreachable {
                self.later(by, ms(1500), Happening::Restores(target));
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
            self.checks.fenced_each_other(self.now());
        }
    }

    pub(crate) fn fenced(&mut self, id: usize, target: usize, off: bool) {
        self.step(id, Input::Fenced(NodeId::from_index(target), off));
    }
}
