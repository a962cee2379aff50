//! When scheduled jobs run, and which of them have failed.
//!
//! Nodes do not coordinate jobs. A node runs a job only if it has had the service for at least
//! [`SKEW`] at the scheduled time, so the previous node cannot have run the same job.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kodo_api::Reason;
use kodo_config::Schedule;
use kodo_config::cluster::Job;
use kodo_node::Presence;
use kodo_node::fact::Class;
use kodo_node::io::ServiceId;
use kodo_processes::svc::{FromSvc, ServiceSetup};
use kodo_sys::{Result, clock, time_of_day};

use super::Helper;

/// The largest difference between the nodes' clocks that is tolerated.
const SKEW: Duration = Duration::from_secs(30);
/// As in cron(8), a clock step of more than this many minutes is a correction: the schedule
/// continues from the new time, without catching up or waiting.
const CORRECTION: u64 = 180;

#[derive(Default)]
pub(super) struct Jobs {
    all: Vec<Scheduled>,
    /// Since when this node has had each service, by its id.
    arrivals: BTreeMap<u8, Duration>,
    /// The first minute whose jobs have not been due yet.
    next_minute: u64,
}

struct Scheduled {
    service: ServiceId,
    /// `SERVICE/JOB`
    title: String,
    job: Job,
    schedule: Schedule,
    /// Whether the job is waiting to start, which it does as soon as its service is ready.
    is_due: bool,
}

impl Jobs {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The minutes that have begun since the last call.
    fn new_minutes(&mut self, time: Duration) -> Range<u64> {
        let next = time.as_secs() / 60 + 1;
        let first =
            if next.abs_diff(self.next_minute) > CORRECTION { next } else { self.next_minute };
        self.next_minute = first.max(next);
        first..next
    }

    /// Marks the jobs that have become due. `now` is the time since boot, and `time` is Unix time.
    /// Returns the titles of the jobs that are skipped because another node may have run them.
    fn advance(&mut self, now: Duration, time: Duration) -> BTreeSet<String> {
        let mut skipped = BTreeSet::new();
        for minute in self.new_minutes(time) {
            let age = time.saturating_sub(Duration::from_secs(minute * 60));
            for entry in self.all.iter_mut().filter(|entry| entry.schedule.includes(minute)) {
                match self.arrivals.get(&entry.service.0) {
                    Some(arrival) if *arrival + SKEW + age <= now => entry.is_due = true,
                    Some(_) => _ = skipped.insert(entry.title.clone()),
                    None => {}
                }
            }
        }
        skipped
    }
}

impl Helper {
    /// Replaces the scheduled jobs with those of `services`. Due jobs stay due, and the faults of
    /// removed jobs are cleared.
    pub(super) fn set_jobs(&mut self, services: &[Option<ServiceSetup>]) -> Result<()> {
        self.jobs.advance(clock::boottime(), time_of_day::now());
        let mut old = std::mem::take(&mut self.jobs.all);
        for (id, setup) in (0..).zip(services).filter_map(|(id, setup)| Some((id, setup.as_ref()?)))
        {
            for job in &setup.jobs {
                let title = format!("{}/{}", setup.name, job.name);
                let is_due =
                    old.extract_if(.., |entry| entry.title == title).any(|entry| entry.is_due);
                let schedule = Schedule::parse(&job.schedule).map_err(std::io::Error::other)?;
                self.jobs.all.push(Scheduled {
                    service: ServiceId(id),
                    title,
                    job: job.clone(),
                    schedule,
                    is_due,
                });
            }
        }
        old.into_iter().try_for_each(|entry| {
            self.pid1.send(&FromSvc::Fault(Reason::JobFailed, entry.title, None))
        })
    }

    /// Records whether this node runs the jobs of `service`. If not, cancels the service's due jobs
    /// and clears their faults.
    pub(super) fn move_jobs(&mut self, service: ServiceId, is_here: bool) -> Result<()> {
        if is_here {
            self.jobs.arrivals.entry(service.0).or_insert_with(clock::boottime);
            return Ok(());
        }
        self.jobs.arrivals.remove(&service.0);
        self.jobs.all.iter_mut().for_each(|entry| entry.is_due &= entry.service != service);
        self.record_job(service, |_| true, None)
    }

    pub(super) fn start_due_jobs(&mut self, now: Duration) -> Result<()> {
        if self.jobs.is_empty() {
            return Ok(());
        }
        for title in self.jobs.advance(now, time_of_day::now()) {
            let text = format!(
                "job {title} is not run: its service has just started on this node, and another node may have run the job"
            );
            self.pid1.send(&FromSvc::Log(Class::WARN, text))?;
        }
        // Start only one job per turn of the event loop, so that many jobs cannot delay a stop.
        let is_active = |id: ServiceId| {
            self.services
                .get(usize::from(id.0))
                .is_some_and(|service| service.presence == Presence::Active)
        };
        let Some(entry) =
            self.jobs.all.iter_mut().find(|entry| entry.is_due && is_active(entry.service))
        else {
            return Ok(());
        };
        entry.is_due = false;
        let (service, job) = (entry.service, entry.job.clone());
        if self.runs.has_job(service, &job.name) {
            let text = format!("job {} is skipped: its previous run has not ended", entry.title);
            return self.pid1.send(&FromSvc::Log(Class::WARN, text));
        }
        self.start_job(service, &job).or_else(|error| {
            self.record_job(
                service,
                |other| *other == job,
                Some(&format!("it could not be started: {error}")),
            )
        })
    }

    /// Raises a fault with `cause` for the selected jobs of `service`, or clears it if `cause` is
    /// `None`. If the service has left this node, the failure is only logged, because no later run
    /// here could clear the fault.
    pub(super) fn record_job(
        &mut self,
        service: ServiceId,
        is_selected: impl Fn(&Job) -> bool,
        cause: Option<&str>,
    ) -> Result<()> {
        for Scheduled { title, .. } in
            self.jobs.all.iter().filter(|entry| entry.service == service && is_selected(&entry.job))
        {
            self.pid1.send(&match cause {
                Some(cause) if !self.jobs.arrivals.contains_key(&service.0) => {
                    FromSvc::Log(Class::WARN, format!("job {title}: {cause}"))
                }
                _ => FromSvc::Fault(Reason::JobFailed, title.clone(), cause.map(str::to_owned)),
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIDNIGHT: u64 = 1_799_020_800;

    /// The seconds of uptime at which a job is due, on a node that has its service during `held`.
    fn runs(schedule: &str, held: Range<u64>, clock: impl Fn(u64) -> u64) -> Vec<u64> {
        let job = Job {
            name: String::new(),
            schedule: String::new(),
            command: Vec::new(),
            timeout: SKEW,
        };
        let schedule = Schedule::parse(schedule).unwrap();
        let all = vec![Scheduled {
            service: ServiceId(0),
            title: String::new(),
            job,
            schedule,
            is_due: false,
        }];
        let mut jobs =
            Jobs { all, arrivals: [(0, Duration::from_secs(held.start))].into(), next_minute: 0 };
        Vec::from_iter(held.filter(|now| {
            jobs.advance(Duration::from_secs(*now), Duration::from_secs(clock(*now)));
            std::mem::take(&mut jobs.all[0].is_due)
        }))
    }

    #[test]
    fn no_minute_runs_twice_across_a_failover_to_a_slower_clock() {
        for (failover, behind) in
            (100..160).flat_map(|at| [0, 1, 15, 30].map(|behind| (at, behind)))
        {
            let old = runs("* * * * *", 0..failover, |now| MIDNIGHT + now);
            let new = runs("* * * * *", failover..400, |now| MIDNIGHT + now - behind);
            let gap = (new[0] - behind) / 60 - old.last().unwrap() / 60;
            assert!((1..=2).contains(&gap), "{failover} s, {behind} s: {old:?}, {new:?}");
        }
    }

    #[test]
    fn clock_step_repeats_nothing_unless_it_is_a_correction() {
        let stepped = |schedule, step| {
            runs(schedule, 0..1300, |now| {
                (MIDNIGHT + now).saturating_add_signed(if now >= 1000 { step } else { 0 })
            })
        };
        assert_eq!(stepped("15,17 * * * *", -200), [900, 1220]);
        assert_eq!(stepped("17,18 * * * *", 200), [1000]);
        assert_eq!(stepped("15,17 * * * *", -86_400), [900, 1020]);
        assert_eq!(stepped("15,17 * * * *", 86_400), [900, 1020]);
    }
}
