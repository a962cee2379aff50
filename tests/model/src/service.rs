//! A service that stays for its last clients after a planned move, and is kept if its group
//! returns.

use kodo_engine::surface::Reason;

use crate::judge::Mark;
use crate::setting::{HOP, SERVICE, TICK};
use crate::state::{Cargo, Flight, Outcome};
use crate::world::World;

const LINGER: u64 = 4 * TICK;

fn is_stop(flight: &Flight, n: usize) -> bool {
    flight.to == n && flight.what == Cargo::Service(Outcome::Stopped)
}

impl World<'_> {
    pub(crate) fn stop_service(&mut self, n: usize, reason: Reason) {
        let is_planned = matches!(reason, Reason::Move | Reason::Failback);
        self.fly(n, if is_planned { LINGER } else { HOP }, Cargo::Service(Outcome::Stopped));
    }

    /// Offers the engine to cancel a delayed stop, as a node does after each heartbeat.
    pub(crate) fn keep_returning_service(&mut self, n: usize) {
        if !self.state.flights.iter().any(|flight| is_stop(flight, n)) {
            return;
        }
        let (is_kept, effects) = self.give(n, |engine, now| engine.cancel_stop(now, SERVICE));
        if is_kept == Some(true) {
            self.state.flights.retain(|flight| !is_stop(flight, n));
            self.state.judge.mark(Mark::Returned);
        }
        self.perform(n, effects);
    }
}
