//! Numbers for the sources that the poller watches.

use kodo_node::io::{Line, Port};
use kodo_processes::Process;
use kodo_processes::net::Socket;

/// A source of the loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Timer,
    Signals,
    Links,
    Process(Process),
    Port(Port, Socket),
    Line(Line),
}

const PROCESS: u64 = 0x100;
const LINE: u64 = 0x200;
/// The first of the ranges for sockets, one for each kind.
const PORT: u64 = 0x300;

impl Key {
    pub(super) fn number(self) -> u64 {
        match self {
            Key::Timer => 0,
            Key::Signals => 1,
            Key::Links => 2,
            Key::Process(process) => PROCESS + process as u64,
            Key::Port(port, kind) => PORT + 0x100 * kind as u64 + u64::from(port.0),
            Key::Line(line) => LINE + u64::from(line.0),
        }
    }

    pub(super) fn from_number(number: u64) -> Option<Key> {
        let low = u8::try_from(number & 0xff).ok()?;
        Some(match number & !0xff {
            0 => match low {
                0 => Key::Timer,
                1 => Key::Signals,
                2 => Key::Links,
                _ => return None,
            },
            PROCESS => Key::Process(*Process::ALL.get(usize::from(low))?),
            LINE => Key::Line(Line(low)),
            range => Key::Port(
                Port(low),
                *Socket::ALL.get(usize::try_from((range - PORT) / 0x100).ok()?)?,
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_survives_the_poller() {
        let singles = [Key::Timer, Key::Signals, Key::Links];
        let processes = Process::ALL.map(Key::Process);
        let ports = (0..=255).flat_map(|n| Socket::ALL.map(|kind| Key::Port(Port(n), kind)));
        let lines = (0..=255).map(|n| Key::Line(Line(n)));
        for key in singles.into_iter().chain(processes).chain(ports).chain(lines) {
            assert_eq!(Key::from_number(key.number()), Some(key));
        }
        assert_eq!(Key::from_number(u64::MAX), None);
    }
}
