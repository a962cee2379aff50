//! The witness's log, in the format of a node's console.
//!
//! A thread of its own writes it, so that a blocked or closed output never delays a vote.

use std::io::{self, Write};
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

use kodo_api::Level;

use super::server::LogLine;

/// The maximum number of queued lines. Further lines are counted and dropped.
const QUEUED: usize = 1024;

pub(super) struct Log {
    queue: SyncSender<String>,
    dropped: u64,
}

impl Log {
    pub(super) fn start(mut out: impl Write + Send + 'static) -> io::Result<Log> {
        let (queue, lines) = mpsc::sync_channel::<String>(QUEUED);
        std::thread::Builder::new().spawn(move || {
            for line in lines {
                // Ignore a write error: there is nowhere to report it.
                let _ = out.write_all(line.as_bytes());
            }
        })?;
        Ok(Log { queue, dropped: 0 })
    }

    /// Queues a line, with the time since the start.
    pub(super) fn write(&mut self, at: Duration, line: &LogLine) {
        let format = |level: Level, text: &str| {
            format!(
                "kodo[{:>5}.{:06}] {:<5} {text}\n",
                at.as_secs(),
                at.subsec_micros(),
                level.word()
            )
        };
        let mut text = format(line.level, &line.text);
        if self.dropped > 0 {
            let loss = format!("{} log lines were dropped: the output was blocked", self.dropped);
            text.insert_str(0, &format(Level::Warn, &loss));
        }
        self.dropped = if self.queue.try_send(text).is_ok() { 0 } else { self.dropped + 1 };
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufRead as _;

    use super::*;

    #[test]
    fn blocked_output_drops_lines_and_reports_that() {
        let (reader, writer) = io::pipe().unwrap();
        let mut log = Log::start(writer).unwrap();
        let line = LogLine { level: Level::Info, text: "x".repeat(1000) };
        for _ in 0..4 * QUEUED {
            log.write(Duration::ZERO, &line);
        }
        assert!(log.dropped > 0);
        let mut lines = io::BufReader::new(reader)
            .lines()
            .take(4 * QUEUED)
            .inspect(|_| log.write(Duration::ZERO, &line));
        assert!(lines.any(|read| read.unwrap().contains("log lines were dropped")));
    }
}
