//! The group of a volume: its members, its settings, and the two nodes that may run it.

use core::ops::Range;
use core::time::Duration;

use kodo_engine::config::OnStopFailure;
use kodo_engine::timing::{right, wait_bound, with_clock_drift};
use kodo_settings::time::ExactDuration;
use toml::Spanned;

use super::{PROGRAM_DIRECTORIES, database, persistent};
use crate::cluster::timing::guarded_release_time;
use crate::cluster::{
    Member, NicRole, ReplicationLink, RootOrigin, Service, ServiceKind, SplitBrain,
};
use crate::diagnostic::DiagnosticSink;
use crate::features::general::ClusterSettings;
use crate::features::group::{self, Groups};
use crate::features::node::{Node, Nodes};
use crate::features::quorum::split::TimingAndWatchdog;
use crate::features::timing::ceil_ms;
use crate::shared::entry::Entry;
use crate::shared::place::is_within;
use crate::shared::resources::Resources;
use crate::shared::words::and;

/// The longest time for which writes may stall: half of the time after which the kernel takes
/// a node down because a process waits for its disk.
const MAX_WRITE_STALL: Duration = Duration::from_secs(30);

/// Checks the members and settings of a group, if it has a volume. `stop` is its `on_stop_failure`.
pub(crate) fn check_group_members(
    sink: &mut DiagnosticSink<'_>,
    table: &Entry<group::Table>,
    members: &[Spanned<Member>],
    stop: OnStopFailure,
    resources: &Resources,
) {
    database::check(sink, members, resources);
    persistent::check(sink, members, resources);
    let found = members.iter().enumerate();
    let mut found = found.filter_map(|(at, member)| Some((at, member.get_ref().volume()?)));
    let Some((at, volume)) = found.next() else {
        return;
    };
    let place = &members[at];
    let name = &resources.volumes[volume].name;
    if let Some((second, _)) = found.next() {
        sink.error(&members[second], "a group can have only one volume")
            .see(place, "the first one")
            .because("a group runs where the newest replica of its volume is; of two volumes these can be on different nodes")
            .help("move each volume to its own group, or keep one volume with a directory for \
                 each service");
    }
    let is_proxy = |service: usize| resources.services[service].proxies_of.is_some();
    let uses_data =
        |member: &&Spanned<Member>| member.get_ref().service().is_some_and(|at| !is_proxy(at));
    if let Some(early) = members[..at].iter().find(uses_data) {
        sink.error(place, format!("`{name}` is mounted too late"))
            .see(early, "this service starts before it")
            .because(
                "members start in the listed order; a service has no data until the volume is \
                 mounted",
            )
            .help(format!("list `{name}` first in `members`"));
    }
    if let Some(promotes) = table.place("promotes") {
        sink.error(promotes, "a group with a volume cannot promote a clone")
            .see(place, "the volume")
            .because("a group runs where the newest replica of its volume is, which need not be where an instance can be promoted")
            .help("remove `promotes` and make the service an ordinary member; or remove the \
                 volume, because promotable services replicate their own data");
    }
    if let Some(block) = table.place("on_stop_failure").filter(|_| stop == OnStopFailure::Block) {
        sink.error(block, "a group with a volume cannot block on a failed stop")
            .see(place, "the volume")
            .because(
                "a volume that cannot be unmounted may still accept writes, so the node must \
                 be reset before the other node takes over",
            )
            .help("remove the line, or write \"fence\"");
    }
    let services = members.iter().filter(uses_data).filter_map(|member| member.get_ref().service());
    let mut used = false;
    for service in services.filter(|at| resources.services[*at].backup.is_none()) {
        used |= resources.services[service].kind.root().is_some();
        check_service_root(sink, resources, volume, service);
    }
    if !used {
        sink.warning(place, format!("no service of this group can use `{name}`"))
            .because(
                "a volume is mounted in the root file systems of its group's services, and the \
                 built-in web server has none",
            )
            .help("add a service with an origin: `recipe`, `debian`, `program` or `oci`");
    }
}

/// Checks the volume against the root of a service that sees it.
fn check_service_root(
    sink: &mut DiagnosticSink<'_>,
    resources: &Resources,
    volume: usize,
    service: usize,
) {
    let mount = &resources.volumes[volume].mount;
    let place = &resources.volume_mounts[volume];
    let service_name = resources.name(Member::Service(service));
    let Service { kind: ServiceKind::Root(root), files, name, .. } = &resources.services[service]
    else {
        return;
    };
    let mut writable = root.writable.iter();
    if let Some(memory) =
        writable.find(|directory| is_within(directory, mount) || is_within(mount, directory))
    {
        sink.error(place, format!("`{name}` has {memory} in memory"))
            .see(service_name, format!("{memory} is `writable` in this service or its recipe"))
            .because("a `writable` directory is empty at each start, so its data is lost")
            .help(format!(
                "remove {memory} from `writable`, because the volume is already writable; or \
                 mount the volume elsewhere"
            ));
    }
    let files = root.files_at.as_ref().filter(|_| files.is_some());
    let mut needed = root.command.iter().chain(files).chain(root.layout.places.keys());
    if let Some(hidden) = needed.find(|path| is_within(path, mount))
        && !PROGRAM_DIRECTORIES.contains(&mount.as_str())
    {
        sink.error(place, format!("the volume would hide {hidden}"))
            .see(service_name, "this service needs it")
            .help("write a dedicated data directory, such as \"/data\"");
    }
    let is_on_disk = resources.volumes[volume].partition().is_some();
    if is_on_disk && root.user.is_none() && !matches!(root.origin.get_ref(), RootOrigin::Oci(_)) {
        sink.warning(service_name, format!("`{name}` may lose access to its data"))
            .see(place, "its data is here")
            .because(
                "files keep the UID that wrote them. Without `user`, the UID depends on the \
                 other services in the file",
            )
            .help(
                "write `user`: a name from the service's root file system, or a UID such as 1000",
            );
    }
}

/// Checks who decides in a split, the timings, and the nodes that have a replica.
pub(crate) fn validate(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    nodes: &Nodes,
    groups: &Groups,
    resources: &Resources,
    clocks: TimingAndWatchdog<'_>,
) {
    if let Some(at) = resources.volumes.iter().position(|volume| volume.partition().is_some()) {
        let name = resources.name(Member::Volume(at));
        require_single_writer(sink, general, name, resources.volumes[at].is_shared());
    }
    for (at, group) in groups.list.iter().enumerate() {
        let Some(position) = group.members.iter().find_map(|member| member.volume()) else {
            continue;
        };
        let volume = resources.name(Member::Volume(position));
        let kind = &resources.volumes[position];
        if kind.partition().is_some()
            && group.members.iter().any(|member| matches!(member, Member::Vip(_)))
        {
            warn_of_undetected_lan_failure(sink, general, nodes, &groups.places[at].name);
        }
        if kind.is_mirrored() {
            check_write_stall(sink, volume, group.guarded, clocks);
        }
        if !nodes.complete || kind.is_shared() {
            continue;
        }
        let replica_nodes = (0..nodes.list.len()).filter(|node| group.may_run(*node));
        let replica_nodes: Vec<&Node> = replica_nodes.map(|node| &nodes.list[node]).collect();
        if !kind.is_mirrored() {
            check_sync_network(sink, volume, &replica_nodes);
            continue;
        }
        if let [one, other] = replica_nodes[..] {
            check_mirror_network(sink, volume, one, other);
            continue;
        }
        let spans = &groups.places[at];
        let place = spans.prefer.clone().unwrap_or(spans.name.clone());
        if replica_nodes.len() > 2 {
            let titles: Vec<_> = replica_nodes.iter().map(|node| node.display_name()).collect();
            sink.error(place, format!("`{}` may run on {}", group.name, and(&titles)))
                .see(volume, "two of them have a replica of this volume")
                .because("a volume has two replicas, on the nodes that may run its group")
                .help(format!(
                    "list the two nodes that have its partition: `prefer = [\"{}\", \"{}\"]`",
                    titles[0], titles[1]
                ));
        } else if !sink.has_errors() {
            // A node that could not be read is missing here, and was reported.
            sink.error(place, format!("`{}` has no second node", group.name))
                .see(volume, "this volume has a replica on each of two nodes")
                .because("the replicas are on the nodes that may run its group")
                .help("allow two nodes to run the group, with `prefer` and `[[location]]`");
        }
    }
}

/// Warns if a node whose LAN is dead would keep a group, because its heartbeats pass a crossover.
fn warn_of_undetected_lan_failure(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    nodes: &Nodes,
    group: &Range<usize>,
) {
    let crossover = nodes.list.iter().find_map(|node| node.ports(NicRole::Crossover).next());
    if let Some(port) = crossover.filter(|_| general.ping_span.is_none()) {
        sink.warning(
            group,
            "this group does not fail over if its node's LAN fails with the carrier up",
        )
        .see(&port.span, "heartbeats still pass here")
        .because(
            "without `ping` targets, only a lost carrier shows that clients cannot reach a node",
        )
        .help("add the gateway to `[cluster]`: `ping = [\"192.168.0.1\"]`");
    }
}

/// Refuses a policy by which both nodes can own the volume. `volume` is the first one of the file.
fn require_single_writer(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    volume: &Spanned<String>,
    shared: bool,
) {
    let Some(policy) = &general.split_brain else {
        return;
    };
    let both = match policy.get_ref() {
        SplitBrain::Accept => "in a network partition every part serves",
        SplitBrain::Ping => "in a network partition both nodes serve, if both reach the ping group",
        SplitBrain::Quorum | SplitBrain::Witness | SplitBrain::Fence => return,
    };
    let name = volume.get_ref();
    let (message, harm) = if shared {
        (
            format!("two nodes could take `{name}` from each other"),
            "a node that loses the disk resets itself, and then takes the disk back",
        )
    } else {
        (
            format!("both replicas of `{name}` could be written at once"),
            "afterwards each replica has writes that the other one lacks, and one of the two must be thrown away",
        )
    };
    sink.error(volume, message).see(policy, both).because(harm).help(
        "write `split_brain = \"witness\"` with a `[witness]` on a third machine, \
             \"quorum\" with a third node, which may be a small one with `voter = true`, or \
             \"fence\" with a `[[node.fence]]` in each node",
    );
}

/// Refuses timings with which writes stall for too long after the loss of the other node. They wait
/// until that node can no longer take over.
fn check_write_stall(
    sink: &mut DiagnosticSink<'_>,
    volume: &Spanned<String>,
    guarded: bool,
    clocks: TimingAndWatchdog<'_>,
) {
    let Some((timing, watchdog)) = clocks else {
        return;
    };
    let place = &timing.deadtime;
    let timing = &timing.value;
    let release =
        if guarded { guarded_release_time(timing, &watchdog.value) } else { timing.release };
    let wait = wait_bound(timing.lease, release).max(timing.deadtime);
    let longest = with_clock_drift(right(wait, timing.keepalive));
    if longest > MAX_WRITE_STALL {
        let longest = ExactDuration(ceil_ms(longest));
        sink.error(volume, format!("writes to `{}` can be paused for {longest}", volume.get_ref()))
            .see(place, "the time is derived from this")
            .because(
                "when the other node is lost, every write waits until that node can no longer \
                 take over; the kernel panics if a process waits for its disk for a minute",
            )
            .help(if guarded {
                "write a shorter `deadtime` or a shorter watchdog `timeout`, or remove `guarded`"
            } else {
                "write a shorter `deadtime`"
            });
    }
}

/// The addresses of two nodes in a common network, on ports of this role.
fn link(nodes: [&Node; 2], role: NicRole) -> Option<ReplicationLink> {
    let [one, other] = nodes.map(|node| {
        let addresses = node.ports(role).flat_map(|nic| &nic.addresses);
        addresses.map(Spanned::get_ref)
    });
    ReplicationLink::between(one, other)
}

/// Checks that all nodes of a synced directory reach each other.
fn check_sync_network(sink: &mut DiagnosticSink<'_>, directory: &Spanned<String>, nodes: &[&Node]) {
    let mut pairs = (0..nodes.len()).flat_map(|b| (0..b).map(move |a| [nodes[a], nodes[b]]));
    let apart =
        |pair: &[&Node; 2]| link(*pair, NicRole::Lan).or(link(*pair, NicRole::Crossover)).is_none();
    if let Some([one, other]) = pairs.find(apart).map(|pair| pair.map(Node::display_name)) {
        sink.error(directory, format!("{one} and {other} cannot sync `{}`", directory.get_ref()))
            .help("give their LAN or crossover NICs an `address` in the same network");
    }
}

/// Checks that two nodes can mirror a volume, and how.
fn check_mirror_network(
    sink: &mut DiagnosticSink<'_>,
    volume: &Spanned<String>,
    one: &Node,
    other: &Node,
) {
    let link = |role| link([one, other], role);
    let cable = [one, other].map(|node| node.ports(NicRole::Crossover).next());
    let name = volume.get_ref();
    match (link(NicRole::Crossover), link(NicRole::Lan), cable) {
        (None, None, _) => {
            let [first, second] = [one, other].map(Node::display_name);
            sink.error(volume, format!("{first} and {second} cannot mirror `{name}`"))
                .because("the replicas reach each other in a network in which both nodes have an address: that of the crossover ports, or else of the lan ports")
                .help("give their crossover NICs addresses in the same network: `address = \
                     [\"10.9.9.1/24\"]` and `address = [\"10.9.9.2/24\"]`");
        }
        (None, Some(_), [Some(port), Some(_)]) => {
            sink.warning(volume, format!("`{name}` is mirrored over the clients' LAN"))
                .see(&port.span, "the crossover has no network in which both nodes have an address")
                .because(
                    "every write waits for replication over the LAN, and competes with the \
                     clients' traffic",
                )
                .help(
                    "give both crossover NICs addresses in the same network: `address = \
                     [\"10.9.9.1/24\"]` and `address = [\"10.9.9.2/24\"]`",
                );
        }
        _ => {}
    }
}
