//! What the carried files of HAProxy and nginx need from the planned cluster.

use super::network::Network;
use crate::draft::Draft;
use crate::site::Listener;

/// Reports listeners on one node's own address, and, if no firewall is imported, those whose ports
/// a later `[filter]` would close.
pub(super) fn report_listeners(draft: &mut Draft, network: &Network) {
    for Listener { place, ports: (first, last), is_udp, is_listed, address } in
        draft.listeners.clone()
    {
        if let Some(address) = address.filter(|address| network.is_own(*address)) {
            let why = "all nodes run the same files, and only one has this address: listen on a VIP, or on all addresses";
            draft.lost(&place, &format!("listening on {address}"), why);
        }
        if !is_listed && draft.chains.is_empty() {
            let ports =
                if first == last { first.to_string() } else { format!("\"{first}-{last}\"") };
            let key = format!("{} = [{ports}]", if is_udp { "udp" } else { "tcp" });
            draft.note(&place, &key, "if you add a `[filter]`, write this in a `[[filter.allow]]`: the service's ports do not include it");
        }
    }
}

/// Reports backend servers whose address now belongs to a node, because they ran on an old machine.
pub(super) fn report_local_servers(draft: &mut Draft, network: &Network) {
    let balanced = draft
        .balancers
        .iter()
        .flat_map(|balancer| balancer.addresses().map(|address| (address, balancer.place.clone())));
    let proxied = draft
        .proxies
        .iter()
        .flat_map(|proxy| proxy.addresses().map(|address| (address, proxy.section.place.clone())));
    let servers = Vec::from_iter(draft.hosts.iter().cloned().chain(balanced).chain(proxied));
    for (address, place) in servers.into_iter().filter(|(address, _)| network.is_own(*address)) {
        let why = "it ran on one of the old machines, whose address a node takes over: add it as a `[[service]]`, or keep that machine and give the node another address";
        draft.lost(&place, &format!("the server {address}"), why);
    }
}
