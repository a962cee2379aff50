//! Simulates the loss of each node, as `kodo simulate --fail` does, and reports each group that
//! then runs nowhere.

use kodo_config::Cluster;
use kodo_engine::types::{GroupId, NodeId, NodeSet};
use kodo_simulation::{Action, Event, PredictedState, judged};

use crate::model::draft::Draft;
use crate::model::note::Importance;

pub(super) fn check(draft: &mut Draft, cluster: &Cluster) {
    let Ok(config) = kodo_simulation::config(cluster) else { return };
    let all = NodeSet::first(config.nodes.len());
    let name = |node: NodeId| config.nodes[node.index()].as_str();
    let is_guessed = |node: &NodeId| draft.find_node(name(*node)).is_some_and(|old| old.is_guessed);
    let guessed: NodeSet = all.iter().filter(is_guessed).collect();
    if let Some(place) = draft.needs_no_quorum.clone().filter(|_| all.len() > 2) {
        let why = "groups run only while a majority of the nodes is up, where the last old machine still served: see `split_brain`";
        draft.add_note(Importance::NoFailover, &place, &format!("{} nodes", all.len()), why);
    }
    for id in config.group_ids() {
        let outage = |absent| {
            find_outage(PredictedState::new(config.clone(), absent), all.minus(absent), id)
        };
        let why = outage(NodeSet::EMPTY).or_else(|| {
            // A node that does not exist has a vote too.
            let has_guessed_nodes = !guessed.is_empty() && all.minus(guessed).len() > 1;
            let why = has_guessed_nodes.then(|| outage(guessed))??;
            let names: Vec<&str> = guessed.iter().map(name).collect();
            let names = names.join(" and ");
            Some(format!("without {names}, {why}. Remove each `[[node]]` that is not a machine"))
        });
        let own = config.groups[id.index()].name.as_str();
        if let Some((why, group)) = why.zip(draft.groups.iter().find(|group| group.name == own)) {
            draft.add_note(
                Importance::NoFailover,
                &group.place.clone(),
                &format!("the group {own}"),
                &why,
            );
        }
    }
}

/// When and why a group runs on none of these nodes: from the start, or after one of them has
/// failed.
fn find_outage(mut healthy: PredictedState, nodes: NodeSet, group: GroupId) -> Option<String> {
    if let Some(why) = why_not_placed(&mut healthy, nodes, group) {
        return Some(format!("it does not start: {why}"));
    }
    nodes.iter().find_map(|node| {
        let name = healthy.config().nodes[node.index()].as_str();
        let mut future = healthy.clone();
        future.happen(Event::Fail, name).ok()?;
        let why = why_not_placed(&mut future, nodes.without(node), group)?;
        Some(format!("it runs nowhere after {name} has failed: {why}"))
    })
}

/// Runs the placement. Returns the reason if the group then runs on none of these nodes.
fn why_not_placed(future: &mut PredictedState, nodes: NodeSet, group: GroupId) -> Option<String> {
    let actions = future.settle();
    if !future.runs(group).is_empty() {
        return None;
    }
    if actions.contains(&Action::Quorum(false)) {
        return Some("the remaining nodes have no quorum".to_owned());
    }
    let verdicts = future.why(group).into_iter().filter(|(node, _)| nodes.contains(*node));
    let verdicts: Vec<String> =
        verdicts.map(|(node, verdict)| judged(future.config(), node, verdict)).collect();
    Some(verdicts.join("; "))
}
