//! The backup program's requests to the volume helper, which serves one run at a time.
//!
//! The helper's directory is [`MOUNT`] here. A run sends one end of a channel to the socket in it,
//! and has the lease until it closes the other end. The volume's files appear beside the socket.

use std::os::fd::AsFd as _;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_processes::channel::Link;
use kodo_settings::backup::MOUNT;
use kodo_sys::{clock, seqpacket};
use serde::{Deserialize, Serialize};

use crate::Outcome;

pub(crate) const SOCKET: &str = "socket";
pub(crate) const FILES: &str = "files";
pub(crate) const LIVE: &str = "live";
/// The pause before a lease is requested again, and the wait after which that is printed.
const PAUSE: Duration = Duration::from_secs(3);

/// The name of the helper's directory for a volume, beside the volumes' mount points.
pub(crate) fn directory(volume: &str) -> String {
    format!("{volume}.backup")
}

/// Where the files of a snapshot or a restore appear, or with [`LIVE`] those of the volume.
pub(super) fn mount_point(name: &str) -> PathBuf {
    Path::new(MOUNT).join(name)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// The first request.
    Begin,
    /// In place of `Begin`: show the workplace of the restore that an operator has prepared.
    BeginRestore,
    /// Show a snapshot.
    Snapshot,
    /// After an overflow: show the files as they are.
    Live,
    /// May the run go on?
    Check,
    /// Remove the snapshot. Refused if it has not been readable until now.
    Release,
    /// Let the volume continue the series of backups with this id.
    Adopt(String),
}

/// The ids of the volume's series of backups.
pub(crate) type Reply = Result<Vec<String>, Denial>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Denial {
    /// To `Begin`: not now.
    Later(String),
    /// The snapshot is gone, but the lease is not.
    Overflow(String),
    Refused(String),
}

impl From<String> for Denial {
    fn from(why: String) -> Denial {
        Denial::Refused(why)
    }
}

impl std::fmt::Display for Denial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Denial::Later(why) | Denial::Overflow(why) | Denial::Refused(why)) = self;
        f.write_str(why)
    }
}

impl std::error::Error for Denial {}

pub(super) struct Lease(Link);

impl Lease {
    /// Waits for the lease. Also returns the ids of the volume's series.
    pub(super) fn acquire(first: &Request) -> Outcome<(Lease, Vec<String>)> {
        let mut printed = None;
        loop {
            let (ours, theirs) = seqpacket::pair()?;
            let socket = UnixDatagram::unbound()?;
            socket.connect(Path::new(MOUNT).join(SOCKET))?;
            seqpacket::send(socket.as_fd(), &[0], theirs.as_fd())?;
            drop(theirs);
            let mut link = Link::new(ours);
            link.send(first)?;
            if !link.is_readable_within(Some(PAUSE))? {
                eprintln!(
                    "waiting: another backup, check or restore of this volume is in progress"
                );
            }
            match link.expect::<Reply>()?.0 {
                Ok(series) => return Ok((Lease(link), series)),
                Err(Denial::Later(why)) if printed.as_ref() == Some(&why) => {}
                Err(Denial::Later(why)) => eprintln!("waiting: {}", printed.insert(why)),
                Err(denial) => return Err(denial.into()),
            }
            drop(link);
            clock::sleep(PAUSE);
        }
    }

    /// Sends a request to the volume helper. Returns the ids of the volume's series.
    pub(super) fn request(&mut self, request: &Request) -> Outcome<Vec<String>> {
        self.0.send(request)?;
        Ok(self.0.expect::<Reply>()?.0?)
    }
}
