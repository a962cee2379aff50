//! The error type of the image builder: the failed step, its object, the cause and the remedy.

use std::fmt;
use std::path::Path;

/// Result of the image builder's functions.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error message for a person.
#[derive(Debug)]
pub struct Error {
    what: String,
    why: Option<String>,
    next: Option<String>,
    stale_lists: bool,
}

impl Error {
    /// `what` names the failed step and its object.
    pub fn new(what: impl Into<String>) -> Self {
        Self { what: what.into(), why: None, next: None, stale_lists: false }
    }

    /// A failed operation on a file.
    pub fn file(verb: &str, path: &Path, why: &dyn fmt::Display) -> Self {
        Self::new(format!("cannot {verb} {}", path.display())).because(why)
    }

    /// Names the larger thing in which the step failed.
    #[must_use]
    pub(crate) fn within(mut self, whole: &str) -> Self {
        self.what = format!("{whole}: {}", self.what);
        self
    }

    /// Adds the cause.
    #[must_use]
    pub fn because(mut self, why: impl fmt::Display) -> Self {
        self.why = Some(why.to_string());
        self
    }

    /// Marks a failure that fresh package lists may fix.
    #[must_use]
    pub(crate) fn caused_by_stale_lists(mut self) -> Self {
        self.stale_lists = true;
        self
    }

    /// Whether a retry with fresh package lists may help.
    pub(crate) fn has_stale_lists(&self) -> bool {
        self.stale_lists
    }

    /// Adds the remedy.
    #[must_use]
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        if let Some(why) = &self.why {
            let gap = if why.starts_with('\n') { "" } else { " " };
            write!(f, ":{gap}{}", why.trim_end())?;
        }
        if let Some(next) = &self.next {
            write!(f, "\n  next: {next}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_prints_step_cause_and_remedy() {
        let error = Error::new("cannot open x").because("no such file\n").next("make it");
        assert_eq!(error.to_string(), "cannot open x: no such file\n  next: make it");
    }
}
