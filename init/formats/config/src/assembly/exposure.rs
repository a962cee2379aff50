//! Reports what other hosts and services can reach: replication on a LAN, shared users, published
//! passwords, and private services that need more than loopback.

use core::ops::Range;

use crate::cluster::{Cluster, Member, NicRole, Recipe, Service, User};
use crate::diagnostic::DiagnosticSink;
use crate::shared::resources::Resources;
use crate::shared::words::and;

/// The span of each service's and each volume's name in the cluster file.
pub(super) struct NameSpans {
    services: Vec<Range<usize>>,
    pub(super) volumes: Vec<Range<usize>>,
}

impl NameSpans {
    /// Collects the spans from the file's resources.
    pub(super) fn of(all: &Resources) -> NameSpans {
        let names = |count, member: fn(usize) -> Member| {
            (0..count).map(|at| all.name(member(at)).span()).collect()
        };
        NameSpans {
            services: names(all.services.len(), Member::Service),
            volumes: names(all.volumes.len(), Member::Volume),
        }
    }
}

/// Checks each volume and service for what it exposes to other hosts and services.
pub(super) fn validate(sink: &mut DiagnosticSink<'_>, cluster: &Cluster, places: &NameSpans) {
    for (at, place) in places.volumes.iter().enumerate() {
        check_lan_replication(sink, cluster, at, place);
    }
    for (service, place) in cluster.services.iter().zip(&places.services) {
        if service.private {
            check_private_service(sink, cluster, service, place);
        }
        note_database_replication_on_lan(sink, cluster, service, place);
        note_shared_user(sink, cluster, service, place);
        warn_of_example_passwords(sink, service, place);
    }
}

/// Adds a note if the volume with index `at` may replicate over the LAN. Refuses
/// `lan_fallback = false` if the LAN is the volume's only path.
fn check_lan_replication(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    at: usize,
    place: &Range<usize>,
) {
    let volume = &cluster.volumes[at];
    let name = &cluster.volumes[at].name;
    let replication =
        cluster.replica_nodes(at).flat_map(|node| cluster.replications(at, node)).next();
    let Some(replication) =
        replication.filter(|replication| volume.is_mirrored() && replication.lan.is_some())
    else {
        return;
    };
    let (when, help) = match (replication.crossover, volume.lan_fallback) {
        (Some(_), false) => return,
        (Some(_), true) => (
            " while the crossover is down",
            "if the LAN is not trusted, write `lan_fallback = false`",
        ),
        (None, true) => (
            "",
            "if the LAN is not trusted, add a crossover with addresses, and write `lan_fallback = false`",
        ),
        (None, false) => {
            sink.error(
                place,
                format!("`{name}` has `lan_fallback = false`, but only the LAN can mirror it"),
            )
            .help("give both nodes a crossover with addresses, or remove `lan_fallback`");
            return;
        }
    };
    sink.note(
        place,
        format!("hosts on the LAN can read and alter the replication of `{name}`{when}"),
    )
    .because("DRBD authenticates only its login")
    .help(help);
}

/// Refuses `private` for a service that must be reachable at an address other than loopback.
fn check_private_service(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    service: &Service,
    place: &Range<usize>,
) {
    let nodes = cluster.nodes.iter().flat_map(|node| &node.nics).flat_map(|nic| &nic.addresses);
    let own: Vec<_> = nodes.chain(cluster.vip_addresses()).map(|cidr| cidr.address).collect();
    let mut servers =
        cluster.proxies.iter().flat_map(|proxy| &proxy.routes).flat_map(|route| &route.servers);
    let why = if service.promotable {
        "its instances on other nodes must reach it"
    } else if servers.any(|server| {
        own.contains(&server.address.ip())
            && service.ports().any(|port| port == server.address.port())
    }) {
        "a proxy reaches it at an address other than loopback"
    } else {
        return;
    };
    sink.error(place, format!("`{}` cannot be private", service.name))
        .because(why)
        .help("remove `private`; with `[filter]`, `from` limits its clients");
}

/// Adds a note if a service with the recipe `postgresql` replicates over a LAN address.
fn note_database_replication_on_lan(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    service: &Service,
    place: &Range<usize>,
) {
    let root =
        service.kind.root().filter(|root| root.recipe == Some(Recipe::Ready("postgresql".into())));
    let Some(nodes) = root.and_then(|root| root.agent.as_ref()?.parameters.get("nodes")) else {
        return;
    };
    let mut lan = cluster
        .nodes
        .iter()
        .flat_map(|node| Cluster::ports(node, NicRole::Lan))
        .flat_map(|(_, nic)| &nic.addresses);
    if lan.any(|cidr| nodes.expose().split(',').any(|node| node.trim().parse() == Ok(cidr.address)))
    {
        sink.note(place, format!("hosts on the LAN can read and alter the replication of `{}`", service.name))
            .because("it is not encrypted; with Debian 12, a host that poses as a node also gets the password")
            .help("if the LAN is not trusted, write the crossover's addresses in `nodes`");
    }
}

/// Adds a note if `service` has the same `user` as an earlier service.
fn note_shared_user(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    service: &Service,
    place: &Range<usize>,
) {
    fn user(service: &Service) -> Option<&User> {
        service.kind.root().filter(|_| service.proxies_of.is_none())?.user.as_ref()
    }
    let mut earlier = cluster.services.iter().take_while(|other| other.name != service.name);
    if let Some(other) = earlier.find(|other| user(other).is_some() && user(other) == user(service))
    {
        sink.note(place, format!("`{}` and `{}` run as the same user", other.name, service.name))
            .because("they own each other's files on a common volume")
            .help("unless they belong to one application, give each its own `user`");
    }
}

/// Warns of variables and parameters that still have the value of an example.
fn warn_of_example_passwords(
    sink: &mut DiagnosticSink<'_>,
    service: &Service,
    place: &Range<usize>,
) {
    let Some(root) = service.kind.root() else { return };
    let values =
        root.environment.iter().chain(root.agent.iter().flat_map(|agent| &agent.parameters));
    let published = values.filter(|(_, value)| value.expose().starts_with("kodo-example"));
    let names: Vec<&String> = published.map(|(name, _)| name).collect();
    if !names.is_empty() {
        let message = format!(
            "a password of `{}` is that of a published example: {}",
            service.name,
            and(&names)
        );
        sink.warning(place, message).because("the examples' passwords are public").help(
            "outside a lab, write your own before the first start; `kodo init` generates them",
        );
    }
}
