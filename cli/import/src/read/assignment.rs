//! Lines of the form `name = value`, as in `ldirectord.cf` and `lvs.cf`.

use std::cell::Cell;

use super::text;
use crate::model::agents::setting;
use crate::model::balancer::NO_EQUIVALENT;
use crate::model::draft::{Draft, Place, is_made_of, shorten};
use crate::model::reasons::reason;
use crate::model::time::Time;

#[derive(Debug)]
pub(crate) struct Assignment<'a> {
    pub(crate) place: Place,
    pub(crate) name: String,
    /// The text after `=`, with its quotes.
    pub(crate) written: &'a str,
    used: Cell<bool>,
}

impl<'a> Assignment<'a> {
    pub(crate) fn parse(place: &Place, line: &'a str) -> Option<Self> {
        let (name, value) = text::uncommented(line).split_once('=')?;
        let name = name.trim().to_ascii_lowercase();
        let is_name = !name.is_empty() && is_made_of(&name, "_");
        let (place, used) = (place.clone(), Cell::new(false));
        is_name.then(|| Self { place, name, written: value.trim(), used })
    }

    /// The value without its quotes.
    pub(crate) fn value(&self) -> &'a str {
        let inside = self.written.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        inside.unwrap_or(self.written)
    }

    /// The line as a note shows it.
    pub(crate) fn shown(&self) -> String {
        setting(&shorten(&self.name), self.value())
    }
}

/// The assignments of one block. It remembers which were looked up, to report all others.
#[derive(Debug, Default)]
pub(crate) struct Block<'a>(pub(crate) Vec<Assignment<'a>>);

impl<'a> Block<'a> {
    pub(crate) fn all<'b>(&'b self, name: &str) -> Vec<&'b Assignment<'a>> {
        let lines = self.0.iter().filter(|line| line.name == name);
        lines.inspect(|line| line.used.set(true)).collect()
    }

    /// The last line with this name.
    pub(crate) fn get(&self, name: &str) -> Option<&Assignment<'a>> {
        self.all(name).pop()
    }

    pub(crate) fn value(&self, name: &str) -> Option<&'a str> {
        self.get(name).map(Assignment::value)
    }

    /// The parsed value. A line that `parse` rejects is left for [`Self::report_unused`].
    pub(crate) fn parsed<T>(&self, name: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let line = self.get(name)?;
        let parsed = parse(line.value());
        line.used.set(parsed.is_some());
        parsed
    }

    /// A duration in seconds; 0 turns a feature off.
    pub(crate) fn time(&self, name: &str) -> Option<Time> {
        self.parsed(name, |value| Time::read(value).map(Some).or((value == "0").then_some(None)))?
    }

    pub(crate) fn report_unused(&self, draft: &mut Draft, format: &str) {
        for line in self.0.iter().filter(|line| !line.used.get()) {
            let why = reason(format, &line.name).unwrap_or(NO_EQUIVALENT);
            draft.note(&line.place, &line.shown(), why);
        }
    }
}
