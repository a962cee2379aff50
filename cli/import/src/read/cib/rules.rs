//! Constraints: location, colocation and order.
//!
//! A constraint on a promoted instance applies to the group that promotes it.

use super::element::Element;
use super::ties::{is_tie, operands};
use super::{Reader, SCORE_MAX, called, quoted, score, yes};
use crate::model::draft::Table;
use crate::model::note::{Place, Weight};
use crate::model::section::Words;

/// Prefixes of the ids of constraints left by `crm_resource --ban`, `--move` and their older forms,
/// and by DRBD's fence-peer handler.
const LEFT_OVER: [&str; 4] = ["cli-ban-", "cli-prefer-", "cli-standby-", "drbd-fence-by-handler-"];

/// Why a rule about connectivity is not needed.
const ALWAYS: &str =
    "built in: a node that reaches no `ping` target hands its groups to a node that does";

const ATTRIBUTES: &str = "node attributes are not supported; placement considers only connectivity (carrier and \
 `ping`) and node health (`health` of a group)";
const NO_SCORE: &str = "it has no score, so it had no effect";
const NO_NUMBER: &str = "its score is not a number";

/// The names of nodes in rules, for a CIB without a list of nodes.
pub(super) fn nodes(root: &Element) -> Vec<(&str, &Place)> {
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

impl<'a> Reader<'a> {
    pub(super) fn rule(&mut self, rule: &'a Element) {
        match rule.name.as_str() {
            "rsc_location" => self.location(rule),
            "rsc_colocation"
                if operands(rule).iter().any(|(id, _)| self.lost_roles.contains(*id))
                    && is_tie(rule) =>
            {
                self.dropped(rule, "its promotable resource was not imported: add a `[[colocation]]` with the group that promotes it");
            }
            "rsc_colocation" if is_tie(rule) && self.is_within_group(rule) => {}
            "rsc_order" if self.is_within_group(rule) => fulfil(rule),
            "rsc_colocation" => self.colocation(rule),
            "rsc_order" => self.order(rule),
            "rsc_ticket" => self.dropped(rule, "tickets for multi-site clusters are not supported"),
            _ => self.dropped(rule, "this type of constraint is not supported"),
        }
    }

    /// Whether all resources of a constraint belong to one group, which fulfils it.
    fn is_within_group(&self, rule: &Element) -> bool {
        let operands = operands(rule);
        let mut homes = operands.iter().map(|(id, _)| self.homes.get(*id));
        let first = homes.next().flatten();
        // A clone and its promoted instance are different groups.
        let is_other =
            |(id, _): &(&str, &str)| self.roles.get(*id).is_some_and(|role| Some(role) != first);
        first.is_some() && homes.all(|home| home == first) && !operands.iter().any(is_other)
    }

    /// The group for the resource in one of these attributes, in that role.
    fn home(&mut self, rule: &Element, names: &[&str], role: &str) -> Option<String> {
        let Some(id) = rule.any(names) else {
            self.dropped(
                rule,
                "resource sets and patterns are not supported: write one constraint for each \
                 pair",
            );
            return None;
        };
        // The names of roles, in Pacemaker from 2.1 on and before, and the actions that lead to
        // them.
        let homes = match role.to_ascii_lowercase().as_str() {
            "started" | "start" => &self.homes,
            "promoted" | "master" | "promote" => &self.roles,
            _ => {
                let why = "only the roles Started and Promoted are supported";
                self.dropped(rule, &format!("the constraint is about \"{role}\": {why}"));
                return None;
            }
        };
        let home = homes.get(id).cloned();
        if self.fences.contains(id) {
            self.report(
                Weight::Unneeded,
                rule,
                "not needed: any node may use the fence device of another one",
            );
        } else if home.is_none() {
            if self.homes.contains_key(id) {
                self.note(rule, &format!("{id} is not promotable"));
            } else {
                self.dropped(rule, &format!("it refers to {id}, which was not imported"));
            }
        }
        home
    }

    fn location(&mut self, rule: &'a Element) {
        let id = rule.attribute("id").unwrap_or("");
        if LEFT_OVER.iter().any(|begin| id.starts_with(begin)) {
            self.note(
                rule,
                "left over from a manual move or from DRBD's fence-peer handler; use `kodo \
                 move` to move a group",
            );
            return;
        }
        let whole = rule.attribute("role").unwrap_or("Started");
        if let Some(node) = rule.attribute("node") {
            if let Some(group) = self.home(rule, &["rsc"], whole) {
                match self.draft.find(node).map(|known| known.name.clone()) {
                    Some(node) => self.placed(rule, &group, &node, rule.attribute("score")),
                    None => self.note(rule, "it refers to an unknown node"),
                }
            }
            return;
        }
        // If all its rules are left out, nothing else refers to the resource.
        rule.attribute("rsc");
        if rule.inside(&["rule"]).next().is_none() {
            self.note(rule, "it has neither a node with a score nor a rule");
        }
        for written in rule.inside(&["rule"]) {
            let inner = self.real(written);
            let names: Vec<String> = self.draft.nodes.iter().map(|n| n.name.clone()).collect();
            let holds = |name: &String| Some((self.holds(inner, name)?, name.clone()));
            let Some(judged) = names.iter().map(holds).collect::<Option<Vec<_>>>() else {
                if !tests_connectivity(inner) {
                    self.dropped(written, why_not(inner));
                } else if self.draft.ping.is_empty() {
                    self.dropped(written, "no ping target was imported: set `ping` in `[cluster]`");
                } else {
                    self.report(Weight::Unneeded, written, ALWAYS);
                }
                continue;
            };
            let role = inner.attribute("role").unwrap_or(whole);
            let Some(group) = self.home(rule, &["rsc"], role) else {
                continue;
            };
            if !judged.iter().any(|(holds, _)| *holds) {
                self.note(written, "it matches no node");
            }
            for (_, node) in judged.iter().filter(|(holds, _)| *holds) {
                self.placed(written, &group, node, inner.attribute("score"));
            }
        }
    }

    /// Whether a rule is true for a node. `None` if it tests more than the node's name.
    fn holds(&self, rule: &Element, node: &str) -> Option<bool> {
        let any = match rule.attribute("boolean-op") {
            Some("or") => true,
            None | Some("and") => false,
            Some(_) => return None,
        };
        let parts = rule.children.iter().map(|part| match part.name.as_str() {
            "rule" => self.holds(part, node),
            "expression" if part.attribute("attribute") == Some("#uname") => {
                let named = part.attribute("value");
                let named = named.and_then(|name| self.draft.find(name));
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
        (!parts.is_empty()).then(|| parts.contains(&any) == any)
    }

    fn placed(&mut self, rule: &Element, group: &str, node: &str, written: Option<&str>) {
        let Some(worth) = written.and_then(score) else {
            let why = match written {
                Some(_) => NO_NUMBER,
                None => NO_SCORE,
            };
            return self.note(rule, why);
        };
        if !self.symmetric {
            // Only named nodes may run it. They go into `prefer`, in the order of their scores.
            if worth < 0 {
                self.note(
                    rule,
                    "with symmetric-cluster=false the node is not in `prefer`, so it never \
                     runs this group",
                );
            } else if let Some(group) = self.draft.groups.iter_mut().find(|g| g.name == group) {
                group.only = true;
                group.scored.push((worth, node.to_owned()));
            }
            return;
        }
        let worth = match worth {
            i64::MIN => "\"never\"".to_owned(),
            // The largest score: it exceeds any stickiness, but does not ban the other nodes.
            i64::MAX => SCORE_MAX.to_string(),
            n => {
                if n < 0 {
                    let why = "imported as a score: in Pacemaker a negative total bans the node, in \
                         kodo only \"never\" does";
                    self.draft.note(&rule.place, &called(rule), why);
                }
                n.to_string()
            }
        };
        let keys = vec![("group", quoted(group)), ("node", quoted(node)), ("score", worth)];
        self.table(rule, "[[location]]", keys, vec![group.to_owned()]);
    }

    fn colocation(&mut self, rule: &Element) {
        let role = |names| rule.any(names).unwrap_or("Started");
        let own = role(&["rsc-role", "from_role"]);
        let Some(group) = self.home(rule, &["rsc", "from"], own) else {
            return;
        };
        let other = role(&["with-rsc-role", "to_role"]);
        let Some(with) = self.home(rule, &["with-rsc", "to"], other) else {
            return;
        };

        let bond = match rule.attribute("score").map_or(Some(0), score) {
            Some(1..) if group == with => return,
            Some(..0) if group == with => return self.dropped(rule, "both are in one group"),
            Some(0) => return self.note(rule, NO_SCORE),
            Some(i64::MAX) => "\"must\"".to_owned(),
            Some(i64::MIN) => "\"never\"".to_owned(),
            Some(n) => n.to_string(),
            None => return self.note(rule, NO_NUMBER),
        };
        let keys = vec![("group", quoted(&group)), ("with", quoted(&with)), ("score", bond)];
        self.table(rule, "[[colocation]]", keys, vec![group, with]);
    }

    fn order(&mut self, rule: &Element) {
        // In Heartbeat's form `from` starts after `to`, unless its type is "before".
        let (early, late) = match rule.attribute("type") {
            Some("before") => ("from", "to"),
            _ => ("to", "from"),
        };
        let action = rule.attribute("first-action").unwrap_or("start");
        let Some(first) = self.home(rule, &["first", early], action) else {
            return;
        };
        let then = ["then", late];
        let id = rule.any(&then);
        let has_roles = id.is_some_and(|id| self.roles.contains_key(id));
        let next = match rule.attribute("then-action") {
            Some(named) => named,
            // The default is the action of the first resource. A resource without roles can only
            // start.
            None if has_roles => action,
            None => "start",
        };
        let Some(then) = self.home(rule, &then, next) else {
            return;
        };
        if rule.attribute("symmetrical").is_some_and(|word| !yes(word)) {
            let why = "symmetrical=false is not supported: a group that starts after another also \
                 stops before it";
            return self.dropped(rule, why);
        }
        if first == then {
            return fulfil(rule);
        }
        let worth = rule.attribute("score").and_then(score);
        let kind = match (rule.attribute("kind"), worth) {
            (Some("Serialize"), _) => return self.dropped(rule, "kind=Serialize is not supported"),
            (Some("Optional"), _) | (None, Some(0)) => "should",
            _ => "must",
        };
        let kind = ("kind", quoted(kind));
        let keys = vec![("first", quoted(&first)), ("then", quoted(&then)), kind];
        self.table(rule, "[[order]]", keys, vec![first, then]);
    }

    fn table(&mut self, rule: &Element, header: &'static str, keys: Words, groups: Vec<String>) {
        let id = rule.any(&["id", "id-ref"]);
        self.draft.table(Table {
            place: rule.place.clone(),
            was: format!("{} {}", rule.name, id.unwrap_or("")),
            header,
            keys,
            groups,
        });
    }
}

/// Takes what the order of a group's members fulfils of an order constraint.
fn fulfil(rule: &Element) {
    const ATTRIBUTES: &str =
        "kind score action to_action first-action then-action symmetrical sequential";
    rule.walk(&mut |part| ATTRIBUTES.split(' ').for_each(|name| _ = part.attribute(name)));
}

/// Why a location rule cannot be carried over.
fn why_not(rule: &Element) -> &'static str {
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
