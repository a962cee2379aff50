//! `acme` of a proxy, and the table `[acme]`.

use core::net::IpAddr;
use core::ops::Range;

use kodo_settings::acme::{Authority, CERTIFICATES, PORT};
use serde::Deserialize;
use toml::Spanned;

use super::{LIST, user_of_port};
use crate::cluster::Cluster;
use crate::diagnostic::Sink;
use crate::entry::Entry;
use crate::kind::balancer::check::host_name;
use crate::lists::too_many;
use crate::secrets::Loader;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// The port of HTTP-01 challenges (RFC 8555, 8.3).
pub(crate) const CHALLENGES: u16 = 80;

#[derive(Debug, Default, Deserialize)]
pub(crate) struct Table {
    directory: Option<Spanned<String>>,
    ca_file: Option<Spanned<String>>,
}

/// The names of one certificate. Their order and spelling cause no new order.
pub(super) fn names(sink: &mut Sink<'_>, written: Vec<Spanned<String>>) -> Vec<String> {
    too_many(sink, "names in this certificate", &written, LIST);
    if let Some(address) = written.iter().find(|it| it.get_ref().parse::<IpAddr>().is_ok()) {
        sink.error(address, "certificates are ordered for host names only")
            .help("write a name that DNS resolves to the VIP");
    }
    let mut names = Vec::from_iter(
        written.into_iter().map(|it| host_name(sink, it).trim_end_matches('.').to_lowercase()),
    );
    names.sort();
    names.dedup();
    names
}

/// The authority, if a proxy needs one. `places` are those of the key `acme`.
pub(crate) fn read(
    sink: &mut Sink<'_>,
    table: Option<Entry<Table>>,
    places: &[Range<usize>],
    cluster: &Cluster,
    load: Loader<'_>,
) -> Option<Authority> {
    let proxies = || cluster.proxies.iter().filter(|it| !it.acme.is_empty());
    let (_, first) = proxies().zip(places).next()?;
    too_many(sink, "proxies with `acme`", places, CERTIFICATES);
    for (proxy, place) in proxies().zip(places) {
        let other = cluster.proxies.iter().find(|it| {
            it.port == CHALLENGES
                && it.scheme() != "http"
                && it.addresses.iter().any(|at| proxy.addresses.contains(at))
        });
        if let Some(user) = user_of_port(cluster, &proxy.addresses, CHALLENGES)
            .or(other.map(|it| format!("the proxy `{}`", it.name)))
        {
            sink.error(place, format!("ACME needs port {CHALLENGES}, which {user} has"))
                .because("the authority verifies each name by plain HTTP")
                .help("give it another port, or put an HTTP proxy in front of it");
        }
    }
    if let Some(user) = user_of_port(cluster, &[], PORT) {
        sink.error(first, format!("nodes exchange certificates on port {PORT}, which {user} has"))
            .help("give it another port");
    }
    if cluster.ntp.is_empty() {
        sink.warning(first, "renewals depend on a clock that nothing sets")
            .help("write `ntp` in `[cluster]`");
    }
    if cluster.nodes.iter().all(|node| node.state_partition.is_none()) {
        sink.warning(
            first,
            "unless the nodes boot from kodo.img, each power cut of all of them causes a new order",
        )
        .because("authorities issue only a few certificates a week for the same names")
        .help("write `state_partition = \"kodo-state\"` in each `[[node]]`");
    }
    let Table { directory, ca_file } = table.map(|it| it.value).unwrap_or_default();
    let directory = directory.unwrap_or_else(|| {
        sink.note(first, "the nodes order from Let's Encrypt, and accept its terms of service")
            .help("for another authority, write its `directory` in `[acme]`");
        Spanned::new(first.clone(), LETS_ENCRYPT.to_owned())
    });
    let trust = crate::monitoring::https_server(sink, cluster, load, &directory, &ca_file)?;
    Some(Authority { directory: directory.into_inner(), trust })
}
