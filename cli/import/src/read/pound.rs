//! `pound.cfg` of versions 2 and 4. A listener becomes a `[[proxy]]`, and a service a route.
//!
//! What restricts access is never dropped on its own: its whole service or listener is left out.

mod conditions;
mod headers;
mod language;
mod route;

use std::collections::BTreeSet;
use std::net::IpAddr;

use headers::Headers;
use language::Directive;

use super::File;
use crate::model::balancer::{Endpoint, parse_port};
use crate::model::draft::Draft;
use crate::model::names::{quoted, quoted_list};
use crate::model::note::{ImportFault, SourceLocation};
use crate::model::proxy::Proxy;
use crate::model::reasons::reason;
use crate::model::section::{Section, set_key};
use crate::model::time::NonZeroMillis;

pub(crate) use language::is_pound;

/// Limit of listeners, and of the routes of one: far more than real files have.
const LISTENERS_MAX: usize = 64;
const ROUTES_MAX: usize = 256;

/// The methods that each level of `xHTTP` adds.
const METHODS: [&str; 5] = [
    "GET HEAD POST",
    "PUT PATCH DELETE",
    "LOCK UNLOCK PROPFIND PROPPATCH SEARCH MKCOL MOVE COPY OPTIONS TRACE MKACTIVITY CHECKOUT MERGE \
     REPORT",
    "SUBSCRIBE UNSUBSCRIBE NOTIFY BPROPFIND BPROPPATCH POLL BMOVE BCOPY BDELETE CONNECT",
    "RPC_IN_DATA RPC_OUT_DATA",
];

/// The global directives. Each applies to the blocks after it.
#[derive(Clone, Copy, Debug, Default)]
struct Defaults<'a> {
    /// All directives of the file, for backends that are used by name.
    top: &'a [Directive],
    timeout: Option<NonZeroMillis>,
    client: Option<NonZeroMillis>,
    ignore_case: bool,
}

/// Reads the files of all nodes. Returns the paths of those among `others` that they include.
pub(crate) fn read(
    draft: &mut Draft,
    files: &[File<'_>],
    others: &[File<'_>],
) -> Result<BTreeSet<String>, ImportFault> {
    let all = [files, others].concat();
    let parts = language::included_paths(files, &all);
    for file in files.iter().filter(|(path, _)| !parts.contains(*path)) {
        let top = language::parse(draft, *file, &all)?;
        read_configuration(draft, &top);
    }
    Ok(parts)
}

/// Reads the top-level directives of one file, and adds its listeners.
fn read_configuration(draft: &mut Draft, top: &[Directive]) {
    let mut defaults = Defaults {
        top,
        timeout: Some(NonZeroMillis(15_000)),
        client: Some(NonZeroMillis(10_000)),
        ignore_case: false,
    };
    let mut listeners = Vec::new();
    let mut shared = Vec::new();
    for line in top {
        match (line.name.as_str(), NonZeroMillis::parse(line.value())) {
            ("listenhttp" | "listenhttps", _) => listeners.push((line, defaults)),
            ("service", _) => shared.extend(route::read(draft, line, defaults)),
            ("timeout", Some(time)) => defaults.timeout = Some(time),
            ("client", Some(time)) => defaults.client = Some(time),
            ("ignorecase", _) => defaults.ignore_case = line.is_on(),
            // Read where it is used.
            ("backend" | "loglevel", _) => {}
            _ => note_unused(draft, line),
        }
    }
    for (block, defaults) in listeners {
        if let Err((place, why)) = add_listener(draft, block, defaults, &shared) {
            draft.note_lost(&place, &format!("the listener at {}", block.place), &why);
        }
    }
}

/// Why a block is left out, and the line that causes it.
type Refusal = (SourceLocation, String);

fn refuse<T>(line: &Directive, why: &str) -> Result<T, Refusal> {
    Err((line.place.clone(), format!("{}: {why}", line.shown())))
}

/// Reports a directive without an equivalent.
fn note_unused(draft: &mut Draft, line: &Directive) {
    let name = if line.name.starts_with("err") { "err" } else { &line.name };
    match reason("pound.cfg lost", name) {
        Some(reason) => draft.note_lost(&line.place, &line.shown(), reason.text),
        None => draft.note_unused(&line.place, &line.shown(), &["pound.cfg"], name),
    }
}

/// Adds a listener. `shared` are the services outside of all listeners, which are tried last.
fn add_listener(
    draft: &mut Draft,
    block: &Directive,
    defaults: Defaults<'_>,
    shared: &[Section],
) -> Result<(), Refusal> {
    let is_tls = block.name == "listenhttps";
    let mut address = IpAddr::from([0; 4]);
    let mut listen_port = if is_tls { 443 } else { 80 };
    let mut section = Section::new("[[proxy]]", &block.place, "");
    let mut certificates = Vec::new();
    let mut level = 0;
    let mut headers = Headers::default();
    let keys = &mut section.keys;
    keys.extend(defaults.client.map(|time| ("client_timeout", quoted(time))));
    for line in &block.inner {
        let value = line.value();
        match line.name.as_str() {
            "address" if value == "*" => {}
            "address" => {
                address = Endpoint::from_host_and_port(value, "")
                    .or_else(|why| refuse(line, why))?
                    .address;
            }
            "port" => {
                listen_port = parse_port(value).map_or_else(|| refuse(line, "not a port"), Ok)?;
            }
            "cert" => certificates.push(value),
            "xhttp" if let Ok(listen_port @ 0..=4) = value.parse() => level = listen_port,
            "client" if let Some(time) = NonZeroMillis::parse(value) => {
                set_key(keys, "client_timeout", quoted(time));
            }
            "maxrequest" | "maxuri" if value == "0" => {}
            "maxrequest" if let Ok(bytes) = value.parse::<u64>() => {
                set_key(keys, "max_body", size(bytes));
            }
            "maxuri" if let Ok(bytes) = value.parse::<u32>() => {
                set_key(keys, "max_url", bytes.to_string());
            }
            "rewritelocation" if value == "2" || line.is_on() => {}
            "rewritelocation" => set_key(keys, "rewrite_location", "false"),
            "loglevel" => {}
            "clientcert" if value.starts_with('0') => {}
            "clientcert" => return refuse(line, "client certificates are not supported"),
            "service" => section.inner.extend(route::read(draft, line, defaults)),
            _ if headers.read(draft, line) => {}
            _ => note_unused(draft, line),
        }
    }
    let log_level = block.inner.iter().chain(defaults.top).find(|line| line.name == "loglevel");
    if let Some(line) = log_level.filter(|line| !["0", "null"].contains(&line.value())) {
        set_key(&mut section.keys, "request_log", "true");
        draft.note_request_log(&line.place);
    }
    section.inner.extend_from_slice(shared);
    let mut leading_keys = vec![("port", listen_port.to_string())];
    if is_tls {
        let mark = "REPLACE: their paths on the host that builds the image";
        leading_keys.push(("certificates", format!("[{}]   # {mark}", quoted_list(&certificates))));
    }
    let methods = METHODS[..=level].iter().flat_map(|added| added.split(' '));
    leading_keys.push(("methods", format!("[{}]   # xHTTP {level}", quoted_list(methods))));
    section.keys.splice(..0, leading_keys);
    section.keys.extend(headers.keys());
    section.label = format!("the listener {}", Endpoint { address, port: Some(listen_port) });
    let is_same = |known: &&Proxy| {
        let is_any = known.address.is_unspecified() && address.is_unspecified();
        known.port == listen_port && (is_any || known.address == address)
    };
    let why = match draft.proxies.iter().find(is_same) {
        // Each node has a copy of the file, and one listener serves IPv4 and IPv6.
        Some(known) if known.section.has_same_content(&section) => return Ok(()),
        Some(known) => format!("{} differs, and is the one imported", known.section.place),
        None if address.is_loopback() => {
            "it listens on loopback, and a proxy listens on a VIP: write that in `Address`"
                .to_owned()
        }
        None if is_tls && certificates.is_empty() => "it has no `Cert`".to_owned(),
        None if section.inner.is_empty() => "it has no service that can be imported".to_owned(),
        None if draft.proxies.len() == LISTENERS_MAX || section.inner.len() > ROUTES_MAX => {
            format!(
                "at most {LISTENERS_MAX} listeners with {ROUTES_MAX} services each are imported"
            )
        }
        None => {
            draft.proxies.push(Proxy { address, port: listen_port, section });
            return Ok(());
        }
    };
    Err((block.place.clone(), why))
}

/// A size for the cluster file, rounded up to whole KiB.
fn size(bytes: u64) -> String {
    match bytes.div_ceil(1 << 10) {
        kib if kib % (1 << 10) == 0 => format!("\"{}M\"", kib >> 10),
        kib => format!("\"{kib}K\""),
    }
}
