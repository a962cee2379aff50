//! The time process: queries the NTP servers by SNTP (RFC 4330), at a rate that they allow.
//!
//! It only reports what [`select`] concludes. The dev helper sets the clock.

mod packet;
mod select;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use kodo_config::cluster::{Cluster, Node};
use kodo_processes::channel::Link;
use kodo_sys::{clock, machine, time_of_day};

use self::packet::Answer;
use self::select::Selector;
use crate::Outcome;

const PORT: u16 = 123;
/// Time between two tries while no request can leave, as early in a boot.
const RETRY: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of the time process: the NTP servers, or `None` if the cluster file names none.
pub(crate) fn settings(cluster: &Cluster, _: &Node) -> Option<Vec<String>> {
    (!cluster.ntp.is_empty()).then(|| cluster.ntp.clone())
}

/// Sends PID 1 a report after each round of queries, for ever.
pub(crate) fn run(mut pid1: Link) -> Outcome {
    let (servers, _) = pid1.expect::<Vec<String>>()?;
    pid1.answer_pings()?;
    let mut selector = Selector::default();
    let mut denied = Vec::new();
    let mut retry = RETRY;
    loop {
        let ask = |name: &String| {
            query_server((name.as_str(), PORT).to_socket_addrs().ok()?, &mut denied)
        };
        let answers: Vec<_> = servers.iter().map(ask).collect();
        if answers.iter().all(Option::is_none) {
            clock::sleep(retry);
            retry = (retry + RETRY).min(select::POLL);
            continue;
        }
        let answers = answers.into_iter().map(|answer| answer.unwrap_or(Answer::None));
        let round: Vec<_> = servers.iter().map(String::as_str).zip(answers).collect();
        pid1.send(&selector.evaluate_round(clock::boottime(), &round))?;
        clock::sleep(selector.pause());
    }
}

/// Queries up to two addresses of one server, until one answers. Skips the addresses in `denied`,
/// and adds any that denies access now. Returns `None` if no request could be sent and no address
/// is denied.
fn query_server(
    addresses: impl Iterator<Item = SocketAddr>,
    denied: &mut Vec<SocketAddr>,
) -> Option<Answer> {
    let (barred, allowed): (Vec<_>, Vec<_>) =
        addresses.partition(|address| denied.contains(address));
    let mut last = barred.first().map(|_| Answer::Denied);
    for address in allowed.into_iter().take(2) {
        let Ok(answer) = query(address) else { continue };
        denied.extend((answer == Answer::Denied).then_some(address));
        last = Some(answer);
        if answer != Answer::None {
            break;
        }
    }
    last
}

/// Sends one request to a server, and waits up to [`TIMEOUT`] for its answer. Fails only if the
/// request cannot be sent.
fn query(server: SocketAddr) -> io::Result<Answer> {
    let any =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let nonce = machine::random()?;
    let micros = || i64::try_from(time_of_day::now().as_micros()).unwrap_or(i64::MAX);
    let mut bytes = packet::request(nonce);
    let sent = micros();
    socket.send(&bytes)?;
    Ok(match socket.recv(&mut bytes) {
        Ok(packet::LENGTH) => packet::read(&bytes, nonce, sent, micros()),
        _ => Answer::None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_that_denied_access_is_not_asked_again() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let mut denied = Vec::new();
        // It answers once.
        std::thread::spawn(move || {
            let mut bytes = [0; packet::LENGTH];
            let (_, client) = server.recv_from(&mut bytes).unwrap();
            // Echo the transmit time as the origin time, in an unsynchronized server's reply.
            bytes.copy_within(40.., 24);
            bytes[0] = 0xe4;
            bytes[12..16].copy_from_slice(b"DENY");
            server.send_to(&bytes, client).unwrap();
        });
        for _ in 0..2 {
            assert_eq!(query_server([address].into_iter(), &mut denied), Some(Answer::Denied));
        }
    }
}
