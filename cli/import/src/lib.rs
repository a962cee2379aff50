//! Converts the files of Heartbeat, Pacemaker, keepalived, DRBD, LVS and Pound to a cluster file, and
//! carries over those of HAProxy, nginx and Unbound.
//!
//! [`format`] detects each file's format. One module for each format reads all files of it into a
//! `Draft`, and `write` makes the cluster file from that. The order of the files
//! makes no difference.
//!
//! Nothing is left out silently: each directive that cannot be carried over becomes a [`Note`] with
//! its line and the reason. `reasons.txt` has the reasons, by format and word. Parsers are total.
//! This crate opens and writes no file. It runs on the operator's host, never on a node.

mod agents;
mod assignment;
mod authkeys;
mod balancer;
mod cib;
mod conntrackd;
mod corosync;
mod draft;
mod drbd;
mod fence;
mod firewall;
mod format;
mod hacf;
mod haresources;
mod ipvsadm;
mod keepalived;
mod ldirectord;
mod network;
mod pattern;
mod piranha;
mod pound;
mod reasons;
mod scripts;
mod section;
mod site;
mod storage;
mod text;
mod time;
mod tree;
mod write;

use draft::{Draft, Place, Weight};

pub use draft::{Fault, Note};
use format::Format;
use scripts::Scripts;
pub use site::haproxy::unfit_haproxy_lines;
pub use tree::{Find, Found};
pub use write::{Known, NodeOption};

/// Largest file that is read: far larger than any real one, and small enough to be harmless.
pub const TEXT_MAX: usize = 1 << 20;

/// An old file, with the path for messages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// The path as the operator wrote it.
    pub path: String,
    /// Its whole content. For a file larger than [`TEXT_MAX`], anything beyond that limit may be
    /// cut, except the first byte.
    pub bytes: Vec<u8>,
}

/// The path and text of a file.
type File<'a> = (&'a str, &'a str);

/// The result of an import.
#[derive(Clone, Debug)]
pub struct Imported {
    /// The cluster file.
    pub text: String,
    /// Directives that were not carried over, or were changed. Lost addresses and services come
    /// first.
    pub notes: Vec<Note>,
    /// The files of its services, with paths relative to the cluster file.
    pub files: Vec<Source>,
}

/// Makes a cluster file from the files of all nodes.
///
/// # Errors
/// If a file cannot be understood, or files contradict each other. The error names the problem, its
/// place and the remedy.
pub fn import(files: &[Source], known: &Known) -> Result<Imported, Fault> {
    import_with(files, known, &|_| Ok(Vec::new()))
}

/// Like [`import`], but uses `find` to read the files that a configuration refers to, such as
/// includes and certificates.
///
/// # Errors
/// As [`import`].
pub fn import_with(files: &[Source], known: &Known, find: Find<'_>) -> Result<Imported, Fault> {
    let mut texts: Vec<(&str, String)> = Vec::new();
    for Source { path, bytes } in files {
        if bytes.len() > TEXT_MAX {
            return Err(Fault::new(
                &Place::new(path, 1),
                "this is too large to be a configuration file",
                "pass the file itself, not an archive or a log",
            ));
        }
        texts.push((path, text::decode(bytes)));
    }
    // The order on the command line must not matter.
    texts.sort();
    // A file that is named twice is not two nodes' files.
    texts.dedup();
    let files = texts.iter().map(|(path, text)| (*path, text.as_str()));
    let is_hacf = |(path, text): &File<'_>| matches!(Format::of(path, text, &[]), Ok(Format::HaCf));
    let nodes: Vec<&str> = files.clone().filter(is_hacf).flat_map(hacf::nodes).collect();
    let files: Vec<(File<'_>, Result<Format, Fault>)> =
        files.map(|(path, text)| ((path, text), Format::of(path, text, &nodes))).collect();
    let (text, mut draft) = write::write(read(&files, find)?, known)?;
    report_idle(&mut draft, &text, &files, known, find);
    draft.notes.sort_by_cached_key(|note| (note.weight, note.place.clone()));
    Ok(Imported {
        text: text + &write::comments(&draft.notes),
        notes: draft.notes,
        files: draft.files,
    })
}

/// Reports files that contribute nothing. For each format, it repeats the import without the files
/// of that format, and compares the result with `text`, the cluster file.
fn report_idle(
    draft: &mut Draft,
    text: &str,
    files: &[Recognised<'_>],
    known: &Known,
    find: Find<'_>,
) {
    let mut tried = Vec::new();
    for format in files.iter().filter_map(|(_, format)| format.as_ref().ok()) {
        if !format.may_be_idle() || tried.contains(format) {
            continue;
        }
        tried.push(*format);
        let (own, others): (Vec<_>, Vec<_>) =
            files.iter().cloned().partition(|(_, found)| found.as_ref().ok() == Some(format));
        let without = read(&others, find).and_then(|draft| write::write(draft, known));
        if !without.is_ok_and(|(text_without, _)| text_without == text) {
            continue;
        }
        for ((path, _), _) in own {
            if !draft
                .notes
                .iter()
                .any(|note| note.weight <= Weight::Lost && note.place.file == path)
            {
                let why = "nothing of it is in the cluster file: pass the file that was in use, with the files that it includes or that refer to it";
                draft.lost(&Place::new(path, 1), "this file", why);
            }
        }
    }
}

/// A file with its format, or with the reason why it has none.
type Recognised<'a> = (File<'a>, Result<Format, Fault>);

/// Passes each file to the reader of its format, and returns the combined draft. A file without a
/// format is a fault, unless another file includes it.
fn read(files: &[Recognised<'_>], find: Find<'_>) -> Result<Draft, Fault> {
    // The files of one format; with `None`, those that were not recognised.
    let of = |wanted: Option<Format>| -> Vec<File<'_>> {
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
            draft.note(&Place::new(path, 1), "defaults", why);
        }
    }
    // These come first: whether they were given decides what becomes of the resources that ran them.
    of(Some(Format::Ldirectord)).into_iter().for_each(|file| ldirectord::read(&mut draft, file));
    of(Some(Format::Ipvsadm)).into_iter().for_each(|file| ipvsadm::read(&mut draft, file));
    let mut included = pound::read(&mut draft, &of(Some(Format::Pound)), &of(None))?;
    let mut scripts = Scripts::read(&mut draft, &of(Some(Format::Script)));
    let (hacf, haresources) = (of(Some(Format::HaCf)), of(Some(Format::HaResources)));
    let settings = match hacf.is_empty() && haresources.is_empty() {
        true => hacf::Settings::default(),
        false => hacf::read(&mut draft, &hacf)?,
    };
    let cibs = [of(Some(Format::Cib)), of(Some(Format::Crm))];
    let corosync = of(Some(Format::Corosync));
    if let ([(path, _), ..], true) = (&corosync[..], cibs.concat().is_empty()) {
        return Err(Fault::new(
            &Place::new(path, 1),
            "this is corosync.conf, which lists nodes but no resources",
            "run `cibadmin -Q > cib.xml` on a node, and pass that file too",
        ));
    }
    corosync::read(&mut draft, &corosync);
    cib::read(&mut draft, &mut scripts, &cibs[0], &cibs[1])?;
    match (settings.crm, cibs.concat().is_empty()) {
        (None, no_cib) => {
            match (&hacf[..], &haresources[..]) {
                ([(path, _), ..], []) if no_cib => {
                    let why = "this file was not given, and it defines the resources: pass it too";
                    draft.lost(&Place::new(path, 1), "haresources", why);
                }
                ([], [(path, _), ..]) => {
                    let why = "this file was not given, so nodes, timing and auto_failback are \
                         guessed: pass it too";
                    draft.guessed(&Place::new(path, 1), "ha.cf", why);
                }
                _ => {}
            }
            haresources::read(&mut draft, &mut scripts, &haresources, settings.failback)?;
        }
        (Some(place), true) => {
            return Err(Fault::new(
                &place,
                "with this line Heartbeat ignores haresources and takes its resources from the \
                 CIB",
                "run `cibadmin -Q > cib.xml` on a node, and pass that file too",
            ));
        }
        (Some(crm), false) => {
            for (path, _) in haresources {
                let why = format!("Heartbeat ignores this file, because {crm} enables the CIB");
                draft.note(&Place::new(path, 1), "haresources", &why);
            }
        }
    }
    included.extend(firewall::read(&mut draft, &of(Some(Format::Firewall)), &of(None), find)?);
    let keepalived = of(Some(Format::Keepalived));
    // A pattern such as `*.conf` also matches a server's includes.
    let is_foreign =
        |(_, line): (Place, &str)| line.ends_with([';', ':']) || line.starts_with("nameserver");
    let parts = Vec::from_iter(of(None).into_iter().filter(|&(_, content)| {
        !text::lines("", content).filter(|(_, line)| !line.starts_with('!')).any(is_foreign)
    }));
    included.extend(keepalived::read(&mut draft, &keepalived, &parts)?);
    included.extend(site::read(
        &mut draft,
        |program| of(Some(Format::Site(program))),
        &of(None),
        find,
    ));
    piranha::read(&mut draft, &of(Some(Format::Piranha)))?;
    of(Some(Format::Conntrackd)).into_iter().for_each(|file| conntrackd::read(&mut draft, file));
    drbd::read(&mut draft, &of(Some(Format::Drbd)))?;
    let authkeys = of(Some(Format::AuthKeys));
    for ((path, _), format) in files {
        if !included.contains(*path) {
            format.clone()?;
        }
    }
    for (path, text) in authkeys {
        authkeys::read(&mut draft, path, text);
    }
    scripts.unused(&mut draft);
    Ok(draft)
}
