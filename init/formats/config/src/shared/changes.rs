//! Compares the settings of two files. Each setting is a row: its key, the cost of a change, and
//! its value.
//!
//! Each list of rows names every field of its struct, so that none is forgotten. No secret is
//! shown.

use core::fmt;
use core::time::Duration;

use kodo_settings::time::ExactDuration;

use super::value::Choice;

/// One difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The place in the file.
    pub place: Place,
    /// The value in the old file; `None` if it is new.
    pub was: Option<String>,
    /// The value in the new file; `None` if it was removed.
    pub becomes: Option<String>,
    /// The cost of the change.
    pub takes: ChangeCost,
}

/// A table or a key of a cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The table, such as `group`.
    pub table: &'static str,
    /// Its name; empty if a file has only one such table.
    pub name: String,
    /// The path to the key: any nested tables, and then the key. Empty for the whole table.
    pub keys: Vec<String>,
}

impl Place {
    pub(crate) fn named(table: &'static str, name: &str) -> Place {
        Place { table, name: name.to_owned(), keys: Vec::new() }
    }

    pub(crate) fn key(&self, key: impl Into<String>) -> Place {
        let mut inner = self.clone();
        inner.keys.push(key.into());
        inner
    }
}

impl From<&'static str> for Place {
    fn from(table: &'static str) -> Place {
        Place::named(table, "")
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.table, self.name.as_str()) {
            (table, "") => f.write_str(table),
            (table @ ("colocation" | "order"), groups) => write!(f, "{table} of {groups}"),
            (table, name) => write!(f, "{table} {name}"),
        }?;
        self.keys.iter().try_for_each(|key| write!(f, ": {key}"))
    }
}

/// The cost of a change on a running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeCost {
    /// None: all services keep running.
    Nothing,
    /// The service restarts, and so do the later services of its group.
    Deploy,
    /// The group concerned stops and starts again.
    Restart,
    /// New images must be built, and the nodes booted from them one by one.
    Images,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.place)?;
        match (&self.was, &self.becomes) {
            (Some(was), Some(becomes)) => {
                // A recipe's long list comes before the service's own entries.
                let [was, becomes] =
                    [was, becomes].map(|list| list.split(", ").collect::<Vec<_>>());
                let same = was.iter().zip(&becomes).take_while(|(old, new)| old == new).count();
                let shown = |list: &[&str]| match same {
                    // A short common beginning is shown, and a long one is only counted.
                    0..=5 => list.join(", "),
                    _ => [&[&*format!("{same} unchanged")], &list[same..]].concat().join(", "),
                };
                write!(f, "{} -> {}", shown(&was), shown(&becomes))
            }
            (None, Some(becomes)) => write!(f, "new, {becomes}"),
            (Some(was), None) => write!(f, "gone, was {was}"),
            (None, None) => f.write_str("changed"),
        }?;
        f.write_str(match self.takes {
            ChangeCost::Nothing => "",
            ChangeCost::Deploy => " (the service restarts)",
            ChangeCost::Restart => " (its group restarts)",
            ChangeCost::Images => " (needs new images)",
        })
    }
}

/// A setting: its key, the cost of a change, and its value.
pub(crate) type Row = (&'static str, ChangeCost, String);

/// A table that a file can have several times, each with a name.
pub(crate) trait NamedTable {
    fn name(&self) -> &str;
    /// The text for a table that was added or removed.
    fn summary(&self) -> String;
    /// The cost of adding such a table.
    fn added(&self) -> ChangeCost {
        ChangeCost::Nothing
    }
    /// All settings except the name. `old` is the same table in the running file: the cost of a
    /// change can depend on both.
    fn rows(&self, old: Option<&Self>) -> Vec<Row>;
}

/// Collects the differences between two files.
#[derive(Default)]
pub(crate) struct ChangeList(pub(crate) Vec<Change>);

impl ChangeList {
    /// Records a change at `place`, unless `was` and `becomes` are equal. `None` means that the
    /// setting is absent from that file.
    pub(crate) fn push(
        &mut self,
        place: impl Into<Place>,
        was: Option<String>,
        becomes: Option<String>,
        takes: ChangeCost,
    ) {
        if was != becomes {
            self.0.push(Change { place: place.into(), was, becomes, takes });
        }
    }

    /// Compares the settings of one place in both files.
    pub(crate) fn rows(&mut self, place: impl Into<Place>, [old, new]: [Vec<Row>; 2]) {
        let place = place.into();
        for (word, takes, becomes) in new {
            if let Some((_, _, was)) = old.iter().find(|(known, ..)| *known == word) {
                self.push(place.key(word), Some(was.clone()), Some(becomes), takes);
            }
        }
    }

    /// Compares two lists of named tables, in the order of the file: removed, kept and new ones.
    pub(crate) fn named<T: NamedTable>(&mut self, table: &'static str, old: &[T], new: &[T]) {
        let find = |list: &[T], wanted: &T| list.iter().position(|one| one.name() == wanted.name());
        let place = |one: &T| Place::named(table, one.name());
        for one in old {
            match find(new, one) {
                Some(at) => self.rows(place(one), [one.rows(None), new[at].rows(Some(one))]),
                None => self.push(place(one), Some(one.summary()), None, ChangeCost::Nothing),
            }
        }
        for one in new.iter().filter(|one| find(old, one).is_none()) {
            self.push(place(one), None, Some(one.summary()), one.added());
        }
    }
}

/// Describes a value that is never shown, such as a key. `is_changed` selects the text for a new
/// one.
pub(crate) fn describe_secret(what: &str, is_changed: bool) -> String {
    if is_changed { "another one".to_owned() } else { format!("one {what}") }
}

pub(crate) fn duration_text(value: Duration) -> String {
    ExactDuration(value).to_string()
}

/// The value as it is written in the file.
pub(crate) fn keyword<T: Choice + PartialEq>(value: T) -> String {
    value.word().to_owned()
}

/// The value as text, or "none".
pub(crate) fn or_none<T: ToString>(value: &Option<T>) -> String {
    value.as_ref().map_or_else(|| "none".to_owned(), ToString::to_string)
}

/// Joins the items with commas; "none" for an empty list.
pub(crate) fn comma_list(list: impl IntoIterator<Item = impl ToString>) -> String {
    let list: Vec<String> = list.into_iter().map(|one| one.to_string()).collect();
    if list.is_empty() { "none".to_owned() } else { list.join(", ") }
}

/// The places of changes that are not settings, but what an image needs for other changes.
pub(crate) const MODULES: &str = "kernel modules";
pub(crate) const PROGRAM: &str = "program";
