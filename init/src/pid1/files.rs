//! PID 1's side of the files helper, and the certificates that health checks have seen.
//!
//! Starts the helper when it is first needed, and relays to it. Owns the order of files and
//! processes: a service starts after the files of an update are installed, and a reload signal that
//! a starting service may have missed is repeated.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::{Applied, Install};
use kodo_node::io::{Action, Input, ServiceId, Token};
use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::{AsFd, clock};

use super::helper::{self, Heard};
use super::key::Key;
use super::{Level, Pid1};
use crate::helpers::files::messages::{FromFiles, Report, ToFiles};
use crate::helpers::svc::messages::ToSvc;

/// The longest that starts wait for files: half of the default `start_timeout`.
const HOLD: Duration = Duration::from_secs(5);
const DEAD: &str = "the files helper died; reboot this node";

#[derive(Debug, Default)]
pub(super) struct Files {
    helper: Link,
    /// Counts the updates that became active.
    serial: u64,
    /// Whether the helper needs the results of health checks.
    watching: bool,
    /// Starts that wait for files, and the time until which they may.
    held: Vec<(Token, Action)>,
    hold_until: Duration,
    /// By `ServiceId`.
    services: BTreeMap<u8, Observed>,
}

#[derive(Debug, Default)]
enum Link {
    #[default]
    Unstarted,
    Running(Channel),
    Dead,
}

#[derive(Debug, Default)]
struct Observed {
    /// The health check under way.
    probe: Option<Token>,
    /// The days left of a certificate, from that check.
    days: Option<i64>,
    /// It was started, and has not passed a health check since.
    starting: bool,
    /// Its files changed while it was starting.
    stale: bool,
}

impl Files {
    fn service(&mut self, id: ServiceId) -> &mut Observed {
        self.services.entry(id.0).or_default()
    }

    pub(super) fn has_helper(&self) -> bool {
        matches!(self.helper, Link::Running(_))
    }

    /// A health check of this service begins.
    pub(super) fn probing(&mut self, token: Token, id: ServiceId) {
        let service = self.service(id);
        (service.probe, service.days) = (Some(token), None);
    }

    /// The health check under way has seen a certificate with few days left.
    pub(super) fn certificate_expires(&mut self, id: ServiceId, days: i64) {
        self.service(id).days = Some(days);
    }
}

impl Pid1 {
    /// Sends a request to the helper, which is started if necessary.
    pub(super) fn tell_files(
        &mut self,
        request: &ToFiles,
        memory: Option<&OwnedFd>,
    ) -> Result<(), String> {
        if matches!(self.reload.files.helper, Link::Unstarted) {
            let start = || -> kodo_sys::Result<Channel> {
                let (ours, theirs) = seqpacket::pair()?;
                self.listen(&ours, Key::Files)?;
                self.svc.send_with(&ToSvc::Files, Some(theirs.as_fd()))?;
                Ok(ours)
            };
            let channel =
                start().map_err(|error| format!("the files helper does not start: {error}"))?;
            self.reload.files.helper = Link::Running(channel);
        }
        let Link::Running(channel) = &self.reload.files.helper else {
            return Err(DEAD.to_owned());
        };
        let sent = helper::send_with(channel, request, memory.map(AsFd::as_fd));
        sent.map_err(|error| format!("the files helper does not accept requests: {error}"))
    }

    /// Hands the plan of an update that has become active to the helper, if there is a plan.
    pub(super) fn activate_files(&mut self, plan: Option<&OwnedFd>, stored_on: Option<String>) {
        self.reload.files.serial += 1;
        let request = ToFiles::Activate { serial: self.reload.files.serial, stored_on };
        let (install, install_error) = match plan.map(|plan| self.tell_files(&request, Some(plan)))
        {
            None => (Install::Done, String::new()),
            Some(Ok(())) => (Install::Working, String::new()),
            Some(Err(why)) => (Install::Failed, why),
        };
        self.reload.files.hold_until = clock::boottime() + HOLD;
        self.set_applied(Applied { install, install_error, ..Applied::default() });
        self.tell_partition();
    }

    /// Relays a sealed message about files from the admin process.
    pub(super) fn transfer(&mut self, token: Token, memory: Option<&OwnedFd>) {
        let sent = match self.reload.files.helper {
            Link::Unstarted => Err("this node does not know the update".to_owned()),
            _ => self.tell_files(&ToFiles::Transfer(token), memory),
        };
        if sent.is_err() {
            self.answer_done(token, sent);
        }
    }

    pub(super) fn files_event(&mut self) {
        let Link::Running(channel) = &self.reload.files.helper else {
            return;
        };
        match helper::receive(channel, &mut self.buffer[..]) {
            Heard::Message(FromFiles::Done(token, result), _) => self.answer_done(token, result),
            Heard::Message(FromFiles::Reload(id), _) => {
                let service = self.reload.files.service(id);
                service.stale = service.starting;
                // If the svc helper takes no requests, its own overdue answers are reported.
                let _ = self.svc.send(&ToSvc::Reload(id));
            }
            Heard::Message(FromFiles::Report(report), _) => self.files_reported(report),
            Heard::Message(FromFiles::Log(text, warning), _) => {
                self.note(if warning { Level::Warn } else { Level::Info }, &text);
            }
            Heard::Nothing => {}
            Heard::Gone | Heard::Nonsense => {
                (self.reload.files.helper, self.reload.files.watching) = (Link::Dead, false);
                self.note(Level::Alert, DEAD);
                let (install, install_error) = (Install::Failed, DEAD.to_owned());
                self.set_applied(Applied { install, install_error, ..Applied::default() });
            }
        }
    }

    fn files_reported(&mut self, report: Report) {
        self.reload.files.watching = report.watching;
        if report.serial == self.reload.files.serial {
            let files = &mut self.reload.active.files;
            let changed = report.digests.iter().any(|(name, new)| files.get(name) != Some(new));
            files.extend(report.digests);
            if changed {
                // They may be the repair for a group that is banned here.
                self.node.files_replaced(clock::boottime());
                self.drain();
            }
            self.set_applied(report.applied);
        }
    }

    fn set_applied(&mut self, new: Applied) {
        let applied = &mut self.reload.active.applied;
        *applied = Applied { certificates: core::mem::take(&mut applied.certificates), ..new };
        self.release_starts();
        self.tell_active();
    }

    fn awaits_files(&self) -> bool {
        self.reload.active.applied.install == Install::Working
            && clock::boottime() < self.reload.files.hold_until
    }

    /// Whether this action on a service has to wait for files. It is sent later then.
    pub(super) fn hold_for_files(&mut self, token: Token, action: &Action) -> bool {
        if let Action::Spawn(id, _) = *action {
            self.reload.files.service(id).starting = true;
            if self.awaits_files() {
                self.reload.files.held.push((token, action.clone()));
                return true;
            }
        }
        // Actions must not overtake each other.
        self.send_held();
        false
    }

    /// Sends the starts that need not wait any longer.
    pub(super) fn release_starts(&mut self) {
        if !self.awaits_files() {
            self.send_held();
        }
    }

    fn send_held(&mut self) {
        for (token, action) in core::mem::take(&mut self.reload.files.held) {
            // If the svc helper takes no requests, the start fails by its deadline.
            let _ = self.svc.send(&ToSvc::Act(token, action));
        }
    }

    /// Takes note of the health checks and exits among the node's inputs.
    pub(super) fn observe(&mut self, input: &Input<'_>) {
        let files = &mut self.reload.files;
        let (id, health) = match input {
            Input::Exited(id, exit) => {
                files.service(*id).days = None;
                (*id, Err(format!("it {exit}")))
            }
            Input::Probed(token, result) => {
                let mut services = files.services.iter();
                let Some((id, _)) = services.find(|(_, it)| it.probe == Some(*token)) else {
                    return;
                };
                let health =
                    result.map(drop).map_err(|why| format!("its health check failed: {why}"));
                (ServiceId(*id), health)
            }
            _ => return,
        };
        let service = files.service(id);
        let days = service.days;
        if health.is_ok() {
            service.starting = false;
            if core::mem::take(&mut service.stale) {
                let _ = self.svc.send(&ToSvc::Reload(id));
            }
        }
        // A failed check may not have seen the certificate.
        if health.is_ok() || days.is_some() || matches!(input, Input::Exited(..)) {
            self.certificate_seen(id, days);
        }
        if self.reload.files.watching {
            // Without results, the trial fails by its deadline.
            let _ = self.tell_files(&ToFiles::Health(id, health), None);
        }
    }

    /// Keeps the status up to date, and logs an expiring certificate once a day.
    fn certificate_seen(&mut self, id: ServiceId, days: Option<i64>) {
        let Some(name) = self.plan.duties.service(id).map(|setup| &setup.name) else {
            return;
        };
        let known = &mut self.reload.active.applied.certificates;
        if known.get(name) == days.as_ref() {
            return;
        }
        known.remove(name);
        if let Some(days) = days {
            known.insert(name.clone(), days);
            let text = format!("service {name}: its certificate {}", kodo_api::expiry(days));
            self.note(Level::Warn, &text);
        }
        self.tell_active();
    }
}
