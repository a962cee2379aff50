//! `keepalived.conf`: VRRP instances and virtual servers. A file describes one node, or several if it
//! has lines for particular hosts.
//!
//! [`language`] parses the file, [`instance`] reads one node's part of a VRRP instance, [`shared`]
//! combines the parts of all nodes, and [`virtual_server`] reads the balancers.

mod instance;
mod language;
mod routes;
mod shared;
mod tracking;
mod virtual_server;

use std::collections::BTreeSet;

use instance::Instance;
use language::{Source, Statement, named};

use super::File;
use crate::model::agents::is_secret;
use crate::model::balancer::NO_EQUIVALENT;
use crate::model::draft::Table;
use crate::model::draft::{Draft, Fault, NODES_MAX, Place, Timing, is_host, shorten};
use crate::model::reasons::reason;
use crate::model::time::Time;

/// Limit of characters of a block in its note.
const BLOCK_MAX: usize = 4_000;

/// One node's view: the content of its file.
struct View {
    /// Its name in the cluster file.
    node: String,
    /// Its name in the old file, from a line `@NAME` or `router_id`.
    named: Option<String>,
    /// The name comes from `router_id`, which may differ from the host name.
    by_router: bool,
    /// The path of the file.
    file: String,
    blocks: Vec<Statement>,
    instances: Vec<Instance>,
}

/// Reads the files of all nodes. `others` are files that they may include.
pub(crate) fn read(
    draft: &mut Draft,
    files: &[File<'_>],
    others: &[File<'_>],
) -> Result<BTreeSet<String>, Fault> {
    let all: Vec<File<'_>> = files.iter().chain(others).copied().collect();
    let sources = files
        .iter()
        .map(|file| Ok((file.0, Source::read(*file, &all)?)))
        .collect::<Result<Vec<_>, Fault>>()?;
    let parts = sources.iter().flat_map(|(_, source)| &source.parts);
    let parts: BTreeSet<String> = parts.cloned().collect();
    let mut views: Vec<View> = Vec::new();
    for (at, (file, source)) in sources.iter().enumerate() {
        // A single file for all nodes is copied to each of them.
        let copied = !source.hosts().is_empty()
            && sources[..at].iter().any(|(_, earlier)| earlier.same(source));
        if copied || parts.contains(*file) {
            continue;
        }
        for (place, wanted) in &source.missing {
            let why = "this file was not given: pass it too";
            draft.lost(place, &format!("include {wanted}"), why);
        }
        let mut hosts: Vec<Option<String>> = source.hosts().into_iter().map(Some).collect();
        if hosts.len() < 2 {
            // If only one host is named, the other lines are for another host.
            hosts.push(None);
        }
        for host in hosts {
            let blocks = source.blocks(host.as_deref())?;
            let same = |view: &&View| host.is_some() && view.named == host;
            if let Some(known) = views.iter().find(same) {
                if !language::same(&known.blocks, &blocks) {
                    let what = format!("its lines for {}", host.unwrap_or_default());
                    let why = format!("{} differs, and is the one imported", known.file);
                    draft.lost(&Place::new(file, 1), &what, &why);
                }
                continue;
            }
            let by_router = host.is_none();
            let name = host.or_else(|| router_id(&blocks));
            let instances = named(&blocks, "vrrp_instance");
            views.push(View {
                node: String::new(),
                named: name,
                by_router,
                file: (*file).to_owned(),
                instances: instances.map(|instance| Instance::read(draft, instance)).collect(),
                blocks,
            });
        }
    }
    if views.is_empty() {
        return Ok(parts);
    }
    name(draft, &mut views)?;
    for View { blocks, .. } in &views {
        blocks.iter().for_each(|block| foreign(draft, block, blocks));
    }
    let has_scripts = !draft.behaviour.watches.is_empty();
    let forwarding = views.iter().find_map(|view| routes::forwarding(&view.blocks));
    draft.forwards = draft.forwards.take().or(forwarding.map(|line| line.place.clone()));
    let slowest = views.iter().flat_map(|view| &view.instances);
    if let Some((advert, place)) = slowest.map(|instance| instance.advert.clone()).max() {
        let source = match &place {
            Some(place) => place.to_string(),
            None => "keepalived's default".to_owned(),
        };
        // A backup waits for three missed adverts, and up to one more interval.
        draft.timing.get_or_insert_with(|| Timing {
            keepalive: advert,
            deadtime: Time(advert.0.saturating_mul(4)),
            source: format!("from {source}: three missed advertisements, plus up to one interval"),
            place,
            ..Timing::default()
        });
    }
    shared::join(draft, &views);
    for list in views
        .iter()
        .flat_map(|view| &view.blocks)
        .flat_map(|block| named(block.inside(), "track_script"))
        .filter(|_| !has_scripts)
    {
        draft.lost(&list.place, &shown(list), "its `vrrp_script` is not in the given files");
    }
    Ok(parts)
}

fn router_id(blocks: &[Statement]) -> Option<String> {
    let mut lines =
        named(blocks, "global_defs").flat_map(|globals| named(globals.inside(), "router_id"));
    let line = lines.next()?;
    Some(line.word(1).to_lowercase()).filter(|name| is_host(name))
}

/// Names every node, and adds nodes whose file is missing.
fn name(draft: &mut Draft, views: &mut [View]) -> Result<(), Fault> {
    let from = draft.nodes.len();
    let names: Vec<_> = views.iter().map(|view| view.named.clone()).collect();
    for view in views.iter_mut() {
        // A `router_id` that was copied to all nodes identifies none of them.
        let alone = names.iter().filter(|name| **name == view.named).count() == 1;
        let Some(named) = view.named.as_ref().filter(|_| alone) else {
            let remark = format!("the machine of {}", view.file);
            view.node = draft.unnamed(from, &remark);
            continue;
        };
        let is_new = draft.find(named).is_none();
        view.node = draft.node(named, &Place::new(&view.file, 1))?;
        let mut machines = draft.nodes.iter_mut();
        if is_new && let Some(machine) = machines.find(|machine| machine.name == view.node) {
            let remark = format!("the machine of {}, by its router_id", view.file);
            machine.remark = view.by_router.then_some(remark);
        }
    }
    // The lists of peers show how many nodes there are.
    let instances = views.iter().flat_map(|view| &view.instances);
    let most = instances.map(|instance| instance.peers.len() + 1).max();
    for _ in views.len()..most.unwrap_or(1).clamp(2, NODES_MAX) {
        let what = draft.unnamed(from, "REPLACE: the machine whose file was not given");
        let why = "the keepalived.conf of this machine was not given: pass that file too, or check \
             the node's position in `prefer`";
        draft.guessed(&Place::new(&views[0].file, 1), &what, why);
    }
    draft.listed = Some(views[0].file.clone());
    Ok(())
}

/// Converts `lvs_timeouts tcp SECONDS tcpfin SECONDS udp SECONDS`, in which each part is optional.
fn convert_lvs_timeouts(draft: &mut Draft, line: &Statement) {
    let seconds = |(word, key)| {
        let at = [1, 3, 5].into_iter().find(|at| line.word(*at) == word)?;
        // With 0, the kernel's own time stays.
        let seconds = line.word(at + 1).parse::<u32>().ok().filter(|number| *number > 0)?;
        Some((key, format!("\"{seconds}s\"")))
    };
    let names = [("tcp", "tcp_timeout"), ("tcpfin", "tcp_fin_timeout"), ("udp", "udp_timeout")];
    let keys: Vec<_> = names.into_iter().filter_map(seconds).collect();
    let (place, was, header) = (line.place.clone(), shown(line), "[balancing]");
    // Each node's file has the line.
    match draft.tables.iter().find(|table| table.header == header) {
        Some(known) if known.keys == keys => {}
        Some(_) => draft.dropped(&place, &was, "another file has other timeouts"),
        None if keys.is_empty() => draft.dropped(&place, &was, "it names no time in seconds"),
        None => {
            draft.table(Table { place, was, header, keys, groups: Vec::new() });
        }
    }
}

/// Reports a block or line outside of the instances.
fn foreign(draft: &mut Draft, block: &Statement, blocks: &[Statement]) {
    match block.word(0) {
        // Read elsewhere.
        "virtual_server_group" => {}
        "vrrp_instance" | "vrrp_sync_group" => tracking::interfaces(draft, block),
        "vrrp_script" | "vrrp_track_process" => tracking::read(draft, block, blocks),
        "static_routes" => routes::read(draft, block),
        "global_defs" => {
            let mut rest = block.clone();
            let inside = rest.block.get_or_insert_default();
            inside.retain(|line| match line.word(0) {
                "lvs_timeouts" => {
                    convert_lvs_timeouts(draft, line);
                    false
                }
                other => other != "router_id",
            });
            if !inside.is_empty() {
                let why = "not imported; for alerts add `[[mail]]` or `[[snmp.trap]]` (docs/operate/monitoring.md)";
                draft.dropped(&block.place, &shown(&rest), why);
            }
        }
        "virtual_server" => virtual_server::read(draft, block, blocks),
        "real_server" => draft.lost(&block.place, &shown(block), "it is in no `virtual_server`"),
        other => {
            let why = reason("keepalived.conf", other).unwrap_or(NO_EQUIVALENT);
            draft.note(&block.place, &shown(block), why);
        }
    }
}

/// A statement as one line for a note. Only the program of a command is shown: its arguments may
/// contain passwords, and the cluster file is mailed and committed.
fn shown(statement: &Statement) -> String {
    let mut out = String::new();
    show(statement, 0, &mut out);
    out.trim_end_matches(';').to_owned()
}

fn show(statement: &Statement, depth: usize, out: &mut String) {
    if out.len() > BLOCK_MAX {
        return;
    }
    let name = statement.word(0);
    let odd = |word: &str| {
        word.contains(|c: char| c.is_whitespace() || "@?=".contains(c)) || word.starts_with('-')
    };
    let plain = |word: &str| {
        if odd(word) { "...".to_owned() } else { shorten(word) }
    };
    let values = statement.words.get(1..).unwrap_or(&[]);
    let is_command = ["script", "notify", "quorum_", "misc_", "_cmd", "process"];
    let mut words = vec![plain(name)];
    if is_secret(name) && !values.is_empty() {
        words.push("...".to_owned());
    } else if statement.block.is_none() && is_command.iter().any(|part| name.contains(part)) {
        let mut command = values.iter().flat_map(|value| value.split_whitespace());
        words.extend(command.next().filter(|program| !odd(program)).map(shorten));
        words.extend(command.next().map(|_| "...".to_owned()));
    } else {
        words.extend(values.iter().map(|value| plain(value)));
    }
    out.push_str(&words.join(" "));
    let Some(block) = &statement.block else {
        out.push(';');
        return;
    };
    out.push_str(if depth == 0 { ":" } else { " {" });
    for inner in block {
        out.push(' ');
        show(inner, depth + 1, out);
    }
    if depth > 0 {
        out.push_str(" }");
    }
}
