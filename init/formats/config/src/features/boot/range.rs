//! `boot_range`: the addresses of machines while nodes start them over the network.

use crate::cluster::BootRange;
use crate::shared::value::{Parse, ParseError};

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
