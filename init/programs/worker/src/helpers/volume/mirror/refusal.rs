//! Why DRBD refused a connection. For these reasons it runs no handler, and only logs a line.

use kodo_node::io::MirrorProblem;

/// The problem that a record of the kernel's log names for the device with this number.
pub(super) fn problem(record: &str, minor: u8) -> Option<MirrorProblem> {
    let device = format!("drbd{minor}");
    record.split([' ', ':']).find(|word| *word == device)?;
    let known = [
        ("The peer's disk size is too small", MirrorProblem::PeerTooSmall),
        ("Unrelated data, aborting", MirrorProblem::Unrelated),
    ];
    known.into_iter().find(|(text, _)| record.contains(text)).map(|(_, problem)| problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_found_for_the_right_device() {
        let small = "3,812,90211,-;drbd volume1/0 drbd1: The peer's disk size is too small! (1 < 2 sectors)";
        assert_eq!(problem(small, 1), Some(MirrorProblem::PeerTooSmall));
        assert_eq!(problem(small, 0), None);
        let spare = "1,813,90300,-;block drbd0: Unrelated data, aborting!";
        assert_eq!(problem(spare, 0), Some(MirrorProblem::Unrelated));
        assert_eq!(problem("6,814,90301,-;block drbd0: drbd_sync_handshake:", 0), None);
    }
}
