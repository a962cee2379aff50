//! Adapts `nginx.conf` and its includes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{CONFINED, SiteFindings, host_and_ports, replaced};
use crate::model::names::is_in;
use crate::model::note::SourceLocation;
use crate::read::File;
use crate::read::site::Protocol;
use crate::read::tree::absolute;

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
const DIRECTIVES: &str = include_str!("nginx-directives.txt");
/// The modules that pass requests on. Each buffers bodies in files unless it is told not to.
const UPSTREAMS: [&str; 4] = ["proxy", "fastcgi", "uwsgi", "scgi"];
/// Where site files are put that came without an `nginx.conf`.
const SITES: &str = "/etc/nginx/sites-enabled";
const LITTLE_ROOM: &str = "this directory is in memory, holds 16 MB, and is empty at each start";
/// Limit of nested includes.
const DEPTH: usize = 16;

/// A directive, the head of a block, or its end.
struct Statement {
    words: Vec<String>,
    end: char,
    span: Range<usize>,
    line: usize,
}

/// Splits a configuration into statements, in one flat list. Comments and quotes are removed.
fn statements(text: &str) -> Vec<Statement> {
    let mut all = Vec::new();
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut chars = text.char_indices().peekable();
    let mut start = None;
    let mut line = 1;
    while let Some((at, c)) = chars.next() {
        line += usize::from(c == '\n');
        match c {
            '\\' => word.get_or_insert_default().extend(chars.next().map(|(_, next)| next)),
            _ if quote == Some(c) => quote = None,
            _ if quote.is_some() => word.get_or_insert_default().push(c),
            '#' if word.is_none() => while chars.next_if(|(_, next)| *next != '\n').is_some() {},
            '"' | '\'' if word.is_none() => {
                quote = Some(c);
                word = Some(String::new());
            }
            // `${name}` is a variable.
            '{' | '}' if word.as_ref().is_some_and(|begun| c == '}' || begun.ends_with('$')) => {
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

/// Each statement, preceded by its depth: the number of blocks around it.
fn outline(text: &str) -> impl Iterator<Item = (usize, Statement)> {
    let mut depth = 0_usize;
    statements(text).into_iter().map(move |statement| {
        let outer = depth;
        depth = (depth + usize::from(statement.end == '{'))
            .saturating_sub((statement.end == '}').into());
        (outer, statement)
    })
}

/// Whether the text has a statement `name` at this depth that ends with `end`: `;` for a directive,
/// `{` for a block.
fn has(text: &str, depth: usize, name: &str, end: char) -> bool {
    outline(text).any(|(found_depth, statement)| {
        found_depth == depth
            && statement.end == end
            && statement.words.first().is_some_and(|word| word == name)
    })
}

/// Whether the text is a main `nginx.conf`, which has an `events` block, and not an included part.
pub(super) fn is_main_file(text: &str) -> bool {
    has(text, 0, "events", '{')
}

/// Whether this is a file of `sites-enabled` or `conf.d`.
pub(super) fn is_site(text: &str) -> bool {
    let has_server = has(text, 1, "listen", ';')
        || has(text, 1, "server_name", ';')
        || has(text, 1, "location", '{');
    (has(text, 0, "server", '{') && has_server)
        || (has(text, 0, "upstream", '{') && has(text, 1, "server", ';'))
}

/// Assigns each site file a path in `sites-enabled`. A file with the same path or content as an
/// earlier one is left out.
fn site_paths<'a>(files: &[File<'a>]) -> Vec<(String, File<'a>)> {
    let mut paths: Vec<(String, File<'a>)> = Vec::new();
    for &(given_path, text) in files {
        let name = given_path.rsplit('/').next().unwrap_or(given_path);
        let path =
            format!("{SITES}/{}", name.replace(|c: char| !c.is_alphanumeric() && c != '.', "-"));
        if paths.iter().all(|(known, (_, known_text))| *known != path && *known_text != text) {
            paths.push((path, (given_path, text)));
        }
    }
    paths
}

/// Generates an `nginx.conf` that includes these site files, for use if none was given.
pub(super) fn default_main_file(files: &[File<'_>]) -> String {
    let includes =
        site_paths(files).into_iter().map(|(path, _)| ["    include ", &path, ";\n"].concat());
    format!(
        "# kodo: written for the site files, which came without nginx.conf\nworker_processes auto;\nevents {{\n    worker_connections 4096;\n}}\n\
         http {{\n    include /etc/nginx/mime.types;\n    default_type application/octet-stream;\n    sendfile on;\n{}}}\n",
        includes.collect::<String>()
    )
}

/// Puts site files at the paths that [`default_main_file`] includes, and reports that the settings
/// around them are guessed.
pub(super) fn add_sites(site: &mut SiteFindings<'_>, files: &[File<'_>]) {
    for (path, file) in site_paths(files) {
        let why = "nginx.conf was not given, so its settings are nginx's defaults: pass it too";
        site.draft.note_guessed(
            &SourceLocation::new(file.0, 1),
            "the settings around this site",
            why,
        );
        site.tree.place(path, file);
    }
}

/// The directory against which Debian's nginx resolves relative paths.
const PREFIX: &str = "/usr/share/nginx/";

/// What all files have together.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent findings")]
struct Findings {
    /// The open blocks.
    blocks: Vec<String>,
    has_http: bool,
    /// The latest `server` block has a `listen`.
    has_listen: bool,
    has_root: bool,
    has_access_log: bool,
    has_stream: bool,
    takes_large_bodies: bool,
    upstreams: Vec<String>,
    servers: Vec<(SourceLocation, String)>,
    /// The directives that stand directly in `http`.
    in_http: BTreeSet<String>,
    /// The first place at which each module passes requests on.
    passes: BTreeMap<&'static str, SourceLocation>,
    /// Whether a module is loaded whose directives are not known.
    has_other_module: bool,
    unknown: Vec<(SourceLocation, String)>,
    /// A location that answers the challenges of an ACME client.
    challenge: Option<SourceLocation>,
}

/// Rewrites the `nginx.conf` at this old path and its includes to work on a node. Records their
/// listeners and servers, and reports the directives that Debian's nginx does not know.
pub(super) fn adapt(site: &mut SiteFindings<'_>, path: &str) {
    let mut findings = Findings::default();
    site.tree.set_prefix(PREFIX);
    adapt_file(site, &mut findings, path, 0);
    if !findings.has_root {
        // Copy the default document root if it exists. A pure proxy does not need it.
        _ = site.tree.add(&absolute(PREFIX, "html"));
    }
    // No listener is known, so the `server` blocks must be in missing files. Assume port 80.
    if site.addresses.is_empty() && site.sockets.is_empty() && findings.has_http {
        site.add_listener(&site.tree.read(path).0, "", (80, 80), Protocol::Tcp);
    }
    // The name of an `upstream` block is not a host.
    for (place, server) in
        findings.servers.iter().filter(|(_, name)| !findings.upstreams.contains(name))
    {
        site.add_server(place, server);
    }
    for (place, name) in &findings.unknown {
        site.is_incomplete |= !findings.has_other_module;
        if findings.has_other_module {
            site.draft.note_guessed(
                place,
                name,
                "this directive is taken for one of a module that `load_module` names",
            );
        } else {
            site.draft.note_lost(place, name, "Debian's nginx does not start with this directive: remove it, or write the `load_module` line of a module that Debian packages, and import again");
        }
    }
    if let Some(place) = &findings.challenge {
        site.note_lost_renewal(place, "/.well-known/acme-challenge");
    }
    report_buffers(site, &findings);
    let mut text = format!("daemon off; pid /run/nginx/nginx.pid;   # kodo: {CONFINED}\n");
    if findings.has_stream && !site.packages.contains("libnginx-mod-stream") {
        text += &add_module(site, "ngx_stream_module.so");
        text += "   # kodo: Debian has it as a module\n";
    }
    text += &site.tree.read(path).1;
    if !findings.has_http {
        text += &format!("\nhttp {{\n{}}}\n", end_of_http(site, &findings));
    }
    site.writable.insert("/var/lib/nginx".to_owned());
    site.tree.write(path, text);
}

/// Reports, for each module that passes requests on, the effects of having no disk to buffer
/// bodies.
fn report_buffers(site: &mut SiteFindings<'_>, findings: &Findings) {
    for (module, place) in &findings.passes {
        let why = "bodies pass through instead of waiting in files, because a node has no disk for them: a slow client keeps its server busy";
        site.draft.note(place, &format!("{module}_pass"), why);
        // These protocols tell the server a body's length first, which nginx knows only after the
        // last chunk.
        if *module != "proxy" && findings.takes_large_bodies {
            let why = format!(
                "uploads wait in files, and a node has 16 MB for those of all clients. If no client sends chunked bodies, write `{module}_request_buffering off`"
            );
            site.draft.note_lost(place, "large uploads", &why);
        }
    }
}

/// The lines to add at the end of the `http` block: settings that avoid log and buffer files, and a
/// server for the health check.
fn end_of_http(site: &SiteFindings<'_>, findings: &Findings) -> String {
    let log = if findings.has_access_log {
        ""
    } else {
        "    access_log off;   # kodo: a node has no log files\n"
    };
    let answers = findings.passes.keys().map(|module| format!("{module}_max_temp_file_size 0"));
    // HTTP/1.0 has no chunks, so nginx would buffer a body of unknown length.
    let requests = ["proxy_request_buffering off", "proxy_http_version 1.1"].map(str::to_owned);
    let settings =
        answers.chain(requests.into_iter().filter(|_| findings.passes.contains_key("proxy")));
    let settings = settings.filter(|setting| {
        setting.split(' ').next().is_some_and(|name| !findings.in_http.contains(name))
    });
    let buffers: String = settings
        .map(|setting| ["    ", &setting, ";   # kodo: a node has no disk for bodies\n"].concat())
        .collect();
    format!(
        "{log}{buffers}    server {{ listen 127.0.0.1:{}; access_log off; return 200; }}   # kodo: for the node's health check\n",
        site.port
    )
}

/// Adds Debian's package of a module. Returns the directive that loads it.
fn add_module(site: &mut SiteFindings<'_>, path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let stem = name.trim_start_matches("ngx_").trim_end_matches("_module.so").replace('_', "-");
    site.packages.insert(format!("libnginx-mod-{stem}"));
    site.keep.insert(format!("/usr/lib/nginx/modules/{name}"));
    format!("load_module /usr/lib/nginx/modules/{name};")
}

/// Rewrites one file and, recursively, the files that it includes. Collects its results in
/// `findings`. `depth` counts the nested includes.
fn adapt_file(site: &mut SiteFindings<'_>, findings: &mut Findings, path: &str, depth: usize) {
    let (start, text) = site.tree.read(path);
    let mut out = String::new();
    let mut done = 0;
    let all = statements(&text);
    let count = |end| all.iter().filter(|statement| statement.end == end).count();
    if count('{') != count('}') {
        site.is_incomplete = true;
        let end = SourceLocation { line: text.lines().count(), ..start.clone() };
        site.draft.note_lost(
            &end,
            "the end of this file",
            "its braces do not match, so nginx does not start: pass the whole file",
        );
    }
    let secure = with_ssl_on(&all);
    for (position, Statement { words, end, span, line }) in all.into_iter().enumerate() {
        let place = SourceLocation { line, ..start.clone() };
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let mut new = text[span.clone()].to_owned();
        let is_data = findings
            .blocks
            .last()
            .is_some_and(|block| is_in("map geo types split_clients charset_map", block));
        if let Some(name) = words.first().filter(|_| !is_data) {
            let is_known = |known: &str| known == *name;
            let is_code = findings.blocks.iter().any(|block| block.ends_with("_block"));
            if !is_code
                && *name != "ssl"
                && !DIRECTIVES.lines().skip(1).flat_map(str::split_whitespace).any(is_known)
            {
                findings.unknown.push((place.clone(), crate::model::names::shorten(name)));
            }
            findings.in_http.extend((findings.blocks == ["http"]).then(|| (*name).to_owned()));
        }
        match (end, &words[..]) {
            ('{', [name, rest @ ..]) => {
                findings.has_stream |= *name == "stream";
                findings.has_listen &= *name != "server";
                if rest.iter().any(|word| word.contains("acme-challenge")) {
                    findings.challenge.get_or_insert_with(|| place.clone());
                }
                findings.upstreams.extend(
                    rest.first().filter(|_| *name == "upstream").map(|rest| (*rest).to_owned()),
                );
                findings.blocks.push((*name).to_owned());
            }
            ('}', _) => {
                if findings.blocks == ["http", "server"] && !findings.has_listen {
                    site.add_listener(&place, "", (80, 80), Protocol::Tcp);
                }
                if findings.blocks.pop().as_deref() == Some("http") {
                    findings.has_http = true;
                    new.insert_str(0, &end_of_http(site, findings));
                }
            }
            (_, ["include", pattern]) if depth < DEPTH => {
                for part in carry_includes(site, &place, pattern) {
                    adapt_file(site, findings, &part, depth + 1);
                }
            }
            // These blocks hold data, not directives.
            _ if is_data => {}
            _ => {
                let change = adapt_directive(site, findings, &place, &words);
                if let Some((instead, why)) =
                    change.or_else(|| modernize(site, &place, &words, secure.contains(&position)))
                {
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

/// The positions in `all` of the directives whose own block has `ssl on`.
fn with_ssl_on(all: &[Statement]) -> BTreeSet<usize> {
    let mut open = Vec::<Vec<usize>>::new();
    let mut secure = BTreeSet::new();
    for (position, statement) in all.iter().enumerate() {
        match statement.end {
            '{' => open.push(Vec::new()),
            '}' => secure.extend(
                open.pop()
                    .filter(|block| block.iter().any(|at| all[*at].words == ["ssl", "on"]))
                    .into_iter()
                    .flatten(),
            ),
            _ => open.last_mut().into_iter().for_each(|block| block.push(position)),
        }
    }
    secure
}

/// For a directive with obsolete syntax, returns its replacement and the reason; `None` if it stays
/// as it is. `is_secure` means that its block has `ssl on`.
fn modernize(
    site: &mut SiteFindings<'_>,
    place: &SourceLocation,
    words: &[&str],
    is_secure: bool,
) -> Option<(String, &'static str)> {
    let new = match words {
        ["ssl", "on"] if !is_secure => {
            site.is_incomplete = true;
            site.draft.note_lost(
                place,
                "ssl on",
                "nginx 1.25 removed it: write `ssl` in the `listen` lines instead",
            );
            return None;
        }
        ["ssl", _] => String::new(),
        ["listen", ..] if words.contains(&"spdy") || (is_secure && !words.contains(&"ssl")) => {
            let mut new: Vec<_> = words.iter().copied().filter(|word| *word != "spdy").collect();
            new.extend((is_secure && !words.contains(&"ssl")).then_some("ssl"));
            new.join(" ") + ";"
        }
        _ => return None,
    };
    site.draft.note(
        place,
        words[0],
        "obsolete syntax was rewritten: the file has the old line in a comment",
    );
    Some((new, "obsolete syntax"))
}

/// Carries over the files that an `include` names, and returns the old paths of those that are new.
/// A standard file that is not found comes from Debian's package.
fn carry_includes(
    site: &mut SiteFindings<'_>,
    place: &SourceLocation,
    pattern: &str,
) -> Vec<String> {
    let pattern = absolute("/etc/nginx", pattern);
    if pattern.contains("/modules") && pattern.contains('*') {
        site.draft.note_guessed(place, &pattern, "only the module for `stream` is added: for another one, write its `load_module` line and import again");
        return Vec::new();
    }
    if !is_in(PACKAGED, pattern.trim_start_matches("/etc/nginx/")) {
        return site.carry_over(place, &pattern);
    }
    site.tree.add(&pattern).unwrap_or_else(|_| {
        site.keep
            .extend(pattern.contains("snippets").then(|| "/etc/nginx/fastcgi.conf".to_owned()));
        site.keep.insert(pattern);
        Vec::new()
    })
}

/// Whether a directive makes nginx write whole bodies to files.
fn needs_disk(name: &str, value: &str) -> bool {
    match name.split_once('_').filter(|(module, _)| UPSTREAMS.contains(module)) {
        Some((_, "request_buffering" | "store")) => value != "off",
        Some((_, "max_temp_file_size")) => value != "0",
        Some((_, "http_version")) => value == "1.0",
        _ => is_in("client_body_in_file_only dav_methods mirror", name) && value != "off",
    }
}

/// Records what a directive needs, such as listeners, servers and files. If it cannot work on a
/// node, returns its replacement and the reason. An empty replacement removes it.
fn adapt_directive(
    site: &mut SiteFindings<'_>,
    findings: &mut Findings,
    place: &SourceLocation,
    words: &[&str],
) -> Option<(String, &'static str)> {
    let [name, value, rest @ ..] = words else { return None };
    let is_remote = value.starts_with("syslog:")
        && !["=unix:", "=127.", "=localhost"].iter().any(|local| value.contains(local));
    findings.has_listen |= *name == "listen";
    findings.has_root |= *name == "root";
    findings.has_access_log |=
        *name == "access_log" && *value != "off" && findings.blocks == ["http"];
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
            site.enable_request_log(place);
            // Drop the buffering options: buffered output of several workers would interleave in
            // the pipe.
            let kept = rest.iter().filter(|word| {
                !["buffer=", "flush=", "gzip"].iter().any(|key| word.starts_with(key))
            });
            let kept: String = kept.flat_map(|word| [" ", word]).collect();
            return Some((
                format!("access_log /dev/stdout{kept};"),
                "this goes to the syslog servers",
            ));
        }
        "load_module" => {
            findings.has_other_module |= !value.ends_with("ngx_stream_module.so");
            return Some((add_module(site, value), "Debian's path"));
        }
        "listen" if let Some(path) = value.strip_prefix("unix:") => site.add_socket(path),
        "listen" => {
            let (host, ports) = host_and_ports(value);
            site.add_listener(
                place,
                host,
                ports.unwrap_or((80, 80)),
                if rest.contains(&"udp") || rest.contains(&"quic") {
                    Protocol::Udp
                } else {
                    Protocol::Tcp
                },
            );
        }
        "client_max_body_size" => findings.takes_large_bodies = true,
        _ if name.ends_with("_bind") && rest.contains(&"transparent") => {
            site.is_incomplete = true;
            site.draft.note_lost(
                place,
                name,
                "nginx runs without root, and cannot use its clients' addresses: remove this line",
            );
        }
        "ssl_certificate" => site.carry_certificate(place, value),
        _ if needs_disk(name, value) => {
            site.draft.note_lost(place, &format!("{name} {value}"), "it keeps bodies in files, and a node has 16 MB for those of all clients: larger ones fail. Remove this line");
        }
        "server" | "proxy_pass" | "fastcgi_pass" | "uwsgi_pass" | "scgi_pass" | "grpc_pass" => {
            let module =
                UPSTREAMS.into_iter().find(|module| name.strip_suffix("_pass") == Some(module));
            if let Some(module) =
                module.filter(|_| findings.blocks.first().is_some_and(|block| block == "http"))
            {
                findings.passes.entry(module).or_insert_with(|| place.clone());
            }
            let address = value.rsplit("://").next().unwrap_or(value);
            let host = address.split(['/', '$']).next().filter(|host| *host != "unix:");
            findings.servers.push((place.clone(), host.unwrap_or(address).to_owned()));
        }
        "root" | "alias" => _ = site.carry_over(place, &absolute(PREFIX, value)),
        _ if name.ends_with("_cache_path") || name.ends_with("_temp_path") => {
            if name.ends_with("_cache_path") {
                site.draft.note_lost(place, name, &format!("{LITTLE_ROOM}: set `max_size=8m`, and do not cache larger answers, which would be cut off"));
            } else {
                site.draft.note(place, name, LITTLE_ROOM);
            }
            site.writable.insert(absolute(PREFIX, value));
        }
        _ if FILES.iter().any(|file| name.ends_with(file)) => _ = site.carry_over(place, value),
        _ => {}
    }
    None
}
