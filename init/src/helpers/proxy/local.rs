//! The files that this node adds to the generated ones of one HAProxy, and their reload.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use kodo_config::secrets::{hex, sha256};
use kodo_processes::proxy::{Instance, Wish};
use kodo_settings::haproxy::{LOCAL, LOCAL_CONFIGURATION, LocalState, STATISTICS};
use kodo_sys::Result;

/// Time for a reload. It doubles with each attempt: HAProxy ignores the signal during another reload.
const RELOAD: Duration = Duration::from_secs(4);
/// Attempts for the same files. Each counts against the life of old workers.
const ATTEMPTS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Local {
    written: LocalState,
    /// All variables ever set. The master process keeps its environment through a reload.
    known: BTreeSet<String>,
    /// The digest of the files, until a worker has reported it.
    unconfirmed: Option<String>,
    attempts: u32,
    retry_at: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Loaded,
    /// HAProxy does not answer. It reads the files when it starts.
    Absent,
    NeedsReload,
    Reloading,
    Refused,
}

fn replace(path: &Path, content: &str) -> Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, content)?;
    fs::set_permissions(&new, fs::Permissions::from_mode(0o644))?;
    fs::rename(new, path)
}

/// Whether the newest worker has the files with this digest.
fn has_loaded(port: u16, digest: &str) -> Result<bool> {
    let patience = Duration::from_secs(1);
    let (mut stream, mut text) =
        (TcpStream::connect_timeout(&(STATISTICS, port).into(), patience)?, String::new());
    stream.set_read_timeout(Some(patience))?;
    stream.write_all(b"show info\n")?;
    stream.take(8192).read_to_string(&mut text)?;
    Ok(text.contains(digest))
}

impl Local {
    /// Writes the files, if they have changed.
    pub(super) fn write(&mut self, instance: &Instance, marks: &[u32], wish: &Wish) -> Result<()> {
        let mut new = LocalState::default();
        let drained = instance.servers.iter().filter(|server| server.is_drained(marks));
        drained.for_each(|server| new.drain(*server));
        for proxy in &instance.ordering {
            new.set_account(&wish.thumbprint);
            if let Some(pem) = wish.certificates.get(proxy) {
                new.set_certificate(proxy, pem);
            }
        }
        if new == self.written {
            return Ok(());
        }
        let digest = hex(&sha256(&format!("{new:?}")));
        self.known.extend(new.variables.keys().cloned());
        let text = new.configuration(&digest, &self.known);
        for (name, content) in new.files.iter().chain([(&LOCAL_CONFIGURATION.to_owned(), &text)]) {
            replace(Path::new(&format!("/srv/{}{LOCAL}/{name}", instance.service)), content)?;
        }
        (self.written, self.unconfirmed, self.attempts, self.retry_at) =
            (new, Some(digest), 0, Duration::ZERO);
        Ok(())
    }

    /// Asks the HAProxy with this port how far it is.
    pub(super) fn progress(&mut self, now: Duration, port: u16) -> Progress {
        match self.unconfirmed.as_ref().map_or(Ok(true), |digest| has_loaded(port, digest)) {
            Ok(true) => {
                self.unconfirmed = None;
                Progress::Loaded
            }
            _ if now < self.retry_at => Progress::Reloading,
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => Progress::Absent,
            Err(_) => Progress::Reloading,
            Ok(false) if self.attempts == ATTEMPTS => Progress::Refused,
            Ok(false) => {
                self.retry_at = now + RELOAD * (1 << self.attempts);
                self.attempts += 1;
                Progress::NeedsReload
            }
        }
    }
}
