//! A table of the cluster file, with the places of its header and its values.

use core::ops::Range;

use crate::diagnostic::Located;

/// A table that was read.
#[derive(Clone, Debug)]
pub(crate) struct Entry<T> {
    /// The place of its header.
    pub(crate) span: Range<usize>,
    /// The keys that are written in it, with the places of their values.
    pub(crate) keys: Vec<(String, Range<usize>)>,
    pub(crate) value: T,
}

impl<T> Entry<T> {
    /// The place of a key's value, if it is written.
    pub(crate) fn place(&self, key: &str) -> Option<Range<usize>> {
        place(&self.keys, key)
    }
}

/// The place of a key's value, if it is among these keys.
pub(crate) fn place(keys: &[(String, Range<usize>)], key: &str) -> Option<Range<usize>> {
    let found = keys.iter().find(|(known, _)| known == key);
    found.map(|(_, place)| place.clone())
}

impl<T> Located for Entry<T> {
    fn span(&self) -> Range<usize> {
        self.span.clone()
    }
}
