//! What the importer reports about a line of the old files.

use std::fmt;

/// The place of a directive in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SourceLocation {
    pub(crate) file: String,
    pub(crate) line: usize,
}

impl SourceLocation {
    pub(crate) fn new(file: &str, line: usize) -> Self {
        Self { file: file.to_owned(), line }
    }
}

impl fmt::Display for SourceLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// Importance of a note; the most important come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Importance {
    /// A group would not survive the loss of a node.
    NoFailover,
    /// Packets pass that the old firewall may have dropped.
    Opened,
    /// An address or service is missing now, or will not work as before.
    Lost,
    /// A rule that had an effect in the old cluster cannot be carried over.
    Dropped,
    /// The files lack something, and it was guessed.
    Guessed,
    /// A setting has another form, or another effect.
    Different,
    /// A setting was not carried over, which changes nothing.
    Unneeded,
}

/// A directive that was not carried over, or was changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    pub(crate) weight: Importance,
    pub(crate) place: SourceLocation,
    pub(crate) what: String,
    pub(crate) why: String,
}

impl Note {
    /// The heading under which this note is listed. Notes of the same importance share it.
    #[must_use]
    pub fn heading(&self) -> &'static str {
        match self.weight {
            Importance::NoFailover => "What would not fail over",
            Importance::Opened => "What the new cluster would allow beyond the old firewall",
            Importance::Lost => "What the new cluster would no longer do",
            Importance::Dropped => "Settings and constraints that no longer apply",
            Importance::Guessed => "Guessed",
            Importance::Different => "Works differently",
            Importance::Unneeded => "Not needed",
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.place, self.what, self.why)
    }
}

/// Why the files cannot become a cluster file.
#[derive(Clone, Debug)]
pub struct ImportFault {
    place: Option<SourceLocation>,
    what: String,
    remedy: String,
}

impl ImportFault {
    pub(crate) fn new(
        place: &SourceLocation,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { place: Some(place.clone()), ..Self::without_place(what, remedy) }
    }

    /// A fault without a single line as its cause.
    pub(crate) fn without_place(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { place: None, what: what.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for ImportFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        write!(f, "{}; {}", self.what, self.remedy)
    }
}
