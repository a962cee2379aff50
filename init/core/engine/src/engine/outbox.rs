//! The effects that the engine wants performed, until they are polled.
//!
//! Owns the order of effects and the room for them. Actions always have room: between two inputs,
//! each resource has at most one start, one stop, one announcement and two changes of its gate. Log
//! lines take the rest, and are counted when there is no room.

use heapless::Deque;

use crate::limits;
use crate::surface::{ActionReason, Event, ResetReason};
use crate::types::{NodeId, Now, PathId, ResourceId};
use crate::unhashed::Unhashed;

/// A queued [`crate::surface::Effect`]. Heartbeats, questions and tables are encoded only when they
/// are polled.
#[derive(Clone, Debug)]
pub(super) enum QueuedEffect {
    Send(PathId),
    Ask,
    Persist,
    Start(ResourceId, ActionReason),
    Stop(ResourceId, ActionReason),
    Prepare(ResourceId),
    Announce(ResourceId),
    Gate(ResourceId, Now),
    GoAlone(ResourceId),
    Fence(NodeId),
    QueryPower(NodeId),
    FeedWatchdog,
    ResetSelf(ResetReason),
    Adopted(u64),
    Log(Event),
}

/// Effects in their order.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Outbox {
    queue: Unhashed<Deque<QueuedEffect, { limits::EFFECTS }>>,
    /// Log lines that found no room: since boot, and since the last log line about that.
    pub(super) dropped: Unhashed<u32>,
    unreported: Unhashed<u32>,
    pub(super) resetting: bool,
}

impl Outbox {
    pub(super) fn push(&mut self, action: QueuedEffect) {
        let queued = self.queue.push_back(action);
        assert!(queued.is_ok(), "effects are drained after every input");
    }

    /// Queues a log line, or counts it as dropped: actions go first.
    pub(super) fn log(&mut self, event: Event) {
        if self.has_room() {
            self.push(QueuedEffect::Log(event));
        } else {
            *self.dropped = self.dropped.saturating_add(1);
            *self.unreported = self.unreported.saturating_add(1);
        }
    }

    /// Whether there is room for optional effects.
    pub(super) fn has_room(&self) -> bool {
        self.queue.len() < limits::EFFECTS - limits::ACTIONS
    }

    /// Queues a reset of this node, once, because it cannot keep its promises.
    pub(super) fn request_reset(&mut self, fatal: ResetReason, resource: Option<ResourceId>) {
        if !self.resetting {
            self.resetting = true;
            self.log(Event::Reset { fatal, resource });
            self.push(QueuedEffect::ResetSelf(fatal));
        }
    }

    /// The next effect.
    pub(super) fn pop(&mut self) -> Option<QueuedEffect> {
        if *self.unreported > 0 && self.has_room() {
            let lines = core::mem::take(&mut *self.unreported);
            self.log(Event::Dropped { lines });
        }
        self.queue.pop_front()
    }

    /// Paths on which a heartbeat waits to be polled, one bit each. It is encoded when it is
    /// polled, with the facts of that moment, so a second one would have the same content.
    pub(super) fn queued_paths(&self) -> u8 {
        let path = |queued: &QueuedEffect| match queued {
            QueuedEffect::Send(path) => 1 << path.0,
            _ => 0,
        };
        self.queue.iter().map(path).fold(0, |all, one| all | one)
    }
}
