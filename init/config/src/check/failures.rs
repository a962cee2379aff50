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
            sink.note(&stop, "what cannot be stopped stays where it is, and nobody takes it over")
                .because(
                    "with \"block\" a node goes on although a stop failed there. As long as an address, or anything of a guarded \
                     group, may still act on it, no other node takes the group, until an operator says `kodo cleanup`. A node that is \
                     cut off from the others, or told to leave, is reset all the same: the others count on it",
                )
                .help("\"fence\" resets the node at once, and another one serves; it is what is done without this line");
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
