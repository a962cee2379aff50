//! Conditional requests and ranges (RFC 9110, sections 13 and 14).

use std::ops::Range;

use hyper::Method;
use hyper::header::{self, HeaderName};
use hyper::http::request::Parts;

/// What a request gets of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SelectedRange {
    Whole,
    /// Never empty.
    Part(Range<u64>),
    NotModified,
    PreconditionFailed,
    Unsatisfiable,
}

/// Evaluates a request's conditions in the order of section 13.2.2. `tag` includes its quotes.
pub(crate) fn select(request: &Parts, tag: Option<&str>, size: u64) -> SelectedRange {
    let headers = &request.headers;
    let lists = |name: HeaderName, weak: bool| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).map(str::trim).any(|listed| {
            let listed = if weak { listed.trim_start_matches("W/") } else { listed };
            listed == "*" || Some(listed) == tag
        })
    };
    if headers.contains_key(header::IF_MATCH) && !lists(header::IF_MATCH, false) {
        return SelectedRange::PreconditionFailed;
    }
    if lists(header::IF_NONE_MATCH, true) {
        return SelectedRange::NotModified;
    }
    let is_unchanged =
        headers.get(header::IF_RANGE).is_none_or(|header| tag.is_some_and(|t| header == t));
    let wanted = headers.get(header::RANGE).and_then(|value| value.to_str().ok());
    let wanted = wanted.filter(|_| is_unchanged && request.method == Method::GET && size > 0);
    match wanted.and_then(|text| range(text, size)) {
        None => SelectedRange::Whole,
        Some(part) if part.is_empty() => SelectedRange::Unsatisfiable,
        Some(part) => SelectedRange::Part(part),
    }
}

/// The bytes of a single range. Returns `None` for anything else, which a server may ignore.
fn range(text: &str, size: u64) -> Option<Range<u64>> {
    let number = |text: &str| text.parse::<u64>().ok();
    match text.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", length) => Some(size.saturating_sub(number(length)?)..size),
        (first, "") => Some(number(first)?..size),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}
