//! The token of a running lab. A lab has no TLS, so commands send it this token, and not one that
//! real nodes accept.
//!
//! The user's cache has a file for the address of each node's API. So commands recognise a lab from
//! any directory, and do not mistake a tunnel for one. The lab locks the file, so one that
//! a killed lab has left behind does not count.

use std::fs::{self, DirBuilder, File};
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

use kodo_image::cache::Cache;

use crate::Result;

/// Random bytes of a token.
const BYTES: usize = 20;

/// Creates a token.
pub(crate) fn create() -> Result<String> {
    let mut bytes = [0; BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(kodo_config::secrets::hex(&bytes))
}

/// The token of the lab that has a node at this address.
#[must_use]
pub fn at(address: SocketAddr) -> Option<String> {
    let mut file = File::open(directory(&Cache::user().ok()?).join(address.to_string())).ok()?;
    // A running lab holds the lock.
    file.try_lock_shared().err()?;
    let mut token = String::new();
    file.read_to_string(&mut token).ok().map(|_| token)
}

fn directory(cache: &Cache) -> PathBuf {
    cache.root().join("labs")
}

/// Makes a lab's token known to [`at`], until it is dropped.
#[derive(Debug, Default)]
pub struct Registration(Vec<(PathBuf, File)>);

impl Registration {
    /// Registers the nodes at these addresses.
    pub fn new(
        cache: &Cache,
        token: &str,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Result<Registration> {
        let directory = directory(cache);
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let mut registration = Registration::default();
        for path in addresses.map(|address| directory.join(address.to_string())) {
            let mut options = File::options();
            let mut file =
                options.write(true).create(true).truncate(true).mode(0o600).open(&path)?;
            file.write_all(token.as_bytes())?;
            file.lock()?;
            registration.0.push((path, file));
        }
        Ok(registration)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        for (path, _) in &self.0 {
            let _ = fs::remove_file(path);
        }
    }
}
