//! The differences between the proxies and the `[acme]` tables of two files.

use crate::cluster::identity::spec_hash;
use crate::cluster::{Backend, Cluster, Proxy, ProxyRoute};
use crate::shared::changes::{
    ChangeCost, ChangeList, NamedTable, Place, Row, comma_list, duration_text, keyword, or_none,
};
use kodo_settings::proxy::Affinity;

/// Adds the differences in `[[proxy]]` and `[acme]` to `list`.
pub(crate) fn compare(list: &mut ChangeList, both @ [old, new]: [&Cluster; 2]) {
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
            ("contact", ChangeCost::Nothing, comma_list(&account.contact)),
            ("eab_key_id", ChangeCost::Nothing, comma_list(id)),
        ]
    };
    list.rows("acme", both.map(account));
}

impl NamedTable for Proxy {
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
            format!("{} ({:08x})", comma_list(all.iter().map(|(name, _)| name)), spec_hash(&all))
        };
        let rows = [
            ("group", group.clone()),
            ("address", comma_list(addresses)),
            ("port", port.to_string()),
            ("protocol", self.scheme().to_owned()),
            ("accept_proxy", comma_list(accept_proxy)),
            ("acme", comma_list(acme)),
            ("certificates", comma_list(certificates)),
            ("methods", comma_list(methods)),
            ("max_body", or_none(max_body)),
            ("max_url", or_none(max_url)),
            ("max_connections", or_none(max_connections)),
            ("threads", or_none(threads)),
            ("request_log", request_log.to_string()),
            ("client_timeout", duration_text(*client_timeout)),
            ("remove_headers", comma_list(remove_headers)),
            ("set_headers", headers(set_headers)),
            ("set_response_headers", headers(set_response_headers)),
            ("rewrite_location", rewrite_location.to_string()),
            ("routes", comma_list(routes.iter().map(describe_route))),
        ];
        rows.map(|(key, value)| (key, ChangeCost::Nothing, value)).into()
    }
}

/// Compares the settings of the routes that have the same conditions in both files.
fn compare_routes(list: &mut ChangeList, proxy: &Proxy, old: &[ProxyRoute]) {
    let mut unpaired: Vec<_> = old.iter().collect();
    for (number, new) in (1..).zip(&proxy.routes) {
        if let Some(at) =
            unpaired.iter().position(|old| describe_conditions(old) == describe_conditions(new))
        {
            let place = Place::named("proxy", &proxy.name).key(format!("route {number}"));
            list.rows(place, [unpaired.remove(at), new].map(route_rows));
        }
    }
}

fn describe_conditions(route: &ProxyRoute) -> String {
    let plain = route.hosts.iter().chain(&route.path).cloned();
    let path = route.path_regex.iter().map(|regex| format!("~{regex}"));
    let headers = route.header_regex.iter().map(|(name, regex)| format!("{name}~{regex}"));
    plain.chain(path).chain(headers).map(|text| format!("{} ", text.escape_debug())).collect()
}

/// A route's conditions, and where it leads.
fn describe_route(route: &ProxyRoute) -> String {
    let to = match &route.redirect {
        Some((url, status)) => format!("{url} status {status}"),
        None => comma_list(route.servers.iter().map(describe_server)),
    };
    format!("[{}to {to}]", describe_conditions(route))
}

fn describe_server(
    Backend { address, weight, tls, emergency, backup, verified }: &Backend,
) -> String {
    let flags = [(tls, " tls"), (backup, " backup"), (emergency, " emergency")];
    let flags: String = flags.iter().filter(|(set, _)| **set).map(|(_, word)| *word).collect();
    let verified = verified.as_ref().map(|(file, name)| format!(" verified by {file} as {name}"));
    format!("{address} weight {weight}{flags}{}", verified.unwrap_or_default())
}

/// The settings that [`describe_route`] does not show.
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
        ("timeout", duration_text(*timeout)),
        ("schedule", keyword(*schedule)),
        ("sticky", comma_list(sticky.iter().map(|(_, lasts)| duration_text(*lasts)))),
        ("sticky_by", comma_list(sticky_by)),
        ("probe", check.to_string()),
        ("send_proxy", comma_list(send_proxy.map(|(version, _)| keyword(version)))),
        ("probe_send_proxy", send_proxy.is_some_and(|(_, probes)| probes).to_string()),
        ("failover", comma_list(failover.map(keyword))),
    ];
    rows.map(|(key, value)| (key, ChangeCost::Nothing, value)).into()
}
