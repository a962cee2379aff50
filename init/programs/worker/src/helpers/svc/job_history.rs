//! Decides from the record of a job with a `max_age` when it is made up, and when it is overdue.
//! Times are seconds since the Unix epoch.

use kodo_processes::svc::JobRecord;
use kodo_settings::schedule::Schedule;
use kodo_settings::service::Job;

/// A record that is this far in the future was written with a wrong clock.
const WRONG_CLOCK: u64 = 3 * 3600;

/// The time from which a run counts as missed. `None` if the job is never made up.
pub(super) fn missed_at(job: &Job, schedule: &Schedule, record: &JobRecord) -> Option<u64> {
    job.max_age?;
    match record.succeeded_at {
        _ if record.failure.is_some() => Some(0),
        None if job.begins_at_once => Some(0),
        last => schedule.next_after(last.unwrap_or(record.known_since)),
    }
}

/// Whether the last success, or without one the record, is older than `max_age`.
pub(super) fn is_overdue(job: &Job, record: &JobRecord, now: u64) -> bool {
    let age = now.saturating_sub(record.succeeded_at.unwrap_or(record.known_since));
    job.max_age.is_some_and(|most| age > most.as_secs())
}

/// Whether its times say nothing about the present, because a clock was or is wrong.
pub(super) fn is_in_future(record: &JobRecord, now: u64) -> bool {
    record.succeeded_at.unwrap_or(record.known_since) > now + WRONG_CLOCK
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MIDNIGHT: u64 = 1_799_020_800;
    const HOUR: u64 = 3600;

    #[test]
    fn failed_and_missed_runs_are_made_up_and_silence_is_overdue() {
        let mut job = Job {
            name: String::new(),
            schedule: "0 2 * * *".into(),
            time_zone: None,
            command: Vec::new(),
            timeout: Duration::ZERO,
            max_age: Some(Duration::from_secs(30 * HOUR)),
            begins_at_once: false,
        };
        let schedule = Schedule::parse(&job.schedule).unwrap();
        let new = JobRecord { known_since: MIDNIGHT, succeeded_at: None, failure: None };
        let done = JobRecord { succeeded_at: Some(MIDNIGHT + 2 * HOUR), ..new.clone() };
        let failed = JobRecord { failure: Some(String::new()), ..done.clone() };
        let records = [&new, &done, &failed];
        let missed = |job: &Job| records.map(|record| missed_at(job, &schedule, record));
        assert_eq!(missed(&job), [Some(MIDNIGHT + 2 * HOUR), Some(MIDNIGHT + 26 * HOUR), Some(0)]);
        let overdue =
            |hours| records.map(|record| is_overdue(&job, record, MIDNIGHT + hours * HOUR));
        assert_eq!(overdue(30), [false; 3]);
        assert_eq!(overdue(31), [true, false, false]);
        assert_eq!(overdue(33), [true; 3]);
        job.begins_at_once = true;
        assert_eq!(missed(&job)[0], Some(0));
        job.max_age = None;
        assert_eq!(missed(&job), [None; 3]);
    }
}
