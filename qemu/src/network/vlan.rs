//! Adds and strips IEEE 802.1Q tags.

use std::borrow::Cow;

/// The EtherType of a tag, and its position in a frame.
const TAG: [u8; 2] = [0x81, 0x00];
const AT: usize = 12;
/// The bytes of a tag: its EtherType, then the priority and the VLAN.
pub(super) const LENGTH: usize = 4;

/// The VLAN in a frame's tag; `None` without a tag.
pub(crate) fn of(frame: &[u8]) -> Option<u16> {
    let [a, b, high, low] = *frame.get(AT..)?.first_chunk()?;
    ([a, b] == TAG).then_some(u16::from_be_bytes([high, low]) & 0x0fff)
}

/// The frame with the tag of a VLAN, or as it is for `None`.
pub(crate) fn tagged(frame: &[u8], vlan: Option<u16>) -> Vec<u8> {
    match vlan.zip(frame.split_at_checked(AT)) {
        Some((vlan, (addresses, rest))) => [addresses, &TAG, &vlan.to_be_bytes(), rest].concat(),
        None => frame.to_vec(),
    }
}

/// The frame without its tag.
pub(crate) fn stripped(frame: &[u8]) -> Cow<'_, [u8]> {
    match of(frame) {
        Some(_) => [&frame[..AT], &frame[AT + LENGTH..]].concat().into(),
        None => frame.into(),
    }
}
