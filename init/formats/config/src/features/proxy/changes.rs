//! The differences between the proxies and the `[acme]` tables of two files.

use crate::cluster::identity::spec_hash;
use crate::cluster::{Backend, Cluster, Proxy, ProxyRoute};
use crate::shared::changes::{ChangeCost, List, Named, Place, Row, each, or_none, time, word};
use kodo_settings::proxy::Affinity;

/// Adds the differences in `[[proxy]]` and `[acme]` to `list`.
pub(crate) fn compare(list: &mut List, both @ [old, new]: [&Cluster; 2]) {
    list.named("proxy", &old.proxies, &new.proxies);
    for proxy in &new.proxies {
        let before = old.proxies.iter().find(|before| before.name == proxy.name);
        compare_routes(list, proxy, before.map_or(&[], |before| &before.routes));
    }
    let [was, becomes] = both.map(|file| {
        let authority = file.acme.as_ref()?;
        Some(format!("{} ({:08x})", authority.directory, spec_hash(&authority.trust)))
    });
    // The image has the program only where it is used.
    let takes = if old.acme.is_some() { ChangeCost::Nothing } else { ChangeCost::Images };
    list.push("acme", was, becomes, takes);
    let account = |Cluster { acme_account: account, .. }: &Cluster| {
        let binding = account.binding.as_ref();
        let id = binding.map(|binding| format!("{} ({:08x})", binding.0, spec_hash(binding)));
        vec![
            ("contact", ChangeCost::Nothing, each(&account.contact)),
            ("eab_key_id", ChangeCost::Nothing, each(id)),
        ]
    };
    list.rows("acme", both.map(account));
}

impl Named for Proxy {
    fn name(&self) -> &str {
        &self.name
    }

    fn summary(&self) -> String {
        format!("port {} with {} routes", self.port, self.routes.len())
    }

    fn rows(&self, _: Option<&Self>) -> Vec<Row> {
        let Proxy {
            name: _,
            is_short: _,
            group,
            addresses,
            port,
            certificates,
            methods,
            max_body,
            max_url,
            max_connections,
            threads,
            request_log,
            client_timeout,
            remove_headers,
            set_headers,
            set_response_headers,
            rewrite_location,
            routes,
            tcp: _,
            accept_proxy,
            acme,
        } = self;
        // A header's value may be a secret.
        let headers = |all: &[(String, String)]| {
            format!("{} ({:08x})", each(all.iter().map(|(name, _)| name)), spec_hash(&all))
        };
        let rows = [
            ("group", group.clone()),
            ("address", each(addresses)),
            ("port", port.to_string()),
            ("protocol", self.scheme().to_owned()),
            ("accept_proxy", each(accept_proxy)),
            ("acme", each(acme)),
            ("certificates", each(certificates)),
            ("methods", each(methods)),
            ("max_body", or_none(max_body)),
            ("max_url", or_none(max_url)),
            ("max_connections", or_none(max_connections)),
            ("threads", or_none(threads)),
            ("request_log", request_log.to_string()),
            ("client_timeout", time(*client_timeout)),
            ("remove_headers", each(remove_headers)),
            ("set_headers", headers(set_headers)),
            ("set_response_headers", headers(set_response_headers)),
            ("rewrite_location", rewrite_location.to_string()),
            ("routes", each(routes.iter().map(route))),
        ];
        rows.map(|(key, value)| (key, ChangeCost::Nothing, value)).into()
    }
}

/// Compares the settings of the routes that have the same conditions in both files.
fn compare_routes(list: &mut List, proxy: &Proxy, old: &[ProxyRoute]) {
    let mut unpaired: Vec<_> = old.iter().collect();
    for (number, new) in (1..).zip(&proxy.routes) {
        if let Some(at) = unpaired.iter().position(|old| conditions(old) == conditions(new)) {
            let place = Place::named("proxy", &proxy.name).key(format!("route {number}"));
            list.rows(place, [unpaired.remove(at), new].map(route_rows));
        }
    }
}

fn conditions(route: &ProxyRoute) -> String {
    let plain = route.hosts.iter().chain(&route.path).cloned();
    let path = route.path_regex.iter().map(|regex| format!("~{regex}"));
    let headers = route.header_regex.iter().map(|(name, regex)| format!("{name}~{regex}"));
    plain.chain(path).chain(headers).map(|text| format!("{} ", text.escape_debug())).collect()
}

/// A route's conditions, and where it leads.
fn route(route: &ProxyRoute) -> String {
    let to = match &route.redirect {
        Some((url, status)) => format!("{url} status {status}"),
        None => each(route.servers.iter().map(server)),
    };
    format!("[{}to {to}]", conditions(route))
}

fn server(Backend { address, weight, tls, emergency, backup, verified }: &Backend) -> String {
    let flags = [(tls, " tls"), (backup, " backup"), (emergency, " emergency")];
    let flags: String = flags.iter().filter(|(set, _)| **set).map(|(_, word)| *word).collect();
    let verified = verified.as_ref().map(|(file, name)| format!(" verified by {file} as {name}"));
    format!("{address} weight {weight}{flags}{}", verified.unwrap_or_default())
}

/// The settings that [`route`] does not show.
fn route_rows(route: &ProxyRoute) -> Vec<Row> {
    let ProxyRoute {
        hosts: _,
        path: _,
        path_regex: _,
        header_regex: _,
        redirect: _,
        servers: _,
        timeout,
        schedule,
        sticky,
        check,
        send_proxy,
        failover,
    } = route;
    let sticky_by = sticky.as_ref().map(|(by, _)| match by {
        Affinity::Address => "address".to_owned(),
        Affinity::Cookie(name) => format!("cookie {name}"),
        Affinity::Header(name) => format!("header {name}"),
        Affinity::Parameter(name) => format!("parameter {name}"),
        Affinity::PathParameter => "path-parameter".to_owned(),
        Affinity::Login => "login".to_owned(),
    });
    let rows = [
        ("timeout", time(*timeout)),
        ("schedule", word(*schedule)),
        ("sticky", each(sticky.iter().map(|(_, lasts)| time(*lasts)))),
        ("sticky_by", each(sticky_by)),
        ("probe", check.to_string()),
        ("send_proxy", each(send_proxy.map(|(version, _)| word(version)))),
        ("probe_send_proxy", send_proxy.is_some_and(|(_, probes)| probes).to_string()),
        ("failover", each(failover.map(word))),
    ];
    rows.map(|(key, value)| (key, ChangeCost::Nothing, value)).into()
}
