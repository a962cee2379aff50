//! PID 1's side of the balancer helper and the checker process.
//!
//! Owns the wait of a node that boots: it joins the cluster when it has the connection table and
//! the servers' states, or when these make no progress.

use std::time::Duration;

use kodo_api::Reason;
use kodo_node::fact::LogClass;
use kodo_node::io::{Input, Port, Token, VipIndex};
use kodo_node::status::Status;
use kodo_processes::Process;
use kodo_processes::balancer::{BalancerSetup, ClusterState, FromBalancer, ToBalancer};
use kodo_processes::checker::targets;
use kodo_sys::clock;

use crate::pid1::Pid1;

/// The longest wait of a node that boots, while no part of the table arrives.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Balancers {
    /// Until when the node waits before it joins.
    joins_at: Option<Duration>,
    published: ClusterState,
    /// The link index of the crossover that carries the table.
    crossover: Option<u32>,
}

impl Balancers {
    pub(super) fn new() -> Balancers {
        let joins_at = Some(clock::boottime() + JOIN_TIMEOUT);
        Balancers { joins_at, published: ClusterState::default(), crossover: None }
    }

    pub(super) fn delays_join(&self) -> bool {
        self.joins_at.is_some()
    }

    pub(super) fn deadline(&self) -> Duration {
        self.joins_at.unwrap_or(Duration::MAX)
    }
}

impl Pid1 {
    fn send_to_balancer(&self, request: &ToBalancer) -> bool {
        self.processes.try_send(Process::Balancer, request)
    }

    /// Gives helper and checker the balancers of the active file. `old` are those before.
    pub(crate) fn renew_balancers(&mut self, old: &BalancerSetup) {
        let setup = self.plan.duties.balancers.clone();
        if setup == *old || self.network.balancers.is_none() {
            return;
        }
        let same_checks = targets(&setup.balancers) == targets(&old.balancers);
        let hangs = !self.send_to_balancer(&ToBalancer::Setup(setup))
            && self.processes.runs(Process::Balancer);
        let cause =
            hangs.then_some("the balancer helper hangs, so the old rules remain: reboot this node");
        self.set_fault(Reason::Setup, "the balancers", cause);
        if !same_checks {
            self.restart(Process::Checker);
        }
    }

    /// Sends the link index of a port that has come up to the balancer helper, if the port is the
    /// crossover and there are peers.
    pub(super) fn report_port_to_balancer(&mut self, port: Port, index: u32) {
        if self.plan.crossover == Some(port) && !self.plan.duties.balancers.peers.is_empty() {
            self.network
                .balancers
                .iter_mut()
                .for_each(|balancers| balancers.crossover = Some(index));
            self.send_to_balancer(&ToBalancer::Crossover(index));
        }
    }

    /// Passes on changes of the cluster's state. Called regularly.
    pub(crate) fn watch_balancers(&mut self, status: &Status) {
        let Some(balancers) = &mut self.network.balancers else { return };
        let held = status.groups.iter().filter(|group| {
            group.holder.as_ref() == Some(&status.node)
                || group.state == kodo_node::status::GroupState::Started
        });
        let all = &self.plan.duties.balancers.balancers;
        let balanced =
            status.groups.iter().filter(|group| all.iter().any(|one| *one.group == *group.name));
        let situation = ClusterState {
            active: balanced.filter_map(|group| Some(group.holder.as_ref()?.to_string())).collect(),
            groups: held.map(|group| group.name.to_string()).collect(),
            marks: status.marks.to_vec(),
            conflicts: status
                .strangers
                .iter()
                .map(|stranger| (stranger.address.to_string(), stranger.mac.to_string()))
                .collect(),
        };
        if situation != balancers.published
            && self
                .processes
                .send(Process::Balancer, &ToBalancer::Cluster(situation.clone()))
                .is_ok()
        {
            balancers.published = situation;
        }
    }

    /// Whether a balancer listens on one of the VIP's addresses.
    fn is_balanced(&self, vip: VipIndex) -> bool {
        let all = &self.plan.duties.balancers.balancers;
        let mut addresses = self.plan.duties.vips.get(usize::from(vip.0)).into_iter().flatten();
        addresses.any(|(address, _)| all.iter().any(|known| known.address == *address))
    }

    /// Notifies the balancer helper that a VIP is about to be bound, if the VIP has a balancer.
    pub(super) fn prepare_balancer_takeover(&self, vip: VipIndex) {
        if self.is_balanced(vip) {
            self.send_to_balancer(&ToBalancer::Takeover);
        }
    }

    /// Asks the balancer helper to send its newest connections to the other nodes. Completes
    /// `token` at once if the VIP has no balancer, or if the request cannot be sent.
    pub(super) fn flush_table(&mut self, token: Token, vip: VipIndex) {
        if !self.is_balanced(vip) || !self.send_to_balancer(&ToBalancer::Flush(token)) {
            self.node.handle(clock::boottime(), Input::Done(token, Ok(())));
        }
    }

    /// Ends the wait of a node that boots, if its time is over.
    pub(crate) fn end_balancer_waits(&mut self, now: Duration) {
        if self
            .network
            .balancers
            .as_mut()
            .and_then(|balancer| balancer.joins_at.take_if(|at| now >= *at))
            .is_some()
        {
            self.log_event(
                &LogClass::WARN,
                "balancers: joining without the connection table, or with unchecked servers",
            );
            self.update_loading();
        }
    }

    /// Sets up a restarted helper. The kernel has gone on forwarding without one.
    pub(crate) fn resume_balancer(&mut self) {
        let Some(Balancers { published, crossover, .. }) = &self.network.balancers else { return };
        // First, so that no drained server gets clients for a moment.
        self.send_to_balancer(&ToBalancer::Cluster(published.clone()));
        self.send_to_balancer(&ToBalancer::Setup(self.plan.duties.balancers.clone()));
        if let Some(index) = crossover {
            self.send_to_balancer(&ToBalancer::Crossover(*index));
        }
        self.connect_observer(Process::Admin, Process::Balancer);
        self.restart(Process::Checker);
    }

    pub(crate) fn handle_balancer_message(&mut self) {
        let (Some((message, _)), Some(balancers)) =
            (self.receive_from(Process::Balancer), &mut self.network.balancers)
        else {
            return;
        };
        match message {
            FromBalancer::Ready => {
                balancers.joins_at = None;
                self.log_event(
                    &LogClass::INFO,
                    "balancers: all servers are checked, and the connection table is here",
                );
                self.update_loading();
            }
            FromBalancer::Loading => {
                balancers.joins_at = balancers.joins_at.map(|_| clock::boottime() + JOIN_TIMEOUT);
            }
            FromBalancer::Servers(report) => self.handle_server_report(Process::Balancer, report),
            FromBalancer::Flushed(token) => self.handle_input(Input::Done(token, Ok(()))),
            FromBalancer::Log(class, text) => self.log_event(&class, &text),
        }
    }
}
