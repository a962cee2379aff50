//! A node's report on its replica: the bits of [`crate::codec::GroupEntry::fit`].
//!
//! All that a partner of release 0.5.0 or older needs is here. Such a node keeps no records. It
//! lends a timed right while it holds the group, and reads the same into its partner's reports.

use crate::claims::TenureState;
use crate::peer::GroupReport;

const SYNCED: i16 = 1;
const RIGHT: i16 = 2;
const USABLE: i16 = 4;
/// For older releases: the holder stops the group, and still lends the right.
const STILL_LENDS: i16 = 8;
/// The sender waits for [`crate::timing::long_right`], even if its partner has held the group in
/// between. The oldest releases do not.
const WAITS_LONG: i16 = 16;
// Older releases read promises into the next five bits, which this one does not make.
const KEEPS_RECORDS: i16 = 1024;
const LENDS: i16 = 2048;
const MARK: i16 = 4096;

#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent bits of a heartbeat")]
pub(super) struct ReplicaReport {
    /// The replica is in sync.
    pub(super) is_synced: bool,
    /// The node has a timed right.
    pub(super) has_right: bool,
    /// The group may start there.
    pub(super) is_usable: bool,
    /// The heartbeat lends a timed right.
    pub(super) lends: bool,
    /// Its disk says that the other replica is outdated.
    pub(super) has_mark: bool,
}

/// What a node's release does.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReleaseFeatures {
    pub(super) keeps_records: bool,
    pub(super) waits_long: bool,
}

impl ReplicaReport {
    pub(super) fn encode(self, hold: TenureState) -> i16 {
        let bits = [
            (self.is_synced, SYNCED),
            (self.has_right, RIGHT),
            (self.is_usable, USABLE),
            (self.lends, LENDS),
            (self.has_mark, MARK),
            (hold == TenureState::Releasing, STILL_LENDS),
            (true, WAITS_LONG | KEEPS_RECORDS),
        ];
        bits.into_iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum()
    }

    pub(super) fn decode(entry: &GroupReport) -> (ReplicaReport, ReleaseFeatures) {
        let has = |bit: i16| entry.fit.is_some_and(|bits| bits & bit != 0);
        let release =
            ReleaseFeatures { keeps_records: has(KEEPS_RECORDS), waits_long: has(WAITS_LONG) };
        let older_lends =
            has(SYNCED) && (entry.claim.hold == TenureState::Holding || has(STILL_LENDS));
        let report = ReplicaReport {
            is_synced: has(SYNCED),
            has_right: has(RIGHT),
            is_usable: has(USABLE),
            lends: if release.keeps_records { has(LENDS) } else { older_lends },
            has_mark: has(MARK),
        };
        (report, release)
    }
}
