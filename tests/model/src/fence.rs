//! The management controllers of a pair.

use crate::judge::{Broken, Mark};
use crate::setting::{HOP, TICK};
use crate::state::Cargo;
use crate::world::World;

/// The time that a controller takes to cut the power, and to restore it.
const SWITCHING: u64 = 3 * TICK;

impl World<'_> {
    pub(crate) fn fence(&mut self, by: usize) {
        self.fly(1 - by, SWITCHING, Cargo::PowerOff { life: self.state.nodes[by].incarnations });
    }

    pub(crate) fn query_power(&mut self, by: usize) {
        let is_off = !self.state.nodes[1 - by].on();
        if is_off {
            self.state.judge.ends(1 - by);
        }
        self.fly(by, HOP, Cargo::Power { is_off });
    }

    /// Cuts a node's power. Only a living peer learns of that, and restores it.
    pub(crate) fn power_off(&mut self, n: usize, life: u8) {
        let left = self.state.environment.left;
        let all = self.setting.budget;
        let had_one_cut =
            (left.faults + 1, left.cuts + 1, left.moves) == (all.faults, all.cuts, all.moves);
        if had_one_cut && self.state.nodes[n].acts && self.state.environment.cut != 0 {
            self.state.judge.breaks(Broken::HolderFenced);
        }
        self.state.switch_off(n);

        self.state.judge.ends(n);
        self.state.judge.mark(Mark::Fenced);
        let peer = &self.state.nodes[1 - n];
        let is_alive = peer.incarnations == life && peer.brain.is_some();
        self.state.nodes[n].boots_at = is_alive.then_some(self.state.now + SWITCHING);
        if is_alive {
            self.fly(1 - n, HOP, Cargo::Fenced);
        }
    }
}
