//! The spelling of the network's compound values: routes, ranges of addresses, bond members, and
//! keys that take a string or a list.

use core::fmt;
use core::marker::PhantomData;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use kodo_netstack::limits::LIST;
use kodo_settings::network::{Cidr, Mac, NicId, PciAddress};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Unexpected, Visitor};
use toml::Spanned;

use super::value::{Parse, ParseError, Parsed, Text};
use crate::cluster::{Network, Route};

pub(crate) type Networks = Option<Spanned<OneOrList<Parsed<Network>, Network>>>;

/// A string, or a list of strings.
#[derive(Clone, Debug)]
pub(crate) enum OneOrList<One, Item> {
    One(One),
    List(Vec<Text<Item>>),
}

/// The form of a key that takes a list, when it is a single string.
pub(crate) trait FromSingleString: Sized {
    /// The key's type in words, as in "expected ...".
    const WHAT: &'static str;
    fn read(text: &str) -> Option<Self>;
}

impl<T: Parse> FromSingleString for Parsed<T> {
    const WHAT: &'static str = T::WHAT;
    fn read(text: &str) -> Option<Self> {
        Some(Parsed(T::parse(text)))
    }
}

/// `address = "dhcp"`
#[derive(Debug)]
pub(crate) struct Dhcp;

impl FromSingleString for Dhcp {
    const WHAT: &'static str = "a sequence";
    fn read(text: &str) -> Option<Self> {
        text.eq_ignore_ascii_case("dhcp").then_some(Dhcp)
    }
}

impl<'de, One: FromSingleString, Item: Parse> Deserialize<'de> for OneOrList<One, Item> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader<One, Item>(PhantomData<(One, Item)>);
        impl<'de, One: FromSingleString, Item: Parse> Visitor<'de> for Reader<One, Item> {
            type Value = OneOrList<One, Item>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(One::WHAT)
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
                let one = One::read(text).map(OneOrList::One);
                one.ok_or_else(|| E::invalid_type(Unexpected::Str(text), &self))
            }
            fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(items)).map(OneOrList::List)
            }
        }
        deserializer.deserialize_any(Reader(PhantomData))
    }
}

/// The items of a key that takes one or several.
pub(crate) fn list_items<T>(value: Spanned<OneOrList<Parsed<T>, T>>) -> Vec<Text<T>> {
    let span = value.span();
    match value.into_inner() {
        OneOrList::One(one) => vec![Text::new(span, one)],
        OneOrList::List(list) => list,
    }
}

/// One address, or consecutive ones: `192.0.2.96-192.0.2.159/24`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AddressRange {
    pub(crate) first: Cidr,
    pub(crate) count: usize,
}

impl AddressRange {
    pub(crate) fn iter(self) -> impl Iterator<Item = Cidr> {
        let all = core::iter::successors(Some(self.first), |cidr| Some(next_address(*cidr)));
        all.take(self.count)
    }
}

fn next_address(cidr: Cidr) -> Cidr {
    let address = match cidr.address {
        IpAddr::V4(ipv4) => Ipv4Addr::from_bits(ipv4.to_bits().wrapping_add(1)).into(),
        IpAddr::V6(ipv6) => Ipv6Addr::from_bits(ipv6.to_bits().wrapping_add(1)).into(),
    };
    Cidr { address, ..cidr }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl Parse for AddressRange {
    const WHAT: &'static str = Cidr::WHAT;
    fn parse(text: &str) -> Result<Self, ParseError> {
        const FORM: &str = "write both addresses in full, then the prefix length: \
             \"192.0.2.96-192.0.2.159/24\"";
        let is_range = |(first, _): &(&str, &str)| !first.contains(|c| matches!(c, 'g'..='z'));
        let Some((first, last)) = text.split_once('-').filter(is_range) else {
            return Ok(Self { first: Cidr::parse(text)?, count: 1 });
        };
        let (Ok(address), Ok(last)) = (first.trim().parse(), Cidr::parse(last.trim())) else {
            return Err(ParseError::new(format!("\"{text}\" is not an address range"), FORM));
        };
        let first = Cidr { address, ..last };
        // The addresses of a routed VIP are in no network.
        let are_single = matches!(
            (address, last.address, last.prefix),
            (IpAddr::V4(_), IpAddr::V4(_), 32) | (IpAddr::V6(_), IpAddr::V6(_), 128)
        );
        if !last.contains(address) && !are_single {
            let message = format!("{address} and {} are not in one network", last.address);
            return Err(ParseError::new(message, "correct an address or the prefix length"));
        }
        let Some(steps) = bits(last.address).checked_sub(bits(address)) else {
            return Err(ParseError::new("the range ends before it begins", "swap the addresses"));
        };
        match usize::try_from(steps) {
            Ok(steps) if steps < LIST => Ok(Self { first, count: steps + 1 }),
            _ => Err(ParseError::new(
                format!("the range has {} addresses", steps.saturating_add(1)),
                format!("a VIP has at most {LIST}: divide the range among several VIPs"),
            )),
        }
    }
}

/// Addresses as a file would list them, with ranges for three or more.
pub(crate) fn ranges(addresses: &[Cidr]) -> Vec<String> {
    let runs = addresses.chunk_by(|a, b| next_address(*a) == *b);
    runs.flat_map(|run| match run {
        [first, _, .., last] => vec![format!("{}-{last}", first.address)],
        _ => run.iter().map(Cidr::to_string).collect(),
    })
    .collect()
}

impl Parse for Route {
    const WHAT: &'static str = "a route in quotes, such as \"10.8.0.0/16 via 192.0.2.2\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let wrong = |help| Err(ParseError::new(format!("\"{text}\" is not a static route"), help));
        let [to, "via", via] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            return wrong("write the network and its router: \"10.8.0.0/16 via 192.0.2.2\"");
        };
        if to == "default" || to.ends_with("/0") {
            return wrong("write the default route as `gateway`");
        }
        // Their corrections would replace the whole route.
        let part = |error| ParseError { fix: None, ..error };
        let to = Cidr::parse(to).map_err(part)?;
        let via = IpAddr::parse(via).map_err(part)?;
        if to.address.is_ipv4() != via.is_ipv4() {
            return wrong("write a router of the network's address family");
        }
        let host = if via.is_ipv4() { 32 } else { 128 } - u32::from(to.prefix);
        if bits(to.address).trailing_zeros() < host {
            return wrong("write the network's own address, whose host bits are zero");
        }
        Ok(Route { to, via })
    }
}

impl Parse for NicId {
    const WHAT: &'static str = "a MAC or PCI address in quotes, such as \"52:54:00:00:01:01\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        if text.contains('.') {
            PciAddress::parse(text).map(NicId::Pci)
        } else {
            Mac::parse(text).map(NicId::Mac)
        }
    }
}
