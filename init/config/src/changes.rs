//! The differences between two files of one cluster, in words for people, and whether running nodes
//! can change over from one file to the other.
//!
//! Each setting is a row: its key, the cost of a change, and its value. The rows for a kind of
//! resource are in `crate::kind`, all others are below. Each list of rows names every field of
//! its struct, so that none is forgotten: a difference that changes the hash is in the list too. No
//! secret is shown.

mod group;
mod whole;

use core::fmt;
use core::time::Duration;

use kodo_engine::{GroupId, reload};
use kodo_sealed::bundle::NEW_KEY;

use crate::cluster::Cluster;
use crate::time::Show;
use crate::value::Choice;

/// One difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The place in the file, in its own terms: "group www: failback".
    pub place: String,
    /// The value in the old file; `None` if it is new.
    pub was: Option<String>,
    /// The value in the new file; `None` if it was removed.
    pub becomes: Option<String>,
    /// The cost of the change.
    pub takes: Takes,
}

/// The cost of a change on a running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Takes {
    /// None: all services keep running.
    Nothing,
    /// The group concerned stops and starts again.
    Restart,
    /// New images must be built, and the nodes booted from them one by one.
    Images,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.place)?;
        match (&self.was, &self.becomes) {
            (Some(was), Some(becomes)) => write!(f, "{was} -> {becomes}"),
            (None, Some(becomes)) => write!(f, "new, {becomes}"),
            (Some(was), None) => write!(f, "gone, was {was}"),
            (None, None) => f.write_str("changed"),
        }?;
        f.write_str(match self.takes {
            Takes::Nothing => "",
            Takes::Restart => " (its group restarts)",
            Takes::Images => " (needs new images)",
        })
    }
}

impl Cluster {
    /// The differences from an older file of this cluster, in the order of the file, for nodes whose
    /// image was built from that file.
    #[must_use]
    pub fn changes(&self, old: &Cluster) -> Vec<Change> {
        let mut list = List::default();
        whole::whole(&mut list, old, self);
        list.0
    }

    /// The same for nodes that run `old` on the image of another file. Only what that image lacks
    /// needs a new one, so whatever `kodo apply` has removed, it can add again.
    #[must_use]
    pub fn changes_on(&self, image: &Cluster, old: &Cluster) -> Vec<Change> {
        let lacking = Vec::from_iter(fixed(&self.changes(image)).cloned());
        // These keys describe the image, whatever an applied file has for them.
        let old = Cluster { image: image.image.clone(), firmware: image.firmware, ..old.clone() };
        let mut changes = self.changes(&old);
        changes.retain(|change| {
            let is_replaced = lacking.iter().any(|other| other.place == change.place);
            !is_replaced && !whole::is_part_of_an_image(change)
        });
        for change in changes.iter_mut().filter(|change| change.takes == Takes::Images) {
            // What exists already and returns to the image's setting starts anew.
            change.takes = if change.was.is_some() { Takes::Restart } else { Takes::Nothing };
        }
        changes.extend(lacking);
        changes
    }

    /// Whether nodes that run `old` can change over to this file while they run. `changes` must be
    /// all differences.
    ///
    /// # Errors
    /// Why they cannot, and what to do instead.
    pub fn unfit(&self, old: &Cluster, changes: &[Change]) -> Result<(), String> {
        let fixed: String = fixed(changes).map(|change| format!("\n  {change}")).collect();
        if !fixed.is_empty() {
            return Err(format!(
                "running nodes cannot apply these changes:{fixed}\nbuild an image of the new \
                 file, and install it with `kodo update`: see docs/upgrading.md"
            ));
        }
        self.hears(old)
    }

    /// Whether nodes with this file and nodes with an older one accept each other's heartbeats.
    fn hears(&self, old: &Cluster) -> Result<(), String> {
        let accepts = |by: &Cluster, from: &Cluster| {
            from.keys.first().is_some_and(|signs| by.keys.contains(signs))
        };
        if !accepts(old, self) {
            return Err(NEW_KEY.to_owned());
        }
        if !accepts(self, old) {
            return Err(
                "the new file does not accept the key with which the running one signs, so \
                 updated nodes would reject heartbeats from the others; keep the old key as \
                 the second line of the key file until all nodes sign with the new key"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The groups of `old` that stop when its nodes change over to this file.
    ///
    /// # Errors
    /// Why the nodes would refuse this file.
    pub fn parting(&self, old: &Cluster) -> Result<Vec<GroupId>, String> {
        if let Some(change) = fixed(&self.changes(old)).next() {
            return Err(change.to_string());
        }
        self.hears(old)?;
        let first = |file: &Cluster| file.nodes.first().map_or(String::new(), |it| it.name.clone());
        let running = old.node(&first(old)).map_err(|error| error.to_string())?;
        let (next, _) = self.node_after(&first(self), &running)?;
        // The engine's own checks are the last guard: the reason was already given above.
        let parts = reload::parting(&running.engine, &next.engine);
        Ok(parts.map_err(|why| why.to_string())?.collect())
    }
}

/// The changes that need new images.
fn fixed(changes: &[Change]) -> impl Iterator<Item = &Change> {
    changes.iter().filter(|change| change.takes == Takes::Images)
}

/// A setting: its key, the cost of a change, and its value.
pub(crate) type Row = (&'static str, Takes, String);

/// A table that a file can have several times, each with a name.
pub(crate) trait Named {
    fn name(&self) -> &str;
    /// The text for a table that was added or removed.
    fn summary(&self) -> String;
    /// The cost of adding such a table.
    fn added(&self) -> Takes {
        Takes::Nothing
    }
    /// All settings except the name. `old` is the same table in the running file: the cost of a
    /// change can depend on both.
    fn rows(&self, old: Option<&Self>) -> Vec<Row>;
}

#[derive(Default)]
struct List(Vec<Change>);

impl List {
    fn push(&mut self, place: String, was: Option<String>, becomes: Option<String>, takes: Takes) {
        if was != becomes {
            self.0.push(Change { place, was, becomes, takes });
        }
    }

    /// Compares the settings of one place in both files.
    fn rows(&mut self, place: &str, [old, new]: [Vec<Row>; 2]) {
        for (word, takes, becomes) in new {
            if let Some((_, _, was)) = old.iter().find(|(known, ..)| *known == word) {
                let place = format!("{place}: {word}");
                self.push(place, Some(was.clone()), Some(becomes), takes);
            }
        }
    }

    /// Compares two lists of named tables, in the order of the file: removed, kept and new ones.
    fn named<T: Named>(&mut self, kind: &str, old: &[T], new: &[T]) {
        let find = |list: &[T], wanted: &T| list.iter().position(|one| one.name() == wanted.name());
        let place = |one: &T| format!("{kind} {}", one.name());
        for one in old {
            match find(new, one) {
                Some(at) => self.rows(&place(one), [one.rows(None), new[at].rows(Some(one))]),
                None => self.push(place(one), Some(one.summary()), None, Takes::Nothing),
            }
        }
        for one in new.iter().filter(|one| find(old, one).is_none()) {
            self.push(place(one), None, Some(one.summary()), one.added());
        }
    }
}

/// Text for a value that is never shown, such as a key.
pub(crate) fn secret(what: &str, other: bool) -> String {
    match other {
        true => "another one".to_owned(),
        false => format!("one {what}"),
    }
}

pub(crate) fn time(value: Duration) -> String {
    Show(value).to_string()
}

/// The value as it is written in the file.
pub(crate) fn word<T: Choice + PartialEq>(value: T) -> String {
    value.word().to_owned()
}

pub(crate) fn or_none<T: ToString>(value: &Option<T>) -> String {
    value.as_ref().map_or_else(|| "none".to_owned(), ToString::to_string)
}

pub(crate) fn each(list: impl IntoIterator<Item = impl ToString>) -> String {
    let list: Vec<String> = list.into_iter().map(|one| one.to_string()).collect();
    match list.is_empty() {
        true => "none".to_owned(),
        false => list.join(", "),
    }
}
