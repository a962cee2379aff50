//! Adds what volumes need: the modules of their file systems, and the programs that set
//! them up. The programs come from Debian's packages, with their libraries, into a directory that
//! the node's program knows.

use crate::apt::Repository;
use crate::archive::Tree;
use crate::error::Result;
use crate::progress::Progress;
use crate::root::{Patterns, debian};
use crate::source::Source;
use kodo_config::cluster::{FileSystem, Volume};

const DIRECTORY: &str = "lib/volume";
/// The program that enlarges partitions.
const SFDISK: &str = "/usr/sbin/sfdisk";

/// Something that some volumes need.
struct Part {
    needed_by: fn(&Volume) -> bool,
    modules: &'static [&'static str],
    packages: &'static [&'static str],
    programs: &'static [&'static str],
}

const PARTS: [Part; 5] = [
    Part {
        needed_by: |volume| volume.partition().is_some(),
        modules: &["crc32c_generic"],
        packages: &["fdisk", "util-linux"],
        programs: &[SFDISK, "/usr/bin/partx"],
    },
    Part {
        needed_by: Volume::is_mirrored,
        modules: &["drbd"],
        packages: &["drbd-utils"],
        programs: &["/usr/lib/drbd/drbdsetup-84", "/usr/sbin/drbdmeta"],
    },
    Part {
        needed_by: Volume::is_shared,
        modules: &["lpfc", "qla2xxx"],
        packages: &[],
        programs: &[],
    },
    Part {
        needed_by: |volume| has(volume, FileSystem::Ext4),
        modules: &["ext4"],
        packages: &["e2fsprogs"],
        programs: &["/usr/sbin/mke2fs", "/usr/sbin/e2fsck", "/usr/sbin/resize2fs"],
    },
    Part {
        needed_by: |volume| has(volume, FileSystem::Xfs),
        modules: &["xfs"],
        packages: &["xfsprogs"],
        programs: &["/usr/sbin/mkfs.xfs", "/usr/sbin/xfs_growfs"],
    },
];

fn has(volume: &Volume, kind: FileSystem) -> bool {
    volume.partition().is_some_and(|partition| partition.file_system == kind)
}

/// One list of each part that these volumes need.
fn needed(volumes: &[Volume], list: fn(&Part) -> &'static [&'static str]) -> Vec<String> {
    let parts = PARTS.iter().filter(|part| volumes.iter().any(part.needed_by));
    parts.flat_map(list).map(|name| (*name).to_owned()).collect()
}

/// The modules that these volumes need.
pub(crate) fn modules(volumes: &[Volume]) -> Vec<String> {
    needed(volumes, |part| part.modules)
}

/// The programs that these volumes need, and the packages that they are from.
pub(crate) fn tools(
    volumes: &[Volume],
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<Option<(Tree, Vec<Source>)>> {
    let packages = needed(volumes, |part| part.packages);
    if packages.is_empty() {
        return Ok(None);
    }
    let keep = needed(volumes, |part| part.programs);
    let wanted = debian::Wanted {
        packages: &packages,
        keep: &Patterns::new(&keep)?,
        command: SFDISK,
        overlay: &Tree::default(),
    };
    let (programs, sources) =
        debian::root(&wanted, repository, progress).map_err(|error| error.within("volumes"))?;
    let mut tree = Tree::default();
    tree.graft(DIRECTORY, programs);
    Ok(Some((tree, sources)))
}
