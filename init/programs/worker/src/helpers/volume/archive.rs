//! Export, import, backup and restore of a volume's files.
//!
//! A [`child`] opens the operator's sealed requests, and writes ([`pack`]) or parses ([`unpack`])
//! the tar archive. It is confined to a [`view`] of the volume for an export, and to a directory of
//! its own for an import. A restore is an import whose files the backup program writes there, under
//! a [`lease`].
//!
//! This module starts the child, relays the requests, has the volume's services held down, and puts
//! complete new files in the place of the old ones ([`staging`]). It reads no request and no file.
//! One thread does all that, so no snapshot has a mixture of old and new files.

pub(super) mod child;
pub(super) mod lease;
mod pack;
mod staging;
#[cfg(test)]
mod tests;
mod transfer;
mod unpack;
mod view;

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::time::Duration;

use kodo_api::{Direction, Reason};
use kodo_node::fact::LogClass;
use kodo_processes::svc::JobRecord;
use kodo_processes::volume::RelayedArchiveStep;
use kodo_sys::clock;
use kodo_sys::process::Child;

use self::lease::BackupLease;
use self::staging::Staging;
use self::transfer::Transfer;
use super::hold::Hold;
use super::{Outcome, Volume, durable, file_system, job_records};
use crate::backup::lease::{Reply, Request};

/// Without a request for this long, a transfer ends, and the services start again.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which snapshots are checked, and the age of a transfer's last request.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Events that wait for their turn. More requests get no answer.
const QUEUE: usize = 16;
const UNMOUNTING: &str = "the volume is being unmounted";

pub(super) enum Event {
    Request(RelayedArchiveStep, OwnedFd),
    Lease(Request, Sender<Reply>),
    LeaseEnded,
    Job(String, JobRecord),
    Mounted,
    /// The sender is dropped when nothing here uses the volume any more.
    Unmounting(Sender<()>),
}

/// The sender of events to a volume's thread for archives.
#[derive(Clone)]
pub(super) struct ArchiveHandle {
    events: SyncSender<Event>,
    /// Interrupts the thread's wait for a slow child, which could outlast the `stop_timeout`.
    is_unmounting: Arc<AtomicBool>,
}

impl ArchiveHandle {
    pub(super) fn new() -> (ArchiveHandle, Receiver<Event>) {
        let (sender, events) = sync_channel(QUEUE);
        (ArchiveHandle { events: sender, is_unmounting: Arc::default() }, events)
    }

    pub(super) fn relay(&self, relayed: RelayedArchiveStep, memory: OwnedFd) {
        let _ = self.events.try_send(Event::Request(relayed, memory));
    }

    /// If the record is lost, the job may run once more after a failover.
    pub(super) fn store_job(&self, title: String, record: JobRecord) {
        let _ = self.events.try_send(Event::Job(title, record));
    }

    /// Finishes an import that a failure interrupted, and sets the durable directories up.
    /// The services must not start before that.
    pub(super) fn mounted(&self, volume: &Volume, deadline: Duration) -> Outcome {
        if let Some(staging) = Staging::find(&file_system::mount_point(&volume.name))
            && staging.finish().map_err(|error| format!("an import cannot be finished: {error}"))?
        {
            volume.log(
                LogClass::INFO,
                "finished an interrupted import: its files have replaced the old ones",
            );
        }
        durable::attach(volume, deadline)?;
        hold_while_erased(volume);
        job_records::announce(volume);
        // The thread never ends.
        let _ = self.events.send(Event::Mounted);
        Ok(())
    }

    /// Ends any transfer and backup, and waits for that.
    pub(super) fn unmounting(&self) {
        let (sender, done) = channel();
        self.is_unmounting.store(true, Ordering::Relaxed);
        let _ = self.events.send(Event::Unmounting(sender));
        let _ = done.recv();
        self.is_unmounting.store(false, Ordering::Relaxed);
    }

    fn is_unmounting(&self) -> bool {
        self.is_unmounting.load(Ordering::Relaxed)
    }
}

/// Keeps the services down while files are erased and not yet replaced. Returns whether that is so.
fn hold_while_erased(volume: &Volume) -> bool {
    let staging = Staging::find(&file_system::mount_point(&volume.name));
    let erased = match staging.map_or(Ok(None), |staging| staging.erased()) {
        Ok(paths) => paths.map(|paths| paths.to_string()),
        Err(error) => Some(format!("unknown files ({error})")),
    };
    let is_erased = erased.is_some();
    volume.set_hold(Hold::Incomplete, is_erased);
    volume.set_fault(Reason::VolumeIncomplete, erased);
    is_erased
}

/// The thread of a volume.
pub(super) fn serve(volume: &Volume, events: &Receiver<Event>) {
    let mut server = ArchiveServer {
        volume,
        mounted: false,
        process: None,
        transfer: None,
        lease: None,
        is_mixed: false,
        is_erased: false,
    };
    loop {
        let is_busy = server.transfer.is_some() || server.lease.is_some();
        match events.recv_timeout(if is_busy { CHECK_INTERVAL } else { Duration::MAX }) {
            Ok(Event::Request(relayed, memory)) => server.handle_request(&relayed, &memory),
            Ok(Event::Lease(request, reply)) => drop(reply.send(server.answer_backup(request))),
            Ok(Event::LeaseEnded) => server.lease = None,
            Ok(Event::Job(title, record)) => server.store_job(title, record),
            Ok(Event::Mounted) => server.mounted(),
            Ok(Event::Unmounting(_done)) => server.unmounting(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        server.check_timeouts();
    }
}

struct ArchiveServer<'a> {
    volume: &'a Volume,
    mounted: bool,
    /// The latest child. After an import it removes the files that are left over.
    process: Option<Child>,
    transfer: Option<Transfer>,
    lease: Option<BackupLease>,
    /// The volume may have a mixture of old and new files, until its next mount.
    is_mixed: bool,
    /// Files were erased for an import, and have not been replaced.
    is_erased: bool,
}

impl ArchiveServer<'_> {
    fn mounted(&mut self) {
        self.mounted = true;
        self.is_erased = hold_while_erased(self.volume);
        // A child without a link removes what an interrupted import has left.
        if Staging::find(&file_system::mount_point(&self.volume.name))
            .is_some_and(|place| place.has_leftovers())
            && let Err(error) = self.start(Direction::Import)
        {
            self.volume.alert(&format!("the leftovers of an import cannot be removed: {error}"));
        }
    }

    fn unmounting(&mut self) {
        self.revoke_lease(UNMOUNTING);
        self.end(UNMOUNTING);
        self.process.take().into_iter().for_each(Child::end);
        self.volume.set_hold(Hold::Incomplete, false);
        self.volume.set_fault(Reason::VolumeIncomplete, None);
        self.mounted = false;
        self.is_mixed = false;
    }

    /// Checks the snapshots, and ends a transfer whose operator is silent.
    fn check_timeouts(&mut self) {
        if let Some(lease) = &mut self.lease {
            // The run learns of a failure with its next request.
            let _ = lease.check();
        }
        if let Some(transfer) = &mut self.transfer {
            transfer.check();
            if clock::boottime() >= transfer.asked_at + TRANSFER_TIMEOUT {
                self.end("`kodo` sent no more requests");
            }
        }
    }

    fn revoke_lease(&mut self, why: &str) {
        if let Some(lease) = &mut self.lease {
            lease.revoke(why);
        }
    }

    fn store_job(&self, title: String, record: JobRecord) {
        let top = file_system::mount_point(&self.volume.name);
        if self.mounted
            && let Err(error) = job_records::store(&top, title, record)
        {
            self.volume.log(LogClass::WARN, &format!("a job's result cannot be stored: {error}"));
        }
    }
}
