//! The helper's side of one export or import: it does what the child requests.

use std::io::Error;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::time::Duration;

use kodo_api::Direction;
use kodo_node::fact::LogClass;
use kodo_processes::Process;
use kodo_processes::channel::Link;
use kodo_processes::spawn::{self, SpawnContext};
use kodo_processes::volume::RelayedArchiveStep;
use kodo_sealed::archive::Plan;
use kodo_sys::process::Child;
use kodo_sys::{Result, clock, seqpacket};

use super::child::{ChildNeed, FILES, HelperStage, Reply, Setup, Step};
use super::staging::Staging;
use super::view::MountedView;
use super::{ArchiveServer, CHECK_INTERVAL, TRANSFER_TIMEOUT, UNMOUNTING, hold_while_erased};
use crate::helpers::volume::hold::Hold;
use crate::helpers::volume::snapshot::Snapshot;
use crate::helpers::volume::{Outcome, Volume, durable, file_system, job_records};

pub(super) struct Transfer {
    link: Link,
    direction: Direction,
    pub(super) asked_at: Duration,
    /// What the child has last requested.
    need: ChildNeed,
    plan: Plan,
    stage: HelperStage,
    /// The files of an export.
    view: Option<MountedView>,
    /// It lists the files before an import, so its end is not logged as that of an export.
    is_list: bool,
    /// The services are being held down.
    holds: bool,
}

impl Transfer {
    fn is_active(&self) -> bool {
        !matches!(self.need, ChildNeed::Unproven | ChildNeed::End(_))
    }

    /// Whether the backup program may write the new files now.
    pub(super) fn awaits_backup(&self) -> bool {
        self.direction == Direction::Import
            && self.plan.from_backup
            && self.need == ChildNeed::Nothing
    }

    pub(super) fn has_snapshot(&self) -> bool {
        matches!(self.view, Some(MountedView::Snapshot(_)))
    }

    /// Lets an export fail if its snapshot has overflowed.
    pub(super) fn check(&mut self) {
        if let Err(why) = MountedView::check(&mut self.view) {
            self.stage.prepared = Some(Err(why));
        }
    }

    /// Passes an operator's request to the child, and returns the child's reply.
    fn forward_to_child(
        &mut self,
        relayed: &RelayedArchiveStep,
        memory: &OwnedFd,
        volume: &Volume,
    ) -> Result<Reply> {
        self.check();
        self.stage.is_held = relayed.held && self.holds;
        let step = Step { number: relayed.step.number, stage: self.stage.clone() };
        self.link.send_with(&step, Some(memory.as_fd()))?;
        let deadline = clock::boottime() + Process::Archive.spec().deadline().unwrap_or_default();
        while !self.link.is_readable_within(Some(CHECK_INTERVAL))? {
            if volume.archives.is_unmounting() {
                return Err(Error::other(UNMOUNTING));
            }
            if clock::boottime() >= deadline {
                return Err(Error::other("it hangs"));
            }
        }
        spawn::answer(Process::Archive, &mut self.link)
    }

    fn title(&self) -> String {
        if self.plan.from_backup { "restore".to_owned() } else { self.direction.to_string() }
    }
}

/// The directory to which the child of an export is confined.
fn export_home(volume: &Volume) -> PathBuf {
    file_system::mount_point(&format!("{}.export", volume.name))
}

impl ArchiveServer<'_> {
    pub(super) fn is_importing(&self) -> bool {
        let transfer = self.transfer.as_ref();
        transfer
            .is_some_and(|transfer| transfer.direction == Direction::Import && transfer.is_active())
    }

    pub(super) fn handle_request(&mut self, relayed: &RelayedArchiveStep, memory: &OwnedFd) {
        let was_importing = self.is_importing();
        let result = self.relay(relayed, memory);
        let is_answered = result.is_ok();
        self.volume.answer_operator(relayed.token, result);
        if self.is_importing() != was_importing {
            self.revoke_lease("an import or a restore has begun or ended");
        }
        if is_answered && let Some(mut transfer) = self.transfer.take() {
            self.fulfil_need(&mut transfer);
            // The time for that is not the operator's silence.
            transfer.asked_at = clock::boottime();
            self.transfer = Some(transfer);
        }
    }

    /// Passes a request to the child, and records what the child needs next. The first request
    /// begins a transfer.
    fn relay(&mut self, relayed: &RelayedArchiveStep, memory: &OwnedFd) -> Outcome {
        let direction = relayed.step.direction;
        if relayed.step.number == 0 {
            self.begin(direction)?;
        }
        let transfer = self.transfer.as_mut().filter(|transfer| transfer.direction == direction);
        let transfer = transfer.ok_or_else(|| format!("the {direction} has ended on this node"))?;
        let need = match transfer.forward_to_child(relayed, memory, self.volume) {
            Ok(reply) => reply?,
            Err(error) => {
                let why = format!("the process of the {direction} failed: {error}");
                self.end(&why);
                return Err(why);
            }
        };
        let before = std::mem::replace(&mut transfer.need, need.clone());
        if let ChildNeed::Prepare(plan) = &need {
            transfer.plan = plan.clone();
        }
        transfer.is_list |= need == ChildNeed::List;
        transfer.holds = match &need {
            ChildNeed::Hold => true,
            ChildNeed::Prepare(plan) => plan.in_place,
            ChildNeed::Replace => transfer.stage.replaced.is_none(),
            _ => false,
        };
        self.volume.set_hold(Hold::Transfer, transfer.holds);
        let title = transfer.title();
        if before == ChildNeed::Unproven && need != before {
            let what = if transfer.is_list { "files listed" } else { &title };
            self.volume.log(LogClass::INFO, &format!("{what} by operator {}", relayed.operator));
        }
        match &need {
            ChildNeed::End(_) if need == before || transfer.is_list => {}
            ChildNeed::End(result) => self.log_end(&title, result),
            _ => {}
        }
        Ok(())
    }

    /// Does what the child needs next. Files are erased or replaced only while nothing else can
    /// write to the volume.
    fn fulfil_need(&mut self, transfer: &mut Transfer) {
        let is_quiet = transfer.holds && transfer.stage.is_held;
        let is_new = transfer.stage.prepared.is_none();
        let files = export_home(self.volume).join(FILES);
        let mut show =
            |view: Outcome<MountedView>| Some(view.map(|view| transfer.view = Some(view)));
        match (transfer.direction, &transfer.need) {
            (Direction::Export, ChildNeed::Snapshot) if is_new => {
                let snapshot = Snapshot::take(self.volume, &files);
                transfer.stage.prepared = show(snapshot.map(Box::new).map(MountedView::Snapshot));
            }
            (Direction::Export, ChildNeed::Hold | ChildNeed::List) if is_new => {
                transfer.stage.prepared =
                    show(MountedView::bind(&file_system::mount_point(&self.volume.name), files));
            }
            (Direction::Import, ChildNeed::Prepare(_)) if is_new && is_quiet => {
                transfer.stage.prepared = Some(self.erase(&transfer.plan));
            }
            (Direction::Import, ChildNeed::Replace) if is_quiet => {
                transfer.stage.replaced = Some(self.replace(&transfer.plan));
            }
            (_, ChildNeed::End(_)) => transfer.view = None,
            _ => {}
        }
    }

    fn begin(&mut self, direction: Direction) -> Outcome {
        if self.volume.repair.step().is_some() {
            return Err("the volume is being repaired".to_owned());
        }
        if !self.mounted || self.is_mixed {
            return Err("the volume is not in use on this node".to_owned());
        }
        if let Some(other) = self.transfer.as_ref().filter(|transfer| transfer.is_active()) {
            return Err(format!(
                "another {} is in progress; an abandoned one ends after {} s",
                other.title(),
                TRANSFER_TIMEOUT.as_secs()
            ));
        }
        let link = self.start(direction);
        let link = link.map_err(|error| format!("the {direction} cannot begin: {error}"))?;
        self.transfer = Some(Transfer {
            link,
            direction,
            asked_at: clock::boottime(),
            need: ChildNeed::Unproven,
            plan: Plan::default(),
            stage: HelperStage::default(),
            view: None,
            is_list: false,
            holds: false,
        });
        Ok(())
    }

    /// Starts a new child for this direction, in place of any earlier one, and returns the link to
    /// it.
    pub(super) fn start(&mut self, direction: Direction) -> Result<Link> {
        self.process.take().into_iter().for_each(Child::end);
        let place = file_system::mount_point(&self.volume.name);
        let staging =
            (direction == Direction::Import).then(|| Staging::create(&place)).transpose()?;
        std::fs::create_dir_all(export_home(self.volume).join(FILES))?;
        let home = staging.as_ref().map_or_else(|| export_home(self.volume), Staging::workplace);
        let (ours, theirs) = seqpacket::pair()?;
        let mut link = Link::new(ours);
        link.send(&Setup {
            volume: self.volume.name.clone(),
            direction,
            keys: self.volume.node.secrets().archive.clone(),
            durable: self.volume.durable.clone(),
        })?;
        let place = SpawnContext { directory: Some(&home), ..SpawnContext::default() };
        self.process = Some(spawn::start(Process::Archive, &theirs, place)?);
        Ok(link)
    }

    /// Takes the old files away, to make room for the new ones.
    fn erase(&mut self, plan: &Plan) -> Outcome {
        self.volume.log(LogClass::INFO, &format!("erasing {}, to make room", plan.paths));
        let erased = durable::detach(self.volume)
            .and_then(|()| Staging::create(&file_system::mount_point(&self.volume.name)))
            .and_then(|staging| staging.erase(&plan.paths));
        self.is_erased = hold_while_erased(self.volume);
        if !self.is_erased {
            self.attach_durable()?;
        }
        erased.map_err(|error| format!("the old files cannot be erased: {error}"))
    }

    /// Puts the new files in the place of the old ones.
    fn replace(&mut self, Plan { paths, .. }: &Plan) -> Outcome {
        self.revoke_lease("the restore has ended");
        let staging = Staging::create(&file_system::mount_point(&self.volume.name));
        let staging = staging.map_err(|error| error.to_string())?;
        if let Some(why) = staging.reason_to_refuse(paths, &self.volume.durable) {
            return Err(format!("{why}, so nothing was replaced"));
        }
        self.volume.log(LogClass::INFO, &format!("replacing {paths}"));
        let done = durable::detach(self.volume)
            .and_then(|()| staging.commit(paths))
            .and_then(|()| staging.finish());
        if let Err(error) = done {
            return Err(self.mark_mixed(&format!("the files cannot be replaced: {error}")));
        }
        self.attach_durable()?;
        self.is_erased = hold_while_erased(self.volume);
        // Jobs that have failed for lack of these files are repeated at once.
        job_records::announce(self.volume);
        match staging.erased() {
            Ok(Some(missing)) => Err(format!(
                "the files are replaced, but the services stay down: an earlier attempt has erased {missing}"
            )),
            _ => Ok(()),
        }
    }

    fn attach_durable(&mut self) -> Outcome {
        let deadline = clock::boottime() + self.volume.start_timeout;
        durable::attach(self.volume, deadline).map_err(|why| self.mark_mixed(&why))
    }

    /// Keeps the services down until the next mount. Returns the whole message.
    fn mark_mixed(&mut self, why: &str) -> String {
        self.is_mixed = true;
        self.volume.set_hold(Hold::Incomplete, true);
        format!("{why}. The services stay down; the next mount tries again: `kodo move` the group")
    }

    /// Ends the transfer, if there is one. Its child notices that by the closed link.
    pub(super) fn end(&mut self, why: &str) {
        if self.is_importing() {
            self.revoke_lease(why);
        }
        let Some(transfer) = self.transfer.take() else { return };
        if transfer.is_active() && !transfer.is_list {
            let result = transfer.stage.replaced.clone().unwrap_or_else(|| Err(why.to_owned()));
            self.log_end(&transfer.title(), &result);
        }
        self.volume.set_hold(Hold::Transfer, false);
    }

    fn log_end(&self, title: &str, result: &Outcome) {
        match result {
            Ok(()) => self.volume.log(LogClass::INFO, &format!("{title} complete")),
            Err(why) if self.is_mixed || self.is_erased => {
                self.volume.alert(&format!("{title} failed: {why}"));
            }
            Err(why) => self.volume.log(LogClass::WARN, &format!("{title} failed: {why}")),
        }
    }
}
