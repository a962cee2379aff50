//! The time limits that follow from the file, each with its origin.

use core::time::Duration;

use kodo_engine::limits::{EXTRA_HEARTBEATS, FENCE_WAIT};
use kodo_engine::timing::{RHO_PERCENT, tolerated_heartbeat_losses, wait_bound, wants_answers};
use kodo_netstack::limits::SEARCH;
use kodo_settings::time::ExactDuration;

use super::page::{Page, ms};
use crate::cluster::{Cluster, SplitBrain};

/// The time limits of the protocol for one cluster file.
pub(super) struct TimeLimits {
    pub(super) keepalive: Duration,
    pub(super) deadtime: Duration,
    pub(super) lease: Duration,
    pub(super) release: Duration,
    /// R of a guarded group: the longest time from the end of the lease to the release.
    pub(super) guard: Duration,
    /// W: the longest silence of a node that may still hold a group.
    pub(super) wait: Duration,
    /// W of a guarded group, if the file has one.
    pub(super) guarded: Option<Duration>,
    /// How long a node that has booted neither votes nor grants.
    pub(super) hold_back: Duration,
    /// The time in which the survivors agree on a view; zero if there is only one survivor.
    agreement: Duration,
    /// The time to ask the witness after the loss of one node.
    witness_query: Duration,
    /// The wait before the other node is switched off.
    pub(super) fence: Duration,
}

impl TimeLimits {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let timing = &cluster.timing;
        let guard = cluster.guard();
        let guarded = cluster.groups.iter().any(|group| group.guarded);
        let total = cluster.votes();
        let has_node_with_half =
            cluster.nodes.iter().any(|node| u32::from(node.votes) * 2 == total);
        let when = |holds: bool, time: Duration| if holds { time } else { Duration::ZERO };
        Self {
            keepalive: timing.keepalive,
            deadtime: timing.deadtime,
            lease: timing.lease,
            release: timing.release,
            guard,
            wait: wait_bound(timing.lease, timing.release),
            guarded: guarded.then(|| wait_bound(timing.lease, guard)),
            hold_back: cluster.longest_wait(),
            agreement: when(cluster.nodes.len() > 2, timing.keepalive),
            witness_query: when(
                cluster.split_brain == SplitBrain::Witness && has_node_with_half,
                timing.keepalive,
            ),
            fence: when(cluster.split_brain == SplitBrain::Fence, FENCE_WAIT),
        }
    }

    /// The silence after which a group is taken over.
    pub(super) fn silence(&self, guarded: bool) -> Duration {
        let wait = match self.guarded {
            Some(wait) if guarded => wait,
            _ => self.wait,
        };
        self.deadtime.max(wait)
    }

    /// The shortest and the longest time from the holder's silent failure to the start of the group
    /// on another node.
    pub(super) fn takeover(&self, guarded: bool) -> [Duration; 2] {
        let silence = self.silence(guarded);
        let earliest = silence.saturating_sub(self.keepalive);
        [earliest + self.fence, silence + self.agreement + self.witness_query + self.fence]
    }

    /// The shortest and the longest time of a takeover, as text.
    pub(super) fn range(&self, guarded: bool) -> String {
        let [earliest, latest] = self.takeover(guarded);
        format!("{} .. {} + S", ms(earliest), ms(latest))
    }

    /// Writes the limits to the page.
    pub(super) fn write(&self, page: &mut Page, cluster: &Cluster) {
        let has_unguarded = cluster.groups.iter().any(|group| !group.guarded);
        page.heading("Derived values");
        self.write_lease(page, cluster);
        if has_unguarded || self.guarded.is_none() {
            page.row(
                "wait W",
                &ms(self.wait).to_string(),
                &format!(
                    "1.{RHO_PERCENT:02} * (L / 0.{:02} + R), allowing for {RHO_PERCENT}% clock \
                 drift. No node takes over from a silent lease holder earlier. W fits into \
                 deadtime, so deadtime decides.",
                    100 - RHO_PERCENT
                ),
            );
        }
        page.row(
            "gate",
            &ms(self.lease).to_string(),
            "Every packet to or from a VIP passes a gate on the NIC, which closes when the \
             lease expires. Only a running decision loop renews it, so if PID 1 stalls, its \
             VIPs are silent within L, whatever the kernel does.",
        );
        if let Some(wait) = self.guarded {
            page.row(
                "guard",
                &ms(self.guard).to_string(),
                &format!(
                    "R of a guarded group: release, one last keepalive in which the watchdog was \
                 fed, and the watchdog timeout of {}. The node may write the group's data \
                 until it is reset, so it counts as active until then.",
                    ExactDuration(cluster.watchdog.timeout)
                ),
            );
            page.row(
                "guarded wait",
                &ms(wait).to_string(),
                &format!(
                    "W of a guarded group: 1.{RHO_PERCENT:02} * (L / 0.{:02} + guard). The group \
                 fails over after this time, or earlier if its node reports that it stopped, \
                 is seen to have rebooted, or an operator confirms that it is down.",
                    100 - RHO_PERCENT
                ),
            );
        }
        page.row(
            "hold-back",
            &ms(self.hold_back).to_string(),
            "The longest wait in the file. After booting, a node neither votes nor grants \
             leases for this long, because it cannot remember what it granted before the \
             reboot.",
        );
        if !self.agreement.is_zero() {
            page.row(
                "agreement",
                &format!("<{}", ExactDuration(self.agreement)),
                &format!(
                    "The surviving nodes agree on the membership: a proposal, the answers and the \
                 plan, each sent at once or {} after the previous message. If another node \
                 fails meanwhile, this takes up to deadtime longer.",
                    ms(self.keepalive / EXTRA_HEARTBEATS)
                ),
            );
        }
        if !self.witness_query.is_zero() {
            page.row(
                "question",
                &format!("<{}", ExactDuration(self.witness_query)),
                "The surviving half queries the witness once per keepalive, and again when it \
                 may take over.",
            );
        }
        if !self.fence.is_zero() {
            page.row(
                "power-off",
                &ExactDuration(self.fence).to_string(),
                "A node without groups waits this long before it fences the silent node, so \
                 that the active node wins if it is still up. The BMC needs a few more \
                 seconds.",
            );
        }
        let confirmed = if wants_answers(self.lease, self.keepalive) {
            "The other nodes acknowledge a lease holder's heartbeat at once, because its \
                 lease is shorter than three keepalives."
        } else {
            "A heartbeat is acknowledged by another node's next heartbeat, up to a \
                 keepalive later."
        };
        page.row(
            "may be lost",
            &tolerated_heartbeat_losses(self.lease, self.keepalive).to_string(),
            &format!(
                "The number of consecutive heartbeats that may be lost on all paths before a \
                 healthy active node releases its groups. {confirmed}"
            ),
        );
        page.row(
            "survived stall",
            &ExactDuration(cluster.timing.survived_stall()).to_string(),
            "The longest time for which the active node may stand still without losing its lease. \
             After a longer stall its groups resume, unless another node has taken over.",
        );
        page.row(
            "address probe",
            &ExactDuration(SEARCH).to_string(),
            "Interval at which nodes probe for a foreign host that uses a VIP they may take \
             over, so that a failover need not wait for the probe. If the file lacks the MAC \
             address of a node's LAN NIC, probing starts at warntime instead.",
        );
        if cluster.runners().count() < 2 {
            return;
        }
        for (guarded, group_names) in group_kinds(cluster) {
            let [_, latest] = self.takeover(guarded);
            page.row(
                "failover",
                &ms(latest).to_string(),
                &format!(
                    "{}{}{}: the longest time from a silent failure of the active node to the \
                 start of its groups elsewhere{group_names}.",
                    if guarded { "The guarded wait" } else { "deadtime" },
                    if self.agreement.is_zero() { "" } else { " and agreement" },
                    match (self.witness_query.is_zero(), self.fence.is_zero()) {
                        (false, _) => " and the witness query",
                        (_, false) => " and the fencing delay",
                        _ => "",
                    },
                ),
            );
        }
    }

    fn write_lease(&self, page: &mut Page, cluster: &Cluster) {
        let origin = if cluster.timing.written.lease {
            "Set in the file.".to_owned()
        } else {
            format!(
                "The longest that fits: (deadtime / 1.{RHO_PERCENT:02} - R) * 0.{:02}.",
                100 - RHO_PERCENT
            )
        };
        let confirmed =
            match (cluster.split_brain, cluster.nodes.len()) {
                (SplitBrain::Accept | SplitBrain::Fence, _) => {
                    page.row("lease L", &ms(self.lease).to_string(), &format!(
                    "With this `split_brain` a lease does not expire through silence; L is how \
                     long the gate stays open after the active node's decision loop stalls. \
                     {origin}"));
                    return;
                }
                (SplitBrain::Ping, _) => {
                    "gets no acknowledgement from the other node or the ping targets"
                }
                (SplitBrain::Witness, _) => {
                    "gets no acknowledgement from a majority, or from half of the votes and the \
                 witness,"
                }
                (SplitBrain::Quorum, _) => "gets no acknowledgement from a majority",
            };
        page.row(
            "lease L",
            &ms(self.lease).to_string(),
            &format!(
                "An active node that {confirmed} for this long releases its VIPs, within R. L \
             counts from the sending of the last acknowledged heartbeat. {origin}"
            ),
        );
    }
}

/// The kinds of groups in the file: whether each is guarded, and a suffix for headings. The suffix
/// names the groups if the file has both kinds, and is empty otherwise.
pub(super) fn group_kinds(cluster: &Cluster) -> Vec<(bool, String)> {
    let kind = |guarded: bool| {
        let groups = cluster.groups.iter();
        let names =
            groups.filter(|group| group.guarded == guarded).map(|group| group.name.as_str());
        names.collect::<Vec<_>>()
    };
    match (&kind(false)[..], &kind(true)[..]) {
        (_, []) => vec![(false, String::new())],
        ([], _) => vec![(true, String::new())],
        (light, guarded) => vec![
            (false, format!(" ({})", light.join(", "))),
            (true, format!(" (guarded {})", guarded.join(", "))),
        ],
    }
}
