//! Changing the cluster file, on PID 1's side.
//!
//! Owns the data of the running and the staged file, and the requests to the reader. The file
//! itself is memory that this process passes on unread. The node checks the reader's result before
//! it stages the file. Nothing changes until the node activates it; then the settings of all
//! helpers and children change at once.

use std::os::fd::OwnedFd;

use kodo_api::{FileRefused, Reason};
use kodo_engine::surface::Command;
use kodo_node::fact::LogClass;
use kodo_node::io::{Input, Request, Token};
use kodo_node::status::Name;
use kodo_processes::Process;
use kodo_processes::admin::{ActiveConfiguration, FileRead, FromNode};
use kodo_processes::files::ToFiles;
use kodo_processes::plan::RuntimeSettings;
use kodo_processes::reader::{ChangeSource, ExtraResult, FromReader, ReadResult, ToReader};
use kodo_sys::{AsFd, BorrowedFd, clock};

use crate::pid1::processes::send;
use crate::pid1::{OWN_TOKEN, Pid1};

const _: () = assert!(
    matches!(Process::Reader.spec().deadline(), Some(deadline) if deadline.as_secs() < kodo_api::MOST_EXTRA_TIME.as_secs()),
    "clients wait for the reader"
);

/// Data that this process keeps of cluster files.
#[derive(Debug)]
pub(crate) struct ClusterFile {
    /// Hashes of the active cluster file and service files.
    pub(crate) active: ActiveConfiguration,
    /// The image's file and the running one, for the next reader. The error says why they cannot be
    /// replaced.
    image: Result<OwnedFd, String>,
    running: Result<OwnedFd, String>,
    /// The active change, sealed for other nodes.
    for_nodes: Option<OwnedFd>,
    /// The change on the state partition, while it waits for the reader.
    stored: Option<(StateTables, OwnedFd)>,
    /// The request that the reader works on.
    reading: Option<ChangeOrigin>,
    /// The parts that the reader has sent so far.
    parts: ChangeParts,
    /// The change that the node was asked to stage, until it answers or activates it at once.
    offered: Option<(ReadRequest, Option<StagedChange>)>,
    /// The staged change, to be activated when the node does.
    staged: Option<StagedChange>,
}

/// The origin of the change that is being read.
#[derive(Debug)]
pub(crate) enum ChangeOrigin {
    /// From an operator or another node.
    Request(ReadRequest),
    /// From this node's disk, which kept what this node ran before it booted. The tables of the
    /// state partition wait until it is active, because that file's key signed them.
    Disk(StateTables),
}

/// A request to read a change, from an operator or another node.
#[derive(Debug)]
pub(crate) struct ReadRequest {
    token: Token,
    /// Name of the operator or node that sent it.
    by: Name,
    /// The change was applied earlier, and this node missed it.
    is_missed: bool,
    step: RequestAction,
    /// The differences that the reader found.
    found: FileRead,
}

impl ReadRequest {
    fn new(token: Token, by: Name, step: RequestAction) -> ReadRequest {
        ReadRequest { token, by, is_missed: false, step, found: FileRead::default() }
    }
}

/// What is done with a change once it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestAction {
    Compare,
    /// Compare it, although it may need a new image.
    CompareImage,
    /// Pass it to the files helper, which then accepts its content.
    Announce,
    Stage,
}

impl ChangeOrigin {
    /// A request by an operator. With `stage`, the file is staged and not only compared.
    pub(crate) fn by_operator(token: Token, by: Name, stage: bool) -> ChangeOrigin {
        let step = if stage { RequestAction::Stage } else { RequestAction::Compare };
        ChangeOrigin::Request(ReadRequest::new(token, by, step))
    }

    /// A request by an operator who will send the content of its files next.
    pub(crate) fn announced(token: Token, by: Name) -> ChangeOrigin {
        ChangeOrigin::Request(ReadRequest::new(token, by, RequestAction::Announce))
    }

    /// An operator's request to compare the running configuration with that of an image which is
    /// about to be installed.
    pub(crate) fn of_image(token: Token, by: Name) -> ChangeOrigin {
        ChangeOrigin::Request(ReadRequest::new(token, by, RequestAction::CompareImage))
    }

    /// A request by another node, because this one missed the change.
    pub(crate) fn by_node(token: Token, by: Name) -> ChangeOrigin {
        ChangeOrigin::Request(ReadRequest {
            is_missed: true,
            ..ReadRequest::new(token, by, RequestAction::Stage)
        })
    }
}

/// A change without the node's configuration.
#[derive(Debug)]
struct StagedChange {
    active: ActiveConfiguration,
    duties: RuntimeSettings,
    running: OwnedFd,
    parts: ChangeParts,
    /// The device from which it was read, if it was.
    stored_on: Option<String>,
}

/// The parts of a change for other processes and nodes.
#[derive(Debug, Default)]
struct ChangeParts {
    nodes: Option<OwnedFd>,
    files: Option<OwnedFd>,
}

/// The tables of a state partition.
pub(super) type StateTables = [Vec<u8>; 2];

impl ClusterFile {
    pub(super) fn new(
        active: ActiveConfiguration,
        running: Result<OwnedFd, String>,
    ) -> ClusterFile {
        let image = running.as_ref().map_err(Clone::clone);
        let image = image.and_then(|image| image.try_clone().map_err(|error| error.to_string()));
        ClusterFile {
            active,
            image,
            running,
            for_nodes: None,
            stored: None,
            reading: None,
            parts: ChangeParts::default(),
            offered: None,
            staged: None,
        }
    }

    /// The running file, as memory.
    pub(crate) fn running(&self) -> Result<BorrowedFd<'_>, String> {
        let running = self.running.as_ref().map_err(Clone::clone)?;
        Ok(running.as_fd())
    }

    /// Whether the change on the state partition is still to be read.
    pub(crate) fn is_reading_stored_change(&self) -> bool {
        self.stored.is_some() || matches!(self.reading, Some(ChangeOrigin::Disk(_)))
    }

    /// Whether a change is being read or staged.
    fn is_busy(&self) -> bool {
        self.reading.is_some() || self.offered.is_some()
    }
}

/// What was done with a change that has been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadOutcome {
    Staged,
    Compared,
}

impl Pid1 {
    /// Reads the change from the state partition, or queues it while another reader runs.
    pub(crate) fn read_stored_change(&mut self, slots: StateTables, sealed: OwnedFd) {
        if self.processes.runs(Process::Reader) || self.changes.cluster_file.is_busy() {
            self.changes.cluster_file.stored = Some((slots, sealed));
        } else {
            self.read_change(ChangeOrigin::Disk(slots), Some(sealed));
        }
    }

    /// Starts a reader process for a sealed change, or refuses the request.
    pub(crate) fn read_change(&mut self, origin: ChangeOrigin, sealed: Option<OwnedFd>) {
        let source = match &origin {
            ChangeOrigin::Request(question) if question.step == RequestAction::CompareImage => {
                ChangeSource::Image
            }
            ChangeOrigin::Request(question) if !question.is_missed => ChangeSource::Operator,
            // The stored change may revoke the keys of the image.
            ChangeOrigin::Request(question) if self.awaits_stored_change() => {
                return self.reply_file(question.token, Err(FileRefused::Busy));
            }
            ChangeOrigin::Request(_) => ChangeSource::Peer,
            ChangeOrigin::Disk(_) => ChangeSource::Disk,
        };
        let begun = match sealed {
            _ if self.changes.cluster_file.is_busy() => Err(FileRefused::Busy),
            Some(sealed) => {
                let by = match &origin {
                    ChangeOrigin::Request(question) => question.by.to_string(),
                    ChangeOrigin::Disk(_) => String::new(),
                };
                self.ask_reader(source, by, &sealed).map_err(FileRefused::Wrong)
            }
            None => Err(FileRefused::Unread),
        };
        match begun {
            Ok(()) => self.changes.cluster_file.reading = Some(origin),
            Err(refused) => self.refuse(origin, refused),
        }
    }

    /// Starts the reader process, and sends it the image's configuration, the running one and the
    /// `sealed` change. Its answer arrives later, as a message.
    fn ask_reader(
        &mut self,
        source: ChangeSource,
        by: String,
        sealed: &OwnedFd,
    ) -> Result<(), String> {
        let image = self.changes.cluster_file.image.as_ref().map_err(Clone::clone)?;
        let running = self.changes.cluster_file.running.as_ref().map_err(Clone::clone)?;
        let setup = ToReader::Running {
            node: self.plan.node.clone(),
            active: Box::new(self.changes.cluster_file.active.clone()),
            by,
        };
        let channels = kodo_sys::seqpacket::pair().and_then(|(ours, theirs)| {
            send(&ours, &ToReader::Image, Some(image.as_fd()))?;
            send(&ours, &setup, Some(running.as_fd()))?;
            send(&ours, &ToReader::ChangeSet(source), Some(sealed.as_fd()))?;
            Ok((ours, theirs))
        });
        let started = channels.and_then(|pair| self.launch(Process::Reader, pair));
        started.map_err(|error| format!("the reader process does not start: {error}"))?;
        self.changes.cluster_file.parts = ChangeParts::default();
        Ok(())
    }

    /// Handles a message of the reader.
    pub(crate) fn handle_reader_message(&mut self, answer: FromReader, memory: Option<OwnedFd>) {
        if let FromReader::Part(part) = answer {
            let parts = &mut self.changes.cluster_file.parts;
            *match part {
                ExtraResult::Nodes => &mut parts.nodes,
                ExtraResult::Files => &mut parts.files,
            } = memory;
            return;
        }
        let Some(origin) = self.changes.cluster_file.reading.take() else {
            return;
        };
        let (read, running) = match (answer, memory) {
            (FromReader::Read(read), Some(running)) => (*read, running),
            (FromReader::Compared(hash, changes), _)
                if let ChangeOrigin::Request(question) = &origin =>
            {
                let read = FileRead { hash, changes, ..FileRead::default() };
                return self.reply_file(question.token, Ok(read));
            }
            (FromReader::Refused(why), _) => return self.refuse(origin, FileRefused::Wrong(why)),
            _ => return self.refuse(origin, FileRefused::Unread),
        };
        match origin {
            ChangeOrigin::Request(question) => self.compare_or_stage(question, read, running),
            ChangeOrigin::Disk(slots) => {
                let (config, mut staged) = self.split_change(read, running);
                staged.stored_on = self.storage.partition.device();
                if let Err((_, staged)) = self.activate_at_boot(&config, staged) {
                    // The disk came late: the nodes have formed a cluster with their images' file.
                    let by = Name::try_from("state partition").unwrap_or_default();
                    self.stage(
                        ReadRequest {
                            is_missed: true,
                            ..ReadRequest::new(OWN_TOKEN, by, RequestAction::Stage)
                        },
                        &config,
                        *staged,
                    );
                }
                self.handle_input(Input::StateFound([&slots[0], &slots[1]]));
            }
        }
    }

    /// Separates the node's configuration from the rest of a change.
    fn split_change(
        &mut self,
        read: ReadResult,
        running: OwnedFd,
    ) -> (kodo_node::Config, StagedChange) {
        let staged = StagedChange {
            active: read.active,
            duties: read.duties,
            running,
            parts: core::mem::take(&mut self.changes.cluster_file.parts),
            stored_on: None,
        };
        (read.config, staged)
    }

    /// Continues a request whose change has been read: answers a comparison, or stages the change.
    fn compare_or_stage(&mut self, mut question: ReadRequest, read: ReadResult, running: OwnedFd) {
        let hash = read.active.file;
        question.found.changes.clone_from(&read.changes);
        question.found.settings = Some(read.settings.clone());
        question.found.key_step = read.key_step;
        if question.step != RequestAction::Stage {
            let plan = core::mem::take(&mut self.changes.cluster_file.parts).files;
            let plan = plan.filter(|_| question.step == RequestAction::Announce);
            let offered = plan.map(|plan| self.send_to_files(&ToFiles::Offer, Some(&plan)));
            self.send_partition();
            return match offered {
                Some(Err(why)) => {
                    self.refuse(ChangeOrigin::Request(question), FileRefused::Wrong(why));
                }
                _ => self.answer_file(&question, hash, ReadOutcome::Compared),
            };
        }
        let (config, mut staged) = self.split_change(read, running);
        if question.is_missed {
            let text = format!("{} has a newer change than this node: {hash:016x}", question.by);
            self.log_event(&LogClass::INFO, &text);
            match self.activate_at_boot(&config, staged) {
                Ok(()) => return self.answer_file(&question, hash, ReadOutcome::Staged),
                // Other nodes count on this one already, so it must change together with them.
                Err((_, returned)) => staged = *returned,
            }
        }
        self.stage(question, &config, staged);
    }

    /// Stages a change. If it was applied earlier, also orders the switch to it.
    fn stage(&mut self, question: ReadRequest, config: &kodo_node::Config, staged: StagedChange) {
        let hash = staged.active.file;
        let token = question.token;
        let is_missed = question.is_missed;
        let operator = question.by.clone();
        // Without these trials, `kodo apply` does not order the switch.
        if !is_missed && hash != self.changes.cluster_file.active.file {
            self.try_settings(&staged.duties, hash);
        }
        self.changes.cluster_file.offered = Some((question, Some(staged)));
        // `handle_stage_verdict` answers within this call.
        self.handle_input(Input::Stage(token, config));
        let staged = self.changes.cluster_file.staged.as_ref();
        if is_missed && staged.is_some_and(|staged| staged.active.file == hash) {
            // The operator who applied the change ordered it for all nodes.
            let command = Command::Adopt(hash);
            let request = Request::Command { command, operator };
            self.handle_input(Input::Operator(OWN_TOKEN, request));
        }
    }

    /// Activates a change at once, which is possible while no other node counts on this one.
    fn activate_at_boot(
        &mut self,
        config: &kodo_node::Config,
        staged: StagedChange,
    ) -> Result<(), (kodo_node::NodeStagingError, Box<StagedChange>)> {
        if staged.active.file == self.changes.cluster_file.active.file {
            // Only the service files differ, which do not concern the node.
            self.activate_files_only(staged);
            return Ok(());
        }
        let before = self.changes.cluster_file.staged.replace(staged);
        match self.node.activate_at_boot(clock::boottime(), config) {
            Ok(()) => {
                self.perform_outputs();
                Ok(())
            }
            Err(why) => {
                let staged = core::mem::replace(&mut self.changes.cluster_file.staged, before);
                // The node may have activated the file that was staged before.
                self.perform_outputs();
                let Some(staged) = staged else {
                    unreachable!("it was put there, and nothing has changed");
                };
                Err((why, Box::new(staged)))
            }
        }
    }

    /// Handles the reader's exit. If it sent no answer, the request has failed.
    pub(crate) fn handle_reader_exit(&mut self, why: &str) {
        match self.changes.cluster_file.reading.take() {
            None => {}
            Some(disk @ ChangeOrigin::Disk(_)) => {
                let why = format!("the reader process ended: {why}");
                self.refuse(disk, FileRefused::Wrong(why));
            }
            Some(question) => {
                let text = format!("the reader of a cluster file ended without an answer: {why}");
                self.log_event(&LogClass::WARN, &text);
                self.refuse(question, FileRefused::Unread);
            }
        }
        if let Some((slots, sealed)) = self.changes.cluster_file.stored.take() {
            self.read_stored_change(slots, sealed);
        }
        self.send_partition();
    }

    /// Handles the node's verdict on a change that it was asked to stage.
    pub(crate) fn handle_stage_verdict(
        &mut self,
        token: Token,
        verdict: Result<u64, kodo_node::NodeStagingError>,
    ) {
        let Some((question, offered)) = self.changes.cluster_file.offered.take() else {
            panic!("a file that nobody offered was staged");
        };
        assert!(question.token == token, "one file at a time is offered");
        match verdict {
            Ok(hash) => {
                self.answer_file(&question, hash, ReadOutcome::Staged);
                match offered {
                    // Staging the running file removes the staged one. The service files may be
                    // new.
                    Some(staged) if hash == self.changes.cluster_file.active.file => {
                        self.changes.cluster_file.staged = None;
                        self.activate_files_only(staged);
                    }
                    offered => self.changes.cluster_file.staged = offered,
                }
            }
            // The node has logged the reason.
            Err(why) => {
                self.reply_file(question.token, Err(FileRefused::Wrong(why.to_string())));
            }
        }
    }

    /// Gives all helpers and children their new settings, after the node has activated the staged
    /// file.
    pub(crate) fn handle_adopted(&mut self, hash: u64) {
        let state = &mut self.changes.cluster_file;
        let wanted = |staged: &mut StagedChange| staged.active.file == hash;
        let offered = state.offered.as_mut();
        let offered = offered.and_then(|(_, staged)| staged.take_if(wanted));
        // The node can only stage files that are kept here.
        let Some(mut staged) = offered.or_else(|| state.staged.take_if(wanted)) else {
            panic!("a file that nobody kept was adopted: {hash:016x}");
        };
        core::mem::swap(&mut self.plan.duties, &mut staged.duties);
        self.adopt_versions(&staged.duties);
        let RuntimeSettings {
            services: _,
            restrictions: _,
            admin: _,
            settings,
            probe: _,
            fences,
            sysctls,
            vips: _,
            gateway: _,
            uploads: _,
            secrets: _,
            balancers: _,
        } = &self.plan.duties;
        self.processes
            .try_send(Process::Net, &kodo_processes::net::ToNet::Sysctls(sysctls.clone()));
        // The net helper reports again what it still cannot set.
        self.faults.remove(|fault| fault.is(Reason::Setup, "sysctls"));
        let has_new_fences = *fences != staged.duties.fences;
        let changed =
            |process: &Process| settings.get(process) != staged.duties.settings.get(process);
        for process in Process::ALL.into_iter().filter(changed).collect::<Vec<_>>() {
            match process {
                Process::Proxy => self.set_up_proxies(),
                Process::Filter => self.network.outdate_filter(),
                Process::Bgp => {}
                Process::Run if !self.processes.runs(process) => {}
                Process::Notify => self.renew_channels(),
                _ => self.restart(process),
            }
        }
        self.renew_filter();
        // A token that was removed must not go on working.
        if !self.send_admin_settings() {
            self.restart(Process::Admin);
        }
        if has_new_fences {
            self.renew_fences();
        }
        self.renew_balancers(&staged.duties.balancers);
        self.renew_gate();
        self.renew_secrets();
        self.forget_removed(&staged.duties);
        self.activate(staged);
    }

    /// Activates a change whose cluster file is active already.
    fn activate_files_only(&mut self, mut staged: StagedChange) {
        core::mem::swap(&mut self.plan.duties.services, &mut staged.duties.services);
        core::mem::swap(&mut self.plan.duties.probe, &mut staged.duties.probe);
        self.adopt_versions(&staged.duties);
        self.activate(staged);
    }

    /// Activates the rest of a change, which needs no agreement between nodes.
    fn activate(&mut self, staged: StagedChange) {
        let state = &mut self.changes.cluster_file;
        let ActiveConfiguration { file, number, files, roots, versions, .. } = staged.active;
        state.active.roots = roots;
        state.active.versions = versions;
        state.active.file = file;
        state.active.number = number;
        // New digests are reported when the files are installed.
        state.active.files.retain(|service, _| files.contains_key(service));
        state.active.applied.certificates.retain(|service, _| {
            self.plan.duties.services.iter().flatten().any(|setup| setup.name == *service)
        });
        state.running = Ok(staged.running);
        state.for_nodes = staged.parts.nodes;
        self.activate_files(staged.parts.files, files, staged.stored_on);
    }

    /// Sends the active configuration to the admin process, because other nodes fetch it over the
    /// API.
    pub(crate) fn publish_active(&self) {
        let active = FromNode::Active(self.changes.cluster_file.active.clone());
        let update = self.changes.cluster_file.for_nodes.as_ref().map(AsFd::as_fd);
        self.processes.try_send_with(Process::Admin, &active, update);
    }

    /// Answers a request with the differences that the reader has found.
    fn answer_file(&mut self, question: &ReadRequest, hash: u64, outcome: ReadOutcome) {
        self.reply_file(
            question.token,
            Ok(FileRead { hash, staged: outcome == ReadOutcome::Staged, ..question.found.clone() }),
        );
    }

    /// Logs why a change is refused, and answers the requester. The tables of the state partition
    /// no longer wait for this change.
    fn refuse(&mut self, origin: ChangeOrigin, refused: FileRefused) {
        let answer = kodo_api::Error::from(refused.clone());
        let mut lines = answer.error.lines();
        let mut why = lines.next().unwrap_or_default().to_owned();
        if why.ends_with(':') {
            // It introduces a list, whose first entry is an example.
            why = format!("{why} {}", lines.next().unwrap_or_default().trim());
        }
        match origin {
            // The sender tries again.
            ChangeOrigin::Request(question) if refused == FileRefused::Busy => {
                self.reply_file(question.token, Err(refused));
            }
            ChangeOrigin::Request(question) => {
                let text = format!("a cluster file of {} is refused: {why}", question.by);
                self.log_event(&LogClass::WARN, &text);
                self.reply_file(question.token, Err(refused));
            }
            ChangeOrigin::Disk(slots) => {
                let text = format!("the cluster file on the state partition is not used: {why}");
                self.log_event(&LogClass::WARN, &text);
                self.handle_input(Input::StateFound([&slots[0], &slots[1]]));
            }
        }
    }

    /// Sends the verdict to the admin process, unless the request was PID 1's own.
    fn reply_file(&self, token: Token, verdict: Result<FileRead, FileRefused>) {
        if !Pid1::is_own(token) {
            self.processes.try_send(Process::Admin, &FromNode::File { token, verdict });
        }
    }
}
