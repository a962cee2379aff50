//! The partitions of nodes: for operators' commands, and for heartbeats.

use core::time::Duration;

use kodo_engine::limits;

use super::{Node, Nodes};
use crate::cluster::{Path, PathEnd, PathKind};
use crate::diagnostic::DiagnosticSink;

/// Warns if only some nodes have a state partition.
pub(crate) fn validate(sink: &mut DiagnosticSink<'_>, nodes: &Nodes) {
    let Some(first) = nodes.list.iter().find_map(|node| node.state_partition.as_ref()) else {
        return;
    };
    let without = nodes.list.iter().filter(|node| node.state_partition.is_none());
    let without: Vec<&str> = without.map(Node::display_name).collect();
    if !without.is_empty() {
        sink.warning(
            first,
            format!("{} does not store operator settings on disk", without.join(" and ")),
        )
        .because(
            "after a power loss of all nodes, operator settings return only when a node with a \
             state partition is back; its settings then override any that were made in the \
             meantime",
        )
        .help("give every node a `state_partition`, or none");
    }
}

/// The heartbeat path between the nodes that name a `heartbeat_partition`.
pub(crate) fn heartbeat_disk_path(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    keepalive: Duration,
) -> Option<Path> {
    let first = nodes.iter().find_map(|node| node.heartbeat_partition.as_ref())?;
    let name = &first.get_ref().0;
    let mut ends = Vec::new();
    for (node, table) in nodes.iter().enumerate() {
        let Some(own) = &table.heartbeat_partition else { continue };
        ends.push(PathEnd { node, port: table.serial.len() });
        if own.get_ref().0 != *name {
            sink.error(own, "the nodes name different heartbeat partitions")
                .see(first, "the first one")
                .because("all nodes write to the same partition, on a shared disk")
                .help(format!("write \"{name}\" here too"));
        }
        if let Some(state) =
            table.state_partition.as_ref().filter(|partition| partition.get_ref().0 == *name)
        {
            sink.error(own, format!("the partition {name} is already in use"))
                .see(state, "it is named here")
                .help("create a partition of 1 MB for heartbeats, on a shared disk");
        }
    }
    if ends.len() < 2 {
        sink.error(first, "no other node has a `heartbeat_partition`")
            .help("write the same line in every node that is attached to the disk");
    }
    let kind = PathKind::Disk;
    let budget = limits::FRAME;
    Some(Path { name: "disk".to_owned(), kind, index: 0, ends, keepalive, budget, public: false })
}
