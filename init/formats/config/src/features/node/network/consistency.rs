//! Checks across the ports and lines of all nodes: unique names and addresses, and matching
//! networks.

use kodo_settings::network::NicId;

use super::wires::is_further_vlan;
use crate::cluster::NicRole;
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Node;
use crate::shared::lists::UniqueValues;

/// Refuses names, hardware addresses and IP addresses that are used twice.
pub(crate) fn refuse_duplicates(sink: &mut DiagnosticSink<'_>, nodes: &[Node]) {
    let mut names = UniqueValues::new();
    let mut macs = UniqueValues::new();
    let mut addresses = UniqueValues::new();
    let mut serial_numbers = UniqueValues::new();
    for node in nodes {
        if let Some(name) = &node.name
            && let Some(first) = names.insert(name.get_ref().to_lowercase(), name.span())
        {
            sink.error(name, format!("two nodes are named `{}`", name.get_ref()))
                .see(first, "the first one")
                .help("give every node a unique name; letter case is ignored");
        }
        if let Some(number) = &node.serial_number
            && let Some(first) = serial_numbers.insert(number.get_ref().0.clone(), number.span())
        {
            sink.error(
                number,
                format!("two nodes have the serial number {:?}", number.get_ref().0),
            )
            .see(first, "the first one")
            .because("a machine identifies itself by its serial number")
            .help("read the correct one from the machine's label");
        }
        let mut local_ids = UniqueValues::new();
        let mut devices = UniqueValues::new();
        for (at, nic) in node.nics.iter().enumerate() {
            let repeated = is_further_vlan(&node.nics[..at], nic);
            for id in nic.ids.iter().filter(|_| !repeated) {
                let first = match id.get_ref() {
                    NicId::Mac(mac) => macs.insert(*mac, id.span()),
                    other => local_ids.insert(other.clone(), id.span()),
                };
                if let Some(first) = first {
                    sink.error(id, format!("two NICs are identified by {}", id.get_ref()))
                        .see(first, "the first one")
                        .because(
                            "a machine uses its NICs to identify itself and the role of each \
                             cable",
                        )
                        .help(
                            "read the correct value from the NIC's label or the firmware's \
                             boot screen; ports that share a NIC or `bond` differ in `vlan`",
                        );
                }
            }
            for address in &nic.addresses {
                if let Some(first) = addresses.insert(address.get_ref().address, address.span()) {
                    sink.error(
                        address,
                        format!("the address {} is given twice", address.get_ref().address),
                    )
                    .see(first, "the first time")
                    .help("give every NIC its own address");
                }
            }
        }
        for line in &node.serial {
            if let Some(first) = devices.insert(line.device.get_ref().clone(), line.device.span()) {
                sink.error(&line.device, format!("two serial links use {}", line.device.get_ref()))
                    .see(first, "the first one")
                    .help("name the other serial port, or remove this table");
            }
        }
    }
}

/// Refuses two ports of one node in the same network: the kernel would answer on either.
pub(crate) fn refuse_overlapping_networks(sink: &mut DiagnosticSink<'_>, node: &Node) {
    for (position, nic) in node.nics.iter().enumerate() {
        for address in &nic.addresses {
            let clash =
                node.nics[..position].iter().flat_map(|other| &other.addresses).find(|other| {
                    other.get_ref().overlaps(address.get_ref())
                        && other.get_ref().address != address.get_ref().address
                });
            if let Some(clash) = clash {
                sink.error(
                    address,
                    format!("{} is in the network of another NIC", address.get_ref()),
                )
                .see(clash, "that NIC's address")
                .because("the kernel could route to that network through either NIC")
                .help("use separate networks; a crossover NIC needs no address for heartbeats");
            }
        }
    }
}

/// Checks that the n-th LAN is one network: its prefix length must be the same on all nodes.
pub(crate) fn check_prefix_lengths(sink: &mut DiagnosticSink<'_>, nodes: &[Node]) {
    let [first, others @ ..] = nodes else { return };
    for other in others {
        for role in [NicRole::Lan, NicRole::Crossover] {
            for (a, b) in first.ports(role).zip(other.ports(role)) {
                for address in &b.addresses {
                    let unequal = a.addresses.iter().find(|theirs| {
                        theirs.get_ref().overlaps(address.get_ref())
                            && theirs.get_ref().prefix != address.get_ref().prefix
                    });
                    if let Some(unequal) = unequal {
                        sink.error(
                            address,
                            format!(
                                "{} and {} are in one network but have different prefix lengths",
                                address.get_ref(),
                                unequal.get_ref()
                            ),
                        )
                        .see(unequal, format!("on {}", first.display_name()))
                        .because(
                            "one of the two nodes would send traffic for its neighbours to \
                                 the gateway",
                        )
                        .help("write the network's prefix length in both");
                    }
                }
            }
        }
    }
}
