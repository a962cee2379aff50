//! The content of the old files in kodo's terms, before it is written as a cluster file.

pub(crate) mod balancers;
pub(crate) mod behaviour;
pub(crate) mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::balancer::Balancer;
use super::behaviour::{OldHost, SiteBehaviour};
use super::fence::Fence;
use super::network::{Interface, NodeNetwork, Route, Vip};
use super::proxy::Proxy;
use super::reasons::{NO_EQUIVALENT, reason};
use super::storage::{Mirror, Resource};
use super::time::NonZeroMillis;
use crate::model::names::is_host_name;
use crate::model::note::{ImportFault, Importance, Note, SourceLocation};
use crate::model::section::TomlKeys;

use crate::model::group::{Group, Member};
use crate::model::names::{NAME_MAX, quoted, shorten, unique_name, valid_name};

/// Limit of notes, far more than a person reads. The last one says that there were more.
const NOTES_MAX: usize = 5_000;
/// Limit of characters in one note. It has room for a whole block of keepalived, with all its
/// lines.
const NOTE_MAX: usize = 4_000;
/// Limit of nodes: one more than a cluster may have, so that too many can be detected.
pub(crate) const NODES_MAX: usize = kodo_engine::limits::NODES + 1;
/// Limit of names: several times as many as a cluster has. Later ones are left out anyway.
const NAMES_MAX: usize = 2_048;
/// Limit of groups and routes: more than a cluster has.
const ITEMS_MAX: usize = 256;
/// Limit of constraints and firewall rules: more than a node has room for.
const TABLES_MAX: usize = 2_048;

/// A node of the old cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldNode {
    pub(crate) name: String,
    /// Its name in the old files, in lower case.
    pub(crate) written: String,
    /// Identifies the machine if the files have no name for it.
    pub(crate) remark: Option<String>,
    /// The files suggest this machine, but it may not exist.
    pub(crate) is_guessed: bool,
}

/// A table about groups and nodes. The checker may refuse it as a whole.
#[derive(Clone, Debug)]
pub(crate) struct PlacementTable {
    pub(crate) place: SourceLocation,
    /// The rule in the old files, as notes name it.
    pub(crate) label: String,
    pub(crate) header: &'static str,
    /// The keys, with their values in TOML.
    pub(crate) keys: TomlKeys,
    /// The groups that it refers to. Without one of them the table is useless.
    pub(crate) groups: Vec<String>,
}

impl PlacementTable {
    /// Whether a key has this string as its value.
    pub(crate) fn has(&self, key: &str, value: &str) -> bool {
        self.keys.iter().any(|(known, written)| *known == key && *written == quoted(value))
    }
}

/// The old cluster's time until it declared a node dead, and related times.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timing {
    pub(crate) keepalive: NonZeroMillis,
    pub(crate) deadtime: NonZeroMillis,
    pub(crate) warntime: Option<NonZeroMillis>,
    pub(crate) initdead: Option<NonZeroMillis>,
    /// The source of these times.
    pub(crate) source: String,
    /// The line that sets the deadtime, if there is one.
    pub(crate) place: Option<SourceLocation>,
}

/// The combined content of the files.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) cluster: Option<String>,
    pub(crate) nodes: Vec<OldNode>,
    /// The file with the list of all nodes. Other files cannot add nodes to it.
    pub(crate) listed: Option<String>,
    pub(crate) groups: Vec<Group>,
    pub(crate) tables: Vec<PlacementTable>,
    pub(crate) balancers: Vec<Balancer>,
    /// The virtual services whose only server was each machine itself.
    pub(crate) local_services: Vec<Balancer>,
    pub(crate) proxies: Vec<Proxy>,
    pub(crate) chains: Vec<super::firewall::Chain>,
    /// The interfaces of keepalived's `use_vmac` and `use_ipvlan`, each with the one below it.
    pub(crate) virtual_macs: Vec<(String, Interface)>,
    pub(crate) behaviour: SiteBehaviour,
    /// The files of services, relative to the cluster file.
    pub(crate) files: Vec<super::SourceFile>,
    pub(crate) dns: Vec<IpAddr>,
    pub(crate) timing: Option<Timing>,
    pub(crate) ping: Vec<(IpAddr, SourceLocation)>,
    pub(crate) media: Vec<NodeNetwork>,
    /// The UDP port of the old heartbeats.
    pub(crate) udp_port: Option<u16>,
    pub(crate) routes: Vec<Route>,
    /// A line that shows that the nodes forwarded packets.
    pub(crate) forwards: Option<SourceLocation>,
    pub(crate) serial: BTreeMap<String, SourceLocation>,
    pub(crate) baud: Option<u32>,
    pub(crate) watchdog: bool,
    pub(crate) mirrors: Vec<Mirror>,
    /// The resources in DRBD's own files.
    pub(crate) drbd: Vec<Resource>,
    pub(crate) fences: Vec<Fence>,
    /// A line of a product whose last machine serves without a quorum.
    pub(crate) needs_no_quorum: Option<SourceLocation>,
    /// `stonith-enabled=false`: the old cluster did not use its fence devices.
    pub(crate) unfenced: bool,
    pub(crate) notes: Vec<Note>,
    reported: BTreeSet<Note>,
    names: BTreeSet<String>,
}

impl Draft {
    /// All VIPs, in the order of their groups.
    pub(crate) fn vips(&self) -> impl Iterator<Item = &Vip> {
        let members = self.groups.iter().flat_map(|group| &group.members);
        members.filter_map(Member::vip)
    }

    /// The addresses of all servers and name servers.
    pub(crate) fn servers(&self) -> impl Iterator<Item = IpAddr> {
        let servers = self.behaviour.servers.iter().filter_map(|server| match server.host {
            OldHost::Address(address) => Some(address),
            OldHost::Name(_) | OldHost::UnixSocket => None,
        });
        servers.chain(self.dns.iter().copied())
    }

    /// Removes the VIPs for which `why` returns a reason, with a note.
    pub(crate) fn drop_vips(&mut self, mut why: impl FnMut(&mut Vip) -> Option<String>) {
        let mut groups = std::mem::take(&mut self.groups);
        for group in &mut groups {
            group.members.retain_mut(|member| {
                let why = member.vip_mut().and_then(&mut why);
                why.map(|why| self.note_lost_member(member, &why)).is_none()
            });
        }
        self.groups = groups;
    }

    /// Reports a member that is missing in the new file: a VIP by its address, others by name.
    pub(crate) fn note_lost_member(&mut self, member: &Member, why: &str) {
        let address = member.vip().map(|vip| vip.address.to_string());
        self.note_lost(member.place(), address.as_deref().unwrap_or(member.name()), why);
    }

    /// Reports a group that is missing in the new file, and each of its members.
    pub(crate) fn note_lost_group(&mut self, group: &Group, why: &str) {
        self.note_lost(&group.place, &format!("the group {}", group.name), why);
        group.members.iter().for_each(|member| self.note_lost_member(member, why));
    }

    /// Reports an address or service that is missing in the new file, or will not work as before.
    pub(crate) fn note_lost(&mut self, place: &SourceLocation, what: &str, why: &str) {
        self.add_note(Importance::Lost, place, what, why);
    }

    /// Reports a rule between resources or nodes that does not apply in the new file.
    pub(crate) fn note_dropped(&mut self, place: &SourceLocation, what: &str, why: &str) {
        self.add_note(Importance::Dropped, place, what, why);
    }

    /// Reports a guess about something that the files lack.
    pub(crate) fn note_guessed(&mut self, place: &SourceLocation, what: &str, why: &str) {
        self.add_note(Importance::Guessed, place, what, why);
    }

    /// Reports a setting that was not carried over, or has another meaning.
    pub(crate) fn note(&mut self, place: &SourceLocation, what: &str, why: &str) {
        self.add_note(Importance::Different, place, what, why);
    }

    /// Reports a setting that was not carried over, because nothing changes without it.
    pub(crate) fn note_unneeded(&mut self, place: &SourceLocation, what: &str, why: &str) {
        self.add_note(Importance::Unneeded, place, what, why);
    }

    /// Reports a value that no reader has taken, with the reason that `reasons.txt` has for its
    /// keyword. `sections` are those around it, the innermost last.
    pub(crate) fn note_unused(
        &mut self,
        place: &SourceLocation,
        what: &str,
        sections: &[&str],
        keyword: &str,
    ) {
        let find = |word| sections.iter().rev().find_map(|section| reason(section, word));
        let reason = find(keyword).or_else(|| find("*")).unwrap_or(NO_EQUIVALENT);
        self.add_note(reason.weight, place, what, reason.text);
    }

    /// Adds a note that request logs need a `[[syslog]]` server, because nodes have no log files.
    pub(crate) fn note_request_log(&mut self, place: &SourceLocation) {
        self.note_dropped(place, "the file with the log of requests", "a node has no log files, so `request_log` sends the lines to syslog servers: add a `[[syslog]]`");
    }

    /// Adds a note as one line without control characters, unless the same note exists already.
    pub(crate) fn add_note(
        &mut self,
        weight: Importance,
        place: &SourceLocation,
        what: &str,
        why: &str,
    ) {
        let clean = |text: &str| -> String {
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let plain = text.chars().filter(|c| !c.is_control());
            plain.take(NOTE_MAX).collect()
        };
        let note = Note { weight, place: place.clone(), what: clean(what), why: clean(why) };
        if self.notes.len() >= NOTES_MAX || !self.reported.insert(note.clone()) {
            return;
        }
        let last = Note {
            what: "this and all later notes".to_owned(),
            why: "too many notes to list: split the file".to_owned(),
            ..note.clone()
        };
        let is_last = self.notes.len() + 1 == NOTES_MAX;
        self.notes.push(if is_last { last } else { note });
    }

    /// The node for a name in an old file. Case is ignored, and a name without its domain is the
    /// same machine.
    pub(crate) fn find_node(&self, written: &str) -> Option<&OldNode> {
        let lower = written.to_lowercase();
        let exact = |node: &&OldNode| node.written == lower || node.name == lower;
        let host = |name: &str| name.split('.').next().map(str::to_owned);
        self.nodes.iter().find(exact).or_else(|| {
            let mut same = self.nodes.iter().filter(|node| {
                node.written.contains('.') != lower.contains('.')
                    && host(&node.written) == host(&lower)
            });
            // Machines with the same name in different domains are different nodes.
            same.next().filter(|_| same.next().is_none())
        })
    }

    /// The node of that name, added if it is new. Returns its name in the cluster file.
    pub(crate) fn find_or_add_node(
        &mut self,
        written: &str,
        place: &SourceLocation,
    ) -> Result<String, ImportFault> {
        if let Some(known) = self.find_node(written) {
            return Ok(known.name.clone());
        }
        if !is_host_name(written) {
            return Err(ImportFault::new(
                place,
                format!("`{}` is not a host name", shorten(written)),
                "write the name that `uname -n` prints on that machine",
            ));
        }
        let lower = written.to_lowercase();
        let taken = |name: &str| self.nodes.iter().any(|node| node.name == name);
        let name = unique_name(&valid_name(&lower), taken);
        if name != lower {
            let why = "node names have no dots and at most";
            let why = format!("{why} {NAME_MAX} characters: renamed to `{name}`");
            self.note(place, &format!("node {}", shorten(written)), &why);
        }
        if self.nodes.len() < NODES_MAX {
            self.nodes.push(OldNode { name: name.clone(), written: lower, ..OldNode::default() });
        }
        Ok(name)
    }

    /// Adds a machine without a name in the files, as `nodeN` with N above `from`.
    pub(crate) fn add_unnamed_node(&mut self, from: usize, remark: &str) -> String {
        let mut names = (from + 1..).map(|number| format!("node{number}"));
        let free = names.find(|name| self.find_node(name).is_none());
        let name = free.unwrap_or_default();
        self.nodes.push(OldNode {
            name: name.clone(),
            written: name.clone(),
            remark: Some(remark.to_owned()),
            is_guessed: false,
        });
        name
    }

    /// Marks a node that may not exist.
    pub(crate) fn mark_as_guessed(&mut self, name: &str) {
        self.nodes.iter_mut().for_each(|node| node.is_guessed |= node.name == name);
    }

    /// Keeps the timing with the longer deadtime, and reports the other one.
    pub(crate) fn keep_slower_timing(&mut self, new: Timing) {
        let Some(known) = self.timing.take() else { return self.timing = Some(new) };
        let (slow, fast) = if new.deadtime > known.deadtime { (new, known) } else { (known, new) };
        if let Some(place) = fast.place.filter(|_| fast.deadtime < slow.deadtime) {
            let what = format!("a node was declared dead after {}", fast.deadtime);
            self.note(&place, &what, "a cluster has one `deadtime`: the longest one is imported");
        }
        self.timing = Some(slow);
    }

    /// The node that a file of resources names. If there is a list of nodes, it must be on it.
    pub(crate) fn resolve_node(
        &mut self,
        written: &str,
        place: &SourceLocation,
    ) -> Result<String, ImportFault> {
        match (self.find_node(written), &self.listed) {
            (Some(known), _) => Ok(known.name.clone()),
            (None, None) => self.find_or_add_node(written, place),
            (None, Some(list)) => {
                let names: Vec<_> = self.nodes.iter().map(|node| node.name.as_str()).collect();
                let word = shorten(written);
                let names = names.join(", ");
                Err(ImportFault::new(
                    place,
                    format!("`{word}` is not among the nodes of {list}: {names}"),
                    "write the name that `uname -n` prints on that machine into both files",
                ))
            }
        }
    }

    /// Reserves and returns the name closest to `wanted` that no service, VIP or group has yet.
    pub(crate) fn reserve_name(&mut self, wanted: &str) -> String {
        // The cluster file ignores case in names.
        let name = unique_name(&valid_name(wanted), |name| {
            self.names.len() < NAMES_MAX && self.names.contains(&name.to_lowercase())
        });
        if self.names.len() < NAMES_MAX {
            self.names.insert(name.to_lowercase());
        }
        name
    }

    /// Adds a group, or reports it as lost if there are too many.
    pub(crate) fn add_group(&mut self, group: Group) {
        if self.groups.len() < ITEMS_MAX {
            self.groups.push(group);
        } else {
            self.note_lost_group(&group, "too many groups");
        }
    }

    /// Adds a route, or reports it as lost if there are too many.
    pub(crate) fn add_route(&mut self, route: Route) {
        if self.routes.len() < ITEMS_MAX {
            self.routes.push(route);
        } else {
            self.note_lost(&route.place, &route.label, "too many routes");
        }
    }

    /// Adds a table, or reports it as lost if there are too many.
    pub(crate) fn add_table(&mut self, table: PlacementTable) {
        if self.tables.len() < TABLES_MAX {
            self.tables.push(table);
        } else {
            self.note_lost_table(&table, "there are too many rules");
        }
    }

    /// Reports a table that is missing in the new file. The note's weight depends on the kind of
    /// table: a missing deny rule is the most serious.
    pub(crate) fn note_lost_table(&mut self, table: &PlacementTable, why: &str) {
        let weight = match table.header {
            "[[filter.deny]]" => Importance::Opened,
            "[filter]" | "[[filter.allow]]" | "[[nat]]" => Importance::Lost,
            _ => Importance::Dropped,
        };
        self.add_note(weight, &table.place, &table.label, why);
    }

    /// Adds a resource that promotes DRBD, or reports it as lost if there are too many.
    pub(crate) fn add_mirror(&mut self, mirror: Mirror) {
        if self.mirrors.len() < ITEMS_MAX {
            self.mirrors.push(mirror);
        } else {
            self.note_lost(&mirror.place, &mirror.id, "too many DRBD resources");
        }
    }

    /// Adds a ping target unless it is known. Reports a host name, or one target too many.
    pub(crate) fn add_ping_target(&mut self, target: &str, place: &SourceLocation) {
        let what = format!("ping {}", shorten(target));
        match target.parse() {
            Ok(address) if self.ping.iter().any(|(known, _)| *known == address) => {}
            Ok(address) if self.ping.len() < ITEMS_MAX => self.ping.push((address, place.clone())),
            Ok(_) => self.note(place, &what, "too many ping targets"),
            Err(_) => self.note(place, &what, "`ping` takes numeric addresses only"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Draft;
    use crate::model::note::SourceLocation;

    #[test]
    fn reserved_names_are_unique_and_within_the_limit() {
        let mut draft = Draft::default();
        let long = "a".repeat(100);
        let names =
            [draft.reserve_name(&long), draft.reserve_name(&long), draft.reserve_name("web.1")];
        assert!(names.iter().all(|name| name.len() <= super::NAME_MAX));
        assert_ne!(names[0], names[1]);
        assert_eq!(names[2], "web-1");
        assert_eq!(draft.reserve_name("Web.1"), "Web-1-2");
    }

    #[test]
    fn a_machine_has_one_name_with_and_without_its_domain() {
        let place = SourceLocation::new("ha.cf", 1);
        let mut draft = Draft::default();
        for name in ["Mill", "barn.farm.example", "x.north.example", "x.south.example"] {
            draft.find_or_add_node(name, &place).expect("a name");
        }
        assert!(draft.find_or_add_node("10.0.0.1", &place).is_err());
        assert!(draft.find_or_add_node("2:", &place).is_err());
        draft.listed = Some("ha.cf".to_owned());
        let mut found = |name| draft.resolve_node(name, &place).ok();
        assert_eq!(found("mill.farm.example").as_deref(), Some("mill"));
        assert_eq!(found("BARN").as_deref(), Some("barn-farm-example"));
        assert_eq!(found("barn.farm.example").as_deref(), Some("barn-farm-example"));
        assert_eq!(found("x.south.example").as_deref(), Some("x-south-example"));
        for unknown in ["x", "mills", "barn.other.example"] {
            assert_eq!(found(unknown), None, "{unknown}");
        }
        assert_eq!(draft.nodes.len(), 4);
    }

    #[test]
    fn last_note_reports_that_the_limit_was_reached() {
        let mut draft = Draft::default();
        for line in 0..2 * super::NOTES_MAX {
            draft.note(&SourceLocation::new("ha.cf", line), "word", "reason");
        }
        assert_eq!(draft.notes.len(), super::NOTES_MAX);
        let last = draft.notes.last().map(|last| last.why.as_str());
        assert!(last.is_some_and(|why| why.starts_with("too many")));
    }
}
