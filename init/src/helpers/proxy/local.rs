//! The files that this node adds to the generated ones of one HAProxy, and their reload.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use kodo_config::secrets::{hex, sha256};
use kodo_processes::proxy::{Instance, Wish};
use kodo_settings::haproxy::{
    LOCAL, LOCAL_CONFIGURATION, STATISTICS, THUMBPRINT, certificate_variable, drain_variable,
};
use kodo_sys::Result;

/// Time for a reload. It doubles with each attempt: HAProxy ignores the signal during another reload.
const RELOAD: Duration = Duration::from_secs(4);
/// Attempts for the same files. Each counts against the life of old workers.
const ATTEMPTS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Local {
    /// The values of the variables, and the certificates by file name.
    written: [BTreeMap<String, String>; 2],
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
        let [mut variables, mut files] = [BTreeMap::new(), BTreeMap::new()];
        let drained = instance.servers.iter().filter(|it| it.is_drained(marks));
        variables.extend(drained.map(|it| (drain_variable(*it), "disabled".to_owned())));
        // The acme process is less trusted than this one, and must not write HAProxy's configuration.
        let is_base64 = wish.thumbprint.len() == 43
            && wish.thumbprint.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
        for proxy in &instance.ordering {
            variables.extend(is_base64.then(|| (THUMBPRINT.to_owned(), wish.thumbprint.clone())));
            if let Some(pem) = wish.certificates.get(proxy) {
                variables.insert(certificate_variable(proxy), format!("{LOCAL}/{proxy}.pem"));
                files.insert(format!("{proxy}.pem"), pem.clone());
            }
        }
        let new = [variables, files];
        if new == self.written {
            return Ok(());
        }
        let (digest, [variables, files]) = (hex(&sha256(&format!("{new:?}"))), &new);
        self.known.extend(variables.keys().cloned());
        let line = |name| {
            variables.get(name).map_or(format!("  unsetenv {name}\n"), |value| {
                format!("  setenv {name} {value}\n")
            })
        };
        let text =
            format!("global\n  node {digest}\n{}", String::from_iter(self.known.iter().map(line)));
        for (name, content) in files.iter().chain([(&LOCAL_CONFIGURATION.to_owned(), &text)]) {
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
