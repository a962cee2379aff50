//! A service's `files`: one directory, or a source for each of several places in its root.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;

use crate::diagnostic::DiagnosticSink;
use crate::shared::place::RootPath;
use crate::shared::schema::{ValueForm, key_types};
use crate::shared::value::Parse as _;

#[derive(Clone, Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a directory in quotes, or a table such as { \"/app\" = \"src\" }"
)]
pub(super) enum Files {
    Directory(String),
    Places(BTreeMap<String, String>),
}

key_types!(Files => [ValueForm::String, ValueForm::Map]);

/// Validates `files`. Returns the source directory, and a map from paths in the root to their
/// sources. For a string the map is empty; for a table the directory is `.`.
pub(super) fn read(
    sink: &mut DiagnosticSink<'_>,
    files: Spanned<Files>,
) -> (Spanned<String>, BTreeMap<String, String>) {
    let span = files.span();
    let (directory, written) = match files.into_inner() {
        Files::Directory(directory) => (directory, BTreeMap::new()),
        Files::Places(places) => (if places.is_empty() { "" } else { "." }.to_owned(), places),
    };
    if written.values().chain([&directory]).any(|path| path.is_empty() || path.contains('\0')) {
        sink.error(&span, "`files` is empty")
            .help("write a directory relative to this file, such as \"site\", or remove the line");
    }
    let mut places = BTreeMap::new();
    for (place, source) in written {
        if let Ok(RootPath(place)) = RootPath::parse(&place) {
            places.insert(place, source);
        } else {
            sink.error(&span, format!("{place:?} is not a path in the service's root file system"))
                .help("write the absolute path first, and then your file or directory: { \"/app\" = \"src\" }");
        }
    }
    (Spanned::new(span, directory), places)
}
