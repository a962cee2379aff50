//! `[[service.job]]`: a command that runs in a service's root at the times of a crontab line.

use core::time::Duration;

use chrono::{DateTime, Datelike as _};
use croner::parser::{CronParser, Seconds, Year};
use croner::{Cron, Weekday};
use kodo_config_derive::Documented;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Group, Job, Member};
use crate::diagnostic::Sink;
use crate::shared::check::{at_least, take};
use crate::shared::entry::Entry;
use crate::shared::lists::{Unique, too_many};
use crate::shared::resources::Resources;
use crate::shared::value::{Name, Text};

/// The maximum number of jobs of one service.
const JOBS: usize = 32;
/// The maximum length of a command with its arguments, in bytes.
const COMMAND_BYTES: usize = 1000;
const DEFAULT_TIMEOUT_MS: u64 = 3_600_000;

/// A [scheduled command](../configure/jobs.md#scheduled-jobs) of the preceding `[[service]]`, which may
/// have 32.
///
/// Change: live
#[derive(Clone, Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    name: Text<Name>,
    /// The five fields of a crontab line, in UTC: `"30 2 * * *"`; or a name such as `"@hourly"`.
    schedule: Spanned<String>,
    /// The program and its arguments: `["php", "cron.php"]`.
    command: Spanned<Vec<String>>,
    /// After this time it gets SIGTERM, and 5 s later SIGKILL.
    ///
    /// Default: `"60min"`
    timeout: Option<Text<Duration>>,
}

/// The times of a job, in UTC.
#[derive(Clone, Debug)]
pub struct Schedule(Cron);

impl Schedule {
    /// Reads the five fields of crontab(5), or a name such as `@daily`.
    ///
    /// # Errors
    /// Why the text is not a schedule.
    pub fn parse(text: &str) -> Result<Schedule, String> {
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed);
        parser.build().parse(text).map(Schedule).map_err(|error| error.to_string())
    }

    /// Whether the job is due in `minute`, which counts minutes since the Unix epoch.
    #[must_use]
    pub fn includes(&self, minute: u64) -> bool {
        let time = i64::try_from(minute * 60).ok().and_then(DateTime::from_timestamp_secs);
        time.is_some_and(|time| self.0.is_time_matching(&time.naive_utc()).unwrap_or(false))
    }

    /// Every combination of day, month and weekday occurs within 28 years.
    fn is_ever_due(&self) -> bool {
        let pattern = &self.0.pattern;
        DateTime::UNIX_EPOCH.date_naive().iter_days().take(28 * 366).any(|day| {
            let weekday = Weekday::from_days_from_sunday(day.weekday().num_days_from_sunday());
            pattern.month_match(day.month()).unwrap_or(false)
                && pattern.day_match(day.year(), day.month(), day.day(), weekday).unwrap_or(false)
        })
    }
}

pub(super) fn read(sink: &mut Sink<'_>, tables: Vec<Entry<Table>>) -> Vec<Job> {
    let spans = Vec::from_iter(tables.iter().map(|table| table.span.clone()));
    too_many(sink, "jobs in one service", &spans, JOBS);
    let mut names = Unique::new();
    let job = |Entry { value: Table { name, schedule, command, timeout }, .. }| {
        let wrong = match Schedule::parse(schedule.get_ref()) {
            Ok(times) => (!times.is_ever_due()).then(|| "no date matches it".to_owned()),
            Err(why) => Some(why),
        };
        if let Some(why) = wrong {
            sink.error(&schedule, "this is not a valid schedule")
                .because(why)
                .help("write minute, hour, day, month and weekday as in a crontab: \"30 2 * * *\"");
        }
        let whole = command.get_ref().concat();
        let is_program = |word: &String| !word.is_empty() && !word.contains(' ');
        if !command.get_ref().first().is_some_and(is_program)
            || whole.contains('\0')
            || whole.len() > COMMAND_BYTES
        {
            sink.error(&command, "this is not a valid command").help(format!(
                "list the program and each argument, in at most {COMMAND_BYTES} bytes: [\"php\", \"cron.php\"]"
            ));
        }
        let timeout = at_least(sink, timeout, "timeout", DEFAULT_TIMEOUT_MS, 1_000);
        let name = take(sink, name)?;
        if let Some(first) = names.insert(name.get_ref().0.clone(), name.span()) {
            sink.error(&name, "the service has two jobs with this name")
                .see(first, "the first")
                .help("rename one of them");
        }
        Some(Job {
            name: name.into_inner().0,
            schedule: schedule.into_inner(),
            command: command.into_inner(),
            timeout: timeout?,
        })
    };
    tables.into_iter().take(JOBS).filter_map(job).collect()
}

/// Refuses jobs of a clone unless one of its instances is promoted, which then runs them.
pub(crate) fn refuse_in_clones(sink: &mut Sink<'_>, groups: &[Group], resources: &Resources) {
    for (at, clone) in groups.iter().enumerate().filter(|(_, group)| group.clones.is_some()) {
        let is_promoted = groups.iter().any(|group| group.promotes == Some(at));
        for position in clone.members.iter().filter_map(|member| member.service()) {
            let service = &resources.services[position];
            let has_one_node = is_promoted && service.has_role();
            if !has_one_node && !service.jobs.is_empty() {
                sink.error(
                    resources.name(Member::Service(position)),
                    "a service of a clone cannot have jobs",
                )
                .because("a job runs on one node, and this service runs on several")
                .help("move the jobs to a service in a group without `clones`");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_mean_what_they_mean_in_a_crontab() {
        // The week from Monday, 4 January 2027.
        let week = 1_799_020_800 / 60..1_799_020_800 / 60 + 7 * 1440;
        for (text, count, first) in [
            ("* * * * *", 10_080, 0),
            ("*/15\t9-17 * * mon-fri", 180, 540),
            ("30 2 * * 0", 1, 6 * 1440 + 150),
            ("30 02 * jan 7", 1, 6 * 1440 + 150),
            ("0 0 5 * 3", 2, 1440),
            ("@daily", 7, 0),
        ] {
            let schedule = Schedule::parse(text).unwrap();
            let due = Vec::from_iter(week.clone().filter(|minute| schedule.includes(*minute)));
            assert_eq!((due.len(), due[0] - week.start), (count, first), "{text}");
        }
        for text in
            ["", "* * * *", "0 * * * * *", "60 * * * *", "*/0 * * * *", "@reboot", "0 0 30 2 *"]
        {
            assert!(!Schedule::parse(text).is_ok_and(|times| times.is_ever_due()), "{text}");
        }
    }
}
