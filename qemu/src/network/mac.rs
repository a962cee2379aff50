//! MAC addresses and EtherTypes, and their text forms.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::vlan;

/// A MAC address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Mac(pub [u8; 6]);

impl Mac {
    /// The broadcast address.
    pub const BROADCAST: Self = Self([0xff; 6]);

    /// Whether it is a multicast or broadcast address.
    #[must_use]
    pub fn is_group(self) -> bool {
        self.0[0] & 1 == 1
    }

    /// Whether frames to it end at the next switch, as those of LACP do (IEEE 802.1Q, table 8-1).
    pub(crate) fn is_link_local(self) -> bool {
        matches!(self.0, [0x01, 0x80, 0xc2, 0, 0, 0..=0x0f])
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl FromStr for Mac {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bytes = [0; 6];
        let mut parts = text.split(':');
        for byte in &mut bytes {
            *byte = parts
                .next()
                .and_then(|part| u8::from_str_radix(part, 16).ok())
                .ok_or_else(|| format!("`{text}` is not a MAC address"))?;
        }
        if parts.next().is_some() {
            return Err(format!("`{text}` is not a MAC address"));
        }
        Ok(Self(bytes))
    }
}

impl TryFrom<String> for Mac {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Mac> for String {
    fn from(mac: Mac) -> Self {
        mac.to_string()
    }
}

/// The protocol of an Ethernet frame's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EtherType(pub u16);

impl EtherType {
    /// IPv4.
    pub const IPV4: Self = Self(0x0800);
    /// ARP.
    pub const ARP: Self = Self(0x0806);
    /// IPv6.
    pub const IPV6: Self = Self(0x86dd);
    /// IEEE 802 local experimental EtherType 1, for the cluster's heartbeats.
    pub const KODO: Self = Self(0x88b5);

    /// Whether it is IPv4, IPv6 or ARP.
    pub(crate) fn is_ip(self) -> bool {
        [Self::IPV4, Self::IPV6, Self::ARP].contains(&self)
    }

    /// The EtherType of a frame, behind its VLAN tag if it has one; `None` if it is too short.
    pub fn of(frame: &[u8]) -> Option<Self> {
        let at = 12 + vlan::of(frame).map_or(0, |_| vlan::LENGTH);
        Some(Self(u16::from_be_bytes(*frame.get(at..)?.first_chunk()?)))
    }
}

impl fmt::Display for EtherType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::IPV4 => f.write_str("ipv4"),
            Self::ARP => f.write_str("arp"),
            Self::IPV6 => f.write_str("ipv6"),
            Self::KODO => f.write_str("kodo"),
            Self(other) => write!(f, "0x{other:04x}"),
        }
    }
}

impl FromStr for EtherType {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "ipv4" | "ip" => Ok(Self::IPV4),
            "arp" => Ok(Self::ARP),
            "ipv6" => Ok(Self::IPV6),
            "kodo" => Ok(Self::KODO),
            hex => u16::from_str_radix(hex.trim_start_matches("0x"), 16).map(Self).map_err(|_| {
                format!(
                    "`{text}` is not an EtherType: write kodo, arp, ipv4, ipv6 or a number like 0x88b5"
                )
            }),
        }
    }
}

/// The source address of a frame; `None` if the frame is too short.
pub(crate) fn source(frame: &[u8]) -> Option<Mac> {
    Some(Mac(frame.get(6..12)?.try_into().ok()?))
}

/// The destination address of a frame; `None` if the frame is too short.
pub(crate) fn destination(frame: &[u8]) -> Option<Mac> {
    Some(Mac(frame.get(..6)?.try_into().ok()?))
}
