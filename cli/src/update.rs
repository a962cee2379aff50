//! `kodo update`: a new image for each node, one after the other.
//!
//! Owns the order and the waiting times. If other nodes can take a node's groups, the node gets the
//! image into the slot that it does not run from, leaves in order, and boots the image. The next
//! node follows when this one is well again. If it does not become well, it returns to its old
//! image by itself, and the update ends.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kodo_api::{ClusterRole, IMAGE, IMAGE_START, NETWORK, Status, Trial};
use kodo_config::update::slot::{Label, PAGE, PART, PLACE};

use crate::client::{Client, Failure};
use crate::exit::Error;
use crate::served::{Server, restart};
use crate::terminal::{Progress, say};

/// Pause between two status requests.
pub(crate) const LOOK: Duration = Duration::from_secs(1);
/// Time for a node that has just booted to find its disk.
const DISK: Duration = Duration::from_secs(30);
/// Time for a node to boot, up to three times, and to become well or return to its old image.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30 * 60);

/// Progress text for a node that is back.
pub(crate) const NOT_YET_WELL: &str = "runs the new image, and is not well for long enough yet";

/// The image in a `kodo.img`.
pub(crate) struct Image {
    name: String,
    bytes: Vec<u8>,
}

impl Image {
    /// Reads it from the file.
    ///
    /// # Errors
    /// When the file has none.
    pub(crate) fn read(path: &Path) -> Result<Image, Error> {
        let failed =
            |why: &dyn std::fmt::Display| Error::Usage(format!("{}: {why}", path.display()));
        let read = || -> std::io::Result<Option<Image>> {
            let mut file = File::open(path)?;
            let mut page = Vec::new();
            file.seek(SeekFrom::Start(PLACE))?;
            (&file).take(PAGE as u64).read_to_end(&mut page)?;
            let Some(label) = Label::read(&page) else {
                return Ok(None);
            };
            (&file).take(label.length - PAGE as u64).read_to_end(&mut page)?;
            let whole = page.len() as u64 == label.length;
            Ok(whole.then_some(Image { name: label.image, bytes: page }))
        };
        let image = read().map_err(|error| failed(&error))?;
        image.ok_or_else(|| failed(&"this is no whole kodo.img; `kodo image` writes one"))
    }
}

/// Updates these nodes in this order; each client talks to one of them. `server`: the nodes boot
/// over the network. `alone`: go on even if no other node can serve meanwhile.
///
/// # Errors
/// The node at which the update ended, and why.
pub(crate) fn run(
    image: &Image,
    mut server: Option<Server>,
    nodes: &[Client],
    alone: bool,
) -> Result<(), Error> {
    for node in nodes {
        let (status, running) = found(node, server.is_some())?;
        let name = status.node.clone();
        if running == image.name {
            say(&format!("{name} runs this image already\n"));
            continue;
        }
        if !alone {
            can_leave(&status)?;
        }
        if let Some(server) = &mut server {
            server.update(&image.name, node, &name)?;
        } else {
            send(image, node, &name)?;
            restart(node)?;
            returns(image, node, &name)?;
        }
        say(&format!("{name} runs the new image, and is well\n"));
    }
    server.map_or(Ok(()), |server| server.accept())
}

/// A node's status and the name of its image, once it has found its disk.
fn found(node: &Client, served: bool) -> Result<(Status, String), Error> {
    let begun = Instant::now();
    loop {
        let status = node.status()?;
        let name = &status.node;
        let Some(image) = &status.image else {
            return Err(Error::Refused(format!(
                "{name} was not started from a kodo.img: write one to its disk first"
            )));
        };
        if (image.slot == NETWORK) != served && !image.slot.is_empty() {
            return Err(Error::Refused(match served {
                true => format!("{name} starts from its own disk: leave out --served"),
                false => format!(
                    "{name} starts over the network: run this on the host of `kodo boot-server DIR`, with --served DIR"
                ),
            }));
        }
        if !image.slot.is_empty() {
            let image = image.image.clone();
            return Ok((status, image));
        }
        if begun.elapsed() >= DISK {
            return Err(Error::Refused(format!(
                "{name} does not find the disk that it started from\n  try: kodo log, on {name}"
            )));
        }
        sleep(LOOK);
    }
}

/// Refuses the update of this node while another node is missing.
fn can_leave(status: &Status) -> Result<(), Error> {
    let others = status.nodes.iter().filter(|node| node.name != status.node);
    let takes_part = |role| matches!(role, ClusterRole::Active | ClusterRole::Standby);
    let missing = others.filter(|node| !takes_part(node.role));
    let missing = missing.map(|node| &node.name).join(" and ");
    if missing.is_empty() {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "{} stays as it is: {} is not there to serve while it restarts\n  \
         try: --accept-outage, if clients may notice",
        status.node, missing
    )))
}

fn send(image: &Image, node: &Client, name: &str) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut progress = Progress::new();
    let total = image.bytes.len() >> 20;
    for (n, part) in image.bytes.chunks(PART).enumerate() {
        let what = format!("{name}: {n} of {total} MB are in its other slot");
        if n % 10 == 0 || n == total {
            progress.say(&what, begun.elapsed());
        }
        node.post::<()>(&format!("{IMAGE}?at={}", n * PART), part)?;
    }
    node.post(IMAGE_START, b"")
}

/// Waits until the node is well with the image, or has returned to its old one.
fn returns(image: &Image, node: &Client, name: &str) -> Result<(), Error> {
    let mut what = "";
    let is_well = node.watch(LOOK, PATIENCE, |status| {
        what = match status.map(|status| status.image) {
            None => "restarts",
            Some(Some(running)) if running.image == image.name => match running.trial {
                Trial::Proved | Trial::None => return Ok(true),
                _ => NOT_YET_WELL,
            },
            Some(Some(running)) if running.trial == Trial::Returned => return Ok(false),
            Some(_) => "leaves",
        };
        Err(format!("{name} {what}"))
    })?;
    match is_well {
        Ok(true) => Ok(()),
        Ok(false) => Err(gave_up(name, "runs")),
        Err(_) => Err(Error::Refused(format!("{name} is not back after 30 minutes: it {what}"))),
    }
}

/// The error for a node that returned to its old image.
pub(crate) fn gave_up(name: &str, does: &str) -> Error {
    Error::Refused(format!(
        "{name} did not become well with the new image, and {does} its old one again\n  \
         try: kodo --node ... log, on {name}; the other nodes were left as they are"
    ))
}
