//! Resources: single primitives, groups, clones and promotable clones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::element::Element;
use super::{CibReader, SCORE_MAX, Settings, overlay, parse_score, settings};
use crate::model::agents::{
    AgentKind, is_safe_word, is_secret, recipe, redacted_setting, why_no_recipe,
};
use crate::model::draft::balancers;
use crate::model::group::{Failback, Group, Member, Service};
use crate::model::names::{is_in, quoted};
use crate::model::network::{self, Interface, Vip, is_vip};
use crate::model::section::TomlKeys;

use crate::model::storage::{is_drbd, is_file_system};
use crate::model::time::NonZeroMillis;
use crate::read::hacf::parse_bool;

/// Meta attributes of a primitive, wherever the file has them.
const META: &str = "target-role is-managed maintenance priority migration-threshold failure-timeout \
                    resource-stickiness resource-failure-stickiness multiple-active allow-migrate";
/// Why a promotable resource must be carried over by hand.
const NOT_PROMOTABLE: &str = "\"ocf-stateful\" is the only recipe that is imported as a promotable clone: copy it for \
     this agent, then write a service with `promotable`, a group with `clones` and a group \
     that `promotes` it (see `kodo init --example promotable`)";

impl<'a> CibReader<'a> {
    /// Adds the groups for a top-level resource to the draft, or reports it as lost.
    pub(super) fn read_resource(&mut self, node: &'a Element) {
        let id = node.attribute("id").unwrap_or("unnamed");
        match node.name.as_str() {
            _ if self.is_stopped(node) => self.note_disabled(node),
            "primitive" | "group" => {
                self.read_group(node, node, id, None);
            }
            "clone" | "master" | "master_slave" => self.read_clone(node, id),
            // Templates have already been copied into their primitives.
            "template" => node.take_all(),
            "bundle" => {
                let why = "bundles are not imported: run the container as a service with `oci`";
                self.note_lost(node, why);
            }
            _ => self.note_lost(node, "this type of resource is not supported"),
        }
    }

    /// Reports a resource that is not imported, and marks all that is in it as used.
    fn note_lost(&mut self, node: &Element, why: &str) {
        let mut what = node.attribute("id").unwrap_or("unnamed").to_owned();
        let agent = agent_of(node);
        if !agent.is_empty() {
            what = format!("{what} ({agent})");
        }
        self.draft.note_lost(&node.place, &what, why);
        node.take_all();
    }

    /// Whether an operator has switched a resource off. Without a setting of its own,
    /// `rsc_defaults` applies.
    fn is_stopped(&self, node: &'a Element) -> bool {
        let own = self.meta(node).remove("target-role");
        let role = own.or(self.defaults.get("target-role").copied());
        role.is_some_and(|role| role.take_if(|role| role.eq_ignore_ascii_case("stopped")))
    }

    fn note_disabled(&mut self, node: &Element) {
        let why = "target-role=Stopped: the resource was disabled, and a cluster file has no \
             disabled resources";
        self.note_lost(node, why);
    }

    /// Adds the group for a clone. For a promotable clone, also adds the group that promotes it.
    fn read_clone(&mut self, node: &'a Element, id: &str) {
        let Some(inner) = node.children_named(&["primitive", "group"]).next() else {
            return self.note_lost(node, "the clone is empty");
        };
        if self.is_stopped(inner) {
            node.take_all();
            return self.note_disabled(inner);
        }
        let meta = self.meta(node);
        meta.get("ordered").map(|word| word.take_if(|word| parse_bool(word) == Some(false)));
        let is_marked =
            meta.get("promotable").and_then(|word| word.parsed(parse_bool)) == Some(true);
        let promotable = !node.is("clone") || is_marked;
        if is_drbd(&agent_of(inner)) {
            return self.read_mirror(inner);
        }
        if inner.attribute("class") == Some("stonith") {
            self.fences.insert(id.to_owned());
            return self.read_fence_device(inner, inner.attribute("id").unwrap_or(id));
        }

        if promotable && recipe(&agent_of(inner)) != Some("ocf-stateful") {
            let why = if inner.is("group") {
                "only a single service can be promotable, not a group: write it by hand"
            } else {
                NOT_PROMOTABLE
            };
            let what = format!("{id} ({})", agent_of(inner));
            self.lost_roles.insert(id.to_owned());
            node.take_all();
            return self.draft.note_lost(&node.place, &what, why);
        }
        let clone_max = meta
            .get("clone-max")
            .and_then(|n| n.parsed(|n| n.parse::<usize>().ok().filter(|n| *n > 0)));
        let count = match clone_max {
            Some(n) if n < self.draft.nodes.len() => n.to_string(),
            _ => "\"all\"".to_owned(),
        };
        let Some(clone) = self.read_group(inner, node, id, Some(count)) else {
            return;
        };
        if !promotable {
            return;
        }
        let home = self.draft.groups.iter_mut().find(|group| group.name == clone);
        if let Some(Member::Service(service)) = home.and_then(|home| home.members.first_mut()) {
            service.keys.insert(0, ("promotable", "true".to_owned()));
        }
        let role = meta.get("target-role").map(|role| role.take().to_lowercase());
        if let Some(role @ ("slave" | "unpromoted")) = role.as_deref() {
            let what = format!("{id}: target-role={role}");
            let why = "no instance was promoted, so no promoting group is written";
            return self.draft.note_lost(&node.place, &what, why);
        }
        let mut group = Group {
            name: self.draft.reserve_name(&format!("{id}-promoted")),
            place: node.place.clone(),
            promotes: Some(clone),
            ..Group::default()
        };
        if !self.draft.unfenced {
            group.keys.push(("guarded", "true".to_owned()));
        }
        self.add_group_keys(&[node], &[node], &mut group);
        for known in [Some(id), inner.attribute("id")].into_iter().flatten() {
            self.promoting_groups.insert(known.to_owned(), group.name.clone());
        }
        self.draft.add_group(group);
    }

    /// Adds the group for a primitive or an old group, and returns its name. `whole` is the outer
    /// element, such as the clone: rules may refer to it, and its meta attributes apply.
    fn read_group(
        &mut self,
        node: &'a Element,
        whole: &'a Element,
        id: &str,
        clones: Option<String>,
    ) -> Option<String> {
        let mut primitives: Vec<&Element> = if node.is("primitive") {
            vec![node]
        } else {
            node.children_named(&["primitive"]).collect()
        };
        let alone = primitives.len() == 1 && std::ptr::eq(whole, node);
        if !node.is("primitive")
            && let Some(off) = primitives.iter().position(|n| self.is_stopped(n))
        {
            // A group starts in order, so members after a stopped one did not run either.
            for (index, member) in primitives.split_off(off).into_iter().enumerate() {
                let why = "it was not running: an earlier member of its group is disabled";
                match index {
                    0 => self.note_disabled(member),
                    _ => self.note_lost(member, why),
                }
            }
        }
        let mut keys = Vec::new();
        let mut members = Vec::new();
        for primitive in &primitives {
            members.extend(self.read_primitive(primitive, clones.is_some(), &mut keys));
            if !std::ptr::eq(*primitive, node) {
                for (name, value) in self.meta(primitive) {
                    if is_in("migration-threshold failure-timeout priority", &name)
                        && !value.is_used()
                    {
                        let id = primitive.peek("id").unwrap_or("");
                        let what = format!("{id}: {}", redacted_setting(&name, value.take()));
                        self.draft.note_dropped(
                            &primitive.place,
                            &what,
                            "set it for the whole group",
                        );
                    }
                }
            }
        }
        if members.is_empty() {
            // Each of them was reported, or is a DRBD resource or a fence device.
            return None;
        }
        // A clone has an id of its own.
        let tail = if alone { "-group" } else { "" };
        let name = self.draft.reserve_name(&format!("{id}{tail}"));
        for home in primitives.iter().chain([&node]) {
            let home = home.attribute("id").unwrap_or(id);
            self.groups_by_id.insert(home.to_owned(), name.clone());
        }
        self.groups_by_id.insert(id.to_owned(), name.clone());
        let mut group = Group {
            name: name.clone(),
            place: node.place.clone(),
            members,
            keys,
            clones,
            ..Group::default()
        };
        self.add_group_keys(&[whole, node], &primitives, &mut group);
        self.draft.add_group(group);
        Some(name)
    }

    /// The meta attributes of a resource.
    fn meta(&self, node: &'a Element) -> Settings<'a> {
        // Heartbeat 2 wrote them among the agent's parameters.
        let mut all = self.parameters(node);
        all.retain(|name, _| !node.is("primitive") || is_in(META, name));
        overlay(&mut all, settings(self.nvpairs(node, &["meta_attributes"])));
        all
    }

    /// The stickiness of a group: the sum over its members.
    fn stickiness(&self, common: &Settings<'a>, members: &[&'a Element]) -> i64 {
        let stickiness_in =
            |meta: &Settings<'a>| meta.get("resource-stickiness")?.parsed(parse_score);
        let own = members
            .iter()
            .map(|member| stickiness_in(&self.meta(member)).or(stickiness_in(common)).unwrap_or(0));
        own.fold(0, i64::saturating_add)
    }

    /// Adds the settings of a group: from the meta attributes of `nodes`, and from the stickiness
    /// of its members.
    fn add_group_keys(
        &mut self,
        nodes: &[&'a Element],
        members: &[&'a Element],
        group: &mut Group,
    ) {
        let mut meta = self.defaults.clone();
        for node in nodes {
            overlay(&mut meta, self.meta(node));
        }
        // Instances of a clone never move.
        if group.clones.is_none() {
            match self.stickiness(&meta, members) {
                n if n >= SCORE_MAX => group.failback = Some(Failback::Manual),
                n => {
                    group.failback = Some(Failback::Auto);
                    group.stickiness = u32::try_from(n).ok().filter(|n| *n > 0);
                }
            }
        }
        for (key, value) in self.common.clone() {
            group.set_key(key, value);
        }
        let known = group.keys.iter().any(|(key, _)| *key == "on_stop_failure");
        if self.draft.unfenced && !known {
            // Without fencing, nothing could end a resource that failed to stop.
            group.set_key("on_stop_failure", quoted("block"));
        }
        if let Some(time) =
            meta.get("failure-timeout").and_then(|word| word.parsed(NonZeroMillis::parse))
        {
            group.set_key("failure_timeout", quoted(time));
        }
        let number = |name: &str, range: RangeInclusive<i64>| {
            meta.get(name)?
                .parsed(|word| parse_score(word).filter(|n| range.contains(n) && *n != 0))
        };
        if let Some(threshold) = number("migration-threshold", 1..=255) {
            group.set_key("migration_threshold", threshold.to_string());
        }
        if let Some(priority) = number("priority", i16::MIN.into()..=i16::MAX.into()) {
            group.set_key("priority", priority.to_string());
        }
    }

    /// Converts a primitive to a service or VIP. Adds the keys that its group needs to
    /// `group_keys`.
    fn read_primitive(
        &mut self,
        node: &'a Element,
        cloned: bool,
        group_keys: &mut TomlKeys,
    ) -> Option<Member> {
        let id = node.attribute("id").unwrap_or("unnamed");
        let agent = agent_of(node);
        let kind = node.attribute("type").unwrap_or("");
        if let (Some(template), "") = (node.attribute("template"), kind) {
            let why = format!("its template {template} is not in this file");
            self.note_lost(node, &why);
            return None;
        }
        self.add_on_stop_failure(node, group_keys);
        if is_vip(kind) {
            return self.read_vip(node, id, cloned);
        }
        let class = node.attribute("class").unwrap_or("");
        if class == "stonith" {
            self.read_fence_device(node, id);
            return None;
        }
        if matches!(kind, "ping" | "pingd") {
            self.read_ping(node);
            return None;
        }
        if kind == "symlink" {
            self.note_lost_symlink(node);
            return None;
        }
        if balancers::note_if_replaced(self.draft, kind, &node.place) {
            node.take_all();
            return None;
        }
        if is_drbd(kind) {
            self.read_mirror(node);
            return None;
        }
        if is_file_system(kind) {
            return self.read_file_system(node, id, cloned);
        }
        let is_script = matches!(class, "lsb" | "service" | "heartbeat");
        if is_script && let Some(service) = self.script_service(node, id, kind) {
            return Some(Member::Service(service));
        }
        let Some(recipe) = recipe(&agent) else {
            let why =
                why_no_recipe(kind, if is_script { AgentKind::Script } else { AgentKind::Other });
            self.note_lost(node, why);
            return None;
        };
        let is_agent = recipe.starts_with("ocf-");
        let mut port = None;
        let mut names = BTreeSet::new();
        let mut parameters = BTreeMap::new();
        for set in self.nvpairs(node, &["instance_attributes"]) {
            let (Some(name), Some(value)) = (set.peek("name"), set.attributes.get("value")) else {
                continue;
            };
            if is_in(META, &name.replace('_', "-")) || !names.insert(name) {
                continue;
            }
            if name == "port" || name == "pgport" {
                port = value.parsed(|port| port.parse().ok());
                continue;
            }
            let value = value.take();
            let is_plain_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
                && name.starts_with(|c: char| c.is_ascii_alphabetic());
            let why = if !is_agent {
                "a parameter of the old script: the recipe that replaces it has its own \
                 configuration"
            } else if kind == "apache" || value.starts_with('/') {
                "it refers to files on the old machine: add them to a copy of the recipe, then \
                 set it in `[service.parameters]`"
            } else if is_secret(name) {
                "it may be a secret: set it in `[service.parameters]` once this file is stored \
                 securely"
            } else if is_plain_name && is_safe_word(value) {
                parameters.insert(name.to_owned(), value.to_owned());
                continue;
            } else {
                "set it in `[service.parameters]` by hand"
            };
            let what = format!("{id}: {}", redacted_setting(name, value));
            self.draft.note(&set.place, &what, why);
        }
        let (keys, probe) = self.action_keys(node, recipe);
        Some(Member::Service(Service {
            is_carried: false,
            name: self.draft.reserve_name(id),
            label: agent,
            recipe,
            port,
            keys,
            probe,
            parameters,
            place: node.place.clone(),
        }))
    }

    /// The service for a given script. Heartbeat numbers the parameters of its own scripts.
    fn script_service(&mut self, node: &'a Element, id: &str, kind: &str) -> Option<Service> {
        let pairs = self.nvpairs(node, &["instance_attributes"]);
        let numbered = |pair: &&'a Element| {
            let number = pair.attribute("name")?.parse::<u32>().ok()?;
            Some((number, pair.attributes.get("value")?))
        };
        let class = node.attribute("class").unwrap_or("");
        let mut parameters: Vec<_> = pairs.iter().filter_map(numbered).collect();
        parameters.sort_by_key(|(number, _)| *number);
        let arguments: Vec<&str> = parameters.iter().map(|(_, value)| value.peek()).collect();
        let scripts = &mut self.scripts;
        let draft = &mut self.draft;
        let mut service = scripts.service(draft, id, (class, kind), &arguments, &node.place)?;
        parameters.iter().for_each(|(_, value)| _ = value.take());
        let (keys, probe) = self.action_keys(node, service.recipe);
        service.keys.extend(keys);
        service.probe = probe;
        Some(service)
    }

    /// Converts an `IPaddr`, `IPaddr2` or `IPv6addr` resource to a VIP, or reports why that is not
    /// possible.
    fn read_vip(&mut self, node: &'a Element, id: &str, cloned: bool) -> Option<Member> {
        if cloned {
            let why = "a clone cannot contain a VIP: the address would be on several nodes at once";
            self.note_lost(node, why);
            return None;
        }
        let parameters = self.parameters(node);
        let written = parameters.get("ip").or(parameters.get("ipv6addr"));
        let Some((address, prefix)) = written.and_then(|ip| ip.parsed(network::parse_address))
        else {
            let why = "it has no numeric `ip`: a host name would make failover depend on DNS";
            self.note_lost(node, why);
            return None;
        };
        let mask = parameters.get("cidr-netmask").or(parameters.get("netmask"));
        let mask = mask.and_then(|mask| mask.parsed(|mask| network::parse_prefix(address, mask)));
        let interface = parameters.get("nic").and_then(|nic| nic.parsed(Interface::parse));
        let vip = Vip::new((address, mask.or(prefix)), interface, &node.place);
        Some(Member::Vip(Vip { name: id.to_owned(), ..vip }))
    }
}

/// The agent of a primitive, in the usual notation: `ocf:heartbeat:apache`.
fn agent_of(node: &Element) -> String {
    let parts = ["class", "provider", "type"].map(|part| node.attribute(part));
    parts.into_iter().flatten().collect::<Vec<_>>().join(":")
}
