//! Adapts `nginx.conf` and its includes.

use std::ops::Range;

use super::tree::absolute;
use super::{CONFINED, Site, host_and_port, replaced};
use crate::agents::is_in;
use crate::draft::Place;

/// Directives that end with one of these name a file.
const FILES: [&str; 8] = [
    "_certificate",
    "_certificate_key",
    "_dhparam",
    "_crl",
    "_user_file",
    "_ticket_key",
    "_password_file",
    "_stapling_file",
];
/// Includes that Debian's package has.
const PACKAGED: &str = "mime.types fastcgi.conf fastcgi_params proxy_params scgi_params uwsgi_params koi-utf koi-win win-utf snippets/fastcgi-php.conf";
/// Limit of nested includes.
const DEPTH: usize = 16;

/// A directive, the head of a block, or its end.
struct Statement {
    words: Vec<String>,
    end: char,
    span: Range<usize>,
    line: usize,
}

fn statements(text: &str) -> Vec<Statement> {
    let (mut all, mut words, mut word, mut quote) = (Vec::new(), Vec::new(), None::<String>, None);
    let (mut chars, mut start, mut line) = (text.char_indices().peekable(), None, 1);
    while let Some((at, c)) = chars.next() {
        line += usize::from(c == '\n');
        match c {
            '\\' => word.get_or_insert_default().extend(chars.next().map(|it| it.1)),
            _ if quote == Some(c) => quote = None,
            _ if quote.is_some() => word.get_or_insert_default().push(c),
            '#' if word.is_none() => while chars.next_if(|it| it.1 != '\n').is_some() {},
            '"' | '\'' if word.is_none() => (quote, word) = (Some(c), Some(String::new())),
            // `${name}` is a variable.
            '{' | '}' if word.as_ref().is_some_and(|it| c == '}' || it.ends_with('$')) => {
                word.get_or_insert_default().push(c);
            }
            ';' | '{' | '}' => {
                words.extend(word.take());
                let (from, line) = start.take().unwrap_or((at, line));
                all.push(Statement {
                    words: std::mem::take(&mut words),
                    end: c,
                    span: from..at + 1,
                    line,
                });
            }
            _ if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
        start = start.or(word.as_ref().map(|_| (at, line)));
    }
    all
}

/// What all files have together.
#[derive(Default)]
struct Seen {
    /// The open blocks.
    blocks: Vec<String>,
    has_http: bool,
    has_access_log: bool,
    has_stream: bool,
    upstreams: Vec<String>,
    servers: Vec<(Place, String)>,
}

pub(super) fn adapt(site: &mut Site<'_>, path: &str) {
    let mut seen = Seen::default();
    file(site, &mut seen, path, 0);
    for (place, server) in seen.servers.iter().filter(|it| !seen.upstreams.contains(&it.1)) {
        site.server(place, server);
    }
    let mut text = format!("daemon off; pid /run/nginx/nginx.pid;   # kodo: {CONFINED}\n");
    if seen.has_stream && !site.packages.contains("libnginx-mod-stream") {
        text += &(module(site, "ngx_stream_module.so") + "   # kodo: Debian has it as a module\n");
    }
    text += &site.tree.read(path).1;
    if !seen.has_http {
        text += &format!("\nhttp {{\n{}}}\n", end_of_http(site, &seen));
    }
    site.writable.insert("/var/lib/nginx".to_owned());
    site.tree.write(path, text);
}

fn end_of_http(site: &Site<'_>, seen: &Seen) -> String {
    let log = if seen.has_access_log {
        ""
    } else {
        "    access_log off;   # kodo: a node has no log files\n"
    };
    format!(
        "{log}    server {{ listen 127.0.0.1:{}; access_log off; return 200; }}   # kodo: for the node's health check\n",
        site.port
    )
}

/// Adds Debian's package of a module. Returns the directive that loads it.
fn module(site: &mut Site<'_>, path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let stem = name.trim_start_matches("ngx_").trim_end_matches("_module.so").replace('_', "-");
    site.packages.insert(format!("libnginx-mod-{stem}"));
    site.keep.insert(format!("/usr/lib/nginx/modules/{name}"));
    format!("load_module /usr/lib/nginx/modules/{name};")
}

fn file(site: &mut Site<'_>, seen: &mut Seen, path: &str, depth: usize) {
    let ((start, text), mut out, mut done) = (site.tree.read(path), String::new(), 0);
    for Statement { words, end, span, line } in statements(&text) {
        let (place, words) =
            (Place { line, ..start.clone() }, Vec::from_iter(words.iter().map(String::as_str)));
        let mut new = text[span.clone()].to_owned();
        match (end, &words[..]) {
            ('{', [name, rest @ ..]) => {
                seen.has_stream |= *name == "stream";
                seen.upstreams.extend(
                    rest.first().filter(|_| *name == "upstream").map(|it| (*it).to_owned()),
                );
                seen.blocks.push((*name).to_owned());
            }
            ('}', _) => {
                if seen.blocks.pop().as_deref() == Some("http") {
                    seen.has_http = true;
                    new.insert_str(0, &end_of_http(site, seen));
                }
            }
            (_, ["include", pattern]) if depth < DEPTH => {
                for part in include(site, &place, pattern) {
                    file(site, seen, &part, depth + 1);
                }
            }
            // These blocks hold data, not directives.
            _ if seen.blocks.last().is_some_and(|it| is_in("map geo types split_clients", it)) => {}
            _ => {
                if let Some((instead, why)) = directive(site, seen, &place, &words) {
                    new = replaced(&new.replace('\n', " "), &instead, why)
                        + if text[span.end..].starts_with('\n') { "" } else { "\n" };
                }
            }
        }
        out.extend([&text[done..span.start], &new]);
        done = span.end;
    }
    site.tree.write(path, out + &text[done..]);
}

fn include(site: &mut Site<'_>, place: &Place, pattern: &str) -> Vec<String> {
    let pattern = absolute("/etc/nginx", pattern);
    if pattern.contains("/modules") && pattern.contains('*') {
        site.draft.guessed(place, &pattern, "only the module for `stream` is added: for another one, write its `load_module` line and import again");
        return Vec::new();
    }
    if !is_in(PACKAGED, pattern.trim_start_matches("/etc/nginx/")) {
        return site.refer(place, &pattern);
    }
    site.tree.add(&pattern).unwrap_or_else(|_| {
        site.keep
            .extend(pattern.contains("snippets").then(|| "/etc/nginx/fastcgi.conf".to_owned()));
        site.keep.insert(pattern);
        Vec::new()
    })
}

/// Reads a directive. Returns what takes its place, and why, if it cannot work on a node.
fn directive(
    site: &mut Site<'_>,
    seen: &mut Seen,
    place: &Place,
    words: &[&str],
) -> Option<(String, &'static str)> {
    let [name, value, rest @ ..] = words else { return None };
    let is_remote = value.starts_with("syslog:")
        && !["=unix:", "=127.", "=localhost"].iter().any(|it| value.contains(it));
    seen.has_access_log |= *name == "access_log" && is_remote && seen.blocks == ["http"];
    match *name {
        "user" | "daemon" | "pid" | "working_directory" | "worker_priority" => {
            return Some((String::new(), CONFINED));
        }
        "error_log" if !is_remote && *value != "stderr" => {
            return Some((
                format!("error_log stderr {};", rest.first().unwrap_or(&"error")),
                "this goes to `kodo log`",
            ));
        }
        "access_log" if !is_remote && *value != "off" => {
            site.lose_log(place);
            return Some((String::new(), "a node has no log files"));
        }
        "load_module" => return Some((module(site, value), "Debian's path")),
        "listen" => {
            let (host, port) = host_and_port(value);
            site.listen(host, port.unwrap_or(80));
        }
        "server" | "proxy_pass" | "fastcgi_pass" | "uwsgi_pass" | "scgi_pass" | "grpc_pass" => {
            let address = value.rsplit("://").next().unwrap_or(value);
            let host = address.split(['/', '$']).next().filter(|it| *it != "unix:");
            seen.servers.push((place.clone(), host.unwrap_or(address).to_owned()));
        }
        "root" | "alias" => _ = site.refer(place, &absolute("/usr/share/nginx", value)),
        _ if name.ends_with("_cache_path") || name.ends_with("_temp_path") => {
            site.draft.note(place, name, "this directory is in memory, and empty at each start");
            site.writable.insert(absolute("/usr/share/nginx", value));
        }
        _ if FILES.iter().any(|it| name.ends_with(it)) => _ = site.refer(place, value),
        _ => {}
    }
    None
}
