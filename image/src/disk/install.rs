//! Writes `kodo.img` to a real disk. Unlike `dd`, it makes a partition table for the size of that
//! disk (UEFI 2.10, 5.3.2), with GUIDs of its own, and keeps the partitions that hold data.

use super::tables::{ENTRIES, LIST, guid};
use super::{MARGIN, MIB};
use crate::error::{Error, Result};
use crate::plan::Plan;
use crate::progress::{Progress, Total};
use crate::report::size;
use gptman::{GPT, GPTHeader, GPTPartitionEntry};
use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Size of a write. Each is synced, so the progress bar shows the data that is really on the disk.
const PART: u64 = 4 * MIB;
/// The partitions of every `kodo.img`, beside its state partitions.
const OWN: [&str; 5] = ["kodo-bios", "kodo-esp", "kodo-boot", "kodo-a", "kodo-b"];
/// Offset of the number of sectors in the protective MBR's first entry.
const MBR_SECTORS: usize = 446 + 12;

/// A disk that is to get `kodo.img`.
#[derive(Debug)]
pub struct Target {
    disk: File,
    path: PathBuf,
    /// Bytes of the disk, and of one of its sectors.
    size: u64,
    sector: u64,
    kept: Vec<GPTPartitionEntry>,
}

impl Target {
    /// Takes a disk that is open for reading and writing. Nothing on it will be kept.
    pub fn new(mut disk: File, path: &Path, sector: u64) -> Result<Self> {
        let size =
            disk.seek(SeekFrom::End(0)).map_err(|error| Error::file("read", path, &error))?;
        Ok(Self { disk, path: path.to_owned(), size, sector, kept: Vec::new() })
    }

    /// Keeps the partitions that the cluster file names for volumes and heartbeats. On a disk that
    /// has a `kodo.img`, keeps every partition that was added to it.
    pub fn keep_data(&mut self, plan: &Plan) -> Result<()> {
        let volumes =
            plan.volumes.iter().filter_map(|volume| Some(volume.partition()?.name.as_str()));
        let heartbeats = plan.nodes.iter().filter_map(|node| node.heartbeat_partition.as_deref());
        let data: Vec<&str> = volumes.chain(heartbeats).collect();
        self.keep(&data, &Vec::from_iter(plan.state_partitions()))
    }

    fn keep(&mut self, data: &[&str], states: &[&str]) -> Result<()> {
        let table = match GPT::read_from(&mut self.disk, self.sector) {
            Ok(table) => table,
            Err(gptman::Error::InvalidSignature) => return Ok(()),
            Err(error) => {
                return Err(Error::file("read the partition table of", &self.path, &error).next(
                    "repair it with gdisk; if the disk holds nothing of value, add --erase",
                ));
            }
        };
        let used = || table.iter().map(|(_, entry)| entry).filter(|entry| entry.is_used());
        let has_image = used().any(|entry| entry.partition_name.as_str() == "kodo-a");
        let keep = |entry: &&GPTPartitionEntry| {
            let name = entry.partition_name.as_str();
            data.contains(&name) || has_image && !OWN.contains(&name) && !states.contains(&name)
        };
        self.kept = used().filter(keep).cloned().collect();
        Ok(())
    }

    /// The partitions that are kept, for a person. Empty if there are none.
    pub fn kept(&self) -> String {
        let describe = |entry: &GPTPartitionEntry| {
            let bytes = entry.size().unwrap_or(0).saturating_mul(self.sector);
            format!("partition \"{}\" ({})", entry.partition_name, size(bytes))
        };
        self.kept.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// Bytes at the start of the disk that the image may use.
    pub fn room(&self) -> u64 {
        let starts = self.kept.iter().map(|entry| entry.starting_lba.saturating_mul(self.sector));
        starts.fold(self.size, u64::min)
    }

    /// Writes the image. The table comes last, so an interruption loses no kept partition.
    pub fn install(mut self, image: &Path, progress: &mut dyn Progress) -> Result<()> {
        let unread = |error: &dyn std::fmt::Display| Error::file("read", image, error);
        let mut source = File::open(image).map_err(|error| unread(&error))?;
        let length = source.metadata().map_err(|error| unread(&error))?.len();
        let table = GPT::read_from(&mut source, self.sector).map_err(|error| unread(&error))?;
        let own = table.iter().map(|(_, entry)| entry.clone());
        let own: Vec<_> = own.filter(GPTPartitionEntry::is_used).collect();
        let end =
            own.iter().map(|entry| (entry.ending_lba + 1) * self.sector).fold(MARGIN, u64::max);
        let backup = self.size.saturating_sub(LIST + self.sector) / self.sector;
        if length > self.room()
            || own.len() + self.kept.len() > ENTRIES as usize
            || self.kept.iter().any(|entry| entry.ending_lba >= backup)
        {
            return Err(Error::new(format!("kodo.img does not fit on {}", self.path.display()))
                .next("use another disk; --erase makes room by destroying every partition"));
        }
        progress.begin(&format!("write {}", self.path.display()), Some(Total::Bytes(end)));
        let written = self.copy(&source, end, progress);
        let written = written.and_then(|()| self.write_table(&source, own));
        written.map_err(|error| Error::file("write", &self.path, &error))?;
        progress.end(&match self.kept().as_str() {
            "" => "safe to remove".to_owned(),
            kept => format!("kept {kept}; safe to remove"),
        });
        Ok(())
    }

    /// Copies the partitions. Most of the image is zeros, and reading is faster than writing, so
    /// only the parts that differ are written.
    fn copy(&self, source: &File, end: u64, progress: &mut dyn Progress) -> io::Result<()> {
        let mut at = MARGIN;
        while at < end {
            let length = PART.min(end - at);
            let part = read_at(source, at, length)?;
            if read_at(&self.disk, at, length).ok().as_ref() != Some(&part) {
                self.disk.write_all_at(&part, at)?;
                self.disk.sync_data()?;
            }
            at += length;
            progress.advance(at);
        }
        Ok(())
    }

    /// Writes the backup table, then the boot code with the primary table.
    fn write_table(
        &mut self,
        source: &File,
        mut entries: Vec<GPTPartitionEntry>,
    ) -> io::Result<()> {
        for entry in &mut entries {
            entry.unique_partition_guid = random_guid()?;
        }
        let header = GPTHeader::new_from(&mut self.disk, self.sector, random_guid()?);
        let mut primary = header.map_err(io::Error::other)?;
        // The image's backup tables are not needed here, so its last partition can end aligned.
        if let Some(last) = entries.last_mut() {
            let old = (last.ending_lba + 1) * self.sector;
            let new = old.next_multiple_of(MIB).min((primary.last_usable_lba + 1) * self.sector);
            self.disk.write_all_at(&zeros(new - old)?, old)?;
            last.ending_lba = new / self.sector - 1;
        }
        entries.extend(self.kept.iter().cloned());
        entries.resize(ENTRIES as usize, GPTPartitionEntry::empty());
        let mut backup = GPTHeader {
            primary_lba: primary.backup_lba,
            backup_lba: primary.primary_lba,
            partition_entry_lba: primary.last_usable_lba + 1,
            ..primary.clone()
        };
        // The rest of the header's sector must be zero.
        self.disk.write_all_at(&zeros(self.sector)?, backup.primary_lba * self.sector)?;
        backup.write_into(&mut self.disk, self.sector, &entries).map_err(io::Error::other)?;
        self.disk.sync_data()?;

        let mut head = read_at(source, 0, MARGIN)?;
        head[512..].fill(0);
        let sectors = u32::try_from(primary.backup_lba).unwrap_or(u32::MAX);
        head[MBR_SECTORS..][..4].copy_from_slice(&sectors.to_le_bytes());
        let written = primary.write_into(&mut Cursor::new(&mut head), self.sector, &entries);
        written.map_err(io::Error::other)?;
        self.disk.write_all_at(&head, 0)?;
        self.disk.sync_data()
    }
}

fn zeros(length: u64) -> io::Result<Vec<u8>> {
    Ok(vec![0; usize::try_from(length).map_err(io::Error::other)?])
}

fn read_at(file: &File, at: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = zeros(length)?;
    file.read_exact_at(&mut bytes, at)?;
    Ok(bytes)
}

fn random_guid() -> io::Result<[u8; 16]> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(guid(bytes))
}

#[cfg(test)]
mod tests;
