//! Turns mounts into volumes, and reports those that cannot be one.

use crate::model::draft::Draft;
use crate::model::names::{is_in, is_made_of};
use crate::model::note::SourceLocation;
use crate::model::section::TomlKeys;
use crate::model::storage::{Volume, is_path};

/// File system types that are not on a block device of the cluster.
const REMOTE: &str = "nfs nfs4 cifs smbfs glusterfs ceph lustre tmpfs none";

/// The parameters of a `Filesystem` resource. Missing ones are empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mount<'a> {
    pub(crate) device: &'a str,
    pub(crate) directory: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) options: &'a str,
}

/// Reports a symbolic link or a bind mount at `path`, which led to data on another file system.
pub(crate) fn note_lost_link(draft: &mut Draft, place: &SourceLocation, path: &str, target: &str) {
    let [path, target] = [path, target].map(|path| if is_path(path) { path } else { "PATH" });
    let why = format!(
        "each service has its own root file system. If this is a directory on a volume, write \
         `persistent = {{ \"{path}\" = \"{target}\" }}` in the service that uses it. The target must \
         be below the volume's `mount`, which is /data beside a database, and the recipe must not be an OCF agent"
    );
    draft.note_lost(place, &format!("the link at {path}"), &why);
}

impl Mount<'_> {
    /// The resource in notes. It has no options, because they may contain a password.
    pub(crate) fn title(&self) -> String {
        if is_path(self.directory) {
            format!("the file system at {}", self.directory)
        } else {
            "a file system".to_owned()
        }
    }

    /// Converts the resource to a volume, or reports why that is not possible.
    pub(crate) fn convert(
        &self,
        draft: &mut Draft,
        id: &str,
        place: &SourceLocation,
    ) -> Option<Volume> {
        let what = self.title();
        let kind = self.kind.to_ascii_lowercase();
        let is_bind = self.options.split(',').any(|option| option == "bind");
        let is_remote = self.device.starts_with("//") || self.device.contains(":/");
        if is_bind || kind == "bind" {
            note_lost_link(draft, place, self.directory, self.device);
            return None;
        }
        if is_in(REMOTE, &kind) || is_remote {
            let why = "network file systems are not supported: a volume is a partition";
            draft.note_lost(place, &what, why);
            return None;
        }
        if !is_path(self.directory) {
            draft.note_lost(
                place,
                &what,
                "its mount point is missing, or is not a plain absolute path",
            );
            return None;
        }
        let file_system = if kind == "xfs" { "xfs" } else { "ext4" };
        if kind != file_system {
            let old = Some(&*kind).filter(|kind| !kind.is_empty() && is_made_of(kind, ""));
            let old = old.unwrap_or("an unknown type");
            draft.note(place, &what, &format!("{old} becomes ext4: a volume has ext4 or xfs"));
        }
        if !matches!(self.options, "" | "defaults") {
            draft.note(place, &what, "mount options are not imported");
        }
        let device = if is_path(self.device) { self.device } else { "the old device" };
        Some(Volume {
            name: draft.reserve_name(id),
            device: device.to_owned(),
            mount: format!("/{}", self.directory.trim_matches('/')),
            file_system,
            shared: false,
            disks: Vec::new(),
            timeouts: TomlKeys::new(),
            place: place.clone(),
        })
    }
}
