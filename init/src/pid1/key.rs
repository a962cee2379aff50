//! Numbers for the sources that the poller watches.

use kodo_node::io::{Line, Port};

use crate::child::messages::Child;
use crate::helpers::net::messages::Socket;

/// A source of the loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Timer,
    Signals,
    Links,
    Net,
    Svc,
    Dev,
    Disk,
    Slots,
    Volume,
    Files,
    Balancer,
    Child(Child),
    Port(Port, Socket),
    Line(Line),
}

const CHILD: u64 = 0x100;
const LINE: u64 = 0x200;
/// The first of the ranges for sockets, one for each kind.
const PORT: u64 = 0x300;

impl Key {
    pub(super) fn number(self) -> u64 {
        match self {
            Key::Timer => 0,
            Key::Signals => 1,
            Key::Links => 2,
            Key::Net => 3,
            Key::Svc => 4,
            Key::Dev => 5,
            Key::Disk => 6,
            Key::Slots => 7,
            Key::Volume => 8,
            Key::Files => 9,
            Key::Balancer => 10,
            Key::Child(child) => CHILD + child as u64,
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
                3 => Key::Net,
                4 => Key::Svc,
                5 => Key::Dev,
                6 => Key::Disk,
                7 => Key::Slots,
                8 => Key::Volume,
                9 => Key::Files,
                10 => Key::Balancer,
                _ => return None,
            },
            CHILD => Key::Child(*Child::ALL.get(usize::from(low))?),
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
        let singles = [
            Key::Timer,
            Key::Signals,
            Key::Links,
            Key::Net,
            Key::Svc,
            Key::Dev,
            Key::Disk,
            Key::Slots,
            Key::Volume,
            Key::Files,
        ];
        let children = Child::ALL.map(Key::Child);
        let ports = (0..=255).flat_map(|n| Socket::ALL.map(|kind| Key::Port(Port(n), kind)));
        let lines = (0..=255).map(|n| Key::Line(Line(n)));
        for key in singles.into_iter().chain(children).chain(ports).chain(lines) {
            assert_eq!(Key::from_number(key.number()), Some(key));
        }
        assert_eq!(Key::from_number(u64::MAX), None);
    }
}
