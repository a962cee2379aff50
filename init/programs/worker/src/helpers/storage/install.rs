//! Writes the `kodo.img` that an operator sends to a disk, piece by piece.
//!
//! Until the last step the disk has no boot loader, and a table with only the partitions that it
//! keeps. So an installation that is abandoned needs no cleanup, and can be repeated.

use std::io::ErrorKind;

use kodo_api::Bytes;
use kodo_partitions::install::{InstallTables, KeptPartitions};
use kodo_partitions::{ALIGNMENT, Geometry, Table};
use kodo_sealed::disks::GAP;
use kodo_settings::disks::{Refusal, Step};

use super::{Outcome, erase};
use crate::helpers::whole_disk::WholeDisk;

/// The tables for the image that begins with `head`, and the starts of the partitions that are
/// kept. These are the `data` partitions, and those that were added to an earlier image.
pub(super) fn plan(
    disk: &WholeDisk,
    head: &[u8],
    data: &[String],
) -> Outcome<(InstallTables, Vec<u64>)> {
    let read_at = |offset: u64, length: u64| {
        let range = usize::try_from(offset).ok().zip(usize::try_from(length).ok());
        let bytes = range.and_then(|(offset, length)| head.get(offset..)?.get(..length));
        bytes.map(<[u8]>::to_vec).ok_or_else(|| ErrorKind::UnexpectedEof.into())
    };
    let geometry = Geometry { size: head.len() as u64, ..disk.geometry };
    let image = Table::read(geometry, read_at).ok().flatten();
    let image = image.ok_or_else(|| {
        format!("the image has no table for sectors of {} bytes", geometry.sector)
    })?;
    let own: Vec<String> = image.partitions().map(|partition| partition.name).collect();
    let [data, own] =
        [data, &own].map(|names| names.iter().map(String::as_str).collect::<Vec<_>>());
    let kept = match disk.table() {
        Ok(Some(table)) => KeptPartitions::of(table, &data, &own),
        Ok(None) => KeptPartitions::nothing(disk.geometry)?,
        Err(error) => {
            return Err(Refusal::new(error.to_string(), "`kodo disk erase` the disk first"));
        }
    };
    let Some(tables) = kept.with_image(&image)? else {
        let needed = image.partitions().map(|own| own.range.end).max().unwrap_or(0);
        let room = kept.room();
        let place = if room < disk.geometry.size {
            "before the first partition that is kept"
        } else {
            "in all"
        };
        return Err(Refusal::new(
            format!("the image needs {}, and the disk has {} {place}", Bytes(needed), Bytes(room)),
            format!(
                "another disk; or build a smaller layout with `kodo image --disk-size {}M`",
                room >> 20
            ),
        ));
    };
    Ok((tables, kept.partitions().map(|partition| partition.range.start).collect()))
}

/// An installation that has begun.
pub(super) struct Installation {
    disk: WholeDisk,
    tables: InstallTables,
    /// The disk is written up to this offset.
    at: u64,
}

impl Installation {
    /// Begins on a disk whose other partitions have been withdrawn.
    pub(super) fn begin(disk: WholeDisk, tables: InstallTables) -> Outcome<Installation> {
        disk.disk.locked(|| disk.write(&tables.interim))?;
        Ok(Installation { disk, tables, at: InstallTables::START })
    }

    /// Writes a piece, and zeros before it.
    pub(super) fn write(&mut self, at: u64, bytes: &[u8]) -> Outcome {
        let end = at.saturating_add(bytes.len() as u64);
        if at < self.at.max(ALIGNMENT) || at - self.at > GAP || end > self.tables.length {
            return Err("the pieces of the image are out of order".to_owned().into());
        }
        let disk = &self.disk.disk;
        erase::zero(disk, &(self.at..at), drop)?;
        if !bytes.is_empty() {
            disk.write_bytes(at, bytes)?;
            if disk.read_bytes(at, end - at)? != bytes {
                return Err(Refusal::new(
                    "the disk does not return the data just written",
                    "replace it",
                ));
            }
        }
        self.at = end;
        Ok(())
    }

    pub(super) fn step(&self) -> Step {
        Step::Writing(self.at, self.tables.length)
    }

    /// Makes the disk bootable, and its partitions known.
    pub(super) fn finish(self) -> Outcome {
        let Installation { disk, tables, at } = self;
        if at != tables.length {
            return Err("pieces of the image are missing".to_owned().into());
        }
        disk.disk.zero(&(at..tables.end))?;
        disk.disk.flush()?;
        disk.disk.locked(|| {
            // A kept volume may have grown meanwhile.
            let now = disk.table()?;
            if now.is_none_or(|now| !now.partitions().eq(tables.interim.partitions())) {
                return Err(std::io::Error::other(
                    "the disk's partition table has changed meanwhile",
                ));
            }
            disk.write(&tables.complete)
        })?;
        Ok(disk.add_missing()?)
    }
}
