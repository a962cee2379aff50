//! IP networks: guesses their size, and finds free addresses in them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use kodo_config::cluster::Cidr;

/// A network, given by an address in it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subnet {
    pub(crate) of: Cidr,
    /// The prefix length is a guess: the files have only host addresses.
    pub(crate) guessed: bool,
}

impl Subnet {
    pub(crate) fn new(address: IpAddr, prefix: u8) -> Self {
        Self { of: Cidr { address, prefix }, guessed: false }
    }

    /// The network that has only this address.
    pub(crate) fn host(address: IpAddr) -> Self {
        Self::new(address, if address.is_ipv4() { 32 } else { 128 })
    }

    /// The network with this prefix length, or with the usual one if that is unknown or a host's.
    pub(crate) fn with_prefix_or_default(address: IpAddr, prefix: Option<u8>) -> Self {
        let usual = if address.is_ipv4() { 24 } else { 64 };
        let is_network = |prefix: &u8| *prefix < Self::host(address).of.prefix;
        Self::new(address, prefix.filter(is_network).unwrap_or(usual))
    }

    /// Guesses a network that contains all of these addresses and overlaps none of `others`: one of
    /// the usual size, else a larger one, else a smaller one.
    pub(crate) fn guess_around(addresses: &[IpAddr], others: &[Self]) -> Option<Self> {
        let address = *addresses.first()?;
        let (shortest, usual, longest) =
            if address.is_ipv4() { (16, 24, 29) } else { (48, 64, 124) };
        let prefixes = (shortest..=usual).rev().chain(usual + 1..=longest);
        let mut nets = prefixes.map(|prefix| Self { of: Cidr { address, prefix }, guessed: true });
        nets.find(|net| {
            addresses.iter().all(|address| net.is_host_address(*address))
                && net.overlaps_none_of(others)
        })
    }

    /// A network for placeholders that overlaps none of `others`: one for documentation (RFC 5737)
    /// or for benchmarks (RFC 2544).
    pub(crate) fn placeholder(others: &[Self]) -> Option<Self> {
        let more = (0..=u8::MAX).map(|third| Ipv4Addr::new(198, 18, third, 0));
        let addresses = [Ipv4Addr::new(192, 0, 2, 0)].into_iter().chain(more);
        addresses
            .map(|address| Self::new(address.into(), 24))
            .find(|net| net.overlaps_none_of(others))
    }

    pub(crate) fn overlaps_none_of(&self, others: &[Self]) -> bool {
        !others.iter().any(|other| self.of.overlaps(&other.of))
    }

    pub(crate) fn is_v4(&self) -> bool {
        self.of.address.is_ipv4()
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.of.contains(address)
    }

    /// Whether that address is a valid host address in this network.
    pub(crate) fn is_host_address(&self, address: IpAddr) -> bool {
        let own = Cidr { address, ..self.of };
        self.contains(address) && !own.is_network_or_broadcast() && is_unicast(address)
    }

    /// The network's own address, with its prefix length.
    pub(crate) fn base(&self) -> Cidr {
        let width = Self::host(self.of.address).of.prefix;
        let mask = u128::MAX.checked_shl((width - self.of.prefix).into()).unwrap_or(0);
        Cidr { address: self.address(number(self.of.address) & mask), ..self.of }
    }

    /// The host addresses that are not taken, lowest first.
    pub(crate) fn free_addresses(self, taken: &BTreeSet<IpAddr>) -> impl Iterator<Item = IpAddr> {
        // Enough for every node, a gateway and a witness, wherever the taken addresses lie.
        let candidates = (number(self.base().address)..=u128::MAX).skip(1).take(taken.len() + 256);
        let hosts = candidates.map(move |host| self.address(host));
        hosts.filter(move |host| self.is_host_address(*host) && !taken.contains(host))
    }

    /// The address of this family with that number.
    fn address(&self, number: u128) -> IpAddr {
        if self.is_v4() {
            IpAddr::V4(u32::try_from(number).unwrap_or(u32::MAX).into())
        } else {
            IpAddr::V6(number.into())
        }
    }
}

pub(crate) fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => v4.to_bits().into(),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

/// Whether a node or a VIP may have this address, in any network.
pub(crate) fn is_unicast(address: IpAddr) -> bool {
    let local = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !(address.is_unspecified() || address.is_loopback() || address.is_multicast() || local)
}
