//! The limit on open connections, and the choice of the connection that is closed at the limit.
//!
//! A new client is always accepted, because it may have a valid token. So an operator always gets
//! in. Connections without a valid token are closed first, beginning with the source that has the
//! most. An IPv6 source is its /64, because one machine can use all addresses in it.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::oneshot;

use crate::limits;

/// All open connections, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Connections(Vec<Open>);

#[derive(Debug)]
struct Open {
    address: IpAddr,
    operator: Arc<AtomicBool>,
    /// Either end can close it. Dropping it ends the connection.
    place: oneshot::Sender<()>,
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    operator: Arc<AtomicBool>,
    /// Whether a part of a stream was sent since the last look.
    pub(crate) is_streaming: Arc<AtomicBool>,
}

impl Peer {
    /// Notes that this client presented a valid token.
    pub(crate) fn mark_as_operator(&self) {
        self.operator.store(true, Ordering::Relaxed);
    }
}

impl Connections {
    /// Registers a new connection. Returns the receiver that ends the connection when its sender is
    /// dropped, and the address of the client whose connection was closed to make room.
    pub(crate) fn enter(
        &mut self,
        address: IpAddr,
    ) -> (Peer, oneshot::Receiver<()>, Option<IpAddr>) {
        self.0.retain(|open| !open.place.is_closed());
        let of = |address| {
            let all = self.0.iter().map(|open| source(open.address));
            all.filter(|other| *other == source(address)).count()
        };
        let crowd = of(address) >= limits::CONNECTIONS_PER_SOURCE;
        let full = crowd || self.0.len() >= limits::CONNECTIONS;
        let candidates = self
            .0
            .iter()
            .enumerate()
            .filter(|(_, open)| full && (!crowd || source(open.address) == source(address)));
        let gone = candidates.min_by_key(|(_, open)| {
            let operator = open.operator.load(Ordering::Relaxed);
            (operator, Reverse(of(open.address)))
        });
        let gone = gone.map(|(at, _)| at).map(|at| self.0.remove(at).address);
        let (place, held) = oneshot::channel();
        let operator = Arc::default();
        let peer = Peer { address, operator: Arc::clone(&operator), is_streaming: Arc::default() };
        self.0.push(Open { address, operator, place });
        (peer, held, gone)
    }
}

/// The address, or the IPv6 network, that counts as one source.
fn source(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX)).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// How a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Plain,
    Tls,
    /// From the notify process, on loopback.
    Local,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, last])
    }

    #[test]
    fn an_ipv6_network_is_one_source() {
        let of = |text: &str| source(text.parse().unwrap());
        assert_eq!(of("fd00::1"), of("fd00::2:3:4:5"));
        assert_ne!(of("fd00::1"), of("fd00:0:0:1::1"));
        assert_eq!(of("::ffff:192.0.2.1"), of("192.0.2.1"));
    }

    #[test]
    fn a_crowd_gives_way_and_operators_stay() {
        let mut connections = Connections::default();
        let (anna, mut annas, _) = connections.enter(address(1));
        anna.mark_as_operator();
        let (_, mut quiet, _) = connections.enter(address(2));
        let mut held = Vec::new();
        for n in 0..10 * limits::CONNECTIONS {
            let crowd = address(u8::try_from(3 + n % 6).unwrap());
            let (_, place, gone) = connections.enter(crowd);
            held.push(place);
            assert!(gone.is_none_or(|gone| gone != address(1) && gone != address(2)));
        }
        assert_eq!(connections.0.len(), limits::CONNECTIONS);
        let ends = |place: &mut oneshot::Receiver<()>| {
            place.try_recv() == Err(oneshot::error::TryRecvError::Closed)
        };
        assert!(!ends(&mut annas) && !ends(&mut quiet));
        assert!(ends(&mut held[0]), "the oldest of the crowd went first");
        drop(held);
        connections.enter(address(9));
        assert_eq!(connections.0.len(), 3, "places come back");
    }

    #[test]
    fn one_source_makes_room_for_itself() {
        let mut connections = Connections::default();
        let held: Vec<_> =
            (0..=limits::CONNECTIONS_PER_SOURCE).map(|_| connections.enter(address(1))).collect();
        assert_eq!(connections.0.len(), limits::CONNECTIONS_PER_SOURCE);
        assert_eq!(held.last().unwrap().2, Some(address(1)));
    }

    #[test]
    fn an_operator_gets_in_among_operators() {
        let mut connections = Connections::default();
        let enter = |n| {
            let (peer, place, gone) = connections.enter(address(u8::try_from(n).unwrap()));
            peer.mark_as_operator();
            (place, gone)
        };
        let held: Vec<_> = (0..=limits::CONNECTIONS).map(enter).collect();
        assert_eq!(held.last().unwrap().1, Some(address(0)), "the oldest goes");
    }
}
