//! Keeps resources together that mandatory colocations tied together.
//!
//! A `[[colocation]]` is not enough in three cases, and the groups are merged instead: a service
//! sees only the volume of its own group, a resource that was not imported cannot be referred to,
//! and a set has more than two resources.

use std::collections::BTreeMap;

use super::element::Element;
use super::{CibReader, parse_score};
use crate::model::group::{Failback, Group, Member};
use crate::model::names::is_in;

const CLONES: &str = "clone master master_slave bundle";
/// Limit of the length of a chain of order constraints that is followed: more than a group has
/// members.
const CHAIN_MAX: usize = 32;

/// A top-level resource of the CIB.
struct TopResource<'a> {
    /// Its id, and those of the resources in it.
    ids: Vec<&'a str>,
    /// The group that it became.
    group: Option<String>,
    is_clone: bool,
    is_mirror: bool,
}

impl TopResource<'_> {
    /// Whether it is on one node at a time in this role, and may be merged.
    fn is_single(&self, role: &str) -> bool {
        let is_promoted = is_in("master promoted", &role.to_ascii_lowercase());
        let is_secondary = is_in("slave unpromoted", &role.to_ascii_lowercase());
        !self.is_clone || self.is_mirror && !is_secondary || is_promoted && self.group.is_none()
    }
}

/// Disjoint sets of units.
struct UnionFind(Vec<usize>);

impl UnionFind {
    /// Puts `count` units into sets, so that each edge joins two.
    fn from_edges<'e>(count: usize, edges: impl Iterator<Item = &'e [usize; 2]>) -> Self {
        let mut sets = Self((0..count).collect());
        for edge in edges {
            let [one, other] = edge.map(|unit| sets.root(unit));
            sets.0[one.max(other)] = one.min(other);
        }
        sets
    }

    /// The representative of a unit's set.
    fn root(&mut self, mut unit: usize) -> usize {
        while self.0[unit] != unit {
            self.0[unit] = self.0[self.0[unit]];
            unit = self.0[unit];
        }
        unit
    }
}

/// The resources of a colocation or order with their roles. Those of an order are in start order.
pub(super) fn operands(rule: &Element) -> Vec<(&str, &str)> {
    let pair = match (rule.is("rsc_colocation"), rule.attribute("type")) {
        (true, _) => [["rsc", "from"], ["with-rsc", "to"]],
        (false, Some("before")) => [["first", "from"], ["then", "to"]],
        (false, _) => [["first", "to"], ["then", "from"]],
    };
    let role_attributes = [["rsc-role", "from_role"], ["with-rsc-role", "to_role"]];
    let pair = pair.iter().zip(&role_attributes);
    let pair = pair.filter_map(|(id, role)| {
        Some((rule.first_attribute(id)?, rule.first_attribute(role).unwrap_or("")))
    });
    let sets = rule.children_named(&["resource_set"]).flat_map(|set| {
        let role = set.attribute("role").unwrap_or("");
        set.children.iter().filter_map(move |member| Some((member.attribute("id")?, role)))
    });
    pair.chain(sets).collect()
}

/// Whether a constraint is a colocation with the score INFINITY.
pub(super) fn is_mandatory_colocation(rule: &Element) -> bool {
    rule.is("rsc_colocation") && rule.attribute("score").and_then(parse_score) == Some(i64::MAX)
}

impl<'a> CibReader<'a> {
    /// Merges groups that must stay together. Afterwards, constraints on a resource that was not
    /// imported apply to the group that it was tied to.
    pub(super) fn merge_colocated_groups(
        &mut self,
        resources: &[&'a Element],
        rules: &[&'a Element],
    ) {
        let units: Vec<TopResource<'a>> =
            resources.iter().map(|resource| self.top_resource(resource)).collect();
        let ids = units.iter().enumerate();
        let ids = ids.flat_map(|(at, unit)| unit.ids.iter().map(move |id| (*id, at)));
        let by_id: BTreeMap<&str, usize> = ids.collect();
        // Collect the constraints as edges between units.
        let mut ties = Vec::new();
        let mut in_sets = Vec::new();
        let mut orders = Vec::new();
        for rule in rules {
            let known = operands(rule).into_iter().filter(|(id, _)| !self.fences.contains(*id));
            let known = known.filter_map(|(id, role)| Some((*by_id.get(id)?, role)));
            let known = known
                .filter(|(at, role)| !is_mandatory_colocation(rule) || units[*at].is_single(role));
            let known: Vec<usize> = known.map(|(at, _)| at).collect();
            let edges = known.windows(2).map(|pair| [pair[0], pair[1]]);
            if is_mandatory_colocation(rule) {
                if rule
                    .children_named(&["resource_set"])
                    .any(|set| set.attribute("sequential") != Some("false"))
                {
                    in_sets.extend(edges.clone());
                }
                ties.extend(edges);
            } else if rule.is("rsc_order") {
                orders.extend(edges.filter(|[first, then]| first != then));
            }
        }
        // Keep only the edges that a `[[colocation]]` cannot express.
        let mut all = UnionFind::from_edges(units.len(), ties.iter());
        let with_volume = (0..units.len()).filter(|at| self.has_volume(&units[*at]));
        let with_volume: Vec<usize> = with_volume.map(|at| all.root(at)).collect();
        let needed = ties.iter().filter(|edge| {
            edge.iter().any(|at| units[*at].group.is_none())
                || with_volume.contains(&all.root(edge[0]))
        });
        let mut tied = UnionFind::from_edges(units.len(), needed.chain(&in_sets));
        // Merge the groups of each connected set, in start order.
        let mut sets: BTreeMap<usize, Vec<&TopResource<'a>>> = BTreeMap::new();
        for at in start_order(units.len(), &orders) {
            sets.entry(tied.root(at)).or_default().push(&units[at]);
        }
        for set in sets.values() {
            let names: Vec<&str> = set.iter().filter_map(|unit| unit.group.as_deref()).collect();
            if let Some(group) = self.merge(&names) {
                set.iter().for_each(|unit| self.redirect(unit, &group));
            }
        }
    }

    fn top_resource(&self, resource: &'a Element) -> TopResource<'a> {
        let mut ids = Vec::new();
        resource.walk(&mut |part| {
            if is_in(CLONES, &part.name) || is_in("primitive group", &part.name) {
                ids.extend(part.attribute("id"));
            }
        });
        TopResource {
            group: ids.first().and_then(|id| self.groups_by_id.get(*id)).cloned(),
            is_clone: is_in(CLONES, &resource.name),
            is_mirror: self.draft.mirrors.iter().any(|mirror| ids.contains(&&*mirror.id)),
            ids,
        }
    }

    fn has_volume(&self, unit: &TopResource<'_>) -> bool {
        let mut groups = self.draft.groups.iter();
        groups.any(|group| Some(&group.name) == unit.group.as_ref() && group.volume().is_some())
    }

    /// Makes constraints on a unit apply to this group.
    fn redirect(&mut self, unit: &TopResource<'_>, group: &str) {
        for id in &unit.ids {
            if unit.is_single("") {
                self.groups_by_id.insert((*id).to_owned(), group.to_owned());
            }
            if unit.is_clone && unit.group.is_none() {
                self.promoting_groups.insert((*id).to_owned(), group.to_owned());
            }
        }
        let mirrors = self.draft.mirrors.iter_mut();
        for mirror in mirrors.filter(|mirror| unit.ids.contains(&&*mirror.id)) {
            mirror.group = Some(group.to_owned());
        }
    }

    /// Merges these groups, with their members in this order, into the first one that has a
    /// service. Returns its name.
    fn merge(&mut self, names: &[&str]) -> Option<String> {
        let groups = &mut self.draft.groups;
        let position = |name: &&str| groups.iter().position(|group| group.name == *name);
        let positions: Vec<usize> = names.iter().filter_map(position).collect();
        let parts: Vec<Group> = positions.iter().map(|at| groups[*at].clone()).collect();
        let is_service = |member: &Member| matches!(member, Member::Service(_));
        let lead = parts.iter().position(|part| part.members.iter().any(is_service)).unwrap_or(0);
        let merged = groups.get_mut(*positions.get(lead)?)?;
        let name = merged.name.clone();
        merged.members = parts.iter().flat_map(|part| part.members.clone()).collect();
        let others: Vec<&Group> = parts.iter().filter(|part| part.name != name).collect();
        others.iter().for_each(|other| add_settings(merged, other));
        groups.retain(|group| others.iter().all(|other| other.name != group.name));
        for other in others {
            let why = format!(
                "merged into the group {name}: mandatory colocations tied them together through a \
                 file system, a set, or a resource that was not imported"
            );
            let members: Vec<&str> = other.members.iter().map(Member::name).collect();
            self.draft.note(&other.place, &members.join(", "), &why);
        }
        Some(name)
    }
}

/// Adds the stickiness of another group, and the settings that the merged group lacks.
fn add_settings(merged: &mut Group, other: &Group) {
    if [merged.failback, other.failback].contains(&Some(Failback::Manual)) {
        merged.failback = Some(Failback::Manual);
        merged.stickiness = None;
    } else {
        let both = merged.stickiness.into_iter().chain(other.stickiness);
        merged.stickiness = both.reduce(u32::saturating_add).map(|sum| sum.min(STICKINESS_MAX));
    }
    for (key, value) in &other.keys {
        if merged.keys.iter().all(|(known, _)| known != key) {
            merged.keys.push((key, value.clone()));
        }
    }
}

/// The largest finite score.
const STICKINESS_MAX: u32 = 999_999;

/// All units, so that each comes after those that start before it, and otherwise in file order.
fn start_order(count: usize, orders: &[[usize; 2]]) -> Vec<usize> {
    let mut depths = vec![0; count];
    for _ in 0..CHAIN_MAX {
        for [first, then] in orders {
            depths[*then] = depths[*then].max(depths[*first] + 1_usize);
        }
    }
    let mut units: Vec<usize> = (0..count).collect();
    units.sort_by_key(|at| depths[*at]);
    units
}
