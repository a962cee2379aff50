//! The node's log: a ring of lines, in which the newest replace the oldest.
//!
//! Each line goes to the console once, through [`Log::poll`]. The admin process can read it again
//! through [`Log::page`]. Writing never blocks: a line that is too long is cut, and a reader that
//! is too slow sees a gap in `seq`.

use core::fmt;

use heapless::{Deque, String, Vec};
use kodo_engine::Now;
use kodo_engine::surface::Level;

use crate::fact::LogClass;
use crate::io::LogLine;
use crate::limits;
use crate::text::TruncatingWriter;

/// The ring and its sequence numbers.
#[derive(Debug, Default)]
pub(crate) struct Log {
    lines: Deque<LogLine, { limits::LOG_RING }>,
    /// Sequence number of the next line.
    next: u64,
    /// Sequence number of the next line that `poll` returns.
    polled: u64,
    /// Number of alerts, and the newest one, which is kept when the ring drops its line.
    alerts: u32,
    alert: Option<(Now, String<{ limits::LOG_TEXT }>)>,
}

impl Log {
    pub(crate) fn write(&mut self, at: Now, class: LogClass, text: fmt::Arguments<'_>) {
        self.write_with(at, class, |out| fmt::Write::write_fmt(out, text));
    }

    /// Writes the line that `render` writes, cut if it is too long.
    pub(crate) fn write_with(
        &mut self,
        at: Now,
        class: LogClass,
        render: impl FnOnce(&mut TruncatingWriter<'_>) -> fmt::Result,
    ) {
        let mut text = String::new();
        // `TruncatingWriter` never fails: the beginning of a line that is too long is still useful.
        let _ = render(&mut TruncatingWriter(&mut text));
        let (level, fact) = class.into_parts();
        if level == Level::Alert {
            self.alerts = self.alerts.saturating_add(1);
            self.alert = Some((at, text.clone()));
        }
        if self.lines.is_full() {
            self.lines.pop_front();
        }
        let line = LogLine { seq: self.next, at, level, text, fact };
        self.next += 1;
        let pushed = self.lines.push_back(line);
        debug_assert!(pushed.is_ok(), "there is room after a pop");
    }

    /// The oldest line that `poll` has not returned yet.
    pub(crate) fn poll(&mut self) -> Option<LogLine> {
        let line = self.lines_from(self.polled).next()?.clone();
        self.polled = line.seq + 1;
        Some(line)
    }

    /// The lines of the ring from this sequence number on. The numbers have no gap.
    fn lines_from(&self, seq: u64) -> impl Iterator<Item = &LogLine> {
        let oldest = self.next - self.lines.len() as u64;
        let skipped = usize::try_from(seq.saturating_sub(oldest)).unwrap_or(usize::MAX);
        (skipped..self.lines.len()).filter_map(|n| self.lines.get(n))
    }

    /// One page of lines from `from` on, and the number to continue from.
    pub(crate) fn page(&self, from: u64) -> (Vec<LogLine, { limits::LOG_PAGE }>, u64) {
        let page = self.lines_from(from).take(limits::LOG_PAGE).cloned();
        let lines: Vec<LogLine, { limits::LOG_PAGE }> = page.collect();
        let next = lines.last().map_or(from.min(self.next), |line| line.seq + 1);
        (lines, next)
    }

    /// The number of alerts, and the newest one with its time.
    pub(crate) fn alerts(&self) -> (u32, Option<&(Now, String<{ limits::LOG_TEXT }>)>) {
        (self.alerts, self.alert.as_ref())
    }

    /// The text of the newest line.
    pub(crate) fn newest(&self) -> &str {
        self.lines.back().map_or("", |line| line.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_with_lines(lines: u64) -> Log {
        let mut log = Log::default();
        for n in 0..lines {
            log.write(Now::from_secs(n), LogClass::INFO, format_args!("line {n}"));
        }
        log
    }

    #[test]
    fn every_line_is_polled_once_in_order() {
        let mut log = log_with_lines(3);
        let mut seen = [0; 3];
        for slot in &mut seen {
            *slot = log.poll().expect("three lines").seq;
        }
        assert_eq!(seen, [0, 1, 2]);
        assert!(log.poll().is_none());
    }

    #[test]
    fn full_ring_drops_the_oldest_lines_and_leaves_a_gap_in_seq() {
        let mut log = log_with_lines(limits::LOG_RING as u64 + 5);
        assert_eq!(log.poll().expect("a line").seq, 5);
        assert_eq!(log.page(0).0[0].seq, 5);
    }

    #[test]
    fn paging_returns_every_line() {
        let log = log_with_lines(40);
        let mut from = 0;
        let mut count = 0;
        loop {
            let (lines, next) = log.page(from);
            if lines.is_empty() {
                assert_eq!(next, 40);
                break;
            }
            count += lines.len();
            from = next;
        }
        assert_eq!(count, 40);
    }

    #[test]
    fn the_newest_alert_outlives_the_ring() {
        let mut log = log_with_lines(1);
        assert_eq!(log.alerts(), (0, None));
        for n in 1..=2 {
            log.write(
                Now::from_secs(n),
                LogClass::alert(crate::fact::EventKind::Reset, ""),
                format_args!("fire {n}"),
            );
        }
        for _ in 0..limits::LOG_RING {
            log.write(Now::from_secs(9), LogClass::WARN, format_args!("smoke"));
        }
        let fire = "fire 2".try_into().expect("short");
        assert_eq!(log.alerts(), (2, Some(&(Now::from_secs(2), fire))));
    }

    #[test]
    fn long_line_is_truncated() {
        let mut log = Log::default();
        log.write(Now::ZERO, LogClass::WARN, format_args!("{:ö>300}", ""));
        assert_eq!(log.newest().len(), limits::LOG_TEXT);
    }
}
