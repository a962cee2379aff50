//! Turns the servers' events into log lines. Has no I/O and no clock.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Instant;

use crate::{BIOS, limits};

/// What a server reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// Progress of a boot.
    Info(String),
    /// A problem that any host can cause at any rate.
    Warning(String),
    /// This BIOS machine was not answered, because another DHCP server must name its boot file.
    BiosUnanswered(String),
    /// A client has acknowledged the whole file.
    Sent { client: IpAddr, file: String, bytes: u64 },
    /// A server has stopped, for this reason.
    Stopped(String),
}

#[derive(Debug, Default)]
pub(crate) struct Log {
    /// The warnings of the last [`limits::QUIET`], oldest first.
    warned: VecDeque<(Instant, String)>,
    /// The first BIOS machine that has not fetched its loader yet, and since when.
    bios_waiting: Option<(Instant, String)>,
    /// A BIOS machine has fetched its loader, so the other DHCP server is set up.
    bios_boots: bool,
}

impl Log {
    /// The line for an event, if any.
    pub(crate) fn handle(&mut self, event: Event, now: Instant) -> Option<String> {
        match event {
            Event::Info(line) | Event::Stopped(line) => Some(line),
            Event::Warning(line) => self.warn(line, now),
            Event::BiosUnanswered(machine) => {
                if !self.bios_boots {
                    self.bios_waiting.get_or_insert((now, machine));
                }
                None
            }
            Event::Sent { client, file, bytes } => {
                let is_loader = file.ends_with(BIOS);
                if is_loader {
                    self.bios_boots = true;
                    self.bios_waiting = None;
                }
                let boots = if is_loader { " boots by BIOS: it" } else { "" };
                Some(format!("{client}{boots} fetched {file} by TFTP ({bytes} bytes)"))
            }
        }
    }

    /// The line that has become due without an event, if any.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<String> {
        let (_, machine) = self.bios_waiting.take_if(|(at, _)| now >= *at + limits::BIOS_FETCH)?;
        let line = format!(
            "{machine} tried to boot by BIOS but did not fetch {BIOS}: set the next server and \
             the file on your DHCP server, or use --range"
        );
        self.warn(line, now)
    }

    /// Returns the warning, unless it is a recent repetition or there were too many.
    fn warn(&mut self, line: String, now: Instant) -> Option<String> {
        self.warned.retain(|(at, _)| now < *at + limits::QUIET);
        let is_repeated = self.warned.iter().any(|(_, warned)| *warned == line);
        if is_repeated || self.warned.len() == limits::WARNINGS {
            return None;
        }
        self.warned.push_back((now, line.clone()));
        Some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bios_advice_is_given_only_when_the_loader_is_not_fetched() {
        let mut log = Log::default();
        let start = Instant::now();
        let unanswered = || Event::BiosUnanswered("node1".to_owned());
        assert_eq!(log.handle(unanswered(), start), None);
        assert_eq!(log.poll(start), None);
        assert!(log.poll(start + limits::BIOS_FETCH).unwrap().contains("set the next server"));

        let later = start + limits::QUIET * 2;
        log.handle(unanswered(), later);
        let sent = Event::Sent { client: [10, 0, 0, 7].into(), file: BIOS.to_owned(), bytes: 9 };
        let line = log.handle(sent, later).unwrap();
        assert_eq!(line, "10.0.0.7 boots by BIOS: it fetched kodo.pxe by TFTP (9 bytes)");
        log.handle(unanswered(), later);
        assert_eq!(log.poll(later + limits::BIOS_FETCH), None);
    }

    #[test]
    fn warnings_are_neither_repeated_nor_unbounded() {
        let mut log = Log::default();
        let start = Instant::now();
        let mut logged = |n: usize, now| log.handle(Event::Warning(n.to_string()), now).is_some();
        assert!(logged(0, start) && !logged(0, start));
        assert_eq!((1..1000).filter(|n| logged(*n, start)).count(), limits::WARNINGS - 1);
        assert!(logged(0, start + limits::QUIET));
    }
}
