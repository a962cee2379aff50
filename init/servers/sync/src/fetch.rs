//! Copies another node's version into a new directory, and exchanges that with the present one.

use std::fs::{self, File, Permissions};
use std::io::{Result, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::time::Duration;

use kodo_settings::Secret;
use ring::digest::{Context, SHA256};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::channel::{Channel, Side, invalid};
use crate::limits;
use crate::scan::{Entry, Hash, Listing, path};
use crate::serve::{Request, VersionHeader};

/// A connection to another node.
pub(crate) struct PeerConnection {
    pub(crate) head: VersionHeader,
    channel: Channel,
}

impl PeerConnection {
    /// Connects to another node, and asks for the head of its version.
    pub(crate) fn connect(
        at: SocketAddr,
        within: Duration,
        secrets: &[Secret],
    ) -> Result<PeerConnection> {
        let stream = TcpStream::connect_timeout(&at, within)?;
        let mut channel = Channel::open(stream, Side::Caller, secrets)?;
        channel.send(&Request::Head)?;
        Ok(PeerConnection { head: channel.receive()?, channel })
    }

    /// Replaces `current`, which contains `own`, as a whole or not at all. A file that has changed
    /// there meanwhile is an error, unless the fetch is `lenient`.
    pub(crate) fn fetch(
        &mut self,
        current: &Path,
        own: &Listing,
        lenient: bool,
    ) -> Result<Listing> {
        let mut listing = Listing::new();
        let next = current.with_file_name("next");
        remove(&next)?;
        fs::create_dir(&next)?;
        for (name, mut entry) in self.listing()? {
            let place = next.join(path(&name));
            let known = own.get(&name) == Some(&entry);
            match &mut entry {
                Entry::Directory { .. } => fs::create_dir(place)?,
                Entry::Link { target } => symlink(path(target), place)?,
                _ if known => {
                    fs::hard_link(current.join(path(&name)), place)?;
                }
                Entry::File { mode, modified, size, hash } => {
                    let mut file = File::create_new(&place)?;
                    let found = self.download_file(&name, lenient, &mut file)?;
                    if !lenient && found.as_ref() != Some(hash) {
                        return Err(invalid(&format!(
                            "{:?} changed while it was copied",
                            path(&name)
                        )));
                    }
                    let Some(found) = found else {
                        fs::remove_file(place)?;
                        continue;
                    };
                    (*hash, *size) = (found, file.metadata()?.len());
                    file.set_modified(*modified)?;
                    file.set_permissions(Permissions::from_mode(*mode & limits::MODE))?;
                }
            }
            listing.insert(name, entry);
        }
        for (name, entry) in listing.iter().rev() {
            if let Entry::Directory { mode } = entry {
                fs::set_permissions(
                    next.join(path(name)),
                    Permissions::from_mode(mode & limits::MODE),
                )?;
            }
        }
        renameat_with(CWD, &next, CWD, current, RenameFlags::EXCHANGE)?;
        // If this fails, so does the next fetch, which reports it.
        let _ = remove(&next);
        Ok(listing)
    }

    /// The other node's listing. No path in it leaves the directory or passes a link.
    fn listing(&mut self) -> Result<Listing> {
        self.channel.send(&Request::Listing)?;
        let mut listing = Listing::new();
        while let Some((name, entry)) = self.channel.receive::<Option<(Vec<u8>, Entry)>>()? {
            let mut parts = name.rsplitn(2, |byte| *byte == b'/');
            let plain = !matches!(parts.next(), Some(b"" | b"." | b".."));
            let known = |parent| matches!(listing.get(parent), Some(Entry::Directory { .. }));
            let fits = plain && parts.all(known) && listing.len() < limits::ENTRIES;
            if !fits || listing.insert(name, entry).is_some() {
                return Err(invalid("its list of files is not that of a directory"));
            }
        }
        Ok(listing)
    }

    /// Downloads one file, and returns its hash; `None` if it is gone. With `whole`, takes all that
    /// it has now instead of the listed length.
    fn download_file(&mut self, name: &[u8], whole: bool, file: &mut File) -> Result<Option<Hash>> {
        self.channel.send(&Request::File(name.to_vec(), whole))?;
        let mut found = Context::new(&SHA256);
        while let chunk @ [_, ..] = &self.channel.receive::<Vec<u8>>()?[..] {
            found.update(chunk);
            file.write_all(chunk)?;
        }
        Ok(self.channel.receive::<bool>()?.then(|| found.finish().as_ref().to_vec()))
    }
}

/// Removes a tree, if it exists. Its directories may be read-only.
pub(crate) fn remove(tree: &Path) -> Result<()> {
    match fs::symlink_metadata(tree) {
        Err(_) => Ok(()),
        Ok(found) if found.is_dir() => {
            fs::set_permissions(tree, Permissions::from_mode(0o700))?;
            fs::read_dir(tree)?.try_for_each(|below| remove(&below?.path()))?;
            fs::remove_dir(tree)
        }
        Ok(_) => fs::remove_file(tree),
    }
}
