//! Describes a node's NICs and ports for `boot.json`, and adds the modules of bonds and VLANs.

use kodo_config::cluster::{BondMode, Cluster, Nic, NicId, Transport};

use crate::artefact::{BootNic, BootPort};

/// The modules that the ports of any node need.
pub(crate) fn modules(cluster: &Cluster) -> impl Iterator<Item = String> {
    let ports = || cluster.nodes.iter().flat_map(|node| &node.nics);
    let bonding = ports().any(|port| port.bond.is_some()).then_some("bonding");
    let vlans = ports().any(|port| port.vlan.is_some()).then_some("8021q");
    bonding.into_iter().chain(vlans).map(str::to_owned)
}

/// The LAN of each VIP address, counted from 1; empty if all are on the first.
pub(crate) fn vip_lans(cluster: &Cluster) -> Vec<usize> {
    let lans = cluster.vips.iter().flat_map(|vip| vip.addresses.iter().map(|_| vip.lan + 1));
    if cluster.vips.iter().all(|vip| vip.lan == 0) { Vec::new() } else { lans.collect() }
}

/// The NICs that a node's ports use, each once, and the ports.
pub(crate) fn describe(ports: &[Nic]) -> (Vec<BootNic>, Vec<BootPort>) {
    let mut nics: Vec<(&NicId, BootNic)> = Vec::new();
    let mut described = Vec::new();
    for port in ports {
        let mut positions = Vec::new();
        for id in port.nics() {
            let known = nics.iter().position(|(known, _)| *known == id);
            positions.push(known.unwrap_or(nics.len()));
            if known.is_none() {
                nics.push((id, boot_nic(id, port)));
            }
        }
        described.push(boot_port(port, positions));
    }
    (nics.into_iter().map(|(_, nic)| nic).collect(), described)
}

fn boot_nic(id: &NicId, port: &Nic) -> BootNic {
    let addresses = port.addresses.iter().filter(|_| *id == port.id);
    let mut addresses = addresses.map(ToString::to_string);
    let (mac, pci) = match id {
        NicId::Mac(mac) => (Some(mac.to_string()), None),
        NicId::Pci(address) => (None, Some(address.0.clone())),
        NicId::Order(_) => (None, None),
    };
    let role = port.role.word().to_owned();
    let address = addresses.next();
    BootNic { role, mac, pci, address, more_addresses: addresses.collect() }
}

fn boot_port(port: &Nic, nics: Vec<usize>) -> BootPort {
    let mut routers = port.gateways.clone();
    routers.extend(port.routes.iter().map(|route| route.via));
    routers.sort_unstable();
    routers.dedup();
    let bond_mode = port.bond.as_ref().map(|bond| match bond.mode {
        BondMode::ActiveBackup => "active-backup",
        BondMode::Lacp => "802.3ad",
    });
    let heartbeat = match port.heartbeat {
        Transport::Ethernet => "ethernet",
        Transport::Udp => "udp",
        Transport::None => "none",
    };
    BootPort {
        role: port.role.word().to_owned(),
        nics,
        bond_mode: bond_mode.map(str::to_owned),
        vlan: port.vlan,
        mtu: port.mtu,
        addresses: port.addresses.iter().map(ToString::to_string).collect(),
        dhcp: port.dhcp,
        routers: routers.iter().map(ToString::to_string).collect(),
        heartbeat: heartbeat.to_owned(),
        forward: port.forward,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use crate::plan::{Plan, load};

    fn example(name: &str) -> Plan {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
        load(&examples.join(name)).expect("accepted").0
    }

    #[test]
    fn modules_only_where_they_are_used() {
        assert_eq!(example("web.toml").modules, [""; 0]);
        let filter = kodo_settings::filter::MODULES;
        assert_eq!(example("gateway.toml").modules, [&["8021q"], &filter[..]].concat());
        assert_eq!(example("bonded.toml").modules, ["bonding", "8021q"]);
    }

    #[test]
    fn every_bond_member_is_a_nic() {
        let node = &example("bonded.toml").nodes[0];
        let nics = json!([
            {"role": "lan", "mac": "52:54:00:00:01:01", "address": "192.168.0.18/24"},
            {"role": "lan", "mac": "52:54:00:00:01:03"},
            {"role": "crossover", "mac": "52:54:00:00:01:02"},
            {"role": "crossover", "mac": "52:54:00:00:01:04"},
        ]);
        assert_eq!(json!(node.nics), nics);
        let ports = json!([
            {
                "role": "lan", "nics": [0, 1], "bond_mode": "active-backup", "vlan": 53,
                "mtu": 9000, "addresses": ["192.168.0.18/24"], "routers": ["192.168.0.1"],
                "heartbeat": "ethernet",
            },
            {"role": "crossover", "nics": [2, 3], "bond_mode": "802.3ad", "heartbeat": "ethernet"},
        ]);
        assert_eq!(json!(node.ports), ports);
    }

    #[test]
    fn vlans_share_their_nic() {
        let plan = example("gateway.toml");
        let nics: Vec<&[usize]> = plan.nodes[0].ports.iter().map(|port| &port.nics[..]).collect();
        assert_eq!(nics, [[0], [1], [1], [2]]);
        assert_eq!(plan.vip_lans, [1, 2]);
    }
}
