//! PID 1's side of the bgp helper.
//!
//! The kernel lets BGP and BFD leave only while this loop runs and the helper follows it. So routers
//! withdraw the routes of a node that is stuck.

use std::time::Duration;

use kodo_api::Peering;
use kodo_node::fact::{EventKind, Fact};
use kodo_node::io::{Input, VipIndex};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::bgp::{FromBgp, ToBgp};
use kodo_sys::clock;

use super::{Level, Pid1};

/// Time for BIRD to take a change of the routes.
const OVERDUE: Duration = Duration::from_secs(2);
/// Time for a restarted helper to adopt BIRD, which goes on without one.
const ADOPTION: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Bgp {
    /// The routes that the helper has, with the settings of the active file.
    told: Option<Vec<(VipIndex, u64)>>,
    /// Whether its answer to them is awaited.
    is_asked: bool,
    /// When BIRD counts as out of control, unless it has the present routes by then.
    overdue_at: Option<Duration>,
    peerings: Vec<Peering>,
    /// The engine's knowledge.
    is_peered: Option<bool>,
}

impl Pid1 {
    /// Gives the helper the routes, if they have changed.
    pub(super) fn tell_routes(&mut self) {
        let Some(speaker) = self.plan.duties.settings.get(&Process::Bgp) else { return };
        let is_known =
            self.bgp.told.as_ref().is_some_and(|it| it.iter().copied().eq(self.node.routes()));
        if is_known || self.bgp.is_asked {
            return;
        }
        self.bgp.overdue_at.get_or_insert(clock::boottime() + OVERDUE);
        let routes = self
            .node
            .routes()
            .flat_map(|(vip, epoch)| self.addresses(vip).map(move |it| (it, epoch)))
            .collect();
        if self.processes.tell(Process::Bgp, &ToBgp { speaker: speaker.clone(), routes }) {
            (self.bgp.told, self.bgp.is_asked) = (Some(self.node.routes().collect()), true);
        }
    }

    fn addresses(&self, vip: VipIndex) -> impl Iterator<Item = std::net::IpAddr> {
        self.plan.duties.vips.get(usize::from(vip.0)).into_iter().flatten().map(|it| it.0)
    }

    /// Another cluster file is active.
    pub(super) fn renew_routes(&mut self) {
        self.bgp.told = None;
    }

    /// Called at the start, and whenever the loop has earned a feeding of the watchdog.
    pub(super) fn keep_peerings(&mut self) {
        if !self.plan.duties.settings.contains_key(&Process::Bgp) {
            return;
        }
        self.tell_routes();
        let now = clock::boottime();
        let follows = self.bgp.overdue_at.is_none_or(|at| now < at);
        if follows {
            self.gate.pass_peerings(self.node.dead_at());
        }
        let has_peer = |vip: std::net::IpAddr| {
            self.bgp.peerings.iter().any(|it| it.established && it.peer.is_ipv4() == vip.is_ipv4())
        };
        let is_peered =
            follows && self.node.routed_vips().flat_map(|vip| self.addresses(vip)).all(has_peer);
        if self.bgp.is_peered.replace(is_peered) != Some(is_peered) {
            self.node.peered(now, is_peered);
        }
    }

    pub(super) fn tell_peerings(&self) {
        if !self.bgp.peerings.is_empty() {
            self.processes.tell(Process::Admin, &FromNode::Peerings(self.bgp.peerings.clone()));
        }
    }

    pub(super) fn bgp_ended(&mut self) {
        (self.bgp.told, self.bgp.is_asked) = (None, false);
        self.bgp.overdue_at.get_or_insert(clock::boottime() + ADOPTION);
    }

    fn take_peerings(&mut self, peerings: Vec<Peering>) {
        for new in &peerings {
            let was_up =
                self.bgp.peerings.iter().any(|it| it.peer == new.peer && it.problem().is_none());
            let (level, kind, text) = match (was_up, new.problem()) {
                (true, Some(text)) => (Level::Warn, EventKind::PeeringDown, text),
                (false, None) => (
                    Level::Info,
                    EventKind::PeeringUp,
                    format!("BGP and BFD with {} are up", new.peer),
                ),
                _ => continue,
            };
            self.give(Input::Event(level, &Fact::of(kind, &new.peer.to_string()), &text));
        }
        self.bgp.peerings = peerings;
        self.tell_peerings();
    }

    pub(super) fn bgp_event(&mut self) {
        match self.hear(Process::Bgp) {
            Some((FromBgp::Done, _)) => {
                (self.bgp.is_asked, self.bgp.overdue_at) = (false, None);
                self.tell_routes();
            }
            Some((FromBgp::Peerings(all), _)) => self.take_peerings(all),
            None => {}
        }
    }
}
