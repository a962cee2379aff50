//! Rules that are valid, but never match or undo another setting.

use std::collections::BTreeSet;

use super::implied;
use super::traffic::covers;
use crate::cluster::filter::{Nat, PortRange, Traffic, WrittenRule};
use crate::cluster::{Affinity, Cluster, Filter, Member, Network, Nic, NicRole};
use crate::diagnostic::DiagnosticSink;

/// Warns of each group that routes or does NAT, but would stop if one of its services could not
/// start. `places` has the position of each group in the file.
pub(crate) fn warn_of_fragile_gateways(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    places: &[core::ops::Range<usize>],
) {
    for (at, group) in cluster.groups.iter().enumerate() {
        // With `[filter]`, the rules decide whether the nodes route. Ports also forward for
        // balancers.
        let is_gateway = cluster.has_router_vip(group)
            && cluster.filter.as_ref().is_none_or(|_| cluster.gateway().is_some());
        let promoted = group.promotes.iter().flat_map(|clone| &cluster.groups[*clone].members);
        let services = promoted.chain(&group.members).filter_map(|member| member.service());
        let services: Vec<_> = services.map(|service| &cluster.services[service]).collect();
        if services.is_empty() || !(is_gateway || cluster.gateway() == Some(at)) {
            continue;
        }
        let own = services.iter().find(|service| !service.everywhere);
        let subject = match own.unwrap_or(&services[0]) {
            service if service.proxies_of.is_some() => "its proxy".to_owned(),
            service => format!("the service `{}`", service.name),
        };
        let name = &group.name;
        let help = match own {
            None => "write `requires_services = false` in this group: it then follows a working instance, and runs without one too".to_owned(),
            Some(service) if service.proxies_of.is_some() => "move the group's volume or promoted service to another group, remove `guarded`, and write `requires_services = false`".to_owned(),
            Some(service) => format!(
                "write `mode = \"everywhere\"` in the service and `requires_services = false` in this group; or move `{}` to a \
                 group of its own, and add a `[[colocation]]` of that group with `{name}` and `score = \"must\"`",
                service.name
            ),
        };
        sink.warning(&places[at], format!("all forwarding stops if {subject} starts on no node"))
            .because(format!(
                "hosts use the VIPs of `{name}` as their router, and a group runs only with all its members"
            ))
            .help(help);
    }
}

/// Warns if two routing groups have their VIPs on different LANs, and no colocation keeps both on
/// one node.
pub(crate) fn warn_of_separable_routers(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    places: &[core::ops::Range<usize>],
) {
    let lans = |at: usize| {
        let vips = (0..cluster.vips.len())
            .filter(|vip| cluster.groups[at].members.contains(&Member::Vip(*vip)));
        vips.map(|vip| cluster.vips[vip].lan).collect::<BTreeSet<_>>()
    };
    // The group at the end of its chain of colocations.
    let leader = |at: usize| {
        let next = |at: &usize| {
            cluster
                .colocations
                .iter()
                .find(|rule| rule.group == *at && rule.affinity == Affinity::Must)
                .map(|rule| rule.with)
                .filter(|with| cluster.groups[*with].clones.is_none())
        };
        core::iter::successors(Some(at), next).take(cluster.groups.len()).last()
    };
    let routers: Vec<_> = (0..cluster.groups.len())
        .filter(|at| cluster.has_router_vip(&cluster.groups[*at]))
        .collect();
    for &at in &routers {
        let can_separate = |other: &&usize| {
            **other < at && leader(**other) != leader(at) && lans(**other).is_disjoint(&lans(at))
        };
        if let Some(&other) = routers.iter().find(can_separate) {
            let [first, second] = [other, at].map(|at| &cluster.groups[at].name);
            sink.warning(&places[at], format!("the router's VIPs in `{first}` and `{second}` can move to different nodes"))
.because("requests and replies then pass through different nodes, so a filter or NAT drops the replies")
.help("put the inside and outside VIPs into one group");
        }
    }
}

/// A warning's message and its help text.
type Warning = (String, &'static str);

/// The warning for a rule that never matches, or that lifts a restriction. `filter` has the rules
/// that come before it.
pub(super) fn rule_warning(
    rule: &WrittenRule,
    cluster: &Cluster,
    filter: &Filter,
) -> Option<Warning> {
    let WrittenRule { denies, forward, traffic, .. } = rule;
    let mut own = implied::node_addresses(&cluster.nodes);
    own.extend(cluster.vip_addresses().map(|cidr| Network::from(cidr.address)));
    let is_for_all_hosts = |network: &Network| {
        network.0.address.is_multicast() || network.0.address.to_string().ends_with(".255")
    };
    let may_lease = cluster.nodes.iter().flat_map(|node| &node.nics).any(|nic| nic.dhcp);
    let is_for_nodes = may_lease
        || traffic.to.iter().any(is_for_all_hosts)
        || own.iter().any(|address| traffic.reaches(address.0.address));
    let mut earlier = filter.rules.iter().filter(|other| other.forward == *forward);
    if !forward && !is_for_nodes {
        Some((
            "this rule never matches: `to` has no address of the nodes".into(),
            "for routed packets, add `forward = true`",
        ))
    } else if *forward && covers(&own, &traffic.to) {
        Some((
            "this rule never matches: packets to the cluster's own addresses are not forwarded"
                .into(),
            "remove `forward = true`; or, for an address with NAT, write the inside host in `to`",
        ))
    } else if let Some(other) =
        earlier.clone().find(|other| other.denies != *denies && other.traffic.covers(traffic))
    {
        Some((
            format!("this rule never matches: the rule at line {} decides first", other.line),
            "move it before that rule",
        ))
    } else if !forward
        && !denies
        && let Some(key) = lifted_restriction(traffic, cluster, filter)
            .filter(|_| !earlier.any(|other| other.denies))
    {
        Some((
            format!("this rule opens the port that `{key}` restricts"),
            "leave that port out, or narrow `from`",
        ))
    } else {
        None
    }
}

/// The key, `admin_from` or `snmp_from`, whose restriction is lifted if `traffic` is allowed as
/// input.
fn lifted_restriction(
    traffic: &Traffic,
    cluster: &Cluster,
    filter: &Filter,
) -> Option<&'static str> {
    let [tcp, udp] = traffic.ports();
    let api =
        cluster.admin.as_ref().map(|admin| ("admin_from", &filter.admin_from, admin.port, tcp));
    let snmp = cluster
        .monitoring
        .snmp
        .as_ref()
        .map(|snmp| ("snmp_from", &filter.snmp_from, snmp.port, udp));
    let mut restricted = api.into_iter().chain(snmp);
    restricted.find_map(|(key, from, port, ports)| {
        (PortRange(port, port).overlaps_any(ports) && !covers(from, &traffic.from)).then_some(key)
    })
}

/// The warning for a `[[nat]]` table that is valid, but is unlikely to have an effect. `filter` has
/// the tables that come before it.
pub(super) fn nat_warning(nat: &Nat, cluster: &Cluster, filter: &Filter) -> Option<Warning> {
    let ports: Vec<_> =
        Cluster::ports(cluster.runners().next()?, NicRole::Lan).map(|(_, nic)| nic).collect();
    let reaches = |nic: &Nic, hosts: &Network| {
        nic.is_on_link(hosts.0.address)
            || nic.routes.iter().any(|route| Network(route.to).covers(*hosts))
    };
    let is_behind = |lan: usize, hosts: &Network| {
        let mut vips =
            cluster.vips.iter().filter(|vip| vip.lan == lan).flat_map(|vip| &vip.addresses);
        reaches(ports[lan], hosts) || vips.any(|vip| vip.contains(hosts.0.address))
    };
    let inside = nat.inside_hosts();
    let shadows = |other: &&Nat| {
        let is_never_wider =
            other.except.iter().all(|except| nat.except.iter().any(|own| own.covers(*except)));
        other.to.is_none() && other.traffic.covers(&nat.traffic) && is_never_wider
    };
    let is_allowed = |rule: &WrittenRule| {
        let meets = |networks: &[Network]| {
            networks.iter().any(|network| inside.iter().any(|hosts| hosts.0.overlaps(&network.0)))
        };
        let Traffic { from, to, .. } = &rule.traffic;
        rule.forward && (from.is_empty() || meets(from) || (nat.is_one_to_one && meets(to)))
    };
    Some(match nat.to {
        Some(host) if !(0..ports.len()).any(|lan| is_behind(lan, &host.address.into())) => (
            format!("{} is on no LAN of the nodes, and in none of their `routes`", host.address),
            "correct `to`; its answers must pass the nodes",
        ),
        None if covers(&implied::node_addresses(&cluster.nodes), &inside) => (
            "this table never applies: the nodes' own packets are not translated".into(),
            "write the inside hosts in `from`; a service can bind the VIP as its source address",
        ),
        None if let Some(other) = filter.nat.iter().find(shadows) => (
            format!(
                "this table never applies: the one at line {} translates these hosts first",
                other.line
            ),
            "move it before that table",
        ),
        None if ports.len() > 1
            && inside
                .iter()
                .all(|hosts| is_behind(nat.lan, hosts) && ports[nat.lan].gateways.is_empty()) =>
        {
            (
                "these hosts are on the LAN of this VIP, and their packets leave by another one"
                    .into(),
                "name the outside VIP; a routed one needs the number of the outside LAN in `lan`",
            )
        }
        _ if filter.drops && !inside.is_empty() && !filter.allow_rules().any(is_allowed) => (
            "the filter forwards nothing for these hosts".into(),
            "add a `[[filter.allow]]` with `forward = true`, and these hosts in `from`",
        ),
        _ => return None,
    })
}
