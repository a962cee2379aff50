//! Opens a session (IPMI 2.0, 13.17 to 13.24): both ends prove that they know the password.
//!
//! The controller proves it first. So a wrong password is noticed here, and the controller, which
//! may lock out a user after some, never sees it.

use std::cell::Cell;

use super::link::{Link, WAITS};
use super::suite::{CipherSuite, SessionKeys, constant_time_eq, random};
use super::{OPERATOR, Session, packet};
use crate::Error;

/// Kinds of packets; the answer's follows the request's.
pub(super) const OPEN: u8 = 0x10;
pub(super) const RAKP_1: u8 = 0x12;
pub(super) const RAKP_3: u8 = 0x14;

/// The user is found by the name alone, not by name and privilege.
const BY_NAME: u8 = 0x10;
/// Only so many bytes of a password count.
const PASSWORD: usize = 20;

/// Status codes (IPMI 2.0, table 13-15).
mod status {
    /// The algorithms are not known, or not accepted together.
    pub(super) const NO_SUITE: [u8; 7] = [0x04, 0x05, 0x06, 0x07, 0x10, 0x11, 0x12];
    /// The user may not have this privilege.
    pub(super) const ROLE: [u8; 2] = [0x09, 0x0a];
    /// The user's name is wrong.
    pub(super) const NAME: [u8; 2] = [0x0c, 0x0d];
}

/// Agrees on a cipher suite, runs the RAKP handshake, and returns the open session.
pub(super) fn login(link: Link, user: &str, password: &str) -> Result<Session, Error> {
    let console = u32::from_le_bytes(random()?).max(1);
    let login = Login { link: &link, console, tag: Cell::new(random::<1>()?[0]) };
    let (suite, managed) = login.open()?;
    let numbers = [console, managed].map(u32::to_le_bytes);
    let [console_id, bmc_id] = numbers.each_ref().map(|number| &number[..]);

    let password = &password.as_bytes()[..password.len().min(PASSWORD)];
    let length = u8::try_from(user.len()).map_err(|_| Error::Login)?;
    let role = BY_NAME | OPERATOR;
    let role_and_name = [&[role, length], user.as_bytes()].concat();

    // In RAKP 1 and 2, the BMC proves that it knows the password.
    let nonce = random::<16>()?;
    let request = [bmc_id, &nonce, &[role, 0, 0, length], user.as_bytes()].concat();
    let answer = login.ask(RAKP_1, &request)?;
    let (their_nonce, identity, code) = parse_rakp2(&answer)?;
    let proof =
        suite.hmac(password, &[console_id, bmc_id, &nonce, their_nonce, identity, &role_and_name]);
    if !constant_time_eq(proof.as_ref(), code) {
        return Err(Error::Login);
    }

    // In RAKP 3 and 4, this end proves the same, and the BMC confirms the session key.
    let secret = suite.hmac(password, &[&nonce, their_nonce, &role_and_name]);
    let proof = suite.hmac(password, &[their_nonce, console_id, &role_and_name]);
    let answer = login.ask(RAKP_3, &[bmc_id, proof.as_ref()].concat())?;
    let proof = suite.hmac(secret.as_ref(), &[&nonce, bmc_id, identity]);
    if !constant_time_eq(
        &proof.as_ref()[..suite.mac_length()],
        answer.get(..suite.mac_length()).unwrap_or_default(),
    ) {
        // The password was right above, so the BMC derives its keys from another secret.
        return Err(Error::BmcKey);
    }
    let keys = SessionKeys::new(suite, secret.as_ref());
    Ok(Session { link, keys, console, managed, sent: 0, received: 0, request: 0 })
}

/// The unsigned exchanges before a session exists.
struct Login<'l> {
    link: &'l Link,
    /// The session's number at this end.
    console: u32,
    /// The tag of the latest request, which its answer repeats.
    tag: Cell<u8>,
}

impl Login<'_> {
    /// Agrees on a suite. Returns it with the BMC's number of the session.
    ///
    /// A BMC that lacks a suite may refuse it with any status, choose another one, or stay silent.
    /// So the suites take turns until one is accepted, or all have been refused.
    fn open(&self) -> Result<(CipherSuite, u32), Error> {
        let mut suites = CipherSuite::ALL.to_vec();
        let mut waits = &WAITS[..];
        let mut refusal = Error::Unprotected;
        while let Some(suite) = suites.first() {
            let wait = *waits.first().ok_or(Error::Silent)?;
            let mut request = self.console.to_le_bytes().to_vec();
            for (kind, algorithm) in (0..).zip(suite.algorithms()) {
                request.extend([kind, 0, 0, 8, algorithm, 0, 0, 0]);
            }
            // Some BMCs mishandle privilege 0, "the highest one possible".
            let request = self.packet(OPEN, OPERATOR, &request);
            let accept =
                |datagram: &[u8]| decode_reply(OPEN, self.console, &[self.tag.get()], datagram);
            let Some(answer) = self.link.try_once(&request, wait, accept)? else {
                suites.rotate_left(1);
                waits = &waits[1..];
                continue;
            };
            match answer.and_then(|answer| parse_open_response(&answer)) {
                Ok(session) => return Ok(session),
                Err(Error::Unprotected) => {}
                Err(error) => refusal = error,
            }
            suites.remove(0);
        }
        Err(refusal)
    }

    /// Sends a RAKP message until it is answered. Returns the answer after the session's number.
    fn ask(&self, kind: u8, request: &[u8]) -> Result<Vec<u8>, Error> {
        let mut tags = Vec::new();
        for wait in WAITS {
            let request = self.packet(kind, 0, request);
            // A BMC draws a new random number for each RAKP 1, and remembers only the last.
            if kind == RAKP_1 {
                tags.clear();
            }
            tags.push(self.tag.get());
            let accept = |datagram: &[u8]| decode_reply(kind, self.console, &tags, datagram);
            if let Some(answer) = self.link.try_once(&request, wait, accept)? {
                return answer;
            }
        }
        Err(Error::Silent)
    }

    /// A request with a new tag.
    fn packet(&self, kind: u8, second_byte: u8, request: &[u8]) -> Vec<u8> {
        self.tag.set(self.tag.get().wrapping_add(1));
        packet::plain(kind, &[&[self.tag.get(), second_byte, 0, 0], request].concat())
    }
}

/// Decodes the answer to a request with one of these tags. Returns `None` for other datagrams.
pub(super) fn decode_reply(
    kind: u8,
    console: u32,
    tags: &[u8],
    datagram: &[u8],
) -> Option<Result<Vec<u8>, Error>> {
    // Some BMCs send no more of a refusal than these two bytes.
    let [tag, code, rest @ ..] = packet::open_plain(kind + 1, datagram)? else {
        return None;
    };
    Some(match *code {
        _ if !tags.contains(tag) => return None,
        0 => Ok(rest.get(2..)?.strip_prefix(&console.to_le_bytes())?.to_vec()),
        code if kind == OPEN && status::NO_SUITE.contains(&code) => Err(Error::Unprotected),
        code if status::ROLE.contains(&code) => Err(Error::Forbidden),
        code if status::NAME.contains(&code) => Err(Error::Login),
        code => Err(Error::Refused(code)),
    })
}

/// The suite that the BMC has chosen, and its number of the session (IPMI 2.0, 13.18).
pub(super) fn parse_open_response(answer: &[u8]) -> Result<(CipherSuite, u32), Error> {
    let short = || Error::Foreign("a truncated Open Session response");
    let (number, payloads) = answer.split_first_chunk().ok_or_else(short)?;
    let payloads: &[u8; 24] = payloads.first_chunk().ok_or_else(short)?;
    // Three payloads of 8 bytes, each with its algorithm in the low 6 bits of byte 4.
    let algorithms = [4, 12, 20].map(|at| payloads[at] & 0x3f);
    let suite = CipherSuite::ALL.into_iter().find(|suite| suite.algorithms() == algorithms);
    Ok((suite.ok_or(Error::Unprotected)?, u32::from_le_bytes(*number)))
}

/// The BMC's random number, its GUID, and its proof of the password.
type Challenge<'a> = (&'a [u8; 16], &'a [u8; 16], &'a [u8]);

/// Splits RAKP 2 (IPMI 2.0, 13.21).
pub(super) fn parse_rakp2(answer: &[u8]) -> Result<Challenge<'_>, Error> {
    let short = || Error::Foreign("a truncated RAKP 2 message");
    let (nonce, rest) = answer.split_first_chunk().ok_or_else(short)?;
    let (identity, proof) = rest.split_first_chunk().ok_or_else(short)?;
    Ok((nonce, identity, proof))
}
