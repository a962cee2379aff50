//! An update that an operator has announced: receives its content, and tries it service by service.
//!
//! A trial runs the check command on a staged root, and then gives the files to the running
//! service. The node rolls them back by itself if the service fails or the operator disappears.

use std::collections::BTreeMap;
use std::io::Error;
use std::time::Duration;

use kodo_node::io::ServiceId;
use kodo_processes::probe::Routes;
use kodo_sealed::transfer::Trial;
use kodo_sys::{Result, clock};

use super::watch::{Verdict, Watch};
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
    Watching(Watch),
    Ended(Trial),
}

impl Offer {
    pub(super) fn new(update: Update, refusal: Option<String>) -> Offer {
        Offer { update, refusal, asked_at: clock::boottime(), trials: BTreeMap::new() }
    }

    pub(super) fn is_watching(&self) -> bool {
        self.trials.values().any(|phase| matches!(phase, Phase::Watching(_)))
    }

    fn delivery(&self, service: &str) -> Option<Delivery> {
        self.update.plan.services.iter().find(|planned| planned.service == service).cloned()
    }
}

impl Helper {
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
            (delivery.check.clone(), self.sites.get(&delivery.service), &self.offer)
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
        let active = self.sites.get(&delivery.service).map(|site| &site.active);
        let has_new_files = delivery.listing.as_ref().is_some_and(|new| Some(new) != active);
        let phase = match delivery.probe_period.filter(|_| has_new_files) {
            Some(period) => Phase::Watching(Watch::new(clock::boottime(), period)),
            None => {
                Phase::Ended(Trial::Passed { checked: delivery.check.is_some(), probed: false })
            }
        };
        self.enter(&delivery.service, phase);
    }

    fn fail(&mut self, service: &str, why: String) {
        let summary = why.lines().next().unwrap_or_default();
        self.log(format!("service {service}: new files refused: {summary}"), true);
        self.enter(service, Phase::Ended(Trial::Failed(why)));
    }

    /// Advances the offer's trials by the current time, and by the result of a service's health
    /// check if `health` has one. If the operator has been silent for too long, rolls the trials
    /// back, and later withdraws the offer.
    pub(super) fn advance_trials(
        &mut self,
        health: Option<&(ServiceId, std::result::Result<Routes, String>)>,
    ) {
        let now = clock::boottime();
        let Some(offer) = &mut self.offer else { return };
        let plan = std::sync::Arc::clone(&offer.update.plan);
        let idle = now.saturating_sub(offer.asked_at);
        if idle >= EXPIRED {
            return self.withdraw();
        }
        if idle >= ABANDONED && !offer.trials.is_empty() {
            offer.trials.clear();
            return self.roll_back(&plan.services);
        }
        for delivery in &plan.services {
            let phase =
                self.offer.as_mut().and_then(|offer| offer.trials.get_mut(&delivery.service));
            if let Some(&mut Phase::Watching(mut watch)) = phase {
                let verdict = match health.filter(|(id, _)| *id == delivery.id) {
                    Some((_, result)) => watch.handle_health(now, result.clone()),
                    None => watch.handle_time(now),
                };
                self.follow(delivery, watch, verdict);
            }
        }
    }

    /// Keeps a service's trial from passing while its reload signal waits.
    pub(super) fn delay_trial(&mut self, id: ServiceId) {
        if let Some(watch) = self.watch_of(id) {
            watch.handle_reload_waits(clock::boottime());
        }
    }

    /// Fails a service's trial. Before its files are installed, the signal was an earlier one's.
    pub(super) fn reload_ignored(&mut self, id: ServiceId, why: String) {
        if self.watch_of(id).is_some_and(|watch| watch.is_installed()) {
            self.advance_trials(Some(&(id, Err(why))));
        }
    }

    fn watch_of(&mut self, id: ServiceId) -> Option<&mut Watch> {
        let offer = self.offer.as_mut()?;
        let delivery = offer.update.plan.services.iter().find(|delivery| delivery.id == id)?;
        match offer.trials.get_mut(&delivery.service)? {
            Phase::Watching(watch) => Some(watch),
            _ => None,
        }
    }

    fn follow(&mut self, delivery: &Delivery, mut watch: Watch, verdict: Verdict) {
        let passed =
            |probed| Phase::Ended(Trial::Passed { checked: delivery.check.is_some(), probed });
        let result = match verdict {
            Verdict::Wait => Ok(Phase::Watching(watch)),
            Verdict::NotRunning => Ok(passed(false)),
            Verdict::Healthy => Ok(passed(true)),
            Verdict::Unhealthy(why) => Err(format!("with the new files {why}")),
            Verdict::Install => {
                let installed = self.install(&delivery.service, delivery.listing.as_ref());
                watch.handle_installed(clock::boottime());
                installed.map(|_| Phase::Watching(watch)).map_err(|error| error.to_string())
            }
        };
        match result {
            Ok(phase) => self.enter(&delivery.service, phase),
            Err(why) => {
                self.roll_back(core::slice::from_ref(delivery));
                self.fail(&delivery.service, why);
            }
        }
    }

    /// Gives services the files of the active update again.
    pub(super) fn roll_back(&mut self, services: &[Delivery]) {
        services.iter().for_each(|delivery| self.restore(&delivery.service));
    }

    /// Reinstalls the files of the active update for a service, and logs a change or a failure.
    pub(super) fn restore(&mut self, service: &str) {
        match self.install(service, None) {
            Ok(false) => {}
            Ok(true) => self.log(format!("service {service}: previous files restored"), true),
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
