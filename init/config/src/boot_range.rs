//! `boot_range`: the addresses of machines while nodes start them over the network.

use core::fmt;
use core::net::Ipv4Addr;
use core::str::FromStr;

use serde::Serialize;

use crate::value::{Parse, ParseError};

/// The addresses from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct BootRange {
    /// The first address, at most `last`.
    pub first: Ipv4Addr,
    /// The last address, at least `first`.
    pub last: Ipv4Addr,
}

impl BootRange {
    /// Whether the range contains this address.
    #[must_use]
    pub fn contains(self, address: Ipv4Addr) -> bool {
        (self.first..=self.last).contains(&address)
    }
}

impl FromStr for BootRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = text.split_once('-').and_then(|(first, last)| {
            let range = Self { first: first.trim().parse().ok()?, last: last.trim().parse().ok()? };
            (range.first <= range.last).then_some(range)
        });
        parsed.ok_or("write the first and the last address: \"192.168.0.200-192.168.0.220\"")
    }
}

impl fmt::Display for BootRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

impl Parse for BootRange {
    const WHAT: &'static str = "two IPv4 addresses with a hyphen between them, in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        text.parse().map_err(|help: &str| ParseError {
            message: format!("{text:?} is not a range of IPv4 addresses"),
            help: Some(help.into()),
            fix: None,
        })
    }
}
