//! `[[service.job]]`: a command that runs in a service's root at the times of a crontab line.

use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_settings::service::TimeZone;
use kodo_settings::time::ExactDuration;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Group, Job, Member};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{duration_at_least, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::resources::Resources;
use crate::shared::secrets::{FileKind, Loader, TIME_ZONE};
use crate::shared::value::{Name, Text};
use kodo_settings::schedule::Schedule;

/// The maximum number of jobs of one service.
const MAX_JOBS: usize = 32;
/// The maximum length of a command with its arguments, in bytes.
const MAX_COMMAND_BYTES: usize = 1000;
const DEFAULT_TIMEOUT_MS: u64 = 3_600_000;

/// A [scheduled command](../configure/jobs.md#scheduled-jobs) of the preceding `[[service]]`, which
/// may have 32.
///
/// Change: live
#[derive(Clone, Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    name: Text<Name>,
    /// The five fields of a crontab line: `"30 2 * * *"`; or a name such as `"@hourly"`.
    schedule: Spanned<String>,
    /// The [time zone](../configure/jobs.md#time-zones) of the `schedule`: `"Europe/Berlin"`.
    ///
    /// Default: UTC
    time_zone: Option<Spanned<String>>,
    /// The program and its arguments: `["php", "cron.php"]`.
    command: Spanned<Vec<String>>,
    /// After this time it gets SIGTERM, and 5 s later SIGKILL.
    ///
    /// Default: `"60min"`
    timeout: Option<Text<Duration>>,
    /// A missed or failed run is [made up](../configure/jobs.md#jobs-that-must-not-be-missed), and
    /// without a successful run for this long, the job is overdue.
    ///
    /// Default: none
    max_age: Option<Text<Duration>>,
}

/// Parses a schedule, or reports why it is not valid.
pub(crate) fn read_schedule(
    sink: &mut DiagnosticSink<'_>,
    text: &Spanned<String>,
) -> Option<Schedule> {
    let why = match Schedule::parse(text.get_ref()) {
        Ok(times) if times.is_ever_due() => return Some(times),
        Ok(_) => "no date matches it".to_owned(),
        Err(why) => why,
    };
    sink.error(text, "this is not a valid schedule")
        .because(why)
        .help("write minute, hour, day, month and weekday as in a crontab: \"30 2 * * *\"");
    None
}

/// Reads a `max_age`, and refuses one with which a job of this `schedule` would regularly be
/// overdue.
pub(crate) fn read_max_age(
    sink: &mut DiagnosticSink<'_>,
    text: Option<Text<Duration>>,
    schedule: &str,
) -> Option<Duration> {
    let age = take_parsed(sink, text?)?;
    let interval = Schedule::parse(schedule).ok().filter(Schedule::is_ever_due)?.longest_interval();
    if *age.get_ref() <= interval {
        sink.error(&age, "this `max_age` passes between two runs").help(format!(
            "write more than {}, plus the time that a run takes",
            ExactDuration(interval)
        ));
    }
    Some(age.into_inner())
}

/// Looks up the rule of a time zone.
fn zone_rule(
    sink: &mut DiagnosticSink<'_>,
    name: &Spanned<String>,
    load: Loader<'_>,
) -> Option<String> {
    let rule =
        load(FileKind::Recipe, &format!("{TIME_ZONE}{}", name.get_ref())).map_err(String::from);
    let checked = rule.and_then(|rule| Schedule::parse("@daily")?.in_zone(&rule).map(|_| rule));
    let help = "write a name such as \"Europe/Berlin\"; this host needs the package tzdata for it";
    let refuse = |why| _ = sink.error(name, "this time zone is unknown").because(why).help(help);
    checked.map_err(refuse).ok()
}

/// Warns of an argument that only a shell would understand.
fn warn_of_shell_syntax(sink: &mut DiagnosticSink<'_>, command: &Spanned<Vec<String>>) {
    let is_operator = |word: &&String| {
        let word = word.trim_start_matches(['1', '2']);
        ["|", "||", "&&", "<"].contains(&word) || word.starts_with('>') || word.starts_with("&>")
    };
    if let Some(word) = command.get_ref().iter().skip(1).find(is_operator) {
        sink.warning(command, format!("no shell runs a job, so `{word}` is an ordinary argument"))
            .help("write [\"sh\", \"-c\", \"...\"], or remove it: the log gets the job's output");
    }
}

/// Reads the jobs of a service. `has_cron_tz`: it has that variable.
pub(super) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Entry<Table>>,
    has_cron_tz: bool,
    load: Loader<'_>,
) -> Vec<Job> {
    let spans: Vec<_> = tables.iter().map(|table| table.span.clone()).collect();
    refuse_too_many(sink, "jobs in one service", &spans, MAX_JOBS);
    let mut names = UniqueValues::new();
    let job = |Entry { value: table, .. }| {
        let Table { name, schedule, time_zone, command, timeout, max_age } = table;
        self::read_schedule(sink, &schedule);
        if has_cron_tz && time_zone.is_none() {
            sink.warning(&schedule, "this schedule is in UTC: `CRON_TZ` has no effect on it")
                .help("add `time_zone` to the job");
        }
        let time_zone = time_zone.and_then(|name| {
            Some(TimeZone { rule: zone_rule(sink, &name, load)?, name: name.into_inner() })
        });
        warn_of_shell_syntax(sink, &command);
        let max_age = self::read_max_age(sink, max_age, schedule.get_ref());
        let whole = command.get_ref().concat();
        let is_program = |word: &String| !word.is_empty() && !word.contains(' ');
        if !command.get_ref().first().is_some_and(is_program)
            || whole.contains('\0')
            || whole.len() > MAX_COMMAND_BYTES
        {
            sink.error(&command, "this is not a valid command").help(format!(
                "list the program and each argument, in at most {MAX_COMMAND_BYTES} bytes: [\"php\", \"cron.php\"]"
            ));
        }
        let timeout = duration_at_least(sink, timeout, "timeout", DEFAULT_TIMEOUT_MS, 1_000);
        let name = take_parsed(sink, name)?;
        if let Some(first) = names.insert(name.get_ref().0.clone(), name.span()) {
            sink.error(&name, "the service has two jobs with this name")
                .see(first, "the first")
                .help("rename one of them");
        }
        Some(Job {
            name: name.into_inner().0,
            schedule: schedule.into_inner(),
            time_zone,
            command: command.into_inner(),
            timeout: timeout?,
            max_age,
            begins_at_once: false,
        })
    };
    tables.into_iter().take(MAX_JOBS).filter_map(job).collect()
}

/// Refuses jobs of a clone unless one of its instances is promoted, which then runs them.
pub(crate) fn refuse_in_clones(
    sink: &mut DiagnosticSink<'_>,
    groups: &[Group],
    resources: &Resources,
) {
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
