//! Sends the services' output to the console and admin processes, without PID 1.

use std::collections::BTreeMap;
use std::time::Duration;

use kodo_engine::surface::Level;
use kodo_node::fact::Fact;
use kodo_node::io::LogLine;
use kodo_node::limits::LOG_TEXT;
use kodo_processes::admin::FromNode;
use kodo_processes::channel::Link;
use kodo_processes::console::ToConsole;
use kodo_sys::poll::Poller;

use super::output::{Output, RateLimit};

/// Lines that the reason of a rollback quotes.
const QUOTED: usize = 3;
/// The largest burst of one service's lines on the console. The console is slow, and must stay
/// available for the node's own log.
const CONSOLE_BURST: u32 = 80;

#[derive(Default)]
pub(super) struct Observers {
    pub(super) console: Option<Link>,
    pub(super) admin: Option<Link>,
    /// The link to the notify process, which receives the request logs.
    pub(super) notify: Option<Link>,
    shown: BTreeMap<String, RateLimit>,
    /// The last distinct lines.
    pub(super) last: Vec<String>,
}

impl Observers {
    /// Reads from `output` once, and sends each line, with `prefix`, to the console and admin
    /// processes. Stops polling the pipe if it has closed.
    pub(super) fn relay(
        &mut self,
        (service, prefix): (&str, &str),
        output: &mut Output,
        poller: &Poller,
    ) -> kodo_sys::Result<()> {
        let now = kodo_sys::clock::boottime();
        let (mut lines, closed) = output.read(now);
        for line in &mut lines {
            line.insert_str(0, prefix);
            self.show(now, service, line);
        }
        let count = lines.len();
        let message = FromNode::Output { service: service.to_owned(), lines };
        if count > 0 && self.admin.as_mut().is_some_and(|admin| !admin.offer(&message, None)) {
            output.dropped += count;
        }
        closed.map_or(Ok(()), |pipe| poller.remove(&pipe))
    }

    /// Sends a line to the console, and remembers it in `last`.
    fn show(&mut self, at: Duration, service: &str, line: &str) {
        let mut whole = format!("{service} says: {line}");
        whole.truncate(whole.floor_char_boundary(LOG_TEXT));
        if let Some(console) = &mut self.console
            && self.shown.entry(service.to_owned()).or_default().take_token(at, CONSOLE_BURST)
        {
            let text = whole.as_str().try_into().unwrap_or_default();
            let line = LogLine { seq: 0, at, level: Level::Info, text, fact: Fact::default() };
            console.offer(&ToConsole::Log(line), None);
        }
        self.last.retain(|known| *known != whole);
        self.last.push(whole);
        self.last.drain(..self.last.len().saturating_sub(QUOTED));
    }
}
