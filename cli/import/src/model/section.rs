//! Nested tables of the cluster file, each with its origin in the old files.

use crate::model::note::SourceLocation;

/// A table and the tables below it, such as a `[[proxy]]` with its routes and their servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Section {
    pub(crate) header: &'static str,
    pub(crate) place: SourceLocation,
    /// Its origin, as notes name it.
    pub(crate) label: String,
    pub(crate) keys: TomlKeys,
    pub(crate) inner: Vec<Section>,
}

impl Section {
    pub(crate) fn new(
        header: &'static str,
        place: &SourceLocation,
        label: impl Into<String>,
    ) -> Self {
        Self { header, place: place.clone(), label: label.into(), ..Self::default() }
    }

    /// Whether both have the same content, wherever they are in the old files.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        self.keys == other.keys
            && self.inner.len() == other.inner.len()
            && self.inner.iter().zip(&other.inner).all(|(one, two)| one.has_same_content(two))
    }
}

/// Sets a key, in place of an earlier value.
pub(crate) fn set_key(keys: &mut TomlKeys, key: &'static str, value: impl Into<String>) {
    match keys.iter_mut().find(|(known, _)| *known == key) {
        Some((_, known)) => *known = value.into(),
        None => keys.push((key, value.into())),
    }
}

/// Keys of a table, with their values in TOML.
pub(crate) type TomlKeys = Vec<(&'static str, String)>;
