//! Splits consoles into lines and finds the nodes' log lines.
//!
//! Owns the parser for log lines, `kodo[   12.345678] ALERT text`. Keeps everything else on a
//! console as it is, without terminal control sequences.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// A longer line is split.
const LINE_MAX: usize = 4096;

/// Severity of a node's log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Normal operation.
    Info,
    /// Needs a look.
    Warn,
    /// Needs an operator at once.
    Alert,
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Info => "info ",
            Self::Warn => "warn ",
            Self::Alert => "ALERT",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine<'a> {
    pub level: Level,
    /// The node's time since boot.
    pub uptime: Duration,
    pub text: &'a str,
}

/// Finds a node's log line in a console line. The kernel may have printed something before it.
pub fn log_line(line: &str) -> Option<LogLine<'_>> {
    let rest = &line[line.find("kodo[")? + "kodo[".len()..];
    let (uptime, rest) = rest.split_once(']')?;
    let uptime: f64 = uptime.trim().parse().ok().filter(|s| (0.0..1e9).contains(s))?;
    let (level, text) = rest.trim_start().split_once(' ')?;
    let level = match level {
        "info" => Level::Info,
        "warn" => Level::Warn,
        "ALERT" => Level::Alert,
        _ => return None,
    };
    let text = kernel_stamp(text).map_or(text, |at| &text[..at]);
    Some(LogLine { level, uptime: Duration::from_secs_f64(uptime), text: text.trim() })
}

/// Where a kernel message, `[    3.133155] …`, interrupts a line.
fn kernel_stamp(text: &str) -> Option<usize> {
    text.match_indices('[').map(|(at, _)| at).find(|at| {
        let stamp = text[at + 1..].split_once("] ").map_or("", |(stamp, _)| stamp).trim_start();
        let parts = stamp.split_once('.');
        let digits =
            |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        parts.is_some_and(|(whole, rest)| digits(whole) && rest.len() == 6 && digits(rest))
    })
}

/// Splits the output of a console into lines.
#[derive(Debug, Default)]
pub(crate) struct LineSplitter {
    partial: Vec<u8>,
    escape: EscapeState,
}

/// The position within an ANSI escape sequence.
#[derive(Debug, Default, PartialEq)]
enum EscapeState {
    #[default]
    None,
    Started,
    Sequence,
}

impl LineSplitter {
    /// Takes output and returns the complete lines that are not blank.
    pub(crate) fn take(&mut self, bytes: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        for &byte in bytes {
            match (&self.escape, byte) {
                (EscapeState::None, 0x1b) => self.escape = EscapeState::Started,
                (EscapeState::Started, b'[') => self.escape = EscapeState::Sequence,
                (EscapeState::Started, _) | (EscapeState::Sequence, 0x40..=0x7e) => {
                    // Full-screen output moves the cursor where other output ends a line.
                    if matches!(byte, b'H' | b'J' | b'f' | b'c') {
                        self.end_line(&mut lines);
                    }
                    self.escape = EscapeState::None;
                }
                (EscapeState::Sequence, _) | (EscapeState::None, b'\r' | 0) => {}
                (EscapeState::None, b'\n') => self.end_line(&mut lines),
                (EscapeState::None, byte) => {
                    self.partial.push(byte);
                    if self.partial.len() >= LINE_MAX {
                        self.end_line(&mut lines);
                    }
                }
            }
        }
        lines
    }

    fn end_line(&mut self, lines: &mut Vec<String>) {
        let line = String::from_utf8_lossy(&self.partial).trim_end().to_owned();
        self.partial.clear();
        if !line.is_empty() {
            lines.push(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_lines_are_found() {
        let line =
            "[    1.2] x kodo[   12.345678] ALERT www: taking over from node2: silent for 2004 ms";
        let log = log_line(line).unwrap();
        assert_eq!((log.level, log.uptime), (Level::Alert, Duration::from_micros(12_345_678)));
        assert_eq!(log.text, "www: taking over from node2: silent for 2004 ms");
        for other in
            ["kodo[", "kodo[x] info a", "kodo[1.0] panic a", "kodo[-1] info a", "[ 1.0] kernel", ""]
        {
            assert_eq!(log_line(other), None, "{other}");
        }
    }

    #[test]
    fn kernel_message_ends_a_log_line() {
        let text = |line: &'static str| log_line(line).unwrap().text;
        assert_eq!(text("kodo[ 3.1] info boot: a [b] 1.5[    3.133155] load x"), "boot: a [b] 1.5");
        assert_eq!(
            text("kodo[ 3.1] info [1.5] is not a stamp [ 2.25] either"),
            "[1.5] is not a stamp [ 2.25] either"
        );
    }

    #[test]
    fn splitter_joins_chunks_and_strips_escapes() {
        let mut lines = LineSplitter::default();
        assert!(lines.take(b"ab").is_empty());
        assert_eq!(
            lines.take(b"c\r\n\r\n\x1b[1;31mred\x1b[0m\x1b[2;1Hnext\n"),
            ["abc", "red", "next"]
        );
        assert_eq!(lines.take(&vec![b'x'; LINE_MAX + 1]).len(), 1);
    }
}
