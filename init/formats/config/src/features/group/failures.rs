//! The settings for a failed start, a failed stop, and an unhealthy node.
//!
//! `moves` checks the settings for counted failures.

use kodo_engine::config::{HealthRule, OnStopFailure};

use crate::cluster::Group;
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::take_parsed;
use crate::shared::value::Choice;

impl Choice for HealthRule {
    const WHAT: &'static str = "a policy for unhealthy nodes";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("none", Self::None),
        ("migrate-on-red", Self::MigrateOnRed),
        ("only-green", Self::OnlyGreen),
    ];
}

impl Choice for OnStopFailure {
    const WHAT: &'static str = "a policy for failed stops";
    const WORDS: &'static [(&'static str, Self)] =
        &[("fence", Self::Fence), ("block", Self::Block)];
}

/// Copies the failure settings from `table` to `group`; `None` if one of them is invalid.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    table: &super::Table,
    group: &mut Group,
) -> Option<()> {
    let health = table.health.clone().map(|text| take_parsed(sink, text));
    if let Some(stop) = &table.on_stop_failure {
        let stop = take_parsed(sink, stop.clone())?;
        if *stop.get_ref() == OnStopFailure::Block {
            sink.note(&stop, "a group that fails to stop stays on its node and does not fail over")
                .because(
                    "with \"block\" a node keeps running after a failed stop. While a VIP or \
                     any member of a guarded group may still be active there, no other node \
                     starts the group until an operator runs `kodo cleanup`. A node that is \
                     isolated or told to leave is still reset, because the other nodes rely on \
                     that",
                )
                .help(
                    "the default, \"fence\", resets the node at once so that another node \
                     takes over",
                );
        }
        group.on_stop_failure = stop.into_inner();
    }
    if let Some(health) = health {
        group.health = health?.into_inner();
    }
    let fatal = table.start_failure_is_fatal.as_ref();
    group.start_failure_is_fatal = fatal.is_none_or(|fatal| *fatal.get_ref());
    group.retry_when_down = table.retry_when_down.as_ref().is_none_or(|retry| *retry.get_ref());
    Some(())
}
