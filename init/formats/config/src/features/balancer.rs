//! `[[balancer]]`: a virtual service of the kernel's IPVS.
//!
//! A balancer is not a member of a group. Every node has its rules at all times, and only the
//! node with its VIP receives its traffic.

pub(crate) mod changes;
pub(crate) mod check;
pub(crate) mod endpoint;
pub(crate) mod timeouts;
mod topology;

use core::fmt;
use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;

use kodo_config_derive::Documented;
use kodo_settings::balancer::{Endpoint, SCHEDULERS, ftp_ports};
use serde::Deserialize;
use serde::de::{Deserializer, SeqAccess, Visitor};
use toml::Spanned;

use self::endpoint::resolve_vip;
use crate::cluster::{Cluster, Member};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{duration_at_least, optional_value, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::schema::{ValueForm, key_types};
use crate::shared::spelling;
use crate::shared::value::{Choice, Name, Parse, Text};

pub(crate) use kodo_settings::balancer::{Balancer, Forward, Protocol, RealServer};

/// Balancers of a cluster. The largest known site has 70.
pub(crate) const MAX_BALANCERS: usize = 256;
/// Server entries of all balancers.
pub(crate) const MAX_SERVERS: usize = 2048;
/// Ports of one balancer.
const MAX_PORTS: usize = 16;
/// Slots that the scheduler `sh` fills, one for each unit of weight.
const SH_SLOTS: u32 = 256;
/// Control ports that the kernel's FTP helper takes.
const MAX_FTP_PORTS: usize = 8;

/// A [load balancer](../configure/balancer.md). The first balancer, the first list of ports, and a
/// new FTP port need a new image.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Shown in the status and the log.
    pub(crate) name: Text<Name>,
    /// The allowed client networks. Needs the [packet filter](../configure/filter.md).
    ///
    /// Default: anywhere
    pub(crate) from: spelling::Networks,
    /// The name of a `[[vip]]`.
    vip: Text<Name>,
    /// One of the VIP's addresses, without a prefix length. IPv4 and IPv6 need a balancer each.
    ///
    /// Default: the VIP's only address
    address: Option<Text<IpAddr>>,
    /// A port, or a list of up to 16. A list becomes one IPVS service (by a firewall mark): a
    /// sticky client gets the same server on all ports.
    port: Spanned<PortList>,
    /// `"tcp"`, `"udp"`, or `"ftp"` for TCP with FTP's data connections, active and passive.
    ///
    /// Default: `"tcp"`
    protocol: Option<Text<Protocol>>,
    /// `"nat"`, `"direct"` (direct routing) or `"tunnel"` (IP in IP).
    ///
    /// Default: `"nat"`
    forward: Option<Text<Forward>>,
    /// ipvsadm's names: `rr`, `wrr`, `lc`, `wlc`, `lblc`, `lblcr`, `dh`, `sh`, `sed`, `nq`, `mh`,
    /// `fo`, `ovf`, `twos`.
    ///
    /// Default: `"wlc"`
    schedule: Option<Text<Scheduler>>,
    /// Persistence: how long a client keeps its server after its last connection.
    ///
    /// Default: off
    sticky: Option<Text<Duration>>,
    /// The sorry server, used while no other server is available: an address, or the name of a
    /// `[[service]]` that runs with the VIP.
    ///
    /// Default: none
    emergency: Option<Spanned<String>>,
}

/// A real server of the preceding `[[balancer]]`.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct ServerTable {
    /// `"10.1.0.21"`, or with another port `"10.1.0.21:8080"`, `"[fd00::21]:8080"`. The server's
    /// port may differ from the balancer's only with NAT and a single `port`.
    address: Text<Endpoint>,
    /// 0 to 65535. With 0 the server keeps its connections and gets no new ones.
    ///
    /// Default: 1
    weight: Option<u16>,
}

/// A balancer's table with its sub-tables.
#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) own: Entry<Table>,
    pub(crate) probe: Option<Entry<check::Table>>,
    pub(crate) servers: Vec<(Entry<ServerTable>, Option<Entry<check::Table>>)>,
}

/// One port, or a list.
#[derive(Debug)]
struct PortList(Vec<i64>);

key_types!(PortList => [ValueForm::Integer, ValueForm::Integers]);

impl<'de> Deserialize<'de> for PortList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl<'de> Visitor<'de> for Reader {
            type Value = PortList;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a port without quotes, or a list of ports")
            }

            fn visit_i64<E>(self, port: i64) -> Result<PortList, E> {
                Ok(PortList(vec![port]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<PortList, A::Error> {
                let ports = core::iter::from_fn(|| list.next_element().transpose());
                ports.collect::<Result<_, _>>().map(PortList)
            }
        }
        deserializer.deserialize_any(Reader)
    }
}

impl Choice for Protocol {
    const WHAT: &'static str = "a balancer's protocol";
    const WORDS: &'static [(&'static str, Self)] = &[
        (Self::Tcp.name(), Self::Tcp),
        (Self::Udp.name(), Self::Udp),
        (Self::Ftp.name(), Self::Ftp),
    ];
}

impl Choice for Forward {
    const WHAT: &'static str = "a forwarding method";
    const WORDS: &'static [(&'static str, Self)] = &[
        (Self::Nat.name(), Self::Nat),
        (Self::Direct.name(), Self::Direct),
        (Self::Tunnel.name(), Self::Tunnel),
    ];
}

#[derive(Clone, Copy, Debug)]
struct Scheduler(&'static str);

impl Choice for Scheduler {
    const WHAT: &'static str = "a scheduler of IPVS";
    const WORDS: &'static [(&'static str, Self)] = &{
        let mut words = [("", Scheduler("")); SCHEDULERS.len()];
        let mut at = 0;
        while at < words.len() {
            words[at] = (SCHEDULERS[at], Scheduler(SCHEDULERS[at]));
            at += 1;
        }
        words
    };
}

impl Cluster {
    /// The name of a service whose port is also a TCP port of this balancer. Services listen on
    /// every address, so that includes the balancer's.
    #[must_use]
    pub fn listener_on_port_of(&self, balancer: &Balancer) -> Option<&str> {
        let is_tcp = balancer.protocol != Protocol::Udp;
        let found =
            self.services.iter().find(|service| is_tcp && balancer.ports.contains(&service.port));
        found.map(|service| service.name.as_str())
    }
}

/// Checks all balancers against the rest of the file.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Tables>,
    cluster: &Cluster,
) -> Vec<Balancer> {
    let heads: Vec<Range<usize>> = tables.iter().map(|table| table.own.span.clone()).collect();
    refuse_too_many(sink, "balancers", &heads, MAX_BALANCERS);
    let servers =
        tables.iter().flat_map(|table| &table.servers).map(|(server, _)| server.span.clone());
    refuse_too_many(sink, "servers in all balancers", &servers.collect::<Vec<_>>(), MAX_SERVERS);
    let mut names = UniqueValues::new();
    let mut sockets = UniqueValues::new();
    let mut all = Vec::new();
    for (tables, head) in tables.into_iter().zip(&heads) {
        let name = tables.own.value.name.span();
        let port = tables.own.value.port.span();
        let Some(balancer) = read_balancer(sink, tables, cluster) else { continue };
        let tag = kodo_engine::operator::tag(&balancer.name.to_lowercase());
        if let Some(first) = names.insert(tag, name.clone()) {
            sink.error(name, "another balancer has this name")
                .see(first, "this one")
                .help("give every balancer a unique name; letter case is ignored");
        }
        let socket = |port: &u16| (balancer.address, *port, balancer.protocol == Protocol::Udp);
        let mut used =
            balancer.ports.iter().map(|number| sockets.insert(socket(number), port.clone()));
        if let Some(first) = used.find_map(|first| first) {
            sink.error(&port, "another balancer has this address, port and protocol")
                .see(first, "this one")
                .help("list all servers in one balancer");
        }
        if let Some(service) = cluster.listener_on_port_of(&balancer) {
            sink.warning(&port, "a planned move ends the connections to this group's services and proxies")
                .because(format!("the service `{service}` has this port too, so a node cannot tell their connections from the balancer's"))
                .help("give the service another `port`");
        }
        all.push(balancer);
        if ftp_ports(&all).len() > MAX_FTP_PORTS {
            sink.error(head, format!("the kernel supports FTP on at most {MAX_FTP_PORTS} ports"))
                .help("use the same port on several addresses");
        }
    }
    if let Some(first) = heads.first() {
        topology::warn_if_table_is_not_synced(sink, first, cluster);
    }
    all
}

/// Checks one `[[balancer]]` with its servers and health checks. `None` if a required value is
/// invalid.
fn read_balancer(
    sink: &mut DiagnosticSink<'_>,
    tables: Tables,
    cluster: &Cluster,
) -> Option<Balancer> {
    let Entry { span, value: raw, .. } = tables.own;
    let name = take_parsed(sink, raw.name);
    let vip = raw.vip.span();
    let listener = resolve_vip(sink, cluster, raw.vip, raw.address);
    let ports = read_ports(sink, &raw.port);
    let protocol = optional_value(sink, raw.protocol).unwrap_or(Protocol::Tcp);
    let forward = optional_value(sink, raw.forward).unwrap_or(Forward::Nat);
    let schedule =
        optional_value(sink, raw.schedule).map_or("wlc", |scheduler| scheduler.0).to_owned();
    let sticky =
        raw.sticky.and_then(|text| duration_at_least(sink, Some(text), "sticky", 0, 1_000));
    let name = name?.into_inner().0;
    let (group, addresses) = listener?;
    let ports = ports?;
    let [address] = addresses[..] else {
        sink.error(vip, "this VIP has several addresses, and a balancer has one")
            .help(format!("add `address = \"{}\"`; each address needs a balancer", addresses[0]));
        return None;
    };
    let mut balancer = Balancer {
        name,
        group: cluster.groups[group].name.clone(),
        address,
        ports,
        protocol,
        forward,
        schedule,
        sticky,
        emergency: None,
        checks: Vec::new(),
        servers: Vec::new(),
    };
    if protocol == Protocol::Ftp && (forward != Forward::Nat || balancer.ports.len() > 1) {
        sink.error(&span, "an FTP balancer needs NAT and a single port")
            .because("the node must see the server's answers to learn of data connections")
            .help("write `forward = \"nat\"`, and one `port`");
    }
    if tables.servers.is_empty() {
        sink.error(&span, "this balancer has no server")
            .help("add `[[balancer.server]]` with an `address`");
    }
    // The real servers. Equal health checks are stored once.
    let is_udp = protocol == Protocol::Udp;
    let common = check::Table::merge(None, tables.probe.as_ref()).read(sink, is_udp)?;
    let mut seen = UniqueValues::new();
    let mut remote_servers = Vec::new();
    for (Entry { value: server, .. }, probe) in tables.servers {
        let check = match &probe {
            Some(own) => check::Table::merge(Some(own), tables.probe.as_ref()).read(sink, is_udp),
            None => Some(common.clone()),
        };
        let (Some(written), Some(check)) = (take_parsed(sink, server.address), check) else {
            continue;
        };
        let Some(endpoint) = topology::check_server(sink, cluster, &balancer, &written) else {
            continue;
        };
        if let Some(first) = seen.insert(endpoint, written.span()) {
            sink.error(&written, "this server is listed twice")
                .see(first, "the first time")
                .help("list it once, with a higher `weight`");
        }
        let known = balancer.checks.iter().position(|known| *known == check);
        let at = known.unwrap_or(balancer.checks.len());
        if known.is_none() {
            balancer.checks.push(check);
        }
        balancer.servers.push(RealServer {
            endpoint,
            weight: server.weight.unwrap_or(1),
            check: at,
        });
        remote_servers.push(written);
    }
    let weights: u32 = balancer.servers.iter().map(|server| u32::from(server.weight)).sum();
    if balancer.schedule == "sh" && weights > SH_SLOTS {
        sink.warning(&span, format!("with `sh`, weights that add up to {weights} are not honoured"))
            .because(format!("the kernel fills {SH_SLOTS} slots in the servers' order, so the last ones may get no clients"))
            .help("write `schedule = \"mh\"`, which also keeps its clients' servers after a failover");
    }
    if let Some(text) = raw.emergency {
        balancer.emergency = read_emergency_server(sink, cluster, (&balancer, group), &text);
        if let Some(first) = balancer.emergency.and_then(|server| seen.insert(server, text.span()))
        {
            sink.error(&text, "the emergency server is a regular server too")
                .see(first, "here")
                .help("remove one of the two");
        }
        let remote = balancer.emergency.filter(|server| server.address != address);
        remote_servers.extend(remote.map(|server| Spanned::new(text.span(), server)));
    }
    topology::check_routes(sink, cluster, (&balancer, group), &remote_servers);
    Some(balancer)
}

/// Checks `port`, and returns the ports sorted and without duplicates.
fn read_ports(sink: &mut DiagnosticSink<'_>, written: &Spanned<PortList>) -> Option<Vec<u16>> {
    let valid = |port: &i64| u16::try_from(*port).ok().filter(|port| *port != 0);
    let ports: Option<BTreeSet<u16>> = written.get_ref().0.iter().map(valid).collect();
    let ports = ports.filter(|ports| (1..=MAX_PORTS).contains(&ports.len()));
    if ports.is_none() {
        sink.error(written, "this is not a port or a list of ports")
            .help(format!("write 1 to 65535, or up to {MAX_PORTS} of them: [80, 443]"));
    }
    ports.map(Vec::from_iter)
}

/// Resolves `emergency`: the address of a real server, or the name of a service that runs wherever
/// the group at position `group` does.
fn read_emergency_server(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    (balancer, group): (&Balancer, usize),
    text: &Spanned<String>,
) -> Option<Endpoint> {
    let Some(at) = cluster.services.iter().position(|service| service.name == *text.get_ref())
    else {
        return match Endpoint::parse(text.get_ref()) {
            Ok(endpoint) => topology::check_server(
                sink,
                cluster,
                balancer,
                &Spanned::new(text.span(), endpoint),
            ),
            Err(error) => {
                sink.error(text, error.message)
                    .help("write a server's numeric address, or the name of a `[[service]]`");
                None
            }
        };
    };
    let mut groups = cluster.groups.iter().enumerate();
    let home = groups.find(|(_, group)| group.members.contains(&Member::Service(at)));
    if !home.is_some_and(|(at, home)| at == group || home.clones.is_some()) {
        sink.error(text, "this service does not run where the VIP is")
            .help(format!("add it to the `members` of the group `{}`", balancer.group));
    }
    Some(Endpoint { address: balancer.address, port: Some(cluster.services[at].port) })
}
