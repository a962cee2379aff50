//! Checks on any list in the cluster file: its length, and duplicates.

use core::ops::Range;

use crate::diagnostic::{DiagnosticSink, Located};

/// Values that must be unique, and the place where each was seen first.
pub(crate) struct UniqueValues<K> {
    pub(crate) seen: Vec<(K, Range<usize>)>,
}

impl<K: PartialEq> UniqueValues<K> {
    pub(crate) fn new() -> Self {
        Self { seen: Vec::new() }
    }

    /// Adds a value. Returns the earlier place if it was there already.
    pub(crate) fn insert(&mut self, key: K, span: Range<usize>) -> Option<Range<usize>> {
        let before =
            self.seen.iter().find(|(known, _)| *known == key).map(|(_, span)| span.clone());
        if before.is_none() {
            self.seen.push((key, span));
        }
        before
    }
}

/// Reports more items of a kind than the product supports.
pub(crate) fn refuse_too_many(
    sink: &mut DiagnosticSink<'_>,
    what: &str,
    items: &[impl Located],
    limit: usize,
) {
    if let Some(first) = items.get(limit) {
        sink.error(first, format!("there are {} {what}", items.len()))
            .because(format!("a node has room for {limit}; every table in it has a fixed size"))
            .help(format!("remove {} of them", items.len() - limit));
    }
}
