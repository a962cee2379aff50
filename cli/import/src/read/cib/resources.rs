//! Resources: single primitives, groups, clones and promotable clones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::element::Element;
use super::{Reader, SCORE_MAX, Settings, overlay, score, settings};
use crate::model::agents::{AgentKind, is_secret, is_word, no_place, recipe, setting};
use crate::model::draft::balancers;
use crate::model::group::{Failback, Group, Member, Service};
use crate::model::names::{is_in, quoted};
use crate::model::network::{self, Interface, Vip, is_vip};
use crate::model::section::Words;

use crate::model::storage::{is_drbd, is_file_system};
use crate::model::time::Time;
use crate::read::hacf::yes;

/// Meta attributes of a primitive, wherever the file has them.
const META: &str = "target-role is-managed maintenance priority migration-threshold failure-timeout \
                    resource-stickiness resource-failure-stickiness multiple-active allow-migrate";
/// Why a promotable resource must be carried over by hand.
const ROLES: &str = "\"ocf-stateful\" is the only recipe that is imported as a promotable clone: copy it for \
     this agent, then write a service with `promotable`, a group with `clones` and a group \
     that `promotes` it (see `kodo init --example promotable`)";

impl<'a> Reader<'a> {
    pub(super) fn resource(&mut self, node: &'a Element) {
        let id = node.attribute("id").unwrap_or("unnamed");
        match node.name.as_str() {
            _ if self.stopped(node) => self.switched_off(node),
            "primitive" | "group" => {
                self.group(node, node, id, None);
            }
            "clone" | "master" | "master_slave" => self.cloned(node, id),
            // Templates have already been copied into their primitives.
            "template" => node.take_all(),
            "bundle" => {
                let why = "bundles are not imported: run the container as a service with `oci`";
                self.lost(node, why);
            }
            _ => self.lost(node, "this type of resource is not supported"),
        }
    }

    fn lost(&mut self, node: &Element, why: &str) {
        let mut what = node.attribute("id").unwrap_or("unnamed").to_owned();
        let agent = agent_of(node);
        if !agent.is_empty() {
            what = format!("{what} ({agent})");
        }
        self.draft.lost(&node.place, &what, why);
        node.take_all();
    }

    /// Whether an operator has switched a resource off. Without a setting of its own,
    /// `rsc_defaults` applies.
    fn stopped(&self, node: &'a Element) -> bool {
        let own = self.meta(node).remove("target-role");
        let role = own.or(self.defaults.get("target-role").copied());
        role.is_some_and(|role| role.take_if(|role| role.eq_ignore_ascii_case("stopped")))
    }

    fn switched_off(&mut self, node: &Element) {
        let why = "target-role=Stopped: the resource was disabled, and a cluster file has no \
             disabled resources";
        self.lost(node, why);
    }

    fn cloned(&mut self, node: &'a Element, id: &str) {
        let Some(inner) = node.inside(&["primitive", "group"]).next() else {
            return self.lost(node, "the clone is empty");
        };
        if self.stopped(inner) {
            node.take_all();
            return self.switched_off(inner);
        }
        let words = self.meta(node);
        words.get("ordered").map(|word| word.take_if(|word| yes(word) == Some(false)));
        let is_marked = words.get("promotable").and_then(|word| word.parsed(yes)) == Some(true);
        let promotable = !node.is("clone") || is_marked;
        if is_drbd(&agent_of(inner)) {
            return self.mirror(inner);
        }
        if inner.attribute("class") == Some("stonith") {
            self.fences.insert(id.to_owned());
            return self.fence(inner, inner.attribute("id").unwrap_or(id));
        }

        if promotable && recipe(&agent_of(inner)) != Some("ocf-stateful") {
            let why = if inner.is("group") {
                "only a single service can be promotable, not a group: write it by hand"
            } else {
                ROLES
            };
            let what = format!("{id} ({})", agent_of(inner));
            self.lost_roles.insert(id.to_owned());
            node.take_all();
            return self.draft.lost(&node.place, &what, why);
        }
        let most = words
            .get("clone-max")
            .and_then(|n| n.parsed(|n| n.parse::<usize>().ok().filter(|n| *n > 0)));
        let count = match most {
            Some(n) if n < self.draft.nodes.len() => n.to_string(),
            _ => "\"all\"".to_owned(),
        };
        let Some(clone) = self.group(inner, node, id, Some(count)) else {
            return;
        };
        if !promotable {
            return;
        }
        let home = self.draft.groups.iter_mut().find(|group| group.name == clone);
        if let Some(Member::Service(service)) = home.and_then(|home| home.members.first_mut()) {
            service.words.insert(0, ("promotable", "true".to_owned()));
        }
        let role = words.get("target-role").map(|role| role.take().to_lowercase());
        if let Some(role @ ("slave" | "unpromoted")) = role.as_deref() {
            let what = format!("{id}: target-role={role}");
            let why = "no instance was promoted, so no promoting group is written";
            return self.draft.lost(&node.place, &what, why);
        }
        let mut group = Group {
            name: self.draft.fresh(&format!("{id}-promoted")),
            place: node.place.clone(),
            promotes: Some(clone),
            ..Group::default()
        };
        if !self.draft.unfenced {
            group.words.push(("guarded", "true".to_owned()));
        }
        self.words(&[node], &[node], &mut group);
        for known in [Some(id), inner.attribute("id")].into_iter().flatten() {
            self.roles.insert(known.to_owned(), group.name.clone());
        }
        self.draft.group(group);
    }

    /// Adds the group for a primitive or an old group, and returns its name. `whole` is the outer
    /// element, such as the clone: rules may refer to it, and its meta attributes apply.
    fn group(
        &mut self,
        node: &'a Element,
        whole: &'a Element,
        id: &str,
        clones: Option<String>,
    ) -> Option<String> {
        let mut primitives: Vec<&Element> =
            if node.is("primitive") { vec![node] } else { node.inside(&["primitive"]).collect() };
        let alone = primitives.len() == 1 && std::ptr::eq(whole, node);
        if !node.is("primitive")
            && let Some(off) = primitives.iter().position(|n| self.stopped(n))
        {
            // A group starts in order, so members after a stopped one did not run either.
            for (index, member) in primitives.split_off(off).into_iter().enumerate() {
                let why = "it was not running: an earlier member of its group is disabled";
                match index {
                    0 => self.switched_off(member),
                    _ => self.lost(member, why),
                }
            }
        }
        let mut words = Vec::new();
        let mut members = Vec::new();
        for primitive in &primitives {
            members.extend(self.primitive(primitive, clones.is_some(), &mut words));
            if !std::ptr::eq(*primitive, node) {
                for (name, value) in self.meta(primitive) {
                    if is_in("migration-threshold failure-timeout priority", &name)
                        && !value.is_used()
                    {
                        let id = primitive.peek("id").unwrap_or("");
                        let what = format!("{id}: {}", setting(&name, value.take()));
                        self.draft.dropped(&primitive.place, &what, "set it for the whole group");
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
        let name = self.draft.fresh(&format!("{id}{tail}"));
        for home in primitives.iter().chain([&node]) {
            let home = home.attribute("id").unwrap_or(id);
            self.homes.insert(home.to_owned(), name.clone());
        }
        self.homes.insert(id.to_owned(), name.clone());
        let mut group = Group {
            name: name.clone(),
            place: node.place.clone(),
            members,
            words,
            clones,
            ..Group::default()
        };
        self.words(&[whole, node], &primitives, &mut group);
        self.draft.group(group);
        Some(name)
    }

    /// The meta attributes of a resource.
    fn meta(&self, node: &'a Element) -> Settings<'a> {
        // Heartbeat 2 wrote them among the agent's parameters.
        let mut all = self.parameters(node);
        all.retain(|name, _| !node.is("primitive") || is_in(META, name));
        overlay(&mut all, settings(self.pairs(node, &["meta_attributes"])));
        all
    }

    /// The stickiness of a group: the sum over its members.
    fn stickiness(&self, common: &Settings<'a>, members: &[&'a Element]) -> i64 {
        let of = |words: &Settings<'a>| words.get("resource-stickiness")?.parsed(score);
        let own = members.iter().map(|member| of(&self.meta(member)).or(of(common)).unwrap_or(0));
        own.fold(0, i64::saturating_add)
    }

    /// Adds the settings of a group: from the meta attributes of `nodes`, and from the stickiness
    /// of its members.
    fn words(&mut self, nodes: &[&'a Element], members: &[&'a Element], group: &mut Group) {
        let mut words = self.defaults.clone();
        for node in nodes {
            overlay(&mut words, self.meta(node));
        }
        // Instances of a clone never move.
        if group.clones.is_none() {
            match self.stickiness(&words, members) {
                n if n >= SCORE_MAX => group.failback = Some(Failback::Manual),
                n => {
                    group.failback = Some(Failback::Auto);
                    group.stickiness = u32::try_from(n).ok().filter(|n| *n > 0);
                }
            }
        }
        for (key, value) in self.common.clone() {
            group.say(key, value);
        }
        let known = group.words.iter().any(|(key, _)| *key == "on_stop_failure");
        if self.draft.unfenced && !known {
            // Without fencing, nothing could end a resource that failed to stop.
            group.say("on_stop_failure", quoted("block"));
        }
        if let Some(time) = words.get("failure-timeout").and_then(|word| word.parsed(Time::read)) {
            group.say("failure_timeout", quoted(time));
        }
        let number = |name: &str, range: RangeInclusive<i64>| {
            words.get(name)?.parsed(|word| score(word).filter(|n| range.contains(n) && *n != 0))
        };
        if let Some(threshold) = number("migration-threshold", 1..=255) {
            group.say("migration_threshold", threshold.to_string());
        }
        if let Some(priority) = number("priority", i16::MIN.into()..=i16::MAX.into()) {
            group.say("priority", priority.to_string());
        }
    }

    /// Converts a primitive to a service or VIP. Adds settings that its group needs to `group`.
    fn primitive(&mut self, node: &'a Element, cloned: bool, group: &mut Words) -> Option<Member> {
        let id = node.attribute("id").unwrap_or("unnamed");
        let agent = agent_of(node);
        let kind = node.attribute("type").unwrap_or("");
        if let (Some(template), "") = (node.attribute("template"), kind) {
            let why = format!("its template {template} is not in this file");
            self.lost(node, &why);
            return None;
        }
        self.on_stop_failure(node, group);
        if is_vip(kind) {
            return self.address(node, id, cloned);
        }
        let class = node.attribute("class").unwrap_or("");
        if class == "stonith" {
            self.fence(node, id);
            return None;
        }
        if matches!(kind, "ping" | "pingd") {
            self.ping(node);
            return None;
        }
        if kind == "symlink" {
            self.link(node);
            return None;
        }
        if balancers::replaces(self.draft, kind, &node.place) {
            node.take_all();
            return None;
        }
        if is_drbd(kind) {
            self.mirror(node);
            return None;
        }
        if is_file_system(kind) {
            return self.file_system(node, id, cloned);
        }
        let is_script = matches!(class, "lsb" | "service" | "heartbeat");
        if is_script && let Some(service) = self.script(node, id, kind) {
            return Some(Member::Service(service));
        }
        let Some(recipe) = recipe(&agent) else {
            let why = no_place(kind, if is_script { AgentKind::Script } else { AgentKind::Ocf });
            self.lost(node, why);
            return None;
        };
        let is_agent = recipe.starts_with("ocf-");
        let mut port = None;
        let mut names = BTreeSet::new();
        let mut parameters = BTreeMap::new();
        for set in self.pairs(node, &["instance_attributes"]) {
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
            let word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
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
            } else if word && is_word(value) {
                parameters.insert(name.to_owned(), value.to_owned());
                continue;
            } else {
                "set it in `[service.parameters]` by hand"
            };
            let what = format!("{id}: {}", setting(name, value));
            self.draft.note(&set.place, &what, why);
        }
        let (words, probe) = self.actions(node, recipe);
        Some(Member::Service(Service {
            is_carried: false,
            name: self.draft.fresh(id),
            was: agent,
            recipe,
            port,
            words,
            probe,
            parameters,
            place: node.place.clone(),
        }))
    }

    /// The service for a given script. Heartbeat numbers the parameters of its own scripts.
    fn script(&mut self, node: &'a Element, id: &str, kind: &str) -> Option<Service> {
        let pairs = self.pairs(node, &["instance_attributes"]);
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
        let (words, probe) = self.actions(node, service.recipe);
        service.words.extend(words);
        service.probe = probe;
        Some(service)
    }

    fn address(&mut self, node: &'a Element, id: &str, cloned: bool) -> Option<Member> {
        if cloned {
            let why = "a clone cannot contain a VIP: the address would be on several nodes at once";
            self.lost(node, why);
            return None;
        }
        let words = self.parameters(node);
        let written = words.get("ip").or(words.get("ipv6addr"));
        let Some((address, prefix)) = written.and_then(|ip| ip.parsed(network::address)) else {
            let why = "it has no numeric `ip`: a host name would make failover depend on DNS";
            self.lost(node, why);
            return None;
        };
        let mask = words.get("cidr-netmask").or(words.get("netmask"));
        let mask = mask.and_then(|mask| mask.parsed(|mask| network::prefix(address, mask)));
        let interface = words.get("nic").and_then(|nic| nic.parsed(Interface::parse));
        let vip = Vip::new((address, mask.or(prefix)), interface, &node.place);
        Some(Member::Vip(Vip { name: id.to_owned(), ..vip }))
    }
}

/// The agent of a primitive, in the usual notation: `ocf:heartbeat:apache`.
fn agent_of(node: &Element) -> String {
    let parts = ["class", "provider", "type"].map(|part| node.attribute(part));
    parts.into_iter().flatten().collect::<Vec<_>>().join(":")
}
