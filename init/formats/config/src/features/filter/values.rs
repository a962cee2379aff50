//! Networks, ports and protocols, as rules name them.

use core::net::IpAddr;

use kodo_settings::network::Cidr;

use crate::cluster::Network;
use crate::cluster::filter::{IpProtocol, Mss, PortRange};
use crate::shared::value::{self, Parse, ParseError};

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

impl Parse for PortRange {
    const WHAT: &'static str = "a port, or a range in quotes such as \"8000-8010\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse(), last.parse()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(PortRange(first, last)),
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

impl Parse for IpProtocol {
    const WHAT: &'static str = "an IP protocol, such as \"esp\" or 50";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let number = PROTOCOLS
            .iter()
            .find(|(name, _)| *name == text)
            .map(|(_, number)| *number)
            .or(text.parse().ok());
        number.map(IpProtocol).ok_or_else(|| {
            ParseError::new(
                format!("\"{text}\" is not an IP protocol"),
                format!("write its number, or {}", value::one_of(PROTOCOLS.map(|(name, _)| name))),
            )
        })
    }

    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        Some(Self::parse(&number.to_string()))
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

impl Network {
    /// Parses a network or a single address, as it is written in a cluster file.
    #[must_use]
    pub fn read(text: &str) -> Option<Network> {
        Network::parse(text).ok()
    }
}
