//! Makes a LAN for each interface with VIPs, and finds its networks.

use std::net::IpAddr;

use super::subnet::is_unicast;
use super::{Network, Port, Subnet, note_interface};
use crate::model::balancer::{Balancer, ForwardingMethod};
use crate::model::draft::Draft;
use crate::model::group::Member;
use crate::model::network::{Interface, Vip};
use crate::model::note::Importance;

/// The shortest prefix that is guessed to join a VIP with the nodes' addresses.
const WIDEST_GUESS: u8 = 22;

/// Adds the LANs, and sets `lan` of every VIP.
pub(super) fn add(network: &mut Network, draft: &mut Draft) {
    draft.drop_vips(|vip| match &vip.interface {
        _ if !is_unicast(vip.address) => {
            Some("a VIP cannot be a link-local, loopback or multicast address".to_owned())
        }
        Some(interface) => {
            Some(format!("it was on {}: {}", interface.name, interface.why_unsupported()?))
        }
        None => None,
    });
    guess_devices(draft);
    let vips: Vec<Vip> = draft.vips().cloned().collect();
    let mut refusal = String::new();
    for vip in &vips {
        let Some(interface) = &vip.interface else { continue };
        let is_placed = |port: &Port| port.is_on_interface(interface) || port.contains(vip.address);
        if network.ports.iter().any(is_placed) {
            continue;
        }
        let nets = new_networks(network, draft, &vips, Some(interface));
        match network.push(Port { interface: Some(interface.clone()), nets, ..Port::default() }) {
            Ok(_) => note_interface(draft, interface, &vip.place),
            Err(why) => refusal = why,
        }
    }
    for net in new_networks(network, draft, &vips, None) {
        // An IPv6 network is most likely beside an IPv4 network.
        let lacks_v6 = |port: &&mut Port| !net.is_v4() && port.nets.iter().all(Subnet::is_v4);
        if let Some(port) = network.ports.iter_mut().find(lacks_v6) {
            port.nets.push(net);
        } else if let Err(why) = network.push(Port { nets: vec![net], ..Port::default() }) {
            refusal = why;
        }
    }
    if network.ports.is_empty() {
        network.ports.push(Port::default());
    }
    draft.drop_vips(|vip| (!choose_lan(network, vip, refusal.is_empty())).then(|| refusal.clone()));
}

/// Puts VLANs with names such as `vlan53` on the first NIC or bond that has a VIP.
fn guess_devices(draft: &mut Draft) {
    let mut devices = draft.vips().filter_map(|vip| Some(vip.interface.as_ref()?.device.clone()));
    let Some(first) = devices.find(|device| !device.is_empty()) else { return };
    drop(devices);
    let members = draft.groups.iter_mut().flat_map(|group| &mut group.members);
    let of_vips = members.filter_map(Member::vip_mut).map(|vip| &mut vip.interface);
    let of_media = draft.media.iter_mut().map(|medium| &mut medium.interface);
    for interface in of_vips.chain(of_media).flatten().filter(|vip| vip.device.is_empty()) {
        interface.device.clone_from(&first);
    }
}

/// The networks of the VIPs of one interface, or of those without one, that no port has yet.
fn new_networks(
    network: &Network,
    draft: &Draft,
    vips: &[Vip],
    interface: Option<&Interface>,
) -> Vec<Subnet> {
    let is_here = |other: &Option<Interface>| match (interface, other) {
        (Some(interface), Some(other)) => interface.is_same_port(other),
        (interface, other) => interface.is_none() && other.is_none(),
    };
    let mut new: Vec<&Vip> = vips.iter().filter(|vip| is_here(&vip.interface)).collect();
    new.retain(|vip| !network.ports.iter().any(|port| port.contains(vip.address)));
    let mut used = network.nets();
    let mut nets: Vec<Subnet> = Vec::new();
    let is_in = |nets: &[Subnet], address| nets.iter().any(|net| net.contains(address));
    // The operator's prefix lengths come first. Then the largest networks, which may contain
    // others.
    for given in &used[..network.machines.len()] {
        if given.overlaps_none_of(&nets) && new.iter().any(|vip| given.contains(vip.address)) {
            nets.push(*given);
        }
    }
    let sized = new.iter().filter_map(|vip| Some(Subnet::new(vip.address, vip.prefix?)));
    // A host prefix does not tell the size of the network.
    let is_network = |net: &Subnet| net.of.prefix + 1 < Subnet::host(net.of.address).of.prefix;
    let mut sized: Vec<Subnet> = sized.filter(is_network).collect();
    sized.sort_by_key(|net| net.of.prefix);
    for net in sized {
        if net.overlaps_none_of(&used) {
            nets.push(net);
            used.push(net);
        }
    }
    // A guess must leave out the VIPs of other interfaces.
    let foreign = vips.iter().filter(|vip| vip.interface.is_some() && !is_here(&vip.interface));
    used.extend(foreign.map(|vip| Subnet::host(vip.address)));
    let media =
        draft.media.iter().filter(|medium| interface.is_some() && is_here(&medium.interface));
    let own: Vec<IpAddr> =
        media.flat_map(|medium| &medium.addresses).map(|own| own.address).collect();
    // Direct routing reaches only servers on the VIP's LAN.
    let direct =
        draft.balancers.iter().filter(|balancer| balancer.forward() == ForwardingMethod::Direct);
    let direct = direct.filter(|server| new.iter().any(|vip| vip.address == server.address));
    let servers: Vec<IpAddr> = direct.flat_map(Balancer::addresses).collect();
    for v4 in [true, false] {
        let lacks_network = |address: &IpAddr| address.is_ipv4() == v4 && !is_in(&nets, *address);
        let without_network: Vec<IpAddr> =
            new.iter().map(|vip| vip.address).filter(lacks_network).collect();
        let with_own: Vec<IpAddr> =
            without_network.iter().chain(&own).copied().filter(lacks_network).collect();
        let with_servers: Vec<IpAddr> =
            with_own.iter().chain(&servers).copied().filter(lacks_network).collect();
        for address in &without_network {
            // More networks than ports cannot be used, and each guess takes time.
            if is_in(&nets, *address) || nets.len() > super::PORTS {
                continue;
            }
            let choices = [&with_servers[..], &with_own, &without_network, &[*address]];
            // A VIP that is far from the nodes' own addresses was a host address on their link.
            let is_far = |net: &Subnet| {
                net.of.prefix < WIDEST_GUESS
                    && servers.is_empty()
                    && own.iter().any(|address| net.contains(*address))
            };
            let net = choices
                .iter()
                .filter_map(|addresses| Subnet::guess_around(addresses, &used))
                .find(|net| !is_far(net));
            nets.extend(net);
            used.extend(net);
        }
    }
    nets.sort_by_cached_key(|net| {
        (!net.is_v4(), new.iter().position(|vip| net.contains(vip.address)))
    });
    let is_near = |server: &IpAddr| {
        vips.iter()
            .any(|vip| Subnet::with_prefix_or_default(vip.address, vip.prefix).contains(*server))
    };
    let far = servers.into_iter().filter(|server| !is_near(server) && !is_in(&nets, *server));
    nets.extend(server_networks(far.collect(), used));
    nets
}

/// Guesses further networks of a LAN, for its real servers that are far from all VIPs.
fn server_networks(mut servers: Vec<IpAddr>, mut used: Vec<Subnet>) -> Vec<Subnet> {
    let known = used.len();
    for _ in 0..super::PORTS {
        servers.retain(|server| !used.iter().any(|net| net.contains(*server)));
        let Some(first) = servers.first() else { break };
        used.extend(
            Subnet::guess_around(&servers, &used)
                .or_else(|| Subnet::guess_around(&[*first], &used)),
        );
    }
    used.split_off(known)
}

/// Sets a VIP's LAN, and returns whether there is one. `has_all_lans` means that no LAN was left
/// out.
fn choose_lan(network: &Network, vip: &mut Vip, has_all_lans: bool) -> bool {
    let by_network = network.ports.iter().position(|port| port.contains(vip.address));
    let by_name = |interface| network.ports.iter().position(|port| port.is_on_interface(interface));
    let by_name = vip.interface.as_ref().and_then(by_name);
    let Some(lan) = by_network.or(by_name).or(has_all_lans.then_some(0)) else { return false };
    vip.lan = lan;
    let why = match (&vip.interface, &network.ports[lan].interface) {
        (Some(old), Some(new)) if !old.is_same_port(new) => format!(
            "it was on {}, but lies in a network of {new}, and a network has one port: imported \
             on {new}",
            old.name,
            new = new.name
        ),
        (None, None) if lan > 0 => {
            "its interface is not named, and it lies in another network than the first VIP: \
             imported on a NIC of its own"
                .to_owned()
        }
        _ => return true,
    };
    vip.add_remark(Importance::Guessed, &vip.place.clone(), why);
    true
}

/// Gives every VIP its prefix length, now that the nodes have their addresses. Removes the VIPs
/// that cannot work on their LAN, with a note.
pub(super) fn set_vip_prefixes(network: &Network, draft: &mut Draft) {
    draft.drop_vips(|vip| {
        let port = &network.ports[vip.lan];
        if port.routed {
            let own = port.known.iter().map(|(own, _)| own.address.to_string());
            return Some(format!(
                "the nodes are in different networks ({}), and ARP cannot move a VIP across a \
                 router: connect them to one LAN; if they already are, give its prefix length \
                 with --machine NAME=ADDRESS/PREFIX for each node",
                own.collect::<Vec<_>>().join(", ")
            ));
        }
        let own = port.own_network(vip.address);
        let stated = port.nets.iter().find(|net| net.contains(vip.address) && !net.guessed);
        let net = own.or(stated.copied()).unwrap_or(Subnet::host(vip.address));
        if let Some(old) = vip.prefix.filter(|old| *old != net.of.prefix) {
            let why =
                format!("its prefix length is that of its network, /{}, not /{old}", net.of.prefix);
            vip.add_remark(Importance::Different, &vip.place.clone(), why);
        }
        vip.prefix = Some(net.of.prefix);
        vip.outside = own.is_none();
        let why = "it is the network or broadcast address, if the prefix length is";
        (!net.is_host_address(vip.address)).then(|| format!("{why} /{}", net.of.prefix))
    });
}
