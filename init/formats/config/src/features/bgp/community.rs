//! BGP communities, as routers' manuals write them.

use crate::cluster::Community;
use crate::shared::value::{Parse, ParseError};

/// The well-known ones of RFC 1997 and RFC 7999.
const NAMED: [(&str, u16); 3] = [("no-export", 65281), ("no-advertise", 65282), ("blackhole", 666)];

impl Parse for Community {
    const WHAT: &'static str = "a community in quotes, such as \"65000:100\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let numbered = || match text.split(':').collect::<Vec<_>>()[..] {
            [asn, value] => Some(Community::Standard(asn.parse().ok()?, value.parse().ok()?)),
            [asn, first, second] => {
                Some(Community::Large(asn.parse().ok()?, first.parse().ok()?, second.parse().ok()?))
            }
            _ => None,
        };
        let named = NAMED
            .iter()
            .find(|(name, _)| *name == text)
            .map(|(_, value)| Community::Standard(u16::MAX, *value));
        named.or_else(numbered).ok_or_else(|| {
            ParseError::new(
                format!("\"{text}\" is not a community"),
                "write two numbers up to 65535, such as \"65000:100\"; three for a large one; or \"no-export\"",
            )
        })
    }
}
