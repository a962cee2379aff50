//! A server outside the cluster, and who may certify it.

use core::net::IpAddr;

use crate::shared::value::{Parse, ParseError};

/// An IP address or a DNS name.
#[derive(Clone, Debug)]
pub(super) struct Host(pub(super) String);

impl Host {
    pub(super) fn is_name(&self) -> bool {
        self.0.parse::<IpAddr>().is_err()
    }
}

impl Parse for Host {
    const WHAT: &'static str = "an IP address or a host name in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let is_valid = match text.parse::<IpAddr>() {
            Ok(address) => !address.is_unspecified() && !address.is_multicast(),
            Err(_) => is_domain(text),
        };
        if is_valid {
            Ok(Host(text.to_owned()))
        } else {
            Err(ParseError::new(
                format!("{text:?} is not the address or name of a host"),
                "write an IP address or a DNS name; the port has the key `port`",
            ))
        }
    }
}

/// Whether this is a host name (RFC 1123, section 2.1).
pub(super) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && label.trim_matches('-') == label
    };
    let last = text.rsplit('.').next().unwrap_or_default();
    text.len() <= 253
        && text.split('.').all(is_label)
        && !last.bytes().all(|byte| byte.is_ascii_digit())
}
