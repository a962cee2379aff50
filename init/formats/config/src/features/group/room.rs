//! Weights and capacities by themselves: refuses a group that fits on no node, and sums that are
//! out of range.

use toml::Spanned;

use super::Groups;
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;

/// Checks every weight against the nodes that may run the group.
pub(crate) fn validate(sink: &mut DiagnosticSink<'_>, nodes: &Nodes, groups: &Groups) {
    let mut sum = 0u32;
    for (group, places) in groups.list.iter().zip(&groups.places) {
        let Some(place) = &places.weight else {
            continue;
        };
        sum += u32::from(group.weight);
        if sum >= u32::from(u16::MAX) {
            sink.error(place, format!("the total weight of the groups is {sum}"))
                .because(format!(
                    "a node without `capacity` has a capacity of {}, and all groups must fit \
                     on it",
                    u16::MAX - 1
                ))
                .help("use larger units for weights and capacities");
            return;
        }
        let eligible = (0..nodes.list.len()).filter(|node| group.may_run(*node));
        let eligible: Vec<_> = eligible.map(|node| &nodes.list[node]).collect();
        let capacities: Option<Vec<&Spanned<u16>>> =
            eligible.iter().map(|node| node.capacity.as_ref()).collect();
        // A node without a capacity has room for everything.
        let Some(capacities) = capacities else {
            continue;
        };
        let largest = capacities.iter().max_by_key(|capacity| *capacity.get_ref());
        let Some(largest) = largest.filter(|largest| *largest.get_ref() < group.weight) else {
            continue;
        };
        sink.error(
            place,
            format!("the weight of `{}` exceeds the capacity of every node", group.name),
        )
        .see(largest, "the largest capacity among the nodes that may run it")
        .because(format!(
            "its weight is {}, and the largest capacity is {}, so it could never run",
            group.weight,
            largest.get_ref()
        ))
        .help("correct its `weight` or the nodes' `capacity`, or allow a larger node to run it");
    }
}
