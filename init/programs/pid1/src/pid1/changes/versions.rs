//! Which version each service runs: that of a trial, or else that of the active change.
//!
//! `plan.duties` has the running versions. A new version takes effect only once its root is
//! installed, and while the service has no process. So the root, the command and the health check
//! always belong to the same version.

use std::collections::BTreeMap;
use std::mem;

use kodo_api::Install;
use kodo_node::fact::LogClass;
use kodo_node::io::ServiceId;
use kodo_node::trial::TrialInput;
use kodo_processes::Process;
use kodo_processes::files::{ServiceVersion, ToFiles};
use kodo_processes::plan::RuntimeSettings;
use kodo_processes::probe::ToProbe;
use kodo_processes::svc::ServiceSetup;
use kodo_sys::clock;

use crate::pid1::Pid1;

#[derive(Debug, Default)]
pub(super) struct Versions {
    /// The versions of the active change that do not run, by the services' ids.
    active: BTreeMap<u8, ServiceVersion>,
    /// The versions on trial, which take precedence over those in `active`.
    tried: BTreeMap<u8, ServiceVersion>,
    /// Whether the active change has new versions, which may repair a banned group.
    lifts_bans: bool,
    /// Whether the files helper has yet to learn which roots it may remove.
    is_unsettled: bool,
}

impl Pid1 {
    /// Adopts the service versions of a newly active change. A service whose root changes keeps its
    /// running version, from `old`, until it restarts.
    pub(super) fn adopt_versions(&mut self, old: &RuntimeSettings) {
        self.answer_trial(TrialInput::Activated);
        if self.changes.trial.peers.take().is_some() {
            self.publish_peerings();
        }
        self.changes.trial = super::trial::Trial::default();
        self.changes.versions = Versions { is_unsettled: true, ..Versions::default() };
        self.changes.cluster_file.active.applied.install = Install::Working;
        for id in (0..).map(ServiceId).take(old.services.len()) {
            if let Some((old, new)) = old.version(id).zip(self.plan.duties.version(id))
                && self.needs_restart_for(&old)
            {
                self.changes.versions.active.insert(id.0, new);
                self.changes.versions.lifts_bans = true;
                self.set_version(old);
            }
        }
        self.send_versions();
    }

    /// Lets services start with these versions.
    pub(super) fn try_versions(&mut self, versions: &[ServiceVersion]) {
        self.changes.versions.is_unsettled = true;
        for version in versions {
            if let Some(running) = self.plan.duties.version(version.id) {
                self.changes.versions.active.entry(version.id.0).or_insert(running);
                self.changes
                    .versions
                    .tried
                    .insert(version.id.0, ServiceVersion { config: None, ..version.clone() });
            }
        }
        for version in versions {
            let text = format!("service {}: trying a new version", version.setup.name);
            self.log_event(&LogClass::INFO, &text);
        }
    }

    pub(super) fn end_tried_versions(&mut self) {
        self.changes.versions.tried.clear();
        self.changes.versions.is_unsettled = true;
    }

    /// Brings the services to the versions that they are to run. Called in every turn.
    pub(crate) fn drive_versions(&mut self) {
        if !self.changes.versions.is_unsettled {
            return;
        }
        for id in self.changes.versions.active.keys().copied().map(ServiceId).collect::<Vec<_>>() {
            let Some(restarts) = self.due_version(id).map(|due| self.needs_restart_for(due)) else {
                continue;
            };
            if !restarts || !self.node.mark_outdated(id) {
                self.switch_version(id);
            }
        }
        if self.changes.cluster_file.active.applied.install == Install::Done
            && mem::take(&mut self.changes.versions.lifts_bans)
        {
            self.node.handle_files_replaced(clock::boottime());
        }
        self.perform_outputs();
        let deploying = self.is_deploying();
        if mem::replace(&mut self.changes.cluster_file.active.applied.deploying, deploying)
            != deploying
        {
            self.publish_active();
        }
        if !deploying {
            self.changes.versions.is_unsettled = false;
            let roots =
                self.plan.duties.services.iter().flatten().filter_map(ServiceSetup::directory);
            self.processes
                .try_send(Process::Files, &ToFiles::Settled(roots.map(str::to_owned).collect()));
        }
    }

    /// Whether a service still has to switch to another version.
    pub(super) fn is_deploying(&self) -> bool {
        !self.changes.versions.active.is_empty() || self.node.is_deploying()
    }

    /// Switches a service to the version that it should run. If that changes its root, the service
    /// must have no process.
    pub(super) fn switch_version(&mut self, id: ServiceId) {
        let Some(due) = self.due_version(id) else { return self.use_new_settings(id) };
        if self.plan.duties.version(id).as_ref() != Some(due) {
            self.set_version(due.clone());
            self.send_versions();
        }
        if !self.changes.versions.tried.contains_key(&id.0) {
            self.changes.versions.active.remove(&id.0);
        }
    }

    /// Whether a start of this service may need what the files helper is installing.
    pub(super) fn awaits_version(&self, id: ServiceId) -> bool {
        self.changes.versions.active.contains_key(&id.0) || !self.is_in_image(id)
    }

    /// Whether a service's root comes from the image. The path of a deployed root contains `@`.
    fn is_in_image(&self, id: ServiceId) -> bool {
        self.plan
            .duties
            .service(id)
            .and_then(ServiceSetup::directory)
            .is_none_or(|path| !path.contains('@'))
    }

    /// Applies a service's new settings before the change is installed, if its root comes from the
    /// image. The service may then start with outdated files, but not with an outdated password.
    fn use_new_settings(&mut self, id: ServiceId) {
        if let Some(mut version) =
            self.changes.versions.active.get(&id.0).filter(|_| self.is_in_image(id)).cloned()
            && self
                .changes
                .cluster_file
                .active
                .roots
                .get(&version.setup.name)
                .is_some_and(|root| root.deployed.is_none())
            && let Some((root, directory)) = version
                .setup
                .root
                .as_mut()
                .zip(self.plan.duties.service(id).and_then(ServiceSetup::directory))
        {
            directory.clone_into(&mut root.directory);
            self.set_version(version);
            self.send_versions();
        }
    }

    /// The version to switch to: the one on trial, or else the active change's once it is
    /// installed.
    fn due_version(&self, id: ServiceId) -> Option<&ServiceVersion> {
        let is_installed = self.changes.cluster_file.active.applied.install == Install::Done;
        self.changes.versions.tried.get(&id.0).or(self
            .changes
            .versions
            .active
            .get(&id.0)
            .filter(|_| is_installed))
    }

    /// Whether switching to `version` needs a restart, because it has another root directory.
    pub(super) fn needs_restart_for(&self, version: &ServiceVersion) -> bool {
        self.plan.duties.service(version.id).and_then(ServiceSetup::directory)
            != version.setup.directory()
    }

    fn set_version(&mut self, ServiceVersion { id, setup, probe, .. }: ServiceVersion) {
        self.plan.duties.services[usize::from(id.0)] = Some(setup);
        self.plan.duties.probe.services[usize::from(id.0)] = Some(probe);
    }

    /// Sends the services' current settings to the svc helper and the probe process.
    fn send_versions(&self) {
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send_services(&self.plan.duties);
        self.processes.try_send(Process::Probe, &ToProbe::Setup(self.plan.duties.probe.clone()));
    }
}
