//! The router of routed VIPs, and each machine's BGP speaker.
//!
//! Owns the router's table. Updates arrive late, some only after a repetition, and never out of
//! order. A session ends when BFD has been silent for three intervals.

use core::time::Duration;

use kodo_node::Node;
use kodo_node::io::{self, RoutePreference};

use crate::clock::At;
use crate::cluster::LAN_PORT;
use crate::facts::RouteChange;
use crate::plan::{Plan, RouterPlan};
use crate::queue::{Event, MachineEvent};
use crate::rng::Rng;
use crate::world::World;

/// The time in which BFD notices a silent machine.
pub(crate) const BFD: Duration = Duration::from_millis(900);
const HANDSHAKE: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// To the first group's VIP, and to the active-active one.
pub(crate) type Routes = [Option<RoutePreference>; 2];

/// A machine's BIRD, and the gate in front of it.
#[derive(Debug, Default)]
pub(crate) struct Speaker {
    routes: Routes,
    /// On the machine's own clock.
    pub(crate) passes_until: Duration,
    /// What PID 1 was told.
    is_heard: bool,
    pub(crate) is_dead: bool,
}

impl Speaker {
    pub(crate) fn die(&mut self) {
        self.routes = Routes::default();
        self.is_heard = false;
        self.is_dead = true;
    }
}

/// The router's BGP session with one machine.
#[derive(Clone, Debug, Default)]
struct Session {
    is_up: bool,
    /// Since when the machine's packets contradict that.
    contradicted_at: Option<At>,
    routes: Routes,
    /// Since when it has a route to the first group's VIP.
    routed_at: At,
    update: Option<(At, Routes)>,
}

#[derive(Debug)]
pub(crate) struct Router {
    plan: RouterPlan,
    sessions: Vec<Session>,
    rng: Rng,
}

impl Router {
    pub(crate) fn new(plan: &Plan) -> Option<Router> {
        let sessions = vec![Session::default(); plan.cluster.nodes];
        Some(Router {
            plan: plan.cluster.router?,
            sessions,
            rng: Rng::stream(plan.seed, "router", 0),
        })
    }

    /// The machine that gets the clients of the first group's VIP.
    pub(crate) fn next_hop(&self) -> Option<usize> {
        let rank = |(machine, session): (usize, &Session)| {
            let preference = session.routes[0]?;
            let preference = if self.plan.compares_med {
                preference
            } else {
                preference.min(RoutePreference::Tenure(0))
            };
            Some((preference, core::cmp::Reverse(session.routed_at), machine))
        };
        self.sessions.iter().enumerate().filter_map(rank).max().map(|(.., machine)| machine)
    }

    /// Follows one machine. `announced` is `None` while its packets do not arrive.
    fn update_session(&mut self, now: At, machine: usize, announced: Option<Routes>) {
        let session = &mut self.sessions[machine];
        session.contradicted_at =
            (session.is_up != announced.is_some()).then(|| session.contradicted_at.unwrap_or(now));
        if session
            .contradicted_at
            .is_some_and(|at| now >= at + if session.is_up { BFD } else { HANDSHAKE })
        {
            *session = Session { is_up: !session.is_up, ..Session::default() };
        }
        if let Some((_, routes)) = session.update.take_if(|(at, _)| now >= *at) {
            session.routed_at = if session.routes[0].is_none() { now } else { session.routed_at };
            session.routes = routes;
        }
        if let Some(routes) = announced
            .filter(|routes| session.is_up && session.update.is_none() && *routes != session.routes)
        {
            let longest = if self.rng.chance(200) { self.plan.delay } else { self.plan.delay / 5 };
            session.update = Some((now + self.rng.time(Duration::ZERO, longest), routes));
        }
    }
}

impl World {
    /// Updates the router's table, and sends a client to each machine of the active-active VIP.
    pub(crate) fn run_router(&mut self) {
        let now = self.now();
        let Some(mut router) = self.router.take() else { return };
        let mut is_routed = false;
        let mut is_served = true;
        for id in 0..router.sessions.len() {
            let machine = &mut self.machines[id];
            let before = router.sessions[id].routes;
            let local =
                if machine.is_kernel_running() { machine.clock.local(now) } else { Duration::MAX };
            let is_connected = machine.ports[usize::from(LAN_PORT)].carrier;
            let is_announcing = is_connected
                && !machine.faults.no_session
                && !machine.kernel.speaker.is_dead
                && local < machine.kernel.speaker.passes_until;
            router.update_session(now, id, is_announcing.then_some(machine.kernel.speaker.routes));
            let Session { is_up, routes, .. } = router.sessions[id];
            for vip in
                (0..routes.len()).filter(|vip| routes[*vip].is_some() != before[*vip].is_some())
            {
                self.facts.routes.push(RouteChange {
                    at: now,
                    machine: id,
                    vip,
                    is_present: routes[vip].is_some(),
                });
            }
            if routes[1].is_some() {
                let agent = self.plan.cluster.group_count();
                is_routed = true;
                is_served &= is_connected
                    && machine.kernel.answers_on_second_lan(0, local)
                    && machine.serves(agent, now)
                    && !machine.faults.no_servers;
            }
            if machine.is_kernel_running()
                && !machine.kernel.speaker.is_dead
                && core::mem::replace(&mut machine.kernel.speaker.is_heard, is_up) != is_up
            {
                self.schedule_event(
                    id,
                    POLL_INTERVAL,
                    MachineEvent::Speaker(io::SpeakerEvent::Heard(is_up)),
                );
            }
        }
        self.facts.shared_failures.extend((!is_routed || !is_served).then_some(now));
        self.router = Some(router);
        self.queue.after(POLL_INTERVAL, Event::Router);
    }

    /// Sends a node's present routes to its BGP speaker.
    pub(crate) fn send_routes_to_speaker(&mut self, id: usize, node: &Node) {
        let mut routes = Routes::default();
        node.routes()
            .for_each(|(vip, preference)| routes[usize::from(vip.0 > 0)] = Some(preference));
        let wait = self.machines[id].rng.time(Duration::from_millis(1), Duration::from_millis(30));
        self.schedule_event(id, wait, MachineEvent::ApplyRoutes(routes));
    }

    /// Lets the speaker announce these routes, or tries again later if it takes no changes.
    pub(crate) fn apply_speaker_routes(&mut self, id: usize, routes: Routes) {
        if self.machines[id].kernel.speaker.is_dead {
            return;
        }
        if self.machines[id].faults.deaf_speaker {
            return self.schedule_event(id, POLL_INTERVAL, MachineEvent::ApplyRoutes(routes));
        }
        let now = self.now();
        self.story.log_machine(now, id, format_args!("announces {routes:?}"));
        self.machines[id].kernel.speaker.routes = routes;
        self.deliver_to_pid1(id, MachineEvent::Speaker(io::SpeakerEvent::Done));
    }
}
