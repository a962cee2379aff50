//! Builds the simulation's state from the status of a running cluster's node.
//!
//! Refuses a status that leaves something open (an older node, another file, no view), because a
//! guess would look like an answer.

use kodo_api::{ClusterRole, Group, GroupFacts, NodeHealth, Status, View};
use kodo_engine::config::Config;
use kodo_engine::placement::{GroupInput, NodeStates, PlacementChange, PlacementResult};
use kodo_engine::surface::Health;
use kodo_engine::types::{NodeId, NodeSet};

use super::{PredictedState, words};

/// The error for an older node, whose status lacks some facts.
const TOO_OLD: &str = "the node that answered is too old to report its whole state: name a newer one \
                   with --node";

impl PredictedState {
    /// The cluster as it is now. `config` is the file that the answering node runs.
    ///
    /// # Errors
    /// When that node cannot know the state: it is not a member of a view, does not hear all
    /// members, runs another file, or is too old to report it.
    pub fn running(config: Config, status: &Status) -> Result<PredictedState, String> {
        view(status)?;
        if status.file.is_empty() {
            return Err(TOO_OLD.to_owned());
        }
        if status.file != format!("{:016x}", config.file_hash) {
            return Err(format!(
                "{} runs another cluster file than this one: give the file that it runs, and the \
                 new one after --apply",
                status.node
            ));
        }
        PredictedState::from_status(config, status)
    }

    /// The cluster as it is now, after a switch of all nodes to another file. The stops and starts
    /// of the switch itself are left out.
    ///
    /// # Errors
    /// When the answering node cannot know the state, see [`PredictedState::running`].
    pub fn under(config: Config, status: &Status) -> Result<PredictedState, String> {
        let mut future = PredictedState::from_status(config, status)?;
        future.other_file = NodeSet::EMPTY;
        Ok(future)
    }

    /// Builds the state of the nodes and groups that the file has from a status.
    fn from_status(config: Config, status: &Status) -> Result<PredictedState, String> {
        let view = view(status)?;
        let mut future = PredictedState::new(config, NodeSet::EMPTY);
        future.nodes =
            NodeStates { members: nodes(&future.config, &view.members)?, ..NodeStates::default() };
        future.written_off = nodes(&future.config, &view.written_off)?;
        future.maintenance = status.maintenance;
        for node in &status.nodes {
            let id = words::node(&future.config, &node.name)?;
            let facts = node.placement.ok_or(TOO_OLD)?;
            future.health[id.index()] = match node.health {
                NodeHealth::Green => Health::Green,
                NodeHealth::Yellow => Health::Yellow,
                NodeHealth::Red => Health::Red,
                NodeHealth::Unknown => {
                    return Err(format!("{} is newer than this kodo", status.node));
                }
            };
            let member = future.nodes.members.contains(id);
            if member && node.role == ClusterRole::Dead {
                return Err(format!(
                    "{} cannot reach {}, a member of its view: it is cut off, or the cluster is \
                     just changing. Ask again, or name another node with --node",
                    status.node, node.name
                ));
            }
            let own = &mut future.nodes;
            let marks = [
                (&mut own.leaving, facts.leaving),
                (&mut own.standby, node.standby),
                (&mut own.foreign, facts.foreign),
                (&mut own.reachable, facts.reachable),
                (&mut own.lost, facts.lost),
                (&mut own.found, facts.found),
                (&mut own.unsteady, facts.unsteady),
                (&mut future.quarantined, node.quarantined),
                (&mut future.other_file, member && !node.same_file),
            ];
            for (set, yes) in marks {
                if yes {
                    *set = set.with(id);
                }
            }
        }
        for group in &status.groups {
            let Ok(id) = words::group(&future.config, &group.name) else {
                continue;
            };
            let n = id.index();
            let facts = group.placement.as_ref().ok_or(TOO_OLD)?;
            let state = state(&future.config, facts)?;
            future.placed[n] =
                PlacementResult { nodes: state.planned, step: PlacementChange::Stay };
            future.states[n] = state;
            future.unmanaged[n] = !group.managed;
            let stuck = group.stuck_on.as_deref();
            let stuck = stuck.map(|node| words::node(&future.config, node));
            future.stuck[n] = stuck.transpose()?;
            future.once[n] = facts.prefer.as_ref().is_some_and(|preference| preference.once);
        }
        let promoting = status.groups.iter().filter(|group| group.promotes.is_some());
        for group in promoting {
            future.set_promotion_scores(group)?;
        }
        future.fresh = false;
        Ok(future)
    }

    /// Sets the promotion scores of a group's instances. An instance that runs but is not in the
    /// list has reported that it must not be promoted.
    fn set_promotion_scores(&mut self, group: &Group) -> Result<(), String> {
        let id = words::group(&self.config, &group.name).ok();
        let promoted = id.and_then(|id| Some((id, self.config.promoted(id)?.0)));
        let Some((id, clone)) = promoted else {
            return Ok(());
        };
        let mut unfit = self.states[clone.index()].holders;
        let state = &mut self.states[id.index()];
        for fit in &group.promotion {
            let node = words::node(&self.config, &fit.node)?;
            state.scores[node.index()] = fit.score;
            unfit = unfit.without(node);
        }
        state.unfit = unfit;
        Ok(())
    }
}

/// The view of the answering node; an error if it is not a member.
fn view(status: &Status) -> Result<&View, String> {
    status.view.as_ref().ok_or_else(|| {
        format!(
            "{} is not a member of the cluster at present, so it does not know its state: name \
             another node with --node",
            status.node
        )
    })
}

fn state(config: &Config, facts: &GroupFacts) -> Result<GroupInput, String> {
    let prefer = facts.prefer.as_ref();
    let prefer = prefer.map(|preference| {
        Ok::<_, String>((words::node(config, &preference.node)?, preference.pending))
    });
    Ok(GroupInput {
        holders: nodes(config, &facts.holders)?,
        planned: nodes(config, &facts.planned)?,
        banned: nodes(config, &facts.banned)?,
        cut_off: nodes(config, &facts.cut_off)?,
        waiting: nodes(config, &facts.waiting)?,
        prefer: prefer.transpose()?,
        damped: facts.damped,
        first: facts.first,
        ..GroupInput::default()
    })
}

fn nodes(config: &Config, names: &[String]) -> Result<NodeSet, String> {
    let ids: Result<Vec<NodeId>, String> =
        names.iter().map(|name| words::node(config, name)).collect();
    Ok(ids?.into_iter().collect())
}
