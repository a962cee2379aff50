//! Clones: groups that run on several nodes at once.
//!
//! Checks the members of a clone, and on how many nodes it can run. `constraints` checks its rules
//! with other groups.

use kodo_engine::limits;
use toml::Spanned;

use super::Groups;
use crate::cluster::{Member, Vip};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::shared::value::Clones;

/// Refuses exclusive members: a clone may have none.
pub(crate) fn refuse_exclusive_members(
    sink: &mut DiagnosticSink<'_>,
    clones: &Spanned<Clones>,
    members: &[Spanned<Member>],
    guarded: Option<&Spanned<bool>>,
    vips: &[Vip],
) {
    if let Some(volume) = members.iter().find(|member| member.get_ref().volume().is_some()) {
        sink.error(clones, "a group with a volume cannot be a clone")
            .see(volume, "a volume is mounted on one node at a time")
            .because(
                "a clone runs on several nodes at once, and two nodes must never write to one \
                 file system",
            )
            .help("remove `clones`");
    }
    let vip = |member: &&Spanned<Member>| matches!(member.get_ref(), Member::Vip(at) if !vips[*at].routed);
    if let Some(vip) = members.iter().find(vip) {
        sink.error(clones, "a group with a VIP cannot be a clone")
            .see(vip, "a VIP is on one node at a time, unless it is `routed`")
            .because("a clone runs on several nodes at once, so it cannot have exclusive members")
            .help(
                "move the VIP to its own group, and add a `[[colocation]]` with this group and \
                 `score = \"must\"`",
            );
    }
    if let Some(guarded) = guarded {
        sink.error(clones, "a guarded group cannot be a clone")
            .see(guarded, "it runs on one node at a time")
            .because(
                "`guarded` guarantees a single owner of the data, but a clone has several \
                 instances",
            )
            .help("remove one of the two");
    }
}

/// On how many nodes a clone runs, before the nodes that may run it are known.
pub(crate) fn requested_instances(clones: Clones) -> u8 {
    match clones {
        Clones::All => u8::MAX,
        Clones::On(count) => count,
    }
}

/// Checks each clone against the nodes that may run it. For "all", counts these nodes.
pub(crate) fn resolve_instance_counts(
    sink: &mut DiagnosticSink<'_>,
    nodes: &Nodes,
    groups: &mut Groups,
) {
    if !nodes.complete {
        return;
    }
    for (group, places) in groups.list.iter_mut().zip(&groups.places) {
        let Some((wanted, place)) = group.clones.zip(places.clones.clone()) else {
            continue;
        };
        let eligible = (0..nodes.list.len()).filter(|node| group.may_run(*node));
        let eligible = u8::try_from(eligible.count()).unwrap_or(u8::MAX);
        if usize::from(wanted) > limits::NODES {
            group.clones = Some(eligible);
        } else if wanted > eligible && eligible > 0 {
            let nodes = match eligible {
                1 => "one node".to_owned(),
                more => format!("{more} nodes"),
            };
            let message = format!("`{}` cannot run on {wanted} nodes", group.name);
            sink.error(place, message)
                .because(format!("{nodes} may run it, and a node runs at most one instance"))
                .help(format!(
                    "write {eligible} or less, or \"all\"; or allow more nodes with `prefer` and \
                     `[[location]]`"
                ));
        }
    }
}
