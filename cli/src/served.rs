//! `kodo update --served`: a new image for nodes that boot over the network. The boot server has
//! two slots, like a disk.
//!
//! A node that boots from a disk returns to its old image by itself. Here this command decides:
//! unless the node became well, it boots the old image the next time.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kodo_api::{BarCause, ClusterRole, GroupState, HaltKind, Order, Status};
use kodo_boot_server::Slots;

use crate::boot_server::network_files;
use crate::client::{Client, Failure};
use crate::exit::Error;
use crate::update::{LOOK, NOT_YET_WELL, PATIENCE, gave_up};

/// A node is well when it had no problem for this long.
const WELL: Duration = Duration::from_secs(20);
/// Time for a node to become well, once it runs.
const TO_BE_WELL: Duration = Duration::from_secs(180);

/// The directory that `kodo boot-server` serves on this host.
pub(crate) struct Server {
    directory: PathBuf,
    new: PathBuf,
    /// The files of the new image are in their slot.
    filled: bool,
}

impl Server {
    /// `served` is the served directory. The new files are next to `image`.
    ///
    /// # Errors
    /// The files that are missing.
    pub(crate) fn new(served: &Path, image: &Path) -> Result<Server, Error> {
        let directory = network_files(served).map_err(Error::Usage)?;
        let new = network_files(image.parent().unwrap_or(Path::new(""))).map_err(Error::Usage)?;
        if directory.canonicalize().ok() == new.canonicalize().ok() {
            let why = "the new image is in the directory that is served: build it into another one";
            return Err(Error::Usage(why.to_owned()));
        }
        Ok(Server { directory, new, filled: false })
    }

    fn change(&self, change: impl FnOnce(&mut Slots)) -> Result<(), Error> {
        Slots::change(&self.directory, change).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &std::io::Error) -> Error {
        Error::Refused(format!("{}: {error}", self.directory.display()))
    }

    /// Copies the new files to the slot that no node boots from.
    fn fill(&mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.filled, true) {
            return Ok(());
        }
        let other = Slots::read(&self.directory).other(&self.directory);
        let copy = || -> std::io::Result<()> {
            std::fs::create_dir_all(&other)?;
            for entry in std::fs::read_dir(&self.new)? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    std::fs::copy(entry.path(), other.join(entry.file_name()))?;
                }
            }
            Ok(())
        };
        copy().map_err(|error| self.failed(&error))
    }

    /// Reboots a node with the new image, and waits until it is well.
    pub(crate) fn update(&mut self, image: &str, node: &Client, name: &str) -> Result<(), Error> {
        self.fill()?;
        self.change(|slots| slots.offer(name))?;
        restart(node)?;
        let outcome = returns(image, node, name)?;
        if outcome == Outcome::Well {
            return Ok(());
        }
        self.change(|slots| slots.withdraw(name))?;
        if outcome == Outcome::Ill {
            // If the node does not answer, its watchdog or a person must reset it.
            let _ = restart(node);
        }
        Err(gave_up(name, "starts"))
    }

    /// All nodes are well with the new image, so all boot from it from now on.
    pub(crate) fn accept(&self) -> Result<(), Error> {
        match self.filled {
            true => self.change(Slots::accept),
            false => Ok(()),
        }
    }
}

/// Orders a node to leave in order and reboot.
pub(crate) fn restart(node: &Client) -> Result<(), Failure> {
    let kind = HaltKind::Reboot;
    node.order(&Order::Halt { kind }).map(drop)
}

#[derive(PartialEq, Eq)]
enum Outcome {
    /// The node is well with the new image.
    Well,
    /// The node is not well, or does not answer.
    Ill,
    /// The node runs the old image again.
    Returned,
}

fn returns(image: &str, node: &Client, name: &str) -> Result<Outcome, Failure> {
    let (mut runs, mut well, mut left) = (None, None, false);
    let outcome = node.watch(LOOK, PATIENCE, |status| {
        let now = Instant::now();
        let what = match status {
            Some(status) if status.image.as_ref().is_some_and(|it| it.image == image) => {
                let since = *runs.get_or_insert(now);
                well = is_well(&status).then(|| well.unwrap_or(now));
                if well.is_some_and(|since| now - since >= WELL) {
                    return Ok(Outcome::Well);
                }
                if well.is_none() && now - since >= TO_BE_WELL {
                    return Ok(Outcome::Ill);
                }
                NOT_YET_WELL
            }
            Some(_) if left => return Ok(Outcome::Returned),
            Some(_) => "leaves",
            None => {
                left = true;
                "restarts"
            }
        };
        Err(format!("{name} {what}"))
    })?;
    Ok(outcome.unwrap_or(Outcome::Ill))
}

/// Whether the node is a member, and none of its groups fails.
fn is_well(status: &Status) -> bool {
    let works = |group: &kodo_api::Group| {
        let rests = matches!(group.state, GroupState::Stopped | GroupState::Started);
        rests && !matches!(&group.barred, Some(bar) if bar.by == BarCause::Failure)
    };
    matches!(status.role, ClusterRole::Standby | ClusterRole::Active)
        && status.groups.iter().all(works)
}
