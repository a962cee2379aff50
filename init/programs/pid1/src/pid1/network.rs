//! The node's links, and all that passes or filters its traffic.

mod balancer;
mod bgp;
mod dhcp;
mod filter;
mod gate;
mod lines;
mod net;
mod nics;
mod ports;
mod proxy;

use std::time::Duration;

use kodo_node::io::{Input, Token, UnservedCounts};
use kodo_node::status::Name;
use kodo_processes::Process;
use kodo_processes::bgp::Sessions;
use kodo_processes::plan::Plan;
use kodo_processes::proxy::ProxyNodeState;
use kodo_sys::clock;
use kodo_sys::netlink::Events;

use self::balancer::Balancers;
use self::filter::Filter;
use self::gate::Gate;
use self::lines::HeartbeatLines;
use self::ports::Ports;
use crate::pid1::{Pid1, Processes};

pub(super) struct Network {
    pub(super) ports: Ports,
    pub(super) gate: Gate,
    link_events: Events,
    lines: HeartbeatLines,
    filter: Filter,
    bgp: Sessions,
    balancers: Option<Balancers>,
    /// The state of the real servers, as the balancer helper and the proxy helper report it.
    servers: [Vec<(Name, UnservedCounts)>; 2],
    /// What the proxy helper was last sent.
    published_proxies: Option<ProxyNodeState>,
    /// The newest request to bind a VIP. The net helper answers removals in the same way.
    binding: Option<Token>,
}

impl Network {
    pub(super) fn new(plan: &Plan, processes: &Processes, link_events: Events) -> Network {
        Network {
            ports: Ports::new(plan),
            gate: Gate::new(),
            link_events,
            lines: HeartbeatLines::new(plan),
            filter: Filter::new(plan),
            bgp: Sessions::default(),
            balancers: processes.runs(Process::Balancer).then(Balancers::new),
            servers: Default::default(),
            published_proxies: None,
            binding: None,
        }
    }

    pub(super) fn deadline(&self) -> Duration {
        let balancers = self.balancers.as_ref().map_or(Duration::MAX, Balancers::deadline);
        self.lines.deadline().min(self.ports.deadline()).min(balancers)
    }

    /// Whether the node may have to receive other nodes' connections before it joins.
    pub(super) fn has_connection_table(&self) -> bool {
        self.balancers.is_some() || self.filter.joins_at.is_some()
    }

    /// Marks the packet filter's rules as changed.
    pub(super) fn outdate_filter(&mut self) {
        self.filter.is_behind = true;
    }
}

impl Pid1 {
    /// Stores the balancer or proxy helper's report on its real servers, and passes the reports of
    /// both helpers to the node.
    fn handle_server_report(&mut self, helper: Process, report: Vec<(Name, UnservedCounts)>) {
        self.network.servers[usize::from(helper == Process::Proxy)] = report;
        self.handle_input(Input::Servers(&self.network.servers.concat()));
    }

    /// Tells the node whether it must wait for files or for the connection table before it joins.
    pub(crate) fn update_loading(&mut self) {
        let table = self.network.balancers.as_ref().is_some_and(Balancers::delays_join)
            || self.network.filter.joins_at.is_some();
        self.node.set_files_loading(clock::boottime(), table || self.is_loading_files());
        self.perform_outputs();
    }
}
