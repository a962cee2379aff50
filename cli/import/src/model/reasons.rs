//! Reasons why words of the old files have no equivalent in a cluster file, from `reasons.txt`.

use crate::model::names::is_in;
use crate::model::note::Importance;

const TABLE: &str = include_str!("reasons.txt");
pub(crate) const NO_EQUIVALENT: SkipReason = SkipReason {
    weight: Importance::Dropped,
    text: "this setting is unknown, or has no equivalent",
};

/// Why a setting is not imported.
#[derive(Clone, Copy)]
pub(crate) struct SkipReason {
    pub(crate) weight: Importance,
    pub(crate) text: &'static str,
}

impl SkipReason {
    /// Parses a line of the table. Its label marks a setting whose loss changes nothing.
    fn parse(text: &'static str) -> SkipReason {
        match text.split_once(':') {
            Some(("not needed" | "built in", _)) => {
                SkipReason { weight: Importance::Unneeded, text }
            }
            _ => SkipReason { weight: Importance::Dropped, text },
        }
    }
}

/// The reason for a word in a format or section; `None` if it is not in the table.
pub(crate) fn reason(section: &str, word: &str) -> Option<SkipReason> {
    let mut reason = "";
    for line in TABLE.lines() {
        let words = line.strip_prefix("  ").map(|rest| rest.split_once(": "));
        match words.flatten() {
            Some((listed_section, words)) if listed_section == section && is_in(words, word) => {
                return Some(SkipReason::parse(reason));
            }
            Some(_) => {}
            None => reason = line,
        }
    }
    None
}
