//! Feeds arbitrary bytes to the IPMI decoders.

use super::login::{OPEN, RAKP_1, RAKP_3, decode_reply, parse_open_response, parse_rakp2};
use super::packet::{self, Message};
use super::suite::{CipherSuite, SessionKeys};

const CONSOLE: u32 = 4;
const TAG: u8 = 7;
const MESSAGE: Message = Message { function: 0, command: 1, request: 5 };

/// Decodes `bytes` as each kind of datagram, and as the content of a correctly signed one.
///
/// # Panics
/// If a decoder accepts what it must not.
pub fn decode(bytes: &[u8]) {
    for kind in [OPEN, RAKP_1, RAKP_3] {
        if let Some(Ok(answer)) = decode_reply(kind, CONSOLE, &[TAG], bytes) {
            let _ = (parse_open_response(&answer), parse_rakp2(&answer));
        }
    }
    MESSAGE.answer(bytes);
    for suite in CipherSuite::ALL {
        let keys = SessionKeys::new(suite, b"secret");
        assert_eq!(packet::open_sealed(&keys, CONSOLE, bytes), None, "it is not signed");
        // A BMC that knows the password can sign anything.
        let signed = [bytes, &keys.mac(bytes.get(4..).unwrap_or_default())].concat();
        if let Some((_, message)) = packet::open_sealed(&keys, CONSOLE, &signed) {
            MESSAGE.answer(&message);
        }
    }
}

/// Valid inputs for [`decode`].
#[must_use]
pub fn examples() -> Vec<Vec<u8>> {
    let answer = |kind: u8, rest: &[u8]| {
        packet::plain(kind + 1, &[&[TAG, 0, 0, 0][..], &CONSOLE.to_le_bytes(), rest].concat())
    };
    let algorithms = [0, 1, 2].map(|kind| [kind, 0, 0, 8, 1, 0, 0, 0]);
    let message = [0x81, 0x04, 0x7b, 0x20, MESSAGE.request << 2, 1, 0, 0x21, 0xaa];
    let mut examples = vec![
        answer(OPEN, &[&[9; 4][..], algorithms.as_flattened()].concat()),
        answer(RAKP_1, &[1; 52]),
        answer(RAKP_3, &[2; 12]),
        message.to_vec(),
    ];
    for suite in CipherSuite::ALL {
        let sealed = packet::sealed(&SessionKeys::new(suite, b"secret"), CONSOLE, 1, &message);
        examples.extend(sealed.map(|sealed| sealed[..sealed.len() - suite.mac_length()].to_vec()));
    }
    examples
}
