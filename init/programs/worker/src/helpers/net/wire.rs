//! The links below a port: its NIC, its bond and its VLAN. They are the kernel's own.

use std::io::ErrorKind;

use kodo_processes::net::{PortSetup, WireSetup};
use kodo_settings::network::{BOND_MONITOR, DEFAULT_MTU};
use kodo_sys::inventory::Link;
use kodo_sys::netlink::{CREATE, RouteSocket};
use kodo_sys::{Result, link};

use super::port::set_link_sysctl;
use crate::helpers::ModuleIndex;

/// Asks the kernel for one link.
pub(super) fn link(route: &mut RouteSocket, question: &[u8]) -> Result<Link> {
    let answer = route.get(link::GET, question)?;
    Link::parse(answer.message().payload).ok_or_else(|| ErrorKind::InvalidData.into())
}

/// Prepares a NIC that has appeared. Returns the index of the link that carries the wire's ports,
/// unless it existed before.
pub(super) fn attach(route: &mut RouteSocket, nic: u32, wire: &WireSetup) -> Result<Option<u32>> {
    let nic = link(route, &link::of(nic))?;
    let lower = match &wire.bond {
        None => nic,
        Some(setup) => {
            let known = link(route, &link::named(&setup.name)).ok();
            if known.is_none() {
                load_module("bonding")?;
                let mac = setup.mac.unwrap_or(nic.mac);
                let bond =
                    link::bond(&setup.name, mac, setup.lacp, setup.hashes_ports, BOND_MONITOR);
                route.request(link::SET, CREATE, &bond)?;
            }
            let bond = link(route, &link::named(&setup.name))?;
            disable_ipv6(&nic.name)?;
            route.request(link::SET, 0, &link::join(nic.state.index, bond.state.index))?;
            // A bond is brought up last, so an earlier attempt that failed left it down.
            if known.is_some_and(|bond| bond.is_up) {
                return Ok(None);
            }
            bond
        }
    };
    let index = lower.state.index;
    let mtu = wire.ports.iter().map(|port| port.mtu).max().unwrap_or(DEFAULT_MTU);
    if u32::from(mtu) != lower.mtu {
        let named = |error| std::io::Error::other(format!("MTU {mtu}: {error}"));
        route.request(link::SET, 0, &link::mtu(index, mtu)).map_err(named)?;
    }
    if wire.ports.iter().all(|port| port.vlan.is_some()) {
        disable_ipv6(&lower.name)?;
        // It has no address, and must not answer for those of its VLANs.
        set_link_sysctl("ipv4", &lower.name, "arp_ignore", "1")?;
        route.request(link::SET, 0, &link::up(index))?;
    }
    Ok(Some(index))
}

/// Returns the index of a port's topmost link, and creates that link if it is a VLAN.
pub(super) fn ensure_top_link(
    route: &mut RouteSocket,
    lower: u32,
    port: &PortSetup,
) -> Result<u32> {
    let Some(id) = port.vlan else { return Ok(lower) };
    load_module("8021q")?;
    let name = format!("vlan{}", port.port.0);
    route.request(link::SET, CREATE, &link::vlan(&name, lower, id))?;
    let index = link(route, &link::named(&name))?.state.index;
    route.request(link::SET, 0, &link::mtu(index, port.mtu))?;
    Ok(index)
}

fn disable_ipv6(name: &str) -> Result<()> {
    set_link_sysctl("ipv6", name, "disable_ipv6", "1")
}

/// Loads a module, unless the kernel has it.
fn load_module(module: &str) -> Result<()> {
    if !std::path::Path::new("/sys/module").join(module).exists() {
        ModuleIndex::of_this_kernel().load_with_dependencies(module)?;
    }
    Ok(())
}
