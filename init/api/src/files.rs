//! The state of the applied configuration on one node: whether the services' files are installed,
//! whether a power loss would undo the update, and certificates that expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Problem, Reason};

/// `POST`: announces a sealed update, so that the node accepts the content of its files.
pub const FILES_OFFER: &str = "/v1/files/offer";
/// `POST`: a sealed message about the files of the announced or the active update. The answer is
/// one too.
pub const FILES: &str = "/v1/files";

/// The state of the applied configuration on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Applied {
    /// Whether the services have the files of the active update.
    pub install: Install,
    /// Why not, if `install` is `failed`.
    pub install_error: String,
    /// Whether the active update survives a power loss of all nodes.
    pub storage: Storage,
    /// Why not, if `storage` is `failed`.
    pub storage_error: String,
    /// Bytes of the update's files that were loaded or stored so far. Grows while `install` or
    /// `storage` makes progress.
    pub progress: u64,
    /// Whole days left for each service whose certificate expires soon; negative once it has.
    pub certificates: BTreeMap<String, i64>,
}

/// Whether the services have the files of the active update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Install {
    /// They have.
    #[default]
    Done,
    /// The files are being read from the state partition, or installed.
    Working,
    /// Content is missing. The node fetches it from a node that has it.
    Missing,
    /// An error prevents it.
    #[serde(other)]
    Failed,
}

/// Whether the active update is on the node's state partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Storage {
    /// The node has no state partition, or nothing was applied.
    #[default]
    None,
    /// Not yet.
    Writing,
    /// It is, with all files.
    Stored,
    /// The partition is too small, writing failed, or the disk hangs.
    #[serde(other)]
    Failed,
}

impl Applied {
    /// The problems with installing and storing the applied files, and with expiring certificates.
    /// `node` is the node's name for the messages.
    pub(crate) fn concerns(&self, node: &str) -> Vec<Problem> {
        let text = match self.install {
            Install::Done => None,
            Install::Working => Some(format!(
                "{node} is loading the applied `files` ({} MB so far); its services start afterwards",
                self.progress >> 20
            )),
            Install::Missing => Some(format!(
                "{node} has older `files` than were applied, and is fetching them from another node \
                 ({} MB so far); if none has them, run `kodo apply` again",
                self.progress >> 20
            )),
            Install::Failed => {
                Some(format!("{node} cannot install the applied `files`: {}", self.install_error))
            }
        };
        let reason = if self.install == Install::Failed {
            Reason::FilesFailed
        } else {
            Reason::FilesLoading
        };
        let mut all = Vec::from_iter(text.map(|text| reason.of("", text)));
        if self.storage == Storage::Failed {
            let why = &self.storage_error;
            all.push(Reason::FilesFailed.of(
                "",
                format!("{node} does not keep the last `kodo apply` through a power loss: {why}"),
            ));
        }
        for (service, days) in &self.certificates {
            all.push(
                Reason::of_certificate(*days)
                    .of(service, certificate_concern(service, node, *days)),
            );
        }
        all
    }
}

/// Stands for a service's name in events about the API's own certificate.
pub const API_CERTIFICATE: &str = "the API";

/// The warning for a certificate that is due for renewal and has `days` left. `of` names its owner:
/// a service, or the API.
#[must_use]
pub fn certificate_concern(of: &str, node: &str, days: i64) -> String {
    let advice = match of {
        API_CERTIFICATE => "`kodo apply` renews it, or explains why it cannot",
        _ => "renew it, then `kodo apply`",
    };
    format!("the certificate of {of} on {node} {}: {advice}", expiry(days))
}

/// Describes when a certificate with this many whole days left expires.
#[must_use]
pub fn expiry(days: i64) -> String {
    match days {
        ..0 => "has expired".to_owned(),
        0 => "expires within a day".to_owned(),
        days => format!("expires in {days} to {} days", days.saturating_add(1)),
    }
}
