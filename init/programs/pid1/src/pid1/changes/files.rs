//! PID 1's side of the files helper, and the services' certificates that near their end.
//!
//! Starts the helper when it is first needed, and relays to it. Owns the order of files and
//! processes: while the files of a change are being loaded, a node that boots does not join the
//! cluster, and no service with files or a new version starts. That wait ends if loading makes no
//! progress. It also drives each service's [`Reloader`].

mod reloader;

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::{Applied, Install, Reason, Storage};
use kodo_node::fact::LogClass;
use kodo_node::io::{Action, Input, ServiceId, Token};
use kodo_node::trial::{HealthCaveat, TrialInput};
use kodo_processes::Process;
use kodo_processes::files::{DISK_TIMEOUT, FromFiles, Report, ToFiles};
use kodo_processes::probe::UnservedRoutes;
use kodo_processes::svc::{ReloadReadiness, ToSvc};
use kodo_settings::image::Digests;
use kodo_sys::{AsFd, clock, seqpacket};

use crate::pid1::Pid1;
use crate::pid1::changes::files::reloader::Reloader;

/// Time without progress after which the helper is not waited for. It reports a hanging disk first.
const HELPER_TIMEOUT: Duration = DISK_TIMEOUT.saturating_add(Duration::from_secs(5));
/// The same for files that must come from another node. Possibly no node has them.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of the services' files in the active change.
#[derive(Debug, Default)]
pub(crate) struct ServiceFilesState {
    /// Counts the changes that became active.
    serial: u64,
    /// The plan of the active change, for a restarted helper, and the device that it was read from.
    plan: Option<(OwnedFd, Option<String>)>,
    /// The services that have files in the active change.
    wanted: Digests,
    /// Set while files are being loaded: the time at which the wait ends without further progress.
    wait_until: Option<Duration>,
    /// Starts that wait for files.
    held: Vec<(ServiceId, ToSvc)>,
    /// By `ServiceId`.
    services: BTreeMap<u8, ServiceObservation>,
}

/// What the health checks have found about one service, and its reload state.
#[derive(Debug, Default)]
struct ServiceObservation {
    /// The health check under way.
    probe: Option<Token>,
    /// The days left of a certificate, from that check.
    days: Option<i64>,
    /// The same for the certificates among its files.
    days_of_files: Option<i64>,
    /// The routes of a proxy, from that check during a trial.
    routes: UnservedRoutes,
    reloader: Reloader,
}

impl ServiceFilesState {
    fn service(&mut self, id: ServiceId) -> &mut ServiceObservation {
        self.services.entry(id.0).or_default()
    }

    /// Records that a health check of this service begins.
    pub(crate) fn record_check_start(&mut self, token: Token, id: ServiceId) {
        let service = self.service(id);
        service.probe = Some(token);
        service.days = None;
        service.routes = UnservedRoutes::default();
        service.reloader.handle_check_start(clock::boottime());
    }

    /// A route of a proxy that had no server at its last health check.
    pub(super) fn unserved_route(&self, id: ServiceId) -> &str {
        self.services.get(&id.0).map_or("", |service| &service.routes.example)
    }

    /// Has a service read its files again.
    pub(crate) fn request_reload(&mut self, id: ServiceId) {
        self.service(id).reloader.handle_request(clock::boottime());
    }

    /// When [`Pid1::drive_reloads`] is due.
    pub(crate) fn deadline(&self) -> Duration {
        self.services
            .values()
            .map(|service| service.reloader.deadline())
            .fold(Duration::MAX, Duration::min)
    }

    /// Records the routes of a proxy, as its current health check has found them.
    pub(crate) fn record_routes(&mut self, id: ServiceId, routes: UnservedRoutes) {
        self.service(id).routes = routes;
    }

    /// Records that the current health check has seen a certificate with few days left.
    pub(crate) fn record_certificate_expiry(&mut self, id: ServiceId, days: i64) {
        self.service(id).days = Some(days);
    }

    /// Records the days until the certificates in a service's files expire, as the svc helper has
    /// read them. The status shows this after the next health check.
    pub(crate) fn record_file_expiry(&mut self, id: ServiceId, days: Option<i64>) {
        self.service(id).days_of_files = days;
    }
}

impl Pid1 {
    /// Sends a request to the helper, which is started if necessary.
    pub(crate) fn send_to_files(
        &mut self,
        request: &ToFiles,
        memory: Option<&OwnedFd>,
    ) -> Result<(), String> {
        if !self.processes.runs(Process::Files) {
            let started = seqpacket::pair().and_then(|pair| self.launch(Process::Files, pair));
            started.map_err(|error| format!("the files helper does not start: {error}"))?;
        }
        let sent = self.processes.send_with(Process::Files, request, memory.map(AsFd::as_fd));
        sent.map_err(|error| format!("the files helper does not accept requests: {error}"))
    }

    /// Hands the plan of a change that has become active to the helper, if there is a plan.
    pub(super) fn activate_files(
        &mut self,
        plan: Option<OwnedFd>,
        wanted: Digests,
        stored_on: Option<String>,
    ) {
        self.changes.files.wanted = wanted;
        self.changes.files.plan = None;
        self.changes.files.serial += 1;
        let request =
            ToFiles::Activate { serial: self.changes.files.serial, stored_on: stored_on.clone() };
        let sent = plan.as_ref().map(|plan| self.send_to_files(&request, Some(plan)));
        self.changes.files.plan = plan.map(|plan| (plan, stored_on));
        let (install, install_error) = match sent {
            None => (Install::Done, String::new()),
            Some(Ok(())) => (Install::Working, String::new()),
            Some(Err(why)) => (Install::Failed, why),
        };
        self.set_applied(Applied { install, install_error, ..Applied::default() }, true);
        self.send_partition();
    }

    /// Relays a sealed message about files from the admin process.
    pub(crate) fn relay_transfer(&mut self, token: Token, memory: Option<&OwnedFd>) {
        let sent = match self.processes.state(Process::Files).phase {
            crate::pid1::processes::Phase::Down => {
                Err("this node does not know the change".to_owned())
            }
            _ => self.send_to_files(&ToFiles::Transfer(token), memory),
        };
        if sent.is_err() {
            self.answer_done(token, sent);
        }
    }

    pub(crate) fn handle_files_message(&mut self) {
        let Some((message, memory)) = self.receive_from(Process::Files) else { return };
        let files = &mut self.changes.files;
        match message {
            FromFiles::Done(token, result) => self.answer_done(token, result),
            FromFiles::Reload(id) => files.request_reload(id),
            FromFiles::Try => self.try_service(memory),
            FromFiles::Reminder => self.notify_trial(TrialInput::Reminder),
            FromFiles::Cancel => self.notify_trial(TrialInput::Cancel),
            FromFiles::Applied(token, result) => self.handle_installed(token, result),
            FromFiles::Report(report) => self.handle_files_report(report),
            FromFiles::Log(class, text) => self.log_event(&class, &text),
        }
    }

    /// Sends the active change to a restarted files helper, which has undone any trial by then.
    pub(crate) fn resume_files(&mut self) {
        let Some((plan, read_from)) = &self.changes.files.plan else { return };
        let is_stored = self.changes.cluster_file.active.applied.storage == Storage::Stored;
        let device = self.storage.partition.device();
        let stored_on = device.filter(|_| is_stored || read_from.is_some());
        let request = ToFiles::Activate { serial: self.changes.files.serial, stored_on };
        self.processes.try_send_with(Process::Files, &request, Some(plan.as_fd()));
        self.send_partition();
    }

    /// Takes over the helper's report on the installation, unless it is about an earlier change.
    fn handle_files_report(&mut self, report: Report) {
        if report.serial == self.changes.files.serial {
            let files = &mut self.changes.cluster_file.active.files;
            let changed = report.digests.iter().any(|(name, new)| files.get(name) != Some(new));
            files.extend(report.digests);
            if changed {
                // They may be the repair for a group that is banned here.
                self.node.handle_files_replaced(clock::boottime());
                self.perform_outputs();
            }
            let old = &self.changes.cluster_file.active.applied;
            let new = &report.applied;
            let advanced = (old.install, old.progress) != (new.install, new.progress);
            self.set_applied(report.applied, advanced);
        }
    }

    /// Stores and publishes the state of the installation. `advanced` means that it has begun,
    /// ended or made progress.
    fn set_applied(&mut self, new: Applied, advanced: bool) {
        let timeout = match new.install {
            Install::Working => Some(HELPER_TIMEOUT),
            Install::Missing => Some(PEER_TIMEOUT),
            Install::Done | Install::Failed => None,
        };
        let deploying = self.is_deploying();
        let applied = &mut self.changes.cluster_file.active.applied;
        *applied =
            Applied { deploying, certificates: core::mem::take(&mut applied.certificates), ..new };
        if advanced {
            self.wait_for_files(timeout.map(|timeout| clock::boottime() + timeout));
        }
        self.publish_active();
    }

    /// Begins, extends or ends the wait for files.
    fn wait_for_files(&mut self, until: Option<Duration>) {
        let before = core::mem::replace(&mut self.changes.files.wait_until, until);
        if until.is_none() {
            self.send_held(|_| true);
        }
        if before.is_some() != until.is_some() {
            self.update_loading();
        }
    }

    /// Whether files are being loaded, with recent progress.
    pub(crate) fn is_loading_files(&self) -> bool {
        self.changes.files.wait_until.is_some()
    }

    /// Ends a wait for files that has made no progress. Called regularly.
    pub(crate) fn watch_files(&mut self, now: Duration) {
        if self.changes.files.wait_until.is_some_and(|until| now >= until) {
            let text = "loading the applied files makes no progress: services run with older files \
                        until they arrive";
            self.log_event(&Reason::FilesLoading.raised(), text);
            self.wait_for_files(None);
        }
    }

    /// Holds back a service's start while its files are being loaded. Returns whether `action` was
    /// held back; it is then sent later.
    pub(crate) fn hold_for_files(&mut self, token: Token, action: &Action) -> bool {
        match *action {
            Action::Spawn(id, _) => {
                self.changes.files.service(id).reloader.handle_start(clock::boottime());
                self.switch_version(id);
                let has_files = self.plan.duties.service(id).is_some_and(|setup| {
                    self.awaits_version(id) || self.changes.files.wanted.contains_key(&setup.name)
                });
                let waits = has_files && self.is_loading_files();
                if waits {
                    self.changes.files.held.push((id, ToSvc::Act(token, action.clone())));
                }
                return waits;
            }
            // The start has timed out, or is no longer wanted. Its stop must not overtake it.
            Action::Terminate(id) | Action::Kill(id) => {
                self.send_held(|held| held == id);
                self.changes.files.service(id).reloader.handle_stop();
            }
            _ => {}
        }
        false
    }

    /// Sends the held-back starts of the `selected` services to the svc helper.
    fn send_held(&mut self, selected: impl Fn(ServiceId) -> bool) {
        let files = &mut self.changes.files;
        for (id, start) in files.held.extract_if(.., |(id, _)| selected(*id)).collect::<Vec<_>>() {
            self.changes.files.service(id).reloader.handle_start(clock::boottime());
            self.switch_version(id);
            // If the svc helper takes no requests, the start fails by its deadline.
            let _ = self.processes.send(Process::Svc, &start);
        }
    }

    /// Takes note of the health checks and exits among the node's inputs.
    pub(crate) fn track_checks_and_exits(&mut self, input: &Input<'_>) {
        let files = &mut self.changes.files;
        match *input {
            Input::Exited(id, _) => {
                let service = files.service(id);
                service.days = None;
                service.days_of_files = None;
                service.reloader.handle_stop();
                self.update_certificate_expiry(id, None);
            }
            Input::Probed(token, result) => {
                let mut services = files.services.iter_mut();
                let Some((&id, service)) =
                    services.find(|(_, service)| service.probe == Some(token))
                else {
                    return;
                };
                let is_current = service.reloader.handle_check(clock::boottime(), result.is_ok());
                let UnservedRoutes { unserved, unchecked, .. } = service.routes;
                let caveat = HealthCaveat { is_early: !is_current || unchecked, unserved };
                let days = service.days.into_iter().chain(service.days_of_files).min();
                // A failed check may not have seen the certificate.
                if result.is_ok() || days.is_some() {
                    self.update_certificate_expiry(ServiceId(id), days);
                }
                self.answer_trial(TrialInput::Caveat(caveat));
            }
            _ => {}
        }
    }

    /// Handles the svc helper's answer to `Reload`, and warns if the service ignores the signal.
    pub(crate) fn handle_reloaded(&mut self, id: ServiceId, found: Option<ReloadReadiness>) {
        if self.changes.files.service(id).reloader.handle_attempt(clock::boottime(), found)
            && let Some(setup) = self.plan.duties.service(id)
        {
            self.log_event(
                &LogClass::WARN,
                &format!("service {}: it ignores its `reload_signal`", setup.name),
            );
            self.notify_trial(TrialInput::SignalIgnored(id));
        }
    }

    /// Sends the reload signals that are due. Called in every turn of the loop.
    pub(crate) fn drive_reloads(&mut self, now: Duration) {
        for (id, ServiceObservation { reloader, .. }) in &mut self.changes.files.services {
            if let Some(needs) = reloader.poll(now)
                && !self.processes.try_send(Process::Svc, &ToSvc::Reload(ServiceId(*id), needs))
            {
                reloader.handle_unsent(now);
            }
        }
    }

    /// Keeps the status up to date, and logs an expiring certificate once a day.
    fn update_certificate_expiry(&mut self, id: ServiceId, days: Option<i64>) {
        let Some(name) = self.plan.duties.service(id).map(|setup| &setup.name) else {
            return;
        };
        let known = &mut self.changes.cluster_file.active.applied.certificates;
        if known.get(name) == days.as_ref() {
            return;
        }
        known.remove(name);
        if let Some(days) = days {
            known.insert(name.clone(), days);
            let text = format!("service {name}: its certificate {}", kodo_api::expiry(days));
            self.log_event(&LogClass::WARN, &text);
        }
        self.publish_active();
    }
}
