//! Finds Debian's mirrors in the host's apt sources.

use std::collections::BTreeSet;

use super::{apt_command, run};
use crate::error::{Error, Result};

/// The variables that replace the host's mirrors.
const MAIN_VARIABLE: &str = "KODO_MIRROR";
const SECURITY_VARIABLE: &str = "KODO_SECURITY_MIRROR";
/// The keys that sign Debian's archive. The package `debian-archive-keyring` has them.
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// Names by which a host's sources refer to Debian's releases.
const RELEASES: [&str; 7] =
    ["bullseye", "bookworm", "trixie", "forky", "oldstable", "stable", "testing"];

/// The two archives of Debian, as URIs without a final slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mirrors {
    pub(super) main: String,
    pub(super) security: String,
    /// The option of a source that tells apt how to verify it.
    pub(super) trust: String,
}

impl Mirrors {
    /// The mirrors of this host. `None` if it has none of Debian.
    pub(super) fn of_host() -> Result<Option<Self>> {
        let set = |name| std::env::var(name).ok().filter(|uri| !uri.is_empty());
        let mut main = set(MAIN_VARIABLE);
        let mut security = set(SECURITY_VARIABLE);
        // The origin is known only for sources whose lists the host has fetched.
        for filter in ["Origin: Debian", "--no-release-info"] {
            if main.is_none() {
                let (found, its_security) =
                    choose_archives(&host_sources(filter)?, filter.starts_with("Origin"));
                main = found;
                security = security.or(its_security);
            }
        }
        Ok(main.map(|main| {
            let main = main.trim_end_matches('/').to_owned();
            let security = security.unwrap_or_else(|| format!("{main}-security"));
            let security = security.trim_end_matches('/').to_owned();
            Self { main, security, trust: format!("signed-by={KEYRING}") }
        }))
    }

    /// The URIs of a package's file, the most likely first. A point release moves security updates
    /// into the main archive.
    pub(super) fn uris(&self, filename: &str) -> Vec<String> {
        match filename.strip_prefix("pool/updates/") {
            Some(rest) => {
                vec![format!("{}/{filename}", self.security), format!("{}/pool/{rest}", self.main)]
            }
            None => vec![format!("{}/{filename}", self.main)],
        }
    }
}

/// The error for a host without mirrors.
pub(super) fn missing() -> Error {
    Error::new("cannot find a Debian mirror")
        .because("this host's apt sources have none")
        .next(ADVICE)
}

/// What to do if the mirrors do not work.
pub(super) const ADVICE: &str = "check the network, and that the package debian-archive-keyring is up to date; \
     KODO_MIRROR and KODO_SECURITY_MIRROR set the URLs of Debian's two archives";

/// Whether the host's owner has enabled the component with non-free firmware.
pub(super) fn host_has_firmware() -> bool {
    host_sources("--no-release-info").is_ok_and(|text| text.contains(" non-free-firmware\n"))
}

/// The host's sources, one `URI RELEASE COMPONENT` a line.
fn host_sources(filter: &str) -> Result<String> {
    let format = ["indextargets", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)"];
    let output = run(apt_command("apt-get").args(format).args([filter, "Identifier: Packages"]))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The main and the security archive among these sources. Other vendors use the names of Debian's
/// releases too. So without a known origin only a source with `-updates` counts, or the host's only
/// archive, as after `debootstrap`.
fn choose_archives(sources: &str, are_debian: bool) -> (Option<String>, Option<String>) {
    let first = |suffix: &str| {
        sources.lines().find_map(|line| {
            let (uri, release) = line.strip_suffix(" main")?.rsplit_once(' ')?;
            RELEASES.contains(&release.strip_suffix(suffix)?).then(|| uri.to_owned())
        })
    };
    let uri = |line: &str| line.split(' ').next().map(str::to_owned);
    let security = first("-security");
    let archives: BTreeSet<_> = sources.lines().map(uri).filter(|uri| *uri != security).collect();
    (first(if are_debian || archives.len() == 1 { "" } else { "-updates" }), security)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_of_other_vendors_are_not_mirrors() {
        let sources = "http://vendor.test/debian/ trixie main\n\
                       http://other.test/ noble-updates main\n\
                       http://a.test/debian/ trixie main\n\
                       http://a.test/debian/ trixie-updates main\n\
                       http://b.test/ trixie-security main\n";
        let (main, security) = choose_archives(sources, false);
        assert_eq!(main.as_deref(), Some("http://a.test/debian/"));
        assert_eq!(security.as_deref(), Some("http://b.test/"));
        let without_debian = sources.lines().take(2).collect::<Vec<_>>().join("\n");
        assert_eq!(choose_archives(&without_debian, false), (None, None));
    }

    #[test]
    fn only_archive_of_a_host_is_its_mirror() {
        let sources = "http://a.test/ trixie main\nhttp://a.test/ trixie contrib\n";
        assert_eq!(choose_archives(sources, false), (Some("http://a.test/".to_owned()), None));
        let sources = format!("{sources}http://b.test/ trixie-security main\n");
        assert_eq!(choose_archives(&sources, false).0.as_deref(), Some("http://a.test/"));
    }
}
