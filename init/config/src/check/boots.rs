//! `boot_range` and `enrolled`: conditions for starting machines over the network, and for the keys
//! in the files that they fetch.

use core::net::IpAddr;
use core::ops::Range;

use toml::Spanned;

use crate::boot_range::BootRange;
use crate::cluster::{Cluster, NicId, NicRole, Node};
use crate::diagnostic::Sink;

/// Refuses keys in the text of the cluster file: machines fetch that text too.
pub(crate) fn no_key_in_text(
    sink: &mut Sink<'_>,
    enrolled: &Spanned<bool>,
    written: impl Iterator<Item = Range<usize>>,
) {
    for key in written {
        sink.error(key, "everybody on the LAN could read this key")
            .see(enrolled, "machines fetch this file, and keep the keys themselves")
            .help("run `kodo keygen FILE`, and write `key_file = \"FILE\"` instead");
    }
}

/// Refuses passwords of controllers: machines keep only keys themselves, and fetch all the rest.
pub(crate) fn no_password_in_image(
    sink: &mut Sink<'_>,
    enrolled: &Spanned<bool>,
    cluster: &Cluster,
) {
    if let Some(node) = cluster.nodes.iter().find(|node| !node.fences.is_empty()) {
        let name = &node.name;
        sink.error(enrolled, format!("everybody on the LAN could read how to switch {name} off"))
            .because("machines fetch their files over the network, and the passwords of controllers are in them")
            .help("start the nodes from kodo.img without `enrolled`, or remove every `[[node.fence]]`");
    }
}

impl Cluster {
    /// The nodes that a boot server cannot tell from foreign machines, because the MAC address of
    /// one of their LAN NICs is not known.
    pub fn nodes_without_lan_mac(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| {
            Cluster::ports(node, NicRole::Lan).any(|(_, nic)| !matches!(nic.id, NicId::Mac(_)))
        })
    }
}

pub(crate) fn validate(sink: &mut Sink<'_>, range: &Spanned<BootRange>, cluster: &Cluster) {
    let place = || range.span();
    let range = *range.get_ref();
    for node in &cluster.nodes {
        let ports = Cluster::ports(node, NicRole::Lan).flat_map(|(_, nic)| &nic.addresses);
        let mut ports = ports.filter(|cidr| cidr.address.is_ipv4());
        let ends = [range.first, range.last].map(IpAddr::from);
        if !ports.any(|cidr| ends.iter().all(|end| cidr.contains(*end))) {
            sink.error(place(), format!("{} is not on the LAN of these addresses", node.name))
                .because("a node gives them to machines on its own network, which fetch their files from its address there")
                .help("write free addresses of the network that all nodes have a static `address` in");
            return;
        }
    }
    let nics = cluster.nodes.iter().flat_map(|node| &node.nics);
    let own = nics.flat_map(|nic| &nic.addresses).map(|cidr| cidr.address);
    let vips = cluster.vips.iter().map(|vip| vip.address.address);
    let taken = own.chain(vips).find(|address| match address {
        IpAddr::V4(address) => range.contains(*address),
        IpAddr::V6(_) => false,
    });
    if let Some(taken) = taken {
        sink.error(place(), format!("{taken} is in use already"))
            .because("a machine that starts would have it too")
            .help("write addresses that nobody has");
        return;
    }
    if let Some(node) = cluster.nodes_without_lan_mac().next() {
        sink.warning(place(), "every x86 machine that boots from this LAN gets the nodes' image")
            .because(format!("{} has a LAN NIC without `mac`, so its DHCP requests cannot be told from those of other machines", node.name))
            .help("identify every LAN NIC by its `mac`");
    }
    if cluster.enrolled {
        return;
    }
    sink.warning(place(), "everybody on the LAN can fetch the cluster key")
        .because(
            "it is in the files that start a node, and firmware asks for them without a password",
        )
        .help("use a network that only servers and operators have, or write `enrolled = true`");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lan_nic_without_a_mac_address_gets_a_warning() {
        let pair = include_str!("../../tests/cases/pair.toml")
            .replace("[cluster]\n", "[cluster]\nboot_range = \"10.0.0.40-10.0.0.50\"\n");
        let warns = |text: &str| {
            let cluster = Cluster::parse("pair.toml", text, &|_, _| Err("none".into())).unwrap();
            cluster.notes.iter().any(|note| note.message.starts_with("every x86 machine"))
        };
        assert!(!warns(&pair));
        assert!(warns(&pair.replace("mac = \"52:54:00:00:02:01\"", "pci = \"0000:03:00.0\"")));
    }
}
