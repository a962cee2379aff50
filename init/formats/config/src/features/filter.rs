//! `[filter]` and `[[nat]]`: their keys and checks here, and the rules that they give in `rules`.

pub(crate) mod changes;
mod condition;
mod forward;
mod implied;
pub(crate) mod nat;
pub mod packet;
mod rules;
mod tracking;
mod traffic;
mod translate;
mod values;
pub(crate) mod warnings;

use core::ops::Range;

use kodo_config_derive::Documented;
use serde::{Deserialize, Serialize};
use toml::Spanned;

use crate::cluster::filter::{
    ClientNetworks, IpProtocol, Mss, PortRange, TableLines, Traffic, WrittenRule,
};
use crate::cluster::{Cluster, Filter, Group, Member, NicRole};
use crate::diagnostic::DiagnosticSink;
use crate::features::proxy;
use crate::shared::changes::comma_list;
use crate::shared::check::{optional_value, take_all, without_spans};
use crate::shared::entry::Entry;
use crate::shared::spelling::{Networks, list_items};
use crate::shared::value::Text;

pub use self::values::{PROTOCOLS, protocol_name, protocol_number};
use crate::cluster::Network;

/// Bytes of one node's rules, which share a message with its other settings.
const MAX_RULE_BYTES: usize = 68 << 10;

type OptionalList<T> = Option<Spanned<Vec<Text<T>>>>;

/// Turns the [packet filter](../configure/filter.md) on. A cluster needs a new image when it first
/// uses the filter or NAT, and when it stops using both.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// The networks or addresses that may reach the API and its metrics.
    ///
    /// Default: anywhere
    admin_from: Networks,
    /// The networks or addresses that may reach the SNMP agent.
    ///
    /// Default: anywhere
    snmp_from: Networks,
    /// The largest TCP segment of forwarded and balanced connections: `"mtu"` to fit the MTU of the
    /// incoming and the outgoing network port, or a size in bytes, such as `1360` for a tunnel.
    ///
    /// Default: off
    clamp_mss: Option<Text<Mss>>,
}

/// A rule of the [packet filter](../configure/filter.md). The first rule that matches decides.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct RuleTable {
    /// `true`: the rule applies to packets that the node routes, not to packets for the node
    /// itself, its proxies or its balancers. The [network ports](../deploy/networks.md) need
    /// `forward = true` too.
    ///
    /// Default: `false`
    forward: Option<bool>,
    /// Source networks or addresses. With NAT, use the inside host's address.
    ///
    /// Default: anywhere
    from: Networks,
    /// Destination networks or addresses. With NAT, use the inside host's address and ports.
    ///
    /// Default: anywhere
    to: Networks,
    /// The number of the LAN on which a packet arrives.
    ///
    /// Default: any
    from_lan: Option<Spanned<usize>>,
    /// The number of the LAN on which a packet leaves.
    ///
    /// Default: any
    to_lan: Option<Spanned<usize>>,
    /// TCP destination ports: `[22, "8000-8010"]`. A rule without `tcp`, `udp` and `protocols`
    /// matches all.
    tcp: OptionalList<PortRange>,
    /// UDP destination ports.
    udp: OptionalList<PortRange>,
    /// Whole IP protocols: `["esp", 47]`.
    protocols: OptionalList<IpProtocol>,
}

#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) own: Entry<Table>,
    pub(crate) allow: Vec<Entry<RuleTable>>,
    pub(crate) deny: Vec<Entry<RuleTable>>,
}

/// The number of the line on which `span` begins, counted from 1.
pub(crate) fn line_number(sink: &DiagnosticSink<'_>, span: &Range<usize>) -> u32 {
    u32::try_from(sink.text(0..span.start).matches('\n').count() + 1).unwrap_or(0)
}

/// Returns the valid values of an optional list, and reports an error if the list is empty.
fn read_list<T>(sink: &mut DiagnosticSink<'_>, written: OptionalList<T>) -> Vec<T> {
    if let Some(empty) = written.as_ref().filter(|list| list.get_ref().is_empty()) {
        sink.error(empty, "this list is empty")
            .help("add a value; without the key, the rule applies to all");
    }
    without_spans(take_all(sink, written.map(Spanned::into_inner)))
}

/// Parses a key that has one network or a list of them. Empty if the key is missing.
pub(crate) fn read_networks(sink: &mut DiagnosticSink<'_>, written: Networks) -> Vec<Network> {
    read_list(sink, written.map(|list| Spanned::new(list.span(), list_items(list))))
}

/// Whether all nodes route what arrives on this LAN.
fn lan_forwards(cluster: &Cluster, lan: usize) -> bool {
    cluster
        .runners()
        .all(|node| Cluster::ports(node, NicRole::Lan).nth(lan).is_some_and(|(_, nic)| nic.forward))
}

/// Checks one `[[filter.allow]]` table, or one `[[filter.deny]]` table if `denies` is set.
fn read_rule(
    sink: &mut DiagnosticSink<'_>,
    (denies, Entry { span, keys, value: raw }): (bool, Entry<RuleTable>),
    cluster: &Cluster,
) -> WrittenRule {
    let forward = raw.forward == Some(true);
    let count =
        cluster.runners().map(|node| Cluster::ports(node, NicRole::Lan).count()).min().unwrap_or(0);
    let lans = [raw.from_lan, raw.to_lan].map(|lan| {
        if let Some(lan) = lan.as_ref().filter(|lan| !(1..=count).contains(lan.get_ref())) {
            sink.error(lan, "there is no such LAN").help(format!(
                "write 1 to {count}: LANs are numbered by the order of each node's `lan` ports"
            ));
        }
        lan?.into_inner().checked_sub(1)
    });
    let traffic = Traffic {
        from: read_networks(sink, raw.from),
        to: read_networks(sink, raw.to),
        lans,
        tcp: read_list(sink, raw.tcp),
        udp: read_list(sink, raw.udp),
        protocols: read_list(sink, raw.protocols),
    };
    if keys.is_empty() {
        let verb = if denies { "deny" } else { "allow" };
        sink.error(&span, format!("this rule would {verb} all input"))
            .help("write `from`, `tcp` or `udp`");
    } else if !forward && lans[1].is_some() {
        sink.error(&span, "`to_lan` is only for forwarded packets").help("add `forward = true`");
    } else if forward && !(0..count).any(|lan| lan_forwards(cluster, lan)) {
        sink.error(&span, "the nodes forward nothing")
            .help("write `forward = true` in each node's ports on both sides");
    } else if !sink.has_errors()
        && cluster.nodes.iter().all(|node| traffic.matches(node).is_empty())
    {
        sink.error(&span, "`from` and `to` have no IP version in common")
            .help("write IPv4 or IPv6 networks in both");
    }
    WrittenRule { line: line_number(sink, &span), denies, forward, traffic }
}

/// Reads the tables, once the rest of the file is known.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Option<Tables>,
    nat: Vec<Entry<nat::Table>>,
    (lines, clients): (TableLines, ClientNetworks),
    cluster: &mut Cluster,
) {
    if let Some(place) = clients.first_place.as_ref().filter(|_| tables.is_none()) {
        sink.error(place, "`from` needs the packet filter").help("add a `[filter]` table");
    }
    let Some(head) =
        tables.as_ref().map(|table| &table.own.span).or(nat.first().map(|nat| &nat.span)).cloned()
    else {
        return;
    };
    let mut filter = Filter { lines, clients, ..Filter::default() };
    match tables {
        Some(Tables { own, allow, deny }) => {
            filter.admin_from = read_networks(sink, own.value.admin_from);
            filter.snmp_from = read_networks(sink, own.value.snmp_from);
            filter.drops = true;
            filter.clamp_mss = optional_value(sink, own.value.clamp_mss);
            let allow = allow.into_iter().map(|table| (false, table));
            let mut tables: Vec<_> =
                allow.chain(deny.into_iter().map(|table| (true, table))).collect();
            tables.sort_by_key(|(_, table)| table.span.start);
            for table in tables {
                let span = table.1.span.clone();
                let new = read_rule(sink, table, cluster);
                if let Some((what, help)) =
                    warnings::rule_warning(&new, cluster, &filter).filter(|_| !sink.has_errors())
                {
                    sink.warning(&span, what).help(help);
                }
                filter.rules.push(new);
            }
        }
        None => {
            _ = sink
                .warning(&head, "the nodes forward everything, also from the outside")
                .help("add `[filter]`, and allow what they should forward");
        }
    }
    for table in nat {
        nat::add(sink, table, cluster, &mut filter);
    }
    // Find the gateway: the group whose forwarded connections are replicated.
    let routers: Vec<_> = (0..cluster.groups.len())
        .filter(|at| cluster.has_router_vip(&cluster.groups[*at]))
        .collect();
    if filter.allow_rules().any(|rule| rule.forward) {
        filter.gateway = filter.gateway.or(routers.first().copied());
    }
    match filter.gateway {
        Some(at) if routers.len() > 1 => _ = sink
            .warning(
                &head,
                format!(
                    "forwarded connections survive a failover only on the node with the group `{}`",
                    cluster.groups[at].name
                ),
            )
            .help("put all VIPs that hosts use as routers into that group"),
        None if !routers.is_empty() && cluster.balancers.is_empty() => {
            _ = sink
                .warning(&head, "the filter drops all that the nodes would forward")
                .help("add a `[[filter.allow]]` with `forward = true`");
        }
        _ => {}
    }
    if filter.gateway.is_some()
        && let Some(user) = proxy::user_of_port(cluster, &[], kodo_settings::filter::PORT)
    {
        sink.error(
            &head,
            format!(
                "nodes replicate connections on port {}, which {user} has",
                kodo_settings::filter::PORT
            ),
        )
        .help("give it another port");
    }
    cluster.filter = Some(filter);
    // The rules must fit into a node's settings.
    let bytes = cluster
        .runners()
        .next()
        .and_then(|node| cluster.ruleset(node))
        .map_or(0, |ruleset| kodo_sealed::bundle::encoded(&ruleset.rules).len());
    if bytes > MAX_RULE_BYTES {
        sink.error(
            &head,
            format!(
                "the rules take {} kB, and a node has room for {}",
                bytes >> 10,
                MAX_RULE_BYTES >> 10
            ),
        )
        .help("combine rules: each takes lists of networks and ranges of ports")
        .is_filter_full = true;
    }
}

impl Filter {
    /// The rules from `[[filter.allow]]`.
    fn allow_rules(&self) -> impl Iterator<Item = &WrittenRule> {
        self.rules.iter().filter(|rule| !rule.denies)
    }

    /// The settings that release 0.3.0 lacks, for the file's hash. `None` if none is used.
    pub(crate) fn newer_settings(&self) -> Option<impl Serialize> {
        let denies: Vec<_> = self.rules.iter().map(|rule| rule.denies).collect();
        let one_to_one: Vec<_> = self.nat.iter().map(|nat| nat.is_one_to_one).collect();
        let clients: Vec<_> = self.clients.named().collect();
        let is_used = denies.contains(&true)
            || one_to_one.contains(&true)
            || !clients.is_empty()
            || self.clamp_mss.is_some();
        is_used.then_some((denies, one_to_one, clients, self.clamp_mss))
    }

    /// Describes each setting and rule in one line, so that two files can be compared.
    pub(crate) fn summaries(&self) -> Vec<String> {
        let from = |what, all: &[Network]| {
            format!(
                "{what} from {}",
                if all.is_empty() { "anywhere".to_owned() } else { comma_list(all) }
            )
        };
        let own = [
            "drop all else".to_owned(),
            from("the API", &self.admin_from),
            from("SNMP", &self.snmp_from),
        ];
        let rules = self.rules.iter().map(|rule| {
            let verb = if rule.denies { "deny" } else { "allow" };
            format!("{verb} {}{}", if rule.forward { "forwarding" } else { "input" }, rule.traffic)
        });
        own.into_iter()
            .filter(|_| self.drops)
            .chain(self.clamp_mss.map(|mss| format!("clamp the MSS to {mss}")))
            .chain(
                self.clients
                    .named()
                    .map(|(name, networks)| format!("{name} from {}", comma_list(networks))),
            )
            .chain(rules)
            .chain(self.nat.iter().map(ToString::to_string))
            .collect()
    }
}

impl Cluster {
    /// The position of the group whose forwarded connections are replicated.
    #[must_use]
    pub fn gateway(&self) -> Option<usize> {
        self.filter.as_ref()?.gateway
    }

    /// Whether a group has a VIP on a LAN whose ports forward.
    pub(crate) fn has_router_vip(&self, group: &Group) -> bool {
        let is_router = |member: &Member| matches!(member, Member::Vip(at) if lan_forwards(self, self.vips[*at].lan));
        group.members.iter().any(is_router)
    }

    /// The position of the group whose VIPs are used for NAT; `None` if the file has no `[[nat]]`.
    pub(crate) fn nat_group(&self) -> Option<usize> {
        self.filter.as_ref().filter(|filter| !filter.nat.is_empty())?.gateway
    }
}
