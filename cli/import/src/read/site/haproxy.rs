//! Adapts `haproxy.cfg`.

mod obsolete;

use obsolete::{Rewrite, raw_words, rewrite};

use super::{CONFINED, SiteFindings, host_and_ports, replaced};
use crate::model::names::is_in;
use crate::model::note::SourceLocation;
use crate::read::site::Protocol;
use crate::read::text::uncommented;
use crate::read::tree::absolute;

const REQUEST_LOG: &str = "log stdout format raw daemon";
const SECTIONS: &str = "global defaults frontend backend listen peers resolvers userlist mailers cache program ring http-errors fcgi-app log-forward";
/// The word after each of these is a file.
const BEFORE_FILES: &str = "crt crt-list ca-file ca-verify-file crl-file ssl-dh-param-file tls-ticket-keys lua-load -f file lf-file config";

/// For each line: its number, its text, the keyword of its section, and its words without quotes
/// and comment.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str, &str, Vec<&str>)> {
    let mut section = "";
    (1..).zip(text.lines()).map(move |(number, line)| {
        let words: Vec<_> = uncommented(line)
            .split_whitespace()
            .map(|word| word.trim_matches(['"', '\'']))
            .collect();
        section = words.first().copied().filter(|word| is_in(SECTIONS, word)).unwrap_or(section);
        (number, line, section, words)
    })
}

/// The words of each line after line `number`, up to the next section.
fn section_after(text: &str, number: usize) -> Vec<Vec<&str>> {
    let lines = text.lines().skip(number).map(|line| raw_words(uncommented(line)));
    lines.take_while(|words| !words.first().is_some_and(|word| is_in(SECTIONS, word))).collect()
}

/// Whether an address names a Unix socket.
fn is_unix_socket(address: &str) -> bool {
    address.starts_with('/') || address.starts_with("unix@")
}

/// For a line that cannot work on a node, returns its replacement and the reason. An empty
/// replacement removes the line. `None` if the line can stay.
fn replacement(section: &str, words: &[&str]) -> Option<(&'static str, &'static str)> {
    Some(match words {
        [word, ..]
            if section == "global"
                && is_in(
                    "chroot user group uid gid daemon pidfile ulimit-n nbproc cpu-map",
                    word,
                ) =>
        {
            ("", CONFINED)
        }
        ["stats", "socket", at, ..] if is_unix_socket(at) => {
            ("", "no program on a node can use this socket")
        }
        ["log", to, ..]
            if is_unix_socket(to) || to.starts_with("127.") || to.starts_with("localhost") =>
        {
            let is_quiet =
                words.iter().any(|word| is_in("notice warning err crit alert emerg", word));
            (
                if is_quiet { "log stderr format raw daemon notice" } else { REQUEST_LOG },
                "a node has no syslog daemon",
            )
        }
        _ => return None,
    })
}

/// Finds the lines of an `haproxy.cfg` that cannot work on a node. Returns the number of each, and
/// a message with the reason and the remedy.
#[must_use]
pub fn unfit_haproxy_lines(text: &str) -> Vec<(usize, String)> {
    let advice = |(number, _, section, words): (_, _, _, Vec<&str>)| {
        Some((
            number,
            match replacement(section, &words)? {
                ("", why) => format!("{why}: remove `{}`", words[0]),
                (new, why) => format!("{why}: write `{new}`"),
            },
        ))
    };
    lines(text).filter_map(advice).collect()
}

/// Rewrites the `haproxy.cfg` at this old path to work on a node, and adds a frontend for the
/// health check. Records its listeners and servers, and carries over the files that it names.
pub(super) fn adapt(site: &mut SiteFindings<'_>, path: &str) {
    let (start, text) = site.tree.read(path);
    let mut out = String::new();
    let mut servers = Vec::new();
    // The value of a setting in the `global` section.
    let global = |key: &str| {
        lines(&text).find_map(|(_, _, section, words)| {
            (section == "global" && *words.first()? == key).then(|| words.get(1).copied())?
        })
    };
    let bases = ["crt-base", "ca-base"].map(|key| global(key).unwrap_or("/"));
    let mut section_lines = Vec::new();
    let mut has_default_check = false;
    for (number, line, section, words) in lines(&text) {
        if words.first().is_some_and(|word| is_in(SECTIONS, word)) {
            section_lines = section_after(&text, number);
        }
        let has_check =
            || section_lines.iter().any(|words| words.starts_with(&["option", "httpchk"]));
        has_default_check = if section == "defaults" { has_check() } else { has_default_check };
        let place = SourceLocation { line: number, ..start.clone() };
        let change = replacement(section, &words);
        out += &match change {
            Some((new, why)) => replaced(line, new, why),
            None => modernize(site, &place, (section, &section_lines), line),
        };
        out.push('\n');
        match words[..] {
            ["log", ..] if matches!(change, Some((REQUEST_LOG, _))) => {
                site.enable_request_log(&place);
            }
            ["stats", ..] if change.is_some() => site.draft.note_dropped(
                &place,
                "stats socket",
                "no program on a node can use it: for statistics, use `stats enable` in a frontend",
            ),
            ["bind" | "dgram-bind", all, ..]
            | ["peer", _, all]
            | ["frontend" | "listen", _, all, ..] => {
                all.split(',').for_each(|at| add_bind(site, &place, at, words[0] == "dgram-bind"));
            }
            ["server" | "nameserver", _, at, ..] | ["server-template", _, _, at, ..] => {
                servers.push((place.clone(), at));
            }
            ["http-check", "expect", ..] if has_default_check && !has_check() => {
                site.is_incomplete = true;
                let why = "since HAProxy 2.2 it hides the request of `defaults`, and all servers fail: repeat `option httpchk` and `http-check send` before it";
                site.draft.note_lost(&place, "http-check expect", why);
            }
            ["parse-resolv-conf"] => site.resolves = Some(place.clone()),
            ["peers", ..] => {
                site.draft.note_guessed(
                    &place,
                    "peers",
                    "each peer's name must be its node's `name`",
                );
            }
            [word, ..] if is_in("external-check program", word) || words.contains(&"usesrc") => {
                site.draft.note_lost(
                    &place,
                    word,
                    "HAProxy runs without root and without other programs: remove this line",
                );
            }
            _ => {}
        }
        carry_files(site, &place, &words, bases);
    }
    servers.iter().for_each(|(place, at)| site.add_server(place, without_family(at)));
    if global("maxconn").is_none() {
        out += "\nglobal   # kodo: otherwise HAProxy reserves memory for a million files\n    maxconn 20000\n";
    }
    out += &format!(
        "\ndefaults   # kodo: this section and the next one answer the node's health check\n    mode http\n    timeout client 10s\nfrontend kodo-health\n    bind 127.0.0.1:{}\n    http-request return status 200\n",
        site.port
    );
    site.tree.write(path, out);
}

/// Returns the line, rewritten if its syntax is obsolete. An obsolete line without a certain
/// equivalent is marked `REPLACE` and reported. `lines` are the words of each line in its section.
fn modernize(
    site: &mut SiteFindings<'_>,
    place: &SourceLocation,
    (section, lines): (&str, &[Vec<&str>]),
    line: &str,
) -> String {
    let words = raw_words(uncommented(line));
    match rewrite(section, lines, &words) {
        None => line.to_owned(),
        Some(Rewrite::Unknown) => {
            site.is_incomplete = true;
            let directive = words
                [..words.len().min(if is_in("option mode", words[0]) { 2 } else { 1 })]
                .join(" ");
            let why = match words[0].get(..3).unwrap_or_default() {
                "req" | "rsp" | "blo" => {
                    "HAProxy 2.1 removed it: write an `http-request` or `http-response` rule, as `haproxy -c` suggests. Those run in the order of their lines, which the old rules did not"
                }
                _ => {
                    "HAProxy 2.6 or 3.0 does not start with this line: `haproxy -c` names its replacement"
                }
            };
            site.draft.note_lost(place, &directive, why);
            format!("{line}   # kodo: REPLACE this obsolete line")
        }
        Some(Rewrite::To(new)) => {
            site.draft.note(
                place,
                words[0],
                "obsolete syntax was rewritten: the file has the old line in a comment",
            );
            let indent = &line[..line.len() - line.trim_start().len()];
            replaced(line, &new.join(&format!("\n{indent}")), "obsolete syntax")
        }
    }
}

/// Removes a prefix such as `ipv4@` or `unix@` from an address.
fn without_family(address: &str) -> &str {
    address.rsplit('@').next().unwrap_or(address)
}

/// Records a listener at the address `at`. For a Unix socket, makes its directory writable instead.
fn add_bind(site: &mut SiteFindings<'_>, place: &SourceLocation, at: &str, is_udp: bool) {
    if is_unix_socket(at) {
        site.add_socket(without_family(at));
    } else if let (host, Some(ports)) = host_and_ports(without_family(at)) {
        let is_udp = is_udp || at.starts_with("quic") || at.starts_with("udp");
        site.add_listener(place, host, ports, if is_udp { Protocol::Udp } else { Protocol::Tcp });
    }
}

/// Carries over the files that a line names. The last argument has the directories for relative
/// paths: `crt-base` and `ca-base`.
fn carry_files(
    site: &mut SiteFindings<'_>,
    place: &SourceLocation,
    words: &[&str],
    [certificates, authorities]: [&str; 2],
) {
    let certificate = |site: &mut SiteFindings<'_>, name: &str| {
        let path = absolute(certificates, name);
        site.carry_certificate(place, &path);
        // The key may be in a file of its own.
        let _ = site.tree.add(&format!("{path}.key"));
    };
    for (before, word) in words.iter().zip(words.iter().skip(1)) {
        // The file of a converter such as `,map(/PATH)`, without its first slash.
        let map = word
            .split("(/")
            .nth(1)
            .filter(|_| word.contains(",map"))
            .and_then(|rest| rest.split([',', ')']).next());
        match *before {
            "crt" => certificate(site, word),
            "crt-list" => {
                for list in site.carry_over(place, word) {
                    lines(&site.tree.read(&list).1)
                        .filter_map(|(_, _, _, entry)| entry.first().copied())
                        .for_each(|path| certificate(site, path));
                }
            }
            "ca-file" | "ca-verify-file" | "crl-file" => {
                _ = site.carry_over(place, &absolute(authorities, word));
            }
            // A standard error page that is not found comes from Debian's package.
            _ if glob::Pattern::new("/etc/haproxy/errors/[45]0[0-8].http")
                .is_ok_and(|pattern| pattern.matches(word)) =>
            {
                site.keep
                    .extend(site.tree.add(word).err().map(|_| "/etc/haproxy/errors".to_owned()));
            }
            _ if word.starts_with('/')
                && (is_in(BEFORE_FILES, before) || words.contains(&"errorfile")) =>
            {
                _ = site.carry_over(place, word);
            }
            _ if let Some(map) = map => _ = site.carry_over(place, &format!("/{map}")),
            _ => {}
        }
    }
}
