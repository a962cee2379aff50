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
use kodo_node::fact::Class;
use kodo_node::io::VolumeId;
use kodo_partitions::install::Tables;
use kodo_processes::channel::memory;
use kodo_processes::storage::Question;
use kodo_sealed::disks::{
    Action, Answer, Command, LARGEST, Plan, Progress, Refusal, Request, Step,
};
use kodo_sys::{clock, machine};

use super::assign::{self, Assignment};
use super::install::{self, Installation};
use super::inventory::Drive;
use super::plan::{Target, not_blank};
use super::withdraw::{VolumePartition, withdraw};
use super::{Helper, Outcome, erase, lock, volumes};
use crate::helpers::volume::is_blank;
use crate::helpers::whole_disk::WholeDisk;

/// The most plans and ended commands that are remembered.
const REMEMBERED: usize = 16;
/// An installation that gets no piece for this long is abandoned.
const IDLE: Duration = Duration::from_secs(45);

#[derive(Default)]
pub(super) struct Commands {
    /// Plans that have not started, oldest first, each with its ticket.
    plans: Vec<(u64, Command, Option<Seen>)>,
    /// Started commands, oldest first.
    jobs: Vec<Job>,
}

/// A disk as it was when its command was planned.
type Seen = (Drive, NodeDisk);

struct Job {
    ticket: u64,
    subject: Subject,
    step: Step,
    /// While it waits for the next piece of an image: since when.
    installation: Option<(Installation, Duration)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    /// The disk with this sequence number.
    Disk(u64),
    Volume(VolumeId),
}

/// A command for a disk that may be carried out.
struct Checked {
    drive: Drive,
    listed: NodeDisk,
    disk: WholeDisk,
    kept: Vec<u64>,
    partitions_at_risk: Vec<VolumePartition>,
    work: Work,
}

enum Work {
    Erase(Range<u64>),
    Assign(Assignment),
    /// The disk has the partition with this name, but others have one too.
    Retire(String),
    Install(Tables),
}

impl Commands {
    /// The percentage that is done on each disk that is being written, by its sequence number.
    pub(super) fn progress(&self) -> BTreeMap<u64, u8> {
        let percent = |job: &Job| match (job.subject, &job.step) {
            _ if job.is_abandoned() => None,
            (Subject::Volume(_), _) | (_, Step::Ended(_)) => None,
            (Subject::Disk(disk), Step::Writing(done, total)) => {
                Some((disk, u8::try_from(done / total.div_ceil(100).max(1)).unwrap_or(100)))
            }
            (Subject::Disk(disk), _) => Some((disk, 0)),
        };
        self.jobs.iter().filter_map(percent).collect()
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.progress().is_empty()
    }

    fn job(&mut self, ticket: u64) -> Outcome<&mut Job> {
        self.jobs.iter_mut().find(|job| job.ticket == ticket).ok_or_else(forgotten)
    }

    /// Fails if a disk is being written. An installation that waits for its next piece gives way.
    fn require_idle(&self, drive: &Drive) -> Outcome {
        let is_waiting =
            |job: &Job| job.subject == Subject::Disk(drive.sequence) && job.installation.is_some();
        match self.progress().get(&drive.sequence).filter(|_| !self.jobs.iter().any(is_waiting)) {
            Some(percent) => Err(Refusal::new(
                format!("the disk is being written, and {percent} % is done"),
                "wait until `kodo disk` shows no progress for it",
            )),
            None => Ok(()),
        }
    }

    fn add(&mut self, ticket: u64, subject: Subject) {
        self.jobs.retain(|job| job.subject != subject);
        if self.jobs.len() >= REMEMBERED
            && let Some(ended) = self.jobs.iter().position(|job| matches!(job.step, Step::Ended(_)))
        {
            self.jobs.remove(ended);
        }
        self.jobs.push(Job { ticket, subject, step: Step::Beginning, installation: None });
    }
}

impl Job {
    fn is_abandoned(&self) -> bool {
        self.installation.as_ref().is_some_and(|(_, since)| clock::boottime() >= *since + IDLE)
    }
}

fn forgotten() -> Refusal {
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
                let (_, command, seen) = plan.ok_or_else(forgotten)?;
                self.start(ticket, &command, seen.as_ref(), &format!("operator {operator}"))?;
            }
            Request::Write(ticket, at, bytes) => {
                let mut installation = self.take_installation(ticket)?;
                let written = installation.write(at, &bytes);
                written.inspect_err(|why| self.end(ticket, "install", Err(why.clone())))?;
                self.await_piece(ticket, installation);
            }
            Request::Finish(ticket) => {
                let finished = self.take_installation(ticket)?.finish();
                self.end(ticket, "install", finished.clone());
                finished?;
            }
        }
        Ok(Answer::Accepted)
    }

    fn plan(self: &Arc<Helper>, command: Command) -> Outcome<Answer> {
        let mut plan = Plan { ticket: random_ticket()?, ..Plan::default() };
        let seen = match &command {
            Command::Repair(volume) => {
                self.ask(self.volume(volume)?, Question::CheckRepair).map(|_| None)?
            }
            Command::Disk(serial, action) => {
                let Some(checked) = self.check(serial, action)? else {
                    return Ok(Answer::Unneeded);
                };
                plan.kept = checked.kept;
                plan.length = match checked.work {
                    Work::Erase(range) | Work::Assign(Assignment { range, .. }) => {
                        range.end - range.start
                    }
                    Work::Retire(_) => 0,
                    Work::Install(tables) => tables.length,
                };
                Some((checked.drive, checked.listed))
            }
        };
        let plans = &mut lock(&self.commands).plans;
        plans.drain(..plans.len().saturating_sub(REMEMBERED));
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
    fn check(self: &Arc<Helper>, serial: &str, action: &Action) -> Outcome<Option<Checked>> {
        self.scan(Duration::from_secs(3600));
        let (drives, all): (Vec<Drive>, Vec<NodeDisk>) =
            lock(&self.survey).list().into_iter().unzip();
        let target = Target::find(&self.setup, &all, serial)?;
        let drive_of = |device: &str| {
            drives.iter().find(|it| it.device() == device).cloned().ok_or_else(forgotten)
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
                (Work::Erase(0..drive.size), target.erase_disk()?)
            }
            Action::Erase { partition: Some(name), .. } => {
                let (partition, planned) = target.erase_partition(name)?;
                (Work::Erase(partition.start..partition.start + partition.size), planned)
            }
            Action::Use { volume, size } => {
                let id = self.volume(volume)?;
                let (_, volume, name) =
                    volumes(&self.setup).find(|(own, ..)| *own == id).ok_or_else(forgotten)?;
                let is_enough =
                    |it: &DiskPartition| it.name == name && it.size >= assign::least(volume, *size);
                if target.disk.partitions.iter().any(is_enough) {
                    (Work::Retire(name.to_owned()), target.retire_others(name))
                } else {
                    let planned = target.assign(volume, name, *size)?;
                    let table = if target.disk.has_running_image { disk.table()? } else { None };
                    if table.is_none() && !is_blank(&disk.disk)? {
                        return Err(not_blank(serial));
                    }
                    (Work::Assign(Assignment::new(&disk, table, volume, *size)?), planned)
                }
            }
            Action::Install(head) => {
                let (tables, kept) = install::plan(&disk, head, &target.data_partitions())?;
                (Work::Install(tables), target.install(&kept)?)
            }
        };
        if matches!(work, Work::Retire(_)) && planned.losses.is_empty() {
            return Ok(None);
        }
        let may_be_last = matches!(action, Action::Erase { may_be_last: true, .. });
        let mut partitions_at_risk = Vec::new();
        for partition in planned.losses {
            let stake =
                VolumePartition { drive: drive_of(&partition.disk)?, partition, may_be_last };
            stake.ask(self, Question::CheckLoss)?;
            partitions_at_risk.push(stake);
        }
        Ok(Some(Checked {
            drive,
            listed: target.disk.clone(),
            disk,
            kept: planned.kept,
            partitions_at_risk,
            work,
        }))
    }

    /// Starts a command that the cluster file asks for.
    pub(super) fn start_unasked(self: &Arc<Helper>, command: &Command) -> Outcome {
        self.start(random_ticket()?, command, None, "`boot_disk`")
    }

    /// Starts a command, unless its disk differs from the one that was `seen`.
    fn start(
        self: &Arc<Helper>,
        ticket: u64,
        command: &Command,
        seen: Option<&Seen>,
        who: &str,
    ) -> Outcome {
        let log = |what: String| {
            self.log(Class::new(Level::Info, EventKind::Command, ""), format!("{who}: {what}"));
        };
        let (serial, action) = match command {
            Command::Disk(serial, action) => (serial, action),
            Command::Repair(volume) => {
                let id = self.volume(volume)?;
                self.ask(id, Question::Repair)?;
                lock(&self.commands).add(ticket, Subject::Volume(id));
                log(format!("repair volume {volume}"));
                return Ok(());
            }
        };
        let is_as_seen = |now: &Checked| {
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
        commands.add(ticket, Subject::Disk(checked.drive.sequence));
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
            result => own.end(ticket, &what, result.map(drop)),
        });
        self.survey_soon();
        Ok(())
    }

    fn carry_out(&self, ticket: u64, checked: Checked) -> Outcome<Option<Installation>> {
        let Checked { drive, disk, kept, partitions_at_risk, work, .. } = checked;
        let report = |range: &Range<u64>| {
            let total = range.end - range.start;
            move |done| self.update_job(ticket, |job| job.step = Step::Writing(done, total))
        };
        match work {
            Work::Erase(range) => {
                withdraw(self, &disk, &kept, &partitions_at_risk)?;
                erase::erase(&disk.disk, &range, report(&range))?;
                disk.add_missing()?;
            }
            Work::Assign(assignment) => {
                assignment.carry_out(
                    self,
                    &disk,
                    (&kept, &partitions_at_risk),
                    &drive.device(),
                    report(&assignment.range),
                )?;
            }
            Work::Retire(name) => {
                partitions_at_risk
                    .iter()
                    .try_for_each(|stake| assign::retire(self, stake, &name))?;
            }
            Work::Install(tables) => {
                withdraw(self, &disk, &kept, &partitions_at_risk)?;
                return Installation::begin(disk, tables).map(Some);
            }
        }
        Ok(None)
    }

    /// Takes an installation for its next step. Meanwhile it does not give way to another command.
    fn take_installation(&self, ticket: u64) -> Outcome<Installation> {
        let waiting = lock(&self.commands).job(ticket)?.installation.take();
        waiting.map(|(installation, _)| installation).ok_or_else(forgotten)
    }

    fn await_piece(&self, ticket: u64, installation: Installation) {
        self.update_job(ticket, |job| {
            job.step = installation.step();
            job.installation = Some((installation, clock::boottime()));
        });
    }

    fn end(&self, ticket: u64, what: &str, result: Outcome) {
        match &result {
            Ok(()) => self.log(Class::INFO, format!("{what}: done")),
            Err(refusal) => self.log(Class::WARN, format!("{what}: {}", refusal.why)),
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
            Subject::Disk(_) => Ok(Progress { step, ..Progress::default() }),
            Subject::Volume(id) => self.ask(id, Question::RepairProgress(line)),
        }
    }
}
