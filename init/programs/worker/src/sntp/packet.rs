//! An SNTP request, and the checks of its answer (RFC 4330, sections 5 and 8).

pub(super) const LENGTH: usize = 48;
/// A second in microseconds, the unit of all times here.
pub(super) const SECOND: i64 = 1_000_000;
/// Seconds from 1900 to 1970.
const EPOCH: u32 = 2_208_988_800;
/// The largest root distance of a usable server (`MAXDISP` of RFC 5905). Windows reports 10 s.
const DISTANCE: i64 = 16 * SECOND;
/// Offsets in a packet (RFC 5905, section 7.3).
const ROOT_DELAY: usize = 4;
const ROOT_DISPERSION: usize = 8;
const REFERENCE_ID: usize = 12;
const ORIGIN_TIME: usize = 24;
const RECEIVE_TIME: usize = 32;
const TRANSMIT_TIME: usize = 40;

/// What a server answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// How far its clock is ahead of this one.
    Offset(i64),
    /// The kiss code RATE.
    SlowDown,
    /// The kiss codes DENY and RSTR.
    Denied,
    /// Nothing usable.
    None,
}

/// Builds a client request with `nonce` as its transmit time. The server echoes that field, so a
/// random value keeps others from forging the answer.
pub(super) fn request(nonce: [u8; 8]) -> [u8; LENGTH] {
    let mut packet = [0; LENGTH];
    // Version 4, mode 3 (client).
    packet[0] = 4 << 3 | 3;
    packet[TRANSMIT_TIME..].copy_from_slice(&nonce);
    packet
}

/// Validates a server's answer to the request with this `nonce`, and computes the clock offset.
/// `sent` and `arrived` are this machine's times of the request and the answer, in microseconds
/// since 1970.
pub(super) fn read(packet: &[u8; LENGTH], nonce: [u8; 8], sent: i64, arrived: i64) -> Answer {
    let leap = packet[0] >> 6;
    let mode = packet[0] & 7;
    let stratum = packet[1];
    let word = |at: usize| u32::from_be_bytes(std::array::from_fn(|n| packet[at + n]));
    // The seconds wrap in 2036. This is right until 2106.
    let time = |at| {
        i64::from(word(at).wrapping_sub(EPOCH)) * SECOND
            + ((i64::from(word(at + 4)) * SECOND) >> 32)
    };
    let distance =
        ((i64::from(word(ROOT_DELAY)) / 2 + i64::from(word(ROOT_DISPERSION))) * SECOND) >> 16;
    let has_times = packet[RECEIVE_TIME..].chunks(8).all(|time| time != [0; 8]);
    match (stratum, &packet[REFERENCE_ID..][..4]) {
        _ if mode != 4 || packet[ORIGIN_TIME..RECEIVE_TIME] != nonce => Answer::None,
        (0, b"RATE") => Answer::SlowDown,
        (0, b"DENY" | b"RSTR") => Answer::Denied,
        // Leap indicator 3 means that the server is not synchronized.
        (1..16, _) if leap != 3 && has_times && distance < DISTANCE => {
            Answer::Offset((time(RECEIVE_TIME) - sent + time(TRANSMIT_TIME) - arrived) / 2)
        }
        _ => Answer::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_synchronized_answer_to_this_request_counts() {
        let changed = |changes: &[(usize, &[u8])]| {
            let mut answer = [0; LENGTH];
            // Half a second after NTP's seconds have wrapped.
            let good: [(usize, &[u8]); 4] =
                [(0, &[4 << 3 | 4, 2]), (24, &[7; 8]), (36, &[0x80]), (44, &[0x80])];
            for (at, bytes) in good.iter().chain(changes) {
                answer[*at..][..bytes.len()].copy_from_slice(bytes);
            }
            let wrapped = 2_085_978_496 * SECOND;
            read(&answer, [7; 8], wrapped, wrapped + 200)
        };
        assert_eq!(changed(&[]), Answer::Offset(499_900));
        for (at, byte, why) in
            [(24, 8, "nonce"), (1, 0, "stratum"), (44, 0, "no time"), (9, 16, "dispersion")]
        {
            assert_eq!(changed(&[(at, &[byte])]), Answer::None, "{why}");
        }
        assert_eq!(changed(&[(1, &[0]), (12, b"RATE")]), Answer::SlowDown);
        assert_eq!(changed(&[(1, &[0]), (12, b"DENY"), (24, &[8])]), Answer::None, "forged");
    }
}
