//! The files helper: receives, tries, installs and stores the roots and files of services.
//!
//! It starts with the first change that needs it. The reader has authenticated and parsed each
//! change; of outside input, this process only opens messages that are sealed with a change's key.
//! Nothing else waits for it. After a restart it adopts the files, and undoes a trial.

mod change_set;
mod offer;
mod partition;
mod persistence;
pub(crate) mod plan;
mod room;
mod root;
mod site;
mod store;
mod versions;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Error, ErrorKind};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use kodo_api::{Applied, Install, Storage};
use kodo_engine::Key;
use kodo_node::fact::LogClass;
use kodo_processes::channel::Link;
use kodo_processes::channel::memory::content;
use kodo_processes::files::{DISK_TIMEOUT, FromFiles, Report, ToFiles};
use kodo_sealed::files::{DIRECTORY, Entry, Listing};
use kodo_sealed::transfer::{self, Extent, Message};
use kodo_sys::disk::Disk;
use kodo_sys::seqpacket::Channel;
use kodo_sys::{Result, clock};

use self::offer::OfferedChange;
use self::persistence::Persistence;
use self::site::InstalledFiles;
use self::store::Store;
use crate::helpers::files::change_set::ChangeSet;
use crate::helpers::files::plan::Plan;

/// Size limit of a [`Plan`]: a change, sealed and in clear, with room to spare.
const MAX_PLAN: usize = 4 * kodo_sealed::LARGEST;
/// Interval at which deadlines are checked, and progress is reported.
const TICK: Duration = Duration::from_millis(500);

/// What the helper uses of the machine.
pub(crate) struct HostResources {
    /// The parent directory of the services' roots.
    roots: PathBuf,
    /// The listings of the image.
    listings: PathBuf,
    /// The directory with the indexes of the image's roots.
    indexes: PathBuf,
    /// A directory of its own, in the same file system as `roots`.
    work: PathBuf,
    devices: PathBuf,
    /// The block devices in sysfs.
    blocks: PathBuf,
    open: fn(&Path) -> Result<Disk>,
    disk_timeout: Duration,
}

pub(crate) fn run(pid1: Link) -> Result<()> {
    // If this fails, only a root with very many files is refused later.
    let _ = kodo_sys::mount::allow_many_links();
    let host = HostResources {
        roots: "/srv".into(),
        listings: DIRECTORY.into(),
        work: "/var/lib/kodo".into(),
        devices: "/dev".into(),
        blocks: "/sys/class/block".into(),
        indexes: kodo_sealed::root::DIRECTORY.into(),
        open: Disk::open,
        disk_timeout: DISK_TIMEOUT,
    };
    serve(pid1, host)
}

enum Event {
    /// `None` when PID 1's end is closed.
    Pid1(Option<(ToFiles, Option<OwnedFd>)>),
    /// A piece from the state partition.
    Content(Vec<Extent>),
    Loaded(Result<()>),
    /// The write with this number has reached a piece of this size.
    Writing(u64, u64),
    Kept(u64, Result<()>),
}

struct Helper {
    pid1: Link,
    host: HostResources,
    store: Store,
    persistence: Persistence,
    /// The sites, keyed by the name of their root's directory.
    sites: BTreeMap<String, InstalledFiles>,
    offer: Option<OfferedChange>,
    active: Option<ChangeSet>,
    /// The serial number of the active change.
    serial: u64,
    applied: Applied,
    /// The device of the state partition.
    partition: Option<String>,
    /// Whether the active change is on that partition, or was passed to the persistence thread.
    written: bool,
    /// Whether the persistence thread is reading the partition.
    loading: bool,
    /// The deadline for the persistence thread's next answer, while it reads or writes.
    disk_due_at: Duration,
    /// Bytes that were loaded or stored for the active change, and when that was last reported.
    progress: u64,
    progress_reported_at: Duration,
    /// The number of the latest offer.
    offers: u64,
    reported: Report,
}

fn serve(pid1: Link, host: HostResources) -> Result<()> {
    // The bounded queue keeps the persistence thread from reading the whole partition into memory.
    let (events, queue) = mpsc::sync_channel(2);
    let mut requests = Link::new(Channel::from_fd(pid1.as_fd().try_clone_to_owned()?));
    let forward = events.clone();
    std::thread::Builder::new().spawn(move || {
        while let Ok(Some(request)) = requests.receive() {
            let _ = forward.send(Event::Pid1(Some(request)));
        }
        let _ = forward.send(Event::Pid1(None));
    })?;
    let store = Store::new(host.work.join("store"))?;
    let mut helper = Helper {
        persistence: Persistence::start(store.directory().to_owned(), host.open, events)?,
        sites: InstalledFiles::all_saved(&host.work),
        pid1,
        host,
        store,
        offer: None,
        active: None,
        serial: 0,
        applied: Applied::default(),
        partition: None,
        written: false,
        loading: false,
        disk_due_at: Duration::ZERO,
        progress: 0,
        progress_reported_at: Duration::ZERO,
        offers: 0,
        reported: Report::default(),
    };
    helper.restore_all();
    loop {
        let has_deadline = helper.offer.is_some() || helper.awaits_disk();
        match queue.recv_timeout(if has_deadline { TICK } else { Duration::MAX }) {
            Ok(Event::Pid1(None)) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Ok(event) => helper.handle(event)?,
            Err(RecvTimeoutError::Timeout) => {}
        }
        helper.expire_offer();
        helper.check_disk_timeout();
        helper.advance()?;
    }
}

impl Helper {
    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Pid1(None) => {}
            Event::Pid1(Some((request, memory))) => return self.handle_request(request, memory),
            Event::Content(extents) => {
                self.note_disk_progress(total_size(&extents));
                if let Some(Err(error)) = self
                    .active
                    .as_mut()
                    .map(|active| active.receive(&self.host, &mut self.store, &extents))
                {
                    self.install_failed(error.to_string());
                }
            }
            Event::Loaded(result) => {
                self.loading = false;
                if let Err(error) = result {
                    self.log(
                        LogClass::WARN,
                        format!("reading files from the state partition: {error}"),
                    );
                }
            }
            Event::Writing(number, _) | Event::Kept(number, _)
                if !self.persistence.is_latest(number) =>
            {
                self.note_disk_progress(0);
            }
            Event::Writing(_, bytes) => {
                self.note_disk_progress(bytes);
                self.set_storage(Storage::Writing);
            }
            Event::Kept(_, Ok(())) => self.handle_stored(),
            Event::Kept(_, Err(error)) => self.storage_failed(error.to_string()),
        }
        Ok(())
    }

    fn handle_request(&mut self, request: ToFiles, memory: Option<OwnedFd>) -> Result<()> {
        match request {
            ToFiles::Offer => {
                // The content of an interrupted transfer is kept for this one.
                let (update, opened) = self.decode_plan(memory)?;
                // Of two commands that overlap, the older one fails at its next request.
                if self.offer.as_ref().is_some_and(|offer| offer.is_newer_than(&update.plan)) {
                    return Ok(());
                }
                self.withdraw_offer();
                self.offers += 1;
                self.offer =
                    Some(OfferedChange::new(update, opened.err().map(|error| error.to_string())));
            }
            ToFiles::Activate { serial, stored_on } => {
                let (update, opened) = self.decode_plan(memory)?;
                if self.offer.take().is_some_and(|offer| offer.update.plan.key != update.plan.key) {
                    self.restore_all();
                }
                self.persistence.cancel();
                self.serial = serial;
                self.progress = 0;
                self.applied = Applied { install: Install::Working, ..Applied::default() };
                self.written = stored_on.is_some();
                if let Some(device) = stored_on {
                    self.start_loading(device, &update.plan);
                }
                self.active = Some(update);
                if let Err(error) = opened {
                    self.install_failed(error.to_string());
                }
            }
            ToFiles::Partition(device) if device == self.partition => {}
            ToFiles::Partition(device) => {
                self.persistence.cancel();
                self.partition = device;
                self.written = false;
                self.set_storage(Storage::None);
            }
            ToFiles::Transfer(token) => {
                let result = self.answer_transfer(memory).map_err(|error| error.to_string());
                // The admin process must see that nothing is missing before it asks for more.
                self.advance()?;
                self.pid1.send(&FromFiles::Done(token, result))?;
            }
            ToFiles::Settled(used) => {
                if let Err(error) = self.remove_versions(&used) {
                    self.log(LogClass::WARN, format!("removing an unused root: {error}"));
                }
                self.collect_garbage();
            }
            ToFiles::Apply(token, id) => {
                let result = self.apply(id).map_err(|error| error.to_string());
                self.pid1.send(&FromFiles::Applied(token, result))?;
            }
            ToFiles::Passed(number, id, passed) => self.handle_passed(number, id, passed),
            ToFiles::Undo(token, number, failure) => {
                self.undo(number, failure);
                self.pid1.send(&FromFiles::Applied(token, Ok(())))?;
            }
        }
        Ok(())
    }

    /// Decodes a plan. The inner result is that of taking over the content that is here already.
    fn decode_plan(&mut self, memory: Option<OwnedFd>) -> Result<(ChangeSet, Result<()>)> {
        let mut plan: Plan = kodo_processes::channel::decode(&content(
            memory.ok_or(ErrorKind::InvalidInput)?,
            MAX_PLAN,
        )?)?;
        let opened = plan.services.iter().try_for_each(|delivery| {
            if !self.sites.contains_key(&delivery.service) {
                let site = InstalledFiles::of_image(&self.host, delivery, &mut self.store)?;
                self.sites.insert(delivery.service.clone(), site);
            }
            Ok(())
        });
        let inline = core::mem::take(&mut plan.inline);
        let put =
            |file: &kodo_sealed::files::File| self.store.put(&Entry::of(file), 0, &file.content);
        let opened = opened.and_then(|()| inline.iter().try_for_each(put));
        let sites = plan.services.iter().filter_map(|service| self.sites.get(&service.service));
        let in_image = sites.flat_map(|site| &site.image.entries).map(|entry| entry.id).collect();
        let mut update = ChangeSet::new(plan, in_image);
        let opened = opened.and_then(|()| update.read_indexes(&self.host, &mut self.store));
        Ok((update, opened))
    }

    /// Answers a sealed message in the same memory.
    fn answer_transfer(&mut self, memory: Option<OwnedFd>) -> Result<()> {
        let memory = memory.ok_or(ErrorKind::InvalidInput)?;
        let sealed = content(memory.try_clone()?, transfer::LARGEST)?;
        let unknown = || {
            Error::other(
                "this node does not know the change: another `kodo apply` has replaced it, or the node has restarted",
            )
        };
        let offered = self.offer.as_mut().and_then(|offer| {
            let message = Message::open(sealed.clone(), &offer.update.plan.key)?;
            offer.asked_at = clock::boottime();
            Some((message, &mut offer.update, offer.refusal.clone()))
        });
        let is_offer = offered.is_some();
        let active = self.active.as_mut().filter(|_| !is_offer).and_then(|update| {
            // The admin process of this node has no key to seal its question.
            let message = if sealed.is_empty() {
                Message::Ask
            } else {
                Message::open(sealed, &update.plan.key)?
            };
            Some((message, update, None))
        });
        let (message, update, refusal) = offered.or(active).ok_or_else(unknown)?;
        let key = update.plan.key.clone();
        let answer = match (message, refusal) {
            (Message::Cancel, _) if is_offer => {
                self.withdraw_offer();
                self.collect_garbage();
                Message::Cancel
            }
            (_, Some(why)) => return Err(Error::other(why)),
            (Message::Ask, _) => update.next_wanted(&self.store),
            (Message::Content(extents), _) => {
                update.receive(&self.host, &mut self.store, &extents)?;
                self.progress += if is_offer { 0 } else { total_size(&extents) };
                update.next_wanted(&self.store)
            }
            (Message::Want(ranges), _) => {
                let ranges = transfer::pieces(ranges).next().unwrap_or_default();
                if !ranges
                    .iter()
                    .all(|range| update.entry(&range.id).is_some() && self.store.has(&range.id))
                {
                    return Err(Error::other("this node does not have these files either"));
                }
                Message::Content(store::read(self.store.directory(), &ranges)?)
            }
            (Message::Try(service), _) if is_offer => Message::Trial(self.try_service(&service)?),
            (Message::AskNotes(service), _) if is_offer => {
                Message::Notes(self.offer.iter().flat_map(|offer| offer.notes(&service)).collect())
            }
            _ => return Err(unknown()),
        };
        if is_offer {
            self.pid1.send(&FromFiles::Reminder)?;
            self.prepare_offer()?;
        }
        let memory = File::from(memory);
        memory.set_len(0)?;
        memory.write_all_at(&seal(&answer, &key)?, 0)
    }

    /// Installs and stores the active change as far as possible, and reports changes.
    fn advance(&mut self) -> Result<()> {
        if self.active.as_mut().is_some_and(|active| core::mem::take(&mut active.has_grown)) {
            self.collect_garbage();
            if let Some(Err(error)) = self.active.as_ref().map(|active| self.check_memory(active)) {
                self.install_failed(error.to_string());
            }
        }
        if let Some(active) = self.active.as_ref().filter(|_| !self.loading) {
            let plan = Arc::clone(&active.plan);
            if matches!(self.applied.install, Install::Working | Install::Missing) {
                let is_complete = self.store.missing(&active.wanted).next().is_none();
                if is_complete {
                    self.install_active(&plan);
                } else {
                    self.applied.install = Install::Missing;
                    self.written = false;
                }
            }
            self.store_if_due(&plan);
        }
        let now = clock::boottime();
        if self.progress != self.applied.progress && now >= self.progress_reported_at + TICK {
            self.applied.progress = self.progress;
            self.progress_reported_at = now;
        }
        let services = self.active.iter().flat_map(|active| &active.plan.services);
        let sites = services
            .filter_map(|service| Some((&service.service, self.sites.get(&service.directory)?)));
        let installed = sites.filter(|(_, site)| site.active != Listing::default());
        let report = Report {
            serial: self.serial,
            digests: installed.map(|(name, site)| (name.clone(), site.active.digest)).collect(),
            applied: self.applied.clone(),
        };
        if report != self.reported {
            self.pid1.send(&FromFiles::Report(report.clone()))?;
            self.reported = report;
        }
        Ok(())
    }

    /// Installs the files of the active change, which are complete.
    fn install_active(&mut self, plan: &Plan) {
        if let Err(error) = self.create_versions(plan) {
            return self.install_failed(error.to_string());
        }
        self.applied.install = Install::Done;
        for delivery in &plan.services {
            let (service, Some(listing)) = (&delivery.service, &delivery.listing) else { continue };
            if let Err(error) = self.install(&delivery.directory, Some(listing)) {
                self.install_failed(format!("{service}: {error}"));
            } else if let Some(site) =
                self.sites.get_mut(&delivery.directory).filter(|site| site.active != *listing)
            {
                site.active = listing.clone();
                // Without this, a restarted helper installs the former files for a moment.
                let _ = site.save();
                let count = listing.entries.len();
                self.log(
                    LogClass::INFO,
                    format!("service {service}: new files installed ({count} in all)"),
                );
            }
        }
        self.collect_garbage();
        if self.written {
            self.handle_stored();
        }
    }

    /// Installs the files of `listing` in a root, or with `None` those of the active change. If
    /// anything has changed, asks PID 1 to reload the service and returns true.
    fn install(&mut self, directory: &str, listing: Option<&Listing>) -> Result<bool> {
        let Some(site) = self.sites.get_mut(directory) else { return Ok(false) };
        let listing = listing.unwrap_or(&site.active).clone();
        let changed = site.install(&listing, &self.store)?;
        if changed {
            self.pid1.send(&FromFiles::Reload(site.id))?;
        }
        Ok(changed)
    }

    fn collect_garbage(&mut self) {
        let updates = self.active.iter().chain(self.offer.iter().map(|offer| &offer.update));
        // Remove nothing while an index is missing, because that index may list any stored file.
        if !updates.clone().all(ChangeSet::has_all_indexes) {
            return;
        }
        let installed =
            self.sites.values().flat_map(|site| &site.active.entries).map(|entry| &entry.id);
        let used = updates
            .flat_map(|update| update.wanted.keys().chain(update.previous_content.keys()))
            .chain(installed)
            .copied()
            .collect();
        if let Err(error) = self.store.retain(&used) {
            self.log(LogClass::WARN, format!("removing unused files: {error}"));
        }
    }

    fn install_failed(&mut self, why: String) {
        self.log(LogClass::WARN, format!("the applied files are not installed: {why}"));
        self.applied.install = Install::Failed;
        self.applied.install_error = why;
    }

    fn log(&mut self, class: LogClass, text: String) {
        // This fails only if PID 1 is gone, which the next report notices.
        let _ = self.pid1.send(&FromFiles::Log(class, text));
    }
}

fn total_size(extents: &[Extent]) -> u64 {
    extents.iter().map(|extent| extent.bytes.len() as u64).sum()
}

fn seal(message: &Message, key: &Key) -> Result<Vec<u8>> {
    message.seal(key, kodo_sys::machine::random()?).map_err(|_| ErrorKind::FileTooLarge.into())
}

#[cfg(test)]
mod tests;
