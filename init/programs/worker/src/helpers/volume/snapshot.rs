//! A volume's files at one instant, while its services go on writing.
//!
//! Before a block is overwritten, the kernel's snapshot target copies it to a store. The store is
//! borrowed from the volume's free space: it needs no memory and no partition, and a crash leaves
//! nothing behind. A snapshot whose store is full becomes unreadable, and the volume's writes go
//! on.

use std::io::Result;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_api::Bytes;
use kodo_node::fact::LogClass;
use kodo_settings::volume::FileSystem;
use kodo_sys::extents::{self, BorrowedBlocks};
use kodo_sys::mapper::{self, Device, SECTOR, Target};
use kodo_sys::{clock, disk, memory, mount};

use super::mapping::OriginDevice;
use super::{Outcome, Volume, file_system};

/// The unit of copying, in bytes. A database's log pays for one copy in this many bytes.
const CHUNK: u64 = 64 << 10;
/// The store takes this part of the free space. New data fills the store as fast as the rest, so
/// the snapshot ends before the services run out of space.
const FREE_SPACE_DIVISOR: u64 = 3;
/// The limits of the store. The kernel's index of a full one takes a thousandth of its size.
const LARGEST: u64 = 128 << 30;
const TIMES_THE_MEMORY: u64 = 16;
const EXTENTS: u16 = 16_384;
/// Writes wait while the freeze flushes the cache. So it is flushed before, until that is quick.
const FLUSHES: usize = 4;
const QUICK: Duration = Duration::from_millis(100);

/// It is mounted until it is dropped. A process that still reads it then gets I/O errors.
pub(super) struct Snapshot {
    volume: Volume,
    place: PathBuf,
    device: Device,
    store: Device,
    origin: OriginDevice,
    /// `None` on a full volume. The snapshot then lasts until the first write.
    borrowed: Option<BorrowedBlocks>,
    has_begun: bool,
}

impl Snapshot {
    /// Takes a snapshot, and mounts it read-only at `place`.
    pub(super) fn take(volume: &Volume, place: &Path) -> Outcome<Snapshot> {
        let failed = |error| format!("no snapshot of the volume can be taken: {error}");
        let [device, store] = volume
            .mapping
            .spare_devices()
            .ok_or("a backup or an export has the volume's snapshot: try again after it")?;
        let mut snapshot = Snapshot {
            volume: volume.clone(),
            place: place.to_owned(),
            device,
            store,
            origin: volume.mapping.origin().map_err(failed)?,
            borrowed: borrow_free_space(volume).ok(),
            has_begun: false,
        };
        snapshot.begin().map_err(failed)?;
        snapshot.mount().map_err(|error| snapshot.check().err().unwrap_or(failed(error)))?;
        Ok(snapshot)
    }

    /// Fails if a read may have failed, or if the services need the store's space.
    pub(super) fn check(&self) -> Outcome {
        let size = self.size();
        let status = self.device.status().unwrap_or_default();
        let free =
            disk::space(&file_system::mount_point(&self.volume.name), 0).map(|(free, _)| free);
        // A valid snapshot reports its use in numbers.
        let is_valid = status.starts_with(|first: char| first.is_ascii_digit());
        if is_valid && free.is_ok_and(|free| free >= size / 2) {
            return Ok(());
        }
        Err(format!(
            "the snapshot has overflowed: its {} were too little for what the services changed meanwhile. Choose a quieter time, or make room on the volume",
            Bytes(size)
        ))
    }

    fn extents(&self) -> &[Range<u64>] {
        self.borrowed.as_ref().map_or(&[], |borrowed| &borrowed.extents)
    }

    fn size(&self) -> u64 {
        self.extents().iter().map(|extent| extent.end - extent.start).sum()
    }

    fn begin(&mut self) -> Result<()> {
        let OriginDevice { number, sectors } = &self.origin;
        self.store.create()?;
        self.store.load(&store_table(number, self.extents()))?;
        self.store.resume()?;
        // `N`: the index is in memory only.
        let parameters =
            format!("{number} {} N {}", mapper::number(&self.store.path())?, CHUNK / SECTOR);
        self.device.create()?;
        self.device.load_read_only(&[Target {
            sectors: *sectors,
            kind: "snapshot",
            parameters,
        }])?;
        for _ in 0..FLUSHES {
            let began = clock::boottime();
            mount::sync(&file_system::mount_point(&self.volume.name))?;
            if clock::boottime() < began + QUICK {
                break;
            }
        }
        self.has_begun = true;
        let began = clock::boottime();
        self.volume.mapping.begin_snapshot(self.device, self.size())?;
        let pause = clock::boottime().saturating_sub(began).as_millis();
        let room = Bytes(self.size());
        let text = format!("snapshot taken, with {room} for changes; writes paused for {pause} ms");
        self.volume.log(LogClass::INFO, &text);
        Ok(())
    }

    /// The freeze has left nothing in the journal.
    fn mount(&self) -> Result<()> {
        let kind = self.volume.file_system;
        let options = match kind {
            FileSystem::Ext4 => c"norecovery",
            FileSystem::Xfs => c"norecovery,nouuid",
        };
        mount::mount_read_only(&self.device.path(), kind.name(), &self.place, options)
    }

    /// Tries every step, also after a [`Snapshot::begin`] that has failed.
    fn end(&mut self) -> Result<()> {
        let detached = mount::detach(&self.place);
        // This frees the store and the volume's device, without waiting for the readers.
        let _ = self.device.load_read_only(&[unreadable(self.origin.sectors)]);
        let _ = self.device.resume();
        let removed = self.device.remove_when_closed();
        let ended = if self.has_begun { self.volume.mapping.end_snapshot() } else { Ok(()) };
        let freed = self.store.remove();
        if freed.is_err() {
            // The kernel may still write to these blocks, so no file must get them.
            std::mem::forget(self.borrowed.take());
        }
        detached.and(removed).and(ended).and(freed)
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            self.volume.alert(&format!("its snapshot cannot be removed: {error}"));
        }
    }
}

fn borrow_free_space(volume: &Volume) -> Result<BorrowedBlocks> {
    let top = file_system::mount_point(&volume.name);
    let (free, _) = disk::space(&top, 0)?;
    let bytes = (free / FREE_SPACE_DIVISOR).min(LARGEST).min(TIMES_THE_MEMORY * memory::total());
    extents::borrow(&top, bytes / CHUNK * CHUNK, EXTENTS)
}

fn store_table(origin: &str, extents: &[Range<u64>]) -> Vec<Target> {
    let linear = |extent: &Range<u64>| Target {
        sectors: (extent.end - extent.start) / SECTOR,
        kind: "linear",
        parameters: format!("{origin} {}", extent.start / SECTOR),
    };
    if extents.is_empty() {
        return vec![unreadable(CHUNK / SECTOR)];
    }
    extents.iter().map(linear).collect()
}

fn unreadable(sectors: u64) -> Target {
    Target { sectors, kind: "error", parameters: String::new() }
}
