//! The process that boots other machines over the network.

use std::net::IpAddr;

use kodo_boot_server::BootServer;
use kodo_config::cluster::{self, Cluster, NicId, Node};
use kodo_processes::channel::Link;
use kodo_settings::image::{BOOT, BOOT_HTTP_PORT};

use crate::Outcome;

pub(crate) fn run(mut pid1: Link) -> Outcome {
    let (setup, _) = pid1.expect()?;
    pid1.answer_pings()?;
    let why = kodo_boot_server::run(setup, |line| {
        // A line may be dropped: booting the machine matters more.
        pid1.offer(&format!("boot server: {line}"), None);
    });
    Err(why.into())
}

/// Builds this node's settings for the boot server. Returns `None` if the cluster file has no boot
/// range, or no LAN address of the node is in its network. Every node offers a machine the same
/// address.
pub(crate) fn settings(cluster: &Cluster, node: &Node) -> Option<BootServer> {
    let range = cluster.boot_range?;
    let lan = |node| Cluster::ports(node, cluster::NicRole::Lan).map(|(_, nic)| nic);
    let own_addresses = lan(node).flat_map(|nic| &nic.addresses);
    let (address, length) = own_addresses
        .filter(|cidr| cidr.contains(range.first.into()))
        .find_map(|cidr| match cidr.address {
            IpAddr::V4(address) => Some((address, cidr.prefix)),
            IpAddr::V6(_) => None,
        })?;
    let macs_and_nodes = cluster.nodes.iter().flat_map(|node| {
        lan(node).flat_map(cluster::Nic::nics).filter_map(|id| match id {
            NicId::Mac(mac) => Some((mac.to_string().to_lowercase(), node.name.clone())),
            _ => None,
        })
    });
    let mut macs_and_nodes: Vec<(String, String)> = macs_and_nodes.collect();
    let mut seen = std::collections::BTreeSet::new();
    macs_and_nodes.retain(|(mac, _)| seen.insert(mac.clone()));
    Some(BootServer {
        directory: BOOT.into(),
        address,
        length,
        range: Some((range.first, range.last)),
        first: macs_and_nodes.iter().map(|(mac, _)| mac.clone()).collect(),
        port: Some(BOOT_HTTP_PORT),
        names: macs_and_nodes.into_iter().collect(),
        anonymous: cluster.nodes_without_lan_mac().map(|node| node.name.clone()).collect(),
        only_range: true,
        any_machine: false,
        networks: Vec::new(),
        enrolled: cluster.enrolled,
    })
}
