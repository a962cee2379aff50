//! The next hop to a host, found without the kernel's routes and neighbours.
//!
//! Owns when to ask for its hardware address, and which answers to accept. A known address stays in
//! use until another one replaces it, also while the question is repeated.

use core::net::IpAddr;

use crate::config::PortConfig;
use crate::limits;
use crate::packet::{self, Frame};
use crate::types::{Mac, Now, Port};

#[derive(Debug)]
pub(crate) struct NextHop {
    pub(crate) port: Port,
    /// `None` if the host cannot be reached from the port.
    pub(crate) route: Option<Route>,
    /// Whether the port has a device and carrier.
    pub(crate) link: bool,
    mac: Option<Mac>,
    /// When the address last proved right: a resolution, or an answer through this hop.
    confirmed: Option<Now>,
    asked: Option<Now>,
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
            confirmed: None,
            asked: None,
            question: false,
        }
    }

    /// The port became usable or unusable. `anew` if it has another device now. Returns whether
    /// the address must be resolved again, so that data that waits for it is outdated.
    pub(crate) fn link(&mut self, up: bool, anew: bool) -> bool {
        let reset = !up || anew || !self.link;
        self.link = up;
        if reset {
            self.mac = None;
            self.confirmed = None;
            self.asked = None;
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
            self.confirmed = Some(now);
        }
    }

    /// An answer came back through this hop.
    pub(crate) fn works(&mut self, now: Now) {
        self.confirmed = Some(now);
    }

    /// Queues a question for the address, if one is due.
    pub(crate) fn ask(&mut self, now: Now) {
        let old =
            |at: Option<Now>| at.is_none_or(|at| now.saturating_sub(at) >= limits::ASK_INTERVAL);
        if (self.mac.is_none() || old(self.confirmed)) && old(self.asked) {
            self.ask_at_once(now);
        }
    }

    /// Queues a question for the address.
    pub(crate) fn ask_at_once(&mut self, now: Now) {
        self.asked = Some(now);
        self.question = true;
    }

    /// The queued question, from the port's hardware address.
    pub(crate) fn take_question(&mut self, mac: Mac) -> Option<Frame> {
        let Route { own, hop } = self.route?;
        core::mem::take(&mut self.question).then(|| packet::ask(mac, own, hop))?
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
        let own = |hop: IpAddr| {
            let addresses = port.addresses.iter();
            let near = addresses.clone().find(|prefix| prefix.contains(hop));
            // A link-local next hop is reachable on every port, whatever the port's networks.
            let any =
                || addresses.clone().find(|prefix| link_local(hop) && prefix.address.is_ipv6());
            near.or_else(any).map(|prefix| prefix.address)
        };
        let routes = port.routes.iter().filter(|(network, _)| network.contains(target));
        core::iter::once(target)
            .chain(routes.max_by_key(|(network, _)| network.len).map(|(_, via)| *via))
            .chain(port.gateways.iter().copied())
            .filter(|hop| hop.is_ipv4() == target.is_ipv4())
            .find_map(|hop| own(hop).map(|own| Route { own, hop }))
    }
}

fn link_local(address: IpAddr) -> bool {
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
        hop.ask(at(ms));
        hop.take_question(A).is_some()
    }

    #[test]
    fn asks_once_a_second_until_it_knows() {
        let mut hop = next_hop();
        let asked = (0..3000).step_by(100).filter(|ms| asks(&mut hop, *ms)).count();
        assert_eq!(asked, 3);
        hop.learn(at(3000), HOP, A, false);
        assert!(!asks(&mut hop, 3500));
    }

    #[test]
    fn asks_again_when_nothing_comes_back_but_keeps_what_it_knew() {
        let mut hop = next_hop();
        hop.learn(at(0), HOP, A, true);
        hop.works(at(5000));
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
