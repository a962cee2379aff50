//! The management controllers of a pair.

use crate::judge::{BrokenPromise, CoverageMark};
use crate::setting::{LATENCY, TICK};
use crate::state::Payload;
use crate::world::World;

/// The time that a controller takes to cut the power, and to restore it.
const SWITCHING: u64 = 3 * TICK;

impl World<'_> {
    /// Asks the peer's controller, for node `by`, to power the peer off.
    pub(crate) fn fence(&mut self, by: usize) {
        self.deliver_later(
            1 - by,
            SWITCHING,
            Payload::PowerOff { incarnation: self.state.nodes[by].incarnations },
        );
    }

    /// Answers the query of node `by` whether its peer is off.
    pub(crate) fn query_power(&mut self, by: usize) {
        let is_off = !self.state.nodes[1 - by].is_on();
        if is_off {
            self.state.judge.end_tenure(1 - by);
        }
        self.deliver_later(by, LATENCY, Payload::Power { is_off });
    }

    /// Cuts a node's power. Only a living peer learns of that, and restores it.
    pub(crate) fn power_off(&mut self, n: usize, incarnation: u8) {
        let left = self.state.environment.left;
        let all = self.setting.budget;
        let had_one_cut =
            (left.faults + 1, left.cuts + 1, left.moves) == (all.faults, all.cuts, all.moves);
        if had_one_cut && self.state.nodes[n].is_active && self.state.environment.cut != 0 {
            self.state.judge.record_violation(BrokenPromise::HolderFenced);
        }
        self.state.switch_off(n);

        self.state.judge.end_tenure(n);
        self.state.judge.mark(CoverageMark::Fenced);
        let peer = &self.state.nodes[1 - n];
        let is_alive = peer.incarnations == incarnation && peer.instance.is_some();
        self.state.nodes[n].boots_at = is_alive.then_some(self.state.now + SWITCHING);
        if is_alive {
            self.deliver_later(1 - n, LATENCY, Payload::Fenced);
        }
    }
}
