//! Texts of a bounded length.

use core::fmt;
use core::fmt::Write as _;

use heapless::String;

use crate::limits;

/// A name from the cluster file.
pub type Name = String<{ limits::NAME }>;

/// A bounded copy of a text, cut if it is too long.
#[must_use]
pub fn name<const N: usize>(text: &str) -> String<N> {
    let mut name = String::new();
    // `TruncatingWriter` never fails.
    let _ = TruncatingWriter(&mut name).write_str(text);
    name
}

/// A writer that keeps as much as fits and drops the rest, at a character boundary.
pub(crate) struct TruncatingWriter<'a, const N: usize = { limits::LOG_TEXT }>(
    pub(crate) &'a mut String<N>,
);

impl<const N: usize> fmt::Write for TruncatingWriter<'_, N> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            if self.0.push(c).is_err() {
                break;
            }
        }
        Ok(())
    }
}
