//! Runs the checker on parts of a draft, and removes with a note what it refuses.

use kodo_config::{Cluster, Diagnostic, FileKind, LoadError, Severity};

use super::network::Network;
use super::render::render;
use super::timing;
use crate::model::draft::{Draft, PlacementTable};
use crate::model::group::{Group, Member};
use crate::model::note::SourceLocation;
use crate::model::section::TomlKeys;
use crate::model::storage::Volume;
use crate::model::time::NonZeroMillis;

/// Deadtimes to try with a mirrored volume, whose writes block while a lost node is waited for.
const SHORTER_DEADTIMES: [NonZeroMillis; 4] =
    [NonZeroMillis(20_000), NonZeroMillis(15_000), NonZeroMillis(10_000), NonZeroMillis(5_000)];

/// Runs the checker on the cluster file of a draft. Returns its first error.
pub(super) fn validate(draft: &Draft, network: &Network) -> Result<(), String> {
    first_error(&render(draft, network)).map_or(Ok(()), |error| Err(error.message))
}

/// The checker's first error in a cluster file.
pub(super) fn first_error(text: &str) -> Option<Diagnostic> {
    parse(text).err()?.into_iter().find(|item| item.severity == Severity::Error)
}

pub(super) fn parse(text: &str) -> Result<Cluster, Vec<Diagnostic>> {
    // The operator writes the password files later.
    let load = |secret, name: &str| match secret {
        FileKind::Password => Ok("placeholder".to_owned()),
        _ => Err(LoadError::Unreadable(format!("{name} is not read"))),
    };
    Cluster::parse("cluster.toml", text, &load)
}

pub(super) fn refusal(why: &str) -> String {
    format!("`kodo check` refuses it: {why}")
}

/// A draft with the same nodes, and nothing else.
fn only_nodes(draft: &Draft) -> Draft {
    let mut bare = Draft::default();
    bare.nodes.clone_from(&draft.nodes);
    bare
}

/// Runs the checker on the nodes of a draft alone.
pub(super) fn validate_nodes(draft: &Draft, network: &Network) -> Result<(), String> {
    validate(&only_nodes(draft), network)
}

/// Removes the old UDP port of heartbeats if the checker refuses it.
pub(super) fn drop_udp_port(draft: &mut Draft, network: &Network) {
    let mut trial = only_nodes(draft);
    trial.udp_port = draft.udp_port;
    if let (Some(port), Err(why)) = (draft.udp_port, validate(&trial, network)) {
        draft.udp_port = None;
        draft.note(&first_file(draft), &format!("UDP port {port}"), &refusal(&why));
    }
}

/// The place for a note on a setting whose line is unknown.
pub(super) fn first_file(draft: &Draft) -> SourceLocation {
    SourceLocation::new(draft.listed.as_deref().unwrap_or("the old files"), 1)
}

/// Removes the ping targets that the checker refuses.
pub(super) fn drop_ping_targets(draft: &mut Draft, network: &Network) {
    let mut trial = only_nodes(draft);
    for (address, place) in std::mem::take(&mut draft.ping) {
        trial.ping = vec![(address, place.clone())];
        match validate(&trial, network) {
            Ok(()) => draft.ping.push((address, place)),
            Err(why) => draft.note(&place, &format!("ping {address}"), &refusal(&why)),
        }
    }
}

/// Removes the fence devices that the checker refuses.
pub(super) fn drop_fence_devices(draft: &mut Draft, network: &Network) {
    let mut trial = only_nodes(draft);
    for fence in std::mem::take(&mut draft.fences) {
        trial.fences.push(fence);
        if let Err(why) = validate(&trial, network)
            && let Some(fence) = trial.fences.pop()
        {
            let what = format!("the fence device of {}", fence.node);
            draft.note_lost(&fence.place, &what, &refusal(&why));
        }
    }
    draft.fences = trial.fences;
}

/// Removes the volumes that the checker refuses, or only their timeouts if that is enough.
pub(super) fn drop_volumes(draft: &mut Draft, network: &Network) {
    let mut trial = only_nodes(draft);
    for at in 0..draft.groups.len() {
        let Some(volume) = draft.groups[at].volume().cloned() else { continue };
        let mut validate_with = |timeouts: TomlKeys| {
            let mut group = Group { keys: Vec::new(), ..draft.groups[at].clone() };
            group.members[0] = Member::Volume(Volume { timeouts, ..volume.clone() });
            trial.groups = vec![group];
            validate(&trial, network).map(|()| trial.groups[0].members[0].clone())
        };
        let what = format!("the file system at {}", volume.mount);
        match validate_with(volume.timeouts.clone()) {
            Ok(_) => {}
            Err(why) if let Ok(bare) = validate_with(TomlKeys::new()) => {
                draft.groups[at].members[0] = bare;
                draft.note_lost(&volume.place, &format!("the timeouts of {what}"), &refusal(&why));
            }
            Err(why) => {
                draft.groups[at].members.remove(0);
                draft.note_lost(&volume.place, &what, &refusal(&why));
            }
        }
    }
}

/// Adds the tables that the checker accepts, and reports the others. Each run checks the whole
/// draft, so tables are tried in batches: the size doubles after a success and halves after a
/// refusal.
pub(super) fn add_accepted_tables(draft: &mut Draft, network: &Network, tables: &[PlacementTable]) {
    let mut rest = tables;
    let mut count = tables.len();
    while let Some(first) = rest.first() {
        let kept = draft.tables.len();
        let tried = count.clamp(1, rest.len());
        draft.tables.extend_from_slice(&rest[..tried]);
        let Some(error) = first_error(&render(draft, network)) else {
            rest = &rest[tried..];
            count = 2 * tried;
            continue;
        };
        draft.tables.truncate(kept);
        count = tried / 2;
        if tried > 1 {
            continue;
        }
        if error.is_filter_full {
            let why = "a node has no room for more rules: combine earlier ones, since each takes lists of networks and ports";
            return rest.iter().for_each(|table| draft.note_lost_table(table, why));
        }
        draft.note_lost_table(first, &refusal(&error.message));
        rest = &rest[1..];
    }
}

/// Removes the keys of groups that the checker refuses.
pub(super) fn drop_group_keys(draft: &mut Draft, network: &Network) {
    let timing = draft.timing.take();
    let serial = std::mem::take(&mut draft.serial);
    if validate(draft, network).is_err() {
        let groups = draft.groups.iter_mut();
        let keys: Vec<TomlKeys> = groups.map(|group| std::mem::take(&mut group.keys)).collect();
        for (at, keys) in keys.into_iter().enumerate() {
            for entry in keys {
                draft.groups[at].keys.push(entry);
                if let Err(why) = validate(draft, network)
                    && let Some((key, value)) = draft.groups[at].keys.pop()
                {
                    let Group { name, place, .. } = &draft.groups[at];
                    let place = place.clone();
                    let what = format!("{name}: {key} = {value}");
                    draft.note(&place, &what, &refusal(&why));
                }
            }
        }
    }
    draft.timing = timing;
    draft.serial = serial;
}

/// Removes slow serial links, shortens the deadtime, or removes the old timing.
pub(super) fn fit_timing(draft: &mut Draft, network: &Network) {
    let old = draft.timing.as_ref().map(|old| (old.deadtime, old.place.clone()));
    if let Some((deadtime, Some(place))) = &old
        && *deadtime > timing::DEADTIME_MAX
    {
        let what = format!("a node was declared dead after {deadtime}");
        let why = format!("the maximum is {}, so failover starts sooner", timing::DEADTIME_MAX);
        draft.note_lost(place, &what, &why);
    }
    let Err(why) = validate(draft, network) else { return };
    let serial = std::mem::take(&mut draft.serial);
    if validate(draft, network).is_ok() {
        for (line, place) in serial {
            draft.note(&place, &format!("serial {line}"), &refusal(&why));
        }
        return;
    }
    draft.serial = serial;
    let Some((deadtime, place)) = old else { return };
    let place = place.unwrap_or_else(|| first_file(draft));
    let instead = match shorten_deadtime(draft, network, deadtime) {
        Some(shorter) => format!("the deadtime is {shorter} instead"),
        None => {
            draft.timing = None;
            "the timing of the profile applies instead".to_owned()
        }
    };
    let why = format!("{}; {instead}, see `kodo explain timing`", refusal(&why));
    draft.note_lost(&place, &format!("deadtime {deadtime}"), &why);
}

/// Sets the longest deadtime below the old one that the checker accepts, if there is one.
fn shorten_deadtime(
    draft: &mut Draft,
    network: &Network,
    old: NonZeroMillis,
) -> Option<NonZeroMillis> {
    SHORTER_DEADTIMES.into_iter().filter(|shorter| *shorter < old).find(|shorter| {
        if let Some(timing) = &mut draft.timing {
            timing.deadtime = *shorter;
            timing.source = format!("shorter than the old deadtime of {old}; see the notes");
        }
        validate(draft, network).is_ok()
    })
}
