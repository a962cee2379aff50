//! `corosync.conf`: the rings of a Pacemaker cluster, and the time after which it declares a node dead.

use std::collections::BTreeMap;

use super::File;
use super::hacf::udp_port;
use super::text::lines;
use crate::model::draft::{Draft, Place, Timing};
use crate::model::network::{Medium, NodeAddress, Traffic};
use crate::model::time::Time;

/// Default token timeout in milliseconds, since Corosync 3.1. It was shorter before.
const TOKEN: u64 = 3_000;
/// Default addition for each node after the second.
const COEFFICIENT: u64 = 650;
const UDP_PORT: u16 = 5405;

/// The default time until a cluster of this size declares a node dead.
pub(crate) fn usual(nodes: usize) -> Time {
    let nodes = u64::try_from(nodes).unwrap_or(u64::MAX);
    deadtime(TOKEN, COEFFICIENT, None, nodes)
}

/// The sum of the token timeout and the consensus timeout.
fn deadtime(token: u64, more: u64, consensus: Option<u64>, nodes: u64) -> Time {
    let token = token.saturating_add(more.saturating_mul(nodes.saturating_sub(2)));
    let consensus = consensus.unwrap_or(token.saturating_mul(6) / 5);
    Time(token.saturating_add(consensus).max(1))
}

/// Whether this is Corosync's configuration. Other programs have `service` blocks too.
pub(crate) fn is_corosync(text: &str) -> bool {
    text.lines().any(|line| match block(line.trim()) {
        Some("totem" | "nodelist") => true,
        Some("quorum") => text.contains("corosync_votequorum"),
        Some("service") => text.contains("pacemaker"),
        _ => false,
    })
}

/// The name of the block that a line opens.
fn block(line: &str) -> Option<&str> {
    line.split('#').next()?.trim_end().strip_suffix('{').map(str::trim)
}

/// Reads the files of all nodes. The longest time is used.
pub(crate) fn read(draft: &mut Draft, files: &[File<'_>]) {
    if let Some(file) = files.first() {
        rings(draft, *file);
    }
    for (file, text) in files {
        let mut place = Place::new(file, 1);
        let (mut token, mut more, mut consensus) = (TOKEN, COEFFICIENT, None);
        let mut nodes = 0_u64;
        for (at, line) in lines(file, text) {
            if block(line) == Some("node") {
                nodes += 1;
            }
            let (key, value) = line.split_once(':').unwrap_or_default();
            match (key.trim(), value.trim().parse()) {
                ("token", Ok(value)) => (token, place) = (value, at),
                ("token_coefficient", Ok(value)) => more = value,
                ("consensus", Ok(value)) => consensus = Some(value),
                _ => {}
            }
        }
        let deadtime = deadtime(token, more, consensus, nodes);
        let known = draft.timing.as_ref().map(|known| known.deadtime);
        if known < Some(deadtime) {
            draft.timing = Some(Timing {
                keepalive: Time(1_000),
                deadtime,
                source: format!("{place}: `token` plus `consensus`"),
                place: Some(place),
                ..Timing::default()
            });
        }
    }
}

/// Adds a medium for each ring, with the nodes' addresses if they are numeric.
fn rings(draft: &mut Draft, (file, text): File<'_>) {
    let new = |place| Medium { traffic: Traffic::Udp, interface: None, addresses: vec![], place };
    let mut rings: BTreeMap<u8, Medium> = BTreeMap::new();
    let mut port = None;
    // The name and the addresses in the current block.
    let (mut name, mut addresses) = (None, Vec::new());
    for (place, line) in lines(file, text) {
        let (key, value) = line.split_once(':').unwrap_or((line, ""));
        let (key, value) = (key.trim(), value.trim());
        let ring =
            key.strip_prefix("ring").and_then(|rest| rest.strip_suffix("_addr")?.parse().ok());
        match (key, ring) {
            (_, Some(ring)) => match value.parse() {
                Ok(address) => addresses.push((ring, address, place)),
                Err(_) => {
                    rings.entry(ring).or_insert_with(|| new(place));
                    // Without `name`, the host name on ring 0 is the node's name.
                    name = name.or((ring == 0).then_some(value));
                }
            },
            ("name", _) => name = Some(value),
            ("ringnumber" | "linknumber", _) if let Ok(ring) = value.parse() => {
                rings.entry(ring).or_insert_with(|| new(place));
            }
            ("mcastport", _) => port = port.or(udp_port(value)),
            ("}", _) => {
                let node = name.take().map(str::to_owned);
                for (ring, address, place) in addresses.drain(..) {
                    let ring = rings.entry(ring).or_insert_with(|| new(place));
                    ring.addresses.push(NodeAddress { node: node.clone(), address });
                }
            }
            _ => {}
        }
    }
    rings.entry(0).or_insert_with(|| new(Place::new(file, 1)));
    draft.media.extend(rings.into_values());
    draft.udp_port = port.or(Some(UDP_PORT));
}
