//! The header rules of one of Pound's listeners.

use super::language::Directive;
use crate::model::agents::is_secret;
use crate::model::draft::Draft;
use crate::model::names::{is_in, is_made_of, quoted, quoted_list};
use crate::model::section::TomlKeys;

/// The headers that a proxy always sets.
const FORWARDED: &str = "x-forwarded-for x-forwarded-proto x-forwarded-host x-forwarded-port";

#[derive(Debug, Default)]
pub(super) struct Headers {
    removed: Vec<String>,
    request: Pairs,
    response: Pairs,
}

/// Names of headers, with their values.
type Pairs = Vec<(String, String)>;

impl Headers {
    /// Reads a header rule. Returns whether the directive is one.
    pub(super) fn read(&mut self, draft: &mut Draft, line: &Directive) -> bool {
        let is_response = line.value().eq_ignore_ascii_case("response");
        match line.name.as_str() {
            "addheader" | "headeradd" | "setheader" => add_header(draft, line, &mut self.request),
            "headremove" | "headerremove" | "deleteheader" => self.remove(draft, line),
            // With a condition, the rules do not apply to all requests.
            "rewrite" if line.inner.iter().all(|rule| rule.name == "setheader") => {
                let headers = if is_response { &mut self.response } else { &mut self.request };
                line.inner.iter().for_each(|rule| add_header(draft, rule, headers));
            }
            _ => return false,
        }
        true
    }

    /// Adds a header to those that are removed, or reports why that is not possible.
    fn remove(&mut self, draft: &mut Draft, line: &Directive) {
        let name = line.value().trim_start_matches('^').trim_end_matches(".*").trim_end();
        let name = name.trim_end_matches(':');
        if !is_header_name(name) || name.ends_with('-') {
            let why = "`remove_headers` takes whole names, not a regular expression: list them";
            draft.note_lost(&line.place, &line.shown(), why);
        } else if !note_if_built_in(draft, line, name) {
            self.removed.push(name.to_owned());
        }
    }

    pub(super) fn keys(&self) -> TomlKeys {
        let mut keys = TomlKeys::new();
        if !self.removed.is_empty() {
            keys.push(("remove_headers", format!("[{}]", quoted_list(&self.removed))));
        }
        for (key, headers) in
            [("set_headers", &self.request), ("set_response_headers", &self.response)]
        {
            keys.extend(inline_table(headers).map(|table| (key, table)));
        }
        keys
    }
}

/// Adds the header of an `AddHeader` or `SetHeader` line, or reports why that is not possible.
fn add_header(draft: &mut Draft, line: &Directive, headers: &mut Pairs) {
    let why = match line.value().split_once(':').filter(|(name, _)| is_header_name(name)) {
        None => "it is not of the form `Name: value`",
        Some((name, _)) if note_if_built_in(draft, line, name) => return,
        Some((name, _)) if is_confidential(name) => "its value may be a secret: set it by hand",
        Some((_, value))
            if line.name == "setheader" && (value.contains("%[") || value.contains('$')) =>
        {
            "a header's value is a fixed text, without parts of the request"
        }
        Some((name, value)) => {
            headers.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
            return headers.push((name.to_owned(), value.trim().to_owned()));
        }
    };
    draft.note_lost(&line.place, &line.shown(), why);
}

/// Reports a rule about a header that a proxy always sets. Returns whether it is one.
fn note_if_built_in(draft: &mut Draft, line: &Directive, name: &str) -> bool {
    let is_set = is_in(FORWARDED, &name.to_ascii_lowercase());
    if is_set {
        let why =
            "built in: this header is always set from the connection, whatever the client sent";
        draft.note_unneeded(&line.place, &format!("the rule for {name}"), why);
    }
    is_set
}

pub(super) fn is_header_name(name: &str) -> bool {
    !name.is_empty() && is_made_of(name, "-_")
}

/// Whether a header of this name may hold a secret.
pub(super) fn is_confidential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name != "user-agent" && (is_secret(&name) || name.contains("auth"))
}

/// An inline table of headers, unless there are none.
pub(super) fn inline_table(headers: &[(String, String)]) -> Option<String> {
    let pairs = headers.iter().map(|(name, value)| format!("{name} = {}", quoted(value)));
    let pairs: Vec<String> = pairs.collect();
    (!pairs.is_empty()).then(|| format!("{{ {} }}", pairs.join(", ")))
}
