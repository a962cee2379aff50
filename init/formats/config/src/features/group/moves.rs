//! When a group moves by itself: failback, stickiness, and limits for failures.
//!
//! Checks these settings by themselves and against the timeouts of the group's members. Other
//! modules check where the group may run.

use core::ops::Range;
use core::time::Duration;

use kodo_engine::config::{Failback, SCORES, Score};
use kodo_settings::time::ExactDuration;
use toml::Spanned;

use crate::cluster::{Group, Member};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{duration_at_least, optional_value};
use crate::shared::entry::Entry;
use crate::shared::resources::Resources;
use crate::shared::value::{Choice, Text};

/// The values of `failback`. Its delay is a key of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailbackRule {
    Auto,
    Delayed,
    Manual,
}

impl Choice for FailbackRule {
    const WHAT: &'static str = "a failback rule";
    const WORDS: &'static [(&'static str, Self)] =
        &[("auto", Self::Auto), ("delayed", Self::Delayed), ("manual", Self::Manual)];
}

/// Reads these settings of a group; `None` if one of them is invalid. `name` is the place of the
/// group's name.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    table: &Entry<super::Table>,
    name: &Range<usize>,
    members: &[Spanned<Member>],
    resources: &Resources,
    group: &mut Group,
) -> Option<()> {
    let raw = &table.value;
    group.migration_threshold = read_migration_threshold(sink, raw.migration_threshold.as_ref());
    let default = u64::try_from(group.failure_timeout.as_millis()).unwrap_or(u64::MAX);
    let timeout =
        duration_at_least(sink, raw.failure_timeout.clone(), "failure_timeout", default, 1_000);
    if let Some(timeout) = timeout {
        let place = table.place("failure_timeout");
        check_failure_timeout(sink, timeout, place, name.clone(), members, resources);
    }
    let rule = raw.failback.clone().map(|text| optional_value(sink, Some(text)));
    let is_rule_valid = rule != Some(None);
    let rule = rule.flatten().unwrap_or(FailbackRule::Manual);
    let place = table.place("failback").filter(|_| is_rule_valid);
    let automatic_failback_span = place.clone().filter(|_| rule != FailbackRule::Manual);
    match table.place("clones").zip(automatic_failback_span.or(table.place("stickiness"))) {
        Some((clones, place)) => {
            sink.error(place, "a clone has no failback")
                .see(clones, "it runs on several nodes at once")
                .because(
                    "a running instance stays where it is; a returning node gets the next \
                     unplaced instance",
                )
                .help("remove `failback`, `failback_delay` and `stickiness`");
        }
        None if is_rule_valid => {
            check_stickiness(sink, raw.stickiness.as_ref(), rule, place.as_ref());
        }
        None => {}
    }
    let failback = read_failback(sink, rule, place, raw.failback_delay.clone(), is_rule_valid);
    group.stickiness = raw.stickiness.as_ref().map_or(0, |value| *value.get_ref());
    group.failback = failback.filter(|_| is_rule_valid)?;
    group.failure_timeout = timeout?;
    Some(())
}

fn read_migration_threshold(sink: &mut DiagnosticSink<'_>, value: Option<&Spanned<u8>>) -> u8 {
    let Some(value) = value else { return 3 };
    if *value.get_ref() == 0 {
        sink.error(value, "a `migration_threshold` of 0 would ban every node at once")
            .help("write 1 to move the group at the first failure")
            .fix("1");
    }
    *value.get_ref()
}

/// Refuses a `failure_timeout` that ends before the next failure can be noticed. `place` is where
/// it is written, if it is; `name` is the place of the group's name.
pub(crate) fn check_failure_timeout(
    sink: &mut DiagnosticSink<'_>,
    timeout: Duration,
    place: Option<Range<usize>>,
    name: Range<usize>,
    members: &[Spanned<Member>],
    resources: &Resources,
) {
    let is_default = place.is_none();
    let place = place.unwrap_or(name);
    let services = members.iter().filter_map(|member| {
        let at = member.get_ref().service()?;
        Some((member.span(), &resources.services[at]))
    });
    let times = services.flat_map(|(place, service)| {
        let start = (
            service.original_start_timeout(),
            "start",
            ", or shorten `start_timeout`",
            place.clone(),
        );
        [start, (service.stop_timeout, "stop", ", or shorten `stop_timeout`", place)]
    });
    let volumes = members.iter().filter_map(|member| {
        let volume = &resources.volumes[member.get_ref().volume()?];
        Some((volume.start_timeout(), "start", "", member.span()))
    });
    let Some((longest, what, other_remedy, member)) =
        times.chain(volumes).max_by_key(|(time, ..)| *time)
    else {
        return;
    };
    if timeout > longest {
        return;
    }
    let longest = ExactDuration(longest);
    let timeout = ExactDuration(timeout);
    let item =
        sink.error(place, format!("failures expire after {timeout}, before they can add up"));
    if is_default {
        item.label(format!("`failure_timeout` is {timeout} by default"));
    }
    item.see(member, format!("a {what} of this member may take {longest}"))
        .because(format!(
            "a {what} that hangs fails every {longest}; by then the previous failure has \
             expired, so `migration_threshold` is never reached"
        ))
        .help(format!("write a `failure_timeout` of several times {longest}{other_remedy}"));
}

/// Refuses stickiness that is out of range, or useless because the group never moves by itself.
fn check_stickiness(
    sink: &mut DiagnosticSink<'_>,
    stickiness: Option<&Spanned<Score>>,
    rule: FailbackRule,
    place: Option<&Range<usize>>,
) {
    let Some(value) = stickiness else { return };
    let score = *value.get_ref();
    if score < 0 || !SCORES.contains(&score) {
        sink.error(value, format!("the stickiness {score} is out of range"))
            .because(
                "stickiness is the score by which another node must be better before the group \
                 moves there",
            )
            .help(format!("write 0 to {}", SCORES.end()));
    } else if rule == FailbackRule::Manual {
        let item = sink.error(value, "`stickiness` has no effect");
        match place {
            Some(place) => item.see(place, "the group moves back only on an operator's command"),
            None => item.label("`failback` is \"manual\" by default"),
        }
        .because("with `failback = \"manual\"` the group never moves to a better node by itself")
        .help("write `failback = \"auto\"` or \"delayed\", or remove `stickiness`");
    }
}

/// Joins the failback rule with its delay. `place` is where `failback` is written, if it is.
fn read_failback(
    sink: &mut DiagnosticSink<'_>,
    rule: FailbackRule,
    place: Option<Range<usize>>,
    delay: Option<Text<Duration>>,
    is_rule_valid: bool,
) -> Option<Failback> {
    let written = delay.as_ref().map(Text::span);
    let time = duration_at_least(sink, delay, "failback_delay", 0, 1_000)?;
    match (rule, written) {
        (FailbackRule::Delayed, None) => {
            sink.error(place.unwrap_or(0..0), "`failback = \"delayed\"` has no `failback_delay`")
                .because(
                    "the group fails back when the preferred node has been healthy for that long",
                )
                .help("add a line such as `failback_delay = \"5min\"`");
        }
        (FailbackRule::Auto | FailbackRule::Manual, Some(written)) if is_rule_valid => {
            let item = sink.error(written, "`failback_delay` has no effect");
            match place {
                Some(place) => item.see(place, "only \"delayed\" waits"),
                None => item.label("`failback` is \"manual\" by default"),
            }
            .help("write `failback = \"delayed\"`, or remove `failback_delay`");
        }
        _ => {}
    }
    Some(match rule {
        FailbackRule::Auto => Failback::Auto,
        FailbackRule::Delayed => Failback::Delayed(time),
        FailbackRule::Manual => Failback::Manual,
    })
}
