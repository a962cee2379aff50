//! A service that stays for its last clients after a planned move, and is kept if its group
//! returns.

use kodo_engine::surface::ActionReason;

use crate::judge::CoverageMark;
use crate::setting::{LATENCY, SERVICE, TICK};
use crate::state::{Message, Payload, ResourceOutcome};
use crate::world::World;

const LINGER: u64 = 4 * TICK;

/// Whether a message reports to node `n` that its service has stopped.
fn is_stop(message: &Message, n: usize) -> bool {
    message.to == n && message.payload == Payload::Service(ResourceOutcome::Stopped)
}

impl World<'_> {
    /// Stops a node's service. In a planned move, the service lingers first.
    pub(crate) fn stop_service(&mut self, n: usize, reason: ActionReason) {
        let is_planned = matches!(reason, ActionReason::Move | ActionReason::Failback);
        self.deliver_later(
            n,
            if is_planned { LINGER } else { LATENCY },
            Payload::Service(ResourceOutcome::Stopped),
        );
    }

    /// Offers the engine to cancel a delayed stop, as a node does after each heartbeat.
    pub(crate) fn keep_returning_service(&mut self, n: usize) {
        if !self.state.messages.iter().any(|message| is_stop(message, n)) {
            return;
        }
        let (is_kept, effects) =
            self.call_engine(n, |engine, now| engine.cancel_stop(now, SERVICE));
        if is_kept == Some(true) {
            self.state.messages.retain(|message| !is_stop(message, n));
            self.state.judge.mark(CoverageMark::Returned);
        }
        self.perform_effects(n, effects);
    }
}
