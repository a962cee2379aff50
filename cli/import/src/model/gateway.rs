//! Detects whether the old machines were routers, and between which interfaces they routed.

use kodo_config::cluster::Cidr;

use super::draft::Draft;
use super::firewall::packets::PacketField;
use super::firewall::{Hook, Rule, Verdict};
use super::network::Interface;
use crate::model::group::{Group, Member};

/// Name prefixes of the interfaces of containers, virtual machines and tunnels.
const VIRTUAL: &str = "docker br- veth virbr vnet lxc lxd cni cali flannel podman tap tun wg ppp vti ipsec zt tailscale";

impl Rule {
    /// The IPv4 network or address that this rule matches as source or destination (`side`). `None`
    /// unless the rule names exactly one.
    pub(crate) fn network(&self, side: PacketField) -> Option<Cidr> {
        let [only] = &self.packets[side].networks(true)[..] else { return None };
        let (address, prefix) =
            super::network::parse_address(only).filter(|(address, _)| !address.is_unspecified())?;
        Some(Cidr { address, prefix: prefix.unwrap_or(32) })
    }

    /// The Ethernet interfaces that this rule matches as input or output interface (`side`).
    pub(crate) fn named_interfaces(&self, side: PacketField) -> impl Iterator<Item = Interface> {
        let names = self
            .interfaces
            .iter()
            .filter(move |own| own.side == side && !own.is_negated)
            .flat_map(|own| &own.names);
        names
            .filter(|name| !name.ends_with('*') && !is_virtual(name))
            .filter_map(|name| Interface::parse(name))
            .filter(|interface| interface.why_unsupported().is_none())
    }
}

fn is_virtual(name: &str) -> bool {
    VIRTUAL.split(' ').any(|start| name.starts_with(start))
}

impl Draft {
    /// The rules that forward or translate new connections between LANs, with the jumps that name
    /// interfaces.
    pub(crate) fn routing_rules(&self) -> Vec<&Rule> {
        let of_hook = |hook| {
            self.chains
                .iter()
                .filter(move |chain| chain.hook == Some(hook))
                .flat_map(|chain| chain.all_rules(&self.chains))
        };
        // If the default policy forwards everything, rules that block traffic also reveal the
        // routed interfaces.
        let is_open =
            !self.chains.iter().any(|chain| chain.hook == Some(Hook::Forward) && chain.drops);
        let forwarding = of_hook(Hook::Forward).filter(|rule| {
            rule.verdict == Verdict::Accept
                || ((is_open || matches!(rule.verdict, Verdict::Jump(_) | Verdict::Goto(_)))
                    && !rule.interfaces.is_empty())
        });
        let translating = of_hook(Hook::SourceNat)
            .chain(of_hook(Hook::DestinationNat))
            .filter(|rule| matches!(rule.verdict, Verdict::Source(_) | Verdict::Destination(_)));
        let is_between_lans = |rule: &&Rule| {
            !rule.skips_new
                && rule
                    .interfaces
                    .iter()
                    .all(|side| !side.names.iter().all(|name| is_virtual(name)))
        };
        translating.chain(forwarding).filter(is_between_lans).collect()
    }

    /// Finds the uplink: the output interface of the first general source NAT rule.
    pub(crate) fn uplink(&self) -> Option<Interface> {
        self.routing_rules()
            .into_iter()
            .filter(|rule| matches!(rule.verdict, Verdict::Source(_)))
            // A rule for a single destination is hairpin NAT, from inside clients to an inside
            // server.
            .filter(|rule| rule.network(PacketField::To).is_none())
            .find_map(|rule| rule.named_interfaces(PacketField::Out).next())
    }

    /// Merges the groups that hold a router's VIPs, unless one group already has a VIP on each
    /// interface. If the VIPs ran on different nodes, replies would reach a node that does not
    /// track their connection.
    pub(crate) fn merge_router_groups(&mut self) {
        if self.forwards.is_none() || (!self.chains.is_empty() && self.routing_rules().is_empty()) {
            return;
        }
        let interfaces = |group: &Group| {
            group
                .members
                .iter()
                .filter_map(|member| member.vip()?.interface.clone())
                .collect::<Vec<_>>()
        };
        let can_merge = |group: &Group| {
            let is_named = self.tables.iter().any(|table| table.groups.contains(&group.name));
            !is_named
                && group.clones.is_none()
                && group.promotes.is_none()
                && !group.members.is_empty()
                && interfaces(group).len() == group.members.len()
        };
        let routers: Vec<_> =
            (0..self.groups.len()).filter(|at| can_merge(&self.groups[*at])).collect();
        let mut all_interfaces: Vec<_> =
            routers.iter().flat_map(|at| interfaces(&self.groups[*at])).collect();
        all_interfaces.dedup();
        let has_all = |at: &usize| {
            let own = interfaces(&self.groups[*at]);
            all_interfaces.iter().all(|interface| own.contains(interface))
        };
        let Some((&home, others)) = routers.split_first().filter(|_| !routers.iter().any(has_all))
        else {
            return;
        };
        for (removed, at) in others.iter().enumerate() {
            let group = self.groups.remove(at - removed);
            let why = format!(
                "its VIPs are now in the group {}, because a router's VIPs must stay on one node",
                self.groups[home].name
            );
            self.note(&group.place, &format!("the group {}", group.name), &why);
            self.groups[home].members.extend(group.members);
        }
    }

    /// Makes the uplink the first LAN, which gets the default gateway if the files name none.
    pub(crate) fn put_uplink_first(&mut self) {
        let Some(uplink) =
            self.uplink().filter(|_| self.routes.iter().all(|route| route.to.is_some()))
        else {
            return;
        };
        let is_outside = |member: &Member| {
            member.vip().is_some_and(|vip| vip.interface.as_ref() == Some(&uplink))
        };
        for Group { members, .. } in &mut self.groups {
            let first = members.iter().position(|member| member.vip().is_some());
            if let Some((first, outside)) = first.zip(members.iter().position(is_outside)) {
                members[first..=outside].rotate_right(1);
            }
        }
    }
}
