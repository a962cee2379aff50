//! Resolves the definitions, the lines for one host and the included files of `keepalived.conf`.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::names::{is_host_name, shorten};
use crate::model::note::{ImportFault, SourceLocation};
use crate::read::statement::Statement;
use crate::read::{File, braces};

/// Limit of nested includes.
const INCLUDES_MAX: usize = 8;
/// Limit of lines of a file with all its includes.
const LINES_MAX: usize = 20_000;
/// Limit of characters of a line after its definitions were replaced: far more than a real one has.
const LINE_MAX: usize = 4_096;

/// A line as keepalived sees it, and the host that it applies to.
#[derive(Clone, Debug)]
pub(super) struct Line {
    place: SourceLocation,
    text: String,
    /// The host's name, with `true` for `@NAME`, and `false` for `@^NAME`, which means all other
    /// hosts.
    host: Option<(String, bool)>,
}

/// The lines of a file, and its missing includes.
#[derive(Debug, Default)]
pub(super) struct ExpandedFile {
    pub(super) lines: Vec<Line>,
    /// `include` lines whose file was not given.
    pub(super) missing: Vec<(SourceLocation, String)>,
    /// The files that this one includes.
    pub(super) parts: BTreeSet<String>,
    /// The number of `include` lines read so far, plus the number of files that they matched.
    includes: usize,
}

impl ExpandedFile {
    /// Reads a file with all its includes, from the given files.
    pub(super) fn read(file: File<'_>, files: &[File<'_>]) -> Result<Self, ImportFault> {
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
    ) -> Result<(), ImportFault> {
        let above = &[above, &[name]].concat()[..];
        let mut continues_previous = false;
        for (index, line) in text.lines().enumerate() {
            let place = SourceLocation::new(name, index + 1);
            if self.lines.len().max(self.includes / 2) >= LINES_MAX {
                return Err(ImportFault::new(
                    &place,
                    format!("more than {LINES_MAX} lines with all included files"),
                    "pass the files of one machine, and check that they do not include each other",
                ));
            }
            // A backslash continues only a definition, and never a comment.
            let line = line.trim();
            let is_for_host = |(first, _): &(&str, &str)| first.starts_with('@');
            let bare = line.split_once(char::is_whitespace).filter(is_for_host);
            let may_continue = continues_previous
                || definition(bare.map_or(line, |parts| parts.1.trim())).is_some();
            let begun = line.strip_suffix('\\').filter(|rest| may_continue && !has_comment(rest));
            let line = begun.map_or(line, str::trim);
            let continues = begun.is_some();
            if continues_previous && let Some(last) = self.lines.last_mut() {
                // A multi-line definition keeps its line breaks where it is used.
                last.text.push('\n');
                last.text.push_str(line);
                continues_previous = continues;
                continue;
            }
            continues_previous = continues;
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

    pub(super) fn has_same_lines(&self, other: &Self) -> bool {
        let content = |line: &'_ Line| (line.text.clone(), line.host.clone());
        self.lines.iter().map(content).eq(other.lines.iter().map(content))
    }

    /// Names of the hosts that lines apply to.
    pub(super) fn hosts(&self) -> BTreeSet<String> {
        let hosts = self.lines.iter().filter_map(|line| line.host.as_ref());
        let names = hosts.map(|(name, _)| name.clone());
        names.filter(|name| is_host_name(name)).collect()
    }

    /// The statements that apply to that host. `None` is a host that no line names.
    pub(super) fn blocks(&self, host: Option<&str>) -> Result<Vec<Statement>, ImportFault> {
        let mut defined: BTreeMap<String, String> = BTreeMap::new();
        let applies =
            |(name, is_for_this_host): &(String, bool)| (host == Some(name)) == *is_for_this_host;
        let mut lines = Vec::new();
        for line in self.lines.iter().filter(|line| line.host.as_ref().is_none_or(applies)) {
            let text = substitute(&line.text, &defined);
            if let Some((name, value)) = definition(&text) {
                defined.insert(name.to_owned(), value.to_owned());
            } else {
                lines.push((&line.place, text));
            }
        }
        let lines = lines
            .iter()
            .flat_map(|(place, text)| text.lines().map(|line| ((*place).clone(), line)));
        braces::parse_lines(lines)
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
    let mut named = files.to_vec();
    named.retain(|(path, _)| parts(path).1 != own && matches_glob(pattern, parts(path).1));
    // The length of the end of `below` that leads from `home` to the file.
    let nearness = |(path, _): &File<'_>| {
        let rest = parts(path).0.strip_prefix(home)?.trim_start_matches('/');
        below.ends_with(rest).then_some(rest.len())
    };
    let nearest = named.iter().map(nearness).max().flatten();
    named.retain(|file| nearness(file) == nearest);
    named
}

/// Whether a name matches a pattern with `*` and `?`.
fn matches_glob(pattern: &str, name: &str) -> bool {
    glob::Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(name))
}

/// Whether a line has `#` or `!` outside of quotes.
fn has_comment(line: &str) -> bool {
    line.split('"').step_by(2).any(|part| part.contains(['#', '!']))
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Splits a definition, `$NAME=VALUE`, into its name and value.
fn definition(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.strip_prefix('$')?.split_once('=')?;
    let name = name.trim();
    let begins_well = name.starts_with(|c: char| is_name_char(c) && !c.is_ascii_digit());
    (begins_well && name.chars().all(is_name_char)).then(|| (name, value.trim()))
}

/// Replaces each defined `$NAME` and `${NAME}`. Undefined ones stay.
fn substitute(text: &str, defined: &BTreeMap<String, String>) -> String {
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
            None => rest.split_at(rest.find(|c| !is_name_char(c)).unwrap_or(rest.len())),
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

#[cfg(test)]
mod tests {
    use super::{ExpandedFile, Statement, matches_glob, substitute};
    use crate::read::value::Value;
    use std::collections::BTreeMap;

    /// The statements that the first file gives for `host`, on one line.
    fn parsed_text(files: &[(&str, &str)], host: Option<&str>) -> String {
        fn words(statement: &Statement) -> String {
            statement.words.iter().map(Value::peek).collect::<Vec<_>>().join(" ")
        }
        fn show(statements: &[Statement]) -> String {
            let one = |statement: &Statement| match &statement.block {
                Some(inside) => format!("{}{{{}}}", words(statement), show(inside)),
                None => format!("{};", words(statement)),
            };
            statements.iter().map(one).collect()
        }
        let source = ExpandedFile::read(files[0], files).expect("few lines");
        show(&source.blocks(host).expect("sound"))
    }

    #[test]
    fn quotes_hide_braces_and_comments() {
        let text = "a \"b } # ! \\\" {\" c # d\ne { f }\ng\n{\nh}";
        assert_eq!(parsed_text(&[("k", text)], None), "a b } # ! \" { c;e{f;}g{h;}");
        assert_eq!(parsed_text(&[("k", "%{x}")], None), "%{x;}");
    }

    #[test]
    fn definitions_are_substituted() {
        let text = "$A=1.2\n$LIST= \\\n  $A.3 \\\n  ${A}.4\nv {\n$LIST\n}\n${B} $B $1";
        assert_eq!(parsed_text(&[("k", text)], None), "v{1.2.3;1.2.4;}${B} $B $1;");
        // A definition that doubles itself must end.
        let mut defined = BTreeMap::from([("A".to_owned(), "x".repeat(64))]);
        for _ in 0..64 {
            let value = substitute("$A$A", &defined);
            assert!(value.len() < 2 * super::LINE_MAX);
            defined.insert("A".to_owned(), value);
        }
    }

    #[test]
    fn conditional_lines_apply_only_to_their_host() {
        let files = [("k", "@one a\n@^one b\nc\n@ONE d")];
        assert_eq!(parsed_text(&files, Some("one")), "a;c;d;");
        assert_eq!(parsed_text(&files, Some("two")), "b;c;");
        assert_eq!(parsed_text(&files, None), "b;c;");
    }

    #[test]
    fn include_prefers_the_nearest_directory() {
        let files = [
            ("x/k.conf", "a\ninclude d/*.conf\nb"),
            ("y/d/1.conf", "wrong"),
            ("x/d/1.conf", "one"),
            ("x/d/2.conf", "include 2.conf\ninclude k.conf"),
        ];
        let source = ExpandedFile::read(files[0], &files).expect("few lines");
        assert_eq!(source.parts.len(), 2, "{source:?}");
        assert_eq!(source.missing.len(), 2, "none includes itself: {source:?}");
        assert!(parsed_text(&files[..1], None).starts_with("a;b;"));
    }

    #[test]
    fn glob_patterns_match_file_names() {
        for (pattern, name, expected) in [
            ("*.conf", "a.conf", true),
            ("*.conf", "a.cnf", false),
            ("a?c*", "abc", true),
            ("**", "", true),
            ("", "a", false),
        ] {
            assert_eq!(matches_glob(pattern, name), expected, "{pattern} {name}");
        }
    }
}
