//! One of Pound's services as a route, with its servers and sessions.

use super::conditions::Conditions;
use super::language::Directive;
use super::{Defaults, Refusal, note_unused, refuse};
use crate::model::balancer::{Endpoint, parse_port};
use crate::model::draft::Draft;
use crate::model::names::{is_in, quoted, shorten};
use crate::model::reasons::reason;
use crate::model::section::{Section, TomlKeys, set_key};
use crate::model::time::NonZeroMillis;

/// Pound's default `Priority`, and the largest weight of a proxy's server.
const PRIORITY: u32 = 5;
const WEIGHT_MAX: u32 = 256;
/// The affinity of a `Session` without `TTL`.
const TTL: NonZeroMillis = NonZeroMillis(300_000);

struct Backend {
    section: Section,
    priority: u32,
    timeout: Option<NonZeroMillis>,
}

/// The route of a service, or a note on why there is none.
pub(super) fn read(
    draft: &mut Draft,
    block: &Directive,
    defaults: Defaults<'_>,
) -> Option<Section> {
    let label = format!("the service at {}", block.place);
    let lose = |(place, why): Refusal| {
        (place, format!("{why}; its requests go to later routes, or get status 503"))
    };
    let read = build_route(draft, block, defaults, &label).map_err(lose);
    read.map_err(|(place, why)| draft.note_lost(&place, &label, &why)).ok()
}

/// Converts a `Service` block. Fails if one of its conditions or actions has no equivalent.
fn build_route(
    draft: &mut Draft,
    block: &Directive,
    defaults: Defaults<'_>,
    label: &str,
) -> Result<Section, Refusal> {
    let mut route = Section::new("[[proxy.route]]", &block.place, label);
    let mut conditions = Conditions::default();
    let own = block.inner.iter().rfind(|line| line.name == "ignorecase");
    conditions.ignore_case = own.map_or(defaults.ignore_case, Directive::is_on);
    let mut backends = Vec::new();
    let mut target = TomlKeys::new();
    let mut keys = TomlKeys::new();
    for line in &block.inner {
        match line.name.as_str() {
            "disabled" if line.is_on() => return refuse(line, "it was disabled"),
            "disabled" | "ignorecase" => {}
            "backend" | "usebackend" => backends.extend(read_backend(draft, line, defaults)),
            "emergency" => {
                let Some(Backend { section, .. }) = read_backend(draft, line, defaults) else {
                    continue;
                };
                match &section.keys[..] {
                    [(_, address)] => set_key(&mut keys, "emergency", address),
                    _ => draft.note_lost(
                        &line.place,
                        "Emergency",
                        "an emergency server cannot use TLS",
                    ),
                }
            }
            "include" => return refuse(line, "the missing file may hold conditions"),
            "redirect" => target = parse_redirect(line)?,
            "session" => read_session(draft, line, &mut keys),
            name if reason("pound.cfg", name).or(reason("pound.cfg lost", name)).is_some() => {
                note_unused(draft, line);
            }
            // An unknown directive may be a condition.
            _ => conditions.read(line)?,
        }
    }
    route.keys = conditions.keys();
    match (target.is_empty(), backends.is_empty()) {
        (true, true) => return refuse(block, "it has no backend that can be imported"),
        (false, false) => return refuse(block, "a route has either a redirect or servers"),
        (false, true) => route.keys.extend(target),
        (true, false) => {
            let longest = backends.iter().filter_map(|backend| backend.timeout).max();
            if backends.iter().any(|backend| backend.timeout != longest) {
                draft.note(&block.place, label, "a route has one timeout: the longest is used");
            }
            route.keys.extend(longest.map(|time| ("timeout", quoted(time))));
            route.keys.extend(keys);
            route.inner = weighted(backends);
        }
    }
    Ok(route)
}

/// The servers, with weights if their priorities differ.
fn weighted(backends: Vec<Backend>) -> Vec<Section> {
    let highest = backends.iter().map(|backend| backend.priority).max().unwrap_or(0);
    let is_even = backends.iter().all(|backend| backend.priority == highest);
    let divisor = highest.div_ceil(WEIGHT_MAX).max(1);
    let server = |Backend { mut section, priority, .. }| {
        if !is_even || priority == 0 {
            section.keys.push(("weight", priority.div_ceil(divisor).to_string()));
        }
        section
    };
    backends.into_iter().map(server).collect()
}

/// `Redirect [STATUS] URL`
fn parse_redirect(line: &Directive) -> Result<TomlKeys, Refusal> {
    let (status, url) = match &line.values[..] {
        [url] => (None, url.as_str()),
        [status, url] if is_in("301 302 303 307 308", status) => (Some(status), url.as_str()),
        _ => return refuse(line, "it is not of the form `Redirect [STATUS] \"URL\"`"),
    };
    let url = match url {
        "https://%[host]%[url]" | "https://%[host]" | "https://%[header host]%[url]" => "https",
        _ if url.contains("%[") || url.contains(['$', '@']) => {
            return refuse(line, "a redirect is a fixed URL without a login, or \"https\"");
        }
        _ => url,
    };
    let status = status.map(|status| ("status", status.clone()));
    Ok([("redirect", quoted(url))].into_iter().chain(status).collect())
}

/// Converts a `Backend`, `UseBackend` or `Emergency` block; `None`, with a note, if it has no
/// address.
fn read_backend(draft: &mut Draft, block: &Directive, defaults: Defaults<'_>) -> Option<Backend> {
    let is_named = |top: &&Directive| top.name == "backend" && top.values == block.values;
    let named = defaults.top.iter().find(is_named).into_iter().flat_map(|top| &top.inner);
    let mut host = None;
    let mut server_port = None;
    let mut tls = false;
    let mut disabled = false;
    let mut priority = PRIORITY;
    let mut timeout = defaults.timeout;
    for line in named.chain(&block.inner) {
        match line.name.as_str() {
            "address" => host = Some(line.value()),
            "port" if let Some(port) = parse_port(line.value()) => server_port = Some(port),
            "https" => tls = true,
            "disabled" => disabled = line.is_on(),
            "priority" if let Ok(server_port) = line.value().parse() => priority = server_port,
            "timeout" if let Some(time) = NonZeroMillis::parse(line.value()) => {
                timeout = Some(time);
            }
            _ => note_unused(draft, line),
        }
    }
    let Some(host) = host else {
        draft.note_lost(&block.place, &block.shown(), "it has no `Address`");
        return None;
    };
    let label = format!("the server {}", shorten(host));
    let address = match (Endpoint::from_host_and_port(host, ""), server_port) {
        (Ok(at), Some(_)) => {
            let mark =
                if at.address.is_loopback() { "   # REPLACE: a service of the nodes" } else { "" };
            quoted(Endpoint { port: server_port, ..at }) + mark
        }
        _ => {
            let why =
                "a server needs a numeric address and a port: a placeholder is marked REPLACE";
            draft.note_lost(&block.place, &label, why);
            // A network for documentation (RFC 5737), with one address for each line.
            let last = block.place.line % 254 + 1;
            let server_port = server_port.unwrap_or(80);
            format!("\"203.0.113.{last}:{server_port}\"   # REPLACE: the address of {label}")
        }
    };
    let mut section = Section::new("[[proxy.route.server]]", &block.place, label);
    section.keys.push(("address", address));
    section.keys.extend(tls.then(|| ("tls", "true".to_owned())));
    Some(Backend { section, priority: if disabled { 0 } else { priority }, timeout })
}

/// Converts a `Session` block to the keys `sticky` and `sticky_by`.
fn read_session(draft: &mut Draft, block: &Directive, keys: &mut TomlKeys) {
    let mut kind = String::new();
    let mut id = "";
    let mut ttl = TTL;
    for line in &block.inner {
        match line.name.as_str() {
            "type" => kind = line.value().to_ascii_lowercase(),
            "id" => id = line.value(),
            "ttl" if let Some(time) = NonZeroMillis::parse(line.value()) => ttl = time,
            _ => note_unused(draft, line),
        }
    }
    let by = match kind.as_str() {
        "ip" => "address".to_owned(),
        "basic" => "login".to_owned(),
        "parm" => "path-parameter".to_owned(),
        "url" if !id.is_empty() => format!("parameter {id}"),
        "cookie" | "header" if !id.is_empty() => format!("{kind} {id}"),
        _ => {
            return draft.note_lost(
                &block.place,
                "Session",
                "it lacks a known `Type`, or its `ID`",
            );
        }
    };
    set_key(keys, "sticky", quoted(ttl));
    set_key(keys, "sticky_by", quoted(by));
}
