//! PID 1's side of the slots helper. Decides whether a node is healthy with an image on trial.

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_admin::relay::FromNode;
use kodo_api::{NETWORK, Slots, Trial};
use kodo_engine::surface::Level;
use kodo_node::io::{Halt, Input, Request, Token};
use kodo_node::status::{Bar, GroupState, NodeRole, Status};
use kodo_sys::{AsFd, clock};

use super::{Helper, OWN_TOKEN, Pid1};
use crate::child::messages::Child;
use crate::helpers::slots::messages::{FromSlots, ToSlots};

/// A node counts as healthy after this time without a failure.
const WELL: Duration = Duration::from_secs(20);
/// Time to become healthy, after the time that a node waits for the others when it starts.
const PATIENCE: Duration = Duration::from_secs(120);

/// State of the disk from which this node was started.
#[derive(Debug)]
pub(super) struct Disk {
    pub(super) helper: Helper,
    slots: Slots,
    /// Time since which nothing has failed.
    well: Option<Duration>,
    /// Whether the helper knows the result of the trial.
    judged: bool,
}

impl Disk {
    pub(super) fn new((helper, image): (Helper, String)) -> Disk {
        Disk {
            helper,
            slots: Slots { image, slot: String::new(), trial: Trial::None },
            well: None,
            judged: false,
        }
    }
}

impl Pid1 {
    /// Lets the helper look for its disk, once all other drivers are loaded.
    pub(super) fn find_slots(&mut self) {
        if let Some(disk) = &self.slots {
            // If this fails, updates are impossible, and an operator who sends one gets that
            // answer.
            let _ = disk.helper.send(&ToSlots::Find(disk.slots.image.clone()));
        }
    }

    pub(super) fn slots_event(&mut self) {
        let Some(disk) = &mut self.slots else {
            return;
        };
        let heard = disk.helper.receive(&mut self.buffer[..]);
        match self.message("slots", heard) {
            Some((FromSlots::Slots(slots), _)) => self.slots_changed(slots),
            Some((FromSlots::Done(token, result), _)) => self.answer_done(token, result),
            Some((FromSlots::Trouble(text), _)) => self.note(Level::Alert, &text),
            None => {}
        }
    }

    fn slots_changed(&mut self, slots: Slots) {
        let trial = slots.trial;
        if let Some(disk) = &mut self.slots {
            disk.slots = slots;
        }
        self.tell_slots();
        let (level, text) = match trial {
            Trial::Returned => {
                (Level::Alert, "the new image did not become well: this is the one before it")
            }
            Trial::Running => (Level::Info, "this image is on trial"),
            Trial::Proved => (Level::Info, "this image was well: it is kept if its next start is"),
            Trial::None | Trial::Next => return,
        };
        self.note(level, text);
    }

    /// The helper has died. Only updates of the image depend on it.
    pub(super) fn slots_lost(&mut self) {
        if let Some(disk) = self.slots.take() {
            // The kernel also does this when the descriptor is closed.
            let _ = self.poller.remove(&disk.helper);
            let text = "the slots helper died: this node takes no new image until it boots again";
            self.note(Level::Alert, text);
        }
    }

    /// Sends the state of the slots to the admin child.
    pub(super) fn tell_slots(&self) {
        let served = |image: &String| Slots {
            image: image.clone(),
            slot: NETWORK.to_owned(),
            trial: Trial::None,
        };
        let disk = self.slots.as_ref().map(|disk| disk.slots.clone());
        if let Some(slots) = disk.or_else(|| self.served.as_ref().map(served)) {
            self.children.send(Child::Admin, &FromNode::Slots(slots));
        }
    }

    /// Passes on a part of a new image from an operator, or the end of the image.
    pub(super) fn image(&mut self, token: Token, at: Option<u64>, memory: Option<&OwnedFd>) {
        let signers = self.plan.duties.signers.clone();
        let message = match at {
            Some(at) => ToSlots::Write { token, at, signers },
            None => ToSlots::Try(token),
        };
        let refused = match &self.slots {
            None => "this node was not started from a kodo.img: write one to its disk first",
            Some(disk) => match disk.helper.send_with(&message, memory.map(AsFd::as_fd)) {
                Ok(()) => return,
                Err(_) => "the disk hangs: see the node's log",
            },
        };
        self.answer_done(token, Err(refused.to_owned()));
    }

    /// Answers an operator's order that a helper carried out.
    pub(super) fn answer_done(&self, token: Token, result: Result<(), String>) {
        self.children.send(Child::Admin, &FromNode::Done { token, result });
    }

    /// Checks whether a node with an image on trial is healthy. Called regularly.
    pub(super) fn judge_image(&mut self, status: &Status) {
        let now = clock::boottime();
        let begun = now.saturating_sub(self.start);
        let Some(disk) = &mut self.slots else {
            return;
        };
        if disk.judged || disk.slots.trial != Trial::Running {
            return;
        }
        disk.well = is_well(status).then(|| disk.well.unwrap_or(now));
        if disk.well.is_some_and(|since| now >= since + WELL) {
            disk.judged = disk.helper.send(&ToSlots::Well).is_ok();
        } else if disk.well.is_none() && begun >= self.plan.settled + PATIENCE {
            disk.judged = disk.helper.send(&ToSlots::GiveUp).is_ok();
            let text =
                "this node does not become well with its new image: it starts the one before it";
            self.note(Level::Alert, text);
            let operator = heapless::String::new();
            let halt = Halt::Reboot;
            self.give(Input::Operator(OWN_TOKEN, Request::Halt { halt, operator }));
        }
    }
}

/// Whether this node takes part in the cluster and no group has failed on it.
fn is_well(status: &Status) -> bool {
    let works = |group: &kodo_node::status::GroupStatus| {
        let rests = matches!(group.state, GroupState::Stopped | GroupState::Started);
        rests && !matches!(group.bar, Some(Bar::Failed(_)))
    };
    matches!(status.role, NodeRole::Standby | NodeRole::Active) && status.groups.iter().all(works)
}
