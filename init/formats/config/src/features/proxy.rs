//! `[[proxy]]`: an HTTP, HTTPS or TCP listener of a generated HAProxy.
//!
//! The proxies of a group become one service ([`service`]), whose files are generated
//! (`kodo_generators::haproxy`). So they are delivered, tested, stored and reloaded like any
//! service's files.

pub(crate) mod acme;
pub(crate) mod changes;
pub(crate) mod route;
pub(crate) mod service;
pub(crate) mod short;
pub(crate) mod trust;

use core::net::IpAddr;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_settings::balancer::Protocol;
use kodo_settings::network::Cidr;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::proxy::Headers;
use crate::cluster::{Cluster, Proxy, ProxyRoute};
use crate::diagnostic::DiagnosticSink;
use crate::features::balancer::endpoint::resolve_vip;
use crate::shared::check::{
    duration_at_least, optional_value, read_port_number, take_all, take_parsed, without_spans,
};
use crate::shared::entry::Entry;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::size::Size;
use crate::shared::spelling;
use crate::shared::value::{Choice, Name, Text};

/// Proxies of a cluster.
pub(crate) const MAX_PROXIES: usize = 64;
/// Routes of one proxy. The largest known file has 21.
const MAX_ROUTES: usize = 256;
/// Bytes of a header's value, a URL or a regular expression.
const MAX_TEXT: usize = 1024;
/// Words in a list: HAProxy takes 64 in a line.
const MAX_LIST: usize = 48;

/// The other headers that applications believe from a proxy. The short form removes them.
const FORGEABLE_HEADERS: [&str; 8] = [
    "Forwarded",
    "X-Real-IP",
    "X-Forwarded-Prefix",
    "X-Forwarded-Protocol",
    "X-Forwarded-Scheme",
    "X-Forwarded-Ssl",
    "X_Forwarded_For",
    "X_Forwarded_Proto",
];

/// The most threads of HAProxy without thread groups.
const MAX_THREADS: u32 = 64;

/// A listener of the [reverse proxy](../configure/proxy.md). A group's first proxy needs a new
/// image.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Shown in the status.
    ///
    /// Default: the `service`; otherwise required
    pub(crate) name: Text<Name>,
    /// The [short form](../configure/proxy.md#https-for-one-service): the `[[service]]` that gets
    /// all requests which no route takes. With TLS and without `port`, port 80 redirects to HTTPS.
    ///
    /// Default: none
    ///
    /// Change: live; restart for a group's first one, if the group has a volume
    service: Option<Text<Name>>,
    /// The allowed client networks. Needs the [packet filter](../configure/filter.md).
    ///
    /// Default: anywhere
    pub(crate) from: spelling::Networks,
    /// The name of a `[[vip]]`.
    ///
    /// Default: the VIP in the group of the `service`; otherwise required
    vip: Text<Name>,
    /// One of the VIP's addresses, without a prefix length.
    ///
    /// Default: all
    address: Option<Text<IpAddr>>,
    /// The TCP port to listen on.
    ///
    /// Default: 80, or 443 with TLS
    port: Option<Spanned<u16>>,
    /// PEM files with chain and key, or directories with `fullchain.pem` and `privkey.pem`. The
    /// client's SNI selects the certificate; the first is the default. This key turns on TLS 1.2
    /// and later, and HTTP/2.
    ///
    /// Default: none
    certificates: Option<Vec<Spanned<String>>>,
    /// The allowed methods; others get status 501.
    ///
    /// Default: all
    methods: Option<Vec<Spanned<String>>>,
    /// A size such as `"10M"`; larger requests get 413. If set, a body without `Content-Length`
    /// gets 411.
    ///
    /// Default: no limit
    max_body: Option<Text<Size>>,
    /// The longest URL in bytes; longer ones get status 414.
    ///
    /// Default: no limit
    max_url: Option<u32>,
    /// The limit of open client connections, up to 500,000; further clients wait. All proxies of a
    /// group share one limit: the highest value that any of them sets.
    ///
    /// Default: [by memory](sizing.md)
    max_connections: Option<Spanned<u32>>,
    /// The number of HAProxy threads, up to 64. If set, the threads may run on any processor. The
    /// highest value among a group's proxies applies. With Debian 12, more than about 16 threads do
    /// not speed up TLS.
    ///
    /// Default: one for each processor of the NIC's NUMA node
    threads: Option<Spanned<u32>>,
    /// `true`: sends [a line for each request](../operate/monitoring.md#request-logs) or TCP
    /// connection to the syslog servers.
    ///
    /// Default: `false`
    request_log: Option<bool>,
    /// How long a client may be idle, or take to send its headers.
    ///
    /// Default: `"30s"`, for TCP `"1h"`
    client_timeout: Option<Text<Duration>>,
    /// Names of request headers to remove.
    remove_headers: Option<Vec<Spanned<String>>>,
    /// Request headers to set: `{ X-Site = "shop" }`.
    set_headers: Option<Headers>,
    /// Response headers to set, in the same form as `set_headers`.
    set_response_headers: Option<Headers>,
    /// Rewrites a server's `Location` header so that it points to this listener. Applies if the
    /// header names a real server, or the requested host with `http://`.
    ///
    /// Default: `true`
    rewrite_location: Option<bool>,
    /// `"http"` or `"tcp"`, which needs a `port`.
    ///
    /// Default: `"http"`
    protocol: Option<Text<ProxyMode>>,
    /// Networks whose connections must begin with a PROXY protocol header, such as
    /// `["10.1.0.0/24"]`. Other clients may not send this header.
    ///
    /// Default: none
    accept_proxy: Option<Vec<Text<Cidr>>>,
    /// Host names for a certificate that the cluster [orders and
    /// renews](../operate/certificates.md#certificates-by-acme).
    ///
    /// Default: none
    ///
    /// Change: live; image for the first use
    acme: Option<Vec<Spanned<String>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProxyMode {
    Http,
    Tcp,
}

impl Choice for ProxyMode {
    const WHAT: &'static str = "a protocol of the proxy";
    const WORDS: &'static [(&'static str, Self)] = &[("http", Self::Http), ("tcp", Self::Tcp)];
}

/// How long a TCP connection may be silent by default, in milliseconds.
const TCP_TIMEOUT: u64 = 3_600_000;

/// Reports an error for each of the HTTP-only `keys` that a TCP proxy's table has.
fn refuse_http_keys<T>(sink: &mut DiagnosticSink<'_>, table: &Entry<T>, keys: &[&str]) {
    for (key, place) in keys.iter().filter_map(|key| Some((key, table.place(key)?))) {
        sink.error(place, format!("`{key}` does not apply to a TCP proxy"))
            .because("it passes bytes on, and reads no HTTP")
            .help(format!("remove `{key}`, or `protocol`"));
    }
}

/// A proxy's table with its routes.
pub(crate) type Tables = (Entry<Table>, Vec<route::Tables>);

/// Checks all proxies against the rest of the file.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Tables>,
    cluster: &Cluster,
) -> Vec<Proxy> {
    let heads: Vec<_> = tables.iter().map(|(own, _)| own.span.clone()).collect();
    refuse_too_many(sink, "proxies", &heads, MAX_PROXIES);
    let mut names = UniqueValues::new();
    let mut sockets = UniqueValues::new();
    let mut all = Vec::new();
    for (tables, head) in tables.into_iter().zip(heads) {
        let name = tables.0.value.name.span();
        let port = tables.0.place("port").unwrap_or(head);
        let has_port = tables.0.value.port.is_some();
        let Some(proxy) = read_proxy(sink, tables, cluster) else { continue };
        if let Some(first) = names.insert(proxy.name.to_lowercase(), name.clone()) {
            sink.error(name, "another proxy has this name")
                .see(first, "this one")
                .help("give every proxy a unique name; letter case is ignored");
        }
        let mut used = proxy
            .addresses
            .iter()
            .map(|address| sockets.insert((*address, proxy.port), port.clone()));
        if let Some(first) = used.find_map(|first| first) {
            sink.error(&port, format!("another proxy has port {} on this address", proxy.port))
                .see(first, "this one")
                .help("list all routes and certificates in one proxy");
        }
        if let Some(user) = user_of_port(cluster, &proxy.addresses, proxy.port) {
            let is_redirect =
                !has_port && proxy.routes.iter().all(|route| route.redirect.is_some());
            sink.error(&port, format!("port {} is already in use by {user}", proxy.port)).help(
                if is_redirect {
                    "the redirect to HTTPS needs it: let the service listen on another `port`, such as \
                     8080. A proxy with `service` and `port = 443` has no redirect"
                } else {
                    "write another `port` for one of the two"
                },
            );
        }
        all.push(proxy);
    }
    all
}

/// Names the service, balancer or API that already uses this TCP port on one of `addresses`, as a
/// phrase for an error message.
pub(crate) fn user_of_port(cluster: &Cluster, addresses: &[IpAddr], port: u16) -> Option<String> {
    let service = cluster.services.iter().find(|service| service.ports().any(|own| own == port));
    let balancer = cluster.balancers.iter().find(|balancer| {
        addresses.contains(&balancer.address)
            && balancer.ports.contains(&port)
            && balancer.protocol != Protocol::Udp
    });
    let admin = cluster.admin.as_ref().filter(|admin| admin.port == port);
    (service.map(|service| format!("the service `{}`", service.name)))
        .or(balancer.map(|balancer| format!("the balancer `{}`", balancer.name)))
        .or(admin.map(|_| "the admin API".to_owned()))
}

/// Checks one `[[proxy]]` with its routes. `None` if a required value is invalid.
fn read_proxy(
    sink: &mut DiagnosticSink<'_>,
    (own, routes): Tables,
    cluster: &Cluster,
) -> Option<Proxy> {
    let tcp = optional_value(sink, own.value.protocol.clone()) == Some(ProxyMode::Tcp);
    if tcp {
        refuse_http_keys(
            sink,
            &own,
            &[
                "methods",
                "max_body",
                "max_url",
                "remove_headers",
                "set_headers",
                "set_response_headers",
                "rewrite_location",
            ],
        );
        if own.value.port.is_none() {
            sink.error(&own, "a TCP proxy needs a `port`").help("write the port that clients use");
        }
    }
    let Entry { span, value: raw, .. } = own;
    let acme = acme::read_host_names(sink, raw.acme.unwrap_or_default());
    let proxy_senders = take_all(sink, raw.accept_proxy);
    refuse_too_many(sink, "networks in this list", &proxy_senders, MAX_LIST);
    let name = take_parsed(sink, raw.name);
    let listener = resolve_vip(sink, cluster, raw.vip, raw.address);
    let certificates = raw.certificates.unwrap_or_default();
    if let Some(first) = certificates.first().filter(|_| cluster.enrolled) {
        sink.error(first, "anyone on the LAN could read this certificate's private key")
            .because("with `enrolled`, machines download their boot files, which contain it")
            .help("boot the nodes from kodo.img without `enrolled`");
    }
    if routes.is_empty() {
        sink.error(&span, "this proxy has no route")
            .help("write `service`, or add `[[proxy.route]]`, and below it `[[proxy.route.server]]` with an `address`");
    }
    let heads: Vec<_> = routes.iter().map(|route| route.own.span.clone()).collect();
    refuse_too_many(sink, "routes in this proxy", &heads, MAX_ROUTES);
    let routes: Vec<_> =
        routes.into_iter().map(|route| route::read(sink, route, cluster, tcp)).collect();
    let catches_all =
        |route: &Option<ProxyRoute>| route.as_ref().is_some_and(ProxyRoute::matches_all);
    if let Some(at) = routes.iter().position(catches_all).filter(|at| at + 1 < routes.len()) {
        sink.warning(&heads[at + 1], "this route is never used")
            .see(&heads[at], "this one has no condition")
            .help("put the route without a condition last");
    }
    let default_port = if certificates.is_empty() && acme.is_empty() { 80 } else { 443 };
    let mut tokens = |list: Option<Vec<Spanned<String>>>| -> Vec<String> {
        let list = list.unwrap_or_default();
        refuse_too_many(sink, "names in this list", &list, MAX_LIST);
        list.iter().map(|word| checked_token(sink, word.get_ref(), word)).collect()
    };
    let methods = tokens(raw.methods);
    let mut remove_headers = tokens(raw.remove_headers);
    remove_headers.extend(
        FORGEABLE_HEADERS.iter().filter(|_| raw.service.is_some() && !tcp).map(ToString::to_string),
    );
    let set_headers = read_headers(sink, raw.set_headers, Syntax::Literal);
    let set_response_headers = read_headers(sink, raw.set_response_headers, Syntax::Literal);
    let allowed = 1..=kodo_settings::haproxy::MAX_CONNECTIONS;
    if let Some(most) =
        raw.max_connections.as_ref().filter(|connection| !allowed.contains(connection.get_ref()))
    {
        sink.error(most, format!("`max_connections` cannot be {}", most.get_ref()))
            .help(format!("write 1 to {}, or omit it to follow the node's memory", allowed.end()));
    }
    if let Some(threads) =
        raw.threads.as_ref().filter(|threads| !(1..=MAX_THREADS).contains(threads.get_ref()))
    {
        sink.error(threads, format!("`threads` cannot be {}", threads.get_ref()))
            .help(format!("write 1 to {MAX_THREADS}, or omit it to follow the node's processors"));
    }
    let (group, addresses) = listener?;
    Some(Proxy {
        group: cluster.groups[group].name.clone(),
        addresses,
        port: read_port_number(sink, raw.port, default_port, "write the port that clients use"),
        certificates: certificates.into_iter().map(Spanned::into_inner).collect(),
        methods: methods.iter().map(|method| method.to_uppercase()).collect(),
        max_body: optional_value(sink, raw.max_body).map(|size| size.0),
        max_url: raw.max_url,
        max_connections: raw.max_connections.map(Spanned::into_inner),
        threads: raw.threads.map(Spanned::into_inner),
        request_log: raw.request_log.unwrap_or_default(),
        client_timeout: read_timeout(
            sink,
            raw.client_timeout,
            "client_timeout",
            if tcp { TCP_TIMEOUT } else { 30_000 },
        )?,
        tcp,
        accept_proxy: without_spans(proxy_senders),
        acme,
        is_short: raw.service.is_some(),
        remove_headers,
        set_headers,
        set_response_headers,
        rewrite_location: raw.rewrite_location.unwrap_or(true),
        routes: routes.into_iter().collect::<Option<_>>()?,
        name: name?.into_inner().0,
    })
}

/// Reads a timeout whose `default` is in milliseconds. HAProxy's timers have 31 bits of
/// milliseconds, so a longer time is refused.
fn read_timeout(
    sink: &mut DiagnosticSink<'_>,
    text: Option<Text<Duration>>,
    key: &str,
    default: u64,
) -> Option<Duration> {
    const LONGEST: Duration = Duration::from_secs(576 * 3600);
    let place = text.as_ref().map(Text::span);
    let time = duration_at_least(sink, text, key, default, 100)?;
    if let Some(place) = place.filter(|_| time > LONGEST) {
        sink.error(place, format!("`{key}` is too long")).help("write 576h or less");
    }
    Some(time)
}

/// Returns the name of a header, method, cookie or parameter, and reports an error if it is
/// invalid.
fn checked_token(sink: &mut DiagnosticSink<'_>, name: &str, place: &Spanned<String>) -> String {
    let plain = name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.".contains(&c));
    if !plain || !(1..=64).contains(&name.len()) || name.starts_with('-') {
        sink.error(place, format!("{name:?} is not a valid name"))
            .help("write 1 to 64 letters, digits, '-', '_' or '.'");
    }
    name.to_owned()
}

/// How a text for HTTP is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syntax {
    Regex,
    Literal,
}

/// Returns a text for HTTP, and reports an error if it is invalid. Only a regular expression may
/// contain control characters.
fn checked_text(sink: &mut DiagnosticSink<'_>, text: &Spanned<String>, syntax: Syntax) -> String {
    let value = text.get_ref();
    let is_odd = |c: char| c == '\0' || (c.is_control() && syntax == Syntax::Literal);
    if !(1..=MAX_TEXT).contains(&value.len()) || value.contains(is_odd) {
        sink.error(text, "this text cannot be used in HTTP")
            .because("a line break or another control character would end the header")
            .help(format!("write 1 to {MAX_TEXT} bytes on one line"));
    }
    value.clone()
}

/// Checks a table of headers, and returns their names and values.
fn read_headers(
    sink: &mut DiagnosticSink<'_>,
    table: Option<Headers>,
    syntax: Syntax,
) -> Vec<(String, String)> {
    let table = table.unwrap_or_default();
    refuse_too_many(
        sink,
        "headers in this table",
        &table.keys().map(Spanned::span).collect::<Vec<_>>(),
        MAX_LIST,
    );
    let pair = |(name, value): (&Spanned<String>, _)| {
        (checked_token(sink, name.get_ref(), name), checked_text(sink, value, syntax))
    };
    table.iter().map(pair).collect()
}
