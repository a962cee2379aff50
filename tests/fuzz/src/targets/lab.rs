//! The data that the lab reads from its guests. The lab must survive a guest that is out of
//! control.

use kodo_netstack::packet::{self, Packet};
use kodo_qemu::claimed_address;

use super::Target;

/// Frames on a virtual cable, and lines on a console.
pub const GUEST: Target = Target {
    name: "lab-guest",
    run: run_guest,
    examples: || {
        let mut examples = (super::netstack::PACKET.examples)();
        examples.push(b"kodo[   12.345678] ALERT www: taking over from node2".to_vec());
        examples.push(b"[    0.5] x kodo[1.5] info up".to_vec());
        examples
    },
    words: &[b"kodo[", b"]", b" ", b"ALERT", b"1e999", b"nan", b"-0"],
    longest: 2000,
    inputs: 40_000,
};

fn run_guest(bytes: &[u8]) {
    let _ = kodo_qemu::log_line(&String::from_utf8_lossy(bytes));
    check_claim_detection(bytes);
    check_claim_detection(&super::netstack::with_valid_checksums(bytes));
}

/// Checks that the lab detects every claim that the netstack detects. The two share no code.
fn check_claim_detection(frame: &[u8]) {
    let detected = claimed_address(frame);
    if let Ok(Packet::Claim { address, .. }) = packet::parse(frame).map(|received| received.packet)
    {
        let seen = detected.is_some_and(|(seen, ..)| seen == address);
        assert!(seen, "the netstack believes a claim that the judge overlooks");
    }
}
