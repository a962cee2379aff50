//! `haresources`: one line for each group, with its preferred node and its members.

use std::collections::BTreeMap;

use super::scripts::Scripts;
use super::text;
use crate::model::agents::{
    AgentKind, DATABASE_START_TIMEOUT, database, recipe, redacted_setting, why_no_recipe,
};
use crate::model::draft::volumes::Mount;
use crate::model::draft::{Draft, balancers};
use crate::model::group::{Failback, Group, Member, Service};
use crate::model::names::{is_host_name, is_in, shorten};
use crate::model::network::{Interface, Vip, is_vip, parse_address};
use crate::model::note::{ImportFault, SourceLocation};
use crate::model::section::TomlKeys;
use crate::model::storage;
use crate::model::storage::{Mirror, Volume};
use crate::model::time::NonZeroMillis;

/// The timeout that a start or stop gets.
const TIMEOUT: NonZeroMillis = NonZeroMillis(60_000);

/// Why a host name cannot be a VIP.
pub(crate) const NO_ADDRESS: &str =
    "not a numeric address: a host name would make failover depend on DNS";

/// Reads the files of all nodes, which must be equal.
pub(crate) fn read(
    draft: &mut Draft,
    scripts: &mut Scripts,
    files: &[(&str, &str)],
    failback: Failback,
) -> Result<(), ImportFault> {
    // From the words of a line to its first place.
    let mut known: BTreeMap<Vec<String>, SourceLocation> = BTreeMap::new();
    for (file, text) in files {
        for (place, words) in lines(file, text) {
            let Some((node, members)) = words.split_first() else {
                continue;
            };
            if !is_host_name(node) || members.is_empty() && draft.find_node(node).is_none() {
                return Err(ImportFault::new(
                    &place,
                    "a line of haresources must be a node name followed by resources",
                    "pass the file that is in use, /etc/ha.d/haresources",
                ));
            }
            let node = draft.resolve_node(node, &place)?;
            let mut line = vec![node.clone()];
            line.extend(members.iter().map(|word| (*word).to_owned()));
            if let Some(there) = known.get(&line) {
                if there.file == place.file {
                    let why = format!("duplicate of {there}");
                    draft.note(&place, "this line", &why);
                }
                continue;
            }
            if files.len() > 1 && known.values().any(|there| there.file != place.file) {
                let why = "the other file has no such line, although Heartbeat requires identical \
                     files on all nodes: imported, except for addresses that are already in \
                     use";
                draft.note(&place, &format!("the resources of {node}"), why);
            }
            let group = read_group(draft, scripts, &place, (&node, members), failback);
            draft.add_group(group);
            draft.needs_no_quorum.get_or_insert_with(|| place.clone());
            known.insert(line, place);
        }
    }
    if let ([(file, _), ..], true) = (files, known.is_empty()) {
        let why = "the file defines no resource, so nothing runs: pass the file that is in use";
        draft.note_lost(&SourceLocation::new(file, 1), "haresources", why);
    }
    Ok(())
}

/// The lines with content, split into words.
pub(crate) fn lines<'a>(file: &str, text: &'a str) -> Vec<(SourceLocation, Vec<&'a str>)> {
    let words = |line: &'a str, _: &SourceLocation| line.split_whitespace().collect();
    let mut lines = text::statements(text::lines(file, text), words);
    lines.retain(|(_, words)| !words.is_empty());
    lines
}

/// Converts one line, given as its preferred node and its resources, to a group.
fn read_group(
    draft: &mut Draft,
    scripts: &mut Scripts,
    place: &SourceLocation,
    (node, words): (&str, &[&str]),
    failback: Failback,
) -> Group {
    let mut members = Vec::new();
    let name = draft.reserve_name(&format!("group-{node}"));
    for word in words {
        let (agent, rest) = word.split_once("::").unwrap_or((word, ""));
        let is_address = is_vip(agent);
        let written = if !is_address {
            word
        } else if parse_address(rest).is_some() {
            // An IPv6 address may itself contain `::`.
            rest
        } else {
            rest.split("::").next().unwrap_or("")
        };
        // `db::/srv` is a script with a path, although the same text could begin an IPv6 address.
        let found = parse_address(written).filter(|(address, _)| is_address || address.is_ipv4());
        let parameters: Vec<&str> = word.split("::").skip(1).collect();
        if let Some(address) = found {
            // `ADDRESS[/PREFIX][/INTERFACE][/BROADCAST]`
            let mut parts = written.split('/').skip(1);
            let interface = parts.find(|part| part.starts_with(|c: char| c.is_ascii_alphabetic()));
            members.push(Member::Vip(Vip::new(
                address,
                interface.and_then(Interface::parse),
                place,
            )));
        } else if is_address {
            draft.note_lost(place, &shorten(word), NO_ADDRESS);
        } else if balancers::note_if_replaced(draft, agent, place) {
            continue;
        } else if storage::is_drbd(agent) {
            draft.add_mirror(Mirror {
                id: shorten(agent),
                resource: parameters.first().map(|name| (*name).to_owned()),
                group: Some(name.clone()),
                place: place.clone(),
            });
        } else if storage::is_file_system(agent) {
            let get = |at: usize| parameters.get(at).copied().unwrap_or("");
            let mount = Mount { device: get(0), directory: get(1), kind: get(2), options: get(3) };
            let id = mount.directory.rsplit('/').find(|part| !part.is_empty()).unwrap_or("data");
            let volume = mount.convert(draft, &format!("{id}-volume"), place);
            let timeouts = timeouts(DATABASE_START_TIMEOUT);
            members.extend(volume.map(|volume| Member::Volume(Volume { timeouts, ..volume })));
        } else if let Some(service) = scripts.service(draft, agent, ("", agent), &parameters, place)
        {
            members.push(with_timeouts(service));
        } else if let Some(recipe) = recipe(agent) {
            for parameter in parameters {
                let why = "a parameter of the old script: the recipe that replaces it has its own \
                     configuration";
                draft.note(place, &redacted_setting(&shorten(agent), parameter), why);
            }
            members.push(with_timeouts(Service {
                name: draft.reserve_name(agent),
                label: agent.to_owned(),
                recipe,
                place: place.clone(),
                ..Service::default()
            }));
        } else {
            // Its arguments may be secret.
            draft.note_lost(place, &shorten(agent), why_no_recipe(agent, AgentKind::Script));
        }
    }
    Group {
        name,
        place: place.clone(),
        members,
        prefer: vec![node.to_owned()],
        failback: Some(failback),
        ..Group::default()
    }
}

/// A service with explicit timeouts for start and stop.
fn with_timeouts(mut service: Service) -> Member {
    let start = database(service.recipe).map_or(TIMEOUT, |_| DATABASE_START_TIMEOUT);
    service.keys.extend(timeouts(start));
    Member::Service(service)
}

fn timeouts(start: NonZeroMillis) -> TomlKeys {
    let word = |(key, time)| (key, format!("\"{time}\"   # Heartbeat had no timeout"));
    [("start_timeout", start), ("stop_timeout", TIMEOUT)].map(word).into()
}

/// Whether a word is a resource that no other format has: one of Heartbeat's own scripts with a
/// parameter, or an address with prefix length and interface.
pub(crate) fn is_distinctive(word: &str) -> bool {
    const SCRIPTS: &str = "IPaddr IPaddr2 IPv6addr Filesystem drbddisk LVM MailTo ldirectord";
    let has_interface = word.split('/').nth(2).is_some_and(|port| !port.is_empty());
    word.split_once("::").is_some_and(|(script, _)| is_in(SCRIPTS, script))
        || has_interface && parse_address(word).is_some_and(|(_, prefix)| prefix.is_some())
}
