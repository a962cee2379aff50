//! Sends this node's whole connection table as messages of the kernel's sync daemon (version 1,
//! `net/netfilter/ipvs/ip_vs_sync.c`). The daemon itself sends only connections with traffic.

use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use kodo_config::cluster::{Balancer, Protocol};
use kodo_sys::Result;
use kodo_sys::ipvs::{GROUP, SYNC_PORT};

use super::rules::{TCP, UDP, method, protocol};

const TABLE: &str = "/proc/net/ip_vs_conn";
/// Connections in one datagram. Those of IPv6 still fit into the smallest MTU.
const PER_DATAGRAM: usize = 16;
/// A pause after this many datagrams keeps the receiver's buffer from overflowing.
const BURST: usize = 16;
const PAUSE: Duration = Duration::from_millis(1);
const INACTIVE: u32 = 0x100;
const TEMPLATE: u32 = 0x1000;

/// Sends the connections of these balancers.
pub(super) fn send(socket: &UdpSocket, id: u8, balancers: &[Balancer]) -> Result<()> {
    if balancers.is_empty() {
        return Ok(());
    }
    let lines = BufReader::new(std::fs::File::open(TABLE)?).lines().map_while(Result::ok);
    let mut entries = lines.filter_map(|line| encode(&line, balancers));
    for sent in 1.. {
        let batch: Vec<Vec<u8>> = entries.by_ref().take(PER_DATAGRAM).collect();
        let (Ok(count @ 1..), body) = (u8::try_from(batch.len()), batch.concat()) else { break };
        let [high, low] = u16::try_from(8 + body.len()).unwrap_or(0).to_be_bytes();
        let datagram = [&[0, id, high, low, count, 1, 0, 0][..], &body].concat();
        socket.send_to(&datagram, (GROUP, SYNC_PORT))?;
        if sent % BURST == 0 {
            kodo_sys::clock::sleep(PAUSE);
        }
    }
    Ok(())
}

fn socket(address: &str, port: &str) -> Option<SocketAddr> {
    let address = match u32::from_str_radix(address, 16) {
        Ok(bits) => Ipv4Addr::from_bits(bits).into(),
        Err(_) => address.parse().ok()?,
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

fn octets(address: SocketAddr) -> Vec<u8> {
    match address.ip() {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

/// One line of the table as the sync daemon would send it, if it belongs to one of these balancers
/// and is worth sending.
fn encode(line: &str, balancers: &[Balancer]) -> Option<Vec<u8>> {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let [kind, client, client_port, to, port, server, server_port, state, expires, ..] = words[..]
    else {
        return None;
    };
    let (client, to, server) =
        (socket(client, client_port)?, socket(to, port)?, socket(server, server_port)?);
    let kind = match kind {
        "TCP" => TCP,
        "UDP" => UDP,
        // A sticky client of a balancer with several ports. Its address is the firewall mark.
        _ => 0,
    };
    let is_template = client.port() == 0;
    let balancer =
        balancers.iter().filter(|it| it.address.is_ipv6() == to.is_ipv6()).find(|it| {
            let is_data = it.protocol == Protocol::Ftp
                && !is_template
                && !balancers
                    .iter()
                    .any(|it| it.address == to.ip() && it.ports.contains(&to.port()));
            match kind {
                0 => it.mark().is_some_and(|mark| octets(to).starts_with(&mark.to_be_bytes())),
                _ => {
                    it.address == to.ip()
                        && protocol(it) == kind
                        && (is_data || it.ports.contains(&to.port()))
                }
            }
        })?;
    let (state, flags): (u16, _) = match state {
        "ASSURED" if is_template => (1, TEMPLATE),
        _ if is_template => (0, TEMPLATE),
        "UDP" => (0, INACTIVE),
        "ESTABLISHED" => (1, 0),
        "SYN_RECV" => (3, INACTIVE),
        "FIN_WAIT" => (4, INACTIVE),
        "CLOSE_WAIT" => (7, INACTIVE),
        _ => return None,
    };
    let size: u16 = if to.is_ipv6() { 72 } else { 36 };
    let entry = [
        &[u8::from(to.is_ipv6()), kind][..],
        &size.to_be_bytes(),
        &(flags | method(balancer, server) as u32).to_be_bytes(),
        &[state, client.port(), to.port(), server.port()].map(u16::to_be_bytes).concat(),
        &balancer.mark().unwrap_or(0).to_be_bytes(),
        &expires.parse::<u32>().ok()?.max(1).to_be_bytes(),
        &[client, to, server].map(octets).concat(),
    ];
    Some(entry.concat())
}
