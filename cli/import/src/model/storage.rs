//! File systems and DRBD resources of the old cluster, which become `[[volume]]` tables.

use std::net::IpAddr;

use super::agents::program_name;
use crate::model::names::{is_in, is_made_of};
use crate::model::note::SourceLocation;
use crate::model::section::TomlKeys;

/// Limit of characters of a path that is copied into the cluster file.
const PATH_MAX: usize = 200;

/// A `Filesystem` resource.
#[derive(Clone, Debug)]
pub(crate) struct Volume {
    pub(crate) name: String,
    /// The old block device, such as `/dev/drbd0`.
    pub(crate) device: String,
    pub(crate) mount: String,
    pub(crate) file_system: &'static str,
    /// The device was on a disk that all nodes reach, and not on DRBD.
    pub(crate) shared: bool,
    /// The disks below the DRBD device, if DRBD's configuration was given.
    pub(crate) disks: Vec<String>,
    /// `start_timeout` and `stop_timeout`.
    pub(crate) timeouts: TomlKeys,
    pub(crate) place: SourceLocation,
}

/// A resource that promotes DRBD: `drbddisk` or `ocf:linbit:drbd`.
#[derive(Clone, Debug)]
pub(crate) struct Mirror {
    /// Its name in the CIB, or its agent in `haresources`.
    pub(crate) id: String,
    /// The name of the DRBD resource.
    pub(crate) resource: Option<String>,
    /// The group that runs where it is primary.
    pub(crate) group: Option<String>,
    pub(crate) place: SourceLocation,
}

pub(crate) fn is_drbd(agent: &str) -> bool {
    is_in("drbd drbddisk drbdupper", &program_name(agent))
}

pub(crate) fn is_file_system(agent: &str) -> bool {
    program_name(agent) == "filesystem"
}

/// Whether a value is an absolute path that needs no escapes in TOML.
pub(crate) fn is_path(value: &str) -> bool {
    value.starts_with('/') && value.len() <= PATH_MAX && is_made_of(value, "/._-+:")
}

/// A DRBD resource.
#[derive(Clone, Debug)]
pub(crate) struct Resource {
    pub(crate) name: String,
    /// Its devices, as `/dev/drbdN`.
    pub(crate) devices: Vec<String>,
    /// The disks below them, on all hosts.
    pub(crate) disks: Vec<String>,
    /// The hosts with a replica, and their replication addresses.
    pub(crate) hosts: Vec<(String, Option<IpAddr>)>,
    pub(crate) place: SourceLocation,
}

impl Resource {
    /// Whether a block device belongs to this resource.
    pub(crate) fn has(&self, device: &str) -> bool {
        let by_name = ["/dev/drbd/by-res/", "/dev/drbd_"];
        let name = by_name.iter().find_map(|prefix| device.strip_prefix(prefix));
        self.devices.iter().any(|own| own == device)
            || name.is_some_and(|name| name.split('/').next() == Some(&self.name))
    }
}
