//! Translates the paths and lines in a program's message to those of the user's files.

use std::sync::LazyLock;

use kodo_config::cluster::Service;
use kodo_generators::haproxy;
use regex_lite::Regex;

use crate::archive::Tree;
use crate::plan::Plan;

/// Lines of a message, and places, that are shown.
const MAX_SHOWN: usize = 12;
/// Lines with these words are not about the failure.
const NOISE_MARKERS: [&str; 4] = ["[NOTICE]", "[WARNING]", "[warn]", "warning:"];

/// The lines of an output that concern the failure.
fn error_lines(output: &str) -> impl Iterator<Item = &str> {
    // Some warnings are fatal, and then there is no other line.
    let is_error = |line: &str| !NOISE_MARKERS.iter().any(|words| line.contains(words));
    let has_error = output.lines().any(is_error);
    output.lines().filter(move |line| !line.trim().is_empty() && (!has_error || is_error(line)))
}

/// Formats the error lines of a program's output as an indented block. They may quote the user's
/// files, so control characters are removed.
pub(super) fn indented(output: &str) -> String {
    let shown = |line: &str| format!("    {}\n", line.replace(char::is_control, " ").trim_end());
    error_lines(output).take(MAX_SHOWN).map(shown).collect()
}

/// The paths that a program's error lines mention, each with its line number, counted from 1.
pub(super) fn mentioned_lines(output: &str) -> impl Iterator<Item = (&str, usize)> {
    static PLACE: LazyLock<Regex> = LazyLock::new(|| {
        let path = r#"/[^\s:\[\]"']+"#;
        Regex::new(&format!(r"({path}):(\d+)|line (\d+) of ({path})")).expect("a valid expression")
    });
    error_lines(output).flat_map(|line| PLACE.captures_iter(line)).filter_map(|found| {
        let path = found.get(1).or(found.get(4))?;
        let line = found.get(2).or(found.get(3))?;
        Some((path.as_str(), line.as_str().parse().ok().filter(|line| *line > 0)?))
    })
}

/// Formats line number `line` of `text` as `--> file:line: content`.
fn quote_line(file: &str, line: usize, text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let text = text.lines().nth(line - 1).unwrap_or_default().replace(char::is_control, " ");
    format!("  --> {file}:{line}: {:.160}\n", text.trim())
}

/// Quotes the lines that a program's output refers to. Paths in the service's root are translated
/// back to the user's files.
pub(super) fn quote_service_files(plan: &Plan, root: &Tree, output: &str) -> String {
    let mut places: Vec<String> = Vec::new();
    for (path, line) in mentioned_lines(output) {
        let Some(((_, entry), text)) = root.find(path).zip(root.content(path)) else { continue };
        let own = plan.path.with_file_name("").join(&entry.origin);
        let file = if own.is_file() {
            own.display().to_string()
        } else {
            format!("{path} of {}", entry.origin)
        };
        let place = quote_line(&file, line, text);
        if !places.contains(&place) && places.len() < MAX_SHOWN {
            places.push(place);
        }
    }
    places.concat()
}

/// Quotes a line of the cluster file. Without a line number, it only names the file.
pub(super) fn quote_cluster_file(plan: &Plan, line: Option<usize>) -> String {
    let file = plan.path.display().to_string();
    match line.filter(|line| *line > 0) {
        Some(line) => quote_line(&file, line, plan.text()),
        None => format!("  --> {file}\n"),
    }
}

/// Quotes the line of the cluster file at which the `[[array]]` table at `position` begins.
pub(super) fn quote_table(plan: &Plan, array: &str, position: usize) -> String {
    let text = String::from_utf8_lossy(plan.text());
    quote_cluster_file(plan, kodo_config::text::line_of_table(&text, array, position))
}

/// Quotes the `[[proxy]]` table from which the refused line was generated, or else the service's
/// first such table.
pub(super) fn quote_proxy_table(
    plan: &Plan,
    service: &Service,
    root: &Tree,
    output: &str,
) -> String {
    let position = |name: &str| plan.source.proxies.iter().position(|proxy| proxy.name == name);
    let refused = mentioned_lines(output).find_map(|(path, line)| {
        position(haproxy::proxy_of_line(&String::from_utf8_lossy(root.content(path)?), line)?)
    });
    let first = plan.source.proxies_of(service).find_map(|proxy| position(&proxy.name));
    quote_table(plan, "proxy", refused.or(first).unwrap_or(0))
}
