//! A machine's disk: a file with a GPT, a state partition and partitions for volumes.
//!
//! Owns the creation of the file. Written data survives a power cut of the machine, because the
//! host keeps it. The file is deleted with the lab.

use std::fs::File;
use std::path::Path;

use gptman::{GPT, GPTPartitionEntry};

use crate::error::{Context, Error, Result};

const SECTOR: u64 = 512;
/// Partitions begin at whole mebibytes, as `sgdisk` aligns them.
const SECTORS_PER_MIB: u64 = 1024 * 1024 / SECTOR;
/// The type "Linux filesystem data", the default of `sgdisk`. The kernel ignores it.
const PARTITION_TYPE: [u8; 16] = [
    0xaf, 0x3d, 0xc6, 0x0f, 0x83, 0x84, 0x72, 0x47, 0x8e, 0x79, 0x3d, 0x69, 0xd8, 0x47, 0x7d, 0xe4,
];

/// Creates a disk with these partitions, each with its size in MiB. The file takes only what is
/// written.
pub fn make(path: &Path, partitions: &[(&str, u64)]) -> Result<()> {
    let what = format!("cannot make the disk {}", path.display());
    let mut options = File::options();
    let options = options.read(true).write(true).create(true).truncate(true);
    let mut file = options.open(path).context(&what)?;
    // One mebibyte is for the table, and one for its copy at the end.
    let size = partitions.iter().map(|(_, size)| size).sum::<u64>() + 2;
    file.set_len(size * SECTORS_PER_MIB * SECTOR).context(&what)?;
    let fail = |error: gptman::Error| Error::Command(format!("{what}: {error}"));
    let mut table = GPT::new_from(&mut file, SECTOR, [1; 16]).map_err(fail)?;
    let mut start = SECTORS_PER_MIB;
    for (number, &(name, size)) in (1..).zip(partitions) {
        let next = start + size * SECTORS_PER_MIB;
        table[number] = GPTPartitionEntry {
            partition_type_guid: PARTITION_TYPE,
            unique_partition_guid: [u8::try_from(number).unwrap_or(u8::MAX); 16],
            starting_lba: start,
            ending_lba: next - 1,
            attribute_bits: 0,
            partition_name: name.into(),
        };
        start = next;
    }
    table.write_into(&mut file).map_err(fail)?;
    // A kernel looks for a GPT only if there is a protective MBR.
    GPT::write_protective_mbr_into(&mut file, SECTOR).map_err(fail)
}

/// Creates a disk with one small partition. Returns the arguments that give it to all machines.
pub(crate) fn make_shared(path: &Path, partition: &str) -> Result<[String; 4]> {
    make(path, &[(partition, 1)])?;
    let drive =
        format!("if=none,id=shared,format=raw,cache=unsafe,file={}", super::argv::escape(path));
    Ok(["-drive", &drive, "-device", "virtio-blk-pci,drive=shared,share-rw=on"].map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partitions_have_their_names() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        make(file.path(), &[("kodo-state", 1), ("data", 512)]).expect("made");
        let found = GPT::find_from(&mut File::open(file.path()).expect("there")).expect("a GPT");
        let used = found.iter().filter(|(_, entry)| entry.is_used());
        let names: Vec<&str> = used.map(|(_, entry)| entry.partition_name.as_str()).collect();
        assert_eq!(names, ["kodo-state", "data"]);
    }
}
