//! Sets of numbers: addresses, ports, protocols or LANs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// IPv4 addresses are numbered as IPv6 maps them, in `::ffff:0:0/96`.
const IPV4: (u128, u128) = (0xffff << 32, (1 << 48) - 1);

/// The first and the last number of each range. Ranges are sorted, and no two touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(Vec<(u128, u128)>);

impl FromIterator<(u128, u128)> for Ranges {
    /// Sorts inclusive ranges, drops the empty ones, and merges those that overlap or touch.
    fn from_iter<T: IntoIterator<Item = (u128, u128)>>(ranges: T) -> Self {
        let mut sorted: Vec<(u128, u128)> =
            ranges.into_iter().filter(|(first, last)| first <= last).collect();
        sorted.sort_unstable();
        sorted.dedup_by(|&mut (next_first, next_last), (_, kept_last)| {
            let touches = next_first <= kept_last.saturating_add(1);
            *kept_last = if touches { next_last.max(*kept_last) } else { *kept_last };
            touches
        });
        Self(sorted)
    }
}

/// An address as a 128-bit number. An IPv4 address is mapped to IPv6.
pub(crate) fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// The first and the last address of a network, as numbers.
pub(crate) fn network(address: IpAddr, prefix: u8) -> (u128, u128) {
    // A mapped IPv4 address has 96 bits before it.
    let hosts = u128::MAX.unbounded_shr(u32::from(prefix) + if address.is_ipv4() { 96 } else { 0 });
    (number(address) & !hosts, number(address) | hosts)
}

/// Parses an address, `ADDRESS/PREFIX`, `ADDRESS/MASK` or `FIRST-LAST`. Returns the first and the
/// last address as numbers.
pub(crate) fn parse_address_range(text: &str) -> Option<(u128, u128)> {
    if let Some((address, mask)) = text.split_once('/') {
        let from_mask = |mask: u32| {
            u8::try_from(mask.leading_ones())
                .ok()
                .filter(|_| mask.leading_ones() == mask.count_ones())
        };
        let prefix = mask.parse().ok().or_else(|| from_mask(mask.parse::<Ipv4Addr>().ok()?.into()));
        return Some(network(address.parse().ok()?, prefix?));
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some((number(first.parse().ok()?), number(last.parse().ok()?)))
}

impl Ranges {
    /// The numbers from `first` to `last`, both included.
    pub(crate) fn span(first: u128, last: u128) -> Self {
        [(first, last)].into_iter().collect()
    }

    /// The set of exactly these numbers.
    pub(crate) fn of(numbers: impl IntoIterator<Item = u128>) -> Self {
        numbers.into_iter().map(|number| (number, number)).collect()
    }

    pub(crate) fn host(address: IpAddr) -> Self {
        Self::of([number(address)])
    }

    /// All addresses of one IP version.
    pub(crate) fn version(is_ipv4: bool) -> Self {
        let ipv4 = Self(vec![IPV4]);
        if is_ipv4 { ipv4 } else { ipv4.complement() }
    }

    /// The first and the last number of each range, in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u128, u128)> {
        self.0.iter().copied()
    }

    pub(crate) fn numbers(&self) -> impl Iterator<Item = u128> {
        self.iter().flat_map(|(first, last)| first..=last)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, number: u128) -> bool {
        self.iter().any(|(first, last)| (first..=last).contains(&number))
    }

    /// Whether every number of `other` is in this set.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.and(other) == *other
    }

    /// All numbers up to `u128::MAX` that are not in this set.
    pub(crate) fn complement(&self) -> Self {
        let mut gaps = Vec::new();
        let mut next = Some(0);
        for (first, last) in self.iter() {
            gaps.extend(next.zip(first.checked_sub(1)));
            next = last.checked_add(1);
        }
        gaps.into_iter().chain(next.zip(Some(u128::MAX))).collect()
    }

    /// The numbers that are in both sets.
    pub(crate) fn and(&self, other: &Self) -> Self {
        let mut own = &self.0[..];
        let mut others = &other.0[..];
        let mut common = Vec::new();
        while let (&[(own_first, own_last), ..], &[(other_first, other_last), ..]) = (own, others) {
            let first = own_first.max(other_first);
            let last = own_last.min(other_last);
            common.extend((first <= last).then_some((first, last)));
            if own_last < other_last { own = &own[1..] } else { others = &others[1..] }
        }
        Self(common)
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        self.and(&other.complement())
    }

    /// The addresses of one IP version as the fewest networks in CIDR notation. A single address
    /// has no prefix length.
    pub(crate) fn networks(&self, is_ipv4: bool) -> Vec<String> {
        let own = self.and(&Self::version(is_ipv4));
        // No IPv6 packet has a mapped address, so IPv6 networks need not avoid them.
        let gap = (!is_ipv4 && own.has(IPV4.0 - 1)).then_some(IPV4);
        let mut networks = Vec::new();
        for (first, last) in own.iter().chain(gap).collect::<Self>().iter() {
            let mut next = Some(first);
            while let Some(first) = next.filter(|first| *first <= last) {
                let fits = (last - first).checked_add(1).map_or(128, u128::ilog2);
                let host_bits = first.trailing_zeros().min(fits);
                let address = Ipv6Addr::from(first).to_canonical();
                networks.push(match host_bits {
                    0 => address.to_string(),
                    _ => format!("{address}/{}", if is_ipv4 { 32 } else { 128 } - host_bits),
                });
                next = 1_u128.checked_shl(host_bits).and_then(|size| first.checked_add(size));
            }
        }
        networks
    }
}

#[cfg(test)]
mod tests {
    use super::{Ranges, parse_address_range};

    #[test]
    fn ranges_become_the_fewest_networks() {
        let read = |text| parse_address_range(text).into_iter().collect::<Ranges>();
        assert_eq!(
            read("10.0.0.3-10.0.0.8").networks(true),
            ["10.0.0.3", "10.0.0.4/30", "10.0.0.8"]
        );
        assert_eq!(read("10.9.9.9/255.255.0.0").networks(true), ["10.9.0.0/16"]);
        assert_eq!(read("128.0.0.0/2").complement().networks(true), ["0.0.0.0/1", "192.0.0.0/2"]);
        assert_eq!(read("8000::/1").complement().networks(false), ["::/1"]);
        assert_eq!(Ranges::version(false).networks(false), ["::/0"]);
        assert_eq!(parse_address_range("10.0.0.0/255.0.255.0"), None);
    }
}
