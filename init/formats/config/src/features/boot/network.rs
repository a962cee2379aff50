//! `boot_range` and `enrolled`: conditions for starting machines over the network, and for the keys
//! in the files that they fetch.

use core::net::IpAddr;
use core::ops::Range;

use kodo_settings::network::NicId;
use toml::Spanned;

use crate::cluster::{BondMode, BootRange, Cluster, NicRole, Node};
use crate::diagnostic::DiagnosticSink;

/// Refuses keys in the text of the cluster file: machines fetch that text too.
pub(crate) fn refuse_inline_keys(
    sink: &mut DiagnosticSink<'_>,
    enrolled: &Spanned<bool>,
    written: impl Iterator<Item = Range<usize>>,
) {
    for key in written {
        sink.error(key, "anyone on the LAN could read this key")
            .see(
                enrolled,
                "network-booted machines download this file; their keys are enrolled in firmware",
            )
            .help("run `kodo keygen FILE`, and write `key_file = \"FILE\"` instead");
    }
}

/// Refuses BMC passwords with `enrolled`: a machine stores only the keys, and downloads the rest.
pub(crate) fn refuse_bmc_passwords(
    sink: &mut DiagnosticSink<'_>,
    enrolled: &Spanned<bool>,
    cluster: &Cluster,
) {
    if let Some(node) = cluster.nodes.iter().find(|node| !node.fences.is_empty()) {
        let name = &node.name;
        sink.error(enrolled, format!("anyone on the LAN could read the BMC password of {name}"))
            .because(
                "network-booted machines download their boot files, which contain the BMC \
                 passwords",
            )
            .help(
                "boot the nodes from kodo.img without `enrolled`, or remove every \
                 `[[node.fence]]`",
            );
    }
}

impl Cluster {
    /// The nodes that a boot server cannot tell from foreign machines, because the MAC address of
    /// one of their LAN NICs is not known.
    pub fn nodes_without_lan_mac(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| {
            Cluster::ports(node, NicRole::Lan)
                .flat_map(|(_, nic)| nic.nics())
                .any(|id| !matches!(id, NicId::Mac(_)))
        })
    }
}

/// Checks that `boot_range` is on every node's LAN and unused, and warns of the risks of network
/// boot.
pub(crate) fn validate(
    sink: &mut DiagnosticSink<'_>,
    range: &Spanned<BootRange>,
    cluster: &Cluster,
) {
    let place = || range.span();
    let range = *range.get_ref();
    for node in &cluster.nodes {
        let ports = Cluster::ports(node, NicRole::Lan).flat_map(|(_, nic)| &nic.addresses);
        let mut ports = ports.filter(|cidr| cidr.address.is_ipv4());
        let ends = [range.first, range.last].map(IpAddr::from);
        if !ports.any(|cidr| ends.iter().all(|end| cidr.contains(*end))) {
            sink.error(place(), format!("{} is not on the LAN of this address range", node.name))
                .because(
                    "a node leases these addresses to machines on its own network, which then \
                     download their boot files from it",
                )
                .help(
                    "write unused addresses of the network in which all nodes have a static \
                     `address`",
                );
            return;
        }
    }
    let nics = cluster.nodes.iter().flat_map(|node| &node.nics);
    let own = nics.flat_map(|nic| &nic.addresses).map(|cidr| cidr.address);
    let vips = cluster.vips.iter().flat_map(|vip| &vip.addresses).map(|cidr| cidr.address);
    let taken = own.chain(vips).find(|address| match address {
        IpAddr::V4(address) => range.contains(*address),
        IpAddr::V6(_) => false,
    });
    if let Some(taken) = taken {
        sink.error(place(), format!("{taken} is already in use"))
            .because("a booting machine could get the same address")
            .help("write a range of unused addresses");
        return;
    }
    if let Some(node) = cluster.nodes_without_lan_mac().next() {
        sink.warning(place(), "every x86 machine that boots from this LAN gets the nodes' image")
            .because(format!("{} has a LAN NIC without `mac`, so its DHCP requests cannot be told from those of other machines", node.name))
            .help("identify every LAN NIC by its `mac`");
    }
    let has_lacp = |node: &&Node| {
        Cluster::ports(node, NicRole::Lan)
            .flat_map(|(_, nic)| &nic.bond)
            .any(|bond| bond.mode == BondMode::Lacp)
    };
    if let Some(node) = cluster.nodes.iter().find(has_lacp) {
        sink.warning(
            place(),
            format!("{} may not be able to boot through its 802.3ad bond", node.name),
        )
        .because("firmware does not negotiate LACP, so the switch may block its ports")
        .help("enable LACP fallback on the switch, or use `bond_mode = \"active-backup\"`");
    }
    if cluster.enrolled {
        return;
    }
    sink.warning(place(), "anyone on the LAN can download the cluster key")
        .because("the key is in the boot files, and network boot (PXE) has no authentication")
        .help(
            "use a network that only servers and operators can access, or write `enrolled = \
             true`",
        );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lan_nic_without_a_mac_address_gets_a_warning() {
        let pair = include_str!("../../../tests/cases/pair.toml")
            .replace("[cluster]\n", "[cluster]\nboot_range = \"10.0.0.40-10.0.0.50\"\n");
        let warns = |text: &str| {
            let cluster = Cluster::parse("pair.toml", text, &crate::no_files).unwrap();
            cluster.notes.iter().any(|note| note.message.starts_with("every x86 machine"))
        };
        assert!(!warns(&pair));
        assert!(warns(&pair.replace("mac = \"52:54:00:00:02:01\"", "pci = \"0000:03:00.0\"")));
    }
}
