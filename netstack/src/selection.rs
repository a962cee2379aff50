//! A selection among the addresses of one VIP.

use serde::{Deserialize, Serialize};

use crate::limits;

const WORDS: usize = limits::LIST / 64;

/// Some addresses of a VIP, by their positions in its list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressSubset([u64; WORDS]);

impl AddressSubset {
    /// No address.
    pub const NONE: AddressSubset = AddressSubset([0; WORDS]);

    /// The first `count` addresses.
    pub fn first(count: usize) -> AddressSubset {
        (0..count).collect()
    }

    /// Whether the address at this position is selected.
    pub fn contains(self, at: usize) -> bool {
        self.0[at / 64] >> (at % 64) & 1 == 1
    }

    /// The selected items of a VIP's list.
    pub fn of<T: Copy>(self, list: &[T]) -> impl Iterator<Item = T> {
        list.iter().enumerate().filter(move |(at, _)| self.contains(*at)).map(|(_, item)| *item)
    }

    pub(crate) fn is_empty(self) -> bool {
        self == AddressSubset::NONE
    }

    pub(crate) fn len(self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn insert(&mut self, at: usize) {
        self.0[at / 64] |= 1 << (at % 64);
    }

    pub(crate) fn remove(&mut self, at: usize) {
        self.0[at / 64] &= !(1 << (at % 64));
    }

    pub(crate) fn minus(self, other: AddressSubset) -> AddressSubset {
        AddressSubset(core::array::from_fn(|n| self.0[n] & !other.0[n]))
    }

    /// Removes the lowest position and returns it.
    pub(crate) fn pop(&mut self) -> Option<usize> {
        let (n, word) = self.0.iter().enumerate().find(|(_, word)| **word != 0)?;
        let at = n * 64 + word.trailing_zeros() as usize;
        self.remove(at);
        Some(at)
    }

    /// The same addresses in another list. `moved` gives the new position of each, if it has one.
    pub(crate) fn moved(mut self, moved: &impl Fn(usize) -> Option<usize>) -> AddressSubset {
        core::iter::from_fn(|| self.pop()).filter_map(moved).collect()
    }
}

impl FromIterator<usize> for AddressSubset {
    fn from_iter<I: IntoIterator<Item = usize>>(positions: I) -> AddressSubset {
        let mut selection = AddressSubset::NONE;
        positions.into_iter().for_each(|at| selection.insert(at));
        selection
    }
}
