//! `[[nat]]`. Only a VIP is a translated address, so its gate stops all translated packets.

use core::fmt;
use core::net::IpAddr;

use kodo_config_derive::Documented;
use kodo_settings::balancer::Endpoint;
use serde::Deserialize;

use super::{OptionalList, implied, lan_forwards, line_number, read_list, read_networks, warnings};
use crate::cluster::filter::{IpProtocol, Nat, PortRange, Traffic};
use crate::cluster::{Cluster, Filter, NicRole};
use crate::diagnostic::DiagnosticSink;
use crate::features::balancer::endpoint::resolve_vip;
use crate::shared::changes::comma_list;
use crate::shared::check::optional_value;
use crate::shared::entry::Entry;
use crate::shared::spelling::Networks;
use crate::shared::value::{Name, Text};

/// [Source NAT, port forwarding or one-to-one NAT](../configure/filter.md#nat).
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// The name of the outside VIP. All NAT VIPs must be in one group, which should also contain
    /// the VIP that the inside hosts use as their gateway.
    vip: Text<Name>,
    /// One of the VIP's addresses.
    ///
    /// Default: the VIP's first of that IP version
    address: Option<Text<IpAddr>>,
    /// Without `to`: the inside hosts whose source address becomes the VIP. With `to`: the clients
    /// that may connect.
    ///
    /// Default: with `to`, anywhere
    from: Networks,
    /// Destinations for which source NAT does not apply.
    ///
    /// Default: none
    except: Networks,
    /// The VIP's TCP ports that are forwarded.
    tcp: OptionalList<PortRange>,
    /// The VIP's UDP ports that are forwarded.
    udp: OptionalList<PortRange>,
    /// Whole IP protocols that are forwarded: `["esp", "gre"]`.
    protocols: OptionalList<IpProtocol>,
    /// The host that gets the forwarded ports, optionally with a different port.
    to: Option<Text<Endpoint>>,
    /// `true`: all packets for `address` go to the host in `to`, and that host's packets leave with
    /// `address` as their source. Nothing else may use `address`.
    ///
    /// Default: `false`
    #[serde(default)]
    one_to_one: bool,
}

impl fmt::Display for Nat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to {
            Some(host) if self.is_one_to_one => {
                write!(f, "{host} is {}, except to {}", self.address, comma_list(&self.except))
            }
            Some(host) => write!(f, "{host} gets connections{}", self.traffic),
            None => write!(
                f,
                "source NAT as {}{}, except to {}",
                self.address,
                self.traffic,
                comma_list(&self.except)
            ),
        }
    }
}

/// Checks one `[[nat]]` table, and adds it to `filter`. `None` if an error prevented that.
pub(super) fn add(
    sink: &mut DiagnosticSink<'_>,
    Entry { span, value: raw, .. }: Entry<Table>,
    cluster: &Cluster,
    filter: &mut Filter,
) -> Option<()> {
    let mut traffic = Traffic {
        from: read_networks(sink, raw.from),
        tcp: read_list(sink, raw.tcp),
        udp: read_list(sink, raw.udp),
        protocols: read_list(sink, raw.protocols),
        ..Traffic::default()
    };
    let except = read_networks(sink, raw.except);
    let to = optional_value(sink, raw.to);
    let (group, addresses) =
        resolve_vip(sink, cluster, raw.vip, raw.address).filter(|_| !sink.has_errors())?;
    let others: Vec<_> = traffic
        .from
        .iter()
        .chain(&except)
        .map(|network| network.0.address)
        .chain(to.map(|target| target.address))
        .collect();
    let Some(address) = addresses
        .into_iter()
        .find(|address| others.iter().all(|other| other.is_ipv4() == address.is_ipv4()))
    else {
        sink.error(&span, "the VIP and the other addresses differ in their IP version")
            .help("write one `[[nat]]` for each version, with a VIP that has it");
        return None;
    };
    let lan =
        cluster.vips.iter().find(|vip| vip.addresses.iter().any(|own| own.address == address))?.lan;
    match to {
        Some(_) => traffic.to.push(address.into()),
        None => traffic.lans[1] = Some(lan),
    }
    let nat = Nat {
        line: line_number(sink, &span),
        address,
        traffic,
        except,
        to,
        is_one_to_one: raw.one_to_one,
        lan,
    };
    let first = *filter.gateway.get_or_insert(group);
    if first != group {
        sink.error(&span, "all NAT must use the VIPs of one group")
            .because("one node has the table of connections, and the others have copies")
            .help(format!("move this VIP to the group `{}`", cluster.groups[first].name));
    } else if let Some((what, help)) = first_error(&nat, cluster, filter) {
        sink.error(&span, what).help(help);
    } else if let Some((what, help)) = warnings::nat_warning(&nat, cluster, filter) {
        sink.warning(&span, what).help(help);
    }
    filter.nat.push(nat);
    Some(())
}

/// The first error in a `[[nat]]` table, as a message and a help text; `None` if it is valid.
fn first_error(
    Nat { address, traffic, except, to, is_one_to_one, lan, .. }: &Nat,
    cluster: &Cluster,
    filter: &Filter,
) -> Option<(String, &'static str)> {
    let has_ports = !traffic.has_all_protocols();
    let has_port = to.is_some_and(|host| host.port.is_some());
    let inside = to.map_or(traffic.from.clone(), |target| vec![target.address.into()]);
    let lans = Cluster::ports(cluster.runners().next()?, NicRole::Lan).enumerate();
    let lans = lans.filter(|(at, (_, nic))| {
        at == lan || inside.iter().any(|network| nic.is_on_link(network.0.address))
    });
    // Find another table or listener that already uses this address or these ports.
    let clashes = |other: &Traffic| {
        to.is_some()
            && other.to.contains(&(*address).into())
            && (traffic.shares_port_with(other)
                || traffic.protocols.iter().any(|protocol| other.protocols.contains(protocol)))
    };
    let shares_one_to_one_address =
        |other: &Nat| other.address == *address && (*is_one_to_one || other.is_one_to_one);
    let earlier = filter
        .nat
        .iter()
        .filter(|nat| {
            shares_one_to_one_address(nat) || (nat.traffic.from.is_empty() && clashes(&nat.traffic))
        })
        .map(|nat| nat.line);
    let clashing_line = implied::listeners(cluster, filter)
        .into_iter()
        .filter(|listener| clashes(&listener.traffic))
        .map(|listener| listener.line)
        .chain(earlier)
        .next();
    Some(match to {
        _ if *is_one_to_one && (to.is_none() || has_port || has_ports || !traffic.from.is_empty()) => (
            "`one_to_one` needs `to` without a port, and has no `from`, `tcp`, `udp` or `protocols`".into(),
            "select the clients and ports in a `[[filter.allow]]` with `forward = true`",
        ),
        Some(_) if !is_one_to_one && (!has_ports || !except.is_empty()) => (
            "port forwarding needs `tcp`, `udp` or `protocols`, and has no `except`".into(),
            "write the VIP's ports, such as `tcp = [25]`; or `one_to_one = true` for the whole address",
        ),
        Some(_) if has_port && !traffic.protocols.is_empty() => (
            "`protocols` cannot go to another port".into(),
            "write them in a `[[nat]]` of their own, whose `to` has no port",
        ),
        None if has_ports || inside.is_empty() => (
            "this is neither source NAT nor port forwarding".into(),
            "write `from` alone for the one, or `to` with `tcp` or `udp` for the other",
        ),
        Some(to)
            if to.address.is_loopback()
                || cluster.vip_addresses().any(|address| address.address == to.address)
                || implied::node_addresses(&cluster.nodes).contains(&inside[0]) =>
        {
            (
                "`to` is an address of the cluster itself".into(),
                "use a `[[proxy]]` with `protocol = \"tcp\"`",
            )
        }
        _ if let Some(line) = clashing_line => (
            format!("the table at line {line} uses this address or one of these ports already"),
            "use another port or another address",
        ),
        _ => (
            format!(
                "the nodes do not forward from LAN {}",
                lans.map(|(at, _)| at).find(|at| !lan_forwards(cluster, *at))? + 1
            ),
            "write `forward = true` in that port of each node",
        ),
    })
}
