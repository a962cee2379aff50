//! Applies a changed cluster file or changed files of services, and tries them first.

mod cluster_file;
mod files;
mod trial;
mod versions;

use std::os::fd::OwnedFd;

use kodo_processes::admin::ActiveConfiguration;

pub(super) use self::cluster_file::ChangeOrigin;
use self::cluster_file::ClusterFile;
use self::files::ServiceFilesState;
use self::trial::Trial;
use self::versions::Versions;

/// The state of changes that are being read, tried or installed.
pub(super) struct Changes {
    pub(super) files: ServiceFilesState,
    pub(super) cluster_file: ClusterFile,
    trial: Trial,
    versions: Versions,
}

impl Changes {
    pub(super) fn new(active: ActiveConfiguration, running: Result<OwnedFd, String>) -> Changes {
        Changes {
            files: ServiceFilesState::default(),
            cluster_file: ClusterFile::new(active, running),
            trial: Trial::default(),
            versions: Versions::default(),
        }
    }

    /// The result of the trial of new BGP peers.
    pub(super) fn peers_trial(&self) -> Option<kodo_api::PeeringTrial> {
        self.trial.peers.clone()
    }
}
