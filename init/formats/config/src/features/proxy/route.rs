//! `[[proxy.route]]`: which requests go to which servers.

use core::net::{IpAddr, SocketAddr};
use core::ops::Range;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_settings::balancer::{CheckKind, Endpoint};
use serde::Deserialize;
use toml::Spanned;

use super::{
    MAX_LIST, TCP_TIMEOUT, checked_text, checked_token, read_headers, read_timeout,
    refuse_http_keys,
};
use crate::cluster::proxy::Headers;
use crate::cluster::{Backend, Cluster, Failover, Member, NicRole, ProxyRoute};
use crate::diagnostic::DiagnosticSink;
use crate::features::balancer::check;
use crate::features::proxy::Syntax;
use crate::shared::check::{optional_value, suggest, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::http::checked_host_name;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::schema::{ValueForm, key_types};
use crate::shared::value::{Choice, Name, Parse as _, Parsed, Text};
use kodo_settings::proxy::{Affinity, ProxyVersion, Schedule};

/// HAProxy's highest weight.
const MAX_WEIGHT: u16 = 256;

/// A route of the preceding `[[proxy]]`. The first one whose conditions all match is used.
///
/// Change: live
#[derive(Debug, Default, Deserialize, Documented)]
pub(crate) struct Table {
    /// A whole host name, or a list of them.
    ///
    /// Default: any
    host: Option<Spanned<Hosts>>,
    /// The beginning of the path.
    ///
    /// Default: any
    path: Option<Spanned<String>>,
    /// A regular expression, searched in the path.
    ///
    /// Default: any
    path_regex: Option<Spanned<String>>,
    /// A table of header names and regular expressions, which ignore letter case:
    /// `{ Host = "photos" }`.
    ///
    /// Default: any
    header_regex: Option<Headers>,
    /// Instead of servers: `"https"` for the same URL with TLS, or a URL. A URL without a path
    /// keeps the request's path and query.
    redirect: Option<Spanned<String>>,
    /// The HTTP status of the redirect: 301, 302, 303, 307 or 308.
    ///
    /// Default: 302
    status: Option<Spanned<u16>>,
    /// How long a server may take to answer.
    ///
    /// Default: `"60s"`, for TCP `"1h"`
    timeout: Option<Text<Duration>>,
    /// `"wrr"` (round robin) or `"wlc"` (least connections), both by weight.
    ///
    /// Default: `"wrr"`
    schedule: Option<Text<Schedule>>,
    /// Session affinity: how long a client keeps its server.
    ///
    /// Default: off
    sticky: Option<Text<Duration>>,
    /// `"address"`, `"cookie NAME"`, `"header NAME"`, `"parameter NAME"` (of the query),
    /// `"path-parameter"` (after `;`), `"login"` (basic authentication).
    ///
    /// Default: `"address"`
    sticky_by: Option<Spanned<String>>,
    /// `"ADDRESS:PORT"` of a server that is used while all others are down. Its only health check
    /// is that it accepts connections. Sticky clients do not stay on this server.
    ///
    /// Default: none
    emergency: Option<Text<Endpoint>>,
    /// `"v1"` or `"v2"`: servers get the client's address by the PROXY protocol, and must expect
    /// it.
    ///
    /// Default: off
    send_proxy: Option<Text<ProxyVersion>>,
    /// `true`: the health check sends the PROXY header even if it uses another `port` than the
    /// server.
    ///
    /// Default: `false`
    probe_send_proxy: Option<Spanned<bool>>,
    /// In a TCP route with a backup server: [what happens to open
    /// connections](../configure/proxy.md#databases).
    ///
    /// Default: `"disconnect"`
    failover: Option<Text<Failover>>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a host name in quotes, or a list of them")]
enum Hosts {
    One(String),
    List(Vec<String>),
}

key_types!(Hosts => [ValueForm::String, ValueForm::Strings]);

/// A server of the preceding route.
///
/// Change: live
#[derive(Debug, Default, Deserialize, Documented)]
pub(crate) struct ServerTable {
    /// `"ADDRESS:PORT"`.
    address: Option<Text<Endpoint>>,
    /// Instead of `address`: a `[[service]]` of this cluster. Each node that may run the service
    /// becomes a server.
    service: Option<Text<Name>>,
    /// Its share of the clients, from 0 to 256.
    ///
    /// Default: 1
    weight: Option<Spanned<u16>>,
    /// Connect with TLS, with the request's host name as SNI. Without `ca_file` and `tls_name`, the
    /// server's certificate is not verified.
    ///
    /// Default: `false`
    tls: Option<bool>,
    /// Used only while all regular servers and all earlier backup servers are down.
    ///
    /// Default: `false`
    backup: Option<bool>,
    /// The authority of the server's certificate, as a PEM file.
    ca_file: Option<Spanned<String>>,
    /// The host name that the server's certificate must have. It is also sent as SNI.
    tls_name: Option<Spanned<String>>,
}

/// A route's table with its sub-tables.
#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) own: Entry<Table>,
    pub(crate) probe: Option<Entry<check::Table>>,
    pub(crate) servers: Vec<Entry<ServerTable>>,
}

impl Tables {
    /// A route to a service, as if it were written at `place`.
    pub(super) fn to_service(
        place: &Range<usize>,
        name: &str,
        timeout: Option<Duration>,
    ) -> Tables {
        let service = Some(Text::new(place.clone(), Parsed(Name::parse(name))));
        let timeout = timeout.map(|time| Text::new(place.clone(), Parsed(Ok(time))));
        Tables {
            own: implied_entry(place, Table { timeout, ..Table::default() }),
            probe: None,
            servers: vec![implied_entry(place, ServerTable { service, ..ServerTable::default() })],
        }
    }

    /// A redirect to HTTPS, as if it were written at `place`.
    pub(super) fn to_https(place: &Range<usize>) -> Tables {
        let redirect = Some(Spanned::new(place.clone(), "https".to_owned()));
        Tables {
            own: implied_entry(place, Table { redirect, ..Table::default() }),
            probe: None,
            servers: Vec::new(),
        }
    }
}

/// A table that is not in the file, as if it were written at `place`.
fn implied_entry<T>(place: &Range<usize>, value: T) -> Entry<T> {
    Entry { span: place.clone(), keys: Vec::new(), value }
}

impl Choice for Failover {
    const WHAT: &'static str = "a way to change the server";
    const WORDS: &'static [(&'static str, Self)] =
        &[("disconnect", Self::Disconnect), ("stay", Self::Stay), ("keep", Self::Keep)];
}

impl Choice for ProxyVersion {
    const WHAT: &'static str = "a version of the PROXY protocol";
    const WORDS: &'static [(&'static str, Self)] = &[("v1", Self::V1), ("v2", Self::V2)];
}

impl Choice for Schedule {
    const WHAT: &'static str = "a scheduler of the proxy";
    const WORDS: &'static [(&'static str, Self)] =
        &[("wrr", Self::RoundRobin), ("wlc", Self::LeastConnections)];
}

/// Checks one `[[proxy.route]]` with its servers and health check. `tcp` is set for a TCP proxy.
pub(super) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Tables,
    cluster: &Cluster,
    tcp: bool,
) -> Option<ProxyRoute> {
    if tcp {
        refuse_http_keys(
            sink,
            &tables.own,
            &["path", "path_regex", "header_regex", "redirect", "sticky_by"],
        );
    }
    let is_implied = tables.servers.iter().all(|server| server.keys.is_empty());
    let Entry { span, value: raw, .. } = tables.own;
    let hosts = raw.host.map_or_else(Vec::new, |hosts| {
        let place = hosts.span();
        match hosts.into_inner() {
            Hosts::One(name) => vec![Spanned::new(place, name)],
            Hosts::List(all) => {
                all.into_iter().map(|host| Spanned::new(place.clone(), host)).collect()
            }
        }
    });
    refuse_too_many(sink, "host names in this route", &hosts, MAX_LIST);
    if let Some(path) = raw.path.as_ref().filter(|path| !path.get_ref().starts_with('/')) {
        sink.error(path, "a path begins with a slash").help("write for example \"/api/\"");
    }
    if raw.redirect.is_some() != tables.servers.is_empty() {
        sink.error(&span, "a route needs either `redirect` or servers")
            .help("write `redirect`, or add `[[proxy.route.server]]`, but not both");
    }
    // The servers: regular ones, then backups, then the emergency server.
    let mut seen = UniqueValues::new();
    let mut all = Vec::new();
    for table in tables.servers {
        let place = table.span.clone();
        for server in read_servers(sink, table, cluster).unwrap_or_default() {
            all.push(Spanned::new(place.clone(), server));
        }
    }
    all.sort_by_key(|server| server.get_ref().backup);
    if let Some(written) = raw.emergency.and_then(|text| take_parsed(sink, text)) {
        let emergency_server = |address| Backend {
            address,
            weight: 1,
            tls: false,
            emergency: true,
            backup: false,
            verified: None,
        };
        all.extend(
            require_port(sink, &written)
                .map(|address| Spanned::new(written.span(), emergency_server(address))),
        );
    }
    for server in &all {
        if let Some(first) = seen.insert(server.get_ref().address, server.span()) {
            sink.error(server, "this server is listed twice")
                .see(first, "the first time")
                .help("list it once");
        }
    }
    // The short form's service starts before the VIP of its group, and has a health check of its
    // own.
    let is_local = |server: &Spanned<Backend>| server.get_ref().address.ip().is_loopback();
    let check = if is_implied && !all.is_empty() && all.iter().all(is_local) {
        check::Table::none(&span)
    } else {
        check::Table::merge(None, tables.probe.as_ref())
    };
    let check = check.read(sink, false)?;
    if let (Some(probe), CheckKind::Udp { .. } | CheckKind::Dns) = (&tables.probe, &check.kind) {
        sink.error(probe, "a proxy cannot check servers by UDP")
            .help("write kind = \"tcp\", \"http\", \"https\" or \"none\"");
    }
    // Keys that need another key.
    if let Some(by) = raw.sticky_by.as_ref().filter(|_| raw.sticky.is_none()) {
        sink.error(by, "`sticky_by` has no effect without `sticky`")
            .help("add how long a client keeps its server: `sticky = \"20min\"`");
    }
    let by = raw.sticky_by.map_or(Some(Affinity::Address), |by| read_sticky_by(sink, &by));
    let sticky = raw.sticky.and_then(|text| read_timeout(sink, Some(text), "sticky", 0));
    if let Some(key) = raw.probe_send_proxy.as_ref().filter(|_| raw.send_proxy.is_none()) {
        sink.error(key, "`probe_send_proxy` has no effect without `send_proxy`")
            .help("add `send_proxy = \"v2\"`");
    }
    let failover = raw.failover.and_then(|key| take_parsed(sink, key));
    let regular =
        all.iter().filter(|server| !server.get_ref().backup && !server.get_ref().emergency).count();
    match &failover {
        Some(key) if !tcp || all.iter().all(|server| !server.get_ref().backup) => {
            sink.error(key, "`failover` has an effect only in a TCP route with a backup server")
                .help("write `backup = true` at a server, or remove `failover`");
        }
        Some(key) if *key.get_ref() == Failover::Stay && (regular > 1 || sticky.is_some()) => {
            sink.error(key, "with \"stay\", all clients use one server")
                .help("make all servers but one backup servers, and remove `sticky`");
        }
        _ => {}
    }
    Some(ProxyRoute {
        failover: failover.map(Spanned::into_inner),
        send_proxy: optional_value(sink, raw.send_proxy)
            .map(|version| (version, raw.probe_send_proxy.is_some_and(Spanned::into_inner))),
        hosts: hosts.into_iter().map(|host| checked_host_name(sink, host)).collect(),
        path: raw.path.map(|path| checked_text(sink, &path, Syntax::Literal)),
        path_regex: raw.path_regex.map(|regex| checked_text(sink, &regex, Syntax::Regex)),
        header_regex: read_headers(sink, raw.header_regex, Syntax::Regex),
        redirect: read_redirect(sink, raw.redirect, raw.status),
        timeout: read_timeout(
            sink,
            raw.timeout,
            "timeout",
            if tcp { TCP_TIMEOUT } else { 60_000 },
        )?,
        schedule: optional_value(sink, raw.schedule).unwrap_or(Schedule::RoundRobin),
        sticky: by.zip(sticky),
        check,
        servers: all.into_iter().map(Spanned::into_inner).collect(),
    })
}

/// Checks `redirect` and `status`, and returns both. `None` if the route is not a redirect.
fn read_redirect(
    sink: &mut DiagnosticSink<'_>,
    url: Option<Spanned<String>>,
    status: Option<Spanned<u16>>,
) -> Option<(String, u16)> {
    let fits = |status: &u16| url.is_some() && matches!(status, 301..=303 | 307 | 308);
    if let Some(status) = status.as_ref().filter(|status| !fits(status.get_ref())) {
        sink.error(status, "this is not the status of a redirect")
            .help("write 301, 302, 303, 307 or 308 beside `redirect`; a health check's `status` belongs in `[proxy.route.probe]`");
    }
    let url = url?;
    let begins = |start: &&str| url.get_ref().starts_with(start);
    if url.get_ref() != "https" && !["http://", "https://", "/"].iter().any(begins) {
        sink.error(&url, "this is not a URL")
            .help("write \"https\", or a URL such as \"https://example.org\"");
    }
    Some((checked_text(sink, &url, Syntax::Literal), status.map_or(302, Spanned::into_inner)))
}

fn read_sticky_by(sink: &mut DiagnosticSink<'_>, by: &Spanned<String>) -> Option<Affinity> {
    Some(match by.get_ref().split_whitespace().collect::<Vec<_>>()[..] {
        ["address"] => Affinity::Address,
        ["login"] => Affinity::Login,
        ["path-parameter"] => Affinity::PathParameter,
        ["cookie", name] => Affinity::Cookie(checked_token(sink, name, by)),
        ["header", name] => Affinity::Header(checked_token(sink, name, by)),
        ["parameter", name] => Affinity::Parameter(checked_token(sink, name, by)),
        _ => {
            sink.error(by, "this is not a kind of session affinity").help(
                "write \"address\", \"cookie NAME\", \"header NAME\", \"parameter NAME\", \
                 \"path-parameter\" or \"login\"",
            );
            return None;
        }
    })
}

/// Returns the server's address and port, or reports that the port is missing.
fn require_port(sink: &mut DiagnosticSink<'_>, written: &Spanned<Endpoint>) -> Option<SocketAddr> {
    let Endpoint { address, port } = *written.get_ref();
    if port.is_none() {
        sink.error(written, "this server has no port")
            .help("write the address and the port")
            .fix(format!("\"{}\"", SocketAddr::new(address, 80)));
    }
    Some(SocketAddr::new(address, port?))
}

/// The server of one table, or one for each instance of a service.
fn read_servers(
    sink: &mut DiagnosticSink<'_>,
    table: Entry<ServerTable>,
    cluster: &Cluster,
) -> Option<Vec<Backend>> {
    let raw = table.value;
    if let Some(weight) = raw.weight.as_ref().filter(|weight| *weight.get_ref() > MAX_WEIGHT) {
        sink.error(weight, "this weight is too high").help(format!("write 0 to {MAX_WEIGHT}"));
    }
    let addresses = match (raw.address, raw.service) {
        (Some(address), None) => {
            let written = take_parsed(sink, address)?;
            vec![require_port(sink, &written)?]
        }
        (None, Some(service)) => {
            let name = take_parsed(sink, service)?;
            service_addresses(sink, &name, cluster)?
        }
        _ => {
            sink.error(table.span, "a server needs either `address` or `service`")
                .help("write one of the two");
            return None;
        }
    };
    let verified = match (raw.ca_file, raw.tls_name) {
        (None, None) => None,
        (Some(file), Some(name)) if raw.tls == Some(true) => {
            Some((file.into_inner(), checked_host_name(sink, name)))
        }
        (Some(key), _) | (_, Some(key)) => {
            sink.error(key, "verifying a server needs `tls = true`, `ca_file` and `tls_name`")
                .help("write all three; `tls_name` is the host name in its certificate");
            None
        }
    };
    let weight = raw.weight.map_or(1, Spanned::into_inner);
    let tls = raw.tls.unwrap_or(false);
    Some(
        addresses
            .into_iter()
            .map(|address| Backend {
                address,
                weight,
                tls,
                emergency: false,
                backup: raw.backup.unwrap_or(false),
                verified: verified.clone(),
            })
            .collect(),
    )
}

/// The service's port on the first LAN address of each node that may run it. A service that runs
/// only with a proxy's own group is reached on loopback, so that no server is always down.
fn service_addresses(
    sink: &mut DiagnosticSink<'_>,
    name: &Spanned<Name>,
    cluster: &Cluster,
) -> Option<Vec<SocketAddr>> {
    let wanted = &name.get_ref().0;
    let at = cluster.services.iter().position(|service| service.name == *wanted);
    let group = at.and_then(|at| {
        cluster.groups.iter().find(|group| group.members.contains(&Member::Service(at)))
    });
    let (Some(at), Some(group)) = (at, group) else {
        let own = cluster.services.iter().filter(|service| service.proxies_of.is_none());
        let known: Vec<&str> = own.map(|service| service.name.as_str()).collect();
        suggest(sink.error(name, format!("no group has a service `{wanted}`")), wanted, &known);
        return None;
    };
    let port = cluster.services[at].port;
    if cluster.services.iter().any(|service| service.proxies_of.as_ref() == Some(&group.name)) {
        return Some(vec![SocketAddr::new(IpAddr::V4(core::net::Ipv4Addr::LOCALHOST), port)]);
    }
    let nodes = cluster.nodes.iter().enumerate().filter(|(at, _)| group.may_run(*at));
    let addresses = nodes.filter_map(|(_, node)| {
        Cluster::ports(node, NicRole::Lan).find_map(|(_, nic)| nic.addresses.first())
    });
    Some(addresses.map(|cidr| SocketAddr::new(cidr.address, port)).collect())
}
