//! Offers this node's version to the others. No request changes anything here.

use std::io::Result;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use kodo_settings::Secret;
use serde::{Deserialize, Serialize};

use crate::channel::{Channel, Side, invalid};
use crate::limits;
use crate::scan::{self, Entry, Hash, Listing};

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Answered by a [`VersionHeader`].
    Head,
    /// Answered by `Some` of each path and entry, and then `None`.
    Listing,
    /// Answered by the chunks of this file, an empty one, and whether it could be read. The flag
    /// asks for all that it has now, instead of the listed length.
    File(Vec<u8>, bool),
}

/// The name of a version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionHeader {
    /// Its node runs the group.
    pub(crate) owner: bool,
    /// It grows with each change. 0 is a directory that never had a file.
    pub(crate) number: u64,
    /// The hash of its listing.
    pub(crate) hash: Hash,
}

/// The version that this node serves, and the secrets that it accepts.
#[derive(Clone, Default)]
pub(crate) struct OfferedVersion {
    pub(crate) head: VersionHeader,
    pub(crate) listing: Arc<Listing>,
    pub(crate) secrets: Vec<Secret>,
}

pub(crate) struct Server {
    root: PathBuf,
    offer: Mutex<OfferedVersion>,
}

impl Server {
    /// Serves the files below `root` from now on. Hosts other than the `peers` get only a few
    /// connections: a node with several addresses may call from another one.
    pub(crate) fn start(listener: TcpListener, root: PathBuf, peers: Vec<IpAddr>) -> Arc<Server> {
        let server = Arc::new(Server { root, offer: Mutex::default() });
        let own = Arc::clone(&server);
        thread::spawn(move || {
            let has_room = |stream: &TcpStream| {
                let is_peer =
                    stream.peer_addr().is_ok_and(|from| peers.contains(&from.ip().to_canonical()));
                Arc::strong_count(&own)
                    < 2 + if is_peer { limits::CONNECTIONS } else { limits::CONNECTIONS / 8 }
            };
            for stream in listener.incoming().flatten().filter(has_room) {
                let own = Arc::clone(&own);
                // The caller reports what fails.
                let _ = thread::Builder::new().spawn(move || own.answer(stream));
            }
        });
        server
    }

    pub(crate) fn offer(&self) -> MutexGuard<'_, OfferedVersion> {
        self.offer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers the requests of one connection until it ends.
    fn answer(&self, stream: TcpStream) -> Result<()> {
        let OfferedVersion { head, listing, secrets } = self.offer().clone();
        let mut channel = Channel::open(stream, Side::Server, &secrets)?;
        loop {
            match channel.receive()? {
                Request::Head => channel.send(&head)?,
                Request::Listing => {
                    listing
                        .iter()
                        .map(Some)
                        .chain([None])
                        .try_for_each(|item| channel.send(&item))?;
                }
                Request::File(name, whole) => {
                    let Some(Entry::File { size, .. }) = listing.get(&name) else {
                        return Err(invalid("there is no such file"));
                    };
                    // If it has changed, the caller notices by the hash.
                    let file = self.root.join(scan::path(&name));
                    let size = if whole { u64::MAX } else { *size };
                    let read = scan::read(&file, size, |chunk| channel.send(&chunk));
                    channel.send(&Vec::<u8>::new())?;
                    channel.send(&read.is_ok())?;
                }
            }
        }
    }
}
