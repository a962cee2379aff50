//! Sends events and services' output to a syslog server.
//!
//! There is no queue here. Each server has its own position in the node's buffers, which advances
//! with what its host has acknowledged.
//! So output never displaces an event, and a gap shows how much was lost.

mod connection;
pub(crate) mod requests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use kodo_api::Level;
use kodo_processes::notify::Outcome;
use kodo_settings::monitoring::{NotifySetup, Syslog};

use self::connection::{Connection, Record};
use crate::api::Api;
use crate::outbox::DeliveryReceipt;
use crate::parent::Reporter;
use crate::{limits, net, text};

const CRITICAL: u8 = 2;
const WARNING: u8 = 4;
const INFORMATIONAL: u8 = 6;

/// Starts the sender. Setting the flag makes it report the result of its next try.
pub(crate) fn start(
    config: &Syslog,
    setup: &NotifySetup,
    api: &Api,
    to: Reporter,
) -> Arc<AtomicBool> {
    let test = Arc::new(AtomicBool::new(false));
    let sender = Sender {
        connection: Connection::new(config, &setup.node),
        api: api.clone(),
        next_event: 0,
        next_line: 0,
        confirmed: (0, 0),
        unconfirmed: 0,
    };
    let flag = test.clone();
    std::thread::spawn(move || sender.run(&flag, &to));
    test
}

struct Sender {
    connection: Connection,
    api: Api,
    next_event: u64,
    next_line: u64,
    /// Both positions at the last acknowledgement, and the number of messages since.
    confirmed: (u64, u64),
    unconfirmed: usize,
}

impl Sender {
    /// Forwards new messages forever. After an error, resumes at the last acknowledged position.
    fn run(mut self, test: &AtomicBool, reporter: &Reporter) {
        let mut reported_at: Option<Instant> = None;
        loop {
            let is_test = test.swap(false, Ordering::Relaxed);
            match self.forward(is_test) {
                Ok(()) => {
                    if is_test {
                        let sent =
                            DeliveryReceipt::Unconfirmed(self.connection.config.server.clone());
                        reporter.report(Outcome::Sent, &sent.describe("test alert"));
                    }
                    std::thread::sleep(limits::POLL);
                }
                Err(error) => {
                    if is_test || reported_at.is_none_or(|at| at.elapsed() > limits::SYSLOG_REPORT)
                    {
                        reported_at = Some(Instant::now());
                        let why = net::describe(&self.connection.config.server, &error);
                        reporter
                            .report(Outcome::Retried, &format!("syslog failed, will retry: {why}"));
                    }
                    self.connection.close();
                    (self.next_event, self.next_line) = self.confirmed;
                    std::thread::sleep(limits::RECONNECT);
                }
            }
        }
    }

    /// Sends what is new. A test also checks an idle link, because the test's own event may have
    /// left just before.
    fn forward(&mut self, is_test: bool) -> io::Result<()> {
        let events = self.api.events(self.next_event).unwrap_or_default();
        let output =
            self.connection.config.output.then(|| self.api.output(self.next_line)).flatten();
        if output.as_ref().is_some_and(|output| output.next < self.next_line) {
            self.next_line = 0;
            self.confirmed.1 = 0;
            return self.forward(is_test);
        }
        let lines = output.map_or_else(Vec::new, |output| output.lines);
        if events.is_empty() && lines.is_empty() {
            return if is_test { self.connection.connect() } else { Ok(()) };
        }
        self.connection.connect()?;
        let synchronized = self.api.status().and_then(|status| status.clock?.synchronized);
        for event in &events {
            self.send_gap(event.seq - self.next_event, "events", synchronized)?;
            let severity = match event.level {
                Level::Info => INFORMATIONAL,
                Level::Warn => WARNING,
                Level::Alert => CRITICAL,
            };
            let time_ms = event.time_ms;
            let seq = event.seq;
            let kind = &text::word(event.kind);
            let record = Record { severity, time_ms, app: "kodo", kind, seq, text: &event.text };
            self.send(&record, synchronized)?;
            self.next_event = seq + 1;
        }
        for line in &lines {
            self.send_gap(
                line.seq.saturating_sub(self.next_line),
                "lines of output",
                synchronized,
            )?;
            let time_ms = line.time_ms;
            let seq = line.seq;
            let app = &line.service;
            let text = &line.text;
            let record =
                Record { severity: INFORMATIONAL, time_ms, app, kind: "output", seq, text };
            self.send(&record, synchronized)?;
            self.next_line = seq + 1;
        }
        self.confirm()
    }

    /// Waits for the acknowledgement of all that was sent, and records that position.
    fn confirm(&mut self) -> io::Result<()> {
        self.connection.confirm()?;
        self.confirmed = (self.next_event, self.next_line);
        self.unconfirmed = 0;
        Ok(())
    }

    /// Sends a warning that `count` messages were lost, unless there were none.
    fn send_gap(&mut self, count: u64, what: &str, synchronized: Option<bool>) -> io::Result<()> {
        if count == 0 {
            return Ok(());
        }
        let text = &format!("{count} {what} were overwritten before they could be sent");
        let time_ms = text::now_ms();
        let record = Record { severity: WARNING, time_ms, app: "kodo", kind: "lost", seq: 0, text };
        self.send(&record, synchronized)
    }

    fn send(&mut self, record: &Record<'_>, synchronized: Option<bool>) -> io::Result<()> {
        if self.unconfirmed == limits::UNCONFIRMED {
            self.confirm()?;
        }
        self.unconfirmed += 1;
        self.connection.send(std::slice::from_ref(record), synchronized)
    }
}
