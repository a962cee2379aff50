//! Takes values out of their tables, and reports those that are invalid.

use core::time::Duration;

use kodo_settings::time::ExactDuration;
use toml::Spanned;

use super::value::{Parsed, Text, closest_match};
use crate::diagnostic::{Diagnostic, DiagnosticSink};

/// Returns the parsed value, or reports why it could not be parsed.
pub(crate) fn take_parsed<T>(sink: &mut DiagnosticSink<'_>, text: Text<T>) -> Option<Spanned<T>> {
    let span = text.span();
    let Parsed(read) = text.into_inner();
    match read {
        Ok(value) => Some(Spanned::new(span, value)),
        Err(error) => {
            let item = sink.error(span, error.message);
            if let Some(fix) = error.fix {
                item.fix(format!("\"{fix}\""));
            }
            if let Some(help) = error.help {
                item.help(help);
            }
            None
        }
    }
}

/// Like [`take_parsed`], for an optional setting, and without its place.
pub(crate) fn optional_value<T>(sink: &mut DiagnosticSink<'_>, text: Option<Text<T>>) -> Option<T> {
    take_parsed(sink, text?).map(Spanned::into_inner)
}

/// Returns all values of a list that could be parsed, and reports the others.
pub(crate) fn take_all<T>(
    sink: &mut DiagnosticSink<'_>,
    texts: Option<Vec<Text<T>>>,
) -> Vec<Spanned<T>> {
    texts.into_iter().flatten().filter_map(|text| take_parsed(sink, text)).collect()
}

/// Reads the duration of the key `what`, and reports an error if it is below `smallest`, in
/// milliseconds. `default_ms` applies if the key is missing. `None` if it cannot be parsed.
pub(crate) fn duration_at_least(
    sink: &mut DiagnosticSink<'_>,
    text: Option<Text<Duration>>,
    what: &str,
    default_ms: u64,
    smallest: u64,
) -> Option<Duration> {
    let Some(text) = text else {
        return Some(Duration::from_millis(default_ms));
    };
    let value = take_parsed(sink, text)?;
    let smallest = Duration::from_millis(smallest);
    if *value.get_ref() < smallest {
        sink.error(&value, format!("`{what}` {} is too short", ExactDuration(*value.get_ref())))
            .help(format!("write {} or more", ExactDuration(smallest)));
    }
    Some(value.into_inner())
}

/// Reads a TCP or UDP port. Port 0 is refused with the text `help`.
pub(crate) fn read_port_number(
    sink: &mut DiagnosticSink<'_>,
    value: Option<Spanned<u16>>,
    default: u16,
    help: &str,
) -> u16 {
    if let Some(zero) = value.as_ref().filter(|port| *port.get_ref() == 0) {
        sink.error(zero, "port 0 is not a port").help(help).fix(default.to_string());
    }
    value.map_or(default, Spanned::into_inner)
}

/// Suggests the known name that is most like an unknown one, or lists all known names.
pub(crate) fn suggest<'s>(
    item: &'s mut Diagnostic,
    name: &str,
    known: &[&str],
) -> &'s mut Diagnostic {
    match closest_match(name, known.iter().copied()) {
        Some(near) => item.help(format!("did you mean `{near}`?")).fix(format!("\"{near}\"")),
        None => item.help(format!("the file defines: {}", known.join(", "))),
    }
}

/// The values without their places.
pub(crate) fn without_spans<T>(list: Vec<Spanned<T>>) -> Vec<T> {
    list.into_iter().map(Spanned::into_inner).collect()
}
