//! The end of the cluster file: comments that list what was not carried over, where it was and why.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::model::note::Note;

/// Width of a comment in columns.
const WIDTH: usize = 96;

/// Formats the notes as TOML comments, grouped by heading and then by reason. They must be sorted
/// by weight.
pub(crate) fn comments(notes: &[Note]) -> String {
    if notes.is_empty() {
        return "\n# Everything was imported.\n".to_owned();
    }
    let mut out = String::new();
    for notes in notes.chunk_by(|one, other| one.weight == other.weight) {
        let title = notes[0].heading();
        let _ = writeln!(out, "\n# {title}, by reason:");
        let mut reasons: Vec<&str> = Vec::new();
        let mut places: BTreeMap<&str, Vec<&Note>> = BTreeMap::new();
        for note in notes {
            let same = places.entry(&note.why).or_default();
            if same.is_empty() {
                reasons.push(&note.why);
            }
            same.push(note);
        }
        for why in reasons {
            out.push_str("#\n");
            write_wrapped(&mut out, "# ", why);
            for note in &places[why] {
                let text = format!("{}: {}", note.place, note.what);
                write_wrapped(&mut out, "#     ", &text);
            }
        }
    }
    out
}

/// Writes a comment, wrapped for a terminal.
fn write_wrapped(out: &mut String, indent: &str, text: &str) {
    let mut line = indent.to_owned();
    for word in text.split(' ') {
        if line.len() > indent.len() && line.len() + 1 + word.len() > WIDTH {
            let _ = writeln!(out, "{}", line.trim_end());
            line = format!("{indent}    ");
        }
        line.push_str(word);
        line.push(' ');
    }
    let _ = writeln!(out, "{}", line.trim_end());
}
