//! Writes the tables of balancers and proxies, and removes with a note what the checker refuses.

use std::fmt::Write as _;

use super::network::Network;
use super::refused::{first_error, refusal};
use super::render::render;
use crate::model::draft::Draft;
use crate::model::names::is_in;
use crate::model::section::Section;

/// Keys without which a table still serves the same clients.
const OPTIONAL: &str =
    "sticky sticky_by emergency timeout client_timeout set_headers set_response_headers";
/// Limit of removals from one balancer or proxy. Each runs the checker once more.
const REMOVALS_MAX: usize = 16;

/// Appends a table and those below it.
fn write(out: &mut String, section: &Section) {
    if section.header.starts_with("[[") {
        let place = section.place.to_string().replace('\n', " ");
        let _ = writeln!(out, "\n{}   # {place}", section.header);
    } else if !section.keys.is_empty() {
        let _ = writeln!(out, "\n{}", section.header);
    }
    for (key, value) in &section.keys {
        let _ = writeln!(out, "{key} = {value}");
    }
    section.inner.iter().for_each(|inner| write(out, inner));
}

/// The number of lines that [`write`] gives a table.
fn line_count(section: &Section) -> usize {
    let mut out = String::new();
    write(&mut out, section);
    out.lines().count()
}

/// The cluster file of a draft, followed by these tables as far as the checker accepts them.
pub(super) fn with_accepted(
    draft: &mut Draft,
    network: &Network,
    sections: Vec<Section>,
) -> String {
    let with = |before: &str, sections: &[Section]| {
        let mut text = before.to_owned();
        sections.iter().for_each(|section| write(&mut text, section));
        text
    };
    let mut text = render(draft, network);
    let whole = with(&text, &sections);
    if sections.is_empty() || first_error(&whole).is_none() {
        return whole;
    }
    for mut section in sections {
        for removals in 0.. {
            let trial = with(&text, std::slice::from_ref(&section));
            let Some(error) = first_error(&trial) else {
                text = trial;
                break;
            };
            let why = refusal(&error.message);
            let own = trial.get(text.len()..error.span.start).filter(|_| removals < REMOVALS_MAX);
            let line = own.map(|own| own.matches('\n').count());
            if !line.is_some_and(|line| remove_at_line(draft, &mut section, line, &why)) {
                draft.note_lost(&section.place, &section.label, &why);
                break;
            }
        }
    }
    text
}

/// Removes the optional key or the inner table at that line of a table's text, counted from 0.
/// Returns `false` if the table itself is at fault.
fn remove_at_line(draft: &mut Draft, section: &mut Section, line: usize, why: &str) -> bool {
    let mut start = line_count(section) - section.inner.iter().map(line_count).sum::<usize>();
    if line < start {
        // An empty line and the header come first.
        let is_optional = |key: &str| is_in(OPTIONAL, key) || is_probe(section) && key != "kind";
        let at = line.checked_sub(2).filter(|at| is_optional(section.keys[*at].0));
        let Some((key, _)) = at.map(|at| section.keys.remove(at)) else { return false };
        draft.note_lost(&section.place, &format!("`{key}` of {}", section.label), why);
        return true;
    }
    for at in 0..section.inner.len() {
        let end = start + line_count(&section.inner[at]);
        if line < end {
            if !remove_at_line(draft, &mut section.inner[at], line - start, why) {
                let inner = section.inner.remove(at);
                let part = if is_probe(&inner) { "the health check of " } else { "" };
                draft.note_lost(&inner.place, &format!("{part}{}", inner.label), why);
            }
            return true;
        }
        start = end;
    }
    false
}

fn is_probe(section: &Section) -> bool {
    section.header.ends_with(".probe]")
}
