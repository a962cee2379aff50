//! PID 1's side of the filter helper and the conntrack process.

use std::time::Duration;

use kodo_api::{ForwardedTable, Reason};
use kodo_node::fact::LogClass;
use kodo_node::io::{Token, VipIndex};
use kodo_node::trial::TrialInput;
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::filter::{FromConntrack, FromFilter, ToConntrack, ToFilter};
use kodo_processes::plan::Plan;
use kodo_sys::clock;

use crate::pid1::Pid1;
use crate::pid1::network::balancer::JOIN_TIMEOUT;

#[derive(Debug)]
pub(super) struct Filter {
    /// The helper has not got all rules of the active file.
    pub(super) is_behind: bool,
    /// Until when a node that boots waits for the forwarded connections.
    pub(super) joins_at: Option<Duration>,
    /// One bit for each VIP that is bound.
    bound: u128,
    table: Option<ForwardedTable>,
}

impl Filter {
    pub(super) fn new(plan: &Plan) -> Filter {
        let has = |process| plan.duties.settings.contains_key(&process);
        Filter {
            is_behind: has(Process::Filter) && plan.state_partition.is_some(),
            joins_at: has(Process::Conntrack).then(|| clock::boottime() + JOIN_TIMEOUT),
            bound: 0,
            table: None,
        }
    }
}

/// What is about to happen to a VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VipBinding {
    Bound,
    Removed,
}

impl Pid1 {
    /// Sends the active file's rules to the filter helper if it lacks them. This is put off while a
    /// stored update, which may have stricter rules, can still be loaded.
    pub(crate) fn renew_filter(&mut self) {
        if self.network.filter.is_behind
            && !self.awaits_stored_change()
            && let Some(rules) = self.plan.duties.settings.get(&Process::Filter)
        {
            self.network.filter.is_behind = !self
                .processes
                .try_send(Process::Filter, &ToFilter::Load { rules: rules.clone(), is_open: true });
        }
    }

    /// Sets up a restarted helper. The kernel has kept the rules.
    pub(crate) fn resume_filter(&mut self) {
        self.network.filter.is_behind = true;
        self.renew_filter();
        self.connect_observer(Process::Admin, Process::Filter);
    }

    /// Periodic work: retries sending the rules, ends an overdue wait for the forwarded connections
    /// at boot, and clears their status once the conntrack process is no longer configured.
    pub(crate) fn watch_filter(&mut self, now: Duration) {
        self.renew_filter();
        if self.network.filter.joins_at.take_if(|at| now >= *at).is_some() {
            self.log_event(
                &LogClass::WARN,
                "joining without the forwarded connections of another node",
            );
            self.update_loading();
        }
        if !self.plan.duties.settings.contains_key(&Process::Conntrack)
            && self.network.filter.table.take().is_some()
        {
            self.publish_forwarded();
        }
    }

    /// Receives one message from the filter helper, and logs an alert if it reports a failure.
    pub(crate) fn handle_filter_message(&mut self) {
        match self.receive_from(Process::Filter) {
            Some((FromFilter::Loaded(Some(why)), _)) => {
                self.log_event(&Reason::Rules.raised(), &why);
            }
            Some((FromFilter::Tried(token, is_tried), _)) => {
                self.notify_trial(TrialInput::Done(token, is_tried));
            }
            Some((FromFilter::Loaded(None), _)) | None => {}
        }
    }

    /// Whether this node has bound a VIP of the group whose forwarded connections are replicated.
    pub(crate) fn is_gateway(&self) -> bool {
        self.network.filter.bound & self.plan.duties.gateway != 0
    }

    /// Records that a VIP is about to be bound or removed. If this node thereby becomes the gateway
    /// or ceases to be, notifies the conntrack process, or restarts it if that fails.
    pub(crate) fn update_gateway_role(&mut self, vip: VipIndex, binding: VipBinding) {
        let was = self.is_gateway();
        self.network.filter.bound = self.network.filter.bound & !(1 << vip.0)
            | u128::from(binding == VipBinding::Bound) << vip.0;
        if was != self.is_gateway()
            && !self.processes.try_send(Process::Conntrack, &ToConntrack::Active(!was))
        {
            self.restart(Process::Conntrack);
        }
    }

    /// Starts copying a VIP's newest connections to the other nodes: first the forwarded ones, then
    /// the balancers'. `token` is completed after both.
    pub(crate) fn flush(&mut self, token: Token, vip: VipIndex) {
        if !self.is_gateway()
            || !self.processes.try_send(Process::Conntrack, &ToConntrack::Flush(token, vip))
        {
            self.flush_table(token, vip);
        }
    }

    /// Sends the state of the table of forwarded connections to the admin process.
    pub(crate) fn publish_forwarded(&self) {
        self.processes
            .try_send(Process::Admin, &FromNode::Forwarded(self.network.filter.table.clone()));
    }

    /// Receives and handles one message from the conntrack process.
    pub(crate) fn handle_conntrack_message(&mut self) {
        match self.receive_from(Process::Conntrack).map(|(message, _)| message) {
            Some(FromConntrack::Loading) => {
                self.network.filter.joins_at =
                    self.network.filter.joins_at.map(|_| clock::boottime() + JOIN_TIMEOUT);
            }
            Some(FromConntrack::Ready) => {
                self.network.filter.joins_at = None;
                self.update_loading();
            }
            Some(FromConntrack::Flushed(token, vip)) => {
                self.flush_table(token, vip);
                self.perform_outputs();
            }
            Some(FromConntrack::Table(table)) => {
                self.network.filter.table = Some(table);
                self.publish_forwarded();
            }
            None => {}
        }
    }
}
