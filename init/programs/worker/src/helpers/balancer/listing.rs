//! Reads the kernel's connections from `/proc`, for the [`ConnectionTable`] of a restarted helper.
//! The sync daemon would never send the idle ones again.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Lines};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use kodo_settings::balancer::Balancer;
use kodo_sys::Result;

use super::rules::{self, TCP, UDP};
use super::table::{Connection, ConnectionTable, SharedAttributes, TEMPLATE};

/// Lines for one turn of the helper. For each page of them, the kernel walks its table from the
/// start.
const BATCH: usize = 256;

#[derive(Debug)]
pub(super) struct Listing(Lines<BufReader<File>>);

impl Listing {
    pub(super) fn open() -> Result<Listing> {
        Ok(Listing(BufReader::new(File::open("/proc/net/ip_vs_conn")?).lines()))
    }

    /// Reads up to [`BATCH`] lines, and adds their connections to the table. Returns true when the
    /// listing has ended.
    pub(super) fn advance(
        &mut self,
        now: u32,
        balancers: &[Balancer],
        table: &mut ConnectionTable,
    ) -> bool {
        let lines: Vec<_> = self.0.by_ref().take(BATCH).map_while(Result::ok).collect();
        for connection in lines.iter().filter_map(|line| parse_connection(line, balancers)) {
            table.adopt(now, &connection);
        }
        lines.len() < BATCH
    }
}

fn parse_socket_address(address: &str, port: &str) -> Option<SocketAddr> {
    let ipv4 = u32::from_str_radix(address, 16).map(|bits| IpAddr::V4(Ipv4Addr::from_bits(bits)));
    let address = ipv4.ok().or_else(|| address.parse().ok())?;
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

/// A line of `ip_vs_conn_seq_show` in `net/netfilter/ipvs/ip_vs_conn.c`.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct ListedConnection {
    /// 0 for a sticky client of a balancer with a mark.
    pub(crate) protocol: u8,
    pub(crate) client: SocketAddr,
    pub(crate) vip: SocketAddr,
    pub(crate) server: SocketAddr,
    pub(crate) state: String,
    /// In seconds.
    pub(crate) expires: u32,
}

impl ListedConnection {
    pub(crate) fn parse(line: &str) -> Option<ListedConnection> {
        let words: Vec<_> = line.split_ascii_whitespace().collect();
        let [protocol, from, from_port, to, to_port, at, at_port, state, expires, ..] = words[..]
        else {
            return None;
        };
        let client = parse_socket_address(from, from_port)?;
        let vip = parse_socket_address(to, to_port)?;
        let server = parse_socket_address(at, at_port)?;
        let protocol = match protocol {
            "TCP" => TCP,
            "UDP" => UDP,
            _ => 0,
        };
        Some(ListedConnection {
            protocol,
            client,
            vip,
            server,
            state: state.to_owned(),
            expires: expires.parse().ok()?,
        })
    }
}

/// Parses a line of `/proc/net/ip_vs_conn`. Returns `None` unless it is an open connection or a
/// sticky client of one of the `balancers`.
fn parse_connection(line: &str, balancers: &[Balancer]) -> Option<Connection> {
    let ListedConnection { protocol, client, vip, server, state, expires } =
        ListedConnection::parse(line)?;
    // A sticky client of a balancer with a mark has that mark in the place of the VIP.
    let leading = match vip.ip() {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => u32::from_be_bytes(*address.octets().first_chunk()?),
    };
    let is_owner = |balancer: &&Balancer| match protocol {
        0 => balancer.mark() == Some(leading),
        _ => balancer.address == vip.ip() && rules::protocol(balancer) == protocol,
    };
    let mut candidates = balancers.iter().filter(is_owner);
    let exact = candidates.clone().find(|balancer| balancer.ports.contains(&vip.port()));
    let balancer = exact.or_else(|| candidates.next())?;
    // The template flag, and the kernel's number of the state.
    let (kind, state) = match &*state {
        "ESTABLISHED" => (0, 1),
        "FIN_WAIT" => (0, 4),
        "CLOSE_WAIT" => (0, 7),
        "UDP" => (0, 0),
        _ if client.port() == 0 => (TEMPLATE, u8::from(state == "ASSURED")),
        _ => return None,
    };
    Some(Connection {
        service: SharedAttributes {
            address: vip.ip(),
            mark: balancer.mark().unwrap_or(0),
            protocol,
        },
        client,
        port: vip.port(),
        server,
        flags: rules::method(balancer, server) as u16 | kind,
        state,
        timeout: match balancer.sticky.filter(|_| kind == TEMPLATE) {
            Some(time) => super::seconds(time),
            None => expires,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_connections_of_a_balancer_are_read() {
        let text = include_str!("../../../../../../image/examples/directors.toml");
        let cluster = kodo_config::Cluster::parse("", text, &kodo_config::no_files).unwrap();
        let read = |to: &str, state: &str| {
            parse_connection(
                &format!("TCP C0A80032 9C40 {to} 0050 0A010015 1F90 {state}     899"),
                &cluster.balancers,
            )
        };
        let open = read("C0A80021", "ESTABLISHED").unwrap();
        assert_eq!(
            [open.client, open.server].map(|address| address.to_string()),
            ["192.168.0.50:40000", "10.1.0.21:8080"]
        );
        assert_eq!((open.port, open.state, open.timeout), (80, 1, 899));
        assert!(
            read("C0A80021", "TIME_WAIT").is_none() && read("C0A80022", "ESTABLISHED").is_none()
        );
    }
}
