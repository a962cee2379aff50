//! Names and strings for the cluster file.

use std::fmt;
use std::net::IpAddr;

/// Longest name in a cluster file.
pub(crate) const NAME_MAX: usize = kodo_engine::limits::NAME;

/// The closest valid name for the cluster file.
pub(crate) fn valid_name(written: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let name = written.replace(|c| !plain(c), "-");
    let name = name.trim_start_matches(['-', '_']);
    match name.get(..name.len().min(NAME_MAX)) {
        None | Some("") => "unnamed".to_owned(),
        Some(name) => name.to_owned(),
    }
}

/// The name itself, or with the first number appended that makes it unique.
pub(crate) fn unique_name(name: &str, taken: impl Fn(&str) -> bool) -> String {
    let mut unused = name.to_owned();
    let mut count = 1_usize;
    while taken(&unused) {
        count += 1;
        let tail = format!("-{count}");
        unused = format!("{}{tail}", &name[..name.len().min(NAME_MAX - tail.len())]);
    }
    unused
}

/// A string in TOML.
pub(crate) fn quoted(word: impl fmt::Display) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    };
    format!("\"{}\"", word.to_string().chars().map(escape).collect::<String>())
}

/// Strings in TOML, separated by commas, without brackets.
pub(crate) fn quoted_list(words: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let words: Vec<String> = words.into_iter().map(quoted).collect();
    words.join(", ")
}

/// Whether a word is a valid host name.
pub(crate) fn is_host_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphanumeric())
        && is_made_of(word, "-_.")
        && word.parse::<IpAddr>().is_err()
}

/// Whether a word has only letters, digits and these characters.
pub(crate) fn is_made_of(word: &str, more: &str) -> bool {
    word.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c))
}

/// The beginning of a word, for messages.
pub(crate) fn shorten(word: &str) -> String {
    word.chars().take(NAME_MAX * 2).collect()
}

/// Whether a word is in a list of words separated by spaces.
pub(crate) fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}
