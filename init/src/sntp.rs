//! The time process: measures the offset of this node's clock by SNTP (RFC 4330).
//!
//! It only reports. PID 1 decides between a step and a slew, and the dev helper sets the clock.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use kodo_sys::{clock, time_of_day};

use crate::Outcome;
use crate::helpers::Link;

const PORT: u16 = 123;
/// Time between two measurements, and between two tries while no server answers.
const POLL: Duration = Duration::from_secs(64);
const RETRY: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(1);
/// Seconds from 1900 to 1970.
const EPOCH: u32 = 2_208_988_800;
const MICROS: i64 = 1_000_000;

/// Sends PID 1 the median offset of all servers that answer, in microseconds, for ever.
pub(crate) fn run(servers: &[String], pid1: &mut Link) -> Outcome {
    let mut pause = RETRY;
    loop {
        let found = servers.iter().filter_map(|name| (name.as_str(), PORT).to_socket_addrs().ok());
        let mut offsets: Vec<i64> = found.filter_map(|all| all.take(2).find_map(measure)).collect();
        offsets.sort_unstable();
        if let Some(offset) = offsets.get(offsets.len() / 2) {
            pid1.send(offset)?;
            pause = POLL;
        }
        clock::sleep(pause);
        pause = (pause + RETRY).min(POLL);
    }
}

fn measure(server: SocketAddr) -> Option<i64> {
    let any =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    socket.connect(server).and(socket.set_read_timeout(Some(TIMEOUT))).ok()?;
    // The server repeats the transmit time. A random one keeps others from forging the answer.
    let (nonce, mut packet) = (kodo_sys::machine::unique().ok()?.to_be_bytes(), [0; 48]);
    packet[0] = 4 << 3 | 3;
    packet[40..].copy_from_slice(&nonce);
    let micros = || i64::try_from(time_of_day::now().as_micros()).ok();
    let sent = micros()?;
    socket.send(&packet).and_then(|_| socket.recv(&mut packet)).ok().filter(|it| *it == 48)?;
    offset(&packet, nonce, sent, micros()?)
}

/// The offset by an answer, unless its server is not synchronized or it answers another request.
fn offset(packet: &[u8; 48], nonce: [u8; 8], sent: i64, arrived: i64) -> Option<i64> {
    let (leap, mode, stratum) = (packet[0] >> 6, packet[0] & 7, packet[1]);
    let time = |at: usize| {
        let word = |at: usize| packet[at..].first_chunk().copied().map(u32::from_be_bytes);
        // The seconds wrap in 2036. This is right until 2106.
        Some(
            i64::from(word(at)?.wrapping_sub(EPOCH)) * MICROS
                + ((i64::from(word(at + 4)?) * MICROS) >> 32),
        )
    };
    let is_valid = leap != 3 && mode == 4 && (1..16).contains(&stratum) && packet[24..32] == nonce;
    is_valid.then_some((time(32)? - sent + time(40)? - arrived) / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_synchronized_answer_to_this_request_counts() {
        let mut answer = [0; 48];
        answer[..2].copy_from_slice(&[4 << 3 | 4, 2]);
        answer[24..32].fill(7);
        for at in [32, 40] {
            // Half a second after NTP's seconds have wrapped.
            answer[at + 4] = 0x80;
        }
        let wrapped = 2_085_978_496 * MICROS;
        assert_eq!(offset(&answer, [7; 8], wrapped, wrapped + 200), Some(499_900));
        assert_eq!(offset(&answer, [8; 8], 0, 0), None);
        answer[1] = 0;
        assert_eq!(offset(&answer, [7; 8], 0, 0), None, "a kiss of death");
    }
}
