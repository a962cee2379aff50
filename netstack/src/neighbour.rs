//! The next hop to a host, found without the kernel's routes and neighbours.
//!
//! Owns when to ask for its hardware address, and which answers to accept. A known address stays in
//! use until another one replaces it, also while the question is repeated.

use core::net::IpAddr;

use crate::config::PortConfig;
use crate::limits;
use crate::packet::{self, Frame};
use crate::types::{Mac, Now, Port};

/// The next hop to one host, and the state of resolving its hardware address.
#[derive(Debug)]
pub(crate) struct NextHop {
    pub(crate) port: Port,
    /// `None` if the host cannot be reached from the port.
    pub(crate) route: Option<Route>,
    /// Whether the port has a device and carrier.
    pub(crate) link: bool,
    mac: Option<Mac>,
    /// When the address last proved right: a resolution, or an answer through this hop.
    confirmed_at: Option<Now>,
    asked_at: Option<Now>,
    /// A question for the address waits to be sent.
    question: bool,
}

impl NextHop {
    /// The next hop from this port to `host`.
    pub(crate) fn to(host: IpAddr, port: Port, config: &PortConfig) -> NextHop {
        NextHop {
            port,
            route: Route::to(host, config),
            link: false,
            mac: None,
            confirmed_at: None,
            asked_at: None,
            question: false,
        }
    }

    /// Handles a change of the port's link. `is_new_device` is true if the port has another device
    /// now. Returns whether the address must be resolved again, so that data that waits for it is
    /// outdated.
    pub(crate) fn handle_link(&mut self, up: bool, is_new_device: bool) -> bool {
        let reset = !up || is_new_device || !self.link;
        self.link = up;
        if reset {
            self.mac = None;
            self.confirmed_at = None;
            self.asked_at = None;
            self.question = false;
        }
        reset
    }

    /// Whether packets can be sent to the host now.
    pub(crate) fn is_known(&self) -> bool {
        self.mac.is_some()
    }

    /// Handles a claim on `address`, which may be that of the next hop.
    pub(crate) fn learn(&mut self, now: Now, address: IpAddr, mac: Mac, replaces: bool) {
        let ours = self.route.is_some_and(|route| route.hop == address);
        if ours && (replaces || self.mac.is_none_or(|known| known == mac)) {
            self.mac = Some(mac);
            self.confirmed_at = Some(now);
        }
    }

    /// Records that an answer came back through this hop.
    pub(crate) fn confirm(&mut self, now: Now) {
        self.confirmed_at = Some(now);
    }

    /// Queues a question for the address, if one is due.
    pub(crate) fn resolve_if_due(&mut self, now: Now) {
        let is_old =
            |at: Option<Now>| at.is_none_or(|at| now.saturating_sub(at) >= limits::ASK_INTERVAL);
        if (self.mac.is_none() || is_old(self.confirmed_at)) && is_old(self.asked_at) {
            self.resolve_now(now);
        }
    }

    /// Queues a question for the address.
    pub(crate) fn resolve_now(&mut self, now: Now) {
        self.asked_at = Some(now);
        self.question = true;
    }

    /// The queued question, from the port's hardware address.
    pub(crate) fn take_question(&mut self, mac: Mac) -> Option<Frame> {
        let Route { own, hop } = self.route?;
        if core::mem::take(&mut self.question) { packet::ask(mac, own, hop) } else { None }
    }

    /// Our source address, and the hardware addresses of a packet to the host.
    pub(crate) fn addresses(&self, mac: Mac) -> Option<(IpAddr, (Mac, Mac))> {
        Some((self.route?.own, (mac, self.mac?)))
    }
}

/// The route from a port to a host: our source address, and the next hop. It is independent of the
/// kernel's routes, and does not change while the node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) own: IpAddr,
    pub(crate) hop: IpAddr,
}

impl Route {
    /// A host in a network of the port is reached directly, any other by the most specific route,
    /// or through the first gateway that is in such a network. `None` when there is no way. The
    /// host can then never answer.
    pub(crate) fn to(target: IpAddr, port: &PortConfig) -> Option<Route> {
        let source_for = |hop: IpAddr| {
            let addresses = port.addresses.iter();
            let near = addresses.clone().find(|prefix| prefix.contains(hop));
            // A link-local next hop is reachable on every port, whatever the port's networks.
            let any =
                || addresses.clone().find(|prefix| is_link_local(hop) && prefix.address.is_ipv6());
            near.or_else(any).map(|prefix| prefix.address)
        };
        let routes = port.routes.iter().filter(|(network, _)| network.contains(target));
        // The first of these candidates for which the port has a source address.
        core::iter::once(target)
            .chain(routes.max_by_key(|(network, _)| network.len).map(|(_, via)| *via))
            .chain(port.gateways.iter().copied())
            .filter(|hop| hop.is_ipv4() == target.is_ipv4())
            .find_map(|hop| source_for(hop).map(|own| Route { own, hop }))
    }
}

fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Prefix;
    use core::net::Ipv4Addr;

    const A: Mac = Mac([2, 0, 0, 0, 0, 1]);
    const B: Mac = Mac([2, 0, 0, 0, 0, 2]);

    const HOP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    fn at(ms: u64) -> Now {
        Now::from_millis(ms)
    }

    fn next_hop() -> NextHop {
        let mut port = PortConfig::default();
        let own = Prefix { address: Ipv4Addr::new(10, 0, 0, 1).into(), len: 24 };
        port.addresses.push(own).unwrap();
        NextHop::to(HOP, Port(0), &port)
    }

    fn asks(hop: &mut NextHop, ms: u64) -> bool {
        hop.resolve_if_due(at(ms));
        hop.take_question(A).is_some()
    }

    #[test]
    fn resolution_is_retried_once_a_second() {
        let mut hop = next_hop();
        let questions = (0..3000).step_by(100).filter(|ms| asks(&mut hop, *ms)).count();
        assert_eq!(questions, 3);
        hop.learn(at(3000), HOP, A, false);
        assert!(!asks(&mut hop, 3500));
    }

    #[test]
    fn silent_hop_is_resolved_again_and_keeps_its_address() {
        let mut hop = next_hop();
        hop.learn(at(0), HOP, A, true);
        hop.confirm(at(5000));
        assert!(!asks(&mut hop, 5999));
        assert!(asks(&mut hop, 6000));
        assert_eq!(hop.mac, Some(A));
    }

    #[test]
    fn an_advertisement_without_override_replaces_nothing() {
        let mut hop = next_hop();
        hop.learn(at(0), HOP, A, true);
        hop.learn(at(1), HOP, B, false);
        assert_eq!(hop.mac, Some(A));
        hop.learn(at(2), HOP, B, true);
        assert_eq!(hop.mac, Some(B));
    }
}
