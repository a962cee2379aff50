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
use crate::model::note::Weight;

use crate::model::draft::{Draft, Timing};
use crate::model::names::{quoted, tidy};
use crate::model::note::{Fault, Place};
use crate::model::reasons::reason;
use crate::model::section::Words;
use crate::model::time::Time;
pub(crate) use crm::is_statement;
use element::Element;

/// The cluster file's largest score.
const SCORE_MAX: i64 = 1_000_000;
const SCORE_MIN: i64 = -SCORE_MAX;

/// The values of `nvpair`s, by name.
type Settings<'a> = BTreeMap<String, &'a Value>;

struct Reader<'a> {
    draft: &'a mut Draft,
    scripts: &'a mut Scripts,
    file: &'a str,
    /// Elements by id, for `id-ref`.
    ids: BTreeMap<&'a str, &'a Element>,
    /// From the id of a resource to the name of its group.
    homes: BTreeMap<String, String>,
    /// From the id of a promotable resource to the group that promotes it.
    roles: BTreeMap<String, String>,
    /// The ids of fence devices. Their constraints are not needed: a node never fences itself.
    fences: BTreeSet<String>,
    /// The ids of promotable resources that were not imported.
    lost_roles: BTreeSet<String>,
    symmetric: bool,
    /// `rsc_defaults`, and cluster options that are settings of a group here.
    defaults: Settings<'a>,
    /// Settings that every group gets.
    common: Words,
    /// Default timeout of actions, from `op_defaults` or its older form.
    timeout: Option<&'a Value>,
}

/// Reads the CIB. All nodes have the same one, so several files must agree.
pub(crate) fn read(
    draft: &mut Draft,
    scripts: &mut Scripts,
    xml: &[(&str, &str)],
    crm: &[(&str, &str)],
) -> Result<(), Fault> {
    let mut first: Option<(&str, Element)> = None;
    for (at, (file, text)) in xml.iter().chain(crm).enumerate() {
        let mut root = if at < xml.len() {
            configuration(element::parse(file, text)?)?
        } else {
            crm::parse(file, text)?
        };
        root.children.retain(|part| !part.is("status"));
        // Ignore the attributes of the root: they change with every update.
        let (known, other) = first.get_or_insert_with(|| (*file, root.clone()));
        if !other.says(&root) {
            let what = "this is a second CIB, and";
            return Err(Fault::new(
                &Place::new(file, 1),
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
    let (deadtime, source) = if is_heartbeats(&root) {
        (hacf::DEADTIME, hacf::NOT_GIVEN)
    } else {
        (
            corosync::usual(root.all("node").len()),
            "REPLACE: at least `token` plus `consensus` of corosync.conf; pass that file too",
        )
    };
    draft.timing.get_or_insert_with(|| Timing {
        keepalive: Time(1_000),
        deadtime,
        source: source.to_owned(),
        ..Timing::default()
    });
    Reader {
        draft,
        scripts,
        file,
        ids,
        homes: BTreeMap::new(),
        roles: BTreeMap::new(),
        lost_roles: BTreeSet::new(),
        symmetric: true,
        fences: BTreeSet::new(),
        defaults: BTreeMap::new(),
        common: Vec::new(),
        timeout: None,
    }
    .cib(&root)?;
    unused::report(draft, &root);
    Ok(())
}

/// Whether the cluster runs on Heartbeat: an option says so, or the CIB has the form of Heartbeat
/// 2.
fn is_heartbeats(root: &Element) -> bool {
    let says = |option: &Element| {
        pair(option).is_some_and(|(name, value)| {
            name == "cluster-infrastructure" && value.peek().to_lowercase().contains("heartbeat")
        })
    };
    !root.all("attributes").is_empty() || root.all("nvpair").into_iter().any(says)
}

/// Whether an element has content of a CIB. Other programs use the same names for their roots.
fn is_part(root: &Element) -> bool {
    let mut found = false;
    root.walk(&mut |part| {
        found |= part.is("primitive") || part.name.starts_with("rsc_");
        found |= part.is("node") && part.peek("uname").is_some();
    });
    found
}

/// The element that holds the cluster's configuration.
fn configuration(root: Element) -> Result<Element, Fault> {
    let what = match root.name.as_str() {
        "cib" => return Ok(root),
        "configuration" | "resources" | "constraints" | "nodes" if is_part(&root) => {
            return Ok(root);
        }
        // Newer tools wrap their output in another element.
        _ if let Some(cib) = root.all("cib").first() => return Ok((*cib).clone()),
        "crm_mon" | "pacemaker-result" => "this is the cluster's status, not its configuration",
        "cluster" => "this is cman's cluster.conf, which is not supported",
        _ => "this XML is not a CIB",
    };
    let next = "run `cibadmin -Q > cib.xml` on a node of the old cluster, and pass that file";
    Err(Fault::new(&root.place, what, next))
}

/// The name and value of an `nvpair`. Heartbeat 2 wrote some names with underscores; they become
/// dashes.
fn pair(node: &Element) -> Option<(String, &Value)> {
    Some((node.peek("name")?.replace('_', "-"), node.attributes.get("value")?))
}

/// Collects the settings of one element. Of two with one name, Pacemaker uses the first.
fn settings<'a>(pairs: impl IntoIterator<Item = &'a Element>) -> Settings<'a> {
    let mut all = Settings::new();
    for (name, value) in pairs.into_iter().filter_map(pair) {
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

fn yes(word: &str) -> bool {
    hacf::yes(word) == Some(true)
}

/// Parses a score. Infinite scores become the limits of `i64`.
fn score(written: &str) -> Option<i64> {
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
fn called(node: &Element) -> String {
    let id = node.any(&["id", "id-ref", "name"]);
    format!("{} {}", node.name, id.unwrap_or(""))
}

impl<'a> Reader<'a> {
    /// Reports an element with all that is in it.
    fn note(&mut self, node: &Element, why: &str) {
        self.report(Weight::Different, node, why);
    }

    fn report(&mut self, weight: Weight, node: &Element, why: &str) {
        node.take_all();
        self.draft.say(weight, &node.place, &called(node), why);
    }

    /// Reports a rule that had an effect in the old cluster and cannot be carried over.
    fn dropped(&mut self, node: &Element, why: &str) {
        node.take_all();
        self.draft.dropped(&node.place, &called(node), why);
    }

    /// The element itself, or the one that its `id-ref` refers to.
    fn real(&self, node: &'a Element) -> &'a Element {
        let meant = node.parsed("id-ref", |id| self.ids.get(id));
        meant.copied().unwrap_or(node)
    }

    /// The `nvpair`s in the element's own sets of these names, without those of its children.
    fn pairs(&self, node: &'a Element, sets: &[&str]) -> Vec<&'a Element> {
        let sets = node.inside(sets);
        sets.flat_map(|set| self.real(set).all("nvpair")).collect()
    }

    fn cib(&mut self, root: &'a Element) -> Result<(), Fault> {
        let children = |name| root.all(name).into_iter().flat_map(|list| &list.children);
        let options = |name| root.all(name).into_iter().flat_map(|set| set.all("nvpair"));
        for node in children("nodes").filter(|node| node.is("node")) {
            self.node(node)?;
        }
        if self.draft.listed.is_none() {
            // Without a list of nodes, only rules name them.
            for (name, place) in rules::nodes(root) {
                self.draft.node(name, place)?;
            }
        }
        for option in options("crm_config") {
            self.property(option);
        }
        overlay(&mut self.defaults, settings(options("rsc_defaults")));
        let timeout = settings(options("op_defaults")).remove("timeout");
        self.timeout = timeout.or(self.timeout);
        let [resources, rules] =
            ["resources", "constraints"].map(|section| children(section).collect::<Vec<_>>());
        resources.iter().for_each(|resource| self.resource(resource));
        self.tie(&resources, &rules);
        rules.iter().for_each(|rule| self.rule(rule));
        for section in children("configuration") {
            let reason = reason("configuration", &section.name);
            if let (Some(first), Some(reason)) = (section.children.first(), reason) {
                self.report(reason.weight, first, reason.text);
                section.take_all();
            }
        }
        Ok(())
    }

    fn node(&mut self, node: &'a Element) -> Result<(), Fault> {
        let place = &node.place;
        let Some(name) = node.any(&["uname", "id"]) else {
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
                self.draft.member(name, place)?;
            }
            _ => {
                self.draft.node(name, place)?;
                self.draft.listed = Some(self.file.to_owned());
            }
        }
        Ok(())
    }

    fn property(&mut self, option: &'a Element) {
        let Some((name, value)) = pair(option) else { return };
        let is_off = || value.parsed(hacf::yes) == Some(false);
        match name.as_str() {
            "symmetric-cluster" => self.symmetric = !is_off(),
            "stonith-enabled" => self.draft.unfenced = is_off(),
            "default-action-timeout" => self.timeout = Some(value),
            "cluster-name" => self.draft.cluster = Some(tidy(value.take())),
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
