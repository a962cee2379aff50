//! Numbers for the sources that the poller watches.

use kodo_node::io::{Line, Port};
use kodo_processes::Process;
use kodo_processes::net::Socket;

/// A source of the loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollSource {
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

impl PollSource {
    pub(super) fn number(self) -> u64 {
        match self {
            PollSource::Timer => 0,
            PollSource::Signals => 1,
            PollSource::Links => 2,
            PollSource::Process(process) => PROCESS + process as u64,
            PollSource::Port(port, kind) => PORT + 0x100 * kind as u64 + u64::from(port.0),
            PollSource::Line(line) => LINE + u64::from(line.0),
        }
    }

    pub(super) fn from_number(number: u64) -> Option<PollSource> {
        let low = u8::try_from(number & 0xff).ok()?;
        Some(match number & !0xff {
            0 => match low {
                0 => PollSource::Timer,
                1 => PollSource::Signals,
                2 => PollSource::Links,
                _ => return None,
            },
            PROCESS => PollSource::Process(*Process::ALL.get(usize::from(low))?),
            LINE => PollSource::Line(Line(low)),
            range => PollSource::Port(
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
    fn every_source_round_trips_through_its_number() {
        let singles = [PollSource::Timer, PollSource::Signals, PollSource::Links];
        let processes = Process::ALL.map(PollSource::Process);
        let ports = (0..=255).flat_map(|n| Socket::ALL.map(|kind| PollSource::Port(Port(n), kind)));
        let lines = (0..=255).map(|n| PollSource::Line(Line(n)));
        for key in singles.into_iter().chain(processes).chain(ports).chain(lines) {
            assert_eq!(PollSource::from_number(key.number()), Some(key));
        }
        assert_eq!(PollSource::from_number(u64::MAX), None);
    }
}
