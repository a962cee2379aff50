//! Formats single values for people and programs.

use std::fmt::Display;

use itertools::Itertools as _;
use kodo_api::{Group, LogLine};

/// Where a group runs.
pub(crate) fn place(group: &Group) -> String {
    match (&group.holder, group.clones) {
        (Some(holder), _) => format!("on {holder}"),
        (None, Some(clones)) if !group.nodes.is_empty() => {
            let nodes = group.nodes.join(", ");
            let runs = group.nodes.len();
            if runs < usize::from(clones) {
                format!("on {nodes} (ONLY {runs} of {clones})")
            } else {
                format!("on {nodes}")
            }
        }
        (None, _) => "NOWHERE".to_owned(),
    }
}

/// All counts that are not zero: `3 forged, 17 bytes of noise`.
pub(crate) fn counted<N: Copy + Default + Display + PartialEq>(counts: &[(N, &str)]) -> String {
    let some = counts.iter().filter(|(count, _)| *count != N::default());
    some.map(|(count, what)| format!("{count} {what}")).join(", ")
}

/// One line of the log, as on the node's console.
pub(crate) fn log_line(line: &LogLine) -> String {
    let seconds = line.at_us / 1_000_000;
    let micros = line.at_us % 1_000_000;
    let level = line.level.word();
    format!("[{seconds:>5}.{micros:06}] {level:<5} {}", line.text)
}

/// An address, with its port unless that is 0.
pub(crate) fn endpoint(socket: std::net::SocketAddr) -> String {
    if socket.port() == 0 { socket.ip().to_string() } else { socket.to_string() }
}

/// Milliseconds since 1970 in the format of RFC 3339.
pub(crate) fn format_timestamp(ms: u64) -> String {
    let time = time::OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000);
    let time = time.unwrap_or(time::OffsetDateTime::UNIX_EPOCH);
    let (hour, minute, second, milli) = time.to_hms_milli();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z", time.date())
}

/// Seconds since 1970, to the minute.
pub(crate) fn format_minute(seconds: u64) -> String {
    let time = format_timestamp(seconds.saturating_mul(1000)).replace('T', " ");
    format!("{time:.16} UTC")
}

/// Escapes control characters other than tabs, so that text from a node or a service cannot control
/// the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escape = |c: char| {
        if c.is_control() && c != '\t' { c.escape_default().to_string() } else { c.to_string() }
    };
    text.chars().map(escape).collect()
}

pub(crate) fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kodo_api::Level;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(printable("a\x1b[2J\r\u{9b}\té"), "a\\u{1b}[2J\\r\\u{9b}\té");
    }

    #[test]
    fn log_lines_align() {
        let line = |at_us, level, text: &str| {
            log_line(&LogLine { seq: 0, at_us, level, text: text.to_owned() })
        };
        assert_eq!(line(1_500_000, Level::Info, "up"), "[    1.500000] info  up");
        assert_eq!(line(98_765_000_042, Level::Alert, "x"), "[98765.000042] ALERT x");
    }
}
