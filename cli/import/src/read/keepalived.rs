//! `keepalived.conf`: VRRP instances and virtual servers. A file describes one node, or several if
//! it has lines for particular hosts.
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
use language::ExpandedFile;

use super::File;
use super::statement::{self, Statement, named, report_unused};
use crate::model::draft::{Draft, NODES_MAX, PlacementTable, Timing};
use crate::model::names::is_host_name;
use crate::model::note::{ImportFault, Importance, SourceLocation};
use crate::model::time::NonZeroMillis;

/// The configuration as one node sees it.
struct NodeConfig {
    /// Its name in the cluster file.
    node: String,
    /// Its name in the old file, from a line `@NAME` or `router_id`.
    named: Option<String>,
    /// The name comes from `router_id`, which may differ from the host name.
    is_named_by_router_id: bool,
    /// The path of the file.
    file: String,
    blocks: Vec<Statement>,
    instances: Vec<Instance>,
}

/// Reads the files of all nodes. `others` are files that they may include. Returns the paths of the
/// included files.
pub(crate) fn read(
    draft: &mut Draft,
    files: &[File<'_>],
    others: &[File<'_>],
) -> Result<BTreeSet<String>, ImportFault> {
    let all: Vec<File<'_>> = files.iter().chain(others).copied().collect();
    let sources = files
        .iter()
        .map(|file| Ok((file.0, ExpandedFile::read(*file, &all)?)))
        .collect::<Result<Vec<_>, ImportFault>>()?;
    let parts = sources.iter().flat_map(|(_, source)| &source.parts);
    let parts: BTreeSet<String> = parts.cloned().collect();
    let mut configs: Vec<NodeConfig> = Vec::new();
    for (at, (file, source)) in sources.iter().enumerate() {
        // A single file for all nodes is copied to each of them.
        let copied = !source.hosts().is_empty()
            && sources[..at].iter().any(|(_, earlier)| earlier.has_same_lines(source));
        if copied || parts.contains(*file) {
            continue;
        }
        for (place, wanted) in &source.missing {
            let why = "this file was not given: pass it too";
            draft.note_lost(place, &format!("include {wanted}"), why);
        }
        let mut hosts: Vec<Option<String>> = source.hosts().into_iter().map(Some).collect();
        if hosts.len() < 2 {
            // If only one host is named, the other lines are for another host.
            hosts.push(None);
        }
        for host in hosts {
            let blocks = source.blocks(host.as_deref())?;
            let same = |config: &&NodeConfig| host.is_some() && config.named == host;
            if let Some(known) = configs.iter().find(same) {
                if !statement::have_same_content(&known.blocks, &blocks) {
                    let what = format!("its lines for {}", host.unwrap_or_default());
                    let why = format!("{} differs, and is the one imported", known.file);
                    draft.note_lost(&SourceLocation::new(file, 1), &what, &why);
                }
                continue;
            }
            let is_named_by_router_id = host.is_none();
            let name = host.or_else(|| router_id(&blocks));
            let instances = named(&blocks, "vrrp_instance");
            configs.push(NodeConfig {
                node: String::new(),
                named: name,
                is_named_by_router_id,
                file: (*file).to_owned(),
                instances: instances.map(|instance| Instance::read(draft, instance)).collect(),
                blocks,
            });
        }
    }
    if configs.is_empty() {
        return Ok(parts);
    }
    name_nodes(draft, &mut configs)?;
    let others = draft.balancers.len();
    for NodeConfig { blocks, .. } in &configs {
        blocks.iter().for_each(|block| read_block(draft, block, blocks));
    }
    if configs.len() == 1 {
        for balancer in draft.balancers.clone().iter().skip(others) {
            virtual_server::warn_of_only_server(draft, balancer);
        }
    }
    let forwarding = configs.iter().find_map(|config| routes::forwarding_evidence(&config.blocks));
    draft.forwards = draft.forwards.take().or(forwarding.map(|line| line.place.clone()));
    for (advert, place) in
        configs.iter().flat_map(|config| &config.instances).map(|own| &own.advert)
    {
        let source =
            place.as_ref().map_or("keepalived's default".to_owned(), SourceLocation::to_string);
        // A backup waits for three missed adverts, and up to one more interval.
        draft.keep_slower_timing(Timing {
            keepalive: *advert,
            deadtime: NonZeroMillis(advert.0.saturating_mul(4)),
            source: format!("from {source}: three missed advertisements, plus up to one interval"),
            place: place.clone(),
            ..Timing::default()
        });
    }
    draft.needs_no_quorum = Some(SourceLocation::new(&configs[0].file, 1));
    shared::add_groups(draft, &configs);
    for NodeConfig { blocks, .. } in &configs {
        tracking::report_undefined(draft, blocks);
        report_unused(draft, blocks, &["keepalived.conf"]);
    }
    Ok(parts)
}

/// The `router_id` of `global_defs` in lower case, if it is a valid host name.
fn router_id(blocks: &[Statement]) -> Option<String> {
    let mut lines =
        named(blocks, "global_defs").flat_map(|globals| named(globals.inside(), "router_id"));
    let line = lines.next()?;
    Some(line.take(1).to_lowercase()).filter(|name| is_host_name(name))
}

/// Names every node, and adds nodes whose file is missing.
fn name_nodes(draft: &mut Draft, configs: &mut [NodeConfig]) -> Result<(), ImportFault> {
    let from = draft.nodes.len();
    let names: Vec<_> = configs.iter().map(|config| config.named.clone()).collect();
    for config in configs.iter_mut() {
        // A `router_id` that was copied to all nodes identifies none of them.
        let alone = names.iter().filter(|name| **name == config.named).count() == 1;
        let Some(named) = config.named.as_ref().filter(|_| alone) else {
            let remark = format!("the machine of {}", config.file);
            config.node = draft.add_unnamed_node(from, &remark);
            continue;
        };
        let is_new = draft.find_node(named).is_none();
        config.node = draft.find_or_add_node(named, &SourceLocation::new(&config.file, 1))?;
        let mut machines = draft.nodes.iter_mut();
        if is_new && let Some(machine) = machines.find(|machine| machine.name == config.node) {
            let remark = format!("the machine of {}, by its router_id", config.file);
            machine.remark = config.is_named_by_router_id.then_some(remark);
        }
    }
    let instances: Vec<&Instance> = configs.iter().flat_map(|config| &config.instances).collect();
    // A file without an instance may be a part of another one.
    for config in
        configs.iter().filter(|config| config.instances.is_empty() && !instances.is_empty())
    {
        draft.mark_as_guessed(&config.node);
    }
    let most = instances.iter().map(|instance| instance.router_count(&instances)).max();
    for _ in configs.len()..most.unwrap_or(1).clamp(2, NODES_MAX) {
        let what = draft.add_unnamed_node(from, "REPLACE: the machine whose file was not given");
        draft.mark_as_guessed(&what);
        let why = "the keepalived.conf of this machine was not given: pass that file too, or check \
             the node's position in `prefer`";
        draft.note_guessed(&SourceLocation::new(&configs[0].file, 1), &what, why);
    }
    if let ([config], 3..) = (&*configs, draft.nodes.len() - from)
        && config.instances.iter().all(|instance| instance.own.is_none())
    {
        let why = "if `unicast_peer` lists this machine too, there is one node too many, and a pair would not fail over: pass the other machine's file too";
        draft.add_note(
            Importance::NoFailover,
            &SourceLocation::new(&config.file, 1),
            "the number of nodes",
            why,
        );
    }
    draft.listed = Some(configs[0].file.clone());
    Ok(())
}

/// Converts `lvs_timeouts tcp SECONDS tcpfin SECONDS udp SECONDS`, in which each part is optional.
fn convert_lvs_timeouts(draft: &mut Draft, line: &Statement) {
    let seconds = |(word, key)| {
        let at = [1, 3, 5].into_iter().find(|at| line.peek(*at) == word)?;
        let seconds = line.parsed(at + 1, |seconds| seconds.parse::<u32>().ok())?;
        line.take(at);
        // With 0, the kernel's own time stays.
        let seconds = Some(seconds).filter(|seconds| *seconds > 0)?;
        Some((key, format!("\"{seconds}s\"")))
    };
    let names = [("tcp", "tcp_timeout"), ("tcpfin", "tcp_fin_timeout"), ("udp", "udp_timeout")];
    let keys: Vec<_> = names.into_iter().filter_map(seconds).collect();
    let place = line.place.clone();
    let label = line.clone().shown();
    let header = "[balancing]";
    // Each node's file has the line.
    match draft.tables.iter().find(|table| table.header == header) {
        Some(known) if known.keys == keys => {}
        Some(_) => draft.note_dropped(&place, &label, "another file has other timeouts"),
        None if keys.is_empty() => {}
        None => {
            draft.add_table(PlacementTable { place, label, header, keys, groups: Vec::new() });
        }
    }
}

/// Reads a block of a file, except for what an [`Instance`] has.
fn read_block(draft: &mut Draft, block: &Statement, blocks: &[Statement]) {
    match block.keyword() {
        "vrrp_instance" | "vrrp_sync_group" => tracking::read_tracked_interfaces(draft, block),
        "vrrp_script" | "vrrp_track_process" => tracking::read(draft, block, blocks),
        "static_routes" => routes::read(draft, block),
        "global_defs" => {
            block.take(0);
            named(block.inside(), "router_id").for_each(Statement::take_all);
            for line in named(block.inside(), "lvs_timeouts") {
                convert_lvs_timeouts(draft, line);
            }
        }
        "virtual_server" => virtual_server::read(draft, block, blocks),
        "real_server" => {
            draft.note_lost(&block.place, &block.shown(), "it is in no `virtual_server`");
        }
        _ => {}
    }
}
