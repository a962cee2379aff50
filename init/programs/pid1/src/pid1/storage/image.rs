//! PID 1's part of a rolling upgrade: passes the operator's steps on, reports their progress, and
//! carries out the verdicts of the [`trial`].

mod trial;

use std::os::fd::OwnedFd;

use kodo_api::{GroupState, ImageDefect, NETWORK, Reason, Rollback, Slots, Trial};
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{HaltAction, Input, Request, Token};
use kodo_node::status::Status;
use kodo_processes::Process;
use kodo_processes::admin::{FromNode, ImageStep};
use kodo_processes::slots::{FromSlots, RolledBackImage, State, ToSlots};
use kodo_settings::image::Uploads;
use kodo_sys::{AsFd, clock};

use crate::pid1::storage::image::trial::{HealthSample, ImageJudge, Verdict};
use crate::pid1::{OWN_TOKEN, Pid1};

/// The running image.
pub(super) struct RunningImage {
    /// Present if this node booted from a `kodo.img`.
    pub(super) disk: Option<BootDiskState>,
    /// The image's name, if this node booted from the network.
    served: Option<String>,
    /// What the admin process was last sent.
    published: Option<Slots>,
}

impl RunningImage {
    pub(super) fn new(booted: Option<String>, served: Option<String>) -> RunningImage {
        RunningImage { disk: booted.map(BootDiskState::new), served, published: None }
    }
}

/// The disk that this node booted from.
#[derive(Debug)]
pub(super) struct BootDiskState {
    /// The name of the running image.
    image: String,
    state: State,
    /// Present during the trial and the probation of the running image.
    judge: Option<ImageJudge>,
    /// The verdict on the image, until the helper has carried it out.
    verdict: Option<ToSlots>,
    /// The last distinct lines that services printed.
    pub(super) output: Vec<String>,
}

impl BootDiskState {
    fn new(image: String) -> BootDiskState {
        BootDiskState {
            image,
            state: State::default(),
            judge: None,
            verdict: None,
            output: Vec::new(),
        }
    }
}

impl Pid1 {
    /// Lets the helper look for its disk, once all other drivers are loaded.
    pub(crate) fn find_slots(&mut self) {
        if let Some(disk) = &self.storage.image.disk {
            // If this fails, updates are impossible, and an operator who sends one gets that
            // answer.
            let _ = self.processes.send(Process::Slots, &ToSlots::Find(disk.image.clone()));
            if let Some(verdict) = &disk.verdict {
                self.processes.try_send(Process::Slots, verdict);
            }
        }
    }

    pub(crate) fn handle_slots_message(&mut self) {
        match self.receive_from(Process::Slots) {
            Some((FromSlots::State(state), _)) => self.handle_slots_state(state),
            Some((FromSlots::Done(token, result), _)) => self.answer_done(token, result),
            Some((FromSlots::RolledBack, _)) => {
                let operator = heapless::String::try_from("rollback").unwrap_or_default();
                let halt = HaltAction::Reboot;
                self.handle_input(Input::Operator(OWN_TOKEN, Request::Halt { halt, operator }));
            }
            Some((FromSlots::Trouble(text), _)) => {
                self.log_event(&LogClass::alert(EventKind::DiskError, ""), &text);
            }
            Some((FromSlots::Fault(cause), _)) => {
                self.set_fault(Reason::BootDisk, "", cause.as_deref());
            }
            None => {}
        }
    }

    /// Takes the helper's new state of the slots, starts or ends the trial, and logs the change.
    fn handle_slots_state(&mut self, state: State) {
        let Some(disk) = &mut self.storage.image.disk else {
            return;
        };
        let before = core::mem::replace(&mut disk.state, state.clone());
        disk.verdict.take_if(|verdict| {
            matches!(verdict, ToSlots::Confirm) && state.trial != Trial::Running
        });
        let found = before.slot.is_empty();
        let image = &disk.image;
        let line = match (state.trial, state.failed) {
            (Trial::Running, _) if found => {
                disk.judge = Some(ImageJudge::new(clock::boottime() + self.plan.settled));
                Some((LogClass::INFO, format!("image {image} is on trial")))
            }
            (Trial::None, _) if before.trial == Trial::Running => {
                Some((LogClass::INFO, format!("image {image} is confirmed")))
            }
            (_, Some(failed)) if found => {
                let RolledBackImage { image, reason, .. } = failed;
                Some((
                    Reason::Rollback.raised(),
                    format!("rolled back from image {image}: {reason}"),
                ))
            }
            (Trial::Next, _) => {
                // The image to roll back to was overwritten.
                disk.judge = None;
                disk.verdict = None;
                None
            }
            _ => None,
        };
        self.publish_slots();
        if let Some((class, text)) = line {
            self.log_event(&class, &text);
        }
    }

    /// The image and its progress, if this node booted from an image that can be updated.
    pub(crate) fn image_status(&self) -> Option<Slots> {
        let served = State { slot: NETWORK.to_owned(), ..State::default() };
        let (image, state) = match &self.storage.image.disk {
            Some(disk) => (disk.image.clone(), disk.state.clone()),
            None => (self.storage.image.served.clone()?, served),
        };
        let node = self.plan.node.clone();
        let rollback = state.failed.map(|RolledBackImage { image, reason, output }| Rollback {
            node,
            image,
            reason,
            output,
        });
        Some(Slots {
            image,
            slot: state.slot,
            uefi: Some(std::path::Path::new(kodo_sys::efi::DIRECTORY).exists()),
            retained: std::fs::metadata(kodo_processes::spawn::BOOTED).map_or(0, |file| file.len()),
            trial: state.trial,
            guarded: true,
            upload_id: Some(self.upload_id()),
            old_fallback: state.old_fallback,
            next: state.next,
            leaving: self.node.is_departing(),
            cancelled: self.node.cancelled_reboot().map(|why| self.node.explain(why).to_string()),
            awaits_peers: self.node.awaits_peers(),
            rollbacks: rollback.into_iter().collect(),
        })
    }

    /// The ID for which image uploads must be sealed. It differs at each boot.
    fn upload_id(&self) -> String {
        kodo_api::hash(self.node.boot())
    }

    /// Sends the state of the image to the admin process.
    pub(crate) fn publish_slots(&mut self) {
        let slots = self.image_status();
        let send = |slots: &Slots| {
            self.processes.try_send(Process::Admin, &FromNode::Slots(slots.clone()))
        };
        self.storage.image.published = slots.filter(send);
    }

    /// Carries out a step of an update, at an operator's command.
    pub(crate) fn handle_image_step(
        &mut self,
        token: Token,
        step: ImageStep,
        memory: Option<&OwnedFd>,
    ) {
        let message = match step {
            ImageStep::Part(at) => {
                let accepted = Uploads { id: self.upload_id(), ..self.plan.duties.uploads.clone() };
                ToSlots::Write { token, at, accepted }
            }
            ImageStep::Start => ToSlots::Try(token),
            ImageStep::Clear => ToSlots::Clear(token),
            ImageStep::Reboot { operator, check } => return self.reboot(token, &operator, check),
        };
        let refused = match &self.storage.image.disk {
            None => {
                "this node did not boot from a kodo.img: write one to its disk first, with \
                 `kodo disk install`"
            }
            Some(_) => {
                match self.processes.send_with(Process::Slots, &message, memory.map(AsFd::as_fd)) {
                    Ok(()) => return,
                    Err(_) => "the disk does not respond: see the node's log",
                }
            }
        };
        self.answer_done(token, Err(refused.to_owned()));
    }

    /// Starts a guarded reboot, or with `check` only reports what would prevent one.
    fn reboot(&mut self, token: Token, operator: &str, check: bool) {
        let begun = if check {
            self.node.reboot_blocker().map_or(Ok(()), Err)
        } else {
            self.node.reboot_guarded(clock::boottime(), operator)
        };
        self.publish_slots();
        self.answer_done(token, begun.map_err(|why| self.node.explain(why).to_string()));
        self.perform_outputs();
    }

    /// Answers an operator's command that a helper carried out.
    pub(crate) fn answer_done(&self, token: Token, result: Result<(), String>) {
        self.processes.try_send(Process::Admin, &FromNode::Done { token, result });
    }

    /// Reports the progress of an update, and judges an image on trial. Called every second.
    pub(crate) fn judge_image(&mut self, status: &Status) {
        let image = self.image_status();
        let loads_files = self.is_loading_files();
        if image != self.storage.image.published {
            self.publish_slots();
        }
        let Some(disk) = &mut self.storage.image.disk else {
            return;
        };
        let Some(judge) = disk.judge.as_mut().filter(|_| !self.node.is_departing()) else {
            return;
        };
        let status = kodo_api::Status { image, ..status.into() };
        let started = status.groups.iter().filter(|group| group.state == GroupState::Started);
        let sample = HealthSample {
            defect: ImageDefect::of(&status)
                .or(self.machine.lacks_named_watchdog().then_some(ImageDefect::NoWatchdog)),
            started: started.map(|group| group.name.clone()).collect(),
            catching_up: loads_files || status.volumes.iter().any(|volume| volume.resync.is_some()),
            indispensable: self.node.is_indispensable(),
        };
        // If the helper takes no requests, the image stays on trial, and the status shows that.
        match judge.observe(clock::boottime(), sample) {
            None => {}
            Some(Verdict::Confirm) => {
                // The old image counts votes without the new node, so there is no later rollback.
                disk.judge.take_if(|_| self.node.is_resizing());
                let _ = self.processes.send(Process::Slots, disk.verdict.insert(ToSlots::Confirm));
            }
            Some(Verdict::Keep) => disk.judge = None,
            Some(Verdict::RollBack(defect)) => {
                let reason = defect.to_string();
                let output = if matches!(defect, ImageDefect::Failed(_)) {
                    disk.output.join(" | ")
                } else {
                    String::new()
                };
                let text = format!("rolling back to the previous image: {defect}");
                disk.judge = None;
                let verdict = disk.verdict.insert(ToSlots::RollBack { reason, output });
                let _ = self.processes.send(Process::Slots, verdict);
                self.log_event(&Reason::Rollback.raised(), &text);
            }
        }
    }
}
