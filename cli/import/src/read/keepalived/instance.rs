//! One node's part in a VRRP instance.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::routes;
use crate::model::draft::Draft;
use crate::model::group::Failback;
use crate::model::network::{Interface, Vip, parse_address};
use crate::model::note::SourceLocation;
use crate::model::time::NonZeroMillis;
use crate::read::haresources::NO_ADDRESS;
use crate::read::statement::{Statement, named};

/// Priority of the address owner, and the default priority.
const OWNER_PRIORITY: u8 = 255;
const DEFAULT_PRIORITY: u8 = 100;
/// Default interval between two adverts.
const ADVERT_INTERVAL: NonZeroMillis = NonZeroMillis(1_000);

/// A `vrrp_instance`, with its settings already combined.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) name: String,
    pub(super) place: SourceLocation,
    /// The file has `state BACKUP` explicitly.
    pub(super) backup: bool,
    pub(super) priority: u8,
    pub(super) failback: Failback,
    pub(super) router: Option<String>,
    pub(super) vips: Vec<Vip>,
    /// The interface of its adverts.
    pub(super) interface: Option<Interface>,
    /// The node's own address.
    pub(super) own: Option<IpAddr>,
    /// The receivers of unicast adverts.
    pub(super) peers: BTreeSet<IpAddr>,
    /// The interval between two adverts, and its line.
    pub(super) advert: (NonZeroMillis, Option<SourceLocation>),
}

impl Instance {
    pub(super) fn read(draft: &mut Draft, block: &Statement) -> Self {
        let mut state = None;
        let mut priority = None;
        let mut delay = None;
        let mut virtual_mac = None;
        let mut nopreempt = false;
        let mut instance = Self {
            name: block.take(1).to_owned(),
            place: block.place.clone(),
            backup: false,
            priority: DEFAULT_PRIORITY,
            failback: Failback::Auto,
            router: None,
            vips: Vec::new(),
            interface: None,
            own: None,
            peers: BTreeSet::new(),
            advert: (ADVERT_INTERVAL, None),
        };
        for line in block.inside() {
            match line.keyword() {
                "virtual_ipaddress" | "virtual_ipaddress_excluded" => {
                    instance.read_addresses(draft, line.inside());
                }
                "state" => {
                    state = line.parsed(1, |word| {
                        ["MASTER", "BACKUP"].into_iter().find(|own| word.eq_ignore_ascii_case(own))
                    });
                }
                "priority" => {
                    priority = line.parsed(1, |word| word.parse().ok().filter(|own| *own > 0));
                }
                "nopreempt" | "preempt" => nopreempt = line.take(0) == "nopreempt",
                "preempt_delay" => delay = line.parsed(1, NonZeroMillis::parse_or_off).flatten(),
                "interface" | "dev" => instance.interface = line.parsed(1, Interface::parse),
                "use_vmac" | "use_ipvlan" => {
                    virtual_mac = Some(line.peek(if line.peek(1) == "name" { 2 } else { 1 }));
                }
                "virtual_routes" => routes::read(draft, line),
                "virtual_router_id" => instance.router = Some(line.take(1).to_owned()),
                "advert_int" if let Some(time) = line.parsed(1, NonZeroMillis::parse) => {
                    instance.advert = (time, Some(line.place.clone()));
                }
                "unicast_src_ip" | "mcast_src_ip" => {
                    instance.own = line.parsed(1, |word| word.parse().ok());
                }
                _ => {}
            }
        }
        let peers = named(block.inside(), "unicast_peer").flat_map(Statement::inside);
        let peers = peers.filter_map(|peer| peer.parsed(0, |word| word.parse().ok()));
        instance.peers = peers.filter(|peer| Some(*peer) != instance.own).collect();
        if let Some((name, lower)) = virtual_mac.zip(instance.interface.clone()) {
            // Without a name, keepalived makes one from the router id.
            let is_name = name.starts_with(char::is_alphabetic)
                && !name.contains(':')
                && !crate::model::names::is_in("bridge private vepa netlink_notify_msg", name);
            let name = if is_name {
                name.to_owned()
            } else {
                format!("vrrp.{}", instance.router.as_deref().unwrap_or(""))
            };
            instance
                .vips
                .iter_mut()
                .for_each(|vip| _ = vip.interface.take_if(|own| own.name == name));
            draft.virtual_macs.push((name, lower));
        }
        for vip in &mut instance.vips {
            vip.interface = vip.interface.take().or_else(|| instance.interface.clone());
        }
        // The same rules as in keepalived, whatever the order of the lines.
        let master = state == Some("MASTER");
        instance.backup = state == Some("BACKUP");
        instance.priority =
            priority.unwrap_or(if master { OWNER_PRIORITY } else { DEFAULT_PRIORITY });
        instance.failback = match delay {
            _ if master || instance.priority == OWNER_PRIORITY => Failback::Auto,
            _ if nopreempt => Failback::Manual,
            Some(time) => Failback::Delayed(time),
            None => Failback::Auto,
        };
        instance
    }

    /// Whether two nodes' files describe the same instance: they share an address, or have the same
    /// name and router id.
    pub(super) fn is_same_instance(&self, other: &Self) -> bool {
        self.vips.iter().any(|vip| other.has_vip(vip))
            || self.name == other.name && self.router.is_some() && self.router == other.router
    }

    /// The number of machines that the lists of peers show. `all` are the instances of all files.
    pub(super) fn router_count(&self, all: &[&Self]) -> usize {
        let parts: Vec<&&Self> = all.iter().filter(|other| self.is_same_instance(other)).collect();
        let addresses = parts.iter().flat_map(|part| part.peers.iter().chain(&part.own));
        let addresses: BTreeSet<&IpAddr> = addresses.collect();
        // A list may have the machine's own address, so that all files can share it.
        let most = self.peers.len() + 1;
        if parts.len() > 1 { most.min(addresses.len()) } else { most }
    }

    /// Whether the instance has that address too.
    pub(super) fn has_vip(&self, vip: &Vip) -> bool {
        self.vips.iter().any(|own| own.address == vip.address)
    }

    /// Adds the VIPs in the lines of a `virtual_ipaddress` block.
    fn read_addresses(&mut self, draft: &mut Draft, lines: &[Statement]) {
        for line in lines {
            let Some(address) = line.parsed(0, parse_address) else {
                let why = if line.keyword().contains('$') {
                    "this variable is not defined in the given files"
                } else {
                    NO_ADDRESS
                };
                draft.note_lost(&line.place, &line.shown(), why);
                continue;
            };
            let mut interface = None;
            for at in 1..line.words.len() {
                match line.peek(at) {
                    "dev" => interface = line.parsed(at + 1, Interface::parse),
                    // It follows from the prefix length.
                    "brd" | "broadcast" => _ = line.take(at + 1),
                    _ => continue,
                }
                line.take(at);
            }
            self.vips.push(Vip::new(address, interface, &line.place));
        }
    }
}
