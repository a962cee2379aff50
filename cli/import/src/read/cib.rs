//! Reads the CIB: resources and constraints. Accepts the attributes of Heartbeat 2 (`from`, `to`,
//! rules) and Pacemaker (`first`, `then`, `rsc`, `with-rsc`), as XML or as the output of `crm
//! configure show`.
//!
//! Owns the order of reading, the nodes and the options. [`resources`] reads resources, [`rules`]
//! reads constraints.

mod actions;
mod crm;
mod devices;
mod element;
mod resources;
mod rules;
mod templates;
mod ties;
mod unused;

use std::collections::{BTreeMap, BTreeSet};

use super::scripts::Scripts;
use super::value::Value;
use super::{corosync, hacf};
use crate::model::note::Importance;

use crate::model::draft::{Draft, Timing};
use crate::model::names::{quoted, valid_name};
use crate::model::note::{ImportFault, SourceLocation};
use crate::model::reasons::reason;
use crate::model::section::TomlKeys;
use crate::model::time::NonZeroMillis;
pub(crate) use crm::is_statement;
use element::Element;

/// The cluster file's largest score.
const SCORE_MAX: i64 = 1_000_000;
const SCORE_MIN: i64 = -SCORE_MAX;

/// The values of `nvpair`s, by name.
type Settings<'a> = BTreeMap<String, &'a Value>;

/// Converts the elements of one CIB, and adds the result to the draft.
struct CibReader<'a> {
    draft: &'a mut Draft,
    scripts: &'a mut Scripts,
    file: &'a str,
    /// Elements by id, for `id-ref`.
    ids: BTreeMap<&'a str, &'a Element>,
    /// From the id of a resource to the name of its group.
    groups_by_id: BTreeMap<String, String>,
    /// From the id of a promotable resource to the group that promotes it.
    promoting_groups: BTreeMap<String, String>,
    /// The ids of fence devices. Their constraints are not needed: a node never fences itself.
    fences: BTreeSet<String>,
    /// The ids of promotable resources that were not imported.
    lost_roles: BTreeSet<String>,
    symmetric: bool,
    /// `rsc_defaults`, and cluster options that are settings of a group here.
    defaults: Settings<'a>,
    /// Settings that every group gets.
    common: TomlKeys,
    /// Default timeout of actions, from `op_defaults` or its older form.
    timeout: Option<&'a Value>,
}

/// Reads the CIB. All nodes have the same one, so several files must agree.
pub(crate) fn read(
    draft: &mut Draft,
    scripts: &mut Scripts,
    xml: &[(&str, &str)],
    crm: &[(&str, &str)],
) -> Result<(), ImportFault> {
    let mut first: Option<(&str, Element)> = None;
    for (at, (file, text)) in xml.iter().chain(crm).enumerate() {
        let mut root = if at < xml.len() {
            find_configuration(element::parse(file, text)?)?
        } else {
            crm::parse(file, text)?
        };
        root.children.retain(|part| !part.is("status"));
        // Ignore the attributes of the root: they change with every update.
        let (known, other) = first.get_or_insert_with(|| (*file, root.clone()));
        if !other.has_same_content(&root) {
            let what = "this is a second CIB, and";
            return Err(ImportFault::new(
                &SourceLocation::new(file, 1),
                format!("{what} {known} differs"),
                "pass only one of them: the newer one, or the XML",
            ));
        }
    }
    let Some((file, mut root)) = first else {
        return Ok(());
    };
    templates::resolve(&mut root);
    let mut ids = BTreeMap::new();
    root.walk(&mut |element| {
        if let Some(id) = element.attribute("id") {
            ids.insert(id, element);
        }
    });
    let (deadtime, source) = if runs_on_heartbeat(&root) {
        (hacf::DEADTIME, hacf::NOT_GIVEN)
    } else {
        (
            corosync::default_deadtime(root.all("node").len()),
            "REPLACE: at least `token` plus `consensus` of corosync.conf; pass that file too",
        )
    };
    draft.timing.get_or_insert_with(|| Timing {
        keepalive: NonZeroMillis(1_000),
        deadtime,
        source: source.to_owned(),
        ..Timing::default()
    });
    CibReader {
        draft,
        scripts,
        file,
        ids,
        groups_by_id: BTreeMap::new(),
        promoting_groups: BTreeMap::new(),
        lost_roles: BTreeSet::new(),
        symmetric: true,
        fences: BTreeSet::new(),
        defaults: BTreeMap::new(),
        common: Vec::new(),
        timeout: None,
    }
    .read_cib(&root)?;
    unused::report(draft, &root);
    Ok(())
}

/// Whether the cluster runs on Heartbeat: an option says so, or the CIB has the form of Heartbeat
/// 2.
fn runs_on_heartbeat(root: &Element) -> bool {
    let names_heartbeat = |option: &Element| {
        name_and_value(option).is_some_and(|(name, value)| {
            name == "cluster-infrastructure" && value.peek().to_lowercase().contains("heartbeat")
        })
    };
    !root.all("attributes").is_empty() || root.all("nvpair").into_iter().any(names_heartbeat)
}

/// Whether an element has content of a CIB. Other programs use the same names for their roots.
fn has_cib_content(root: &Element) -> bool {
    let mut found = false;
    root.walk(&mut |part| {
        found |= part.is("primitive") || part.name.starts_with("rsc_");
        found |= part.is("node") && part.peek("uname").is_some();
    });
    found
}

/// The element that holds the cluster's configuration.
fn find_configuration(root: Element) -> Result<Element, ImportFault> {
    let what = match root.name.as_str() {
        "cib" => return Ok(root),
        "configuration" | "resources" | "constraints" | "nodes" if has_cib_content(&root) => {
            return Ok(root);
        }
        // Newer tools wrap their output in another element.
        _ if let Some(cib) = root.all("cib").first() => return Ok((*cib).clone()),
        "crm_mon" | "pacemaker-result" => "this is the cluster's status, not its configuration",
        "cluster" => "this is cman's cluster.conf, which is not supported",
        _ => "this XML is not a CIB",
    };
    let next = "run `cibadmin -Q > cib.xml` on a node of the old cluster, and pass that file";
    Err(ImportFault::new(&root.place, what, next))
}

/// The name and value of an `nvpair`. Heartbeat 2 wrote some names with underscores; they become
/// dashes.
fn name_and_value(node: &Element) -> Option<(String, &Value)> {
    Some((node.peek("name")?.replace('_', "-"), node.attributes.get("value")?))
}

/// Collects the settings of one element. Of two with one name, Pacemaker uses the first.
fn settings<'a>(pairs: impl IntoIterator<Item = &'a Element>) -> Settings<'a> {
    let mut all = Settings::new();
    for (name, value) in pairs.into_iter().filter_map(name_and_value) {
        all.entry(name).or_insert(value);
    }
    all
}

/// Replaces defaults by more specific settings.
fn overlay<'a>(defaults: &mut Settings<'a>, specific: Settings<'a>) {
    for (name, value) in specific {
        if let Some(old) = defaults.insert(name, value).filter(|old| !std::ptr::eq(*old, value)) {
            old.take();
        }
    }
}

fn is_yes(word: &str) -> bool {
    hacf::parse_bool(word) == Some(true)
}

/// Parses a score. Infinite scores become the limits of `i64`.
fn parse_score(written: &str) -> Option<i64> {
    let number = match written.trim().to_ascii_uppercase().as_str() {
        "INFINITY" | "+INFINITY" => SCORE_MAX,
        "-INFINITY" => SCORE_MIN,
        other => other.parse().ok()?,
    };
    Some(match number {
        SCORE_MAX.. => i64::MAX,
        ..=SCORE_MIN => i64::MIN,
        number => number,
    })
}

/// The name of an element in notes.
fn element_label(node: &Element) -> String {
    let id = node.first_attribute(&["id", "id-ref", "name"]);
    format!("{} {}", node.name, id.unwrap_or(""))
}

impl<'a> CibReader<'a> {
    /// Reports that an element, with all that is in it, works differently now.
    fn note(&mut self, node: &Element, why: &str) {
        self.report(Importance::Different, node, why);
    }

    /// Adds a note on an element, and marks all that is in it as used.
    fn report(&mut self, weight: Importance, node: &Element, why: &str) {
        node.take_all();
        self.draft.add_note(weight, &node.place, &element_label(node), why);
    }

    /// Reports a rule that had an effect in the old cluster and cannot be carried over.
    fn note_dropped(&mut self, node: &Element, why: &str) {
        node.take_all();
        self.draft.note_dropped(&node.place, &element_label(node), why);
    }

    /// The element itself, or the one that its `id-ref` refers to.
    fn dereference(&self, node: &'a Element) -> &'a Element {
        let meant = node.parsed("id-ref", |id| self.ids.get(id));
        meant.copied().unwrap_or(node)
    }

    /// The `nvpair`s in the element's own sets of these names, without those of its children.
    fn nvpairs(&self, node: &'a Element, sets: &[&str]) -> Vec<&'a Element> {
        let sets = node.children_named(sets);
        sets.flat_map(|set| self.dereference(set).all("nvpair")).collect()
    }

    /// Reads nodes, options, resources and constraints, in this order.
    fn read_cib(&mut self, root: &'a Element) -> Result<(), ImportFault> {
        let children = |name| root.all(name).into_iter().flat_map(|list| &list.children);
        let options = |name| root.all(name).into_iter().flat_map(|set| set.all("nvpair"));
        for node in children("nodes").filter(|node| node.is("node")) {
            self.read_node(node)?;
        }
        if self.draft.listed.is_none() {
            // Without a list of nodes, only rules name them.
            for (name, place) in rules::node_names(root) {
                self.draft.find_or_add_node(name, place)?;
            }
        }
        for option in options("crm_config") {
            self.read_property(option);
        }
        overlay(&mut self.defaults, settings(options("rsc_defaults")));
        let timeout = settings(options("op_defaults")).remove("timeout");
        self.timeout = timeout.or(self.timeout);
        let [resources, rules] =
            ["resources", "constraints"].map(|section| children(section).collect::<Vec<_>>());
        resources.iter().for_each(|resource| self.read_resource(resource));
        self.merge_colocated_groups(&resources, &rules);
        rules.iter().for_each(|rule| self.read_constraint(rule));
        for section in children("configuration") {
            let reason = reason("configuration", &section.name);
            if let (Some(first), Some(reason)) = (section.children.first(), reason) {
                self.report(reason.weight, first, reason.text);
                section.take_all();
            }
        }
        Ok(())
    }

    /// Adds a node to the draft, or reports one that is not a full member.
    fn read_node(&mut self, node: &'a Element) -> Result<(), ImportFault> {
        let place = &node.place;
        let Some(name) = node.first_attribute(&["uname", "id"]) else {
            return Ok(());
        };
        let kind = node.attribute("type").unwrap_or("normal");
        if !matches!(kind, "normal" | "member" | "") {
            let why = "not imported: it is not a full cluster member and has no vote";
            self.draft.note(place, &format!("{kind} node {name}"), why);
            node.take_all();
            return Ok(());
        }
        match &self.draft.listed {
            // With Heartbeat, the list of nodes is in ha.cf.
            Some(list) if list != self.file => {
                self.draft.resolve_node(name, place)?;
            }
            _ => {
                self.draft.find_or_add_node(name, place)?;
                self.draft.listed = Some(self.file.to_owned());
            }
        }
        Ok(())
    }

    /// Takes a cluster option that has an equivalent. The others are reported later as unused.
    fn read_property(&mut self, option: &'a Element) {
        let Some((name, value)) = name_and_value(option) else { return };
        let is_off = || value.parsed(hacf::parse_bool) == Some(false);
        match name.as_str() {
            "symmetric-cluster" => self.symmetric = !is_off(),
            "stonith-enabled" => self.draft.unfenced = is_off(),
            "default-action-timeout" => self.timeout = Some(value),
            "cluster-name" => self.draft.cluster = Some(valid_name(value.take())),
            "default-resource-stickiness" => {
                self.defaults.insert("resource-stickiness".to_owned(), value);
            }
            "start-failure-is-fatal" if is_off() => {
                self.common.push(("start_failure_is_fatal", "false".to_owned()));
            }
            "node-health-strategy" if matches!(value.peek(), "migrate-on-red" | "only-green") => {
                let why = "imported as `health` of each group: nodes measure their own health, \
                    without an agent";
                self.draft.note(&option.place, &format!("{name}={}", value.peek()), why);
                self.common.push(("health", quoted(value.take())));
            }
            _ => {}
        }
    }
}
