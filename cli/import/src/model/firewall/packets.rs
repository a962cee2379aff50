//! Sets of packets. Each packet is the first of its connection.

use std::ops::Index;

use super::ranges::Ranges;

pub(crate) const TCP: u128 = 6;
pub(crate) const UDP: u128 = 17;

/// A property of a packet that a rule can test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PacketField {
    /// The LAN on which a packet arrives, from 0.
    In,
    Out,
    /// 1 if its destination is the machine itself.
    Local,
    /// 1 if its destination was translated.
    Translated,
    From,
    To,
    /// It comes before `Port`, so that a difference never has ports of a protocol without any.
    Protocol,
    /// The destination port.
    Port,
}

impl PacketField {
    /// All values that the field can have.
    pub(crate) fn all(self) -> Ranges {
        match self {
            Self::In | Self::Out | Self::From | Self::To => Ranges::span(0, u128::MAX),
            Self::Local | Self::Translated => Ranges::span(0, 1),
            Self::Protocol => Ranges::span(0, 255),
            Self::Port => Ranges::span(1, 65_535),
        }
    }
}

/// The packets whose fields all have one of these values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PacketSet([Ranges; 8]);

impl Default for PacketSet {
    /// All packets.
    fn default() -> Self {
        use PacketField::{From, In, Local, Out, Port, Protocol, To, Translated};
        Self([In, Out, Local, Translated, From, To, Protocol, Port].map(PacketField::all))
    }
}

impl Index<PacketField> for PacketSet {
    type Output = Ranges;

    fn index(&self, field: PacketField) -> &Ranges {
        &self.0[field as usize]
    }
}

impl PacketSet {
    /// The subset of these packets whose `field` has one of `values`.
    pub(crate) fn only(&self, field: PacketField, values: &Ranges) -> Self {
        self.with(field, self[field].and(values))
    }

    /// A copy in which `values` replace the values of `field`.
    pub(crate) fn with(&self, field: PacketField, values: Ranges) -> Self {
        let mut changed = self.clone();
        changed.0[field as usize] = values;
        changed
    }

    /// Whether `field` is unrestricted: it has every possible value.
    pub(crate) fn has_all(&self, field: PacketField) -> bool {
        self[field] == field.all()
    }

    /// The IP versions that source and destination share; `true` is IPv4.
    pub(crate) fn versions(&self) -> impl Iterator<Item = bool> {
        [true, false].into_iter().filter(|is_ipv4| {
            let version = Ranges::version(*is_ipv4);
            [PacketField::From, PacketField::To]
                .iter()
                .all(|side| !self[*side].and(&version).is_empty())
        })
    }

    /// Whether `side`, which is `From` or `To`, has every address of the IP versions of these
    /// packets.
    pub(crate) fn has_all_addresses(&self, side: PacketField) -> bool {
        self.versions().all(|is_ipv4| self[side].covers(&Ranges::version(is_ipv4)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().any(Ranges::is_empty) || self.versions().next().is_none()
    }

    /// The packets that are in both, if there are any.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        let common = Self(std::array::from_fn(|field| self.0[field].and(&other.0[field])));
        (!common.is_empty()).then_some(common)
    }

    /// The packets that are not in `other`, as sets that do not overlap.
    fn without(&self, other: &Self) -> Vec<Self> {
        if self.and(other).is_none() {
            return vec![self.clone()];
        }
        let mut parts = Vec::new();
        let mut rest = self.clone();
        // Each field splits off the packets that first differ from `other` in that field.
        for (field, values) in other.0.iter().enumerate() {
            let mut outside = rest.clone();
            outside.0[field] = rest.0[field].without(values);
            parts.extend((!outside.is_empty()).then_some(outside));
            rest.0[field] = rest.0[field].and(values);
        }
        parts
    }
}

/// The packets that are in both lists.
pub(crate) fn common(these: &[PacketSet], those: &[PacketSet]) -> Vec<PacketSet> {
    these.iter().flat_map(|one| those.iter().filter_map(|other| one.and(other))).collect()
}

/// Whether any packet is in both lists.
pub(crate) fn overlap(these: &[PacketSet], those: &[PacketSet]) -> bool {
    these.iter().any(|one| those.iter().any(|other| one.and(other).is_some()))
}

/// Limit of the parts of one difference. No node has room for as many rules.
const PARTS: usize = 2_000;

/// A difference has too many parts.
#[derive(Debug)]
pub(crate) struct TooComplex;

/// The packets of the first list that are not in the second.
pub(crate) fn without(
    these: &[PacketSet],
    those: &[PacketSet],
) -> Result<Vec<PacketSet>, TooComplex> {
    those.iter().try_fold(these.to_vec(), |rest, other| {
        let parts: Vec<_> = rest.iter().flat_map(|part| part.without(other)).collect();
        if parts.len() > PARTS { Err(TooComplex) } else { Ok(parts) }
    })
}
