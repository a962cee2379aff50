//! Lets clients wait while a service restarts on purpose.
//!
//! First the kernel *defers* new connections to the service's ports: it drops their SYNs, which
//! clients repeat. Then the running requests *drain*, and only then does the service stop. The
//! deferral ends when the service is ready again, when it has failed or left this node, or after
//! [`limits::DEFERRAL`].

use kodo_engine::Now;
use kodo_resource::service::{ServiceIndex, State};

use crate::ids::ServiceId;
use crate::io::{Action, Output};
use crate::limits;
use crate::node::Node;
use crate::service_set::ServiceSet;

#[derive(Debug)]
pub(crate) struct Deferrals {
    deferred: ServiceSet,
    until: [Now; limits::SERVICES],
    /// The services whose [`Action::Drain`] has no answer yet.
    draining: ServiceSet,
    /// The services that an operator restarts, once they have drained.
    restart_requested: ServiceSet,
    /// The deferred services that PID 1 knows.
    reported: ServiceSet,
}

impl Deferrals {
    pub(crate) fn new() -> Deferrals {
        let (deferred, draining, restart_requested, reported) = Default::default();
        Deferrals {
            deferred,
            until: [Now::ZERO; limits::SERVICES],
            draining,
            restart_requested,
            reported,
        }
    }

    pub(crate) fn begin(&mut self, now: Now, service: ServiceIndex) {
        self.deferred.insert(service);
        self.until[usize::from(service.0)] = now + limits::DEFERRAL;
    }

    pub(crate) fn end(&mut self, service: ServiceIndex) {
        self.deferred.remove(service);
    }

    /// Shortens the deferral of a service that answers, but fails its health check. That may last
    /// for its whole `start_timeout`, so its clients wait only a little longer.
    pub(crate) fn handle_wrong_answer(&mut self, now: Now, service: ServiceIndex) {
        let until = &mut self.until[usize::from(service.0)];
        *until = (*until).min(now + limits::DRAIN);
    }

    pub(crate) fn is_draining(&self, service: ServiceIndex) -> bool {
        self.draining.contains(service)
    }

    pub(crate) fn handle_drained(&mut self, service: ServiceId) {
        self.draining.remove(ServiceIndex(service.0));
    }

    pub(crate) fn request_restart(&mut self, service: ServiceIndex) {
        self.restart_requested.insert(service);
    }

    pub(crate) fn has_restart_request(&self, service: ServiceIndex) -> bool {
        self.restart_requested.contains(service)
    }

    pub(crate) fn deadline(&self) -> Option<Now> {
        self.deferred.iter().map(|service| self.until[usize::from(service.0)]).min()
    }

    /// Returns [`Output::Defer`] if the set of deferred services has changed since the last call.
    pub(crate) fn poll(&mut self) -> Option<Output> {
        let reported = core::mem::replace(&mut self.reported, self.deferred);
        (reported != self.deferred).then_some(Output::Defer)
    }
}

impl Node {
    /// The services whose new clients must wait.
    pub fn deferred(&self) -> impl Iterator<Item = ServiceId> + use<> {
        self.deferrals.deferred.iter().map(|service| ServiceId(service.0))
    }

    /// Prepares the planned stop of a service. Returns whether it may stop now.
    pub(crate) fn drain_before_stop(&mut self, service: ServiceIndex) -> bool {
        let id = ServiceId(service.0);
        // A refusal sends a client of a clone to another instance at once.
        let group = self.group_of(self.service_resource(id));
        if group.is_none_or(|group| self.runs_elsewhere(group)) || !self.gate {
            return true;
        }
        if !self.deferrals.deferred.contains(service) {
            self.deferrals.begin(self.now, service);
            self.start_draining(service);
        }
        !self.deferrals.is_draining(service)
    }

    /// Begins to wait until a service has answered its running requests.
    pub(crate) fn start_draining(&mut self, service: ServiceIndex) {
        if self.supervisor.state(service) == State::Running && !self.deferrals.is_draining(service)
        {
            self.deferrals.draining.insert(service);
            self.requests.send(Action::Drain(ServiceId(service.0)), self.now + limits::DRAIN);
        }
    }

    /// Carries out the restarts that operators have ordered, and ends the deferrals that are over.
    /// Returns whether that has an effect.
    pub(crate) fn advance_deferrals(&mut self) -> bool {
        for service in self.deferrals.restart_requested.iter() {
            if self.drain_before_stop(service) {
                self.deferrals.restart_requested.remove(service);
                // It may have failed, or been promoted, meanwhile.
                let _ = self.supervisor.restart(self.now, service);
                return true;
            }
        }
        for service in self.deferrals.deferred.iter() {
            let will_return = match self.supervisor.state(service) {
                State::Restarting | State::Recovering => true,
                State::Running => {
                    self.deferrals.has_restart_request(service) || self.is_paused(service)
                }
                State::Starting | State::Stopping | State::Stopped | State::StopFailed => false,
            };
            if !will_return || self.now >= self.deferrals.until[usize::from(service.0)] {
                self.deferrals.end(service);
            }
        }
        self.deferrals.reported != self.deferrals.deferred
    }
}
