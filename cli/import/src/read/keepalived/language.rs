//! Parses the language of `keepalived.conf`: comments, quotes, definitions, lines for one host,
//! included files, and blocks.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::draft::{Fault, Place, is_host, shorten};
use crate::read::File;

/// Limit of nesting. Real files have four levels.
const DEPTH_MAX: usize = 16;
/// Limit of nested includes.
const INCLUDES_MAX: usize = 8;
/// Limit of lines of a file with all its includes.
const LINES_MAX: usize = 20_000;
/// Limit of characters of a line after its definitions were replaced: far more than a real one has.
const LINE_MAX: usize = 4_096;

/// A line as keepalived sees it, and the host that it applies to.
#[derive(Clone, Debug)]
pub(super) struct Line {
    place: Place,
    text: String,
    /// `@NAME`, or `@^NAME` for all other hosts.
    host: Option<(String, bool)>,
}

/// The lines of a file, and its missing includes.
#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) lines: Vec<Line>,
    /// `include` lines whose file was not given.
    pub(super) missing: Vec<(Place, String)>,
    /// The files that this one includes.
    pub(super) parts: BTreeSet<String>,
    /// The number of `include` lines read so far, plus the number of files that they matched.
    includes: usize,
}

impl Source {
    /// Reads a file with all its includes, from the given files.
    pub(super) fn read(file: File<'_>, files: &[File<'_>]) -> Result<Self, Fault> {
        let mut source = Self::default();
        source.add(file, files, &[])?;
        Ok(source)
    }

    /// Adds a file. `above` are the files that include it, outermost first.
    fn add(
        &mut self,
        (name, text): File<'_>,
        files: &[File<'_>],
        above: &[&str],
    ) -> Result<(), Fault> {
        let above = &[above, &[name]].concat()[..];
        let mut joins = false;
        for (index, line) in text.lines().enumerate() {
            let place = Place::new(name, index + 1);
            if self.lines.len().max(self.includes / 2) >= LINES_MAX {
                return Err(Fault::new(
                    &place,
                    format!("more than {LINES_MAX} lines with all included files"),
                    "pass the files of one machine, and check that they do not include each other",
                ));
            }
            // A backslash continues only a definition, and never a comment.
            let line = line.trim();
            let is_for_host = |(first, _): &(&str, &str)| first.starts_with('@');
            let bare = line.split_once(char::is_whitespace).filter(is_for_host);
            let may_continue =
                joins || definition(bare.map_or(line, |parts| parts.1.trim())).is_some();
            let begun = line.strip_suffix('\\').filter(|rest| may_continue && !has_comment(rest));
            let (line, more) = (begun.map_or(line, str::trim), begun.is_some());
            if joins && let Some(last) = self.lines.last_mut() {
                // A multi-line definition keeps its line breaks where it is used.
                last.text.push('\n');
                last.text.push_str(line);
                joins = more;
                continue;
            }
            joins = more;
            let (host, line) = match line.strip_prefix('@') {
                Some(rest) => {
                    let (name, line) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
                    let other = name.strip_prefix('^');
                    let name = other.unwrap_or(name).to_lowercase();
                    (Some((name, other.is_none())), line.trim())
                }
                None => (None, line),
            };
            let mut words = line.split_whitespace();
            let first = words.next().unwrap_or("");
            let wanted = words.next().unwrap_or("").trim_matches('"');
            if !matches!(
                first,
                "include" | "includer" | "includem" | "includew" | "includeb" | "includea"
            ) {
                self.lines.push(Line { place, text: line.to_owned(), host });
                continue;
            }
            let mut found = included(name, wanted, files);
            self.includes += 1 + found.len();
            found.retain(|(path, _)| !above.contains(path));
            if found.is_empty() || above.len() > INCLUDES_MAX {
                self.missing.push((place, shorten(wanted)));
                continue;
            }
            for part in found {
                self.parts.insert(part.0.to_owned());
                self.add(part, files, above)?;
            }
        }
        Ok(())
    }

    pub(super) fn same(&self, other: &Self) -> bool {
        let said = |line: &'_ Line| (line.text.clone(), line.host.clone());
        self.lines.iter().map(said).eq(other.lines.iter().map(said))
    }

    /// Names of the hosts that lines apply to.
    pub(super) fn hosts(&self) -> BTreeSet<String> {
        let hosts = self.lines.iter().filter_map(|line| line.host.as_ref());
        let names = hosts.map(|(name, _)| name.clone());
        names.filter(|name| is_host(name)).collect()
    }

    /// The statements that apply to that host. `None` is a host that no line names.
    pub(super) fn blocks(&self, host: Option<&str>) -> Result<Vec<Statement>, Fault> {
        let mut defined: BTreeMap<String, String> = BTreeMap::new();
        let meant = |(name, same): &(String, bool)| (host == Some(name)) == *same;
        let lines = self.lines.iter();
        let lines = lines.filter(|line| line.host.as_ref().is_none_or(meant));
        let mut tokens = lines.flat_map(|line| {
            let text = replaced(&line.text, &defined);
            let mut tokens = Vec::new();
            if let Some((name, value)) = definition(&text) {
                defined.insert(name.to_owned(), value.to_owned());
            } else {
                for text in text.lines() {
                    tokens.extend(self::tokens(text));
                    tokens.push(Token::End);
                }
            }
            tokens.into_iter().map(|token| (&line.place, token))
        });
        statements(&mut tokens, None, 0)
    }
}

/// The given files that an `include` refers to: those in the directory that it names, else in any
/// directory.
fn included<'a>(from: &str, wanted: &str, files: &[File<'a>]) -> Vec<File<'a>> {
    fn parts(path: &str) -> (&str, &str) {
        path.rsplit_once('/').unwrap_or(("", path))
    }
    let (home, own) = parts(from);
    let (below, pattern) = parts(wanted);
    let there = match (below.starts_with('/'), home, below) {
        (true, _, _) | (false, "", _) => below.to_owned(),
        (false, _, "") => home.to_owned(),
        _ => format!("{home}/{below}"),
    };
    let mut named = files.to_vec();
    named.retain(|(path, _)| parts(path).1 != own && fits(pattern, parts(path).1));
    let is_near = |(path, _): &File<'_>| parts(path).0 == there;
    if named.iter().any(is_near) {
        named.retain(is_near);
    }
    named
}

/// Whether a name matches a pattern with `*` and `?`.
fn fits(pattern: &str, name: &str) -> bool {
    glob::Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(name))
}

/// Whether a line has `#` or `!` outside of quotes.
fn has_comment(line: &str) -> bool {
    line.split('"').step_by(2).any(|part| part.contains(['#', '!']))
}

fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// `$NAME=VALUE`
fn definition(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.strip_prefix('$')?.split_once('=')?;
    let name = name.trim();
    let sound = name.starts_with(|c: char| is_name(c) && !c.is_ascii_digit());
    (sound && name.chars().all(is_name)).then(|| (name, value.trim()))
}

/// Replaces each defined `$NAME` and `${NAME}`. Undefined ones stay.
fn replaced(text: &str, defined: &BTreeMap<String, String>) -> String {
    let mut out = String::new();
    let mut rest = text;
    // The name on the left side of a definition is not replaced.
    if definition(text).is_some()
        && let Some((name, value)) = text.split_once('=')
    {
        out = format!("{name}=");
        rest = value;
    }
    while let Some(at) = rest.find('$') {
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        let (name, after) = match rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            Some((name, after)) => (name, after),
            None => rest.split_at(rest.find(|c| !is_name(c)).unwrap_or(rest.len())),
        };
        match defined.get(name) {
            Some(value) if out.len() + value.len() <= LINE_MAX => {
                out.push_str(value);
                rest = after;
            }
            _ => out.push('$'),
        }
    }
    out.push_str(rest);
    out
}

/// Words, with the block after them if there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) place: Place,
    pub(super) words: Vec<String>,
    pub(super) block: Option<Vec<Statement>>,
}

impl Statement {
    pub(super) fn word(&self, at: usize) -> &str {
        self.words.get(at).map_or("", String::as_str)
    }

    pub(super) fn inside(&self) -> &[Statement] {
        self.block.as_deref().unwrap_or(&[])
    }
}

/// The statements with this first word.
pub(super) fn named<'a>(
    statements: &'a [Statement],
    name: &'a str,
) -> impl Iterator<Item = &'a Statement> {
    statements.iter().filter(move |statement| statement.word(0) == name)
}

/// Whether both have the same content, wherever they are in the files.
pub(super) fn same(one: &[Statement], two: &[Statement]) -> bool {
    let equal = |(one, two): (&Statement, &Statement)| {
        one.words == two.words && same(one.inside(), two.inside())
    };
    one.len() == two.len() && one.iter().zip(two).all(equal)
}

/// Combines tokens into statements, up to the brace that closes the block of `head`.
fn statements<'a>(
    tokens: &mut impl Iterator<Item = (&'a Place, Token)>,
    head: Option<&Statement>,
    depth: usize,
) -> Result<Vec<Statement>, Fault> {
    let mut all: Vec<Statement> = Vec::new();
    let mut words = Vec::new();
    while let Some((place, token)) = tokens.next() {
        if let Token::Word(word) = token {
            words.push(word);
            continue;
        }
        let mut statement =
            Statement { place: place.clone(), words: std::mem::take(&mut words), block: None };
        if token == Token::Open {
            // The block's name may be on the previous line.
            if statement.words.is_empty() {
                let name = all.pop_if(|last| last.block.is_none());
                statement = name.unwrap_or(statement);
            }
            if depth >= DEPTH_MAX {
                let what = "blocks are nested too deeply";
                return Err(Fault::new(place, what, "close the braces"));
            }
            statement.block = Some(statements(tokens, Some(&statement), depth + 1)?);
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
                return Err(Fault::new(place, "unmatched closing brace", next));
            }
            _ => {}
        }
    }
    let Some(open) = head else { return Ok(all) };
    let what = format!("the block `{}` is not closed", shorten(open.word(0)));
    Err(Fault::new(&open.place, what, "close it with `}`"))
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
fn tokens(text: &str) -> Vec<Token> {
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

#[cfg(test)]
mod tests {
    use super::{Source, Statement, fits, replaced, tokens};
    use std::collections::BTreeMap;

    fn said(files: &[(&str, &str)], host: Option<&str>) -> String {
        fn show(statements: &[Statement]) -> String {
            let one = |statement: &Statement| match &statement.block {
                Some(inside) => format!("{}{{{}}}", statement.words.join(" "), show(inside)),
                None => format!("{};", statement.words.join(" ")),
            };
            statements.iter().map(one).collect()
        }
        let source = Source::read(files[0], files).expect("few lines");
        show(&source.blocks(host).expect("sound"))
    }

    #[test]
    fn quotes_hide_braces_and_comments() {
        let text = "a \"b } # ! \\\" {\" c # d\ne { f }\ng\n{\nh}";
        assert_eq!(said(&[("k", text)], None), "a b } # ! \" { c;e{f;}g{h;}");
        assert_eq!(tokens("%{x}").len(), 4, "outside of quotes a brace is one");
    }

    #[test]
    fn definitions_are_put_in() {
        let text = "$A=1.2\n$LIST= \\\n  $A.3 \\\n  ${A}.4\nv {\n$LIST\n}\n${B} $B $1";
        assert_eq!(said(&[("k", text)], None), "v{1.2.3;1.2.4;}${B} $B $1;");
        // A definition that doubles itself must end.
        let mut defined = BTreeMap::from([("A".to_owned(), "x".repeat(64))]);
        for _ in 0..64 {
            let value = replaced("$A$A", &defined);
            assert!(value.len() < 2 * super::LINE_MAX);
            defined.insert("A".to_owned(), value);
        }
    }

    #[test]
    fn lines_for_one_host_are_read_there_only() {
        let files = [("k", "@one a\n@^one b\nc\n@ONE d")];
        assert_eq!(said(&files, Some("one")), "a;c;d;");
        assert_eq!(said(&files, Some("two")), "b;c;");
        assert_eq!(said(&files, None), "b;c;");
    }

    #[test]
    fn included_files_are_those_beside_the_file() {
        let files = [
            ("x/k.conf", "a\ninclude d/*.conf\nb"),
            ("y/d/1.conf", "wrong"),
            ("x/d/1.conf", "one"),
            ("x/d/2.conf", "include 2.conf\ninclude k.conf"),
        ];
        let source = Source::read(files[0], &files).expect("few lines");
        assert_eq!(source.parts.len(), 2, "{source:?}");
        assert_eq!(source.missing.len(), 2, "none includes itself: {source:?}");
        assert!(said(&files[..1], None).starts_with("a;b;"));
    }

    #[test]
    fn patterns_fit_names() {
        for (pattern, name, does) in [
            ("*.conf", "a.conf", true),
            ("*.conf", "a.cnf", false),
            ("a?c*", "abc", true),
            ("**", "", true),
            ("", "a", false),
        ] {
            assert_eq!(fits(pattern, name), does, "{pattern} {name}");
        }
    }
}
