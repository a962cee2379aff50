//! Parses the language of `pound.cfg`: directives in any letter case, quoted strings, blocks up to
//! `End`, and included files.

use std::collections::BTreeSet;

use crate::model::agents::{is_plain, is_secret};
use crate::model::draft::Draft;
use crate::model::names::{is_in, shorten};
use crate::model::note::{ImportFault, SourceLocation};
use crate::read::{File, text};

/// Limit of nested blocks, and of nested includes. Real files have four levels.
const DEPTH_MAX: usize = 16;
/// Limit of lines of a file with all its includes.
const LINES_MAX: usize = 20_000;

/// Directives that always open a block.
const BLOCKS: &str = "listenhttp listenhttps service backend emergency session match rewrite \
                      resolver combineheaders condition lua";

/// A line of the file, with the directives of its block if it opens one.
#[derive(Clone, Debug)]
pub(super) struct Directive {
    pub(super) place: SourceLocation,
    /// Its first word in lower case.
    pub(super) name: String,
    written: String,
    /// Unquoted arguments that begin with `-`.
    pub(super) options: Vec<String>,
    pub(super) values: Vec<String>,
    pub(super) inner: Vec<Directive>,
}

impl Directive {
    fn parse(place: SourceLocation, line: &str) -> Option<Self> {
        let mut chars = text::uncommented(line).chars().peekable();
        let mut options = Vec::new();
        let mut values = Vec::new();
        while let Some(first) = chars.find(|c| !c.is_whitespace()) {
            let mut word = String::new();
            if first == '"' {
                while let Some(c) = chars.next().filter(|c| *c != '"') {
                    // Any other backslash belongs to a regular expression.
                    word.push(
                        chars.next_if(|next| c == '\\' && "\"\\".contains(*next)).unwrap_or(c),
                    );
                }
            } else {
                word.push(first);
                word.extend(std::iter::from_fn(|| {
                    chars.next_if(|c| !c.is_whitespace() && *c != '"')
                }));
            }
            if first == '-' { &mut options } else { &mut values }.push(word);
        }
        let written = (!values.is_empty()).then(|| values.remove(0))?;
        let name = written.to_ascii_lowercase();
        Some(Self { place, name, written, options, values, inner: Vec::new() })
    }

    pub(super) fn value(&self) -> &str {
        self.values.first().map_or("", String::as_str)
    }

    pub(super) fn is_on(&self) -> bool {
        is_in("1 yes true on", &self.value().to_ascii_lowercase())
    }

    /// The directive as a note shows it. A value that may be a secret is left out.
    pub(super) fn shown(&self) -> String {
        let name = shorten(&self.written);
        match self.value() {
            "" => name,
            value if is_plain(value) && !is_secret(&name) => format!("{name} {}", shorten(value)),
            _ => format!("{name} ..."),
        }
    }

    fn opens_block(&self, is_top: bool) -> bool {
        match self.name.as_str() {
            "not" => self.values.iter().any(|word| word.eq_ignore_ascii_case("match")),
            "acl" if is_top => self.options.is_empty(),
            "acl" | "control" | "trustedip" => self.values.is_empty(),
            name => is_in(BLOCKS, name),
        }
    }
}

fn lines<'a>((file, text): File<'a>) -> impl Iterator<Item = Directive> + 'a {
    text::numbered(file, text).filter_map(|(place, line)| Directive::parse(place, line))
}

/// Whether the file has a listener, or is named like Pound's and includes other files.
pub(crate) fn is_pound(name: &str, text: &str) -> bool {
    let is_include =
        |line: &str| line.to_ascii_lowercase().starts_with("include") && line.ends_with('"');
    let mut all = text.lines().map(text::uncommented);
    let is_main = name.starts_with("pound.cfg") && all.any(is_include);
    let is_listener =
        |line: Directive| is_in("listenhttp listenhttps", &line.name) && line.values.len() < 2;
    is_main || lines(("", text)).any(is_listener)
}

/// The given file that an `Include` refers to, by its name without the directory.
fn included<'a>(line: &Directive, files: &[File<'a>]) -> Option<File<'a>> {
    let name = |path: &str| path.rsplit('/').next().map(str::to_owned);
    let mut files = files.iter().filter(|_| line.name == "include");
    files.find(|(path, _)| *path != line.place.file && name(path) == name(line.value())).copied()
}

/// The paths of all files that `roots` include, directly or not.
pub(super) fn included_paths(roots: &[File<'_>], files: &[File<'_>]) -> BTreeSet<String> {
    let mut parts = BTreeSet::new();
    let mut open = roots.to_vec();
    while let Some(file) = open.pop() {
        let found = lines(file).filter_map(|line| included(&line, files));
        open.extend(found.filter(|(path, _)| parts.insert((*path).to_owned())));
    }
    parts
}

/// The directives of a file, with those of the files that it includes.
pub(super) fn parse(
    draft: &mut Draft,
    file: File<'_>,
    files: &[File<'_>],
) -> Result<Vec<Directive>, ImportFault> {
    let mut top: Vec<Directive> = Vec::new();
    let mut open: Vec<Directive> = Vec::new();
    let mut readers = vec![lines(file)];
    let mut count = 0;
    while let Some(reader) = readers.last_mut() {
        let Some(mut line) = reader.next() else {
            readers.pop();
            continue;
        };
        count += 1;
        if count > LINES_MAX || open.len().max(readers.len()) > DEPTH_MAX {
            let what =
                format!("more than {LINES_MAX} lines, or {DEPTH_MAX} nested blocks or files");
            return Err(ImportFault::new(&line.place, what, "check each `End` and `Include`"));
        }
        if line.name == "include" {
            match included(&line, files) {
                Some(part) => readers.push(lines(part)),
                None => {
                    draft.note_lost(
                        &line.place,
                        &line.shown(),
                        "this file was not given: pass it too",
                    );
                    // It may hold conditions, so its service must see it.
                    if let Some(service) = open.iter_mut().rfind(|block| block.name == "service") {
                        service.inner.push(line);
                    }
                }
            }
            continue;
        } else if line.opens_block(open.is_empty()) {
            open.push(line);
            continue;
        } else if line.name == "end" {
            let stray = || ImportFault::new(&line.place, "this `End` closes no block", "remove it");
            line = open.pop().ok_or_else(stray)?;
        }
        open.last_mut().map_or(&mut top, |block| &mut block.inner).push(line);
    }
    let Some(block) = open.pop() else { return Ok(top) };
    let what = format!("the block `{}` is not closed", shorten(&block.written));
    Err(ImportFault::new(&block.place, what, "close it with `End`"))
}
