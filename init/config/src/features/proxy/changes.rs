//! The differences between the proxies and the `[acme]` tables of two files.

use crate::cluster::Cluster;
use crate::cluster::identity::spec_hash;
use crate::cluster::{Proxy, ProxyRoute};
use crate::shared::changes::List;
use crate::shared::changes::{Named, Row, Takes, each, or_none, time};

/// Adds the differences in `[[proxy]]` and `[acme]` to `list`.
pub(crate) fn compare(list: &mut List, both @ [old, new]: [&Cluster; 2]) {
    list.named("proxy", &old.proxies, &new.proxies);
    let [was, becomes] = both.map(|file| {
        let authority = file.acme.as_ref()?;
        Some(format!("{} ({:08x})", authority.directory, spec_hash(&authority.trust)))
    });
    // The image has the program only where it is used.
    let takes = if old.acme.is_some() { Takes::Nothing } else { Takes::Images };
    list.push("acme".to_owned(), was, becomes, takes);
    let account = |Cluster { acme_account: account, .. }: &Cluster| {
        let binding = account.binding.as_ref();
        let id = binding.map(|binding| format!("{} ({:08x})", binding.0, spec_hash(binding)));
        vec![
            ("contact", Takes::Nothing, each(&account.contact)),
            ("eab_key_id", Takes::Nothing, each(id)),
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
            group,
            addresses,
            port,
            certificates,
            methods,
            max_body,
            max_url,
            max_connections,
            threads,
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
            ("client_timeout", time(*client_timeout)),
            ("remove_headers", each(remove_headers)),
            ("set_headers", headers(set_headers)),
            ("set_response_headers", headers(set_response_headers)),
            ("rewrite_location", rewrite_location.to_string()),
            ("routes", each(routes.iter().map(route))),
        ];
        rows.map(|(key, value)| (key, Takes::Nothing, value)).into()
    }
}

/// A route's conditions and servers, and a hash for all its other settings.
fn route(route: &ProxyRoute) -> String {
    let conditions = route.hosts.iter().chain(&route.path).chain(route.regexes());
    let conditions: String =
        conditions.map(|condition| format!("{} ", condition.escape_debug())).collect();
    let servers =
        route.servers.iter().map(|server| format!("{} weight {}", server.address, server.weight));
    let to = route.redirect.as_ref().map_or_else(|| each(servers), |(url, _)| url.clone());
    format!("[{conditions}to {to} ({:08x})]", spec_hash(route))
}
