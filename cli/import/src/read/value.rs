//! A value of an old file, which remembers whether a reader has used it.
//!
//! A reader takes only what it converts. All else is reported afterwards, so no reader needs to
//! know every setting of its format.

use std::cell::Cell;

#[derive(Clone, Debug, Default)]
pub(crate) struct Value {
    text: String,
    is_used: Cell<bool>,
}

impl Value {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_used: Cell::new(false) }
    }

    /// The text, for a decision that does not convert it.
    pub(crate) fn peek(&self) -> &str {
        &self.text
    }

    /// The text. The caller converts it, or names it in a note.
    pub(crate) fn take(&self) -> &str {
        self.is_used.set(true);
        &self.text
    }

    /// Takes the value only if `parse` accepts it.
    pub(crate) fn parsed<'a, T>(&'a self, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        parse(&self.text).inspect(|_| self.is_used.set(true))
    }

    /// Takes the value only if it passes the test.
    pub(crate) fn take_if(&self, test: impl FnOnce(&str) -> bool) -> bool {
        self.parsed(|text| test(text).then_some(())).is_some()
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used.get()
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
