//! The differences between two cluster files, as JSON.

use serde::Serialize;

use super::comparison::Comparison;
use crate::error::{Error, Kind};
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

/// Prints the result of a comparison with running nodes. Returns whether they differ.
pub(super) fn print(comparison: Result<Comparison<'_>, Error>) -> Result<bool, Error> {
    let comparison = comparison.inspect_err(|error| {
        if error.kind == Kind::Refused {
            Report { differs: true, refusal: Some(error.to_string()), changes: Vec::new() }.print();
        }
    })?;
    let differs = comparison.differs();
    let mut changes = Vec::new();
    for (node, verdict) in comparison.nodes.found.iter().zip(comparison.verdicts) {
        let difference = |text| Difference { text, node: Some(node.name.clone()) };
        changes.extend(verdict.changes.into_iter().map(difference));
    }
    Report { differs, refusal: None, changes }.print();
    Ok(differs)
}
