//! Constraints: location, colocation and order.
//!
//! A constraint on a promoted instance applies to the group that promotes it.

use super::element::Element;
use super::ties::{is_mandatory_colocation, operands};
use super::{CibReader, SCORE_MAX, element_label, is_yes, parse_score, quoted};
use crate::model::draft::PlacementTable;
use crate::model::note::{Importance, SourceLocation};
use crate::model::section::TomlKeys;

/// Prefixes of the ids of constraints left by `crm_resource --ban`, `--move` and their older forms,
/// and by DRBD's fence-peer handler.
const LEFT_OVER: [&str; 4] = ["cli-ban-", "cli-prefer-", "cli-standby-", "drbd-fence-by-handler-"];

/// Why a rule about connectivity is not needed.
const CONNECTIVITY_BUILT_IN: &str =
    "built in: a node that reaches no `ping` target hands its groups to a node that does";

const ATTRIBUTES: &str = "node attributes are not supported; placement considers only connectivity (carrier and \
 `ping`) and node health (`health` of a group)";
const NO_SCORE: &str = "it has no score, so it had no effect";
const NO_NUMBER: &str = "its score is not a number";

/// The names of nodes in rules, for a CIB without a list of nodes.
pub(super) fn node_names(root: &Element) -> Vec<(&str, &SourceLocation)> {
    let mut found = Vec::new();
    for rule in root.all("rsc_location") {
        rule.walk(&mut |part| {
            let of_rule = part.attribute("attribute") == Some("#uname");
            let name = match part.name.as_str() {
                "rsc_location" => part.attribute("node"),
                "expression" if of_rule => part.attribute("value"),
                _ => None,
            };
            found.extend(name.map(|name| (name, &part.place)));
        });
    }
    found
}

impl<'a> CibReader<'a> {
    /// Converts one constraint to a table, or reports why it is not imported.
    pub(super) fn read_constraint(&mut self, rule: &'a Element) {
        match rule.name.as_str() {
            "rsc_location" => self.read_location(rule),
            "rsc_colocation"
                if operands(rule).iter().any(|(id, _)| self.lost_roles.contains(*id))
                    && is_mandatory_colocation(rule) =>
            {
                self.note_dropped(rule, "its promotable resource was not imported: add a `[[colocation]]` with the group that promotes it");
            }
            "rsc_colocation" if is_mandatory_colocation(rule) && self.is_within_group(rule) => {}
            "rsc_order" if self.is_within_group(rule) => take_fulfilled_order(rule),
            "rsc_colocation" => self.read_colocation(rule),
            "rsc_order" => self.read_order(rule),
            "rsc_ticket" => {
                self.note_dropped(rule, "tickets for multi-site clusters are not supported");
            }
            _ => self.note_dropped(rule, "this type of constraint is not supported"),
        }
    }

    /// Whether all resources of a constraint belong to one group, which fulfils it.
    fn is_within_group(&self, rule: &Element) -> bool {
        let operands = operands(rule);
        let mut groups = operands.iter().map(|(id, _)| self.groups_by_id.get(*id));
        let first = groups.next().flatten();
        // A clone and its promoted instance are different groups.
        let is_other = |(id, _): &(&str, &str)| {
            self.promoting_groups.get(*id).is_some_and(|role| Some(role) != first)
        };
        first.is_some() && groups.all(|home| home == first) && !operands.iter().any(is_other)
    }

    /// The group for the resource in one of these attributes, in that role.
    fn group_for(&mut self, rule: &Element, names: &[&str], role: &str) -> Option<String> {
        let Some(id) = rule.first_attribute(names) else {
            self.note_dropped(
                rule,
                "resource sets and patterns are not supported: write one constraint for each \
                 pair",
            );
            return None;
        };
        // The names of roles, in Pacemaker from 2.1 on and before, and the actions that lead to
        // them.
        let groups_by_id = match role.to_ascii_lowercase().as_str() {
            "started" | "start" => &self.groups_by_id,
            "promoted" | "master" | "promote" => &self.promoting_groups,
            _ => {
                let why = "only the roles Started and Promoted are supported";
                self.note_dropped(rule, &format!("the constraint is about \"{role}\": {why}"));
                return None;
            }
        };
        let home = groups_by_id.get(id).cloned();
        if self.fences.contains(id) {
            self.report(
                Importance::Unneeded,
                rule,
                "not needed: any node may use the fence device of another one",
            );
        } else if home.is_none() {
            if self.groups_by_id.contains_key(id) {
                self.note(rule, &format!("{id} is not promotable"));
            } else {
                self.note_dropped(rule, &format!("it refers to {id}, which was not imported"));
            }
        }
        home
    }

    /// Converts an `rsc_location`, which has a node and a score, or rules about node names.
    fn read_location(&mut self, rule: &'a Element) {
        let id = rule.attribute("id").unwrap_or("");
        if LEFT_OVER.iter().any(|begin| id.starts_with(begin)) {
            self.note(
                rule,
                "left over from a manual move or from DRBD's fence-peer handler; use `kodo \
                 move` to move a group",
            );
            return;
        }
        let outer_role = rule.attribute("role").unwrap_or("Started");
        if let Some(node) = rule.attribute("node") {
            if let Some(group) = self.group_for(rule, &["rsc"], outer_role) {
                match self.draft.find_node(node).map(|known| known.name.clone()) {
                    Some(node) => self.add_node_score(rule, &group, &node, rule.attribute("score")),
                    None => self.note(rule, "it refers to an unknown node"),
                }
            }
            return;
        }
        // If all its rules are left out, nothing else refers to the resource.
        rule.attribute("rsc");
        if rule.children_named(&["rule"]).next().is_none() {
            self.note(rule, "it has neither a node with a score nor a rule");
        }
        for written in rule.children_named(&["rule"]) {
            let inner = self.dereference(written);
            let names: Vec<String> = self.draft.nodes.iter().map(|n| n.name.clone()).collect();
            let holds = |name: &String| Some((self.evaluate_rule(inner, name)?, name.clone()));
            let Some(results) = names.iter().map(holds).collect::<Option<Vec<_>>>() else {
                if !tests_connectivity(inner) {
                    self.note_dropped(written, why_unsupported(inner));
                } else if self.draft.ping.is_empty() {
                    self.note_dropped(
                        written,
                        "no ping target was imported: set `ping` in `[cluster]`",
                    );
                } else {
                    self.report(Importance::Unneeded, written, CONNECTIVITY_BUILT_IN);
                }
                continue;
            };
            let role = inner.attribute("role").unwrap_or(outer_role);
            let Some(group) = self.group_for(rule, &["rsc"], role) else {
                continue;
            };
            if !results.iter().any(|(holds, _)| *holds) {
                self.note(written, "it matches no node");
            }
            for (_, node) in results.iter().filter(|(holds, _)| *holds) {
                self.add_node_score(written, &group, node, inner.attribute("score"));
            }
        }
    }

    /// Whether a rule is true for a node. `None` if it tests more than the node's name.
    fn evaluate_rule(&self, rule: &Element, node: &str) -> Option<bool> {
        let is_or = match rule.attribute("boolean-op") {
            Some("or") => true,
            None | Some("and") => false,
            Some(_) => return None,
        };
        let parts = rule.children.iter().map(|part| match part.name.as_str() {
            "rule" => self.evaluate_rule(part, node),
            "expression" if part.attribute("attribute") == Some("#uname") => {
                let named = part.attribute("value");
                let named = named.and_then(|name| self.draft.find_node(name));
                let same = named.is_some_and(|named| named.name == node);
                match part.attribute("operation") {
                    Some("eq") => Some(same),
                    Some("ne") => Some(!same),
                    Some("defined") => Some(true),
                    Some("not_defined") => Some(false),
                    _ => None,
                }
            }
            _ => None,
        });
        let parts: Vec<bool> = parts.collect::<Option<_>>()?;
        // One true part decides `or`; one false part decides `and`.
        (!parts.is_empty()).then(|| parts.contains(&is_or) == is_or)
    }

    /// Gives `group` the score `written` on `node`: as a `[[location]]`, or in an opt-in cluster as
    /// an entry of `prefer`.
    fn add_node_score(&mut self, rule: &Element, group: &str, node: &str, written: Option<&str>) {
        let Some(node_score) = written.and_then(parse_score) else {
            let why = match written {
                Some(_) => NO_NUMBER,
                None => NO_SCORE,
            };
            return self.note(rule, why);
        };
        if !self.symmetric {
            // Only named nodes may run it. They go into `prefer`, in the order of their scores.
            if node_score < 0 {
                self.note(
                    rule,
                    "with symmetric-cluster=false the node is not in `prefer`, so it never \
                     runs this group",
                );
            } else if let Some(group) = self.draft.groups.iter_mut().find(|g| g.name == group) {
                group.only = true;
                group.scored.push((node_score, node.to_owned()));
            }
            return;
        }
        let node_score = match node_score {
            i64::MIN => "\"never\"".to_owned(),
            // The largest score: it exceeds any stickiness, but does not ban the other nodes.
            i64::MAX => SCORE_MAX.to_string(),
            n => {
                if n < 0 {
                    let why = "imported as a score: in Pacemaker a negative total bans the node, in \
                         kodo only \"never\" does";
                    self.draft.note(&rule.place, &element_label(rule), why);
                }
                n.to_string()
            }
        };
        let keys = vec![("group", quoted(group)), ("node", quoted(node)), ("score", node_score)];
        self.add_table(rule, "[[location]]", keys, vec![group.to_owned()]);
    }

    fn read_colocation(&mut self, rule: &Element) {
        let role = |names| rule.first_attribute(names).unwrap_or("Started");
        let own_role = role(&["rsc-role", "from_role"]);
        let Some(group) = self.group_for(rule, &["rsc", "from"], own_role) else {
            return;
        };
        let other_role = role(&["with-rsc-role", "to_role"]);
        let Some(with) = self.group_for(rule, &["with-rsc", "to"], other_role) else {
            return;
        };

        let score_value = match rule.attribute("score").map_or(Some(0), parse_score) {
            Some(1..) if group == with => return,
            Some(..0) if group == with => return self.note_dropped(rule, "both are in one group"),
            Some(0) => return self.note(rule, NO_SCORE),
            Some(i64::MAX) => "\"must\"".to_owned(),
            Some(i64::MIN) => "\"never\"".to_owned(),
            Some(n) => n.to_string(),
            None => return self.note(rule, NO_NUMBER),
        };
        let keys = vec![("group", quoted(&group)), ("with", quoted(&with)), ("score", score_value)];
        self.add_table(rule, "[[colocation]]", keys, vec![group, with]);
    }

    fn read_order(&mut self, rule: &Element) {
        // In Heartbeat's form `from` starts after `to`, unless its type is "before".
        let (early, late) = match rule.attribute("type") {
            Some("before") => ("from", "to"),
            _ => ("to", "from"),
        };
        let action = rule.attribute("first-action").unwrap_or("start");
        let Some(first) = self.group_for(rule, &["first", early], action) else {
            return;
        };
        let then = ["then", late];
        let id = rule.first_attribute(&then);
        let has_roles = id.is_some_and(|id| self.promoting_groups.contains_key(id));
        let then_action = match rule.attribute("then-action") {
            Some(named) => named,
            // The default is the action of the first resource. A resource without roles can only
            // start.
            None if has_roles => action,
            None => "start",
        };
        let Some(then) = self.group_for(rule, &then, then_action) else {
            return;
        };
        if rule.attribute("symmetrical").is_some_and(|word| !is_yes(word)) {
            let why = "symmetrical=false is not supported: a group that starts after another also \
                 stops before it";
            return self.note_dropped(rule, why);
        }
        if first == then {
            return take_fulfilled_order(rule);
        }
        let order_score = rule.attribute("score").and_then(parse_score);
        let kind = match (rule.attribute("kind"), order_score) {
            (Some("Serialize"), _) => {
                return self.note_dropped(rule, "kind=Serialize is not supported");
            }
            (Some("Optional"), _) | (None, Some(0)) => "should",
            _ => "must",
        };
        let kind = ("kind", quoted(kind));
        let keys = vec![("first", quoted(&first)), ("then", quoted(&then)), kind];
        self.add_table(rule, "[[order]]", keys, vec![first, then]);
    }

    /// Adds a table to the draft, with the constraint `rule` as its origin.
    fn add_table(
        &mut self,
        rule: &Element,
        header: &'static str,
        keys: TomlKeys,
        groups: Vec<String>,
    ) {
        let id = rule.first_attribute(&["id", "id-ref"]);
        self.draft.add_table(PlacementTable {
            place: rule.place.clone(),
            label: format!("{} {}", rule.name, id.unwrap_or("")),
            header,
            keys,
            groups,
        });
    }
}

/// Marks the attributes of an order constraint as used, because the order of a group's members
/// fulfils it.
fn take_fulfilled_order(rule: &Element) {
    const ATTRIBUTES: &str =
        "kind score action to_action first-action then-action symmetrical sequential";
    rule.walk(&mut |part| ATTRIBUTES.split(' ').for_each(|name| _ = part.attribute(name)));
}

/// Why a location rule cannot be carried over.
fn why_unsupported(rule: &Element) -> &'static str {
    let parts = &rule.children;
    if parts.iter().any(|one| one.is("date_expression")) {
        "date rules are not supported"
    } else if parts.len() > 1 {
        "a rule may test only node names; connectivity is always considered"
    } else {
        ATTRIBUTES
    }
}

/// Whether all conditions of a rule test the attribute that a ping resource sets.
fn tests_connectivity(rule: &Element) -> bool {
    let is_ping = |one: &Element| one.attribute("attribute").unwrap_or("").contains("ping");
    !rule.children.is_empty() && rule.children.iter().all(is_ping)
}
