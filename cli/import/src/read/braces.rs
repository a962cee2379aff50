//! Parses lines and blocks in braces, as in the files of keepalived, Corosync and conntrackd.

use super::statement::Statement;
use super::text::numbered;
use super::value::Value;
use crate::model::names::shorten;
use crate::model::note::{ImportFault, SourceLocation};

/// Limit of nesting. Real files have four levels.
const DEPTH_MAX: usize = 16;

pub(crate) fn parse(file: &str, text: &str) -> Result<Vec<Statement>, ImportFault> {
    parse_lines(numbered(file, text))
}

/// Parses lines that may come from several files.
pub(crate) fn parse_lines<'a>(
    lines: impl Iterator<Item = (SourceLocation, &'a str)>,
) -> Result<Vec<Statement>, ImportFault> {
    let mut tokens = lines.flat_map(|(place, line)| {
        tokenize(line).into_iter().chain([Token::End]).map(move |token| (place.clone(), token))
    });
    parse_statements(&mut tokens, None, 0)
}

/// Combines tokens into statements, up to the brace that closes the block of `head`.
fn parse_statements(
    tokens: &mut impl Iterator<Item = (SourceLocation, Token)>,
    head: Option<&Statement>,
    depth: usize,
) -> Result<Vec<Statement>, ImportFault> {
    let mut all: Vec<Statement> = Vec::new();
    let mut words = Vec::new();
    while let Some((place, token)) = tokens.next() {
        if let Token::Word(word) = token {
            words.push(Value::new(word));
            continue;
        }
        let mut statement = Statement::new(&place, std::mem::take(&mut words));
        if token == Token::Open {
            // The block's name may be on the previous line.
            if statement.words.is_empty() {
                let name = all.pop_if(|last| last.block.is_none());
                statement = name.unwrap_or(statement);
            }
            if depth >= DEPTH_MAX {
                let what = "blocks are nested too deeply";
                return Err(ImportFault::new(&place, what, "close the braces"));
            }
            statement.block = Some(parse_statements(tokens, Some(&statement), depth + 1)?);
            all.push(statement);
            continue;
        }
        if !statement.words.is_empty() {
            all.push(statement);
        }
        match (token, head) {
            (Token::Close, Some(_)) => return Ok(all),
            (Token::Close, None) => {
                let next = "remove it, or add the opening brace";
                return Err(ImportFault::new(&place, "unmatched closing brace", next));
            }
            _ => {}
        }
    }
    let Some(open) = head else { return Ok(all) };
    let what = format!("the block `{}` is not closed", shorten(open.keyword()));
    Err(ImportFault::new(&open.place, what, "close it with `}`"))
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Open,
    Close,
    /// End of a line.
    End,
}

/// The words and braces of a line. Text in double quotes is taken literally.
fn tokenize(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut word: Option<String> = None;
    let mut quoted = false;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' if quoted => word.get_or_insert_default().extend(chars.next()),
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            _ if quoted => word.get_or_insert_default().push(c),
            '#' | '!' => break,
            // A name that is not defined.
            '$' if chars.peek() == Some(&'{') => {
                let word = word.get_or_insert_default();
                word.push(c);
                for c in chars.by_ref() {
                    word.push(c);
                    if c == '}' {
                        break;
                    }
                }
            }
            '{' | '}' => {
                tokens.extend(word.take().map(Token::Word));
                tokens.push(if c == '{' { Token::Open } else { Token::Close });
            }
            c if c.is_whitespace() => tokens.extend(word.take().map(Token::Word)),
            c => word.get_or_insert_default().push(c),
        }
    }
    tokens.extend(word.take().map(Token::Word));
    tokens
}
