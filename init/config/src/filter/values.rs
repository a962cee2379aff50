//! Networks, ports and protocols, as rules name them.

use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::Serialize;

use crate::cluster::Cidr;
use crate::value::{Parse, ParseError};

/// A network, or one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Network(pub Cidr);

impl Network {
    /// The network in which an address lies.
    pub(crate) fn of(Cidr { address, prefix }: Cidr) -> Network {
        let address = match address {
            IpAddr::V4(it) => {
                Ipv4Addr::from(it.to_bits() & !u32::MAX.unbounded_shr(prefix.into())).into()
            }
            IpAddr::V6(it) => {
                Ipv6Addr::from(it.to_bits() & !u128::MAX.unbounded_shr(prefix.into())).into()
            }
        };
        Network(Cidr { address, prefix })
    }

    /// Whether it has all addresses of another network.
    pub(crate) fn covers(self, other: Network) -> bool {
        self.0.prefix <= other.0.prefix && self.0.contains(other.0.address)
    }

    /// Reads one as it is written in a cluster file.
    #[must_use]
    pub fn read(text: &str) -> Option<Network> {
        Network::parse(text).ok()
    }
}

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Network {
        Network(Cidr { address, prefix: if address.is_ipv4() { 32 } else { 128 } })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == self.0.address.into() { self.0.address.fmt(f) } else { self.0.fmt(f) }
    }
}

impl Parse for Network {
    const WHAT: &'static str = "a network or an address in quotes, such as \"198.51.100.0/24\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let written = match text.split_once('/') {
            None => return IpAddr::parse(text).map(Network::from),
            Some((address, "0")) if let Ok(address) = address.parse() => {
                Cidr { address, prefix: 0 }
            }
            Some(_) => Cidr::parse(text)?,
        };
        match Network::of(written) {
            whole if whole.0 == written => Ok(whole),
            whole => Err(ParseError::new(
                format!("\"{text}\" could mean a host or its network"),
                format!("write \"{}\" or \"{whole}\"", written.address),
            )),
        }
    }
}

/// The first and the last of consecutive ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Ports(pub(crate) u16, pub(crate) u16);

impl Ports {
    pub(crate) const ALL: Ports = Ports(1, u16::MAX);

    pub(crate) fn each(all: impl IntoIterator<Item = u16>) -> Vec<Ports> {
        all.into_iter().map(|it| Ports(it, it)).collect()
    }

    pub(crate) fn meet(self, others: &[Ports]) -> bool {
        others.iter().any(|it| it.0 <= self.1 && self.0 <= it.1)
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == self.1 { self.0.fmt(f) } else { write!(f, "{}-{}", self.0, self.1) }
    }
}

impl Parse for Ports {
    const WHAT: &'static str = "a port, or a range in quotes such as \"8000-8010\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse(), last.parse()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(Ports(first, last)),
            _ => Err(ParseError::new(
                format!("\"{text}\" is not a port"),
                "write a number from 1 to 65535, or a range such as \"8000-8010\"",
            )),
        }
    }

    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        Some(Self::parse(&number.to_string()))
    }
}

/// The IP protocols that have a name.
pub const PROTOCOLS: [(&str, u8); 10] = [
    ("icmp", 1),
    ("igmp", 2),
    ("ipip", 4),
    ("tcp", 6),
    ("udp", 17),
    ("gre", 47),
    ("esp", 50),
    ("ah", 51),
    ("ipv6-icmp", 58),
    ("sctp", 132),
];

/// The name of an IP protocol, or else its number.
#[must_use]
pub fn protocol_name(number: u8) -> String {
    let known = PROTOCOLS.iter().find(|(_, known)| *known == number);
    known.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
}

/// Reads the name or the number of an IP protocol.
///
/// # Errors
/// The mistake, and the known names.
pub fn protocol_number(text: &str) -> Result<u8, String> {
    let explained =
        |error: ParseError| format!("{}: {}", error.message, error.help.unwrap_or_default());
    IpProtocol::parse(&text.to_lowercase()).map(|protocol| protocol.0).map_err(explained)
}

/// The number of an IP protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct IpProtocol(pub(crate) u8);

impl IpProtocol {
    pub(crate) const ICMP: IpProtocol = IpProtocol(1);
    pub(crate) const TCP: IpProtocol = IpProtocol(6);
    pub(crate) const UDP: IpProtocol = IpProtocol(17);
    pub(crate) const DCCP: IpProtocol = IpProtocol(33);
    pub(crate) const ICMPV6: IpProtocol = IpProtocol(58);
    pub(crate) const SCTP: IpProtocol = IpProtocol(132);
}

impl fmt::Display for IpProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Parse for IpProtocol {
    const WHAT: &'static str = "an IP protocol, such as \"esp\" or 50";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let number = PROTOCOLS.iter().find(|it| it.0 == text).map(|it| it.1).or(text.parse().ok());
        number.map(IpProtocol).ok_or_else(|| {
            ParseError::new(
                format!("\"{text}\" is not an IP protocol"),
                format!("write its number, or {}", crate::value::one_of(PROTOCOLS.map(|it| it.0))),
            )
        })
    }

    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        Some(Self::parse(&number.to_string()))
    }
}

/// The largest TCP segment that forwarded connections may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Mss {
    /// What fits the MTU of both ports.
    Mtu,
    Bytes(u16),
}

impl fmt::Display for Mss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mss::Mtu => f.write_str("the MTU"),
            Mss::Bytes(bytes) => write!(f, "{bytes} bytes"),
        }
    }
}

impl Parse for Mss {
    const WHAT: &'static str = "\"mtu\", or a number of bytes such as 1360";
    fn parse(text: &str) -> Result<Self, ParseError> {
        match text.parse() {
            Ok(bytes @ 536..=9000) => Ok(Mss::Bytes(bytes)),
            _ if text == "mtu" => Ok(Mss::Mtu),
            _ => Err(ParseError::new(
                format!("\"{text}\" is not a segment size"),
                "write \"mtu\", or a number from 536 to 9000: the path's MTU less 40 for IPv4, or less 60 for IPv6",
            )),
        }
    }

    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        Some(Self::parse(&number.to_string()))
    }
}
