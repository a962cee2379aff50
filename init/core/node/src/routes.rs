//! Routed VIPs: which routes this node announces, and whether its BGP speaker may go on.
//!
//! - The route of each new holder is better than those before it.
//! - In a planned move, the old node keeps its route, as the worst one, until the routers have the
//!   new one.
//! - A node withdraws the route of a clone while it leaves the clients to others.
//! - BGP and BFD pass only while this loop runs and the speaker follows it. So routers withdraw the
//!   routes of a node that is stuck.
//! - Clients reach the node only if routers listen to it.

use kodo_engine::Now;
use kodo_resource::vip::Vip;

use crate::io::{Output, RoutePreference, SpeakerEvent, VipIndex};
use crate::limits;
use crate::node::Node;

/// Time for the speaker to take a change of the routes.
const SPEAKER_TIMEOUT: Now = Now::from_secs(2);
/// Time for a restarted helper to adopt BIRD, which goes on without one.
const ADOPTION_TIMEOUT: Now = Now::from_secs(5);

type Routes = [Option<RoutePreference>; limits::VIPS];

#[derive(Debug)]
pub(crate) struct Routing {
    /// The routes that the speaker was given, with the settings of the active file.
    sent_routes: Option<Routes>,
    /// Whether the speaker can take routes now.
    is_idle: bool,
    /// When the speaker counts as out of control, unless it has the present routes by then.
    overdue_at: Option<Now>,
    /// Whether each routed VIP has an established session.
    has_sessions: bool,
    /// Whether routers listen to this node, as last reported to the engine.
    is_peered: bool,
    /// Whether the loop has earned a feeding of the watchdog, and with it more time for BGP and
    /// BFD.
    pub(crate) is_fed: bool,
    /// By VIP: until when its route stays after a planned move.
    leaving: [Option<Now>; limits::VIPS],
}

impl Routing {
    pub(crate) fn new() -> Routing {
        Routing {
            sent_routes: None,
            is_idle: true,
            overdue_at: None,
            has_sessions: false,
            is_peered: true,
            is_fed: false,
            leaving: [None; limits::VIPS],
        }
    }

    /// Makes the next poll send the routes to the speaker again. Called when another cluster file
    /// becomes active.
    pub(crate) fn resend_routes(&mut self) {
        self.sent_routes = None;
    }
}

impl Node {
    pub(crate) fn is_routed(&self, vip: VipIndex) -> bool {
        self.config.netstack.vips.get(vip).is_some_and(|config| config.routed)
    }

    /// Whether `vip` is a routed VIP that several nodes announce at once.
    pub(crate) fn is_anycast(&self, vip: VipIndex) -> bool {
        self.is_routed(vip)
            && !self.config.engine.resources[self.vip_resource(vip).index()]
                .exclusivity
                .is_exclusive()
    }

    pub(crate) fn routed_vips(&self) -> impl Iterator<Item = VipIndex> {
        self.config.netstack.vips.iter().filter(|(_, config)| config.routed).map(|(vip, _)| vip)
    }

    /// The routed VIPs that this node announces, each with the preference of its route.
    pub fn routes(&self) -> impl Iterator<Item = (VipIndex, RoutePreference)> {
        self.routed_vips().filter_map(|vip| Some((vip, self.route(vip)?)))
    }

    /// The preference of a VIP's route. `None` if this node does not announce it.
    fn route(&self, vip: VipIndex) -> Option<RoutePreference> {
        if self.vips[usize::from(vip.0)] != Vip::Up {
            return self.routing.leaving[usize::from(vip.0)].map(|_| RoutePreference::Leaving);
        }
        match self.group_of(self.vip_resource(vip)) {
            Some(group) if !self.is_anycast(vip) => {
                Some(RoutePreference::Tenure(self.engine.claim(group).tenure))
            }
            Some(group)
                if self.engine.leaves_clients_to_others(group) || self.is_draining_clone(group) =>
            {
                None
            }
            _ => Some(RoutePreference::Tenure(0)),
        }
    }

    /// Keeps announcing a VIP that stops for a planned move, for at most `HAND_OVER`. Applies only
    /// to a routed VIP that is not anycast and whose group has a successor.
    pub(crate) fn keep_route(&mut self, vip: VipIndex) {
        let group = self.group_of(self.vip_resource(vip));
        if self.is_routed(vip)
            && !self.is_anycast(vip)
            && group.is_some_and(|group| self.engine.successor(group).is_some())
        {
            self.routing.leaving[usize::from(vip.0)] = Some(self.now + limits::HAND_OVER);
        }
    }

    /// Withdraws the routes that `keep_route` has kept, once the routers have had time to learn the
    /// new node's route, or at the deadline.
    pub(crate) fn end_leaving_routes(&mut self) {
        for (vip, _) in self.config.netstack.vips.iter() {
            let Some(mut until) = self.routing.leaving[usize::from(vip.0)] else { continue };
            if self.is_served_elsewhere(vip) {
                until = until.min(self.now + limits::ROUTERS);
            }
            self.routing.leaving[usize::from(vip.0)] = (self.now < until).then_some(until);
        }
    }

    /// Records a change in the state of the BGP speaker.
    pub(crate) fn handle_speaker(&mut self, event: SpeakerEvent) {
        let routing = &mut self.routing;
        match event {
            SpeakerEvent::Started => routing.is_idle = true,
            SpeakerEvent::Done => {
                routing.is_idle = true;
                routing.overdue_at = None;
            }
            SpeakerEvent::Heard(has_sessions) => routing.has_sessions = has_sessions,
            SpeakerEvent::Ended => {
                routing.sent_routes = None;
                routing.is_idle = false;
                routing.overdue_at.get_or_insert(self.now + ADOPTION_TIMEOUT);
            }
        }
    }

    /// Whether the speaker has taken the latest routes, or still has time to do so.
    fn is_speaker_responsive(&self) -> bool {
        self.routing.overdue_at.is_none_or(|at| self.now < at)
    }

    /// Tells the engine whether routers listen to this node. False if it knows that already.
    pub(crate) fn report_peering(&mut self) -> bool {
        let is_peered =
            !self.config.has_peers || (self.routing.has_sessions && self.is_speaker_responsive());
        let has_changed = core::mem::replace(&mut self.routing.is_peered, is_peered) != is_peered;
        if has_changed {
            self.engine.handle_peering(self.now, is_peered);
        }
        has_changed
    }

    /// The next output for BGP: more time for BGP and BFD packets to pass the gate, or changed
    /// routes for the speaker.
    pub(crate) fn poll_routing(&mut self) -> Option<Output> {
        if !self.config.has_peers {
            return None;
        }
        if core::mem::take(&mut self.routing.is_fed) && self.is_speaker_responsive() {
            // The other nodes would declare this one dead then, if it stopped now.
            return Some(Output::PassPeerings(self.now + self.config.engine.timing.deadtime));
        }
        let mut routes = [None; limits::VIPS];
        self.routes().for_each(|(vip, preference)| routes[usize::from(vip.0)] = Some(preference));
        if !self.routing.is_idle || self.routing.sent_routes == Some(routes) {
            return None;
        }
        self.routing.overdue_at.get_or_insert(self.now + SPEAKER_TIMEOUT);
        self.routing.sent_routes = Some(routes);
        self.routing.is_idle = false;
        Some(Output::Routes)
    }
}
