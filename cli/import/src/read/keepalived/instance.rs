//! One node's part in a VRRP instance.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::language::{Statement, named};
use super::{routes, shown};
use crate::model::balancer::NO_EQUIVALENT;
use crate::model::draft::{Draft, Failback, Place, Weight};
use crate::model::network::{Interface, Vip, address};
use crate::model::reasons::reason;
use crate::model::time::Time;
use crate::read::haresources::NO_ADDRESS;

/// Priority of the address owner, and the default priority.
const OWNER: u8 = 255;
const USUAL: u8 = 100;
/// Default interval between two adverts.
const ADVERT: Time = Time(1_000);

/// A `vrrp_instance`, with its settings already combined.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) name: String,
    pub(super) place: Place,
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
    pub(super) advert: (Time, Option<Place>),
}

impl Instance {
    pub(super) fn read(draft: &mut Draft, block: &Statement) -> Self {
        let mut state = None;
        let mut priority = None;
        let mut delay = None;
        let mut virtual_mac = None;
        let mut nopreempt = false;
        let mut instance = Self {
            name: block.word(1).to_owned(),
            place: block.place.clone(),
            backup: false,
            priority: USUAL,
            failback: Failback::Auto,
            router: None,
            vips: Vec::new(),
            interface: None,
            own: None,
            peers: BTreeSet::new(),
            advert: (ADVERT, None),
        };
        for line in block.inside() {
            let value = line.word(1);
            match line.word(0) {
                "virtual_ipaddress" | "virtual_ipaddress_excluded" => {
                    instance.addresses(draft, line.inside());
                }
                "state" => state = Some(value.to_ascii_uppercase()),
                "priority" if let Ok(number @ 1..) = value.parse() => priority = Some(number),
                "nopreempt" => nopreempt = true,
                "preempt" => nopreempt = false,
                "preempt_delay" if let Some(time) = Time::read(value) => delay = Some(time),
                "preempt_delay" if value.parse::<f64>().is_ok_and(|delay| delay <= 0.0) => {}
                "interface" | "dev" => instance.interface = Interface::parse(value),
                "use_vmac" | "use_ipvlan" => {
                    virtual_mac = Some(if value == "name" { line.word(2) } else { value });
                    let why =
                        "a VIP has its node's MAC address, and is announced after each failover";
                    draft.note(&line.place, &shown(line), why);
                }
                "virtual_routes" => routes::read(draft, line),
                // Read below, or with the blocks that they name.
                "unicast_peer" | "track_script" | "track_process" | "track_interface" => {}
                "virtual_router_id" => instance.router = Some(value.to_owned()),
                "advert_int" if let Some(time) = Time::read(value) => {
                    instance.advert = (time, Some(line.place.clone()));
                }
                "unicast_src_ip" | "mcast_src_ip" if let Ok(own) = value.parse() => {
                    instance.own = Some(own);
                }
                _ if line.block.as_ref().is_some_and(Vec::is_empty) => {}
                word => {
                    let word = if word.starts_with("garp") { "garp" } else { word };
                    let why = reason("vrrp_instance", word).unwrap_or(NO_EQUIVALENT);
                    draft.note(&line.place, &shown(line), why);
                }
            }
        }
        let peers = named(block.inside(), "unicast_peer").flat_map(Statement::inside);
        for peer in peers {
            match peer.word(0).parse() {
                Ok(address) if Some(address) == instance.own => {}
                Ok(address) => drop(instance.peers.insert(address)),
                Err(_) => draft.note(&peer.place, &shown(peer), "not a numeric address"),
            }
        }
        if let Some((name, lower)) = virtual_mac.zip(instance.interface.clone()) {
            // Without a name, keepalived makes one from the router id.
            let is_name = name.starts_with(char::is_alphabetic)
                && !name.contains(':')
                && !crate::model::agents::is_in("bridge private vepa netlink_notify_msg", name);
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
        let master = state.as_deref() == Some("MASTER");
        instance.backup = state.as_deref() == Some("BACKUP");
        instance.priority = priority.unwrap_or(if master { OWNER } else { USUAL });
        instance.failback = match delay {
            _ if master || instance.priority == OWNER => Failback::Auto,
            _ if nopreempt => Failback::Manual,
            Some(time) => Failback::Delayed(time),
            None => Failback::Auto,
        };
        instance
    }

    /// Whether the instance has that address too.
    pub(super) fn has(&self, vip: &Vip) -> bool {
        self.vips.iter().any(|own| own.address == vip.address)
    }

    fn addresses(&mut self, draft: &mut Draft, lines: &[Statement]) {
        for line in lines {
            let Some(address) = address(line.word(0)) else {
                let why = match line.word(0).contains('$') {
                    true => "this variable is not defined in the given files",
                    false => NO_ADDRESS,
                };
                draft.lost(&line.place, &shown(line), why);
                continue;
            };
            let words = || line.words.iter().map(String::as_str);
            let interface = words().skip_while(|word| *word != "dev").nth(1);
            let mut vip = Vip::new(address, interface.and_then(Interface::parse), &line.place);
            let mut other = words().skip(1).step_by(2);
            if other.any(|word| !["dev", "brd", "broadcast"].contains(&word)) {
                let why = "imported as a VIP, without the options after the address";
                vip.remark(Weight::Different, &line.place, why.to_owned());
            }
            self.vips.push(vip);
        }
    }
}
