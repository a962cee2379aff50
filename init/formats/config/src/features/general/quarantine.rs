//! `quarantine_exits` and `quarantine_window` of `[cluster]`: how often a node may die before it
//! runs nothing.

use core::time::Duration;

use kodo_engine::config::QuarantinePolicy;
use kodo_settings::time::ExactDuration;
use toml::Spanned;

use crate::diagnostic::DiagnosticSink;
use crate::shared::check::take_parsed;
use crate::shared::value::Text;

/// The default window. It is as long as the default `failure_timeout` of a group.
const DEFAULT_WINDOW: Duration = Duration::from_secs(600);
/// The shortest window. Real machines take minutes from power-on to their first heartbeat, so two
/// deaths that are closer together than this are rarely seen as two.
const MIN_WINDOW: Duration = Duration::from_secs(60);

/// Reads both settings. Without `quarantine_exits` no node is ever put into quarantine.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    exits: Option<Spanned<u8>>,
    window: Option<Text<Duration>>,
) -> Option<QuarantinePolicy> {
    let place = window.as_ref().map(Text::span);
    let time = match window {
        None => Some(DEFAULT_WINDOW),
        Some(text) => take_parsed(sink, text).map(|time| checked_window(sink, &time)),
    };
    let Some(exits) = exits else {
        if let Some(place) = place {
            sink.error(place, "`quarantine_window` has no effect")
                .because("quarantine is off unless `quarantine_exits` is set")
                .help("add a line such as `quarantine_exits = 3`, or remove this one");
        }
        return None;
    };
    if *exits.get_ref() == 0 {
        sink.error(&exits, "0 failures would quarantine every node")
            .because("a quarantined node runs nothing until `kodo online`")
            .help(
                "write 3 for the third consecutive node failure, or omit the key to disable \
                 quarantine",
            )
            .fix("3");
    }
    Some(QuarantinePolicy { exits: exits.into_inner(), window: time? })
}

/// Returns the window, and reports an error if it is too short.
fn checked_window(sink: &mut DiagnosticSink<'_>, time: &Spanned<Duration>) -> Duration {
    let value = *time.get_ref();
    if value < MIN_WINDOW {
        sink.error(
            time,
            format!("node failures expire after {}, before they can add up", ExactDuration(value)),
        )
        .because(
            "each failure must follow the previous one within this time, but a machine has to \
             boot and rejoin before it can fail again",
        )
        .help(format!("write {} or more", ExactDuration(MIN_WINDOW)))
        .fix(format!("\"{}\"", ExactDuration(MIN_WINDOW)));
    }
    value
}
