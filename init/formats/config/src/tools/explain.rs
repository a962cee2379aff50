//! `kodo explain timing`: every time limit of a cluster file, its origin, and how long clients wait
//! after each kind of failure.
//!
//! This module has the text; `kodo_engine::timing` does the arithmetic. The times
//! are limits of the protocol. The bench measures the delays that a machine adds, such as emulation
//! or a slow disk behind a service.

mod bounds;
mod outages;
mod page;
mod routed;
mod waits;

use kodo_engine::limits::MISSED;
use kodo_settings::time::ExactDuration;

use self::bounds::TimeLimits;
use self::page::Page;
use crate::cluster::node::serial_bits;
use crate::cluster::{Cluster, Path, PathKind, Profile, SplitBrain, Transport};

pub use self::outages::Outages;

/// The whole page for a cluster.
#[must_use]
pub fn timing(cluster: &Cluster) -> String {
    let mut page = Page::default();
    page.title(&format!(
        "Timing of cluster {}, profile \"{}\"",
        cluster.name,
        cluster.timing.profile.word()
    ));
    let bounds = TimeLimits::new(cluster);
    explain_settings(&mut page, cluster);
    bounds.write(&mut page, cluster);
    explain_paths(&mut page, cluster);
    waits::explain_failures(&mut page, cluster, &bounds);
    waits::explain_partition(&mut page, cluster, &bounds);
    if cluster.timing.profile == Profile::Fast {
        waits::explain_fast_profile(&mut page);
    }
    page.text
}

fn explain_settings(page: &mut Page, cluster: &Cluster) {
    let timing = &cluster.timing;
    let written = timing.written;
    let profile = format!("From profile \"{}\".", timing.profile.word());
    page.heading("Settings");
    let mut row = |name, value, what: &str, written, otherwise: &str| {
        let origin = if written { "Set in the file." } else { otherwise };
        page.row(name, &ExactDuration(value).to_string(), &format!("{what} {origin}"));
    };
    row(
        "keepalive",
        timing.keepalive,
        "Interval between heartbeats on every path.",
        written.keepalive,
        &profile,
    );
    row(
        "warntime",
        timing.warntime,
        "Silence after which a node is reported as late.",
        written.warntime,
        match timing.profile {
            Profile::Prompt => "Half of deadtime, or one and a half keepalives if that is more.",
            _ => "Half of deadtime.",
        },
    );
    row(
        "deadtime",
        timing.deadtime,
        "Silence on every path after which a node is declared dead.",
        written.deadtime,
        &profile,
    );
    let others = match cluster.nodes.len() {
        2 => "the other node before it decides alone",
        _ => "the other nodes before it decides without them",
    };
    row(
        "initdead",
        cluster.initdead(),
        &format!(
            "After booting, a node waits this long for {others}. The wait starts when every \
             path has had carrier for deadtime, or after linkwait at the latest."
        ),
        written.initdead,
        match cluster.split_brain {
            SplitBrain::Accept | SplitBrain::Fence if cluster.nodes.len() > 1 => {
                "Twice deadtime, at least 32s: with classic spanning tree a switch port \
                 forwards nothing for 30s after link-up, and this policy relies on silence \
                 alone. If no port blocks, write 10s."
            }
            _ => "Twice deadtime, at least 10s.",
        },
    );
    row(
        "linkwait",
        timing.linkwait,
        "The longest that a missing carrier can delay that wait.",
        written.linkwait,
        "10s is longer than gigabit autonegotiation.",
    );
    row(
        "release",
        timing.release,
        "R: the longest time that removing a VIP from the network may take.",
        written.release,
        &profile,
    );
    page.row(
        "watchdog",
        &ExactDuration(cluster.watchdog.timeout).to_string(),
        "The watchdog resets a node whose decision loop has not fed it for this long. Some \
         hardware takes longer, Intel's TCO at least 6s: the node's status shows the real \
         timeout, and a node that would be reset too late runs no guarded group.",
    );
}

fn is_udp(cluster: &Cluster, path: &Path) -> bool {
    path.ends.iter().any(|end| cluster.nodes[end.node].nics[end.port].heartbeat == Transport::Udp)
}

fn explain_paths(page: &mut Page, cluster: &Cluster) {
    page.heading("Heartbeat paths");
    for path in &cluster.paths {
        let interval = ExactDuration(path.keepalive).to_string();
        let baud = match path.kind {
            PathKind::Serial => path
                .ends
                .iter()
                .filter_map(|end| cluster.nodes.get(end.node)?.serial.get(end.port))
                .map(|line| line.baud)
                .min(),
            PathKind::Lan | PathKind::Crossover | PathKind::Disk => None,
        };
        let text = match (path.kind, baud) {
            (PathKind::Crossover, _) if path.ends.len() == 2 => {
                "Heartbeat interval on the cable between the nodes.".to_owned()
            }
            (PathKind::Crossover, _) => format!(
                "Heartbeat interval on the private switch between {} nodes.",
                path.ends.len()
            ),
            (PathKind::Lan, _) if is_udp(cluster, path) => {
                format!("Heartbeat interval on the public network, UDP port {}.", cluster.udp_port)
            }
            (PathKind::Lan, _) => "Heartbeat interval on the public network.".to_owned(),
            (PathKind::Disk, _) => "Heartbeat interval on the shared disk.".to_owned(),
            (PathKind::Serial, baud) => {
                let baud = baud.unwrap_or(1).max(1);
                let share = u128::from(serial_bits(path.budget)) * 100_000
                    / path.keepalive.as_millis().max(1)
                    / u128::from(baud);
                format!(
                    "{baud} baud; heartbeats of up to {} bytes use {share}% of the link, 50% \
                     is allowed.",
                    path.budget
                )
            }
        };
        page.row(&path.name, &interval, &text);
    }
    page.paragraph("");
    page.paragraph(&format!(
        "A path is down after {MISSED} of its intervals without a heartbeat, or at once when \
         it loses carrier. That raises an alert, but causes no failover while another path is \
         up."
    ));
}
