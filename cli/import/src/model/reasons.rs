//! Reasons why words of the old files have no equivalent in a cluster file, from `reasons.txt`.

use super::agents::is_in;
use super::draft::Weight;

const TABLE: &str = include_str!("reasons.txt");
pub(crate) const NO_EQUIVALENT: &str = "this setting is unknown, or has no equivalent";

/// The weight of a note with this reason. Only a reason that begins with `not needed:` or
/// `built in:` promises that nothing changes.
pub(crate) fn weight(why: &str) -> Weight {
    match why.split(':').next() {
        Some("not needed" | "built in") => Weight::Unneeded,
        _ if why == NO_EQUIVALENT || TABLE.lines().any(|line| line == why) => Weight::Dropped,
        _ => Weight::Different,
    }
}

/// The reason for a word in a format or section; `None` if it is not in the table.
pub(crate) fn reason(place: &str, word: &str) -> Option<&'static str> {
    let mut reason = "";
    for line in TABLE.lines() {
        let words = line.strip_prefix("  ").map(|rest| rest.split_once(": "));
        match words.flatten() {
            Some((there, words)) if there == place && is_in(words, word) => return Some(reason),
            Some(_) => {}
            None => reason = line,
        }
    }
    None
}
