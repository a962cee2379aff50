//! Where operators' commands and scheduled jobs may run.
//!
//! An operator may run a command to repair a service that cannot start. So while a command runs,
//! that service and the later ones of its group are *parked* if they fail: they stay down, but are
//! reported to the engine as started. The group thus keeps its node, its volume and its database.

use kodo_engine::surface::RunState;
use kodo_resource::service::{ServiceIndex, State};
use serde::{Deserialize, Serialize};

use crate::config::ResourceTarget;
use crate::ids::ServiceId;
use crate::node::Node;

/// What may run in a service's root on this node. Each variant also allows what earlier ones do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RunPermission {
    /// Nothing may run in its root: its group is elsewhere.
    #[default]
    Absent,
    /// The same while it gets another version, or an import or export needs the volume. Its jobs
    /// wait.
    Paused,
    /// Commands may run. Another node's instance has the jobs.
    Standby,
    /// Running jobs may continue, but the service is not ready.
    Down,
    /// Jobs may begin.
    Active,
}

impl Node {
    /// Whether commands and jobs may run in a service's root on this node. A service that only an
    /// offered cluster file has is absent.
    #[must_use]
    pub fn presence(&self, service: ServiceId) -> RunPermission {
        if self.resource_of(ResourceTarget::Service(service)).is_none() {
            return RunPermission::Absent;
        }
        let index = ServiceIndex(service.0);
        let is_unpromoted = |role| self.engine.resource(role) != RunState::Started;
        match self.supervisor.state(index) {
            State::Stopped | State::Stopping | State::StopFailed => RunPermission::Absent,
            _ if self.resource_of(ResourceTarget::Role(service)).is_some_and(is_unpromoted) => {
                if self.is_paused(index) {
                    RunPermission::Absent
                } else {
                    RunPermission::Standby
                }
            }
            _ if self.is_paused(index) => RunPermission::Paused,
            State::Running => RunPermission::Active,
            State::Starting | State::Recovering | State::Restarting => RunPermission::Down,
        }
    }

    /// Records that a command for `service` begins or ends. A service is attended while a command
    /// runs for it, or for an earlier service of its group.
    pub(crate) fn handle_run(&mut self, service: ServiceId, begins: bool) {
        let count = &mut self.runs[usize::from(service.0)];
        *count = count.saturating_add_signed(if begins { 1 } else { -1 });
        for group in &self.config.engine.groups {
            let mut is_attended = false;
            let mut is_at_or_after_service = false;
            for member in &group.members {
                let ResourceTarget::Service(other) = self.config.resources[member.index()] else {
                    continue;
                };
                is_attended |= self.runs[usize::from(other.0)] > 0;
                is_at_or_after_service |= other == service;
                if is_at_or_after_service && is_attended == begins {
                    self.supervisor.set_attended(self.now, ServiceIndex(other.0), begins);
                }
            }
        }
    }
}
