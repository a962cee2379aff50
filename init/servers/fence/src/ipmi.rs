//! IPMI 2.0 over UDP (RMCP+): chassis status and chassis control.
//!
//! Owns an open session. Every message in it is signed and encrypted, and answers that are not, or
//! that were received before, are ignored: a machine that is said to be off must be off. [`login`]
//! opens the session, [`packet`] has the layouts, [`suite`] the cryptography.
//!
//! The `ipmi` crate was weighed. It takes unsigned answers within a signed session, and agrees to
//! sessions without signatures.

pub(crate) mod fuzz;
mod link;
mod login;
mod packet;
mod suite;

use crate::deadline::Deadline;
use crate::{Device, Error, Power};

use self::link::Link;
use self::packet::Message;
use self::suite::SessionKeys;

/// Network functions (IPMI 2.0, table 5-1).
const CHASSIS: u8 = 0x00;
const APPLICATION: u8 = 0x06;

/// Commands (IPMI 2.0, appendix G).
const GET_CHASSIS_STATUS: u8 = 0x01;
const CHASSIS_CONTROL: u8 = 0x02;
const SET_SESSION_PRIVILEGE: u8 = 0x3b;
const CLOSE_SESSION: u8 = 0x3c;
/// The privilege that switches machines, the lowest one that may.
const OPERATOR: u8 = 0x03;

/// Completion codes (IPMI 2.0, table 5-2).
const DONE: u8 = 0x00;
const INSUFFICIENT_PRIVILEGE: u8 = 0xd4;
/// Those of the command that raises the privilege: this user or this network may not have it.
const EXCEEDS_LIMIT: [u8; 2] = [0x80, 0x81];

/// The bit for power in the first byte of the chassis status.
const POWER_IS_ON: u8 = 0x01;

#[cfg(test)]
mod tests;

/// An open session with a controller.
pub(crate) struct Session {
    link: Link,
    keys: SessionKeys,
    /// The session's number at this end, and at the controller's.
    console: u32,
    managed: u32,
    /// Number of the newest packet sent, and of the newest one received.
    sent: u32,
    received: u32,
    /// Number of the newest request, which its answer repeats.
    request: u8,
}

impl Session {
    /// Logs in with the privilege to switch the machine.
    pub(crate) fn open(device: &Device, deadline: Deadline) -> Result<Session, Error> {
        let link = Link::open(device.address, deadline)?;
        let mut session = login::login(link, &device.user, device.password.expose())?;
        // A session begins with the privilege of a user, who may only look.
        match session.command(APPLICATION, SET_SESSION_PRIVILEGE, &[OPERATOR]) {
            Ok(_) => Ok(session),
            Err(Error::Refused(code)) if EXCEEDS_LIMIT.contains(&code) => Err(Error::Forbidden),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn power(&mut self) -> Result<Power, Error> {
        match self.command(CHASSIS, GET_CHASSIS_STATUS, &[])?.first() {
            Some(state) if state & POWER_IS_ON != 0 => Ok(Power::On),
            Some(_) => Ok(Power::Off),
            None => Err(Error::Foreign("a chassis status without a state")),
        }
    }

    pub(crate) fn set_power(&mut self, on: bool) -> Result<(), Error> {
        self.command(CHASSIS, CHASSIS_CONTROL, &[u8::from(on)]).map(drop)
    }

    /// Sends a command until it is answered. All commands here may be repeated without harm.
    fn command(&mut self, function: u8, command: u8, data: &[u8]) -> Result<Vec<u8>, Error> {
        self.request = (self.request + 1) % packet::REQUESTS;
        let message = Message { function, command, request: self.request };
        let bytes = message.request(data);
        let Session { link, keys, console, managed, sent, received, .. } = self;
        let answer = link.exchange(
            || {
                *sent = sent.wrapping_add(1);
                packet::sealed(keys, *managed, *sent, &bytes)
            },
            |datagram| {
                let (sequence, plain) = packet::open_sealed(keys, *console, datagram)?;
                if sequence <= *received {
                    return None;
                }
                *received = sequence;
                message.answer(&plain)
            },
        )?;
        match answer.split_first() {
            Some((&DONE, data)) => Ok(data.to_vec()),
            Some((&INSUFFICIENT_PRIVILEGE, _)) => Err(Error::Forbidden),
            Some((&code, _)) => Err(Error::Refused(code)),
            None => Err(Error::Foreign("an answer without a completion code")),
        }
    }
}

impl Drop for Session {
    /// Closes the session, because controllers have room for a few only.
    fn drop(&mut self) {
        let message = Message { function: APPLICATION, command: CLOSE_SESSION, request: 0 };
        let bytes = message.request(&self.managed.to_le_bytes());
        if let Ok(packet) =
            packet::sealed(&self.keys, self.managed, self.sent.wrapping_add(1), &bytes)
        {
            // If this is lost, the controller closes the session after a minute without requests.
            self.link.send_once(&packet);
        }
    }
}
