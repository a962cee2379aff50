//! The conditions that select one of Pound's services.

use super::headers::{inline_table, is_confidential, is_header_name};
use super::language::Directive;
use super::{Refusal, refuse};
use crate::model::names::{is_in, quoted, quoted_list};
use crate::model::pattern::{escaped, plain_text};
use crate::model::section::TomlKeys;

/// Options of a condition that need no more than a regular expression.
const OPTIONS: &str = "-re -exact -beg -contain -case -icase -posix -pcre -perl";

#[derive(Debug, Default)]
pub(super) struct Conditions {
    /// `IgnoreCase`, for paths.
    pub(super) ignore_case: bool,
    hosts: Vec<String>,
    /// `path` and `path_regex`.
    paths: TomlKeys,
    headers: Vec<(String, String)>,
}

impl Conditions {
    /// Adds one condition. Fails if a route cannot express it.
    pub(super) fn read(&mut self, line: &Directive) -> Result<(), Refusal> {
        if line.options.iter().any(|option| !is_in(OPTIONS, option)) {
            return refuse(line, "this option of a condition is not supported");
        }
        match line.name.as_str() {
            "host" if is_whole_host(line) && self.hosts.is_empty() => {
                self.hosts.push(line.value().to_owned());
            }
            "host" => self.add_header(line, "Host", regex(line, "-exact"))?,
            "match" if line.value().eq_ignore_ascii_case("or") && line.inner.len() > 1 => {
                if !self.hosts.is_empty() || !line.inner.iter().all(is_whole_host) {
                    return refuse(line, "only whole host names can be alternatives");
                }
                self.hosts.extend(line.inner.iter().map(|host| host.value().to_owned()));
            }
            "match" => line.inner.iter().try_for_each(|inner| self.read(inner))?,
            "url" | "path" => self.add_path(line)?,
            "headrequire" | "header" => {
                let whole = regex(line, "-re");
                let parts = whole.trim_start_matches(".*").trim_start_matches('^').split_once(':');
                let Some((name, value)) = parts.filter(|(name, _)| is_header_name(name)) else {
                    return refuse(line, "the expression must begin with a header's name and `:`");
                };
                self.add_header(line, name, value_regex(value))?;
            }
            _ => return refuse(line, "a route has no such condition or action"),
        }
        Ok(())
    }

    /// Adds a `URL` or `Path` condition: as `path` if it is a plain prefix, else as `path_regex`.
    fn add_path(&mut self, line: &Directive) -> Result<(), Refusal> {
        let regex = regex(line, "-re");
        if line.name == "url"
            && (regex.contains("\\?") || regex.contains("[?]") || has_query(&regex))
        {
            return refuse(line, "a route matches the path, not the query");
        }
        let has = |option: &str| line.options.iter().any(|known| known == option);
        let ignores_case = has("-icase") || self.ignore_case && !has("-case");
        let beginning = regex
            .strip_prefix("^/")
            .filter(|_| !ignores_case)
            .and_then(|rest| (!rest.starts_with(".*")).then(|| plain_text(&format!("/{rest}")))?);
        let (key, value) = match beginning {
            _ if is_in(".* ^.* ^.*$ /.* ^/.*", &regex) => return Ok(()),
            Some(path) => ("path", path),
            None if ignores_case => ("path_regex", format!("(?i){regex}")),
            None => ("path_regex", regex),
        };
        if self.paths.iter().any(|(known, _)| *known == key) {
            return refuse(line, "a route has one expression for the path: combine them");
        }
        self.paths.push((key, quoted(value)));
        Ok(())
    }

    /// Adds the condition that a header matches `regex`.
    fn add_header(&mut self, line: &Directive, name: &str, regex: String) -> Result<(), Refusal> {
        if is_confidential(name) {
            return refuse(line, "the expected value may be a secret: write this route by hand");
        } else if self.headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name)) {
            return refuse(line, "a route has one expression for each header: combine them");
        }
        self.headers.push((name.to_owned(), regex));
        Ok(())
    }

    pub(super) fn keys(self) -> TomlKeys {
        let host = match &self.hosts[..] {
            [] => None,
            [host] => Some(("host", quoted(host))),
            hosts => Some(("host", format!("[{}]", quoted_list(hosts)))),
        };
        let headers = inline_table(&self.headers).map(|table| ("header_regex", table));
        host.into_iter().chain(self.paths).chain(headers).collect()
    }
}

/// Whether a directive is a `Host` that compares the whole name.
fn is_whole_host(line: &Directive) -> bool {
    line.name == "host" && line.options.iter().all(|option| is_in("-exact -icase", option))
}

/// Whether an expression seems to be about a parameter: it has `=`, other than in a lookahead.
fn has_query(regex: &str) -> bool {
    regex.replace("(?=", "").contains('=')
}

/// A condition's value as a regular expression. `usual` is its kind of comparison without options.
fn regex(line: &Directive, usual: &str) -> String {
    let mut kinds = line.options.iter().filter(|option| !option.ends_with("case"));
    let text = escaped(line.value());
    match kinds.next_back().map_or(usual, String::as_str) {
        "-exact" => format!("^{text}$"),
        "-beg" => format!("^{text}"),
        "-contain" => text,
        _ => line.value().to_owned(),
    }
}

/// Pound searches a header's whole line, a route only its value. Converts the part after the colon.
fn value_regex(after: &str) -> String {
    let spaces = ["[[:space:]]", "[[:blank:]]", "[ \\t]", "[\\t ]", "\\s", " "];
    let mut rest = after;
    while let Some(shorter) = spaces.iter().find_map(|space| rest.strip_prefix(space)) {
        rest = shorter.trim_start_matches(['*', '+', '?']);
    }
    let rest = rest.strip_suffix(".*").filter(|rest| !rest.ends_with('\\')).unwrap_or(rest);
    match rest.strip_prefix(".*") {
        Some("") => "^".to_owned(),
        Some(anywhere) => anywhere.trim_start_matches('?').to_owned(),
        None => format!("^{rest}"),
    }
}
