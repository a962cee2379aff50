//! `environment_file`: variables in the syntax of `.env` files. Messages never show a value.
//!
//! The crates for this syntax substitute the variables of the process that reads the file, so the
//! build host and a node would get different values.

use std::collections::BTreeMap;

use toml::Spanned;

use super::words::is_variable;
use crate::diagnostic::DiagnosticSink;
use crate::shared::secrets::{FileKind, LoadError, Loader};

type Variables = BTreeMap<String, String>;

const BLANKS: [char; 2] = [' ', '\t'];

/// Loads and parses the file at `path`. Returns `None` after reporting an error, or if the loader
/// skips the file on purpose.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    path: &Spanned<String>,
    load: Loader<'_>,
) -> Option<Variables> {
    let (why, help) = match load(FileKind::Sealed, path.get_ref()).map(|text| parse(&text)) {
        Ok(Ok(variables)) => {
            for (name, _) in variables.iter().filter(|(_, value)| has_doubled_dollars(value)) {
                sink.warning(
                    path,
                    format!("{name} looks like a hash whose dollar signs are doubled"),
                )
                .because("Docker Compose reads `$$` as `$`, but kodo keeps both")
                .help("write each dollar sign once, and put the value in single quotes");
            }
            return Some(variables);
        }
        Err(LoadError::LeftOut) => return None,
        Err(LoadError::Unreadable(why)) => {
            (why, "name a UTF-8 text file, relative to the cluster file")
        }
        Ok(Err(why)) => {
            (why, "write one NAME=value in each line; a value in single quotes is taken literally")
        }
    };
    sink.error(path, format!("cannot read {}: {why}", path.get_ref())).help(help);
    None
}

/// Whether a value has the length of a password hash, with several `$$` and no single `$`.
fn has_doubled_dollars(value: &str) -> bool {
    value.len() >= 30 && value.matches("$$").count() >= 2 && !value.replace("$$", "").contains('$')
}

/// Parses the text of a `.env` file. An error names the line, but no value.
fn parse(text: &str) -> Result<Variables, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut variables = Variables::new();
    let mut rest = text.as_str();
    let mut bytes = 0;
    loop {
        // Skip blanks, byte-order marks and DOS's end-of-file character.
        rest = rest
            .trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}' || c == '\u{1a}');
        if rest.is_empty() {
            return Ok(variables);
        }
        if rest.starts_with('#') {
            rest = split_line(rest).1;
            continue;
        }
        let before = &text[..text.len() - rest.len()];
        let at_line = |why| format!("line {}: {why}", before.split('\n').count());
        let (name, value, after) = parse_assignment(rest, &variables).map_err(at_line)?;
        bytes += value.len();
        if bytes > super::start::BYTES {
            return Err(at_line(TOO_LONG));
        }
        variables.insert(name.to_owned(), value);
        rest = after;
    }
}

const TOO_LONG: &str = "the values are too long; put large ones into `files`";

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Reads the assignment at the start of a text. Returns its name, its value and the following
/// lines.
fn parse_assignment<'t>(
    text: &'t str,
    known: &Variables,
) -> Result<(&'t str, String, &'t str), &'static str> {
    let (name, rest) =
        text.split_once('=').filter(|(name, _)| !name.contains('\n')).ok_or("it has no `=`")?;
    let name = name.trim_end();
    let name = name
        .strip_prefix("export")
        .filter(|rest| rest.starts_with(BLANKS))
        .map_or(name, str::trim_start);
    // Frameworks have names such as `app.baseURL`.
    if !is_variable(&name.replace(['.', '-'], "_")) {
        return Err("it does not begin with the name of a variable");
    }
    if name.starts_with("KODO_") {
        return Err("names that begin with KODO_ are reserved");
    }
    let begin = rest.trim_start_matches(BLANKS);
    let (value, after) = if let Some(quote @ ('"' | '\'')) = begin.chars().next() {
        let (value, after) = expand_value(&begin[1..], Some(quote), known)?;
        let (comment, after) = split_line(after);
        if !comment.trim().is_empty() && !comment.trim().starts_with('#') {
            return Err("text follows the closing quote");
        }
        (value, after)
    } else {
        let (line, after) = split_line(rest);
        let comment = line.match_indices('#').find(|(at, _)| line[..*at].ends_with(BLANKS));
        (expand_value(comment.map_or(line, |(at, _)| &line[..at]).trim(), None, known)?.0, after)
    };
    if value.contains('\0') {
        Err("the value contains a null byte")
    } else {
        Ok((name, value, after))
    }
}

/// Expands the escapes and variable references of a value, up to its closing `quote`. Returns the
/// value, and the text after the quote.
fn expand_value<'t>(
    text: &'t str,
    quote: Option<char>,
    known: &Variables,
) -> Result<(String, &'t str), &'static str> {
    let mut value = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            _ if Some(c) == quote => return Ok((value, chars.as_str())),
            '\\' if quote == Some('"') => match chars.next() {
                Some('n') => value.push('\n'),
                Some('r') => value.push('\r'),
                Some('t') => value.push('\t'),
                Some(literal @ ('"' | '\\' | '$')) => value.push(literal),
                other => value.extend([c].into_iter().chain(other)),
            },
            '$' if quote != Some('\'') => {
                let (found, after) = resolve_reference(chars.as_str(), known)?;
                value += found;
                chars = after.chars();
            }
            _ => value.push(c),
        }
        if value.len() > super::start::BYTES {
            return Err(TOO_LONG);
        }
    }
    if quote.is_some() { Err("the closing quote is missing") } else { Ok((value, "")) }
}

/// Resolves the text after a dollar sign. Returns its replacement, and the text that follows.
fn resolve_reference<'t: 'v, 'v>(
    text: &'t str,
    known: &'v Variables,
) -> Result<(&'v str, &'t str), &'static str> {
    let split_name = |text: &'t str| {
        text.split_at(
            text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()),
        )
    };
    let Some(braced) = text.strip_prefix('{') else {
        // An unknown `$NAME` stays literal, because passwords and their hashes contain dollar
        // signs.
        let (name, after) = split_name(text);
        return Ok(known.get(name).map_or(("$", text), |value| (value, after)));
    };
    let (inside, after) = braced.split_once('}').ok_or("`${` has no `}`")?;
    let (name, rule) = split_name(inside);
    let value = known
        .get(name)
        .map(String::as_str)
        .filter(|value| !value.is_empty() || !rule.starts_with(':'));
    match rule.trim_start_matches(':').split_at_checked(1) {
        Some(("-", default)) if !default.contains("${") => Ok((value.unwrap_or(default), after)),
        None | Some(("?", _)) => {
            Ok((value.ok_or("`${...}` names a variable that no earlier line sets")?, after))
        }
        Some(_) => {
            Err("only `${NAME}`, `${NAME:-default}` and `${NAME:?}` are supported, without nesting")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_comments_and_references_are_parsed() {
        for (line, value) in [
            ("A=two words  # comment", "two words"),
            ("  export\tA = x", "x"),
            ("A=p#ss$word=it's\\n", "p#ss$word=it's\\n"),
            ("A=#fff", "#fff"),
            ("A=$B:${B:?unset}${C-c}$2y$$", "b:bc$2y$$"),
            ("A= # unset", ""),
            ("A='${B} # \\n' # comment", "${B} # \\n"),
            (r#"A="\"${B}\"\n\${B} C:\dir""#, "\"b\"\n${B} C:\\dir"),
            ("A=\"one\r\n# two\"", "one\n# two"),
            ("A=${B:-no}${C:-yes}", "byes"),
            ("A=old\rA=né", "né"),
        ] {
            let all = parse(&format!("\u{feff}# it's\r\nB=b\r\n\r\n{line}\r\napp.url=z")).unwrap();
            assert_eq!((&*all["A"], &*all["app.url"], all.len()), (value, "z", 3), "{line}");
        }
    }

    #[test]
    fn doubled_dollars_are_detected_only_in_password_hashes() {
        let hash = "$2b$11$madeUpSaltMadeUpSaltMadeUpHashMadeUpHash";
        assert!(has_doubled_dollars(&hash.replace('$', "$$")));
        for value in [hash, "pa$$word", "pa$$word$$", "a long pa$$word that has only one pair"] {
            assert!(!has_doubled_dollars(value), "{value}");
        }
    }

    #[test]
    fn mistakes_name_their_line_and_show_no_value() {
        for line in [
            "secret",
            "A: secret",
            "a secret=1",
            "A='secret",
            "A='a'secret",
            "A=${secret}",
            "KODO_A=secret",
            "A=secret\0",
        ] {
            let why = parse(&format!("B='1\n2'\n{line}\nC=3")).unwrap_err();
            assert!(why.starts_with("line 3: ") && !why.contains("secret"), "{line}: {why}");
        }
        assert!(
            parse(&format!("A=x\n{}", "A=${A}${A}\n".repeat(99))).unwrap_err().ends_with(TOO_LONG)
        );
    }
}
