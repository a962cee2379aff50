//! An update that an operator has announced: receives its content, and tries it service by service.
//!
//! A trial runs the check command on a staged root, and then gives the files to the running
//! service, or has PID 1 restart it in its new root. The node rolls back by itself if the service
//! fails or the operator disappears.

use std::collections::BTreeMap;
use std::io::Error;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use kodo_node::fact::Class;
use kodo_processes::files::{FromFiles, Verdict};
use kodo_sealed::transfer::Trial;
use kodo_sys::{Result, clock};

use super::{Event, Helper, Update, site};
use crate::helpers::files::plan::Delivery;

/// Time without a request after which files on trial are rolled back.
pub(super) const ABANDONED: Duration = Duration::from_secs(60);
/// Time without a request after which the content is dropped. Until then the update can still
/// become active, which may have to wait for services to stop.
const EXPIRED: Duration = Duration::from_secs(30 * 60);

pub(super) struct Offer {
    pub(super) update: Update,
    /// Why this node cannot take the files.
    pub(super) refusal: Option<String>,
    /// The time of the operator's latest request.
    pub(super) asked_at: Duration,
    trials: BTreeMap<String, Phase>,
}

enum Phase {
    Checking,
    /// PID 1 judges the trial with this number.
    Watching(u64),
    Ended(Trial),
}

impl Offer {
    pub(super) fn new(update: Update, refusal: Option<String>) -> Offer {
        Offer { update, refusal, asked_at: clock::boottime(), trials: BTreeMap::new() }
    }

    fn delivery(&self, service: &str) -> Option<Delivery> {
        self.update.plan.services.iter().find(|planned| planned.service == service).cloned()
    }
}

impl Helper {
    /// Checks that the offered update fits into memory and onto the state partition, and creates
    /// its roots once all content has arrived. After an error, the offer stays refused.
    pub(super) fn prepare_offer(&mut self) -> Result<()> {
        let has_grown =
            self.offer.as_mut().is_some_and(|offer| std::mem::take(&mut offer.update.has_grown));
        if has_grown {
            self.collect_garbage();
        }
        let Some(mut offer) = self.offer.take() else { return Ok(()) };
        let mut result = Ok(());
        if has_grown {
            result =
                self.check_memory(&offer.update).and_then(|()| self.check_partition(&offer.update));
        }
        if result.is_ok() && self.store.missing(&offer.update.wanted).next().is_none() {
            result = self.create_versions(&offer.update.plan);
        }
        offer.refusal = result.as_ref().err().map(Error::to_string);
        self.offer = Some(offer);
        result
    }

    /// Starts the trial of a service, unless it has begun. Returns its state.
    pub(super) fn try_service(&mut self, service: &str) -> Result<Trial> {
        let offer =
            self.offer.as_ref().ok_or_else(|| Error::other("the update is active already"))?;
        if !offer.trials.contains_key(service) {
            let delivery = offer.delivery(service);
            let delivery =
                delivery.ok_or_else(|| Error::other(format!("{service} has no files")))?;
            if self.store.missing(&offer.update.wanted).next().is_some() {
                return Err(Error::other("the files have not arrived completely"));
            }
            match delivery.check {
                Some(_) => self.start_check(&delivery)?,
                None => self.start_watch(&delivery),
            }
        }
        Ok(match self.offer.as_ref().and_then(|offer| offer.trials.get(service)) {
            Some(Phase::Ended(trial)) => trial.clone(),
            _ => Trial::Running,
        })
    }

    fn enter(&mut self, service: &str, phase: Phase) {
        if let Some(offer) = &mut self.offer {
            offer.trials.insert(service.to_owned(), phase);
        }
    }

    fn start_check(&mut self, delivery: &Delivery) -> Result<()> {
        let (Some(mut setup), Some(site), Some(offer)) =
            (delivery.check.clone(), self.sites.get(&delivery.directory), &self.offer)
        else {
            return Ok(());
        };
        if self.checking {
            // The operator asks again.
            return Ok(());
        }
        let staged = self.host.work.join("staged");
        site.stage(&staged, delivery.listing.as_ref().unwrap_or(&site.active), &self.store)?;
        if let Some(root) = &mut setup.root {
            root.directory = staged.display().to_string();
        }
        let (check, events) = (self.host.check, self.events.clone());
        let (key, service) = (offer.update.plan.key.clone(), delivery.service.clone());
        std::thread::Builder::new().spawn(move || {
            let result = check(setup);
            // What remains is removed before the next check.
            let _ = site::discard(&staged);
            let _ = events.send(Event::Checked(key, service, result));
        })?;
        self.checking = true;
        self.enter(&delivery.service, Phase::Checking);
        Ok(())
    }

    pub(super) fn checked(&mut self, service: &str, result: std::result::Result<(), String>) {
        let Some(delivery) = self.offer.as_ref().and_then(|offer| offer.delivery(service)) else {
            return;
        };
        match result {
            Ok(()) => self.start_watch(&delivery),
            Err(why) => self.fail(service, why),
        }
    }

    fn start_watch(&mut self, delivery: &Delivery) {
        if delivery.version.is_some() {
            return match self.try_versions(delivery.group) {
                Ok(()) => self.enter(&delivery.service, Phase::Watching(self.trials)),
                Err(error) => self.fail(&delivery.service, error.to_string()),
            };
        }
        let active = self.sites.get(&delivery.directory).map(|site| &site.active);
        let has_new_files = delivery.listing.as_ref().is_some_and(|new| Some(new) != active);
        let phase = match delivery.probe_period.filter(|_| has_new_files) {
            Some(period) => {
                self.trials += 1;
                // This fails only if PID 1 is gone, which the next report notices.
                let _ = self.pid1.send(&FromFiles::Try(delivery.id, self.trials, period));
                Phase::Watching(self.trials)
            }
            None => {
                Phase::Ended(Trial::Passed { checked: delivery.check.is_some(), probed: false })
            }
        };
        self.enter(&delivery.service, phase);
    }

    /// Asks PID 1 to try the new versions of all services of `group` together, because they may
    /// depend on each other.
    fn try_versions(&mut self, group: Option<usize>) -> Result<()> {
        let Some(plan) = self.offer.as_ref().map(|offer| Arc::clone(&offer.update.plan)) else {
            return Ok(());
        };
        let mut versions = Vec::new();
        for delivery in plan.services.iter().filter(|delivery| delivery.group == group) {
            if let Some(version) = &delivery.version {
                self.install(&delivery.directory, delivery.listing.as_ref())?;
                versions.push(version);
            }
        }
        self.trials += 1;
        let memory = kodo_channel::memory::encode(&versions)?;
        self.pid1.send_with(&FromFiles::TryVersions(self.trials), Some(memory.as_fd()))
    }

    fn fail(&mut self, service: &str, why: String) {
        let summary = why.lines().next().unwrap_or_default();
        self.log(Class::WARN, format!("service {service}: new files refused: {summary}"));
        self.enter(service, Phase::Ended(Trial::Failed(why)));
    }

    /// Rolls the trials back if the operator has been silent for too long, and later withdraws the offer.
    pub(super) fn watch_operator(&mut self) {
        let Some(offer) = &mut self.offer else { return };
        let idle = clock::boottime().saturating_sub(offer.asked_at);
        if idle >= EXPIRED {
            self.withdraw();
        } else if idle >= ABANDONED && !offer.trials.is_empty() {
            offer.trials.clear();
            let plan = Arc::clone(&offer.update.plan);
            self.log(
                Class::WARN,
                "`kodo apply` has been silent for a minute: its trial ends".into(),
            );
            self.roll_back(&plan.services);
        }
    }

    /// Acts on PID 1's verdict on the trial `number`, unless the operator has abandoned that trial.
    pub(super) fn follow(&mut self, number: u64, verdict: Verdict) -> Result<()> {
        let delivery = self.offer.as_ref().and_then(|offer| {
            let (service, _) = offer
                .trials
                .iter()
                .find(|(_, phase)| matches!(phase, Phase::Watching(own) if *own == number))?;
            offer.delivery(service)
        });
        let Some(delivery) = delivery else {
            return self.pid1.send(&FromFiles::Installed(number, false));
        };
        let why = match verdict {
            Verdict::Install => {
                let installed = self.install(&delivery.directory, delivery.listing.as_ref());
                self.pid1.send(&FromFiles::Installed(number, installed.is_ok()))?;
                let Err(error) = installed else { return Ok(()) };
                format!("the installation fails: {error}")
            }
            Verdict::NotRunning | Verdict::Healthy => {
                let (checked, probed) = (delivery.check.is_some(), verdict == Verdict::Healthy);
                self.enter(&delivery.service, Phase::Ended(Trial::Passed { checked, probed }));
                return Ok(());
            }
            Verdict::Busy => {
                // The operator asks again.
                self.offer.iter_mut().for_each(|offer| _ = offer.trials.remove(&delivery.service));
                return Ok(());
            }
            Verdict::Refused(why) => {
                self.restore(&delivery.directory);
                self.fail(&delivery.service, why);
                return Ok(());
            }
            Verdict::Exited(exit) => format!("it {exit}"),
            Verdict::CheckFailed(why) => format!("its health check failed: {why}"),
            Verdict::Silent => "its health check gave no result".to_owned(),
            Verdict::Unserved(route) => format!(
                "no server of the route {route} takes clients: correct its address, start it first, or \
                 give the route an `emergency` server"
            ),
            Verdict::SignalIgnored => {
                "it ignores its `reload_signal`: name the signal that the program handles"
                    .to_owned()
            }
        };
        self.restore(&delivery.directory);
        self.fail(&delivery.service, format!("with the new files {why}"));
        Ok(())
    }

    /// Gives services the files and versions of the active update again.
    pub(super) fn roll_back(&mut self, services: &[Delivery]) {
        services.iter().for_each(|delivery| self.restore(&delivery.directory));
        // This fails only if PID 1 is gone, which the next report notices.
        let _ = self.pid1.send(&FromFiles::EndTrials);
    }

    /// Reinstalls the files of the active update in a root, and logs a change or a failure.
    pub(super) fn restore(&mut self, directory: &str) {
        let service = directory.split('@').next().unwrap_or_default();
        match self.install(directory, None) {
            Ok(false) => {}
            Ok(true) => {
                self.log(Class::WARN, format!("service {service}: previous files restored"));
            }
            Err(error) => self.install_failed(format!("rolling back {service}: {error}")),
        }
    }

    /// Drops the offer.
    pub(super) fn withdraw(&mut self) {
        if let Some(offer) = self.offer.take() {
            self.roll_back(&offer.update.plan.services);
            self.collect_garbage();
        }
    }
}
