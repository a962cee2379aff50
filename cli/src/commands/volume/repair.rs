//! `kodo volume NAME repair`: has one node run the file system's own repair, and shows its output.

use std::path::Path;

use kodo_api::{CopyState, OperatorCommand, VolumeKind};
use kodo_sealed::disks::{Command, Request, Step};

use super::{Arguments, NodeVolume};
use crate::cluster::disks::DiskSession;
use crate::cluster::groups;
use crate::error::Error;
use crate::output::terminal::print;

pub(super) fn run(args: &Arguments, cluster: &Path, found: &[NodeVolume]) -> Result<(), Error> {
    let name = &args.volume;
    let is_current =
        |one: &NodeVolume| matches!(one.volume.copy, CopyState::InSync | CopyState::Alone);
    let best = found.iter().rev().max_by_key(|one| (one.volume.mounted, is_current(one)));
    let Some(NodeVolume { client, node, volume }) = best else { return Ok(()) };
    let status = client.status()?;
    let group = groups::group_of(&status, name)
        .ok_or_else(|| Error::refused(format!("{name} is in no group")))?;
    let session = DiskSession::new(client, node, cluster)?;
    let Some(plan) = session.plan(Command::Repair(name.clone()))? else { return Ok(()) };
    let compared = volume.kind == VolumeKind::Mirrored && volume.copy == CopyState::InSync;
    args.confirm(&format!(
        "{}The services of {} stop for the repair, which may remove damaged files. Repair {name} on {node}?",
        if compared { "The replicas are compared first. " } else { "" },
        group.name,
    ))?;
    session.order(&Request::Start(plan.ticket))?;
    // The group may have failed on every node, or may be about to start on another one.
    let mut must_start = !volume.mounted;
    session.follow(&plan, |step| {
        if *step == Step::AwaitingGroup && std::mem::take(&mut must_start) {
            client.order(&OperatorCommand::Cleanup { group: group.name.clone() })?;
            client.order(&OperatorCommand::Move {
                group: group.name.clone(),
                node: node.clone(),
                once: true,
            })?;
        }
        Ok(false)
    })?;
    print(&format!(
        "{name} is repaired. If the output above names lost+found, look there for missing files\n"
    ))?;
    let status = client.status()?;
    groups::await_restart(client, node, groups::group_of(&status, name).unwrap_or(group))?;
    print(&format!("{} is running again on {node}\n", group.name))
}
