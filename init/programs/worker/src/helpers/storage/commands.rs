//! Opens the operators' sealed requests, plans their commands, and starts them.
//!
//! A command is planned twice: for the operator's confirmation, and again when it starts. It starts
//! only if both times the same disk has the same content.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use kodo_api::{DiskPartition, EventKind, NodeDisk};
use kodo_engine::Key;
use kodo_engine::surface::Level;
use kodo_node::fact::LogClass;
use kodo_node::io::VolumeId;
use kodo_partitions::install::InstallTables;
use kodo_processes::channel::memory;
use kodo_processes::storage::VolumeQuery;
use kodo_sealed::disks::{
    Action, Answer, Command, LARGEST, Plan, Progress, Refusal, Request, Step,
};
use kodo_sys::{clock, machine};

use super::assign::{self, Assignment};
use super::install::{self, Installation};
use super::inventory::Drive;
use super::plan::{TargetDisk, not_blank};
use super::withdraw::{VolumePartition, withdraw};
use super::{Helper, Outcome, erase, lock, volumes};
use crate::helpers::volume::is_blank;
use crate::helpers::whole_disk::WholeDisk;

/// The most plans and ended commands that are remembered.
const MAX_REMEMBERED: usize = 16;
/// An installation that gets no piece for this long is abandoned.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Default)]
pub(super) struct Commands {
    /// Plans that have not started, oldest first, each with its ticket.
    plans: Vec<(u64, Command, Option<PlannedDisk>)>,
    /// Started commands, oldest first.
    jobs: Vec<Job>,
}

/// A disk as it was when its command was planned.
type PlannedDisk = (Drive, NodeDisk);

struct Job {
    ticket: u64,
    subject: JobSubject,
    step: Step,
    /// While it waits for the next piece of an image: since when.
    installation: Option<(Installation, Duration)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum JobSubject {
    /// The disk with this sequence number.
    Disk(u64),
    Volume(VolumeId),
}

/// A command for a disk that may be carried out.
struct CheckedCommand {
    drive: Drive,
    listed: NodeDisk,
    disk: WholeDisk,
    kept: Vec<u64>,
    partitions_at_risk: Vec<VolumePartition>,
    work: DiskWork,
}

enum DiskWork {
    Erase(Range<u64>),
    Assign(Assignment),
    /// The disk has the partition with this name, but others have one too.
    Retire(String),
    Install(InstallTables),
}

impl Commands {
    /// The percentage that is done on each disk that is being written, by its sequence number.
    pub(super) fn progress(&self) -> BTreeMap<u64, u8> {
        let percent = |job: &Job| match (job.subject, &job.step) {
            _ if job.is_abandoned() => None,
            (JobSubject::Volume(_), _) | (_, Step::Ended(_)) => None,
            (JobSubject::Disk(disk), Step::Writing(done, total)) => {
                Some((disk, u8::try_from(done / total.div_ceil(100).max(1)).unwrap_or(100)))
            }
            (JobSubject::Disk(disk), _) => Some((disk, 0)),
        };
        self.jobs.iter().filter_map(percent).collect()
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.progress().is_empty()
    }

    fn job(&mut self, ticket: u64) -> Outcome<&mut Job> {
        self.jobs.iter_mut().find(|job| job.ticket == ticket).ok_or_else(unknown_ticket)
    }

    /// Fails if a disk is being written. An installation that waits for its next piece gives way.
    fn require_idle(&self, drive: &Drive) -> Outcome {
        let is_waiting = |job: &Job| {
            job.subject == JobSubject::Disk(drive.sequence) && job.installation.is_some()
        };
        match self.progress().get(&drive.sequence).filter(|_| !self.jobs.iter().any(is_waiting)) {
            Some(percent) => Err(Refusal::new(
                format!("the disk is being written, and {percent} % is done"),
                "wait until `kodo disk` shows no progress for it",
            )),
            None => Ok(()),
        }
    }

    fn add(&mut self, ticket: u64, subject: JobSubject) {
        self.jobs.retain(|job| job.subject != subject);
        if self.jobs.len() >= MAX_REMEMBERED
            && let Some(ended) = self.jobs.iter().position(|job| matches!(job.step, Step::Ended(_)))
        {
            self.jobs.remove(ended);
        }
        self.jobs.push(Job { ticket, subject, step: Step::Beginning, installation: None });
    }
}

impl Job {
    fn is_abandoned(&self) -> bool {
        self.installation
            .as_ref()
            .is_some_and(|(_, since)| clock::boottime() >= *since + INSTALL_TIMEOUT)
    }
}

fn unknown_ticket() -> Refusal {
    Refusal::new(
        "the node has rebooted, or another command has replaced this one",
        "repeat the command",
    )
}

fn random_ticket() -> Outcome<u64> {
    Ok(u64::from_le_bytes(machine::random()?))
}

impl Helper {
    /// Replaces the sealed request in `memory` by its sealed answer.
    pub(super) fn exchange(
        self: &Arc<Helper>,
        memory: OwnedFd,
        keys: &[Key],
        operator: &str,
    ) -> Result<(), String> {
        let failed = |error: std::io::Error| error.to_string();
        let sealed =
            memory::content(memory.try_clone().map_err(failed)?, LARGEST).map_err(failed)?;
        let opened = keys.iter().find_map(|key| Some((key, Request::open(&sealed, key)?)));
        let (key, (number, request)) =
            opened.ok_or("the request is not sealed with this cluster's key")?;
        drop(sealed);
        let answer = self.handle(request, operator).unwrap_or_else(Answer::Refused);
        let sealed = answer.seal(key, number, machine::random().map_err(failed)?);
        let memory = File::from(memory);
        let sealed = sealed.or(Err("the answer is too large"))?;
        memory.set_len(0).and_then(|()| memory.write_all_at(&sealed, 0)).map_err(failed)
    }

    fn handle(self: &Arc<Helper>, request: Request, operator: &str) -> Outcome<Answer> {
        match request {
            Request::Plan(command) => return self.plan(command),
            Request::Progress(ticket, line) => {
                return self.progress(ticket, line).map(Answer::Progress);
            }
            Request::Start(ticket) => {
                let plan =
                    lock(&self.commands).plans.extract_if(.., |(own, ..)| *own == ticket).next();
                let (_, command, seen) = plan.ok_or_else(unknown_ticket)?;
                self.start(ticket, &command, seen.as_ref(), &format!("operator {operator}"))?;
            }
            Request::Write(ticket, at, bytes) => {
                let mut installation = self.take_installation(ticket)?;
                let written = installation.write(at, &bytes);
                written.inspect_err(|why| self.finish_job(ticket, "install", Err(why.clone())))?;
                self.await_piece(ticket, installation);
            }
            Request::Finish(ticket) => {
                let finished = self.take_installation(ticket)?.finish();
                self.finish_job(ticket, "install", finished.clone());
                finished?;
            }
        }
        Ok(Answer::Accepted)
    }

    /// Checks a command, and stores it under a new ticket for the operator's confirmation.
    fn plan(self: &Arc<Helper>, command: Command) -> Outcome<Answer> {
        let mut plan = Plan { ticket: random_ticket()?, ..Plan::default() };
        let seen = match &command {
            Command::Repair(volume) => {
                self.ask_volume(self.volume(volume)?, VolumeQuery::CheckRepair).map(|_| None)?
            }
            Command::Disk(serial, action) => {
                let Some(checked) = self.check(serial, action)? else {
                    return Ok(Answer::Unneeded);
                };
                plan.kept = checked.kept;
                plan.length = match checked.work {
                    DiskWork::Erase(range) | DiskWork::Assign(Assignment { range, .. }) => {
                        range.end - range.start
                    }
                    DiskWork::Retire(_) => 0,
                    DiskWork::Install(tables) => tables.length,
                };
                Some((checked.drive, checked.listed))
            }
        };
        let plans = &mut lock(&self.commands).plans;
        plans.drain(..plans.len().saturating_sub(MAX_REMEMBERED));
        plans.push((plan.ticket, command, seen));
        Ok(Answer::Planned(plan))
    }

    fn volume(&self, name: &str) -> Outcome<VolumeId> {
        let found = volumes(&self.setup).find(|(_, volume, _)| volume.name == name);
        let missing = || {
            Refusal::new(
                format!("it has no volume {name} on a disk"),
                "`kodo status` lists the volumes",
            )
        };
        found.map(|(id, ..)| id).ok_or_else(missing)
    }

    /// Reads the disks, and checks a command against them. `None` if there is nothing to do.
    fn check(self: &Arc<Helper>, serial: &str, action: &Action) -> Outcome<Option<CheckedCommand>> {
        self.scan(Duration::from_secs(3600));
        let (drives, all): (Vec<Drive>, Vec<NodeDisk>) =
            lock(&self.survey).list().into_iter().unzip();
        let target = TargetDisk::find(&self.setup, &all, serial)?;
        let drive_of = |device: &str| {
            drives.iter().find(|drive| drive.device() == device).cloned().ok_or_else(unknown_ticket)
        };
        let drive = drive_of(&target.disk.device)?;
        lock(&self.commands).require_idle(&drive)?;
        if !matches!(action, Action::Erase { partition: None, .. }) {
            target.require_readable()?;
        }
        if drives.iter().any(|other| other.is_other_path_of(&drive)) {
            return Err(Refusal::new(
                format!("the node has several paths to disk {serial}"),
                "leave one",
            ));
        }
        let disk = drive.open()?;
        let (work, planned) = match action {
            Action::Erase { partition: None, .. } => {
                (DiskWork::Erase(0..drive.size), target.erase_disk()?)
            }
            Action::Erase { partition: Some(name), .. } => {
                let (partition, planned) = target.erase_partition(name)?;
                (DiskWork::Erase(partition.start..partition.start + partition.size), planned)
            }
            Action::Use { volume, size } => {
                let id = self.volume(volume)?;
                let (_, volume, name) =
                    volumes(&self.setup).find(|(own, ..)| *own == id).ok_or_else(unknown_ticket)?;
                let is_enough = |partition: &DiskPartition| {
                    partition.name == name && partition.size >= assign::minimum_size(volume, *size)
                };
                if target.disk.partitions.iter().any(is_enough) {
                    (DiskWork::Retire(name.to_owned()), target.retire_others(name))
                } else {
                    let planned = target.assign(volume, name, *size)?;
                    let table = if target.disk.has_running_image { disk.table()? } else { None };
                    if table.is_none() && !is_blank(&disk.disk)? {
                        return Err(not_blank(serial));
                    }
                    (DiskWork::Assign(Assignment::new(&disk, table, volume, *size)?), planned)
                }
            }
            Action::Install(head) => {
                let (tables, kept) = install::plan(&disk, head, &target.data_partitions())?;
                (DiskWork::Install(tables), target.install(&kept)?)
            }
        };
        if matches!(work, DiskWork::Retire(_)) && planned.losses.is_empty() {
            return Ok(None);
        }
        let may_be_last = matches!(action, Action::Erase { may_be_last: true, .. });
        let mut partitions_at_risk = Vec::new();
        for partition in planned.losses {
            let at_risk =
                VolumePartition { drive: drive_of(&partition.disk)?, partition, may_be_last };
            at_risk.ask(self, VolumeQuery::CheckLoss)?;
            partitions_at_risk.push(at_risk);
        }
        Ok(Some(CheckedCommand {
            drive,
            listed: target.disk.clone(),
            disk,
            kept: planned.kept,
            partitions_at_risk,
            work,
        }))
    }

    /// Starts a command that the cluster file asks for.
    pub(super) fn start_automatic(self: &Arc<Helper>, command: &Command) -> Outcome {
        self.start(random_ticket()?, command, None, "`boot_disk`")
    }

    /// Starts a command, unless its disk differs from the one that was `seen`.
    fn start(
        self: &Arc<Helper>,
        ticket: u64,
        command: &Command,
        seen: Option<&PlannedDisk>,
        who: &str,
    ) -> Outcome {
        let log = |what: String| {
            self.log(LogClass::new(Level::Info, EventKind::Command, ""), format!("{who}: {what}"));
        };
        let (serial, action) = match command {
            Command::Disk(serial, action) => (serial, action),
            Command::Repair(volume) => {
                let id = self.volume(volume)?;
                self.ask_volume(id, VolumeQuery::Repair)?;
                lock(&self.commands).add(ticket, JobSubject::Volume(id));
                log(format!("repair volume {volume}"));
                return Ok(());
            }
        };
        let is_as_seen = |now: &CheckedCommand| {
            seen.is_none_or(|(drive, disk)| now.drive == *drive && now.listed == *disk)
        };
        let checked = self.check(serial, action)?.filter(is_as_seen).ok_or_else(|| {
            Refusal::new(
                format!("disk {serial} has changed since it was shown"),
                "repeat the command",
            )
        })?;
        let mut commands = lock(&self.commands);
        commands.require_idle(&checked.drive)?;
        // That command may be making a partition of the same name, or erasing the other boot disk.
        let must_be_alone =
            matches!(action, Action::Use { .. }) || checked.listed.has_running_image;
        if must_be_alone && commands.is_busy() {
            return Err(Refusal::new(
                "another disk is being written",
                "wait until `kodo disk` shows no progress",
            ));
        }
        commands.add(ticket, JobSubject::Disk(checked.drive.sequence));
        drop(commands);
        let what = match action {
            Action::Erase { partition: Some(name), .. } => {
                format!("erase partition {name} of disk {serial}")
            }
            Action::Erase { .. } => format!("erase disk {serial}"),
            Action::Use { volume, .. } => {
                format!("make the partition of volume {volume} on disk {serial}")
            }
            Action::Install(_) => format!("install on disk {serial}"),
        };
        log(what.clone());
        let own = Arc::clone(self);
        thread::spawn(move || match own.carry_out(ticket, checked) {
            Ok(Some(installation)) => own.await_piece(ticket, installation),
            result => own.finish_job(ticket, &what, result.map(drop)),
        });
        self.survey_soon();
        Ok(())
    }

    /// Does the work of a command. For an installation, only begins it and returns it.
    fn carry_out(&self, ticket: u64, checked: CheckedCommand) -> Outcome<Option<Installation>> {
        let CheckedCommand { drive, disk, kept, partitions_at_risk, work, .. } = checked;
        let report = |range: &Range<u64>| {
            let total = range.end - range.start;
            move |done| self.update_job(ticket, |job| job.step = Step::Writing(done, total))
        };
        match work {
            DiskWork::Erase(range) => {
                withdraw(self, &disk, &kept, &partitions_at_risk)?;
                erase::erase(&disk.disk, &range, report(&range))?;
                disk.add_missing()?;
            }
            DiskWork::Assign(assignment) => {
                assignment.carry_out(
                    self,
                    &disk,
                    (&kept, &partitions_at_risk),
                    &drive.device(),
                    report(&assignment.range),
                )?;
            }
            DiskWork::Retire(name) => {
                partitions_at_risk
                    .iter()
                    .try_for_each(|at_risk| assign::retire(self, at_risk, &name))?;
            }
            DiskWork::Install(tables) => {
                withdraw(self, &disk, &kept, &partitions_at_risk)?;
                return Installation::begin(disk, tables).map(Some);
            }
        }
        Ok(None)
    }

    /// Takes an installation for its next step. Meanwhile it does not give way to another command.
    fn take_installation(&self, ticket: u64) -> Outcome<Installation> {
        let waiting = lock(&self.commands).job(ticket)?.installation.take();
        waiting.map(|(installation, _)| installation).ok_or_else(unknown_ticket)
    }

    fn await_piece(&self, ticket: u64, installation: Installation) {
        self.update_job(ticket, |job| {
            job.step = installation.step();
            job.installation = Some((installation, clock::boottime()));
        });
    }

    /// Logs the result of a command, and records it for the operator.
    fn finish_job(&self, ticket: u64, what: &str, result: Outcome) {
        match &result {
            Ok(()) => self.log(LogClass::INFO, format!("{what}: done")),
            Err(refusal) => self.log(LogClass::WARN, format!("{what}: {}", refusal.why)),
        }
        self.update_job(ticket, |job| job.step = Step::Ended(result));
        self.survey_soon();
    }

    fn update_job(&self, ticket: u64, change: impl FnOnce(&mut Job)) {
        if let Ok(job) = lock(&self.commands).job(ticket) {
            change(job);
        }
    }

    fn progress(&self, ticket: u64, line: u64) -> Outcome<Progress> {
        let (subject, step) =
            lock(&self.commands).job(ticket).map(|job| (job.subject, job.step.clone()))?;
        match subject {
            JobSubject::Disk(_) => Ok(Progress { step, ..Progress::default() }),
            JobSubject::Volume(id) => self.ask_volume(id, VolumeQuery::RepairProgress(line)),
        }
    }
}
