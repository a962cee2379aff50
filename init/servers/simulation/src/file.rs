//! Simulates a switch of all nodes to another cluster file.
//!
//! Owns the list of groups that stop, from the engine's own comparison, and the state of nodes and
//! groups that both files have. If running nodes would refuse the file, it must come with new
//! images; then groups are matched by name alone.

use kodo_config::Cluster;
use kodo_engine::config::{Config, Group};
use kodo_engine::limits;
use kodo_engine::placement::{GroupInput, NodeStates};
use kodo_engine::types::{GroupId, NodeId, NodeSet};

use super::{Action, PredictedState, words};

impl PredictedState {
    /// Switches all nodes from the file `old` to the file `new`. Nodes and groups with the same
    /// name are the same.
    ///
    /// Returns the groups that stop because they are gone or redefined, as lines of text. If
    /// running nodes would refuse the file, the first line says why.
    ///
    /// # Errors
    /// When a group would have to stop that is unmanaged or in maintenance. Then the old file
    /// stays.
    pub fn apply(&mut self, old: &Cluster, new: &Cluster) -> Result<Vec<String>, String> {
        let next = super::config(new)?;
        let (refused, stopped_groups) = match new.groups_to_stop(old) {
            Ok(stopped_groups) => (None, stopped_groups),
            Err(why) => {
                let why = format!("`kodo apply` would refuse it: {why}; with new images:");
                (Some(why), self.removed_groups(&next))
            }
        };
        let runs = |id: &GroupId| !self.states[id.index()].holders.is_empty();
        let pinned = |id: &&GroupId| self.is_pinned(id.index()) && runs(id);
        if let (None, Some(id)) = (&refused, stopped_groups.iter().find(pinned)) {
            let name = &self.config.groups[id.index()].name;
            return Err(format!(
                "refused: {name} would have to stop, but is unmanaged or in maintenance"
            ));
        }
        let stops = stopped_groups.iter().rev().flat_map(|group| {
            let runs = self.states[group.index()].holders;
            runs.iter().map(|node| Action::Stop(*group, node))
        });
        let stops = stops.map(|stop| words::action(&self.config, stop));
        let lines = refused.into_iter().chain(stops).collect();
        self.carry_state_over(&next, &stopped_groups);
        Ok(lines)
    }

    /// Groups that the new file does not have.
    fn removed_groups(&self, new: &Config) -> Vec<GroupId> {
        let known = |id: &GroupId| {
            let name = &self.config.groups[id.index()].name;
            new.groups.iter().any(|group| &group.name == name)
        };
        let all = (0..self.config.groups.len()).map(GroupId::from_index);
        all.filter(|id| !known(id)).collect()
    }

    /// Copies the state of nodes and groups to those of the same name in the new file. The
    /// `stopped_groups` must start again.
    fn carry_state_over(&mut self, config: &Config, stopped_groups: &[GroupId]) {
        let node = |old: NodeId| {
            let name = &self.config.nodes[old.index()];
            let new = config.nodes.iter().position(|known| known == name);
            new.map(NodeId::from_index)
        };
        let nodes = |old: NodeSet| -> NodeSet { old.iter().filter_map(node).collect() };
        let mut new = PredictedState::new(config.clone(), NodeSet::EMPTY);
        let own = &self.nodes;
        let unknown = NodeSet::first(config.nodes.len())
            .minus(nodes(NodeSet::first(self.config.nodes.len())));
        new.nodes = NodeStates {
            members: nodes(own.members).union(unknown),
            leaving: nodes(own.leaving),
            standby: nodes(own.standby),
            foreign: nodes(own.foreign),
            reachable: nodes(own.reachable).union(unknown),
            lost: nodes(own.lost),
            found: nodes(own.found).union(unknown),
            unsteady: nodes(own.unsteady),
            ..NodeStates::default()
        };
        new.quarantined = nodes(self.quarantined);
        new.written_off = nodes(self.written_off);
        new.decided = self.decided;
        new.maintenance = self.maintenance;
        for (old, health) in self.health.iter().enumerate() {
            if let Some(node) = node(NodeId::from_index(old)) {
                new.health[node.index()] = *health;
            }
        }
        for (n, group) in config.groups.iter().enumerate() {
            let same = |old: &Group| old.name == group.name;
            let Some(old) = self.config.groups.iter().position(same) else {
                continue;
            };
            let state = &self.states[old];
            let mut scores = [0; limits::NODES];
            for at in nodes(NodeSet::first(self.config.nodes.len())).iter() {
                let name = &config.nodes[at.index()];
                let before = self.config.nodes.iter().position(|known| known == name);
                scores[at.index()] = before.map_or(0, |before| state.scores[before]);
            }
            new.states[n] = GroupInput {
                unfit: nodes(state.unfit),
                scores,
                holders: nodes(state.holders),
                planned: nodes(state.planned),
                // A new file lifts all bans.
                banned: NodeSet::EMPTY,
                cut_off: nodes(state.cut_off),
                waiting: nodes(state.waiting),
                prefer: state.prefer.and_then(|(old, pending)| Some((node(old)?, pending))),
                ..*state
            };
            new.unmanaged[n] = self.unmanaged[old];
            new.stuck[n] = self.stuck[old].and_then(node);
            new.once[n] = self.once[old];
            if stopped_groups.contains(&GroupId::from_index(old)) {
                new.states[n].holders = NodeSet::EMPTY;
                new.changed[n] = true;
            }
        }
        *self = new;
    }
}
