//! `corosync.conf`: the time after which a Pacemaker cluster declares a node dead.

use super::File;
use super::draft::{Draft, Place, Timing};
use super::text::lines;
use super::time::Time;

/// Default token timeout in milliseconds, since Corosync 3.1. It was shorter before.
const TOKEN: u64 = 3_000;
/// Default addition for each node after the second.
const COEFFICIENT: u64 = 650;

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
