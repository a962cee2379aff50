//! Writes `kodo.img` to a disk of this host. [`kodo_partitions::install`] makes its table.

use super::MIB;
use crate::error::{Error, Result};
use crate::plan::Plan;
use crate::progress::{Progress, StepSize};
use crate::report::size;
use kodo_partitions::install::{InstallTables, KeptPartitions};
use kodo_partitions::{ALIGNMENT, Geometry, Partition, Table};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Size of a write. Each is synced, so the progress bar shows the data that is really on the disk.
const CHUNK_SIZE: u64 = 4 * MIB;

/// A disk that is to get `kodo.img`.
#[derive(Debug)]
pub struct InstallTarget {
    disk: File,
    path: PathBuf,
    geometry: Geometry,
    kept: KeptPartitions,
}

impl InstallTarget {
    /// Takes a disk that is open for reading and writing. Nothing on it will be kept.
    pub fn new(mut disk: File, path: &Path, sector: u64) -> Result<Self> {
        let read_error = |error| Error::file("read", path, &error);
        let geometry = Geometry { size: disk.seek(SeekFrom::End(0)).map_err(read_error)?, sector };
        let kept = KeptPartitions::nothing(geometry).map_err(read_error)?;
        Ok(Self { disk, path: path.to_owned(), geometry, kept })
    }

    /// Keeps the partitions that the cluster file names for volumes and heartbeats. On a disk that
    /// has a `kodo.img`, keeps every partition that was added to it.
    pub fn keep_data(&mut self, plan: &Plan) -> Result<()> {
        let volumes =
            plan.volumes.iter().filter_map(|volume| Some(volume.partition()?.name.as_str()));
        let heartbeats = plan.nodes.iter().filter_map(|node| node.heartbeat_partition.as_deref());
        let data: Vec<&str> = volumes.chain(heartbeats).collect();
        self.keep(&data, &plan.state_partitions().into_iter().collect::<Vec<_>>())
    }

    /// Reads the disk's table, and chooses the partitions to keep by these names.
    fn keep(&mut self, data: &[&str], states: &[&str]) -> Result<()> {
        let table = Table::read(self.geometry, |at, length| read_at(&self.disk, at, length));
        let table = table.map_err(|error| {
            Error::file("read", &self.path, &error)
                .next("repair it with gdisk; if the disk holds nothing of value, add --erase")
        })?;
        if let Some(table) = table {
            self.kept = KeptPartitions::of(table, data, states);
        }
        Ok(())
    }

    /// The partitions that are kept, for a person. Empty if there are none.
    pub fn kept(&self) -> String {
        let describe = |Partition { name, range, .. }| {
            format!("partition \"{name}\" ({})", size(range.end - range.start))
        };
        self.kept.partitions().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// Bytes at the start of the disk that the image may use.
    pub fn room(&self) -> u64 {
        self.kept.room()
    }

    /// Writes the image. An interruption loses no kept partition.
    pub fn install(self, image: &Path, progress: &mut dyn Progress) -> Result<()> {
        let read_error = |error: io::Error| Error::file("read", image, &error);
        let source = File::open(image).map_err(read_error)?;
        let geometry =
            Geometry { size: source.metadata().map_err(read_error)?.len(), ..self.geometry };
        let own = Table::read(geometry, |at, length| read_at(&source, at, length));
        let own =
            own.and_then(|own| own.ok_or(io::ErrorKind::InvalidData.into())).map_err(read_error)?;
        let Some(tables) = self.kept.with_image(&own).map_err(read_error)? else {
            return Err(Error::new(format!("kodo.img does not fit on {}", self.path.display()))
                .next("use another disk; --erase makes room by destroying every partition"));
        };
        progress
            .begin(&format!("write {}", self.path.display()), Some(StepSize::Bytes(tables.length)));
        self.copy(&source, &tables, progress)
            .map_err(|error| Error::file("write", &self.path, &error))?;
        progress.end(&match self.kept().as_str() {
            "" => "safe to remove".to_owned(),
            kept => format!("kept {kept}; safe to remove"),
        });
        Ok(())
    }

    /// Writes the image and its tables to the disk. Most of the image is zeros, and reading is
    /// faster than writing, so only the parts that differ are written.
    fn copy(
        &self,
        source: &File,
        tables: &InstallTables,
        progress: &mut dyn Progress,
    ) -> io::Result<()> {
        let write_at = |at, bytes: &[u8]| {
            self.disk.write_all_at(bytes, at)?;
            self.disk.sync_data()
        };
        tables.interim.write(write_at)?;
        write_at(InstallTables::START, &zeros(ALIGNMENT - InstallTables::START)?)?;
        let mut at = ALIGNMENT;
        while at < tables.length {
            let length = CHUNK_SIZE.min(tables.length - at);
            let part = read_at(source, at, length)?;
            if read_at(&self.disk, at, length).ok().as_ref() != Some(&part) {
                write_at(at, &part)?;
            }
            at += length;
            progress.advance(at);
        }
        write_at(tables.length, &zeros(tables.end - tables.length)?)?;
        tables.complete.write(write_at)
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

#[cfg(test)]
mod tests;
