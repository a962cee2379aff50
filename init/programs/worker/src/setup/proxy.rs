//! Translates the cluster file into the setup of HAProxy, the proxy helper and the acme process.

use crate::helpers::unknown_servers;
use kodo_config::cluster::{Cluster, NicRole, Node, Service};
use kodo_engine::Key;
use kodo_generators::haproxy;
use kodo_processes::proxy::Instance;
use kodo_processes::sizes::MachineLimits;
use kodo_processes::svc::ServiceSetup;
use kodo_sealed::cipher::derive;
use kodo_settings::acme::{Setup, WantedCertificate};
use kodo_settings::proxy::Failover;

/// Adds HAProxy's limits on open files, threads and connections to the setup of a service that runs
/// proxies. They do not affect the cluster file's hash.
pub(super) fn service(mut setup: ServiceSetup) -> ServiceSetup {
    setup.open_files = kodo_config::OPEN_FILES;
    setup.bounds.pids = haproxy::THREADS;
    // HAProxy always gets the descriptor, so that a reload can turn the request log on.
    setup.request_log = Some(haproxy::REQUEST_LOG);
    let limit =
        format!("{}={}", haproxy::NODE_LIMIT, MachineLimits::of_this_machine().proxy_connections());
    setup.root.iter_mut().for_each(|root| root.environment.push(limit.as_str().into()));
    setup
}

/// Builds the proxy helper's description of the HAProxy that runs as this service.
fn instance(cluster: &Cluster, service: &Service) -> Instance {
    let mut instance = Instance {
        service: service.name.clone(),
        port: service.port,
        group: service.proxies_of.clone().unwrap_or_default(),
        ..Instance::default()
    };
    for proxy in cluster.proxies_of(service) {
        if !proxy.acme.is_empty() {
            instance.ordering.push((proxy.name.clone(), proxy.acme.clone()));
        }
        for (number, route) in (1..).zip(&proxy.routes) {
            let name = format!("{}.{number}", proxy.name);
            let failover = proxy.failover(route);
            for server in &route.servers {
                if server.emergency {
                    instance.emergency.insert((name.clone(), server.address.into()))
                } else {
                    instance.servers.insert(server.address.into())
                };
            }
            let mut regular = route.servers.iter().filter(|server| !server.emergency).peekable();
            // A server on loopback is a service of the group, and runs only on the active node.
            // So the nodes cannot compare their checks of such a route.
            if regular.peek().is_some() && regular.all(|server| !server.address.ip().is_loopback())
            {
                instance.compared.insert(name.clone(), unknown_servers(&route.check));
            }
            if failover != Failover::Keep {
                instance.exclusive.insert(name, failover == Failover::Stay);
            }
        }
    }
    instance
}

/// Builds the settings of the proxy helper: one [`Instance`] for each HAProxy. Returns `None` on a
/// voter, or if the cluster has no proxies.
pub(crate) fn helper(cluster: &Cluster, node: &Node) -> Option<Vec<Instance>> {
    let instance = |service: &Service| instance(cluster, service);
    let all: Vec<_> = cluster
        .services
        .iter()
        .filter(|service| service.proxies_of.is_some())
        .map(instance)
        .collect();
    (!node.voter && !all.is_empty()).then_some(all)
}

/// Builds the settings of the acme process. Returns `None` on a voter, or if the cluster has no
/// ACME authority.
pub(crate) fn acme(cluster: &Cluster, node: &Node) -> Option<Setup> {
    let proxies = cluster.proxies.iter().filter(|proxy| !proxy.acme.is_empty());
    let peers = cluster.runners().filter(|other| other.name != node.name);
    Some(Setup {
        authority: cluster.acme.clone().filter(|_| !node.voter)?,
        account: cluster.acme_account.clone(),
        wanted: proxies
            .map(|proxy| WantedCertificate {
                proxy: proxy.name.clone(),
                group: proxy.group.clone(),
                names: proxy.acme.clone(),
            })
            .collect(),
        peers: peers
            .map(|peer| {
                (
                    peer.name.clone(),
                    super::admin::addresses(peer, &[NicRole::Lan, NicRole::Crossover]),
                )
            })
            .collect(),
        keys: cluster.keys.iter().map(|key| Key(derive(key, b"kodo acme"))).collect(),
    })
}
