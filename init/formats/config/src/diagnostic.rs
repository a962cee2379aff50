//! Messages to the author of a cluster file: the place, the mistake, the reason and the remedy.
//!
//! Owns the structure of a message, and its plain form in one paragraph. `report` draws messages
//! with the lines of the file. A message never contains the text of a secret.

mod mask;

use core::fmt;
use core::ops::Range;
use std::collections::{HashMap, HashSet};

use toml::Spanned;

pub(crate) use self::mask::is_secret_name;
pub use self::mask::without_secrets;

/// How many messages of one severity are kept: more than an author corrects before the next check.
const MAX_MESSAGES: usize = 50;
/// The longest text in a message, in characters. A list of all names that a cluster can have fits.
const MAX_TEXT_LENGTH: usize = 2_000;

/// How serious a [`Diagnostic`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The file is refused.
    Error,
    /// The file is accepted, but is probably not what its author wants.
    Warning,
    /// The file is accepted. The author must know something about it, such as a limit of a policy.
    Note,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Note => "note",
        })
    }
}

/// A position in the file, as editors count it: both from 1, columns in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Line.
    pub line: usize,
    /// Column.
    pub column: usize,
}

const START: Position = Position { line: 1, column: 1 };

/// Another place that a message refers to, such as the first of two duplicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelatedLocation {
    /// The bytes of the file.
    pub span: Range<usize>,
    /// The position of the first byte.
    pub at: Position,
    /// The text for this place.
    pub text: String,
}

/// One message about the cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// How serious it is.
    pub severity: Severity,
    /// The name of the file, as given to `Cluster::parse`.
    pub file: String,
    /// The bytes of the file that the message is about.
    pub span: Range<usize>,
    /// The position of the first byte.
    pub at: Position,
    /// The mistake, in one line.
    pub message: String,
    /// A few words to show right at the place.
    pub label: Option<String>,
    /// Why it matters.
    pub reason: Option<String>,
    /// What to do next.
    pub help: Option<String>,
    /// A correction: text that replaces these bytes.
    pub fix: Option<(Range<usize>, String)>,
    /// Other places that the message refers to.
    pub related: Vec<RelatedLocation>,
    /// Whether the mistake is that a node has no room for so many rules of the packet filter.
    pub is_filter_full: bool,
}

impl Diagnostic {
    pub(crate) fn label(&mut self, text: impl Into<String>) -> &mut Self {
        self.label = Some(text.into());
        self
    }

    /// Sets the reason why the mistake matters.
    pub(crate) fn because(&mut self, text: impl Into<String>) -> &mut Self {
        self.reason = Some(text.into());
        self
    }

    pub(crate) fn help(&mut self, text: impl Into<String>) -> &mut Self {
        self.help = Some(text.into());
        self
    }

    /// Sets the text to write instead of the bytes that the message is about.
    pub(crate) fn fix(&mut self, text: impl Into<String>) -> &mut Self {
        self.fix = Some((self.span.clone(), text.into()));
        self
    }

    /// Adds another place that the message refers to, with a label.
    pub(crate) fn see(&mut self, place: impl Located, text: impl Into<String>) -> &mut Self {
        self.related.push(RelatedLocation { span: place.span(), at: START, text: text.into() });
        self
    }
}

impl fmt::Display for Diagnostic {
    /// Writes one paragraph: the first line in the style of compilers, then related places, reason
    /// and help.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { severity, file, at, message, .. } = self;
        write!(f, "{file}:{}:{}: {severity}: {message}", at.line, at.column)?;
        if let Some(label) = &self.label {
            write!(f, " ({label})")?;
        }
        for RelatedLocation { at, text, .. } in &self.related {
            write!(f, "\n  {file}:{}:{}: {text}", at.line, at.column)?;
        }
        if let Some(reason) = &self.reason {
            write!(f, "\n  why: {reason}")?;
        }
        if let Some(help) = &self.help {
            write!(f, "\n  help: {help}")?;
        }
        Ok(())
    }
}

/// Something with a place in the file: a value from it, or only the place.
pub(crate) trait Located {
    /// Its bytes in the file.
    fn span(&self) -> Range<usize>;
}

impl Located for Range<usize> {
    fn span(&self) -> Range<usize> {
        self.clone()
    }
}

impl<T> Located for Spanned<T> {
    fn span(&self) -> Range<usize> {
        Spanned::span(self)
    }
}

impl<T: Located> Located for &T {
    fn span(&self) -> Range<usize> {
        (*self).span()
    }
}

/// Collects the messages about one text, and finds their positions in it.
pub(crate) struct DiagnosticSink<'a> {
    file: &'a str,
    text: &'a str,
    /// For suggestions after an unknown key.
    pub(crate) vocabulary: fn() -> Vocabulary,
    items: Vec<Diagnostic>,
    /// Some messages were left out.
    more: bool,
    /// The newest message that was left out. The caller still adds texts to it.
    left_out: Option<Diagnostic>,
}

/// The tables of the cluster file by their headers, each with its keys.
pub(crate) type Vocabulary = Vec<(&'static str, Vec<&'static str>)>;

impl<'a> DiagnosticSink<'a> {
    pub(crate) fn new(file: &'a str, text: &'a str) -> Self {
        Self { file, text, vocabulary: Vec::new, items: Vec::new(), more: false, left_out: None }
    }

    /// The text at a place; empty if the place is not in the file.
    pub(crate) fn text(&self, span: Range<usize>) -> &'a str {
        self.text.get(span).unwrap_or_default()
    }

    /// The text of the whole file.
    pub(crate) fn whole_text(&self) -> &'a str {
        self.text
    }

    /// Adds an error: the file is refused. The caller adds reason, help and places to the result.
    pub(crate) fn error(
        &mut self,
        place: impl Located,
        message: impl Into<String>,
    ) -> &mut Diagnostic {
        self.add(Severity::Error, place.span(), message.into())
    }

    /// Adds a [`Severity::Warning`]; the file is still accepted.
    pub(crate) fn warning(
        &mut self,
        place: impl Located,
        message: impl Into<String>,
    ) -> &mut Diagnostic {
        self.add(Severity::Warning, place.span(), message.into())
    }

    /// Adds a [`Severity::Note`]; the file is still accepted.
    pub(crate) fn note(
        &mut self,
        place: impl Located,
        message: impl Into<String>,
    ) -> &mut Diagnostic {
        self.add(Severity::Note, place.span(), message.into())
    }

    /// Adds a message, and returns it so that the caller can add details. If the sink is full, the
    /// message is still returned, but never shown.
    fn add(&mut self, severity: Severity, span: Range<usize>, message: String) -> &mut Diagnostic {
        let item = Diagnostic {
            severity,
            file: self.file.into(),
            span,
            at: START,
            message,
            label: None,
            reason: None,
            help: None,
            fix: None,
            related: Vec::new(),
            is_filter_full: false,
        };
        if self.is_full(severity) {
            return self.left_out.insert(item);
        }
        let at = self.items.len();
        self.items.push(item);
        &mut self.items[at]
    }

    /// Whether further messages of this severity are left out. If so, the user is told that some
    /// are missing, so call it only before adding a message.
    pub(crate) fn is_full(&mut self, severity: Severity) -> bool {
        let same = self.items.iter().filter(|item| item.severity == severity);
        let full = same.count() >= MAX_MESSAGES;
        self.more |= full;
        full
    }

    /// Whether there is an error so far.
    pub(crate) fn has_errors(&self) -> bool {
        self.items.iter().any(|item| item.severity == Severity::Error)
    }

    /// All messages, the most serious first, then in the order of the file.
    pub(crate) fn finish(mut self) -> Vec<Diagnostic> {
        let mut items = core::mem::take(&mut self.items);
        if items.is_empty() {
            return items;
        }
        let shown = without_secrets(self.text);
        // Many messages may be about one long line.
        let mut hidden = HashMap::new();
        for item in &mut items {
            self.shorten_and_locate(item);
            let lines = whole_lines(self.text, &item.span);
            let words = || mask::hidden_words(&self.text[lines.clone()], &shown[lines.clone()]);
            remove_secrets(item, hidden.entry(lines.clone()).or_insert_with(words));
        }
        items.sort_by_key(|item| (item.severity, item.span.start));
        if self.more {
            self.warning(0..0, "further messages are not shown")
                .help("correct the errors above, then check again");
            items.append(&mut self.items);
        }
        items
    }

    /// Shortens long texts of a message, and finds its places in the file.
    fn shorten_and_locate(&self, item: &mut Diagnostic) {
        let texts = [&mut item.label, &mut item.reason, &mut item.help];
        texts.into_iter().flatten().for_each(shorten);
        shorten(&mut item.message);
        // Half a replacement would be a wrong one.
        item.fix = item.fix.take().filter(|(_, text)| text.len() <= MAX_TEXT_LENGTH);
        item.span = self.clamp(&item.span);
        item.at = self.position(item.span.start);
        for related in &mut item.related {
            related.span = self.clamp(&related.span);
            related.at = self.position(related.span.start);
        }
    }

    /// Limits a span to the text, and moves its ends back to character boundaries.
    fn clamp(&self, span: &Range<usize>) -> Range<usize> {
        let floor = |mut at: usize| {
            at = at.min(self.text.len());
            while !self.text.is_char_boundary(at) {
                at -= 1;
            }
            at
        };
        let start = floor(span.start);
        start..floor(span.end).max(start)
    }

    /// The line and column of the byte at offset `at`.
    fn position(&self, at: usize) -> Position {
        let before = self.text.get(..at).unwrap_or(self.text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Position { line, column }
    }
}

/// Masks the `hidden` words in `item`, whose texts may quote the lines that it refers to.
fn remove_secrets(item: &mut Diagnostic, hidden: &HashSet<&str>) {
    let texts = [&mut item.label, &mut item.reason, &mut item.help].into_iter().flatten();
    for text in texts.chain([&mut item.message]).chain(item.fix.as_mut().map(|(_, text)| text)) {
        *text = mask::scrub(text, hidden);
    }
}

/// Cuts the middle out of a long text, which usually repeats a long value.
fn shorten(text: &mut String) {
    if text.len() > MAX_TEXT_LENGTH {
        let head = text.floor_char_boundary(MAX_TEXT_LENGTH / 2);
        let tail = text.ceil_char_boundary(text.len() - MAX_TEXT_LENGTH / 2);
        text.replace_range(head..tail, " ... ");
    }
}

/// Extends a place to the whole lines around it.
pub(crate) fn whole_lines(text: &str, place: &Range<usize>) -> Range<usize> {
    let start = text[..place.start].rfind('\n').map_or(0, |at| at + 1);
    start..text[place.end..].find('\n').map_or(text.len(), |at| place.end + at)
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_and_length_of_messages_are_limited() {
        let mut sink = DiagnosticSink::new("f", "a\n");
        sink.warning(0..1, "é".repeat(MAX_TEXT_LENGTH)).fix("x".repeat(MAX_TEXT_LENGTH + 1));
        for _ in 0..=MAX_MESSAGES {
            sink.error(0..1, "wrong");
        }
        let items = sink.finish();
        assert_eq!(items.len(), MAX_MESSAGES + 2);
        assert_eq!(items[MAX_MESSAGES + 1].message, "further messages are not shown");
        let long = &items[MAX_MESSAGES];
        assert!(long.message.len() < MAX_TEXT_LENGTH + 10 && long.message.contains(" ... "));
        assert_eq!(long.fix, None);
    }

    #[test]
    fn positions_count_characters_from_one() {
        let mut sink = DiagnosticSink::new("f", "a\nbé = 1\n");
        sink.error(6..7, "here");
        sink.error(900..901, "beyond");
        sink.warning(4..4, "inside a character");
        let at: Vec<_> = sink.finish().iter().map(|d| (d.at.line, d.at.column)).collect();
        assert_eq!(at, [(2, 4), (3, 1), (2, 2)]);
    }

    #[test]
    fn plain_form_has_position_message_reason_and_help() {
        let mut sink = DiagnosticSink::new("web.toml", "a = 1\na = 2\n");
        sink.error(6..7, "twice").see(0..1, "first here").because("it is").help("remove one");
        assert_eq!(
            sink.finish()[0].to_string(),
            "web.toml:2:1: error: twice\n  web.toml:1:1: first here\n  why: it is\n  help: remove one"
        );
    }
}
