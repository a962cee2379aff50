//! Converts checked values to the engine's types of fixed size.

use heapless::String;

/// Converts a position into an id.
pub(crate) fn id(position: usize) -> u8 {
    u8::try_from(position).unwrap_or_else(|_| unreachable!("checked: tables are short"))
}

/// Copies a name into a string of fixed capacity.
pub(crate) fn fixed_string<const N: usize>(text: &str) -> String<N> {
    String::try_from(text).unwrap_or_else(|_| unreachable!("checked: names are short"))
}
