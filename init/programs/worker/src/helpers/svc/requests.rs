//! Passes a service's request log on to the notify process, in batches.
//!
//! The pipe is always read, so the service never blocks. Lines that do not fit into the backlog are
//! dropped and counted.

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_processes::notify::RequestLogBatch;
use kodo_sys::{Result, process};

/// Bytes that the pipe holds, and bytes that may wait for the notify process.
const BACKLOG: usize = 1 << 20;
/// Bytes of one read, and of one message.
const BATCH: usize = 32 << 10;
/// Bytes of a line. A syslog message has no room for more.
const LINE: usize = 2048;
/// The longest time that a line waits for its batch to fill.
const DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct RequestLog {
    pub(super) pipe: Option<OwnedFd>,
    line: Vec<u8>,
    batches: VecDeque<String>,
    lost: u64,
    /// When [`RequestLog::send`] is due.
    pub(super) due_at: Option<Duration>,
}

impl RequestLog {
    /// Drains the old pipe, and creates the pipe for a new process. Returns the write end.
    pub(super) fn open(&mut self, user: u32) -> Result<OwnedFd> {
        while self.read(Duration::ZERO) == Some(BATCH) {}
        let (reader, writer) = process::pipe(user)?;
        // A small pipe works too, unless this helper is busy.
        let _ = process::resize_pipe(&reader, BACKLOG);
        self.line.clear();
        self.pipe = Some(reader);
        Ok(writer)
    }

    /// Reads once, without waiting. Returns the number of bytes, or `None` if the pipe has ended.
    pub(super) fn read(&mut self, now: Duration) -> Option<usize> {
        let mut buffer = [0; BATCH];
        match kodo_sys::tty::read(self.pipe.as_ref()?, &mut buffer) {
            Ok(length @ 1..) => {
                self.split_lines(now, &buffer[..length]);
                Some(length)
            }
            Err(error) if kodo_sys::would_block(&error) => Some(0),
            _ => None,
        }
    }

    fn split_lines(&mut self, now: Duration, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(&part[..part.len().min(LINE - self.line.len())]);
            if part.ends_with(b"\n") {
                self.end_line(now);
            }
        }
    }

    /// Moves the buffered line into a batch, or counts it as lost if the backlog is full.
    fn end_line(&mut self, now: Duration) {
        let has_room = |batch: &String| batch.len() < BATCH;
        if !self.batches.back().is_some_and(has_room) && self.batches.len() < BACKLOG / BATCH {
            self.due_at = Some(if self.batches.is_empty() { now + DELAY } else { now });
            self.batches.push_back(String::new());
        }
        match self.batches.back_mut().filter(|batch| has_room(batch)) {
            Some(batch) => batch.extend([String::from_utf8_lossy(&self.line).trim_end(), "\n"]),
            None => self.lost += 1,
        }
        self.line.clear();
    }

    /// If sending is due, passes each batch to `offer`. When `offer` returns `false`, keeps the
    /// remaining batches and retries after [`DELAY`].
    pub(super) fn send(
        &mut self,
        now: Duration,
        service: &str,
        mut offer: impl FnMut(&RequestLogBatch) -> bool,
    ) {
        if self.due_at.take_if(|at| now >= *at).is_none() {
            return;
        }
        while let Some(text) = self.batches.pop_front() {
            let requests = RequestLogBatch { service: service.to_owned(), text, lost: self.lost };
            if !offer(&requests) {
                self.batches.push_front(requests.text);
                self.due_at = Some(now + DELAY);
                return;
            }
            self.lost = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_passed_on_whole_or_counted() {
        let mut log = RequestLog::default();
        for part in "GET / 200\n".repeat(200_000).as_bytes().chunks(4093) {
            log.split_lines(Duration::ZERO, part);
            log.send(Duration::ZERO, "web", |_| false);
        }
        let mut whole = 0;
        let mut lost = 0;
        log.send(DELAY, "web", |requests| {
            whole += requests.text.lines().filter(|line| *line == "GET / 200").count() as u64;
            lost += requests.lost;
            true
        });
        assert_eq!((whole + lost, whole / 1000, log.due_at), (200_000, 104, None));
    }
}
