//! `[[vip]]`: addresses on one LAN that move with their group.

mod lan;

use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_config_derive::Documented;
use kodo_engine::config as engine;
use kodo_netstack::limits::{GONE_TIME, PROBE_TIME, PROBES};
use kodo_node::limits;
use kodo_settings::network::Cidr;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::identity::spec_hash;
use crate::cluster::{Announcement, Cluster, Community, Group, Member, Vip};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::features::node::network::nic::check_host_address;
use crate::shared::changes::{ChangeCost, NamedTable, Row, comma_list};
use crate::shared::check::{take_all, take_parsed, without_spans};
use crate::shared::entry::Entry;
use crate::shared::fixed::fixed_string;
use crate::shared::lists::refuse_too_many;
use crate::shared::resources::Resources;
use crate::shared::spelling::{AddressRange, OneOrList, list_items, ranges};
use crate::shared::value::{Name, Parsed, Text};

/// Warns of each group whose VIPs have no service, proxy, balancer or forwarding behind them.
/// `places` has the position of each VIP in the file.
pub(crate) fn warn_of_unserved_vips(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    places: &[core::ops::Range<usize>],
) {
    let serves = |group: &Group| {
        group.promotes.or(group.optional_clone).is_some()
            || group.members.iter().any(|member| member.service().is_some())
            || cluster.balancers.iter().any(|balancer| balancer.group == group.name)
    };
    let forwards = cluster.nodes.iter().flat_map(|node| &node.nics).any(|nic| nic.forward);
    for (at, group) in
        cluster.groups.iter().enumerate().filter(|(_, group)| !forwards && !serves(group))
    {
        let colocated_pairs = cluster
            .colocations
            .iter()
            .map(|rule| [rule.group, rule.with])
            .filter(|pair| pair.contains(&at));
        // A clone's instances listen on all addresses of their nodes.
        let mut neighbours = colocated_pairs
            .flatten()
            .map(|position| &cluster.groups[position])
            .chain(cluster.groups.iter().filter(|group| group.clones.is_some()));
        if !neighbours.any(serves)
            && let Some(Member::Vip(vip)) =
                group.members.iter().find(|member| matches!(member, Member::Vip(_)))
        {
            sink.warning(&places[*vip], "nothing answers clients at this VIP")
.because(format!("the group `{}` has no service, proxy or balancer, and the nodes do not forward", group.name))
.help("add one: a node runs only what this file names. For a gateway, set `forward = true` on its LAN ports");
        }
    }
}

/// Time for the kernel to bind one of many IPv4 or IPv6 addresses, on an emulated machine.
const BIND_IPV4: Duration = Duration::from_millis(4);
const BIND_IPV6: Duration = Duration::from_millis(20);
/// The most communities of a VIP.
const MAX_COMMUNITIES: usize = 16;
/// So many addresses need no more time than one.
const ADDRESSES_WITHOUT_EXTRA_TIME: usize = 8;

/// A virtual IP (VIP, floating address). The node that runs its group answers for it. Each VIP is
/// on one LAN.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    ///
    /// Change: restart
    pub(crate) name: Text<Name>,
    /// An address that no machine uses: `"192.168.0.33/24"`. Or a list of up to 256 addresses, with
    /// ranges: `["192.168.0.33/24", "192.168.0.96-192.168.0.159/24"]`.
    ///
    /// Change: live; restart if it moves to another VIP
    address: Spanned<OneOrList<Parsed<AddressRange>, AddressRange>>,
    /// The number of the VIP's LAN, from 1. Needed if the addresses are outside the nodes'
    /// networks.
    ///
    /// Default: the LAN whose network contains the addresses
    ///
    /// Change: restart
    lan: Option<Spanned<u8>>,
    /// `true`: the VIP is announced [by BGP](../configure/bgp.md). Its addresses must be /32 or
    /// /128, and outside the LANs' networks; `lan` is 1 by default.
    ///
    /// Default: `false`
    ///
    /// Change: restart
    #[serde(default)]
    routed: bool,
    /// For a routed VIP, up to 16: `"65000:100"`, large ones such as `"4200000000:1:2"`,
    /// `"no-export"`, `"no-advertise"` or `"blackhole"`.
    ///
    /// Default: none
    communities: Option<Vec<Text<Community>>>,
    /// The addresses of the BGP peers to which a routed VIP is announced. Each node that may run
    /// the VIP needs at least one of these peers.
    ///
    /// Default: all
    peers: Option<Spanned<Vec<Text<core::net::IpAddr>>>>,
}

/// Checks all `[[vip]]` tables, and adds them to `all`.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Entry<Table>>,
    nodes: &Nodes,
    all: &mut Resources,
) {
    refuse_too_many(sink, "VIPs", &tables, limits::VIPS);
    for Entry { value: table, .. } in tables {
        let name = take_parsed(sink, table.name);
        let place = table.address.span();
        let (Some(name), Some(list)) =
            (name, read_address_ranges(sink, &place, list_items(table.address)))
        else {
            all.complete = false;
            continue;
        };
        all.register(sink, &name, Member::Vip(all.vips.len()));
        let name = name.into_inner().0;
        let each = |range: &Spanned<AddressRange>| {
            let place = range.span();
            range.get_ref().iter().map(move |address| Spanned::new(place.clone(), address))
        };
        let addresses: Vec<_> = list.iter().flat_map(each).collect();
        let usable = addresses.iter().all(|address| check_host_address(sink, address));
        let lan = usable.then(|| {
            if table.routed {
                lan::lan_index(sink, table.lan.as_ref()?, nodes)
            } else {
                lan::find(sink, &name, &list, table.lan.as_ref(), nodes)
            }
        });
        let communities = take_all(sink, table.communities);
        refuse_too_many(sink, "communities of one VIP", &communities, MAX_COMMUNITIES);
        if let Some(empty) = table.peers.as_ref().filter(|peers| peers.get_ref().is_empty()) {
            sink.error(empty, "this list is empty")
                .help("add a router's address; without `peers`, all routers get the VIP");
        }
        let announcement = Announcement {
            communities: without_spans(communities),
            peers: without_spans(take_all(sink, table.peers.map(Spanned::into_inner))),
        };
        if !table.routed && announcement != Announcement::default() {
            sink.error(&place, "only a routed VIP has `communities` and `peers`")
                .help("add `routed = true`, or remove them");
        }
        all.vips.push(Vip {
            announcement,
            name,
            addresses: addresses.iter().map(|address| *address.get_ref()).collect(),
            lan: lan.flatten().unwrap_or(0),
            routed: table.routed,
        });
        all.vip_addresses.extend(addresses);
    }
    refuse_too_many(sink, "addresses in all VIPs", &all.vip_addresses, limits::VIP_ADDRESSES);
    let ipv6 = all.vip_addresses.iter().filter(|vip| vip.get_ref().address.is_ipv6());
    let ipv6: Vec<_> = ipv6.map(Spanned::span).collect();
    refuse_too_many(sink, "IPv6 addresses in all VIPs", &ipv6, limits::VIP_ADDRESSES_IPV6);
    refuse_address_collisions(sink, &all.vip_addresses, nodes);
}

/// The addresses and ranges of one VIP; `None` if they are refused.
fn read_address_ranges(
    sink: &mut DiagnosticSink<'_>,
    place: &Range<usize>,
    written: Vec<Text<AddressRange>>,
) -> Option<Vec<Spanned<AddressRange>>> {
    let written_count = written.len();
    let list = take_all(sink, Some(written));
    let count: usize = list.iter().map(|range| range.get_ref().count).sum();
    if written_count == 0 {
        sink.error(place, "this VIP has no address").help("write one, or remove the VIP");
    } else if count > limits::LIST {
        sink.error(place, format!("this VIP has {count} addresses"))
            .because(format!("one VIP has at most {}", limits::LIST))
            .help("divide them among several VIPs in the same group");
    }
    (list.len() == written_count && (1..=limits::LIST).contains(&count)).then_some(list)
}

/// Refuses an address that is given twice, or is that of a node or a gateway. A range gets one
/// message.
fn refuse_address_collisions(sink: &mut DiagnosticSink<'_>, vips: &[Spanned<Cidr>], nodes: &Nodes) {
    let mut seen: BTreeMap<IpAddr, Range<usize>> = BTreeMap::new();
    let nics = || nodes.list.iter().flat_map(|node| &node.nics);
    let gateways =
        nics().flat_map(|nic| &nic.gateways).map(|gateway| (*gateway.get_ref(), gateway.span()));
    let routers =
        nics().flat_map(|nic| &nic.routes).map(|route| (route.get_ref().via, route.span()));
    let mut routers: Vec<_> = gateways.chain(routers).collect();
    routers.dedup_by_key(|(address, _)| *address);
    let mut reported = None;
    for vip in vips.iter().take(limits::VIP_ADDRESSES) {
        let address = vip.get_ref().address;
        let first = seen.entry(address).or_insert_with(|| vip.span()).clone();
        if reported == Some(vip.span()) {
            continue;
        }
        if first != vip.span() {
            sink.error(vip, format!("the VIP {address} is given twice"))
                .see(first, "the first time")
                .help("give every VIP its own address");
        } else if let Some((node, place)) = nodes.address_owner(address) {
            sink.error(vip, format!("the VIP {address} is {}'s own address", node.display_name()))
                .see(place, "given here")
                .because("a VIP moves between the nodes; a node's own address stays")
                .help("choose an unused address");
        } else if let Some((_, place)) = routers.iter().find(|(router, _)| *router == address) {
            sink.error(vip, format!("the VIP {address} is the gateway"))
                .see(place, "named here")
                .help("choose an unused address");
        } else {
            continue;
        }
        reported = Some(vip.span());
    }
}

/// A VIP with its file: the cost of a change depends on the other VIPs.
pub(crate) struct VipInFile<'c> {
    file: &'c Cluster,
    vip: &'c Vip,
}

impl<'c> VipInFile<'c> {
    pub(crate) fn all(file: &'c Cluster) -> Vec<Self> {
        file.vips.iter().map(|vip| Self { file, vip }).collect()
    }
}

impl NamedTable for VipInFile<'_> {
    fn name(&self) -> &str {
        &self.vip.name
    }

    fn summary(&self) -> String {
        comma_list(self.vip.ranges())
    }

    fn rows(&self, old: Option<&Self>) -> Vec<Row> {
        let Vip { name, addresses: _, lan, routed, announcement } = self.vip;
        let mut others = self.file.vips.iter().filter(|other| other.name != *name);
        let moves = old.is_some_and(|old| others.any(|other| other.overlaps(old.vip)));
        let takes = if moves { ChangeCost::Restart } else { ChangeCost::Nothing };
        vec![
            ("address", takes, self.summary()),
            ("lan", ChangeCost::Restart, (lan + 1).to_string()),
            ("routed", ChangeCost::Restart, routed.to_string()),
            ("communities", ChangeCost::Nothing, comma_list(&announcement.communities)),
            ("peers", ChangeCost::Nothing, comma_list(&announcement.peers)),
        ]
    }
}

impl Vip {
    /// Its addresses as a file would list them, with ranges.
    #[must_use]
    pub fn ranges(&self) -> Vec<String> {
        ranges(&self.addresses)
    }

    /// Describes this VIP, which is at position `at` in the cluster, as a resource for the engine.
    /// `kodo_node::Config::assign_slots` decides whether changed addresses make it a new resource.
    pub(crate) fn resource(&self, at: usize, cluster: &Cluster) -> engine::Resource {
        let is_shared = cluster
            .groups
            .iter()
            .any(|group| group.clones.is_some() && group.members.contains(&Member::Vip(at)));
        let bind = cluster.bind_timeout();
        // The search may wait for the frames of all other VIPs, and for a conflict to end.
        let conflict = if self.addresses.len() > 1 { GONE_TIME } else { Duration::ZERO };
        let search = cluster.sending_time(2 * usize::from(PROBES)) + conflict;
        engine::Resource {
            name: fixed_string(&self.name),
            exclusivity: if is_shared {
                engine::Exclusivity::Shared
            } else {
                engine::Exclusivity::Gated
            },
            spec_hash: spec_hash(&(&self.addresses, self.lan)),
            starts_early: false,
            // Time to search for another machine with an address, to bind the addresses, and to
            // undo an overdue binding.
            start_timeout: PROBE_TIME + search + bind * 3,
            stop_timeout: bind * 2,
        }
    }
}

impl Cluster {
    /// The addresses of all VIPs.
    pub fn vip_addresses(&self) -> impl Iterator<Item = &Cidr> {
        self.vips.iter().flat_map(|vip| &vip.addresses)
    }

    /// The number of addresses of all VIPs that are announced on a LAN, and not by BGP.
    pub(crate) fn announced_addresses(&self) -> usize {
        self.vips.iter().filter(|vip| !vip.routed).map(|vip| vip.addresses.len()).sum()
    }

    /// The time in which a node sends this many frames for each address, in whole batches.
    pub(crate) fn sending_time(&self, frames_per_address: usize) -> Duration {
        let frames =
            u64::try_from(frames_per_address * self.announced_addresses()).unwrap_or(u64::MAX);
        // One batch is sent every 10 ms, so 100 in a second.
        Duration::from_millis(frames * 100 / u64::from(self.announce_rate) * 10)
    }

    /// The time within which the net helper binds or removes a VIP, behind all the others.
    pub(crate) fn bind_timeout(&self) -> Duration {
        /// Time for which a driver may hold the kernel's network lock, as it does while it resets
        /// its NIC.
        const NETWORK_LOCK: Duration = Duration::from_secs(15);
        let time = |cidr: &Cidr| if cidr.address.is_ipv4() { BIND_IPV4 } else { BIND_IPV6 };
        self.act_timeout().max(NETWORK_LOCK)
            + self.vip_addresses().skip(ADDRESSES_WITHOUT_EXTRA_TIME).map(time).sum::<Duration>()
    }
}
