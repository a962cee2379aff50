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
pub(crate) struct Connections(Vec<OpenConnection>);

/// One open connection.
#[derive(Debug)]
struct OpenConnection {
    address: IpAddr,
    operator: Arc<AtomicBool>,
    /// Either end can close it. Dropping it ends the connection.
    place: oneshot::Sender<()>,
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub(crate) struct RequestSender {
    pub(crate) address: IpAddr,
    operator: Arc<AtomicBool>,
    /// Whether a part of a stream was sent since the last check.
    pub(crate) is_streaming: Arc<AtomicBool>,
}

impl RequestSender {
    /// Notes that this client presented a valid token.
    pub(crate) fn mark_as_operator(&self) {
        self.operator.store(true, Ordering::Relaxed);
    }
}

impl Connections {
    /// Registers a new connection. Returns the receiver that ends the connection when its sender is
    /// dropped, and the address of the client whose connection was closed to make room.
    pub(crate) fn register(
        &mut self,
        address: IpAddr,
    ) -> (RequestSender, oneshot::Receiver<()>, Option<IpAddr>) {
        self.0.retain(|open| !open.place.is_closed());
        let count_from = |address| {
            let all = self.0.iter().map(|open| source(open.address));
            all.filter(|other| *other == source(address)).count()
        };
        let source_is_full = count_from(address) >= limits::CONNECTIONS_PER_SOURCE;
        let full = source_is_full || self.0.len() >= limits::CONNECTIONS;
        // At a limit, close the oldest connection without a token of the busiest source. A source
        // at its own limit loses one of its own connections.
        let candidates = self.0.iter().enumerate().filter(|(_, open)| {
            full && (!source_is_full || source(open.address) == source(address))
        });
        let closed = candidates.min_by_key(|(_, open)| {
            let operator = open.operator.load(Ordering::Relaxed);
            (operator, Reverse(count_from(open.address)))
        });
        let closed = closed.map(|(at, _)| at).map(|at| self.0.remove(at).address);
        let (place, held) = oneshot::channel();
        let operator = Arc::default();
        let peer = RequestSender {
            address,
            operator: Arc::clone(&operator),
            is_streaming: Arc::default(),
        };
        self.0.push(OpenConnection { address, operator, place });
        (peer, held, closed)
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
    fn connections_without_a_token_are_closed_first() {
        let mut connections = Connections::default();
        let (anna, mut annas, _) = connections.register(address(1));
        anna.mark_as_operator();
        let (_, mut quiet, _) = connections.register(address(2));
        let mut held = Vec::new();
        for n in 0..10 * limits::CONNECTIONS {
            let client = address(u8::try_from(3 + n % 6).unwrap());
            let (_, place, closed) = connections.register(client);
            held.push(place);
            assert!(closed.is_none_or(|closed| closed != address(1) && closed != address(2)));
        }
        assert_eq!(connections.0.len(), limits::CONNECTIONS);
        let ends = |place: &mut oneshot::Receiver<()>| {
            place.try_recv() == Err(oneshot::error::TryRecvError::Closed)
        };
        assert!(!ends(&mut annas) && !ends(&mut quiet));
        assert!(ends(&mut held[0]), "the oldest of the crowd went first");
        drop(held);
        connections.register(address(9));
        assert_eq!(connections.0.len(), 3, "places come back");
    }

    #[test]
    fn source_at_its_limit_loses_its_own_connection() {
        let mut connections = Connections::default();
        let held: Vec<_> = (0..=limits::CONNECTIONS_PER_SOURCE)
            .map(|_| connections.register(address(1)))
            .collect();
        assert_eq!(connections.0.len(), limits::CONNECTIONS_PER_SOURCE);
        assert_eq!(held.last().unwrap().2, Some(address(1)));
    }

    #[test]
    fn oldest_connection_is_closed_when_all_have_tokens() {
        let mut connections = Connections::default();
        let enter = |n| {
            let (peer, place, closed) = connections.register(address(u8::try_from(n).unwrap()));
            peer.mark_as_operator();
            (place, closed)
        };
        let held: Vec<_> = (0..=limits::CONNECTIONS).map(enter).collect();
        assert_eq!(held.last().unwrap().1, Some(address(0)), "the oldest goes");
    }
}
