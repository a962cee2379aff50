//! The ports of one node that share a NIC or bond: a VLAN trunk.

use kodo_node::limits;
use kodo_settings::network::DEFAULT_MTU;
use toml::Spanned;

use super::nic::Nic;
use crate::cluster::{NicRole, Transport};
use crate::diagnostic::DiagnosticSink;
use crate::shared::lists::refuse_too_many;

/// Checks the ports against each other, and decides which of them carry heartbeats by default: a
/// second path on the same cable would add little.
pub(crate) fn check_shared_nics(sink: &mut DiagnosticSink<'_>, nics: &mut [Nic]) {
    for at in 0..nics.len() {
        let earlier = &nics[..at];
        let nic = &nics[at];
        let mut on_same_wire = earlier.iter().filter(|other| other.shares_wire(nic));
        if let Some(first) = on_same_wire.clone().find(|other| other.bond != nic.bond) {
            sink.error(&nic.span, "two ports on one bond have different `bond_mode`s")
                .see(&first.span, "the other port")
                .help("repeat `bond_mode` in every port on the bond");
        }
        if let Some(first) = on_same_wire
            .clone()
            .next()
            .filter(|first| nic.link != first.link && nic.link != Default::default())
        {
            sink.error(&nic.span, "two ports on one NIC or bond have different link settings")
.see(&first.span, "the first port")
.help("write `speed`, `autoneg`, `fec`, `pause` and `disable_offloads` in the first port");
        }
        let has_no_heartbeats = match nic.role.get_ref() {
            NicRole::Lan => on_same_wire.any(|other| other.transport() != Transport::None),
            NicRole::Crossover => false,
            NicRole::Management => true,
        };
        let default = if has_no_heartbeats { Transport::None } else { Transport::Ethernet };
        let span = nic.span.clone();
        nics[at].heartbeat.get_or_insert(Spanned::new(span, default));
    }
    let mtu = |nic: &Nic| nic.mtu.as_ref().map_or(DEFAULT_MTU, |mtu| *mtu.get_ref());
    for untagged in nics.iter().filter(|nic| nic.vlan.is_none()) {
        let mut tagged = nics.iter().filter(|nic| nic.vlan.is_some() && nic.shares_wire(untagged));
        if let Some(larger) = tagged.find(|nic| mtu(nic) > mtu(untagged)) {
            sink.error(&larger.span, "this VLAN has a larger MTU than its NIC or bond")
                .see(&untagged.span, format!("this untagged port sets it to {}", mtu(untagged)))
                .help(format!("write `mtu = {}` there too", mtu(larger)));
        }
    }
    let dhcp_ports: Vec<_> = nics.iter().filter_map(|nic| nic.dhcp.clone()).collect();
    refuse_too_many(sink, "ports with DHCP on one node", &dhcp_ports, 1);
    let firsts = nics.iter().enumerate().filter(|(at, nic)| !is_further_vlan(&nics[..*at], nic));
    let ids: Vec<_> = firsts.flat_map(|(_, nic)| &nic.ids).map(Spanned::span).collect();
    refuse_too_many(sink, "NICs on one node", &ids, limits::NICS);
}

/// Whether a port is one more VLAN on the NIC or bond of earlier ports.
pub(crate) fn is_further_vlan(earlier: &[Nic], nic: &Nic) -> bool {
    let mut on_same_wire = earlier.iter().filter(|other| other.shares_wire(nic)).peekable();
    on_same_wire.peek().is_some() && on_same_wire.all(|other| other.vlan != nic.vlan)
}
