//! Detects the format of each file, and reads all files into one draft.

mod assignment;
mod authkeys;
mod braces;
mod cib;
mod conntrackd;
mod corosync;
mod drbd;
mod fence;
mod firewall;
pub(crate) mod format;
pub(crate) mod hacf;
mod haresources;
mod ipvsadm;
mod keepalived;
mod ldirectord;
mod piranha;
mod pound;
mod scripts;
pub(crate) mod site;
mod statement;
pub(crate) mod text;
pub(crate) mod tree;
mod value;

use self::format::Format;
use self::scripts::Scripts;
use self::tree::HostFiles;
use crate::model::draft::Draft;
use crate::model::names::shorten;
use crate::model::note::{ImportFault, SourceLocation};

/// Largest file that is read: far larger than any real one, and small enough to be harmless.
pub const TEXT_MAX: usize = 1 << 20;

/// The path and text of a file.
pub(crate) type File<'a> = (&'a str, &'a str);

/// A file with its format, or with the reason why it has none.
pub(crate) type ClassifiedFile<'a> = (File<'a>, Result<Format, ImportFault>);

/// Passes each file to the reader of its format, and returns the combined draft. A file without a
/// format is a fault, unless another file includes it.
pub(crate) fn read(
    files: &[ClassifiedFile<'_>],
    disk: HostFiles<'_>,
) -> Result<Draft, ImportFault> {
    // The files of one format; with `None`, those that were not recognised.
    let files_of = |wanted: Option<Format>| -> Vec<File<'_>> {
        let files = files.iter();
        let files = files.filter(|(_, format)| format.as_ref().ok().copied() == wanted);
        files.map(|(file, _)| *file).collect()
    };
    let mut draft = Draft::default();
    for (at, ((path, _), format)) in files.iter().enumerate() {
        let is_first =
            |own: &&Format| files[..at].iter().all(|(_, other)| other.as_ref().ok() != Some(own));
        if let Some(why) =
            format.as_ref().ok().filter(is_first).and_then(|own| own.changed_defaults())
        {
            draft.note(&SourceLocation::new(path, 1), "defaults", why);
        }
    }
    // These come first: whether they were given decides what becomes of the resources that ran
    // them.
    files_of(Some(Format::Ldirectord))
        .into_iter()
        .for_each(|file| ldirectord::read(&mut draft, file));
    files_of(Some(Format::Ipvsadm)).into_iter().for_each(|file| ipvsadm::read(&mut draft, file));
    let mut included = pound::read(&mut draft, &files_of(Some(Format::Pound)), &files_of(None))?;
    let mut scripts = Scripts::read(&mut draft, &files_of(Some(Format::Script)));
    read_heartbeat_and_pacemaker(&mut draft, &mut scripts, |format| files_of(Some(format)))?;
    included.extend(firewall::read(
        &mut draft,
        &files_of(Some(Format::Firewall)),
        &files_of(None),
        disk,
    )?);
    let keepalived = files_of(Some(Format::Keepalived));
    // A pattern such as `*.conf` also matches a server's includes.
    let is_foreign = |(_, line): (SourceLocation, &str)| {
        line.ends_with([';', ':']) || line.starts_with("nameserver")
    };
    let parts: Vec<_> = files_of(None)
        .into_iter()
        .filter(|&(_, content)| {
            !text::lines("", content).filter(|(_, line)| !line.starts_with('!')).any(is_foreign)
        })
        .collect();
    included.extend(keepalived::read(&mut draft, &keepalived, &parts)?);
    draft.merge_router_groups();
    draft.put_uplink_first();
    included.extend(site::read(
        &mut draft,
        |program| files_of(Some(Format::Site(program))),
        &files_of(None),
        disk,
    ));
    piranha::read(&mut draft, &files_of(Some(Format::Piranha)))?;
    for file in files_of(Some(Format::Conntrackd)) {
        conntrackd::read(&mut draft, file)?;
    }
    drbd::read(&mut draft, &files_of(Some(Format::Drbd)))?;
    let authkeys = files_of(Some(Format::AuthKeys));
    for ((path, _), format) in files {
        if !included.contains(*path) {
            format.clone()?;
        }
    }
    for (path, text) in authkeys {
        authkeys::read(&mut draft, path, text);
    }
    scripts.report_unused(&mut draft);
    draft.record_front_ends();
    Ok(draft)
}

/// Reads the nodes, and the resources from `haresources` or the CIB. `files_of` returns the files
/// of a format.
fn read_heartbeat_and_pacemaker<'a>(
    draft: &mut Draft,
    scripts: &mut Scripts,
    files_of: impl Fn(Format) -> Vec<File<'a>>,
) -> Result<(), ImportFault> {
    let hacf = files_of(Format::HaCf);
    let haresources = files_of(Format::HaResources);
    let settings = if hacf.is_empty() && haresources.is_empty() {
        hacf::Settings::default()
    } else {
        hacf::read(draft, &hacf)?
    };
    let cibs = [files_of(Format::Cib), files_of(Format::Crm)];
    let corosync = files_of(Format::Corosync);
    if let ([(path, _), ..], true) = (&corosync[..], cibs.concat().is_empty()) {
        return Err(ImportFault::new(
            &SourceLocation::new(path, 1),
            "this is corosync.conf, which lists nodes but no resources",
            "run `cibadmin -Q > cib.xml` on a node, and pass that file too",
        ));
    }
    let listed = corosync::read(draft, &corosync)?;
    cib::read(draft, scripts, &cibs[0], &cibs[1])?;
    let unknown_nodes: Vec<&String> =
        listed.iter().filter(|name| draft.find_node(name).is_none()).collect();
    for name in unknown_nodes {
        let why = "the CIB has no such node: check that both files are of one cluster";
        draft.note_guessed(
            &SourceLocation::new(corosync[0].0, 1),
            &format!("the node {}", shorten(name)),
            why,
        );
    }
    // A CIB keeps the nodes that were removed from Corosync's list.
    let listed: Vec<String> =
        listed.iter().filter_map(|name| Some(draft.find_node(name)?.name.clone())).collect();
    for node in draft.nodes.iter_mut().filter(|_| !listed.is_empty()) {
        node.is_guessed |= !listed.contains(&node.name);
    }
    match (settings.crm, cibs.concat().is_empty()) {
        (None, no_cib) => {
            match (&hacf[..], &haresources[..]) {
                ([(path, _), ..], []) if no_cib => {
                    let why = "this file was not given, and it defines the resources: pass it too";
                    draft.note_lost(&SourceLocation::new(path, 1), "haresources", why);
                }
                ([], [(path, _), ..]) => {
                    let why = "this file was not given, so nodes, timing and auto_failback are \
                         guessed: pass it too";
                    draft.note_guessed(&SourceLocation::new(path, 1), "ha.cf", why);
                }
                _ => {}
            }
            haresources::read(draft, scripts, &haresources, settings.failback)?;
        }
        (Some(place), true) => {
            return Err(ImportFault::new(
                &place,
                "with this line Heartbeat ignores haresources and takes its resources from the \
                 CIB",
                "run `cibadmin -Q > cib.xml` on a node, and pass that file too",
            ));
        }
        (Some(crm), false) => {
            for (path, _) in haresources {
                let why = format!("Heartbeat ignores this file, because {crm} enables the CIB");
                draft.note(&SourceLocation::new(path, 1), "haresources", &why);
            }
        }
    }
    Ok(())
}
