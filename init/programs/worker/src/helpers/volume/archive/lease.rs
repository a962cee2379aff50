//! Serves the [backup program](crate::backup): one run at a time gets a snapshot of the volume, or
//! the workplace of a restore.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::mpsc::channel;

use kodo_node::fact::LogClass;
use kodo_processes::channel::Link;
use kodo_sys::mount::{self, MountRestrictions};
use kodo_sys::seqpacket::Channel;
use kodo_sys::{Result, machine};

use super::staging::Staging;
use super::view::MountedView;
use super::{ArchiveServer, Event};
use crate::backup::lease::{Denial, FILES, LIVE, Reply, Request, SOCKET, directory};
use crate::helpers::volume::own_files::OwnFiles;
use crate::helpers::volume::snapshot::Snapshot;
use crate::helpers::volume::{Outcome, Volume, file_system, job_records};

/// The node's own file with the ids of the volume's series of backups, one a line. Repositories may
/// differ in theirs.
const SERIES: &str = "series-1";

/// What the current run has.
#[derive(Default)]
pub(super) struct BackupLease {
    view: Option<MountedView>,
    /// Why it must not go on.
    revoked: Option<String>,
    /// Why its snapshot is gone.
    overflow: Option<String>,
}

impl BackupLease {
    pub(super) fn revoke(&mut self, why: &str) {
        self.view = None;
        self.revoked.get_or_insert_with(|| why.to_owned());
    }

    pub(super) fn check(&mut self) -> std::result::Result<(), Denial> {
        if let Err(why) = MountedView::check(&mut self.view) {
            self.overflow = Some(why);
        }
        let overflow = self.overflow.clone().map(Denial::Overflow);
        self.revoked.clone().map(Denial::Refused).or(overflow).map_or(Ok(()), Err)
    }
}

fn backup_directory(volume: &Volume) -> PathBuf {
    file_system::mount_point(&directory(&volume.name))
}

/// Makes the directory that the volume's backup services see, and serves its socket.
pub(in crate::helpers::volume) fn listen(volume: &Volume) -> Result<()> {
    let place = backup_directory(volume);
    std::fs::create_dir(&place)?;
    mount::mount("tmpfs", &place, "mode=0755,size=4k", MountRestrictions::Strict)?;
    [FILES, LIVE].iter().try_for_each(|name| std::fs::create_dir(place.join(name)))?;
    let socket = Channel::from_fd(OwnedFd::from(UnixDatagram::bind(place.join(SOCKET))?));
    mount::publish(&place)?;
    let events = volume.archives.events.clone();
    std::thread::Builder::new().spawn(move || {
        loop {
            let received = socket.receive_waiting(&mut [0]).ok();
            let Some(end) = received.and_then(|message| message.descriptor) else { continue };
            let mut run = Link::from(end);
            while let Ok(Some((request, _))) = run.receive() {
                let (sender, reply) = channel();
                let _ = events.send(Event::Lease(request, sender));
                if !reply.recv().is_ok_and(|reply| run.offer(&reply, None)) {
                    break;
                }
            }
            let _ = events.send(Event::LeaseEnded);
        }
    })?;
    Ok(())
}

impl ArchiveServer<'_> {
    /// Handles a request of the backup program.
    pub(super) fn answer_backup(&mut self, request: Request) -> Reply {
        let volume = self.volume;
        let is_first = matches!(request, Request::Begin | Request::BeginRestore);
        if is_first != self.lease.is_none() {
            return Err("the request is out of order".to_owned().into());
        }
        if let Some(why) = self.reason_to_wait().filter(|_| matches!(request, Request::Begin)) {
            return Err(Denial::Later(why.to_owned()));
        }
        let lease = self.lease.get_or_insert_default();
        if matches!(request, Request::Live) {
            lease.overflow = None;
        }
        lease.check()?;
        match request {
            Request::Begin => {}
            Request::BeginRestore => self.show_workplace()?,
            Request::Check => return Ok(Vec::new()),
            Request::Snapshot => {
                lease.view = None;
                if read_series(volume)?.is_empty() {
                    let id = machine::random::<8>().map_err(|error| error.to_string())?;
                    add_series(volume, kodo_sealed::cipher::hex(&id))?;
                }
                let snapshot = Snapshot::take(volume, &backup_directory(volume).join(FILES))?;
                lease.view = Some(MountedView::Snapshot(Box::new(snapshot)));
            }
            Request::Live => {
                let top = file_system::mount_point(&volume.name);
                lease.view =
                    Some(MountedView::read_only(&top, backup_directory(volume).join(LIVE))?);
            }
            Request::Release => lease.view = None,
            Request::Adopt(id) => {
                add_series(volume, id)?;
                volume.log(LogClass::INFO, "it continues the backups in the repository");
                // A backup that has failed for lack of that is repeated at once.
                job_records::announce(volume);
            }
        }
        Ok(read_series(volume)?)
    }

    fn reason_to_wait(&self) -> Option<&'static str> {
        if !self.mounted || self.volume.repair.step().is_some() {
            Some("the volume is not mounted, or is being repaired")
        } else if self.is_importing() {
            Some("an import or a restore is in progress")
        } else if self.transfer.as_ref().is_some_and(super::Transfer::has_snapshot) {
            Some("an export is in progress")
        } else if self.is_mixed || self.is_erased {
            Some("an import or a restore is incomplete")
        } else {
            None
        }
    }

    /// Shows the backup program the directory into which it restores.
    fn show_workplace(&mut self) -> Outcome {
        let is_expected = self.transfer.as_ref().is_some_and(super::Transfer::awaits_backup);
        let staging = Staging::find(&file_system::mount_point(&self.volume.name));
        let staging = staging.filter(|_| is_expected).ok_or("use `kodo backup restore`")?;
        let view =
            MountedView::bind(&staging.workplace(), backup_directory(self.volume).join(FILES))?;
        self.lease = Some(BackupLease { view: Some(view), ..BackupLease::default() });
        Ok(())
    }
}

fn read_series(volume: &Volume) -> Outcome<Vec<String>> {
    let own = OwnFiles::find(&file_system::mount_point(&volume.name));
    let text = own.map_or(Ok(None), |own| own.read(SERIES));
    let text =
        text.map_err(|error| format!("the id of the volume's backups cannot be read: {error}"))?;
    Ok(text.iter().flat_map(|text| text.lines()).map(str::to_owned).collect())
}

fn add_series(volume: &Volume, id: String) -> Outcome {
    let mut all = read_series(volume)?;
    all.retain(|known| *known != id);
    all.push(id);
    OwnFiles::create(&file_system::mount_point(&volume.name))
        .and_then(|own| own.write(SERIES, &all.join("\n")))
        .map_err(|error| format!("the id of the volume's backups cannot be stored: {error}"))
}
