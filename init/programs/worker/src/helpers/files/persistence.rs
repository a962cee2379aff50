//! Writes the active change to the state partition, and reads its files back after a boot.
//!
//! Runs in a thread of its own, so a disk that hangs does not prevent changes.

use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, SyncSender};

use kodo_sealed::transfer::{self, Message, OVERHEAD, Range};
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE};

use super::{Event, seal, store};
use crate::helpers::files::plan::Plan;
use crate::helpers::state_partition::record::{self, RecordPosition};

enum Job {
    Load,
    Keep { number: u64, files: [Vec<Range>; 2] },
}

pub(super) struct Persistence {
    jobs: mpsc::Sender<(Job, PathBuf, Arc<Plan>)>,
    /// The number of the only write that is still wanted.
    latest: Arc<AtomicU64>,
}

impl Persistence {
    /// Starts the thread. `store` is the directory of the store, and `open` opens a device.
    pub(super) fn start(
        store: PathBuf,
        open: fn(&Path) -> Result<Disk>,
        events: SyncSender<Event>,
    ) -> Result<Persistence> {
        let (jobs, queue) = mpsc::channel::<(Job, PathBuf, Arc<Plan>)>();
        let latest = Arc::new(AtomicU64::new(0));
        let wanted = Arc::clone(&latest);
        std::thread::Builder::new().spawn(move || {
            // Encrypting a large site takes a processor that the services may need. At the normal
            // priority, a busy one can miss its health checks.
            let _ = kodo_sys::schedule::yield_to_others();
            for (job, device, plan) in queue {
                let disk = open(&device);
                let event = match job {
                    Job::Load => {
                        Event::Loaded(disk.and_then(|disk| read_change(&disk, &plan, &events)))
                    }
                    Job::Keep { number, files } => {
                        let read = |ranges: &[Range]| {
                            if wanted.load(Ordering::Relaxed) != number {
                                return Err(ErrorKind::Interrupted.into());
                            }
                            let bytes = ranges.iter().map(|range| range.length).sum();
                            let _ = events.send(Event::Writing(number, bytes));
                            seal(&Message::Content(store::read(&store, ranges)?), &plan.key)
                        };
                        Event::Kept(
                            number,
                            disk.and_then(|disk| write_change(&disk, &plan, files, read)),
                        )
                    }
                };
                if events.send(event).is_err() {
                    return;
                }
            }
        })?;
        Ok(Persistence { jobs, latest })
    }

    /// Reads the stored content. Answered by `Event::Content` for each piece, and `Event::Loaded`.
    pub(super) fn load(&self, device: PathBuf, plan: &Arc<Plan>) {
        // The thread ends only with this process.
        let _ = self.jobs.send((Job::Load, device, Arc::clone(plan)));
    }

    /// Stores a change with the first files, and with the second if they fit. Answered by
    /// `Event::Writing` for each piece, and `Event::Kept`.
    pub(super) fn store(&self, device: PathBuf, plan: &Arc<Plan>, files: [Vec<Range>; 2]) {
        let _ =
            self.jobs.send((Job::Keep { number: self.cancel(), files }, device, Arc::clone(plan)));
    }

    /// Abandons the write under way. Returns the number for the next one.
    pub(super) fn cancel(&self) -> u64 {
        self.latest.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn is_latest(&self, number: u64) -> bool {
        self.latest.load(Ordering::Relaxed) == number
    }
}

/// Reads the newest record, and sends each piece of its content to `events`.
fn read_change(disk: &Disk, plan: &Plan, events: &SyncSender<Event>) -> Result<()> {
    let record = RecordPosition::newest(disk)?.ok_or(ErrorKind::NotFound)?;
    record.pieces(disk, |sealed| match Message::open(sealed, &plan.key) {
        Some(Message::Content(extents)) => {
            events.send(Event::Content(extents)).map_err(|_| ErrorKind::BrokenPipe.into())
        }
        _ => Err(Error::new(ErrorKind::InvalidData, "the stored files are damaged")),
    })
}

/// Writes a change with its files, and with the `previous_content` if they fit. If the files do not
/// fit, writes the change without them and fails.
fn write_change(
    disk: &Disk,
    plan: &Plan,
    [files, previous_content]: [Vec<Range>; 2],
    read: impl Fn(&[Range]) -> Result<Vec<u8>>,
) -> Result<()> {
    let capacity = record::capacity(disk.size()?);
    let all = [&files[..], &previous_content].concat();
    let files = if pages(plan, &all) <= capacity.into() { all } else { files };
    let needed = pages(plan, &files);
    let fits = |pages: u64| u32::try_from(pages).ok().filter(|pages| *pages <= capacity);
    let pages = |sealed: &[u8]| record::pages(sealed.len() as u64);

    if let Some(most) = fits(needed) {
        return RecordPosition::write(
            disk,
            most,
            &plan.sealed,
            transfer::pieces(files).map(|piece| read(&piece)),
        );
    }
    // The cluster file is kept in any case: a revoked token must stay revoked. With the listings,
    // the node also knows after a boot that it lacks files.
    let mut smaller = [&plan.sealed, &plan.sealed_without_files].into_iter();
    let smaller = smaller.find_map(|sealed| Some((sealed, fits(pages(sealed))?)));
    let (sealed, most) = smaller.ok_or(ErrorKind::StorageFull)?;
    RecordPosition::write(disk, most, sealed, core::iter::empty())?;
    let kilobytes = |pages: u64| pages * (PAGE as u64 >> 10);
    Err(Error::other(format!(
        "the files need {} kB, and the state partition has room for {} kB, so only the cluster file \
         is stored; install an image that contains the files, or enlarge the partition",
        kilobytes(needed),
        kilobytes(capacity.into()),
    )))
}

/// The most pages that a change with these files takes.
pub(super) fn pages(plan: &Plan, files: &[Range]) -> u64 {
    let bytes = |piece: Vec<Range>| {
        piece.iter().map(|range| range.length + OVERHEAD).sum::<u64>() + OVERHEAD
    };
    transfer::pieces(files.iter().copied())
        .map(bytes)
        .chain([plan.sealed.len() as u64])
        .map(record::pages)
        .sum()
}
