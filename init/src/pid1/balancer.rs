//! PID 1's side of the balancer helper and the checker process.
//!
//! Owns two waits, both limited: a node that boots joins the cluster when it has the connection
//! table and the servers' states, and a VIP that moves as planned is released when the other nodes
//! have its connections.

use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Duration;

use kodo_admin::relay::FromNode;
use kodo_node::io::{Input, Port, Token, VipIndex};
use kodo_node::status::Status;
use kodo_probe::servers::{ALIVE, Verdict, targets};
use kodo_sys::clock;

use super::{Helper, Level, Pid1};
use crate::child::messages::Child;
use crate::helpers::balancer::messages::{BalancerSetup, FromBalancer, Situation, ToBalancer};
use crate::helpers::net::messages::ToNet;

/// The longest wait of a node that boots.
const JOIN: Duration = Duration::from_secs(15);
/// The longest wait of a VIP. Its clients get no answer meanwhile.
const MOVE: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(super) struct Balancers {
    pub(super) helper: Helper,
    /// Until when the node waits before it joins.
    joins_at: Option<Duration>,
    /// Requests to remove a VIP, each with the end of its wait.
    moving: Vec<(Token, VipIndex, Duration)>,
    told: Situation,
    /// The helper's newest report.
    report: Option<OwnedFd>,
}

impl Balancers {
    pub(super) fn new(helper: Helper) -> Balancers {
        let joins_at = Some(clock::boottime() + JOIN);
        Balancers { helper, joins_at, moving: Vec::new(), told: Situation::default(), report: None }
    }

    pub(super) fn delays_join(&self) -> bool {
        self.joins_at.is_some()
    }

    pub(super) fn deadline(&self) -> Duration {
        self.moving
            .iter()
            .map(|(.., until)| *until)
            .chain(self.joins_at)
            .min()
            .unwrap_or(Duration::MAX)
    }
}

impl Pid1 {
    fn tell_balancer(&self, request: &ToBalancer) -> bool {
        self.balancers.as_ref().is_some_and(|it| it.helper.send(request).is_ok())
    }

    /// Gives helper and checker the balancers of the active file. `old` are those before.
    pub(super) fn renew_balancers(&mut self, old: &BalancerSetup) {
        let setup = self.plan.duties.balancers.clone();
        if setup == *old || self.balancers.is_none() {
            return;
        }
        let same_checks = targets(&setup.balancers) == targets(&old.balancers);
        if !self.tell_balancer(&ToBalancer::Setup(setup)) {
            self.note(
                Level::Alert,
                "the balancer helper hangs, and keeps the old rules: reboot this node",
            );
        }
        if !same_checks {
            self.restart_child(Child::Checker);
        }
    }

    /// A port works, with this link index.
    pub(super) fn balancer_port(&self, port: Port, index: u32) {
        if self.plan.crossover == Some(port) && !self.plan.duties.balancers.peers.is_empty() {
            self.tell_balancer(&ToBalancer::Crossover(index));
        }
    }

    /// Passes on changes of the cluster's state. Called regularly.
    pub(super) fn watch_balancers(&mut self, status: &Status) {
        let Some(balancers) = &mut self.balancers else { return };
        let held = status.groups.iter().filter(|group| group.holder.as_ref() == Some(&status.node));
        let situation = Situation {
            groups: held.map(|group| group.name.to_string()).collect(),
            marks: status.marks.to_vec(),
            conflicts: status
                .strangers
                .iter()
                .map(|it| (it.address.to_string(), it.mac.to_string()))
                .collect(),
        };
        if situation != balancers.told
            && balancers.helper.send(&ToBalancer::Cluster(situation.clone())).is_ok()
        {
            balancers.told = situation;
        }
    }

    /// Whether the removal of a VIP waits until its connections were sent. It is sent later then.
    pub(super) fn hold_for_table(&mut self, token: Token, vip: VipIndex) -> bool {
        let setup = &self.plan.duties.balancers;
        let addresses = self.plan.duties.vips.get(usize::from(vip.0)).into_iter().flatten();
        let balanced = addresses.map(|(address, _)| *address);
        let balanced: Vec<_> =
            balanced.filter(|at| setup.balancers.iter().any(|it| it.address == *at)).collect();
        let waits = !balanced.is_empty()
            && self.node.moves_as_planned(vip)
            && self.tell_balancer(&ToBalancer::Send(token, balanced));
        if let Some(balancers) = self.balancers.as_mut().filter(|_| waits) {
            balancers.moving.push((token, vip, clock::boottime() + MOVE));
        }
        waits
    }

    fn release_moving(&mut self, is_due: impl Fn(Token, Duration) -> bool) {
        let Some(balancers) = &mut self.balancers else { return };
        for (token, vip, _) in
            balancers.moving.extract_if(.., |(token, _, until)| is_due(*token, *until))
        {
            // If the helper takes no requests, the removal fails by its deadline.
            let _ = self.net.send(&ToNet::Bind(token, vip, 0, Vec::new()));
        }
    }

    /// Ends the waits whose time is over.
    pub(super) fn end_balancer_waits(&mut self, now: Duration) {
        self.release_moving(|_, until| now >= until);
        if self.balancers.as_mut().and_then(|it| it.joins_at.take_if(|at| now >= *at)).is_some() {
            self.note(
                Level::Warn,
                "balancers: joining without the connection table, or with unchecked servers",
            );
            self.tell_loading();
        }
    }

    pub(super) fn checker_event(&mut self) {
        if let Some((verdicts, _)) = self.hear::<Vec<Verdict>>(Child::Checker) {
            // The checker repeats its results.
            self.tell_balancer(&ToBalancer::Health(verdicts));
            self.children.owes(Child::Checker, 2 * ALIVE);
        }
    }

    /// Sends the newest report to the admin process.
    pub(super) fn tell_balancing(&self) {
        if let Some(report) = self.balancers.as_ref().and_then(|it| it.report.as_ref()) {
            self.children.send_with(Child::Admin, &FromNode::Balancing, Some(report.as_fd()));
        }
    }

    pub(super) fn balancer_event(&mut self) {
        let Some(balancers) = &self.balancers else { return };
        let heard = balancers.helper.receive(&mut self.buffer[..]);
        let (Some((message, memory)), Some(balancers)) =
            (self.message("balancer", heard), &mut self.balancers)
        else {
            return;
        };
        match message {
            FromBalancer::Ready => {
                balancers.joins_at = None;
                self.note(
                    Level::Info,
                    "balancers: all servers are checked, and the connection table is here",
                );
                self.tell_loading();
            }
            FromBalancer::Sent(sent) => self.release_moving(|token, _| token == sent),
            FromBalancer::Report => {
                balancers.report = memory;
                self.tell_balancing();
            }
            FromBalancer::Log(level, fact, text) => self.give(Input::Event(level, &fact, &text)),
        }
    }
}
