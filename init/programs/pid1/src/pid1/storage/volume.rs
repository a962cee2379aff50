//! PID 1's side of the volume helper. Unlike the other helpers for disks, the node depends on it:
//! without it a volume could not be unmounted.

use std::net::IpAddr;
use std::os::fd::{AsFd as _, OwnedFd};

use kodo_api::{ArchiveStep, VolumeAction, VolumeOrder};
use kodo_engine::surface::{PathState, ResetReason};
use kodo_node::fact::LogClass;
use kodo_node::io::{Input, Token, VolumeId};
use kodo_node::limits::VOLUMES;
use kodo_node::status::{Name, Status};
use kodo_processes::Process;
use kodo_processes::net::ToNet;
use kodo_processes::svc::{JobRecord, ToSvc};
use kodo_processes::volume::{
    FromVolume, RelayedArchiveStep, StoreSetup, ToVolume, VolumeGroupState, VolumeSetup,
};

use crate::pid1::Pid1;

const UNKNOWN: &str = "this node has no such volume";
const NOT_READY: &str = "this node has not set up its volumes yet";

#[derive(Debug, Default)]
pub(super) struct Volumes {
    /// The number of the newest question that the node knows, by [`VolumeId`].
    questions: [u32; VOLUMES],
    /// For each volume, whether the node with the other replica is silent: none of its heartbeats
    /// arrive, and the witness does not vote for it.
    silent: [bool; VOLUMES],
    /// The address through which the replication is routed, while it uses the LAN.
    detours: [Option<IpAddr>; VOLUMES],
    /// What the helper was last told about each volume's group.
    situations: [VolumeGroupState; VOLUMES],
    /// The helper has its setup.
    begun: bool,
}

impl Pid1 {
    /// Lets the helper set up the volumes, once all other drivers are loaded.
    pub(crate) fn find_volumes(&mut self) {
        if let Some(volumes) = &mut self.storage.volumes {
            let plan = &self.plan;
            let secrets = self.plan.duties.secrets.clone();
            let setup = ToVolume::Setup(plan.volumes.clone(), secrets, plan.heartbeat.clone());
            // If this fails, no replica can be used, and the node logs that.
            volumes.begun = self.processes.send(Process::Volume, &setup).is_ok();
        }
    }

    /// Sends a request to the volume helper. Returns false if the helper is not set up yet, or the
    /// request could not be sent.
    fn send_to_volumes(&self, request: &ToVolume) -> bool {
        self.storage.volumes.as_ref().is_some_and(|volume| volume.begun)
            && self.processes.try_send(Process::Volume, request)
    }

    /// Passes on the keys of a new cluster file.
    pub(crate) fn renew_secrets(&self) {
        self.send_to_volumes(&ToVolume::Secrets(self.plan.duties.secrets.clone()));
    }

    /// Routes each replication over the LAN while heartbeats do not pass its crossover both ways.
    /// Its addresses stay the same, so its connection may even survive. Called regularly.
    pub(crate) fn update_replication_routes(&mut self, status: &Status) {
        let Some(volumes) = &mut self.storage.volumes else { return };
        let mut log_lines = Vec::new();
        for (at, setup) in self.plan.volumes.iter().enumerate() {
            let Some(VolumeSetup { name, store: StoreSetup::Mirrored(mirror), .. }) = setup else {
                continue;
            };
            let paths = &status.nodes[mirror.node.index()].paths;
            let voted = status
                .witness
                .as_ref()
                .filter(|witness| witness.reachable)
                .and_then(|witness| witness.holder.as_ref());
            volumes.silent[at] = paths.iter().all(|path| path.state == PathState::Down)
                && voted != Some(&status.nodes[mirror.node.index()].name);
            let Some((crossover, lan)) = &mirror.fallback else { continue };
            let up = || paths.iter().filter(|path| path.state == PathState::Up);
            let (detour, way) = if up().any(|path| path.name == crossover.as_str()) {
                (None, "the crossover again")
            } else if up().any(|path| path.name.starts_with("lan")) {
                (Some(*lan), "the LAN")
            } else {
                continue;
            };
            let route = ToNet::Detour(mirror.peer.ip(), detour);
            if volumes.detours[at] != detour && self.processes.send(Process::Net, &route).is_ok() {
                volumes.detours[at] = detour;
                log_lines.push(format!("volume {name}: mirrored over {way}"));
            }
        }
        log_lines.iter().for_each(|text| self.log_event(&LogClass::INFO, text));
    }

    /// Tells the helper what has changed about the volumes' groups. Called regularly.
    pub(crate) fn send_situations(&mut self, status: &Status) {
        let Some(volumes) = self.storage.volumes.as_mut().filter(|volumes| volumes.begun) else {
            return;
        };
        let all = (0..).map(VolumeId).zip(&self.plan.volumes).zip(&mut volumes.situations);
        for ((id, setup), published) in all {
            let Some(VolumeSetup { name, .. }) = setup else { continue };
            let member = status.members.iter().find(|member| member.name == name.as_str());
            let group = member.and_then(|member| status.groups.get(usize::from(member.group)));
            let elsewhere = group
                .filter(|group| group.holder.as_ref().is_some_and(|holder| *holder != status.node));
            let situation = VolumeGroupState {
                is_held: self.node.is_held(id),
                is_elsewhere: elsewhere.is_some(),
                is_served_elsewhere: elsewhere.is_some_and(|group| !group.runs_on.is_empty()),
            };
            if situation != *published
                && self.processes.try_send(Process::Volume, &ToVolume::Situation(id, situation))
            {
                *published = situation;
            }
        }
    }

    /// Passes on an operator's command.
    pub(crate) fn relay_volume_command(
        &mut self,
        token: Token,
        operator: &str,
        order: &VolumeOrder,
    ) {
        let name = order.volume.as_str();
        let action = order.action;
        let silent = |id: VolumeId| {
            self.storage.volumes.as_ref().is_some_and(|volume| volume.silent[usize::from(id.0)])
        };
        let why = match self.volume_named(name) {
            None => UNKNOWN,
            Some(id) if action == VolumeAction::Vouch && !silent(id) => {
                "vouch is for a mirrored volume whose other node is powered off: not while its heartbeats arrive, or the witness votes for it"
            }
            Some(id) if self.send_to_volumes(&ToVolume::OperatorCommand(token, id, action)) => {
                let action = format!("{action:?}").to_lowercase();
                return self.log_event(
                    &LogClass::INFO,
                    &format!("operator {operator}: volume {name} {action}"),
                );
            }
            Some(_) => NOT_READY,
        };
        self.answer_done(token, Err(why.to_owned()));
    }

    /// Passes on a request of an export or import. Its memory is not read here.
    pub(crate) fn relay_archive_step(
        &mut self,
        token: Token,
        operator: Name,
        step: ArchiveStep,
        memory: Option<&OwnedFd>,
    ) {
        let sent = self.volume_named(&step.volume).ok_or(UNKNOWN).and_then(|id| {
            let relayed = RelayedArchiveStep { token, operator, step, held: self.node.is_held(id) };
            self.storage.volumes.as_ref().filter(|volume| volume.begun).ok_or(NOT_READY)?;
            let request = ToVolume::Archive(id, relayed);
            self.processes
                .send_with(Process::Volume, &request, memory.map(OwnedFd::as_fd))
                .or(Err(NOT_READY))
        });
        if let Err(why) = sent {
            self.answer_done(token, Err(why.to_owned()));
        }
    }

    /// Passes the record of a job on to its volume.
    pub(crate) fn store_job(&self, volume: &str, title: String, record: JobRecord) {
        if let Some(id) = self.volume_named(volume) {
            self.send_to_volumes(&ToVolume::Job(id, title, record));
        }
    }

    fn volume_named(&self, name: &str) -> Option<VolumeId> {
        let mut all = (0..).map(VolumeId).zip(&self.plan.volumes);
        all.find_map(|(id, setup)| (setup.as_ref()?.name == name).then_some(id))
    }

    /// Passes on the node's answer to the newest question that it knows.
    pub(crate) fn go_alone(&self, id: VolumeId) {
        if let Some(volumes) = &self.storage.volumes
            && let Some(question) = volumes.questions.get(usize::from(id.0))
        {
            // If the helper takes no requests, the replica here stays as it is, which is safe.
            let _ = self.processes.send(Process::Volume, &ToVolume::GoAlone(id, *question));
        }
    }

    pub(crate) fn handle_volume_message(&mut self) {
        let Some((message, attached)) = self.receive_from(Process::Volume) else {
            return;
        };
        match message {
            FromVolume::Copy(id, status, question) => {
                let questions = self.storage.volumes.as_mut().map(|volumes| &mut volumes.questions);
                let known = questions.and_then(|all| all.get_mut(usize::from(id.0)));
                if let Some(known) = known {
                    *known = question;
                    self.handle_input(Input::Copy(id, status));
                }
            }
            FromVolume::Facts(id, facts) => self.handle_input(Input::Volume(id, facts)),
            FromVolume::Hold(id, wanted) => self.handle_input(Input::Hold(id, wanted)),
            FromVolume::Done(token, result) => self.handle_input(Input::Done(token, result)),
            FromVolume::CommandDone(token, result) => self.answer_done(token, result),
            FromVolume::Line(line) => {
                attached.into_iter().for_each(|descriptor| self.attach_line(line, descriptor));
            }
            FromVolume::Fault(reason, name, cause) => {
                self.set_fault(reason, &name, cause.as_deref());
            }
            FromVolume::Jobs(id) => {
                if let Some(Some(setup)) = self.plan.volumes.get(usize::from(id.0)) {
                    // If this fails, jobs with a `max_age` count as new.
                    let request = ToSvc::Jobs(setup.name.clone());
                    let records = attached.as_ref();
                    self.processes.try_send_with(
                        Process::Svc,
                        &request,
                        records.map(OwnedFd::as_fd),
                    );
                }
            }
            FromVolume::RequestLost => self.reset(ResetReason::RequestLost),
            FromVolume::Log(class, text) => self.log_event(&class, &text),
        }
    }
}
