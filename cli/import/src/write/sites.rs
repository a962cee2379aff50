//! What the carried files of HAProxy and nginx need from the planned cluster.

use super::network::Network;
use crate::draft::{Draft, Table};
use crate::site::Listener;

/// Opens UDP ports and large ranges in the filter, which `other_ports` cannot.
pub(super) fn open_listeners(draft: &mut Draft) {
    let has_filter = draft.tables.iter().any(|table| table.header == "[filter]");
    let mut opened = Vec::new();
    for Listener { place, ports: (first, last), is_udp } in std::mem::take(&mut draft.listeners) {
        let ports =
            if first == last { format!("[{first}]") } else { format!("[\"{first}-{last}\"]") };
        let key = (if is_udp { "udp" } else { "tcp" }, ports);
        let was = format!("{} = {}", key.0, key.1);
        if !has_filter {
            draft.note(&place, &was, "if you add a `[filter]`, write this in a `[[filter.allow]]`: the service's ports do not include it");
        } else if !opened.contains(&key) {
            opened.push(key.clone());
            draft.table(Table {
                place,
                was,
                header: "[[filter.allow]]",
                keys: vec![key],
                groups: Vec::new(),
            });
        }
    }
}

/// Reports the servers whose addresses the nodes take over.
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
