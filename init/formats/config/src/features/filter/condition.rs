//! The conditions and actions of rules, and their spelling for nftables.

use core::fmt::{self, Display};
use core::net::{IpAddr, SocketAddr};

use kodo_settings::balancer::Endpoint;

use crate::cluster::Network;
use crate::cluster::filter::{IpProtocol, Mss, PortRange};

/// The source or the destination of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PacketSide {
    Source,
    Destination,
}

/// One condition. The addresses in a list have one IP version, and links are numbered as by
/// `links`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// It arrives, or leaves, on one of these links.
    Link(PacketSide, Vec<usize>),
    ArrivesNotOn(usize),
    /// It does not both arrive and leave on one of these links.
    ChangesLink(Vec<usize>),
    Loopback,
    Address(PacketSide, Vec<Network>),
    NotAddress(PacketSide, Vec<Network>),
    /// The source is not an address of the node.
    ForeignSource,
    /// The node does not route it.
    NotRouted,
    Protocol(Vec<IpProtocol>),
    NotProtocol(Vec<IpProtocol>),
    Port(IpProtocol, PacketSide, Vec<PortRange>),
    /// A source port of any protocol.
    SourcePort(Vec<PortRange>),
    Socket(IpProtocol, PacketSide, Vec<SocketAddr>),
    Syn,
    /// A segment that cannot open a connection.
    NoSyn,
    /// An echo request of ICMP or ICMPv6.
    Ping(IpProtocol),
    /// The other messages of these protocols that a host needs.
    VitalIcmp(IpProtocol),
    /// An ICMP error about a packet to one of these addresses.
    ErrorAbout(Vec<IpAddr>),
    Tracked(ConntrackState),
    /// Destination NAT has changed it.
    Forwarded,
    /// Its destination before that.
    SentTo(Vec<IpAddr>),
    /// It has passed [`Action::OfferToBalancers`].
    Offered,
}

/// What connection tracking knows of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConntrackState {
    New,
    Established,
    Related,
    EstablishedOrRelated,
    Reply,
    Invalid,
}

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Accept,
    Drop,
    SkipTracking,
    OfferToBalancers,
    MarkConnection(u32),
    ClampMss(Mss),
    Dnat(Endpoint),
    Snat(IpAddr, Option<PortRange>),
}

/// The mark of [`Action::OfferToBalancers`].
const OFFERED_MARK: u32 = 21;

/// A selection of packets. Each element becomes a rule, whose conditions must all hold.
pub(super) type Selection = Vec<Vec<Condition>>;

/// The packets for which any of these conditions holds.
pub(super) fn any_of(conditions: impl IntoIterator<Item = Condition>) -> Selection {
    conditions.into_iter().map(|condition| vec![condition]).collect()
}

/// Narrows a selection by more conditions.
pub(super) fn narrow(selection: Selection, more: &[Condition]) -> Selection {
    selection.into_iter().map(|conditions| [&conditions, more].concat()).collect()
}

/// Splits a list into IPv4 and IPv6.
pub(super) fn by_version<T: Copy>(all: &[T], address: impl Fn(T) -> IpAddr) -> [Vec<T>; 2] {
    let (ipv4, ipv6) = all.iter().partition(|value| address(**value).is_ipv4());
    [ipv4, ipv6]
}

/// Selects the packets whose source or destination, as `side` says, is one of these sockets.
pub(super) fn select_sockets(
    protocol: IpProtocol,
    side: PacketSide,
    all: &[SocketAddr],
) -> Selection {
    any_of(by_version(all, |socket| socket.ip()).map(|all| Condition::Socket(protocol, side, all)))
}

impl Condition {
    /// Whether the condition has an empty list, and so matches no packet.
    pub(super) fn is_impossible(&self) -> bool {
        match self {
            Condition::Link(_, links) | Condition::ChangesLink(links) => links.is_empty(),
            Condition::Address(_, networks) => networks.is_empty(),
            Condition::Protocol(protocols) => protocols.is_empty(),
            Condition::Port(_, _, ports) | Condition::SourcePort(ports) => ports.is_empty(),
            Condition::Socket(_, _, sockets) => sockets.is_empty(),
            Condition::ErrorAbout(addresses) | Condition::SentTo(addresses) => addresses.is_empty(),
            _ => false,
        }
    }

    /// Whether the condition excludes an empty list of networks, and so matches every packet.
    pub(super) fn is_trivial(&self) -> bool {
        matches!(self, Condition::NotAddress(_, networks) if networks.is_empty())
    }
}

fn nft_family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ip" } else { "ip6" }
}

/// Formats values for `nft`: a single value as it is, several as a sorted set in braces.
fn nft_set(values: impl IntoIterator<Item = impl Display>) -> String {
    let mut all: Vec<_> = values.into_iter().map(|value| value.to_string()).collect();
    all.sort();
    all.dedup();
    match &all[..] {
        [one] if !one.contains(' ') => one.clone(),
        _ => format!("{{ {} }}", all.join(", ")),
    }
}

/// A protocol's name for `nft`. Most protocols are written as numbers, because `nft` would look
/// their names up in `/etc/protocols`, which a node lacks.
fn protocol_name(protocol: &IpProtocol) -> String {
    match *protocol {
        IpProtocol::TCP => "tcp".to_owned(),
        IpProtocol::UDP => "udp".to_owned(),
        IpProtocol::DCCP => "dccp".to_owned(),
        IpProtocol::SCTP => "sctp".to_owned(),
        other => other.to_string(),
    }
}

impl PacketSide {
    pub(super) fn opposite(self) -> PacketSide {
        self.choose(PacketSide::Destination, PacketSide::Source)
    }

    /// Returns the argument that belongs to this side.
    pub(super) fn choose<T>(self, source: T, destination: T) -> T {
        if self == PacketSide::Source { source } else { destination }
    }

    /// The `nft` field for this side's address, such as `ip saddr`. `example` sets the IP version.
    fn address_field(self, example: IpAddr) -> String {
        format!("{} {}", nft_family(example), self.choose("saddr", "daddr"))
    }

    /// The `nft` field for this side's port, such as `tcp dport`.
    fn port_field(self, protocol: IpProtocol) -> String {
        format!("{} {}", protocol_name(&protocol), self.choose("sport", "dport"))
    }
}

/// The `nft` match for ICMP errors about packets that were sent to one of `addresses`. The list
/// must not be empty, and must have one IP version.
///
/// An error quotes the packet after its own header of 8 bytes. The destination is at byte 16 of the
/// quoted IPv4 header, or at byte 24 for IPv6.
fn error_about(addresses: &[IpAddr]) -> String {
    let bits = nft_set(addresses.iter().map(|address| match address {
        IpAddr::V4(address) => format!("{:#x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:#x}", address.to_bits()),
    }));
    match addresses[0] {
        IpAddr::V4(_) => {
            format!("icmp type {{ destination-unreachable, time-exceeded }} @th,192,32 {bits}")
        }
        IpAddr::V6(_) => format!("icmpv6 type 1-3 @th,256,128 {bits}"),
    }
}

/// Only for conditions that are neither impossible nor trivial.
impl Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Link(side, links) => write!(f, "{} {}", side.choose("iifgroup", "oifgroup"), nft_set(links)),
            Self::ArrivesNotOn(link) => write!(f, "iifgroup != {link}"),
            Self::ChangesLink(links) => {
                write!(f, "iifgroup . oifgroup != {}", nft_set(links.iter().map(|link| format!("{link} . {link}"))))
            }
            Self::Loopback => f.write_str("iif lo"),
            Self::Address(side, all) => write!(f, "{} {}", side.address_field(all[0].0.address), nft_set(all)),
            Self::NotAddress(side, all) => write!(f, "{} != {}", side.address_field(all[0].0.address), nft_set(all)),
            Self::ForeignSource => f.write_str("fib saddr type != local"),
            Self::NotRouted => f.write_str("fib daddr type != unicast"),
            Self::Protocol(all) => write!(f, "meta l4proto {}", nft_set(all.iter().map(protocol_name))),
            Self::NotProtocol(all) => write!(f, "meta l4proto != {}", nft_set(all.iter().map(protocol_name))),
            Self::Port(protocol, side, ports) => write!(f, "{} {}", side.port_field(*protocol), nft_set(ports)),
            Self::SourcePort(ports) => write!(f, "th sport {}", nft_set(ports)),
            Self::Socket(protocol, side, all) => {
                let pairs = nft_set(all.iter().map(|socket| format!("{} . {}", socket.ip(), socket.port())));
                write!(f, "{} . {} {pairs}", side.address_field(all[0].ip()), side.port_field(*protocol))
            }
            Self::Syn => f.write_str("tcp flags & (syn | rst) == syn"),
            Self::NoSyn => f.write_str("tcp flags & (ack | rst) != 0"),
            Self::Ping(IpProtocol::ICMP) => f.write_str("icmp type echo-request"),
            Self::Ping(_) => f.write_str("icmpv6 type echo-request"),
            Self::VitalIcmp(IpProtocol::ICMP) => {
                f.write_str("icmp type { echo-reply, destination-unreachable, time-exceeded, parameter-problem }")
            }
            // Errors, echo replies, multicast listeners, and neighbours (RFC 4890, 4.4).
            Self::VitalIcmp(_) => f.write_str("icmpv6 type { 1-4, 129-132, 135-136, 143 }"),
            Self::ErrorAbout(addresses) => f.write_str(&error_about(addresses)),
            Self::Tracked(tracking) => f.write_str(match tracking {
                ConntrackState::New => "ct state new",
                ConntrackState::Established => "ct state established",
                ConntrackState::Related => "ct state related",
                ConntrackState::EstablishedOrRelated => "ct state established,related",
                ConntrackState::Reply => "ct direction reply",
                ConntrackState::Invalid => "ct state invalid",
            }),
            Self::Forwarded => f.write_str("ct status dnat"),
            Self::SentTo(all) => write!(f, "ct original {} daddr {}", nft_family(all[0]), nft_set(all)),
            Self::Offered => write!(f, "meta mark {OFFERED_MARK}"),
        }
    }
}

impl Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Accept => f.write_str("accept"),
            Self::Drop => f.write_str("drop"),
            Self::SkipTracking => f.write_str("notrack accept"),
            Self::OfferToBalancers => write!(f, "meta mark set {OFFERED_MARK} accept"),
            Self::MarkConnection(mark) => write!(f, "ct mark set {mark}"),
            Self::ClampMss(Mss::Mtu) => f.write_str("tcp option maxseg size set rt mtu"),
            Self::ClampMss(Mss::Bytes(bytes)) => write!(f, "tcp option maxseg size set {bytes}"),
            Self::Dnat(host) => write!(f, "dnat {} to {host}", nft_family(host.address)),
            Self::Snat(address, None) => write!(f, "snat {} to {address}", nft_family(address)),
            Self::Snat(address, Some(PortRange(first, last))) => {
                write!(
                    f,
                    "snat {} to {}-{last}",
                    nft_family(address),
                    SocketAddr::new(address, first)
                )
            }
        }
    }
}
