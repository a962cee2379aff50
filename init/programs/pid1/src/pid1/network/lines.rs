//! The heartbeat lines: serial ones, and the disk. Reading and writing never block.

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::Reason;
use kodo_netstack::serial::Link;
use kodo_node::io::{Input, Line};
use kodo_processes::plan::Plan;
use kodo_sys::clock;
use kodo_sys::poll::Interest;
use kodo_sys::tty::SerialLine;

use crate::pid1::Pid1;
use crate::pid1::poll_source::PollSource;

/// A UART delivers a few bytes at a time. After the first ones the loop waits this long and then
/// reads the rest together. A wake-up for each delivery would cost more than all other heartbeats.
const GATHER: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct HeartbeatLines {
    /// The open lines.
    links: Vec<Option<Link<SerialLine>>>,
    /// When to read each line next, while its bytes are collected.
    due: Vec<Option<Duration>>,
    /// Number of transmissions dropped for lack of room.
    pub(super) unsent: u32,
}

impl HeartbeatLines {
    pub(super) fn new(plan: &Plan) -> HeartbeatLines {
        let lines = plan.lines.len() + usize::from(plan.heartbeat.is_some());
        HeartbeatLines {
            links: (0..lines).map(|_| None).collect(),
            due: vec![None; lines],
            unsent: 0,
        }
    }

    /// When [`Pid1::read_gathered_lines`] is due.
    pub(super) fn deadline(&self) -> Duration {
        let due = self.due.iter().flatten().min();
        due.copied().unwrap_or(Duration::MAX)
    }

    fn link(&mut self, line: Line) -> Option<&mut Link<SerialLine>> {
        self.links.get_mut(usize::from(line.0))?.as_mut()
    }
}

impl Pid1 {
    /// Starts to use a line that a helper has opened.
    pub(crate) fn attach_line(&mut self, line: Line, tty: OwnedFd) {
        if let Err(error) = self.listen(&tty, PollSource::Line(line)) {
            return self.log_event(
                &Reason::PathDown.raised(),
                &format!("serial line {}: {error}", line.0),
            );
        }
        if let Some(link) = self.network.lines.links.get_mut(usize::from(line.0)) {
            *link = Some(Link::new(SerialLine::from(tty)));
            self.handle_input(Input::LineReady(line, true));
        }
    }

    /// Closes a line whose device has disappeared.
    pub(crate) fn detach_line(&mut self, line: Line) {
        let link = self.network.lines.links.get_mut(usize::from(line.0));
        if let Some(link) = link.and_then(Option::take) {
            self.network.lines.due[usize::from(line.0)] = None;
            // The kernel also does this when the descriptor is closed.
            let _ = self.poller.remove(link.device());
            self.handle_input(Input::LineReady(line, false));
        }
    }

    /// Handles an event of a line: it is readable, failed, or writable.
    pub(crate) fn handle_line_event(&mut self, line: Line, read: bool, write: bool) {
        let Some(link) = self.network.lines.link(line) else {
            return;
        };
        if write {
            link.flush();
            if !link.is_waiting() {
                self.update_line_interest(line);
            }
        }
        if !read {
            return;
        }
        let mut buffer = [0; 1024];
        let received = self.network.lines.link(line).map(|link| link.receive(&mut buffer));
        match received {
            None => {}
            Some(Ok(None)) => self.gather_until(line, None),
            // The device hung up, or its driver failed.
            Some(Ok(Some([])) | Err(_)) => self.detach_line(line),
            Some(Ok(Some(bytes))) => {
                self.gather_until(line, Some(clock::boottime() + GATHER));
                self.handle_input(Input::Serial(line, bytes));
            }
        }
    }

    /// Reads the lines whose bytes were collected for long enough.
    pub(crate) fn read_gathered_lines(&mut self, now: Duration) {
        for line in (0..=u8::MAX).map(Line).take(self.network.lines.due.len()) {
            if self.network.lines.due[usize::from(line.0)].is_some_and(|due| now >= due) {
                self.handle_line_event(line, true, false);
            }
        }
    }

    /// Turns read events off until this time. `None` turns them on again.
    fn gather_until(&mut self, line: Line, until: Option<Duration>) {
        let before = std::mem::replace(&mut self.network.lines.due[usize::from(line.0)], until);
        if before.is_some() != until.is_some() {
            self.update_line_interest(line);
        }
    }

    /// Queues a transmission after the waiting bytes.
    pub(crate) fn transmit(&mut self, line: Line, bytes: &[u8]) {
        let link = self.network.lines.link(line);
        let (sent, waits) =
            link.map_or((false, false), |link| (link.send(bytes), link.is_waiting()));
        if !sent {
            self.network.lines.unsent = self.network.lines.unsent.saturating_add(1);
        }
        if waits {
            self.update_line_interest(line);
        }
    }

    /// Sets the events of a line that wake this process.
    fn update_line_interest(&mut self, line: Line) {
        let gathers = self.network.lines.due[usize::from(line.0)].is_some();
        if let Some(link) = self.network.lines.link(line) {
            let interest = match (link.is_waiting(), gathers) {
                (true, _) => Interest::ReadWrite,
                (false, true) => Interest::Nothing,
                (false, false) => Interest::Read,
            };
            // The device was registered when it was opened, so this does not fail.
            let _ = self.poller.modify(link.device(), PollSource::Line(line).number(), interest);
        }
    }
}
