//! How long the clients of routed VIPs wait.

use super::bounds::TimeLimits;
use super::page::{Page, ms};
use crate::cluster::{Cluster, Group, Member};

/// The longest time that a router needs to notice a silent node; `None` without BGP peers.
pub(super) fn detection_time(cluster: &Cluster) -> Option<core::time::Duration> {
    let timeouts = cluster.bgp.iter().flat_map(|speaker| {
        speaker
            .peers
            .iter()
            .map(|peer| if peer.session.bfd { speaker.bfd * 3 } else { peer.session.hold_time })
    });
    timeouts.max()
}

/// Whether a group has a VIP that is announced by BGP.
pub(super) fn is_routed(cluster: &Cluster, group: &Group) -> bool {
    group.members.iter().any(|member| matches!(member, Member::Vip(at) if cluster.vips[*at].routed))
}

/// Explains failovers and moves of groups with routed VIPs.
pub(super) fn explain_failures(page: &mut Page, cluster: &Cluster, bounds: &TimeLimits) {
    let Some(noticed) = detection_time(cluster) else { return };
    let (clones, others): (Vec<_>, Vec<_>) = cluster
        .groups
        .iter()
        .filter(|group| is_routed(cluster, group))
        .partition(|group| group.clones.is_some());
    let names = |groups: &[&Group]| {
        groups.iter().map(|group| group.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let detection = "three intervals of BFD, or the hold time of a peer without it; a router with a longer interval of its own takes longer";
    if !others.is_empty() {
        page.case(
            &format!("Any failover of {}, whose VIPs are routed", names(&others)),
            "as above + the routers' delay",
            &format!(
                "The new route has a lower MED. Routers that ignore it, as where each rack has its own AS, keep the old route \
                 for {}: {detection}. If PID 1 hangs, that begins after {}.",
                ms(noticed),
                ms(bounds.deadtime)
            ),
        );
        page.case(
            &format!("kodo move of {}", names(&others)),
            "stop + S + the routers' delay",
            "The old route stays until the routers have the new one. The connections of services and proxies are reset.",
        );
    }
    if !clones.is_empty() {
        page.case(
            &format!("Power loss of a node of {}, which is active-active", names(&clones)),
            &ms(noticed).to_string(),
            &format!(
                "Its share of the clients waits until the routers drop its route: {detection}."
            ),
        );
    }
}
