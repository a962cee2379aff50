//! Messages for the syntax errors that the `toml` crate finds, with the remedy.
//!
//! Owns the texts, and leaves out errors that only follow from another one. Word processors and web
//! pages write characters that only look like those of TOML. If a line has some, they are reported
//! instead of the crate's errors.

use core::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue, Error};

use crate::diagnostic::{Diagnostic, DiagnosticSink, Severity};

/// Characters that are invisible or look like another one, what they are called, and the right
/// character.
const LOOKALIKES: [(&[char], &str, &str); 4] = [
    (&['“', '”', '„', '‟', '«', '»', '‘', '’', '‚', '‛', '＂', '´'], "a typographic quote", "\""),
    (
        &['\u{a0}', '\u{2002}', '\u{2003}', '\u{2007}', '\u{2009}', '\u{202f}', '\u{3000}'],
        "not an ordinary space",
        " ",
    ),
    (&['\u{200b}', '\u{200c}', '\u{200d}', '\u{2060}', '\u{feff}'], "an invisible character", ""),
    (&['＝'], "not an ordinary equals sign", "="),
];
/// The crate refuses a dotted key with this many parts.
const MAX_KEY_PARTS: usize = 80;

/// Reports all syntax errors. `document` is the part of the text that the parser could read.
pub(crate) fn report(
    sink: &mut DiagnosticSink<'_>,
    document: &Spanned<DeTable<'_>>,
    errors: &[Error],
) {
    let mut keys = Vec::new();
    collect_keys(document.get_ref(), &mut keys);
    let mut errors: Vec<_> = errors.iter().collect();
    errors.sort_by_key(|error| error.span().map_or(0, |span| span.start));
    errors.dedup_by(|a, b| a.span() == b.span() && a.message() == b.message());
    // The start of the newest table that is written for the second time.
    let mut repeated_table = None;
    // The end of the line whose errors are explained by one message already.
    let mut explained_until = None;
    for error in errors {
        let span = error.span().unwrap_or(0..0);
        if sink.is_full(Severity::Error) {
            break;
        }
        if explained_until.is_some_and(|end| span.start <= end) {
            continue;
        }
        explained_until = report_paste_artifacts(sink, &span);
        if explained_until.is_some() {
            continue;
        }
        if error.message() != "duplicate key" {
            report_reworded(sink, error.message(), span);
            continue;
        }
        let header = header_at(sink, &span);
        let key = sink.text(span.clone());
        let is_in_repeated_table =
            repeated_table.is_some_and(|start| !sink.text(start..span.start).contains("\n["));
        if header.is_none() && is_in_repeated_table {
            continue;
        }
        let title = header.map_or_else(|| format!("`{key}`"), |header| format!("`{header}`"));
        repeated_table = header.map(|_| span.start);
        let first = keys.iter().filter(|(known, place)| known == key && place.start < span.start);
        let first = first.map(|(_, place)| place).max_by_key(|place| place.start);
        let item = sink
            .error(span.clone(), format!("{title} is defined twice"))
            .because("one definition would silently override the other")
            .help(match header {
                Some(header) if !header.starts_with("[[") => {
                    "put the keys of both below one header"
                }
                Some(_) => {
                    "a table of this name is defined above: use the same brackets, single or \
                     double, for both"
                }
                None => "remove one of them",
            });
        if let Some(first) = first {
            item.see(first, "first defined here");
        }
    }
}

/// Collects all keys of the document with their places.
fn collect_keys(table: &DeTable<'_>, keys: &mut Vec<(String, Range<usize>)>) {
    for (key, value) in table {
        keys.push((key.get_ref().to_string(), key.span()));
        collect_nested_keys(value.get_ref(), keys);
    }
}

fn collect_nested_keys(value: &DeValue<'_>, keys: &mut Vec<(String, Range<usize>)>) {
    match value {
        DeValue::Table(table) => collect_keys(table, keys),
        DeValue::Array(values) => {
            values.iter().for_each(|value| collect_nested_keys(value.get_ref(), keys));
        }
        _ => {}
    }
}

/// The line around a place, if it is the header of a table.
fn header_at<'a>(sink: &DiagnosticSink<'a>, span: &Range<usize>) -> Option<&'a str> {
    let whole = sink.whole_text();
    let start = whole.get(..span.start)?.rfind('\n').map_or(0, |at| at + 1);
    let line = whole[start..].lines().next()?;
    let line = line.split('#').next().unwrap_or_default().trim();
    (line.starts_with('[') && line.ends_with(']')).then_some(line)
}

/// Reports traces of an editor, a word processor or a web page in the line of an error. They
/// explain all errors of the crate in that line. Returns the end of the line.
fn report_paste_artifacts(sink: &mut DiagnosticSink<'_>, span: &Range<usize>) -> Option<usize> {
    let whole = sink.whole_text();
    let start = whole.get(..span.start)?.rfind('\n').map_or(0, |at| at + 1);
    let line = whole[start..].split('\n').next()?;
    if line.starts_with("```") {
        sink.error(start..start + line.len(), "this line is a Markdown code fence")
            .help("remove it: it is not part of the cluster file");
    } else if let Some(at) = line.trim_end().find('\r') {
        sink.error(start + at..start + at + 1, "a carriage return alone is not a valid line end")
            .help("save the file with Linux or Windows line ends");
    } else {
        report_lookalikes(sink, line, start)?;
    }
    Some(start + line.len())
}

/// Reports characters that only look like the right ones, in a line that begins at `start`. `None`
/// if it has none.
fn report_lookalikes(sink: &mut DiagnosticSink<'_>, line: &str, start: usize) -> Option<()> {
    let known = |c: char| LOOKALIKES.iter().find(|(all, ..)| all.contains(&c));
    let bare = unquoted_chars(line);
    let mut suspects = bare.iter().filter(|(_, c)| known(*c).is_some());
    let (first, character) = *suspects.next()?;
    let (last, end) = suspects.next_back().copied().unwrap_or((first, character));
    let place = first..last + end.len_utf8();
    let mut corrected = String::new();
    for c in line[place.clone()].chars() {
        match known(c) {
            Some((_, _, instead)) => corrected.push_str(instead),
            None => corrected.push(c),
        }
    }
    let (_, what, instead) = known(character)?;
    let place = start + place.start..start + place.end;
    let message = match instead.trim() {
        "" => format!("U+{:04X} is {what}", u32::from(character)),
        _ => format!("`{character}` is {what}"),
    };
    sink.error(place, message)
        .because(
            "word processors, chats and web pages insert this character, and it is not valid \
             in TOML",
        )
        .help("retype it")
        .fix(corrected);
    Some(())
}

/// The characters of a line outside of strings and comments, with their places. A quote that is not
/// closed begins no string.
fn unquoted_chars(line: &str) -> Vec<(usize, char)> {
    let mut bare = Vec::new();
    let mut at = 0;
    while let Some(c) = line[at..].chars().next() {
        let next = at + c.len_utf8();
        let quoted = matches!(c, '"' | '\'').then(|| line[next..].find(c));
        match (c, quoted.flatten()) {
            ('#', _) => break,
            (_, Some(len)) => at = next + len + 1,
            (_, None) => {
                bare.push((at, c));
                at = next;
            }
        }
    }
    bare
}

/// Finds a key with too many parts, because the crate does not give its place.
fn find_long_key(whole: &str) -> Option<Range<usize>> {
    let mut start = 0;
    for line in whole.split_inclusive('\n') {
        let key = line.split('=').next().unwrap_or(line);
        if key.matches('.').count() + 1 >= MAX_KEY_PARTS {
            return Some(start..start + key.trim_end().len());
        }
        start += line.len();
    }
    None
}

/// Reports one error in terms that the author of the file knows.
fn report_reworded<'s>(
    sink: &'s mut DiagnosticSink<'_>,
    message: &str,
    span: Range<usize>,
) -> &'s mut Diagnostic {
    let starts = |words: &[&str]| words.iter().any(|word| message.starts_with(word));
    let (what, expected) = message.split_once(", expected ").unwrap_or((message, ""));
    if starts(&[
        "string values must be quoted",
        "invalid float",
        "invalid integer",
        "invalid date",
        "invalid time",
    ]) && let Some(place) = unquoted_value_span(sink, &span)
    {
        let text = sink.text(place.clone());
        let item = sink.error(place, format!("`{text}` is not a TOML value"));
        return match text {
            "yes" | "on" | "True" | "TRUE" => item.help("write `true`").fix("true"),
            "no" | "off" | "False" | "FALSE" => item.help("write `false`").fix("false"),
            _ => item.help("write it in double quotes").fix(format!("\"{text}\"")),
        };
    }
    if starts(&["string values must be quoted"]) {
        return sink
            .error(span, "a value is missing")
            .help("write a value after `=`, strings in double quotes");
    }
    if starts(&["invalid basic string", "invalid literal string"]) {
        return sink
            .error(span, "the string is not closed on its line")
            .help("add the closing quote");
    }
    if starts(&["key with no value"]) {
        return sink
            .error(span, "a key without a value")
            .help("write `key = value`, or `[name]` for a table");
    }
    if starts(&["recursion limit"]) {
        let place = find_long_key(sink.whole_text()).unwrap_or(span);
        return sink
            .error(place, format!("a name of {MAX_KEY_PARTS} parts or more"))
            .help("no name in the file has more than two parts, such as `[service.probe]`");
    }
    if starts(&["cannot recurse further"]) {
        return sink
            .error(span, "brackets are nested too deeply")
            .help("a list contains values, not other lists");
    }
    let item = sink.error(span, what);
    if starts(&["unclosed"]) {
        item.help(format!("add the closing {expected}"))
    } else if expected.is_empty() {
        item.help("see https://toml.io for the file's syntax")
    } else {
        item.help(format!("TOML expects {expected} here"))
    }
}

/// The place of an unquoted value around an error, if the line has one.
fn unquoted_value_span(sink: &DiagnosticSink<'_>, span: &Range<usize>) -> Option<Range<usize>> {
    let whole = sink.whole_text();
    let before = whole.get(..span.start)?;
    let line = before.rfind('\n').map_or(0, |at| at + 1);
    let from = before[line..].rfind(['=', '[', ',']).map(|at| line + at + 1)?;
    let until = whole[from..].find(['\n', '#', ',', ']']).map_or(whole.len(), |at| from + at);
    let text = whole.get(from..until)?;
    let start = from + (text.len() - text.trim_start().len());
    let value = text.trim();
    let quoted = value.contains(['"', '\'', '=', '{', '}']);
    (!value.is_empty() && !quoted).then(|| start..start + value.len())
}
