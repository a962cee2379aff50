//! Reports which disks have stored an order, so that it survives a power loss.
//!
//! Owns the short wait until the nodes that will store the order report that they have. The order
//! itself never waits: the cluster accepted it before.

use std::thread::sleep;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kodo_api::{Disk, Status};

use crate::client::Client;

/// A write takes milliseconds. The command does not wait for a slower disk.
const PATIENCE: Duration = Duration::from_secs(2);
const LOOK: Duration = Duration::from_millis(100);

/// One line about the disks of these nodes that have stored the order.
pub(crate) fn line(client: &Client, nodes: &[String]) -> String {
    let begun = Instant::now();
    loop {
        let status = client.status();
        let kept = status.map_or(Vec::new(), |status| kept(&status, nodes));
        if kept.len() == nodes.len() || begun.elapsed() >= PATIENCE {
            return words(nodes, &kept);
        }
        sleep(LOOK);
    }
}

/// Those of the nodes that have the order on disk.
fn kept<'a>(status: &Status, nodes: &'a [String]) -> Vec<&'a String> {
    let has = |name: &&String| {
        let mut known = status.nodes.iter();
        known.any(|node| node.name == **name && node.disk == Disk::Kept)
    };
    nodes.iter().filter(has).collect()
}

fn words(nodes: &[String], kept: &[&String]) -> String {
    let late = nodes.iter().filter(|node| !kept.contains(node)).join(", ");
    let late = match late.is_empty() {
        true => late,
        false => format!("not confirmed yet on {late}: see `kodo status`"),
    };
    let kept = kept.iter().join(", ");
    let kept = match kept.is_empty() {
        true => kept,
        false => format!("kept through a loss of all power on {kept}"),
    };
    let parts = [kept, late];
    parts.iter().filter(|part| !part.is_empty()).join("; ") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_confirmed_is_called_kept() {
        let nodes = ["node1", "node2"].map(str::to_owned);
        let all = [&nodes[0], &nodes[1]];
        assert_eq!(words(&nodes, &all), "kept through a loss of all power on node1, node2\n");
        assert_eq!(
            words(&nodes, &all[1..]),
            "kept through a loss of all power on node2; not confirmed yet on node1: see `kodo status`\n"
        );
        assert_eq!(words(&nodes, &[]), "not confirmed yet on node1, node2: see `kodo status`\n");
    }
}
