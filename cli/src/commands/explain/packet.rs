//! `kodo explain packet`: what a node would do with a described packet.

use std::net::SocketAddr;
use std::path::Path;

use clap::Args;
use kodo_config::cluster::Endpoint;
use kodo_config::filter::packet::{Packet, Trace, follow};
use kodo_config::filter::{protocol_name, protocol_number};
use kodo_generators::nftables::hook;
use kodo_settings::filter::{Chain, Rule};
use kodo_sys::conntrack::{TCP, UDP};
use serde_json::json;

use crate::error::Error;
use crate::local::cluster_file::load_with_remarks;
use crate::output::table::table;
use crate::output::terminal::print;
use crate::output::text::endpoint;

/// The port of a client that was named without one.
const CLIENT_PORT: u16 = 50_000;
/// The protocol numbers of ICMP and ICMPv6.
const ICMP: [u8; 2] = [1, 58];

/// Arguments of `kodo explain packet`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The packet, optionally after a cluster file.
    ///
    /// PROTOCOL is tcp, udp, icmp (a ping), esp, gre, or the number of an IP protocol. FROM is the
    /// client's address, with or without a port. TO is the destination; for TCP and UDP with a
    /// port.
    #[arg(required = true, value_name = "PROTOCOL FROM TO")]
    words: Vec<String>,
    /// The node's port on which it arrives, such as lan2 [default: where the route to FROM leads]
    #[arg(long, value_name = "NAME")]
    port: Option<String>,
    /// The node that it reaches [default: the node that has the address TO, or else the first]
    #[arg(long, value_name = "NODE")]
    on: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Parses an address with an optional port from the command line.
fn parse_endpoint(text: &str) -> Result<Endpoint, &'static str> {
    Endpoint::read(text)
        .ok_or("write an address such as 192.168.0.33, 192.168.0.33:80 or [fd00::33]:80")
}

/// Builds the packet that the arguments describe. Fails if its addresses, ports and protocol do not
/// fit together.
fn packet(protocol: u8, from: &str, to: &str) -> Result<Packet, &'static str> {
    let from = parse_endpoint(from)?;
    let to = parse_endpoint(to)?;
    let has_ports = [TCP, UDP].contains(&protocol);
    let protocol =
        if ICMP.contains(&protocol) { ICMP[usize::from(to.address.is_ipv6())] } else { protocol };
    let ports = match (has_ports, from.port, to.port) {
        _ if from.address.is_ipv4() != to.address.is_ipv4() => {
            return Err("FROM and TO need the same IP version");
        }
        (true, from, Some(to)) => [from.unwrap_or(CLIENT_PORT), to],
        (true, _, None) => return Err("TO needs a port, as in 192.168.0.33:80 or [fd00::33]:80"),
        (false, None, None) => [0, 0],
        (false, ..) => return Err("only tcp and udp have ports"),
    };
    Ok(Packet {
        protocol,
        from: SocketAddr::new(from.address, ports[0]),
        to: SocketAddr::new(to.address, ports[1]),
    })
}

pub(crate) fn run(args: &Arguments, cluster_file: &Path) -> Result<(), Error> {
    let (file, [protocol, from, to]) = match args.words.split_last_chunk() {
        Some(([], packet)) => (cluster_file, packet),
        Some(([file], packet)) => (Path::new(file), packet),
        _ => {
            return Err(Error::usage("a packet needs a protocol and two addresses")
                .hint("kodo explain packet tcp 198.51.100.7 192.168.0.33:443"));
        }
    };
    let packet =
        packet(protocol_number(protocol).map_err(Error::usage)?, from, to).map_err(Error::usage)?;
    let (cluster, _) = load_with_remarks(file)?;
    let owner = cluster.nodes.iter().find(|node| {
        node.nics.iter().flat_map(|nic| &nic.addresses).any(|cidr| cidr.address == packet.to.ip())
    });
    let node = match &args.on {
        Some(name) => cluster.nodes.iter().find(|node| node.name == *name),
        None => owner.or(cluster.runners().next()),
    };
    let unknown = || {
        Error::usage(format!(
            "the cluster file has no node {:?}",
            args.on.clone().unwrap_or_default()
        ))
    };
    let node = node.ok_or_else(unknown)?;
    let Trace { port, rules, fate, text, .. } =
        follow(&cluster, node, packet, args.port.as_deref()).map_err(Error::refused)?;
    let printed = |rule: &Rule| format!("{} {}", rule.matches, rule.action).trim().to_owned();
    if args.json {
        let rules: Vec<_> = rules.iter().map(|rule| {
            json!({"chain": hook(rule.chain).0, "line": rule.line, "reason": rule.reason, "rule": printed(rule)})
        }).collect();
        return print(&format!(
            "{:#}\n",
            json!({"node": node.name, "port": port, "rules": rules, "fate": fate, "text": text})
        ));
    }
    // Those of the raw chain only exempt it from connection tracking.
    let rows = rules.iter().filter(|rule| rule.chain != Chain::RawInput).map(|rule| {
        vec![
            hook(rule.chain).0.to_owned(),
            format!("line {}", rule.line),
            rule.reason.clone(),
            printed(rule),
        ]
    });
    let protocol = protocol_name(packet.protocol);
    let from = endpoint(packet.from);
    let to = endpoint(packet.to);
    print(&format!(
        "{protocol} {from} -> {to} arrives at {} on {port}\n{}{text}\n",
        node.name,
        table(rows)
    ))
}
