//! The reader: turns a sealed update into this node's configuration.
//!
//! It opens the update with the keys of the running cluster file, checks the new file by the rules
//! of every cluster file, compares it with the running one, assigns ids to its services and VIPs,
//! and sends the result to PID 1. No other process of a running node parses such a file. The reader
//! knows cluster keys, so nobody outside can talk to it. It has no privileges, files or network,
//! its memory is limited, and PID 1 ends it when it takes too long. An error in the file or in this
//! process changes nothing.

pub(crate) mod messages;

use std::io::{Read as _, Seek as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};

use kodo_admin::relay::{Active, FILE_TEXT};
use kodo_config::cluster::{Service, ServiceKind};
use kodo_config::files::{Digests, File, Listing};
use kodo_config::update::bundle::{LARGEST, NONCE};
use kodo_config::{Bundle, Change, Cluster, Diagnostic, Severity, Update, update};
use kodo_engine::Key;

use crate::helpers::svc::messages::Delivery;
use crate::helpers::{Link, disk};
use crate::reader::messages::{FromReader, Part, Read, Running, ToReader};
use crate::wire::{self, MESSAGE};
use crate::{Outcome, setup};

/// Name of the file in error messages.
const NAME: &str = "cluster file";
/// Most bytes that PID 1 keeps of a file: a bundle, and the data that belongs to it.
const MOST: usize = 2 * LARGEST;

const _: () = assert!(
    kodo_admin::admin::limits::FILE == update::LARGEST,
    "what operators may send can be read"
);

/// Reads one update, answers PID 1, and ends.
pub(crate) fn run() -> Outcome {
    let mut link = Link::inherit("kodo-reader")?;
    answer(&mut link)
}

/// The node's present state.
struct Known {
    node: String,
    image: Running,
    running: Running,
    active: Active,
}

/// The result of reading an update.
#[derive(Debug)]
struct Made {
    /// Services that get new files, and the directories of these files in their roots.
    new: Vec<(String, String)>,
    read: Read,
    keeps: Running,
    update: Update,
}

/// Reads one update over any channel.
pub(crate) fn answer(link: &mut Link) -> Outcome {
    let image = match link.receive() {
        Ok(Some((ToReader::Image, Some(memory)))) => running(memory)?,
        other => return Err(format!("no image's file came, but {other:?}").into()),
    };
    let known = match link.receive() {
        Ok(Some((ToReader::Running { node, active }, Some(memory)))) => {
            Known { node, image, running: running(memory)?, active }
        }
        other => return Err(format!("no running file came, but {other:?}").into()),
    };
    let (kind, sealed) = match link.receive::<ToReader>() {
        Ok(Some((kind, Some(memory)))) => (kind, memory),
        other => return Err(format!("no file came, but {other:?}").into()),
    };
    let sealed = content(sealed, update::LARGEST)?;
    let made = read(&known, sealed, kind == ToReader::Kept).and_then(|made| {
        let running = memory(&made.keeps)?;
        parts(&known, &made, &mut |part, bytes| {
            let memory = share(&bytes)?;
            Ok(link.send_with(&FromReader::Part(part), Some(memory.as_fd()))?)
        })?;
        Ok((FromReader::Read(Box::new(made.read)), running))
    });
    let (answer, keeps) = match made {
        Ok((answer, keeps)) => (answer, Some(keeps)),
        Err(why) => (FromReader::Refused(shortened(why.to_string())), None),
    };
    let keeps = keeps.as_ref().map(OwnedFd::as_fd);
    Ok(link.send_with(&answer, keeps)?)
}

/// The cluster file and secrets in the data that PID 1 keeps.
pub(crate) fn bundle(memory: OwnedFd) -> Outcome<Bundle> {
    Ok(running(memory)?.bundle)
}

/// Decodes the data that PID 1 keeps of a file.
fn running(memory: OwnedFd) -> Outcome<Running> {
    Ok(wire::decode(&content(memory, MOST)?)?)
}

/// Makes the parts of an update for other processes and nodes. Sends them one after the other,
/// because files take much memory.
fn parts(known: &Known, made: &Made, send: &mut dyn FnMut(Part, Vec<u8>) -> Outcome) -> Outcome {
    let Made { read, update, .. } = made;
    let new = made.new.iter().filter_map(|(service, at)| {
        Some(Delivery {
            service: service.clone(),
            root: format!("/srv/{service}"),
            at: at.clone(),
            files: &update.files.get(service)?[..],
        })
    });
    let new: Vec<Delivery<&[File]>> = new.collect();
    if !new.is_empty() {
        send(Part::Files, postcard::to_allocvec(&new)?)?;
    }
    let image = &known.image.config.engine.keys;
    let seal = |update: &Update, key: &Key| -> Outcome<Vec<u8>> {
        let mut nonce = [0; NONCE];
        nonce[..8].copy_from_slice(&kodo_sys::machine::unique()?.to_le_bytes());
        nonce[8..].copy_from_slice(&kodo_sys::machine::unique()?.to_le_bytes()[..4]);
        let sealed = update.keep(key, known.active.image, nonce);
        Ok(sealed.map_err(|why| why.to_string())?)
    };
    if read.config.engine.keeps_state {
        let whole = seal(update, &image[0])?;
        let kept = match whole.len() <= disk::LARGEST {
            true => whole,
            // Too large for the disk: keep the cluster file without the service files. The other
            // nodes have these, and their update has a higher number.
            false => seal(
                &Update {
                    number: read.active.number.checked_sub(1),
                    bundle: update.bundle.clone(),
                    files: std::collections::BTreeMap::new(),
                },
                &image[0],
            )?,
        };
        send(Part::Disk, kept)?;
    }
    // A node whose keys are all dropped gets nothing.
    let accepted = &read.config.engine.keys;
    let key = image.iter().find(|key| accepted.contains(key));
    send(Part::Nodes, seal(update, key.unwrap_or(&accepted[0]))?)
}

/// Reads a sealed update. `kept`: it was kept for nodes of this image. The error says what is wrong
/// with it.
fn read(known: &Known, sealed: Vec<u8>, kept: bool) -> Outcome<Made> {
    let Known { node, image, running, active } = known;
    let old = running.bundle.cluster(NAME).map_err(|items| told(&items))?;
    let update = match kept {
        false => Update::open(sealed, &old.keys, old.file_hash()).map_err(|why| why.to_string()),
        true => {
            let keys: Vec<Key> = [&image.config.engine.keys[..], &old.keys].concat();
            Update::kept(sealed, &keys, active.image)
                .map_err(|_| "it was applied to another image than this node's".to_owned())
        }
    }?;
    let number = update.number.unwrap_or(active.number + 1);
    if !kept && number < active.number {
        return Err("a newer update is active on this node: apply it again".into());
    }
    let new = update.bundle.cluster(NAME).map_err(|items| told(&items))?;
    let changes = new.changes(&old);
    // No node counts on a node that boots, so all of its keys may change.
    if !kept {
        new.unfit(&old, &changes)?;
    }
    let (files, others) = served(&new, &update, &active.files)?;
    let line = |(service, _): &(String, String)| {
        let count = update.files.get(service).map_or(0, Vec::len);
        format!("service {service}: other files ({count})")
    };
    let position = new.node_by_name(node).ok_or("this node is not in it")?;
    let (config, slots) = new.node_after(node, &running.config)?;
    if let Some(fault) = config.engine.fault() {
        return Err(format!("no node can run it: {fault}").into());
    }
    let duties = setup::duties(&new, position, &config, &slots, &running.starts)?;
    let changes = changes.iter().map(Change::to_string);
    let changes = changes.chain(others.iter().map(line));
    let read = Read {
        changes: lines(&changes.collect::<Vec<String>>()),
        active: Active { file: config.engine.file_hash, image: active.image, number, files },
        config: config.clone(),
        duties,
    };
    if wire::encode(&FromReader::Read(Box::new(read.clone())), &mut vec![0; MESSAGE]).is_err() {
        return Err("it is too large for a node that runs: build images of it".into());
    }
    let keeps = Running { bundle: update.bundle.clone(), config, starts: running.starts.clone() };
    Ok(Made { new: others, read, keeps, update: Update { number: Some(number), ..update } })
}

/// All errors of a refused file, as text.
fn told(items: &[Diagnostic]) -> String {
    let errors = items.iter().filter(|item| item.severity == Severity::Error);
    let errors: Vec<String> = errors.map(ToString::to_string).collect();
    errors.join("\n")
}

/// The digests of all service files after an update. Also the services that get new files, and the
/// directories of these files in their roots.
fn served(
    cluster: &Cluster,
    update: &Update,
    known: &Digests,
) -> Result<(Digests, Vec<(String, String)>), String> {
    let mut digests = Digests::new();
    let mut others = Vec::new();
    for Service { name, kind, .. } in cluster.services.iter().filter(|one| one.files.is_some()) {
        let at = match kind {
            ServiceKind::Builtin => "",
            ServiceKind::Root(root) => root.files_at.as_deref().unwrap_or_default(),
        };
        let new = update.files.get(name).map(|files| Listing::of(files));
        let digest = match (&new, known.get(name)) {
            (Some(new), old) => {
                if old != Some(&new.digest) {
                    others.push((name.clone(), at.trim_matches('/').to_owned()));
                }
                new.digest
            }
            (None, Some(old)) => *old,
            (None, None) => {
                return Err(format!(
                    "service {name}: the image of this node has no files for it; build images of the new file and boot the nodes from them one by one"
                ));
            }
        };
        digests.insert(name.clone(), digest);
    }
    Ok((digests, others))
}

/// The differences, as many as fit.
fn lines(changes: &[String]) -> Vec<String> {
    let mut room = FILE_TEXT;
    let mut lines = Vec::new();
    for (at, change) in changes.iter().enumerate() {
        // Leave room for the last line and for encoded lengths.
        match room.checked_sub(change.len() + 64) {
            Some(left) => room = left,
            None => {
                lines.push(format!("and {} more", changes.len() - at));
                break;
            }
        }
        lines.push(change.clone());
    }
    lines
}

fn shortened(mut text: String) -> String {
    if text.len() > FILE_TEXT {
        let end = (0..=FILE_TEXT - 4).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
        text.push_str(" ...");
    }
    text
}

/// The content of memory from another process, which may be anything, up to `most` bytes.
pub(crate) fn content(memory: OwnedFd, most: usize) -> kodo_sys::Result<Vec<u8>> {
    let mut file = std::fs::File::from(memory);
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(most as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Encodes the data that PID 1 keeps for the next reader.
pub(crate) fn memory(running: &Running) -> Outcome<OwnedFd> {
    let bytes = postcard::to_allocvec(running)?;
    if bytes.len() > MOST {
        return Err("it is larger than what is read again".into());
    }
    Ok(share(&bytes)?)
}

/// Puts bytes into memory for another process.
fn share(bytes: &[u8]) -> kodo_sys::Result<OwnedFd> {
    let mut file = std::fs::File::from(kodo_sys::memory::anonymous(c"kodo-file")?);
    file.write_all(bytes)?;
    Ok(file.into())
}

#[cfg(test)]
mod tests;
