//! `kodo disk install`: sends a `kodo.img` to a node, without the zeros that most of it is.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use kodo_partitions::ALIGNMENT;
use kodo_partitions::install::HEAD;
use kodo_sealed::disks::{Action, GAP, PIECE, Plan, Request, Step};

use super::{DiskCommand, Target, disks_of};
use crate::cluster::disks::describe_writing;
use crate::commands::update::image::Image;
use crate::error::Error;
use crate::interrupt;
use crate::local::cluster_file::load_cluster;
use crate::output::terminal::{Progress, print};

const INCOMPLETE: &str =
    "The disk does not boot yet, and a volume on it is unharmed. Run the same command again.";

pub(super) fn install(
    found: &DiskCommand<'_>,
    path: &Path,
    cluster_file: &Path,
) -> Result<(), Error> {
    let Target { node, serial, .. } = found.target;
    let image = Image::read(path)
        .map_err(|error| error.hint("--image FILE names the image; `kodo image` builds it"))?;
    if !load_cluster(cluster_file).map_err(Error::invalid_file)?.keys.contains(&image.key) {
        let path = path.display();
        let file = cluster_file.display();
        return Err(
            Error::refused(format!("{path} does not have a key of {file}")).hint("kodo image")
        );
    }
    let is_running = found.status.image.as_ref().is_some_and(|running| running.image == image.name);
    let disks = disks_of(found.client, found.status)?;
    let done = format!("{node}: image {} is installed on disk {serial}", image.name);
    let boot_disks: Vec<_> = disks.iter().filter(|disk| disk.has_running_image).collect();
    if is_running && matches!(boot_disks[..], [only] if only.serial == *serial) {
        return print(&format!(
            "{done} already; nothing was changed. To write the disk again, boot a newly built image from another medium\n"
        ));
    }
    let file = File::open(path).map_err(|error| read_error(path, &error))?;
    let Some(plan) = found.plan(Action::Install(read(&file, path, 0, HEAD)?))? else {
        return Ok(());
    };
    let other = if is_running { "" } else { ", which is not the one that it runs," };
    found.start(
        &plan,
        &format!("Install image {}{other} on disk {serial} of {node}?", image.name),
    )?;
    interrupt::set_message(INCOMPLETE);
    found.session.follow(&plan, |step| Ok(matches!(step, Step::Writing(..))))?;
    send(found, &plan, &file, path).map_err(|error| error.followed_by(INCOMPLETE))?;
    print(&format!(
        "{done}\nNext: remove the ISO or USB drive, or put this disk first in the boot order. The node boots from it at its next reboot\n"
    ))
}

/// Sends the image in pieces. A piece of zeros is skipped; an empty write now and then advances the
/// position.
fn send(found: &DiskCommand<'_>, plan: &Plan, file: &File, path: &Path) -> Result<(), Error> {
    let begun = Instant::now();
    let mut progress = Progress::new();
    let write = |at, bytes| found.session.order(&Request::Write(plan.ticket, at, bytes));
    let zeros = vec![0; PIECE];
    let mut at = ALIGNMENT;
    let mut sent = 0;
    while at < plan.length {
        let end = plan.length.min(at + PIECE as u64);
        let piece = read(file, path, at, end - at)?;
        if piece != zeros[..piece.len()] {
            write(at, piece)?;
            sent = end;
        } else if end - sent >= GAP || end == plan.length {
            write(end, Vec::new())?;
            sent = end;
        }
        at = end;
        progress.say(&describe_writing(sent, plan.length), begun.elapsed());
    }
    found.session.order(&Request::Finish(plan.ticket))
}

fn read(file: &File, path: &Path, at: u64, length: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![0; usize::try_from(length).map_err(Error::refused)?];
    file.read_exact_at(&mut bytes, at).map_err(|error| read_error(path, &error))?;
    Ok(bytes)
}

fn read_error(path: &Path, error: &std::io::Error) -> Error {
    Error::usage(format!("cannot read {}: {error}", path.display()))
}
