//! The settings for a failed start, a failed stop, and an ill node.
//!
//! `moves` checks the settings for counted failures.

use super::take;
use crate::cluster::{Group, OnStopFailure};
use crate::diagnostic::Sink;
use crate::raw;

/// Reads these settings of a group; `None` if one of them is invalid.
pub(crate) fn read(sink: &mut Sink<'_>, table: &raw::Group, group: &mut Group) -> Option<()> {
    let health = table.health.clone().map(|text| take(sink, text));
    if let Some(stop) = &table.on_stop_failure {
        let stop = take(sink, stop.clone())?;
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
