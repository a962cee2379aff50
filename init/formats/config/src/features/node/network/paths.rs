//! Heartbeat paths: finds the ports and lines that belong to the same network or cable.

use core::ops::Range;
use core::time::Duration;

use kodo_engine::{codec, limits, operator};

use super::{lines, transport};
use crate::cluster::{self, Cluster, NicRole, Path, PathEnd, PathKind, Transport};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::{Node, Nodes, disks};
use crate::features::timing;
use crate::shared::words::and;

/// Finds the ends of every path; `None` if something about them could not be read.
pub(crate) fn derive_paths(
    sink: &mut DiagnosticSink<'_>,
    nodes: &Nodes,
    timing: Option<&timing::CheckedTiming>,
    groups: usize,
) -> Option<Vec<Path>> {
    let timing = timing?;
    if !nodes.complete {
        return None;
    }
    let list = &nodes.list;
    let mut paths = Vec::new();
    let mut is_complete = true;
    for (role, kind) in [(NicRole::Crossover, PathKind::Crossover), (NicRole::Lan, PathKind::Lan)] {
        let networks = pair_ports(sink, list, role, &mut is_complete);
        for (index, ends) in networks.into_iter().enumerate() {
            if transport::common_transport(sink, list, &ends) == Transport::None {
                continue;
            }
            let name = numbered_name(role.word(), index);
            paths.push(Path {
                name,
                kind,
                index,
                ends,
                keepalive: timing.value.keepalive,
                budget: codec::budget(groups.min(limits::GROUPS), list.len()),
                public: false,
            });
        }
    }
    is_complete &= lines::check_group_count(sink, list, groups);
    paths.extend(lines::serial_paths(sink, list, timing, groups, &mut is_complete));
    paths.extend(disks::heartbeat_disk_path(sink, list, timing.value.keepalive));
    if !is_complete {
        return None;
    }
    check_path_names(sink, &paths, list);
    check_path_count(sink, &paths, list, timing.value.deadtime);
    transport::warn_of_unroutable_heartbeats(sink, list, &paths);
    Some(paths)
}

/// Marks the paths whose carrier tells whether clients reach the VIPs. Refuses a VIP on a LAN that
/// has none. `places` are those of the VIPs.
pub(crate) fn mark_public_paths(
    sink: &mut DiagnosticSink<'_>,
    cluster: &mut Cluster,
    places: &[Range<usize>],
) {
    // Without any VIP, the first LAN counts as public.
    let lans: Vec<usize> = cluster.vips.iter().map(|vip| vip.lan).collect();
    for (at, lan) in lans.iter().chain(lans.is_empty().then_some(&0)).enumerate() {
        match (cluster.path_of_lan(*lan), places.get(at)) {
            (Some(path), _) => cluster.paths[path].public = true,
            (None, Some(place)) => {
                sink.error(place, "no heartbeats pass the NIC or bond of this VIP's LAN")
                    .because("a node could not notice that it has lost the clients of that LAN")
                    .help("let this port, or one VLAN on the same NIC or bond of every node, carry heartbeats");
                return;
            }
            (None, None) => {}
        }
    }
}

impl Cluster {
    /// The position of the path that stands for the n-th LAN: its own, or else one that is on the
    /// same NIC or bond on every node.
    pub(crate) fn path_of_lan(&self, lan: usize) -> Option<usize> {
        let is_own_path = |path: &Path| path.kind == PathKind::Lan && path.index == lan;
        let shares = |path: &Path, at: usize| {
            let node = &self.nodes[at];
            let end = path.ends.iter().find(|end| end.node == at);
            let both = end.zip(Cluster::ports(node, NicRole::Lan).nth(lan));
            node.voter || both.is_some_and(|(end, (_, nic))| node.nics[end.port].id == nic.id)
        };
        let is_on_same_wire = |path: &Path| {
            matches!(path.kind, PathKind::Lan | PathKind::Crossover)
                && (0..self.nodes.len()).all(|at| shares(path, at))
        };
        self.paths
            .iter()
            .position(is_own_path)
            .or_else(|| self.paths.iter().position(is_on_same_wire))
    }

    /// The name of a node's port for operators: `lan`, `lan2`, `crossover`, `management`.
    #[must_use]
    pub fn port_name(node: &cluster::Node, port: usize) -> String {
        let role = node.nics[port].role;
        numbered_name(role.word(), node.nics[..port].iter().filter(|nic| nic.role == role).count())
    }
}

/// `lan`, `lan2`, `lan3`, ….
pub(crate) fn numbered_name(word: &str, index: usize) -> String {
    match index {
        0 => word.to_owned(),
        _ => format!("{word}{}", index + 1),
    }
}

/// The networks of one role: the first ports of all nodes, the second ports, and so on. Every node
/// must be on every LAN; a crossover needs two ends or more.
fn pair_ports(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    role: NicRole,
    is_complete: &mut bool,
) -> Vec<Vec<PathEnd>> {
    let mut networks = Vec::new();
    for index in 0.. {
        let ends: Vec<(PathEnd, Range<usize>)> = nodes
            .iter()
            .enumerate()
            .filter_map(|(node, table)| {
                let ports = table.nics.iter().enumerate();
                let mut ports = ports.filter(|(_, nic)| *nic.role.get_ref() == role);
                let (port, nic) = ports.nth(index)?;
                Some((PathEnd { node, port }, nic.span.clone()))
            })
            .collect();
        let Some((end, place)) = ends.first() else {
            break;
        };
        let lacks_an_end = ends.len() < if role == NicRole::Lan { nodes.len() } else { 2 };
        if lacks_an_end {
            // With more than two nodes, any of them could be the other end of a crossover.
            let is_lacking_node_known = role == NicRole::Lan || nodes.len() == 2;
            let lacking =
                |at: &usize| is_lacking_node_known && ends.iter().all(|(end, _)| end.node != *at);
            let without: Vec<_> = (0..nodes.len()).filter(lacking).map(|at| &nodes[at]).collect();
            let noun = if role == NicRole::Lan { "LAN NIC" } else { "crossover NIC" };
            let why = format!(
                "the first {noun}s of all nodes form one path, the second ones another, and so \
                 on"
            );
            report_missing_end(sink, (place, &nodes[end.node]), &without, (noun, &why), index);
            *is_complete = false;
            // One message for each role: the following ports are paired wrongly because of this
            // one.
            break;
        }
        networks.push(ends.into_iter().map(|(end, _)| end).collect());
    }
    networks
}

/// Reports a port or line that has no other end.
pub(crate) fn report_missing_end(
    sink: &mut DiagnosticSink<'_>,
    (place, here): (&Range<usize>, &Node),
    without: &[&Node],
    (noun, why): (&str, &str),
    index: usize,
) {
    let names: Vec<_> = without.iter().map(|node| node.display_name()).collect();
    let (who, verb, to) = match names.len() {
        0 => ("no other node".to_owned(), "has a", "another node".to_owned()),
        1 => (and(&names), "has no", and(&names)),
        _ => (and(&names), "have no", and(&names)),
    };
    let short = noun.split(' ').next_back().unwrap_or(noun);
    let item = sink
        .error(place.clone(), format!("{who} {verb} {noun} at the other end of this one"))
        .because(why)
        .help(format!(
            "add the missing {short} to {to}, or remove this one from {}",
            here.display_name()
        ));
    for node in without {
        let has = format!("{} has {index} of {}", node.display_name(), index + 1);
        item.see(&node.span, has);
    }
}

/// Refuses two paths with the same hash: heartbeats name a path by a short hash of its name.
fn check_path_names(sink: &mut DiagnosticSink<'_>, paths: &[Path], nodes: &[Node]) {
    for (at, path) in paths.iter().enumerate() {
        let same_tag = paths[..at]
            .iter()
            .find(|other| operator::tag(&other.name) == operator::tag(&path.name));
        let end = path.ends.last().and_then(|end| nodes.get(end.node));
        let place = end.map_or(0..0, |node| node.span.clone());
        if let Some(same_tag) = same_tag {
            if same_tag.name == path.name {
                sink.error(place, format!("two paths are named `{}`", path.name))
                    .because("a serial link is named after its two nodes")
            } else {
                sink.error(
                    place,
                    format!(
                        "the path names `{}` and `{}` have a hash collision",
                        path.name, same_tag.name
                    ),
                )
                .because(
                    "heartbeats identify a path by a short hash of its name, and these two \
                     names have the same hash",
                )
            }
            .help("rename one of the nodes");
        } else if path.name.len() > limits::NAME {
            sink.error(
                place,
                format!("the path `{}` has a name of {} bytes", path.name, path.name.len()),
            )
            .because(format!(
                "a serial link is named after its two nodes, and a name is limited to {} bytes",
                limits::NAME
            ))
            .help("give the nodes shorter names");
        }
    }
}

/// Refuses too many paths, and warns of nodes that have only one.
fn check_path_count(
    sink: &mut DiagnosticSink<'_>,
    paths: &[Path],
    nodes: &[Node],
    deadtime: Duration,
) {
    let Some(first) = nodes.first() else { return };
    if paths.len() > limits::PATHS {
        sink.error(&first.span, format!("there are {} heartbeat paths", paths.len()))
            .because(format!(
                "a node has room for {}; every table in it has a fixed size",
                limits::PATHS
            ))
            .help("write `heartbeat = \"none\"` on some ports, or remove serial links");
        return;
    }
    let paths_of =
        |node: usize| paths.iter().filter(move |path| path.ends.iter().any(|end| end.node == node));
    if let Some(isolated) = (0..nodes.len()).find(|node| paths_of(*node).next().is_none()) {
        if nodes.len() > 1 {
            sink.error(
                &nodes[isolated].span,
                format!("{} has no heartbeat path", nodes[isolated].display_name()),
            )
            .help("remove `heartbeat = \"none\"` from one port of every node");
        }
        return;
    }
    // The VLANs of one NIC or bond fail together.
    let has_one_wire = |node: usize| {
        let port = |path: &Path| {
            let end = path.ends.iter().find(|end| end.node == node)?;
            let is_network = matches!(path.kind, PathKind::Lan | PathKind::Crossover);
            is_network.then(|| &nodes[node].nics[end.port])
        };
        let first = paths_of(node).next().and_then(port);
        paths_of(node)
            .skip(1)
            .all(|path| port(path).zip(first).is_some_and(|(a, b)| a.shares_wire(b)))
    };
    // A voter may have a single path: its loss is no worse than that of any voter.
    let single_wire_nodes: Vec<usize> =
        (0..nodes.len()).filter(|node| nodes[*node].runs_groups() && has_one_wire(*node)).collect();
    let [at, ..] = single_wire_nodes[..] else { return };
    let Some(only) = paths_of(at).next() else { return };
    let carries_heartbeats = |nic: &&super::nic::Nic| nic.transport() != Transport::None;
    if let Some(bond) =
        nodes[at].nics.iter().find(carries_heartbeats).filter(|nic| nic.bond.is_some())
        && nodes.len() > 1
        && deadtime < Duration::from_secs(1)
    {
        sink.warning(&bond.span, "one broken cable of this bond can cause a failover")
.because("it is the only heartbeat path, and gigabit copper may report a lost carrier only after 750ms")
.help("add a crossover cable or a serial link, or write `profile = \"patient\"`");
    }
    match nodes.len() {
        1 => return,
        _ if paths_of(at).count() > 1 => sink
            .warning(
                &nodes[at].span,
                format!("all heartbeat paths of {} use one NIC or bond", nodes[at].display_name()),
            )
            .because("its VLANs fail together")
            .help("add a crossover cable or a serial link"),
        2 => sink
            .warning(first.span.clone(), format!("`{}` is the only heartbeat path", only.name))
            .because("if it fails, both nodes are up and each considers the other dead")
            .help("add a crossover cable or a serial link, to avoid split brain"),
        _ => {
            let names: Vec<_> =
                single_wire_nodes.iter().map(|node| nodes[*node].display_name()).collect();
            sink.warning(
                &nodes[at].span,
                format!("`{}` is the only heartbeat path of {}", only.name, and(&names)),
            )
            .because("if it fails, the cluster loses a healthy node")
            .help("add a `crossover` NIC on a separate switch, or serial links")
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_can_tell_all_paths_of_a_pair_apart() {
        let mut tags = Vec::new();
        for name in ["crossover", "lan", "serial", "disk"]
            .into_iter()
            .flat_map(|word| (0..limits::PATHS).map(move |n| numbered_name(word, n)))
        {
            let tag = operator::tag(&name);
            assert!(!tags.contains(&tag));
            tags.push(tag);
        }
    }
}
