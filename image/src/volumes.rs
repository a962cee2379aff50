//! What volumes need: the modules of their file systems, and the programs that set them up.

use kodo_config::cluster::{FileSystem, Volume};

/// The package and the program that read a disk's health. Lock files of earlier releases lack them.
pub(crate) const SMART: &str = "smartmontools";
pub(crate) const SMARTCTL: &str = "/usr/sbin/smartctl";

/// Something that some volumes need.
struct Requirement {
    needed_by: fn(&Volume) -> bool,
    modules: &'static [&'static str],
    packages: &'static [&'static str],
    programs: &'static [&'static str],
}

const REQUIREMENTS: [Requirement; 5] = [
    Requirement {
        needed_by: |volume| volume.partition().is_some(),
        modules: &["crc32c_generic", "dm_snapshot"],
        packages: &[SMART],
        programs: &[SMARTCTL],
    },
    Requirement {
        needed_by: Volume::is_mirrored,
        modules: &["drbd"],
        packages: &["drbd-utils"],
        programs: &["/usr/lib/drbd/drbdsetup-84", "/usr/sbin/drbdmeta"],
    },
    Requirement {
        needed_by: Volume::is_shared,
        modules: &["lpfc", "qla2xxx"],
        packages: &[],
        programs: &[],
    },
    Requirement {
        needed_by: |volume| has_file_system(volume, FileSystem::Ext4),
        modules: &["ext4"],
        packages: &["e2fsprogs"],
        programs: &["/usr/sbin/mke2fs", "/usr/sbin/e2fsck", "/usr/sbin/resize2fs"],
    },
    Requirement {
        needed_by: |volume| has_file_system(volume, FileSystem::Xfs),
        modules: &["xfs"],
        packages: &["xfsprogs"],
        programs: &["/usr/sbin/mkfs.xfs", "/usr/sbin/xfs_growfs", "/usr/sbin/xfs_repair"],
    },
];

fn has_file_system(volume: &Volume, kind: FileSystem) -> bool {
    volume.partition().is_some_and(|partition| partition.file_system == kind)
}

/// One list of each part that these volumes need.
fn needed(volumes: &[Volume], list: fn(&Requirement) -> &'static [&'static str]) -> Vec<String> {
    let parts = REQUIREMENTS.iter().filter(|part| volumes.iter().any(part.needed_by));
    parts.flat_map(list).map(|name| (*name).to_owned()).collect()
}

/// The modules that these volumes need.
pub(crate) fn modules(volumes: &[Volume]) -> Vec<String> {
    needed(volumes, |part| part.modules)
}

/// The packages that these volumes need, and the programs from them.
pub(crate) fn tools(volumes: &[Volume]) -> [Vec<String>; 2] {
    [needed(volumes, |part| part.packages), needed(volumes, |part| part.programs)]
}
