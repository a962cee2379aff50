//! Nested tables of the cluster file, each with its origin in the old files.

use crate::model::note::Place;

/// A table and the tables below it, such as a `[[proxy]]` with its routes and their servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Section {
    pub(crate) header: &'static str,
    pub(crate) place: Place,
    /// Its origin, as notes name it.
    pub(crate) was: String,
    pub(crate) keys: Words,
    pub(crate) inner: Vec<Section>,
}

impl Section {
    pub(crate) fn new(header: &'static str, place: &Place, was: impl Into<String>) -> Self {
        Self { header, place: place.clone(), was: was.into(), ..Self::default() }
    }

    /// Whether both have the same content, wherever they are in the old files.
    pub(crate) fn same(&self, other: &Self) -> bool {
        self.keys == other.keys
            && self.inner.len() == other.inner.len()
            && self.inner.iter().zip(&other.inner).all(|(one, two)| one.same(two))
    }
}

/// Sets a key, in place of an earlier value.
pub(crate) fn set(keys: &mut Words, key: &'static str, value: impl Into<String>) {
    match keys.iter_mut().find(|(known, _)| *known == key) {
        Some((_, known)) => *known = value.into(),
        None => keys.push((key, value.into())),
    }
}

/// Keys of a table, with their values in TOML.
pub(crate) type Words = Vec<(&'static str, String)>;
