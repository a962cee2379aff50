//! `[[vip]]`: an address that moves with its group.

use core::net::IpAddr;
use core::time::Duration;

use kodo_engine::config as engine;
use kodo_netstack::Port;
use kodo_netstack::config::VipConfig;
use kodo_node::config::Target;
use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::Resources;
use crate::changes::{Named, Row, Takes};
use crate::check::nodes::{self, Nodes};
use crate::check::take;
use crate::cluster::{Cidr, Member, NicRole, Node};
use crate::diagnostic::Sink;
use crate::entry::Entry;
use crate::fixed::{id, word};
use crate::identity::spec_hash;
use crate::lists::{Unique, too_many};
use crate::lower::port;
use crate::network::nic::usable;
use crate::value::{Name, Text};

/// `[[vip]]` as it is in the file.
#[derive(Debug, Deserialize)]
pub(crate) struct Table {
    name: Text<Name>,
    address: Text<Cidr>,
}

/// A virtual address.
#[derive(Clone, Debug, Serialize)]
pub struct Vip {
    /// Its name.
    pub name: String,
    /// The address, with the prefix length of its LAN.
    pub address: Cidr,
    /// The LAN of the address: the n-th `lan` port of every node, from 0.
    pub lan: usize,
}

pub(crate) fn read(
    sink: &mut Sink<'_>,
    tables: Vec<Entry<Table>>,
    nodes: &Nodes,
    all: &mut Resources,
) {
    too_many(sink, "VIPs", &tables, kodo_node::limits::VIPS);
    for Entry { value: table, .. } in tables {
        let name = take(sink, table.name);
        let address = take(sink, table.address);
        let (Some(name), Some(address)) = (name, address) else {
            all.complete = false;
            continue;
        };
        all.enter(sink, &name, Member::Vip(all.vips.len()));
        let name = name.into_inner().0;
        let usable = usable(sink, &address);
        let lan = usable.then(|| home(sink, &name, &address, nodes)).flatten().unwrap_or(0);
        if let (Some(first), Some(place)) = (all.vips.first(), all.vip_addresses.first())
            && first.lan != lan
        {
            sink.error(&address, "the VIPs are on different LANs")
                .see(place, "the first VIP")
                .because("kodo uses one public network to decide whether a node can serve")
                .help("put all VIPs on one of the LANs");
        }
        all.vips.push(Vip { name, address: *address.get_ref(), lan });
        all.vip_addresses.push(address);
    }
    collisions(sink, &all.vip_addresses, nodes);
}

/// Finds the LAN whose network contains the VIP on every node that may have it.
fn home(sink: &mut Sink<'_>, name: &str, vip: &Spanned<Cidr>, nodes: &Nodes) -> Option<usize> {
    if !nodes.complete || nodes.list.is_empty() {
        return None;
    }
    let Cidr { address, prefix } = *vip.get_ref();
    let lans = |node: &nodes::Node| {
        let ports = node.ports(NicRole::Lan).enumerate();
        let reach = ports.filter(|(_, nic)| nic.toward(address).is_some());
        reach.map(|(index, _)| index).collect::<Vec<_>>()
    };
    let runners = || nodes.list.iter().filter(|node| node.runs());
    let common =
        runners().map(lans).reduce(|a, b| a.into_iter().filter(|lan| b.contains(lan)).collect());
    let Some(lan) = common.unwrap_or_default().first().copied() else {
        let wrong = match runners().find(|node| lans(node).is_empty()) {
            Some(node) => format!("is not in any LAN network of {}", node.title()),
            None => "is in different LANs on the nodes".to_owned(),
        };
        let item = sink
            .error(vip, format!("the VIP `{name}` {address} {wrong}"))
            .because("clients can reach a VIP only in the network of the LAN NICs");
        for nic in runners().flat_map(|node| node.ports(NicRole::Lan)) {
            for own in &nic.addresses {
                item.see(own, "a LAN address");
            }
        }
        item.help("write an unused address of that network");
        return None;
    };
    let mut ports = runners().flat_map(|node| node.ports(NicRole::Lan));
    let own = ports.find_map(|nic| nic.toward(address));
    if let Some(own) = own.filter(|own| own.get_ref().prefix != prefix) {
        let right = own.get_ref().prefix;
        sink.error(
            vip,
            format!("the VIP `{name}` has the prefix length /{prefix}, but its LAN is a /{right}"),
        )
        .see(own, "the LAN's prefix length")
        .help("write the LAN's prefix length")
        .fix(format!("\"{address}/{right}\""));
    }
    Some(lan)
}

/// Refuses a VIP that is given twice, or is the address of a node or a gateway.
fn collisions(sink: &mut Sink<'_>, vips: &[Spanned<Cidr>], nodes: &Nodes) {
    let mut seen: Unique<IpAddr> = Unique::new();
    for vip in vips {
        let address = vip.get_ref().address;
        if let Some(first) = seen.insert(address, vip.span()) {
            sink.error(vip, format!("the VIP {address} is given twice"))
                .see(first, "the first time")
                .help("give every VIP its own address");
        }
        if let Some((node, place)) = nodes.owner(address) {
            sink.error(vip, format!("the VIP {address} is {}'s own address", node.title()))
                .see(place, "given here")
                .because("a VIP moves between the nodes; a node's own address stays")
                .help("choose an unused address");
        }
        let nics = nodes.list.iter().flat_map(|node| &node.nics);
        let mut gateways = nics.flat_map(|nic| &nic.gateways);
        if let Some(gateway) = gateways.find(|gateway| *gateway.get_ref() == address) {
            sink.error(vip, format!("the VIP {address} is the gateway"))
                .see(gateway, "named here")
                .help("choose an unused address");
        }
    }
}

impl Named for Vip {
    fn name(&self) -> &str {
        &self.name
    }

    fn summary(&self) -> String {
        self.address.to_string()
    }

    fn rows(&self, _: Option<&Self>) -> Vec<Row> {
        let Vip { name: _, address, lan } = self;
        let restart = Takes::Restart;
        vec![("address", restart, address.to_string()), ("lan", restart, (lan + 1).to_string())]
    }
}

impl Vip {
    /// The resource for the engine. If the hash changes, the address was redefined and must be
    /// bound anew.
    pub(crate) fn resource(&self, act: Duration) -> engine::Resource {
        engine::Resource {
            name: word(&self.name),
            exclusivity: engine::Exclusivity::Gated,
            spec_hash: spec_hash(&(&self.address, self.lan)),
            // Time to search for another machine with the address, to bind it, and to undo an
            // overdue binding.
            start_timeout: kodo_netstack::limits::PROBE_TIME + act * 3,
            stop_timeout: act * 2,
        }
    }

    /// The target for a node, in which the VIP has this position.
    pub(crate) fn target(&self, position: usize, node: &Node) -> Target {
        Target::Vip {
            index: id(position),
            port: port(node, self.lan),
            address: self.address.address,
        }
    }

    /// The configuration for a node's netstack. `standing` makes it watch all the time for machines
    /// outside the cluster with this address.
    pub(crate) fn config(&self, node: &Node, standing: bool) -> VipConfig {
        VipConfig { address: self.address.address, port: Port(port(node, self.lan).0), standing }
    }
}
