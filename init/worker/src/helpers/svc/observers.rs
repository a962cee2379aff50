//! Sends the services' output to the console and admin processes, without PID 1.

use kodo_channel::Link;
use kodo_engine::surface::Level;
use kodo_node::fact::Fact;
use kodo_node::io::LogLine;
use kodo_node::limits::LOG_TEXT;
use kodo_processes::admin::FromNode;
use kodo_processes::console::ToConsole;

/// Lines that the reason of a rollback quotes.
const QUOTED: usize = 3;

#[derive(Default)]
pub(super) struct Observers {
    pub(super) console: Option<Link>,
    pub(super) admin: Option<Link>,
    /// The last distinct lines.
    pub(super) last: Vec<String>,
}

impl Observers {
    /// Sends a line of a service's output to the console and the admin process, and remembers it in
    /// `last`. `dropped` is the number of lines that were lost before it. Returns false if sending
    /// to the admin process fails.
    pub(super) fn output(&mut self, service: &str, line: &str, dropped: u32) -> bool {
        let lost = match dropped {
            0 => String::new(),
            _ => format!(" ({dropped} earlier lines dropped)"),
        };
        let mut whole = format!("{service} says{lost}: {line}");
        whole.truncate(whole.floor_char_boundary(LOG_TEXT));
        if let Some(console) = &mut self.console {
            let (at, text) =
                (kodo_sys::clock::boottime(), whole.as_str().try_into().unwrap_or_default());
            let line = LogLine { seq: 0, at, level: Level::Info, text, fact: Fact::default() };
            console.offer(&ToConsole::Log(line), None);
        }
        self.last.retain(|known| *known != whole);
        self.last.push(whole);
        self.last.drain(..self.last.len().saturating_sub(QUOTED));
        let output =
            FromNode::Output { service: service.to_owned(), line: line.to_owned() + &lost };
        self.admin.as_mut().is_none_or(|admin| admin.offer(&output, None))
    }
}
