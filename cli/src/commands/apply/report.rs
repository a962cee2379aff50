//! The differences between two cluster files, as JSON.

use serde::Serialize;

use crate::output::terminal::say;

/// The output of `--json`.
#[derive(Serialize)]
pub(crate) struct Report {
    pub(crate) differs: bool,
    /// Why running nodes cannot switch to the new file.
    pub(crate) refusal: Option<String>,
    pub(crate) changes: Vec<Difference>,
}

#[derive(Serialize)]
pub(crate) struct Difference {
    /// The line that `kodo diff` prints.
    pub(crate) text: String,
    /// The node that has reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<String>,
}

impl Report {
    pub(crate) fn print(&self) {
        say(&format!("{:#}\n", serde_json::json!(self)));
    }
}
