//! Splits a file of nftables into statements, words and blocks.

use std::iter::Peekable;
use std::str::CharIndices;

use crate::model::note::SourceLocation;
use crate::read::File;

/// Limit of nested blocks.
const DEPTH: usize = 16;

#[derive(Clone, Debug)]
pub(super) enum Item {
    Word(String),
    /// A text in quotes, which is never a keyword.
    Quoted(String),
    /// What braces enclose: statements, or the elements of a set.
    Block(Vec<Statement>),
}

impl Item {
    /// The text of an unquoted word, such as a keyword or an operator; empty for other items.
    pub(super) fn word(&self) -> &str {
        if let Self::Word(word) = self { word } else { "" }
    }

    /// The text of a word, quoted or not; empty for a block.
    pub(super) fn text(&self) -> &str {
        if let Self::Quoted(text) = self { text } else { self.word() }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Statement {
    pub(super) place: SourceLocation,
    pub(super) text: String,
    pub(super) items: Vec<Item>,
}

struct Parser<'a> {
    file: File<'a>,
    chars: Peekable<CharIndices<'a>>,
    line: usize,
}

/// The statements of a file, or the place of a brace or quote without its partner.
pub(super) fn parse(file: File<'_>) -> Result<Vec<Statement>, SourceLocation> {
    let mut reader = Parser { file, chars: file.1.char_indices().peekable(), line: 1 };
    reader.read_block(0).ok_or_else(|| SourceLocation::new(file.0, reader.line))
}

impl Parser<'_> {
    /// The byte offset of the next character, or the length of the file at its end.
    fn offset(&mut self) -> usize {
        self.chars.peek().map_or(self.file.1.len(), |(offset, _)| *offset)
    }

    /// Consumes characters while they satisfy `fits`. Returns the text from the byte offset `start`
    /// up to the first character that does not.
    fn take(&mut self, start: usize, fits: impl Fn(char) -> bool) -> String {
        while self.chars.next_if(|(_, c)| fits(*c)).is_some() {}
        self.file.1[start..self.offset()].to_owned()
    }

    /// Reads statements up to the closing brace, or at depth 0 up to the end of the file. `None` if
    /// a brace or quote has no partner, or blocks are nested too deeply.
    fn read_block(&mut self, depth: usize) -> Option<Vec<Statement>> {
        let mut statements = Vec::new();
        let mut items = Vec::new();
        let mut span = 0..0;
        let mut line = 0;
        loop {
            let next = self.chars.next();
            let (offset, c) = next.unwrap_or((0, '}'));
            if items.is_empty() {
                span.start = offset;
                line = self.line;
            }
            let item = match c {
                '\n' | ';' | '}' => {
                    if !items.is_empty() {
                        let place = SourceLocation::new(self.file.0, line);
                        let text = self.file.1[span.clone()].to_owned();
                        statements.push(Statement {
                            place,
                            text,
                            items: std::mem::take(&mut items),
                        });
                    }
                    if c == '}' {
                        // The end of the file closes depth 0, and a real brace any other depth.
                        return (next.is_none() == (depth == 0)).then_some(statements);
                    }
                    self.line += usize::from(c == '\n');
                    continue;
                }
                '#' => {
                    self.take(offset, |c| c != '\n');
                    continue;
                }
                '\\' if self.chars.next_if(|(_, c)| *c == '\n').is_some() => {
                    self.line += 1;
                    continue;
                }
                _ if c.is_whitespace() => continue,
                '{' if depth == DEPTH => return None,
                '{' => Item::Block(self.read_block(depth + 1)?),
                '"' => {
                    let text = self.take(offset + 1, |c| c != '"' && c != '\n');
                    self.chars.next_if(|(_, c)| *c == '"')?;
                    Item::Quoted(text)
                }
                '!' | '=' | '<' | '>' => Item::Word(self.take(offset, |c| c == '=')),
                ',' | '(' | ')' | '|' | '&' => Item::Word(c.into()),
                _ => Item::Word(
                    self.take(offset, |c| !c.is_whitespace() && !"{};#\"\\!=<>,()|&".contains(c)),
                ),
            };
            items.push(item);
            span.end = self.offset();
        }
    }
}
