//! Which machine hears which, known from the wires: the last fresh heartbeat of each machine at
//! each other one.
//!
//! Owns the definition of freshness from the world's view. A heartbeat is fresh if its sender had
//! heard something that this incarnation of the receiver sent within deadtime.

use core::time::Duration;

use crate::check::bounds::Bounds;
use crate::clock::At;
use crate::machine::Machine;
use crate::origin::Origin;

/// The last fresh heartbeat of one machine at another.
#[derive(Clone, Copy, Debug)]
struct FreshHeartbeat {
    at: At,
    /// On the hearer's clock.
    local: Duration,
    incarnation: u32,
    sent: At,
    /// Since when there has been no gap of deadtime.
    since: At,
}

#[derive(Debug)]
pub(crate) struct HeartbeatTracker {
    /// By receiver.
    deadtime: Vec<Duration>,
    /// By receiver and sender.
    fresh: Vec<Vec<Option<FreshHeartbeat>>>,
    /// By sender and receiver: the newest heartbeat, by the sender's clock, that the sender knows
    /// the receiver has heard.
    support: Vec<Vec<Option<Duration>>>,
}

impl HeartbeatTracker {
    pub(crate) fn new(bounds: &[Bounds]) -> HeartbeatTracker {
        let machines = bounds.len();
        HeartbeatTracker {
            deadtime: bounds.iter().map(|bounds| bounds.deadtime).collect(),
            fresh: vec![vec![None; machines]; machines],
            support: vec![vec![None; machines]; machines],
        }
    }

    /// Forgets what a machine's earlier incarnation has received.
    pub(crate) fn handle_boot(&mut self, id: usize) {
        self.fresh[id].fill(None);
        self.support[id].fill(None);
    }

    /// Records a heartbeat that reached PID 1. True if it is fresh.
    pub(crate) fn handle_heartbeat(
        &mut self,
        now: At,
        id: usize,
        origin: &Origin,
        machines: &[Machine],
    ) -> bool {
        let Some(echo) = origin.heard[id] else {
            return false;
        };
        let me = &machines[id];
        if echo.incarnation != me.incarnation {
            return false;
        }
        let local = me.clock.local(now);
        let support = &mut self.support[id][origin.machine];
        *support = (*support).max(Some(echo.sent_local));
        let age = local.saturating_sub(echo.sent_local);
        // Close to the limit, the node may judge either way.
        let recent = age <= self.deadtime[id] * 95 / 100;
        let old =
            self.fresh[id][origin.machine].filter(|old| old.incarnation == origin.incarnation);
        if !recent || old.is_some_and(|old| old.sent >= origin.sent) {
            return false;
        }
        let since = match old {
            Some(old) if now - old.at <= self.silence_limit(id) => old.since,
            _ => now,
        };
        self.fresh[id][origin.machine] = Some(FreshHeartbeat {
            at: now,
            local,
            incarnation: origin.incarnation,
            sent: origin.sent,
            since,
        });
        true
    }

    /// How long after the last fresh heartbeat a node may count another one as dead.
    fn silence_limit(&self, by: usize) -> Duration {
        self.deadtime[by] * 98 / 100
    }

    /// The incarnation in the last fresh heartbeat from a machine, and the receiver's own time
    /// then.
    pub(crate) fn last_heartbeat(&self, by: usize, of: usize) -> Option<(u32, Duration)> {
        self.fresh[by][of].map(|fresh| (fresh.incarnation, fresh.local))
    }

    /// How long the last fresh heartbeat from a machine waited for a paused receiver, whose clock
    /// did not count that time. Without a pause, a fresh heartbeat is younger than deadtime.
    pub(crate) fn queue_delay(&self, by: usize, of: usize) -> Duration {
        let age = self.fresh[by][of].map(|fresh| fresh.at - fresh.sent);
        age.filter(|age| *age > self.deadtime[by]).unwrap_or_default()
    }

    /// The send time, by its own clock, of the newest heartbeat that a machine knows another one
    /// has heard.
    pub(crate) fn newest_acknowledged(&self, of: usize, by: usize) -> Option<Duration> {
        self.support[of][by]
    }

    /// Since when two machines hear each other. `None` if they do not.
    pub(crate) fn connected_since(
        &self,
        now: At,
        a: usize,
        b: usize,
        machines: &[Machine],
    ) -> Option<At> {
        let hears = |by: usize, of: usize| {
            let fresh =
                self.fresh[by][of].filter(|fresh| fresh.incarnation == machines[of].incarnation)?;
            (now - fresh.at <= self.silence_limit(by)).then_some(fresh.since)
        };
        Some(hears(a, b)?.max(hears(b, a)?))
    }

    /// Whether two machines did not hear each other at some time within this span. Neither knows
    /// what the other did then.
    pub(crate) fn were_partitioned(
        &self,
        now: At,
        a: usize,
        b: usize,
        within: Duration,
        machines: &[Machine],
    ) -> bool {
        let since = self.connected_since(now, a, b, machines);
        a != b && since.is_none_or(|since| now - since <= within)
    }
}
