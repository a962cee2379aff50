//! Sessions with a controller that loses, forges and repeats packets, on loopback.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

use std::net::{Ipv4Addr, UdpSocket};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use proptest::prelude::{any, proptest};
use proptest::sample::select;

use super::packet::{self, Message};
use super::suite::{CipherSuite, SessionKeys};
use crate::deadline::Deadline;
use crate::{Bmc as _, Device, Error, Power, Protocol, Secret};

const USER: &str = "kodo";
const PASSWORD: &str = "a password of 20 byt";
/// The controller's number of the session, its random bytes and its identity.
const MANAGED: u32 = 0x0102_0304;
const NONCE: [u8; 16] = [7; 16];
const IDENTITY: [u8; 16] = [9; 16];

/// What the controller does with its answer to the packet of this number, counted from 0: the
/// packets to send instead.
type Tamper = fn(usize, Vec<u8>) -> Vec<Vec<u8>>;

fn untampered(_: usize, answer: Vec<u8>) -> Vec<Vec<u8>> {
    vec![answer]
}

/// A minimal BMC.
struct Controller {
    suite: CipherSuite,
    /// Whether the machine has power.
    on: bool,
    console: u32,
    /// The console's random bytes, and its role and name.
    nonce: Vec<u8>,
    role_and_name: Vec<u8>,
    keys: Option<SessionKeys>,
    sent: u32,
    /// The completion code when a user wants the privilege to switch the machine.
    privilege: u8,
}

impl Controller {
    fn start(suite: CipherSuite, tamper: Tamper) -> (Device, JoinHandle<bool>) {
        Controller::start_with(suite, tamper, 0)
    }

    /// Serves until it gets an empty datagram. Then returns whether the machine has power.
    fn start_with(suite: CipherSuite, tamper: Tamper, privilege: u8) -> (Device, JoinHandle<bool>) {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let device = Device {
            protocol: Protocol::Ipmi,
            address: socket.local_addr().unwrap(),
            user: USER.to_owned(),
            password: Secret::from(PASSWORD.to_owned()),
            level: 1,
            timeout: Duration::from_secs(10),
        };
        let nonce = Vec::new();
        let role_and_name = Vec::new();
        let mut controller = Controller {
            suite,
            on: true,
            console: 0,
            nonce,
            role_and_name,
            keys: None,
            sent: 0,
            privilege,
        };
        let thread = thread::spawn(move || {
            let mut buffer = [0; 1024];
            for number in 0.. {
                let (length, peer) = socket.recv_from(&mut buffer).unwrap();
                if length == 0 {
                    break;
                }
                let answer = controller.answer(&buffer[..length]);
                for packet in answer.into_iter().flat_map(|answer| tamper(number, answer)) {
                    socket.send_to(&packet, peer).unwrap();
                }
            }
            controller.on
        });
        (device, thread)
    }

    /// The BMC's answer to a packet: a step of the login, or the result of a command.
    fn answer(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let suite = self.suite;
        let password = PASSWORD.as_bytes();
        let managed = MANAGED.to_le_bytes();
        let console = self.console.to_le_bytes();
        let to = |tag: u8, status: u8, parts: &[&[u8]]| {
            [&[tag, status, 0, 0], &parts.concat()[..]].concat()
        };
        if let Some(request) = packet::open_plain(super::login::OPEN, bytes) {
            assert_eq!(request[1], super::OPERATOR, "some BMCs mishandle privilege 0");
            let console = &request[4..8];
            self.console = u32::from_le_bytes(console.try_into().unwrap());
            let proposed = [request[12], request[20], request[28]];
            return Some(packet::plain(
                0x11,
                &if proposed == suite.algorithms() {
                    to(request[0], 0, &[console, &managed, &request[8..]])
                } else {
                    vec![request[0], 0x11]
                },
            ));
        }
        if let Some(request) = packet::open_plain(super::login::RAKP_1, bytes) {
            self.nonce = request[8..24].to_vec();
            self.role_and_name = [&request[24..25], &request[27..]].concat();
            let parts =
                [&console[..], &managed, &self.nonce, &NONCE, &IDENTITY, &self.role_and_name];
            let proof = suite.hmac(password, &parts);
            let answer = to(request[0], 0, &[&console, &NONCE, &IDENTITY, proof.as_ref()]);
            return Some(packet::plain(0x13, &answer));
        }
        if let Some(request) = packet::open_plain(super::login::RAKP_3, bytes) {
            let expected = suite.hmac(password, &[&NONCE, &console, &self.role_and_name]);
            assert_eq!(&request[8..], expected.as_ref());
            let secret = suite.hmac(password, &[&self.nonce, &NONCE, &self.role_and_name]);
            let proof = suite.hmac(secret.as_ref(), &[&self.nonce, &managed, &IDENTITY]);
            self.keys = Some(SessionKeys::new(suite, secret.as_ref()));
            let answer = to(request[0], 0, &[&console, &proof.as_ref()[..suite.mac_length()]]);
            return Some(packet::plain(0x15, &answer));
        }
        let (_, request) = packet::open_sealed(self.keys.as_ref()?, MANAGED, bytes)?;
        // By network function and command: chassis status, chassis control, session privilege.
        let data: &[u8] = match (request[1] >> 2, request[5]) {
            (0, 1) => &[0, u8::from(self.on), 0, 0],
            (0, 2) => {
                self.on = request[6] == 1;
                &[0]
            }
            (6, 0x3b) => &[self.privilege],
            _ => &[0],
        };
        self.sent += 1;
        let message = encode_answer(request[1] >> 2, request[4], request[5], data);
        packet::sealed(self.keys.as_ref()?, self.console, self.sent, &message).ok()
    }
}

/// The answer to a command: its completion code and data, with the two checksums.
fn encode_answer(function: u8, request: u8, command: u8, data: &[u8]) -> Vec<u8> {
    let sum = |bytes: &[u8]| bytes.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte));
    let head = [0x81, (function + 1) << 2];
    let body = [&[0x20, request, command], data].concat();
    [&head[..], &[sum(&head)], &body, &[sum(&body)]].concat()
}

/// Ends the controller, and returns whether the machine has power.
fn stop_controller(device: &Device, thread: JoinHandle<bool>) -> bool {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    socket.send_to(&[], device.address).unwrap();
    thread.join().unwrap()
}

#[test]
fn both_suites_switch_a_machine() {
    for suite in CipherSuite::ALL {
        let (device, thread) = Controller::start(suite, untampered);
        assert_eq!(device.status(), Ok(Power::On));
        assert_eq!(device.off(), Ok(()));
        assert_eq!(device.status(), Ok(Power::Off));
        assert_eq!(device.off(), Ok(()), "it is off already");
        assert!(!stop_controller(&device, thread), "{suite:?}");
    }
}

#[test]
fn suite_3_is_tried_after_silence_or_an_unusual_refusal_of_suite_17() {
    let silent: Tamper = |number, answer| if number == 0 { vec![] } else { vec![answer] };
    let unusual: Tamper = |number, mut answer| {
        if number == 0 {
            // The status code: "insufficient resources".
            answer[17] = 0x01;
        }
        vec![answer]
    };
    for tamper in [silent, unusual] {
        let (device, thread) = Controller::start(CipherSuite::Sha1, tamper);
        // One login, without the repetitions of a command.
        let session = super::Session::open(&device, Deadline::after(device.timeout));
        assert_eq!(session.and_then(|mut session| session.power()), Ok(Power::On));
        stop_controller(&device, thread);
    }
}

#[test]
fn a_session_without_signatures_is_refused() {
    let unsigned = |_, mut answer: Vec<u8>| {
        // Byte 40 of the Open Session response is the integrity algorithm, and 0 is none.
        if let Some(integrity) = answer.get_mut(40) {
            *integrity = 0;
        }
        vec![answer]
    };
    let (device, thread) = Controller::start(CipherSuite::Sha256, unsigned);
    assert_eq!(device.status(), Err(Error::Unprotected));
    stop_controller(&device, thread);
}

#[test]
fn wrong_checksums_under_a_signature_are_accepted() {
    let mut answer = encode_answer(0, 5 << 2, 1, &[0, 0x21]);
    answer[2] ^= 1;
    *answer.last_mut().unwrap() ^= 1;
    let message = Message { function: 0, command: 1, request: 5 };
    assert_eq!(message.answer(&answer), Some(vec![0, 0x21]));
}

#[test]
fn read_only_user_cannot_power_off() {
    // "Exceeds the user's limit" and "insufficient privilege".
    for code in [0x81, 0xd4] {
        let (device, thread) = Controller::start_with(CipherSuite::Sha256, untampered, code);
        assert_eq!(device.off(), Err(Error::Forbidden));
        assert!(stop_controller(&device, thread));
    }
}

#[test]
fn lost_packets_are_sent_again() {
    let every_third = |number, answer| if number % 3 == 1 { vec![] } else { vec![answer] };
    let (device, thread) = Controller::start(CipherSuite::Sha256, every_third);
    assert_eq!(device.off(), Ok(()));
    assert!(!stop_controller(&device, thread));
}

/// A forged answer says that the machine is off. It comes before the true one, which is signed.
#[test]
fn unsigned_answers_are_ignored() {
    let forged = |number: usize, answer: Vec<u8>| {
        // The answers before are about the session and its privilege.
        let says_off = (1..packet::REQUESTS).map(|request| {
            let message = encode_answer(0, request << 2, 1, &[0, 0, 0, 0]);
            let mut packet = answer[..16].to_vec();
            packet[5] = 0;
            packet[14..16].copy_from_slice(&u16::try_from(message.len()).unwrap().to_le_bytes());
            [packet, message].concat()
        });
        let forged = says_off.filter(|_| number >= 4).collect::<Vec<_>>();
        [forged, vec![answer]].concat()
    };
    let (device, thread) = Controller::start(CipherSuite::Sha1, forged);
    assert_eq!(device.status(), Ok(Power::On));
    assert!(stop_controller(&device, thread));
}

/// It switches the machine off and dies before it says so.
#[test]
fn without_an_answer_the_machine_does_not_count_as_off() {
    let dies = |number, answer| if number < 5 { vec![answer] } else { vec![] };
    let (mut device, thread) = Controller::start(CipherSuite::Sha256, dies);
    device.timeout = Duration::from_secs(2);
    assert_eq!(device.off(), Err(Error::Silent));
    assert!(!stop_controller(&device, thread));
}

/// A packet opens only as a whole, unchanged, once, and in its own session.
#[test]
fn only_unmodified_packets_of_the_session_are_accepted() {
    for suite in CipherSuite::ALL {
        let keys = SessionKeys::new(suite, b"secret");
        let message = Message { function: 0, command: 1, request: 5 };
        let answer = encode_answer(0, 5 << 2, 1, &[0, 0x21]);
        let packet = packet::sealed(&keys, 4, 9, &answer).unwrap();
        let (number, opened) = packet::open_sealed(&keys, 4, &packet).unwrap();
        assert_eq!((number, message.answer(&opened)), (9, Some(vec![0, 0x21])));
        assert_eq!(Message { request: 6, ..message }.answer(&opened), None);
        assert_eq!(packet::open_sealed(&keys, 5, &packet), None);
        for at in 0..packet.len() {
            assert_eq!(packet::open_sealed(&keys, 4, &packet[..at]), None, "{at}");
            let mut changed = packet.clone();
            changed[at] ^= 0x10;
            // Nobody reads the two bytes of the header that only number the datagram.
            let opens = packet::open_sealed(&keys, 4, &changed).is_some();
            assert_eq!(opens, at == 1 || at == 2, "{at}");
        }
    }
}

proptest! {
    /// Whatever a controller sends is a packet of the session or none, and never a panic.
    #[test]
    fn decoders_do_not_panic_on_any_packet(
        kind in select(vec![0x11_u8, 0x13, 0x15, 0xc0]),
        length: u16,
        rest: Vec<u8>,
        message: Vec<u8>,
        request in any::<u8>(),
    ) {
        let numbers = [4, 0, 0, 0, 9, 0, 0, 0];
        let head = [&[6, 0, 0xff, 7, 6, kind], &numbers[..], &length.to_le_bytes()].concat();
        let keys = SessionKeys::new(CipherSuite::Sha256, b"secret");
        for bytes in [&rest, &[&head[..], &rest].concat()] {
            packet::open_plain(kind, bytes);
            assert_eq!(packet::open_sealed(&keys, 4, bytes), None);
        }
        // A controller that signs correctly can still send nonsense.
        let signed = packet::sealed(&keys, 4, 9, &message).unwrap();
        assert_eq!(packet::open_sealed(&keys, 4, &signed), Some((9, message.clone())));
        Message { function: 0, command: 1, request: request % packet::REQUESTS }.answer(&message);
    }
}
