//! Masks possible secrets in a cluster file. Uses heuristics instead of the TOML parser, because
//! the file may have syntax errors.

use std::collections::HashSet;

/// The longest run of hex digits that is shown.
const HEX_SHOWN: usize = 31;
/// The longest name of a key or variable that stays readable among masked values.
const NAME_SHOWN: usize = 256;
/// The shortest part of a secret that is removed from a message.
const MIN_SECRET_LENGTH: usize = 4;

/// Whether a key or variable with this name holds a secret.
pub(crate) fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_place = ["file", "path", "url", "dir"].iter().any(|end| name.ends_with(end));
    !is_place && ["pass", "pasw", "pwd", "secret"].iter().any(|part| name.contains(part))
}

/// Whether this is `environment` or `parameters`, perhaps misspelt. All their values are hidden.
fn has_variables(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    (name.starts_with("env") || name.starts_with("param")) && !name.ends_with("file")
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '-'
}

/// If `text` begins with `NAME =`, returns the length of that prefix, including the `=`.
fn assignment_length(text: &str) -> Option<usize> {
    let text = &text[..text.floor_char_boundary(NAME_SHOWN)];
    let quoted = text.trim_start().strip_prefix('"').and_then(|rest| rest.split_once('"'));
    let rest = quoted
        .map_or(text, |(_, rest)| rest)
        .trim_start_matches(|c: char| is_name_char(c) || c.is_whitespace() || c == '.');
    Some(text.len() - rest.strip_prefix('=')?.len())
}

/// Where the first secret value of a line begins.
fn secret_value_start(line: &str) -> Option<usize> {
    let is_filler = |c| [' ', '\t', '-', '"', '\''].contains(&c);
    let first_word = line.len() - line.trim_start_matches(is_filler).len();
    let first_brace = line.find('{').unwrap_or(line.len());
    let mut at = 0;
    line.split_inclusive(|c| !is_name_char(c)).find_map(|part| {
        let name = part.trim_end_matches(|c| !is_name_char(c));
        let start = at;
        let end = at + name.len();
        at += part.len();
        if name.len() < "key".len() {
            return None;
        }
        // Most of these keys are valid only with the suffix `_file`, but users may omit the suffix
        // and write the secret itself.
        let is_secret = is_secret_name(name)
            || has_variables(name)
            || matches!(
                name.trim_end_matches('s'),
                "key" | "token" | "community" | "eab_key" | "url"
            );
        if !is_secret {
            return None;
        }
        let rest = line[end..].trim_start_matches(['"', '\'']);
        let is_key = start <= first_word
            || (first_brace < start && line[..start].trim_end().ends_with(['{', ',']));
        let after_sign = || Some(line.len() - rest.len() + assignment_length(rest)?);
        after_sign().or(is_key.then_some(end))
    })
}

/// The scanner's state inside a secret value, which may span lines.
#[derive(Default)]
struct SecretScanner {
    quote: Option<&'static str>,
    depth: usize,
    /// The last line lacked its closing quote.
    is_broken: bool,
}

impl SecretScanner {
    /// Appends the `rest` of a line to `out`, masked with `x`. Punctuation, a comment and the names
    /// of variables stay readable.
    fn hide(&mut self, mut rest: &str, out: &mut String) {
        while let Some(next) = rest.chars().next() {
            let (length, is_shown) = match (self.quote, next) {
                (Some(quote), _) if rest.starts_with(quote) => {
                    self.quote = None;
                    (quote.len(), true)
                }
                (Some(_), '\\') if rest[1..].starts_with(['"', '\\']) => (2, false),
                (None, '"' | '\'') => {
                    self.quote = ["\"\"\"", "'''", "\"", "'"]
                        .into_iter()
                        .find(|quote| rest.starts_with(quote));
                    (self.quote.map_or(1, str::len), true)
                }
                (None, ' ') if rest.starts_with(" # ") => (rest.len(), true),
                (None, '{' | '[' | ',') => {
                    self.depth += usize::from(next != ',');
                    (1 + assignment_length(&rest[1..]).unwrap_or(0), true)
                }
                (None, '}' | ']') => {
                    self.depth = self.depth.saturating_sub(1);
                    (1, true)
                }
                _ => (next.len_utf8(), next.is_whitespace() || "“”„‘’".contains(next)),
            };
            if is_shown {
                out.push_str(&rest[..length]);
            } else {
                out.push_str(&"x".repeat(length));
            }
            rest = &rest[length..];
        }
        // A pasted value may be broken into two lines.
        self.is_broken = self.quote.take_if(|quote| quote.len() == 1).is_some() && !self.is_broken;
    }
}

/// Replaces each byte that may belong to a secret by `x`.
#[must_use]
pub fn without_secrets(text: &str) -> String {
    let mut out = String::new();
    let mut value = SecretScanner::default();
    let mut is_in_variables = false;
    for line in text.split_inclusive('\n') {
        let start = if value.quote.is_some() {
            0
        } else if let Some(header) = line.trim_start().strip_prefix('[') {
            let mut names =
                header.split(']').take(1).flat_map(|path| path.split(|c| !is_name_char(c)));
            is_in_variables = names.any(has_variables);
            value.depth = 0;
            line.find(']').filter(|_| line.contains('=')).unwrap_or(line.len())
        } else if is_in_variables || value.depth > 0 || value.is_broken {
            assignment_length(line).unwrap_or(0)
        } else {
            secret_value_start(line).unwrap_or(line.len())
        };
        out.push_str(&line[..start]);
        value.hide(&line[start..], &mut out);
    }
    replace_runs(&out, |c| c.is_ascii_hexdigit(), |run| run.len() > HEX_SHOWN)
}

/// The words that occur in the `original` text, but not in its masked form `shown`.
pub(super) fn hidden_words<'a>(original: &'a str, shown: &'a str) -> HashSet<&'a str> {
    let words = |text: &'a str| {
        text.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() >= MIN_SECRET_LENGTH)
    };
    &words(original).collect::<HashSet<_>>() - &words(shown).collect()
}

/// Masks each word of `message` that is one of the [`hidden_words`].
pub(super) fn scrub(message: &str, hidden: &HashSet<&str>) -> String {
    let is_secret = |word: &str| hidden.contains(word);
    // Lowercase words outside quotes are not masked: a reader could guess the missing word of the
    // sentence, and so learn the secret.
    let prose = |part| {
        replace_runs(part, char::is_alphanumeric, |word| {
            is_secret(word) && !word.chars().all(|c| c.is_ascii_lowercase())
        })
    };
    let (start, end) = message.find(['"', '`']).zip(message.rfind(['"', '`'])).unwrap_or((0, 0));
    prose(&message[..start])
        + &replace_runs(&message[start..end], char::is_alphanumeric, is_secret)
        + &prose(&message[end..])
}

/// Masks with `x` each run of `is_part` characters for which `is_hidden` returns true.
fn replace_runs(text: &str, is_part: fn(char) -> bool, is_hidden: impl Fn(&str) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for part in text.split_inclusive(|c| !is_part(c)) {
        let run = part.trim_end_matches(|c| !is_part(c));
        let hidden = if is_hidden(run) { run.len() } else { 0 };
        out.extend(core::iter::repeat_n('x', hidden));
        out.push_str(&part[hidden..]);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_hidden_and_their_syntax_is_not() {
        for (text, shown) in [
            ("password = \"é 1\" # note\nuser = \"a\"", "password = \"xx x\" # note\nuser = \"a\""),
            ("{ passwd='a' }", "{ passwd='x' }"),
            ("password: abc", "passwordx xxx"),
            (
                "enviroment = { A = \"b,c=d\",\n E = 12 }\nport = 1",
                "enviroment = { A = \"xxxxx\",\n E = xx }\nport = 1",
            ),
            ("environment.A = \"\"\"\n[b]\"\"\"", "environment.A = \"\"\"\nxxx\"\"\""),
            (
                "[service.environment]\nA = b\n[[vip]]\nc = d",
                "[service.environment]\nA = x\n[[vip]]\nc = d",
            ),
            (&"0f".repeat(32), &"x".repeat(64)),
        ] {
            assert_eq!(without_secrets(text), shown);
        }
        for plain in ["password_file = \"a\"", "# it passes", "mac = \"52:54:00:00:01:01\""] {
            assert_eq!(without_secrets(plain), plain);
        }
    }
}
