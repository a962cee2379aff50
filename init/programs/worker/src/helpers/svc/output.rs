//! The output of a service or a job, as lines of limited length at a limited rate.
//!
//! A program that writes too much loses lines, but cannot block or slow down anything.

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::time::Duration;

/// Bytes of one line. The rest of a longer one is replaced by [`CUT`].
const MAX_LINE: usize = 1024;
const CUT: &str = " [cut]";
/// The burst size of the rate limit, in lines: enough for several tracebacks.
const BURST: u32 = 500;
/// Time after which one more line may pass.
const REFILL: Duration = Duration::from_millis(100);
/// Bytes of one read.
const READ_BYTES: usize = 16 << 10;
/// The number of reads needed to drain a pipe of the default size and reach end of file.
pub(super) const DRAIN: usize = 5;
/// Limits for the last lines that a failure message quotes.
const TAIL_LINES: usize = 10;
const TAIL_BYTES: usize = 500;
/// Bytes of last lines that an alert has room for. It would cut off the very last one.
const ALERT_BYTES: usize = 130;

/// A rate limit for lines.
#[derive(Debug, Default)]
pub(super) struct RateLimit {
    /// When the whole burst is allowed again.
    full_at: Duration,
}

impl RateLimit {
    /// Takes a token from a bucket that holds `burst` tokens. Returns whether a line may pass.
    pub(super) fn take_token(&mut self, now: Duration, burst: u32) -> bool {
        let is_allowed = self.full_at + REFILL <= now + REFILL * burst;
        if is_allowed {
            self.full_at = self.full_at.max(now) + REFILL;
        }
        is_allowed
    }
}

#[derive(Debug, Default)]
pub(super) struct Output {
    /// `None` once no process can write.
    pub(super) pipe: Option<OwnedFd>,
    line: Vec<u8>,
    rate: RateLimit,
    /// Lines that were lost since the last one that passed.
    pub(super) dropped: usize,
    /// The last distinct unindented lines, including dropped lines and lines of earlier runs.
    pub(super) tail: VecDeque<String>,
}

impl Output {
    /// Switches to the pipe of a new run, and resets everything except `tail`.
    pub(super) fn open(&mut self, pipe: OwnedFd) {
        *self =
            Output { pipe: Some(pipe), tail: std::mem::take(&mut self.tail), ..Output::default() };
    }

    /// Reads once, without waiting. Returns the lines that may pass, and the pipe if it has ended.
    pub(super) fn read(&mut self, now: Duration) -> (Vec<String>, Option<OwnedFd>) {
        let mut buffer = [0; READ_BYTES];
        match self.pipe.as_ref().map(|pipe| kodo_sys::tty::read(pipe, &mut buffer)) {
            Some(Ok(length @ 1..)) => (self.split_lines(now, &buffer[..length]), None),
            Some(Err(error)) if kodo_sys::would_block(&error) => (Vec::new(), None),
            _ => (self.split_lines(now, b"\n"), self.pipe.take()),
        }
    }

    /// Splits `bytes` into lines, and returns the complete lines that the rate limit lets pass.
    fn split_lines(&mut self, now: Duration, bytes: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        for byte in bytes {
            if *byte == b'\n' {
                lines.extend(self.end_line(now));
            } else if self.line.len() < MAX_LINE {
                self.line.push(*byte);
            } else if self.line.len() == MAX_LINE {
                self.line.extend(CUT.bytes());
            }
        }
        lines
    }

    /// Completes the buffered line. Returns it, unless it is empty or the rate limit drops it.
    fn end_line(&mut self, now: Duration) -> Option<String> {
        let text = printable(&String::from_utf8_lossy(&self.line));
        self.line.clear();
        if text.is_empty() {
            return None;
        }
        let passing = match (self.rate.take_token(now, BURST), self.dropped) {
            (false, _) => None,
            (true, 0) => Some(text.clone()),
            (true, dropped) => Some(format!("{text} ({dropped} earlier lines dropped)")),
        };
        self.dropped = if passing.is_some() { 0 } else { self.dropped + 1 };
        // The frames of a traceback are indented, and would displace its message.
        if !text.starts_with([' ', '\t']) {
            self.tail.retain(|known| *known != text);
            self.tail.push_back(text);
            self.tail.drain(..self.tail.len().saturating_sub(TAIL_LINES));
        }
        passing
    }

    /// The last lines, as far as they fit into a message.
    pub(super) fn tail(&self) -> Vec<&str> {
        let mut bytes = 0;
        let lines =
            self.tail.iter().rev().map(|line| &line[..line.floor_char_boundary(TAIL_BYTES / 2)]);
        let mut lines: Vec<_> = lines
            .take_while(|line| {
                bytes += line.len() + 3;
                bytes <= TAIL_BYTES
            })
            .collect();
        lines.reverse();
        lines
    }

    /// Forgets the last lines that do not fit into an alert, except the very last.
    pub(super) fn shorten_tail(&mut self) {
        let bytes = |tail: &VecDeque<String>| tail.iter().map(|line| line.len() + 3).sum::<usize>();
        while self.tail.len() > 1 && bytes(&self.tail) > ALERT_BYTES {
            self.tail.pop_front();
        }
    }

    /// The reason for a failure, followed by the last lines.
    pub(super) fn explain(&self, why: &str) -> String {
        if self.tail.is_empty() {
            format!("{why}; it printed nothing")
        } else {
            format!("{why}; last output: {}", self.tail().join(" | "))
        }
    }
}

/// Removes control characters, and control sequences such as colours (ECMA-48, section 5.4).
fn printable(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    text.extend(parts.filter_map(|part| Some(part.split_once(|c| matches!(c, '@'..='~'))?.1)));
    text.replace(|c: char| c.is_control() && c != '\t', "")
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_come_whole_cut_and_without_control_characters() {
        let mut output = Output::default();
        assert!(output.split_lines(Duration::ZERO, b"half").is_empty());
        assert_eq!(
            output.split_lines(Duration::ZERO, b" done\n\n\x1b[1;31mred\x1b[0m\r\n"),
            ["half done", "red"]
        );
        let long = [vec![b'x'; 10_000], vec![b'\n']].concat();
        assert_eq!(output.split_lines(Duration::ZERO, &long), ["x".repeat(1024) + " [cut]"]);
    }

    #[test]
    fn alert_has_room_for_the_last_line() {
        let mut output = Output::default();
        output.split_lines(Duration::ZERO, ("x".repeat(120) + "\nwriting\ndisk full\n").as_bytes());
        output.shorten_tail();
        assert_eq!(output.tail(), ["writing", "disk full"]);
    }

    #[test]
    fn flood_is_rate_limited_and_its_last_line_is_quoted() {
        let mut output = Output::default();
        let flood = "Traceback\n  frame\n".repeat(500) + "KeyError\n";
        assert_eq!(output.split_lines(Duration::ZERO, flood.as_bytes()).len(), 500);
        assert_eq!(output.explain("it exited"), "it exited; last output: Traceback | KeyError");
        assert_eq!(
            output.split_lines(Duration::from_secs(1), b"calm\n"),
            ["calm (501 earlier lines dropped)"]
        );
    }
}
