//! The files that this node adds to the generated ones of one HAProxy, and their reload.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use kodo_processes::proxy::{DesiredState, Instance};
use kodo_sealed::cipher::{hex, sha256};
use kodo_settings::haproxy::{LIVE, LOCAL_CONFIGURATION, LocalState, STATISTICS};
use kodo_sys::Result;

use crate::helpers::replace;

/// Time for a reload. It doubles with each attempt: HAProxy ignores the signal during another
/// reload.
const RELOAD: Duration = Duration::from_secs(4);
/// Attempts for the same files. Each counts against the life of old workers.
const ATTEMPTS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct LocalFiles {
    written: Option<LocalState>,
    /// The last server of each route that stays on its server.
    pub(super) chosen: BTreeMap<String, String>,
    /// The digest of what only a reload changes.
    digest: String,
    /// Whether no worker has reported it yet.
    is_unconfirmed: bool,
    attempts: u32,
    retry_at: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReloadProgress {
    Loaded,
    /// HAProxy does not answer. It reads the files when it starts.
    Absent,
    NeedsReload,
    Reloading,
    Refused,
}

/// Queries HAProxy's statistics port to learn whether its newest worker has loaded the files with
/// this digest.
fn has_loaded(port: u16, digest: &str) -> Result<bool> {
    let timeout = Duration::from_secs(1);
    let mut stream = TcpStream::connect_timeout(&(STATISTICS, port).into(), timeout)?;
    let mut text = String::new();
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(b"show info\n")?;
    stream.take(8192).read_to_string(&mut text)?;
    Ok(text.contains(digest))
}

impl LocalFiles {
    /// Writes the files into their directory, if they have changed.
    pub(super) fn write(
        &mut self,
        directory: &Path,
        instance: &Instance,
        marks: &[u32],
        desired: &DesiredState,
    ) -> Result<()> {
        let mut new = LocalState::default();
        let drained = instance.servers.iter().filter(|server| server.is_drained(marks));
        drained.for_each(|server| new.drain(*server));
        self.chosen.retain(|route, _| instance.exclusive.get(route) == Some(&true));
        self.chosen.iter().for_each(|(route, server)| new.choose(route, server));
        for (proxy, names) in &instance.ordering {
            new.set_account(&desired.thumbprint);
            // The acme process may not know yet that the proxy was renamed.
            let alike = desired
                .report
                .iter()
                .filter(|other| other.names == *names)
                .map(|other| &other.proxy);
            if let Some(pem) = alike.chain([proxy]).find_map(|name| desired.certificates.get(name))
            {
                new.set_certificate(proxy, names, pem);
            }
        }
        if self.written.as_ref() == Some(&new) {
            return Ok(());
        }
        // The master process keeps its environment through a reload, so each variable stays in the
        // file.
        let old = fs::read_to_string(directory.join(LOCAL_CONFIGURATION))?;
        let words = old
            .lines()
            .filter(|line| line.contains("setenv "))
            .filter_map(|line| line.split_whitespace().nth(1));
        let earlier: BTreeSet<_> = words.map(str::to_owned).collect();
        let digest = hex(&sha256(&format!("{:?}", (&new.variables, &new.files))));
        let text = new.configuration(&digest, &earlier);
        for (name, content) in new.files.iter().chain([(&LOCAL_CONFIGURATION.to_owned(), &text)]) {
            replace(&directory.join(name), content.as_bytes(), 0o644)?;
        }
        if digest != self.digest {
            // Without a certificate, a worker that began with the image's file is up to date.
            let is_needed =
                !new.variables.is_empty() || earlier.iter().any(|name| !name.starts_with(LIVE));
            self.digest = digest;
            self.is_unconfirmed = is_needed;
            self.attempts = 0;
            self.retry_at = Duration::ZERO;
        }
        self.written = Some(new);
        Ok(())
    }

    /// Checks whether the HAProxy with this statistics port has loaded the written files. The
    /// result `NeedsReload` counts as an attempt, so the caller must then request the reload.
    pub(super) fn progress(&mut self, now: Duration, port: u16) -> ReloadProgress {
        match if self.is_unconfirmed { has_loaded(port, &self.digest) } else { Ok(true) } {
            Ok(true) => {
                self.is_unconfirmed = false;
                ReloadProgress::Loaded
            }
            _ if now < self.retry_at => ReloadProgress::Reloading,
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                ReloadProgress::Absent
            }
            Err(_) => ReloadProgress::Reloading,
            Ok(false) if self.attempts == ATTEMPTS => ReloadProgress::Refused,
            Ok(false) => {
                self.retry_at = now + RELOAD * (1 << self.attempts);
                self.attempts += 1;
                ReloadProgress::NeedsReload
            }
        }
    }
}
