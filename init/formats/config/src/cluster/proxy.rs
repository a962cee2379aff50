//! The proxies of a cluster.

use core::net::IpAddr;
use std::collections::BTreeMap;

use kodo_settings::proxy::Proxy;
use toml::Spanned;

use super::identity::FileHasher;
use super::{Cluster, NicRole, Node, Service};

pub(crate) type Headers = BTreeMap<Spanned<String>, Spanned<String>>;

/// Adds the settings that are left out of the serialized Proxy, if the file sets them.
pub(super) fn hash_newer_settings(proxies: &[Proxy], hash: &mut FileHasher) {
    for proxy in proxies.iter().filter(|proxy| proxy.max_connections.is_some()) {
        hash.add("max connections", &(&proxy.name, proxy.max_connections));
    }
    for proxy in proxies.iter().filter(|proxy| proxy.threads.is_some()) {
        hash.add("threads", &(&proxy.name, proxy.threads));
    }
    for proxy in proxies.iter().filter(|proxy| proxy.request_log) {
        hash.add("request log", &proxy.name);
    }
}

impl Cluster {
    /// The proxies that a service runs.
    pub fn proxies_of(&self, service: &Service) -> impl Iterator<Item = &Proxy> {
        self.proxies.iter().filter(|proxy| service.proxies_of.as_ref() == Some(&proxy.group))
    }

    /// The nodes whose proxies share affinity, with their addresses: on the crossover if all have
    /// one there.
    #[must_use]
    pub fn proxy_peers(&self) -> Vec<(&str, IpAddr)> {
        let address = |node: &Node, role| {
            let first = Cluster::ports(node, role).find_map(|(_, nic)| nic.addresses.first());
            first.map(|network| network.address)
        };
        let private = self.runners().all(|node| address(node, NicRole::Crossover).is_some());
        let role = if private { NicRole::Crossover } else { NicRole::Lan };
        self.runners().filter_map(|node| Some((node.name.as_str(), address(node, role)?))).collect()
    }
}
