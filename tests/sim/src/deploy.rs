//! A deploy: `kodo apply`, and what the helpers do for the node's trial.
//!
//! The command tries the update on one node after another, and then activates it. A node stores it
//! at once, and one that has missed it gets it from another. Versions are `false` for the old one
//! and `true` for the new.

use core::time::Duration;

use kodo_node::Node;
use kodo_node::io::{Exit, Input, ServiceId, Token};
use kodo_node::trial::{
    CheckResult, DeliveryMethod, TrialEvidence, TrialInput, TrialSubject, TrialTask,
};

use crate::clock::At;
use crate::plan::{DeployInterruption, DeployPlan, FOREVER, Plan, VersionDefect};
use crate::queue::MachineEvent;
use crate::world::World;

const WEB: ServiceId = ServiceId(0);
/// The time for which the command works after its last trial.
const PAUSE: Duration = Duration::from_secs(12);

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A message for PID 1.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Try(TrialSubject),
    Reminder,
    Cancel,
    Activate,
    Checked(Token),
    Applied(Token, TrialSubject),
    Undone(Token),
    /// A process of this generation exits, unless it has reloaded the old version since.
    LateCrash(u32),
}

/// Which version one node has stored, installed and loaded.
#[derive(Clone, Copy, Debug, Default)]
struct NodeVersions {
    active: bool,
    /// What a start gets, and what the present process has.
    installed: bool,
    loaded: bool,
    has_new_settings: bool,
    has_passed: bool,
    is_deferring: bool,
}

/// The state of a running `kodo apply`.
#[derive(Debug)]
pub(crate) struct Deploy {
    plan: DeployPlan,
    versions: Vec<NodeVersions>,
    /// The attempts and activations that the command has yet to ask for, last first.
    due: Vec<(usize, Step)>,
    /// When it goes on.
    next_at: At,
    steps: u32,
}

impl Deploy {
    pub(crate) fn new(whole: &Plan) -> Option<Deploy> {
        let plan = whole.deploy?;
        let nodes = 0..whole.cluster.nodes;
        let run = if plan.restarts {
            DeliveryMethod::Version { restarts: true }
        } else {
            DeliveryMethod::Reload
        };
        let settings =
            [TrialSubject::Peers, TrialSubject::Filter].into_iter().filter(|_| plan.has_settings);
        let steps = [TrialSubject::Service(WEB, run)].into_iter().chain(settings).map(Step::Try);
        let steps = steps.chain([Step::Activate]);
        let mut due: Vec<_> =
            steps.flat_map(|step| nodes.clone().map(move |id| (id, step))).collect();
        due.reverse();
        let versions = vec![NodeVersions::default(); nodes.len()];
        Some(Deploy { plan, versions, due, next_at: plan.at, steps: 0 })
    }
}

impl World {
    fn node_versions(&mut self, id: usize) -> &mut NodeVersions {
        &mut self.deploy.as_mut().expect("a deploy").versions[id]
    }

    /// What is wrong with the new version, if anything.
    fn flaw(&self) -> Option<VersionDefect> {
        self.deploy.as_ref()?.plan.flaw
    }

    /// Counts a step on a node, and interrupts the deploy if that is due.
    fn count_step(&mut self, id: usize) {
        let Some(deploy) = &mut self.deploy else { return };
        deploy.steps += 1;
        match deploy.plan.cut.filter(|(step, _)| *step == deploy.steps) {
            None => {}
            Some((_, DeployInterruption::Command)) => deploy.due.clear(),
            Some((_, DeployInterruption::Node)) => {
                self.schedule_event(id, Duration::ZERO, MachineEvent::Reset);
            }
            Some((_, DeployInterruption::Power)) => {
                for id in 0..deploy.versions.len() {
                    self.schedule_event(id, Duration::ZERO, MachineEvent::Reset);
                }
            }
        }
    }

    /// Ends the command, which cancels the trials that it knows of.
    fn fail_deploy(&mut self) {
        let Some(deploy) = self.deploy.as_mut().filter(|deploy| !deploy.due.is_empty()) else {
            return;
        };
        deploy.due.clear();
        for id in 0..deploy.versions.len() {
            self.schedule_event(id, ms(300), MachineEvent::Deploy(Step::Cancel));
        }
    }

    /// The command's next request, and the exchange of missed updates. Called regularly.
    pub(crate) fn drive_deploy(&mut self) {
        let now = self.now();
        let Some(deploy) = self.deploy.as_mut().filter(|deploy| now >= deploy.plan.at) else {
            return;
        };
        let is_up = |id: &usize| self.machines[*id].node.is_some();
        let up: Vec<_> = (0..deploy.versions.len()).filter(is_up).collect();
        let mut requests = Vec::new();
        if deploy.due.is_empty() && up.iter().any(|id| deploy.versions[*id].active) {
            requests.extend(up.iter().map(|id| (*id, Step::Activate)));
        } else if !deploy.due.is_empty() {
            requests.extend(up.iter().map(|id| (*id, Step::Reminder)));
        }
        if now >= deploy.next_at
            && let Some(&(id, step)) = deploy.due.last()
        {
            if !up.contains(&id) {
                return self.fail_deploy();
            }
            deploy.next_at = FOREVER;
            requests.push((id, step));
        }
        for (id, step) in requests {
            self.schedule_event(id, ms(1), MachineEvent::Deploy(step));
        }
    }

    /// The command's request has succeeded.
    fn continue_deploy(&mut self) {
        let now = self.now();
        let Some(deploy) = &mut self.deploy else { return };
        let was_trial = matches!(deploy.due.pop(), Some((_, Step::Try(_))));
        let is_last = was_trial && matches!(deploy.due.last(), Some((_, Step::Activate)));
        deploy.next_at = if is_last { now + PAUSE } else { now };
    }

    /// Handles a step of the deploy on a node, and passes its result to PID 1.
    pub(crate) fn deploy_step(&mut self, id: usize, step: Step) {
        let trial_input = match step {
            Step::Reminder => return self.step(id, Input::Trial(TrialInput::Reminder)),
            Step::Activate if self.node_versions(id).active => return,
            Step::LateCrash(_) if !self.node_versions(id).loaded => return,
            Step::LateCrash(generation) => {
                return self.schedule_event(
                    id,
                    ms(0),
                    MachineEvent::Exits(0, generation, Exit::Code(1)),
                );
            }
            Step::Try(subject) => TrialInput::Try(subject),
            Step::Cancel => TrialInput::Cancel,
            Step::Activate => {
                *self.node_versions(id) = NodeVersions {
                    active: true,
                    has_new_settings: false,
                    ..*self.node_versions(id)
                };
                self.step(id, Input::Trial(TrialInput::Activated));
                self.continue_deploy();
                self.install_version(id, true);
                return self.count_step(id);
            }
            Step::Checked(token) => TrialInput::Checked(
                token,
                match self.flaw() {
                    Some(VersionDefect::Check) => CheckResult::Failed,
                    Some(VersionDefect::Start) => CheckResult::Doubtful,
                    _ => CheckResult::Passed,
                },
            ),
            Step::Applied(token, subject) => {
                match subject {
                    TrialSubject::Service(_, DeliveryMethod::Reload) => {
                        self.install_version(id, true);
                    }
                    TrialSubject::Service(..) => self.node_versions(id).installed = true,
                    TrialSubject::Peers | TrialSubject::Filter => {
                        self.node_versions(id).has_new_settings = true;
                    }
                }
                TrialInput::Done(token, true)
            }
            Step::Undone(token) => {
                let active = self.node_versions(id).active;
                self.node_versions(id).has_new_settings = false;
                self.install_version(id, active);
                TrialInput::Done(token, true)
            }
        };
        self.step(id, Input::Trial(trial_input));
        if matches!(step, Step::Applied(_, TrialSubject::Peers)) {
            let are_refused = self.flaw() == Some(VersionDefect::Peers);
            let evidence = if are_refused { TrialEvidence::Worse } else { TrialEvidence::Good };
            self.step(id, Input::Trial(TrialInput::Peers(evidence)));
        }
        self.count_step(id);
    }

    /// Installs a version. A process that can reload gets it too. An active one restarts any other.
    fn install_version(&mut self, id: usize, version: bool) {
        let restarts = self.deploy.as_ref().is_some_and(|deploy| deploy.plan.restarts);
        self.node_versions(id).installed = version;
        if self.node_versions(id).loaded == version {
            return;
        }
        if !restarts && !matches!(self.flaw(), Some(VersionDefect::Check | VersionDefect::Start)) {
            self.load_version(id);
        } else if self.node_versions(id).active
            && let Some(node) = &mut self.machines[id].node
        {
            node.mark_outdated(WEB);
            self.allow_role_move(id);
            self.drain_outputs(id);
        }
    }

    /// A node moves the role away before it restarts a promoted instance, in a trial or later.
    fn allow_role_move(&mut self, id: usize) {
        if self.plan.cluster.promotable(0) {
            self.checks.handle_deploy_move(id);
        }
    }

    /// The service's process, if there is one, reads the installed version.
    pub(crate) fn load_version(&mut self, id: usize) {
        let now = self.now();
        let flaw = self.flaw();
        let Some(site) = self.deploy.as_mut().map(|deploy| &mut deploy.versions[id]) else {
            return;
        };
        let machine = &mut self.machines[id];
        let Some(process) = &mut machine.kernel.services[0].process else { return };
        site.loaded = site.installed;
        let crash = MachineEvent::Exits(0, process.generation, Exit::Code(1));
        let late = MachineEvent::Deploy(Step::LateCrash(process.generation));
        let soon = machine.rng.time(ms(1), ms(2000));
        match flaw.filter(|_| site.loaded) {
            Some(VersionDefect::Check | VersionDefect::Start | VersionDefect::Crash) => {
                self.schedule_event(id, soon, crash);
            }
            Some(VersionDefect::Late) => self.schedule_event(id, soon + ms(10_000), late),
            Some(VersionDefect::Unhealthy) => process.ready = FOREVER,
            // A reload takes its time.
            Some(VersionDefect::Peers) | None if process.ready == FOREVER => {
                process.ready = now + soon * 3;
            }
            Some(VersionDefect::Peers) | None => {}
        }
        self.count_step(id);
    }

    /// Does what the helpers would do for a task of the node's trial.
    pub(crate) fn perform_trial(&mut self, id: usize, task: TrialTask) {
        let now = self.now();
        self.story.log_machine(now, id, format_args!("{task:?}"));
        let wait = self.machines[id].rng.time(ms(1), ms(900));
        match task {
            TrialTask::Check(token, _) => {
                self.schedule_event(id, wait, MachineEvent::Deploy(Step::Checked(token)));
            }
            // The files helper takes its requests in order.
            TrialTask::Apply(token, subject) => {
                self.allow_role_move(id);
                self.schedule_event(id, ms(1), MachineEvent::Deploy(Step::Applied(token, subject)));
            }
            TrialTask::Pass(subject, was_in_effect) => {
                self.node_versions(id).has_passed |=
                    was_in_effect && matches!(subject, TrialSubject::Service(..));
                self.continue_deploy();
            }
            TrialTask::Undo(token, _) => {
                self.schedule_event(id, wait + ms(1), MachineEvent::Deploy(Step::Undone(token)));
                self.fail_deploy();
            }
        }
        self.count_step(id);
    }

    /// Records whether a node makes new clients wait.
    pub(crate) fn record_deferral(&mut self, id: usize, node: &Node) {
        if self.deploy.is_some() {
            self.node_versions(id).is_deferring = node.deferred().next().is_some();
        }
    }

    /// If a deploy is in progress, fails it, and returns the node to its active version.
    pub(crate) fn abort_deploy_on_node_down(&mut self, id: usize) {
        if self.deploy.as_ref().is_some_and(|deploy| deploy.steps > 0) {
            let active = self.node_versions(id).active;
            *self.node_versions(id) = NodeVersions {
                active,
                installed: active,
                loaded: active,
                ..NodeVersions::default()
            };
            self.fail_deploy();
        }
    }

    /// Checks that new clients wait while a service restarts.
    pub(crate) fn check_planned_stop(&mut self, id: usize, node: &Node) {
        let is_restart = node.presence(WEB) == kodo_node::RunPermission::Paused;
        let is_serving =
            self.machines[id].serves(0, self.now()) && !self.plan.cluster.promotable(0);
        if self.deploy.is_some() && is_restart && is_serving && !self.node_versions(id).is_deferring
        {
            self.checks.record_violation("17", self.now(), "a restart refuses clients");
        }
    }

    /// Checks that the run ends with one whole version, which is the new one only if that is sound.
    pub(crate) fn check_versions(&mut self) {
        let Some(Deploy { plan, versions, .. }) = &self.deploy else { return };
        let version = versions[0].active;
        let is_whole = |(id, site): (usize, &NodeVersions)| {
            let runs = self.machines[id].kernel.services[0].process.is_some();
            (site.active, site.installed) == (version, version)
                && (!runs || site.loaded == version)
                && !site.has_new_settings
                && !site.is_deferring
        };
        let is_expected = match (plan.flaw, plan.cut) {
            (None, None) => version && versions.iter().any(|site| site.has_passed),
            (None, Some(_)) => true,
            (Some(_), _) => !version,
        };
        if !versions.iter().enumerate().all(is_whole) || !is_expected {
            self.checks.record_violation(
                "17",
                self.now(),
                &format!("the deploy ends with {versions:?}"),
            );
        }
    }
}
