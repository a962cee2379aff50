//! What the kernel's events say of a replica and of the other one.
//!
//! `drbdsetup events2` prints the present state, and then each change, one object a line:
//!
//! ```text
//! change peer-device name:r0 conn-name:peer volume:0 replication:Established peer-disk:UpToDate
//! ```
//!
//! Lines and words that are not known have no effect.

use kodo_node::io::ReplicaState;

/// The latest values, in DRBD's words. Empty until they are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DrbdState {
    /// The role of this replica.
    role: String,
    disk: String,
    connection: String,
    replication: String,
    peer_disk: String,
    /// A resync to the other replica has begun, and has not made that up to date.
    sends: bool,
}

impl DrbdState {
    /// Applies one line of `drbdsetup events2`.
    pub(super) fn apply_event(&mut self, line: &str) {
        let mut words = line.split_ascii_whitespace();
        let event = words.next();
        let object = words.next();
        for (key, value) in words.filter_map(|word| word.split_once(':')) {
            let field = match key {
                // A connection has the role of the other replica.
                "role" if object == Some("resource") => &mut self.role,
                "disk" => &mut self.disk,
                "connection" => &mut self.connection,
                "replication" => &mut self.replication,
                "peer-disk" => &mut self.peer_disk,
                _ => continue,
            };
            value.clone_into(field);
        }
        self.sends =
            self.replication == "SyncSource" || (self.sends && self.peer_disk != "UpToDate");
        match (event, object) {
            // The replica here stays as it is.
            (Some("destroy"), Some("connection" | "peer-device")) => {
                "StandAlone".clone_into(&mut self.connection);
                "Off".clone_into(&mut self.replication);
                "DUnknown".clone_into(&mut self.peer_disk);
            }
            (Some("destroy"), _) => *self = DrbdState::default(),
            _ => {}
        }
    }

    /// Whether this replica may be used. `alone` is the flag on its disk. `None` while the replicas
    /// find out which one is newer: then the last state holds.
    pub(super) fn state(&self, alone: bool) -> Option<ReplicaState> {
        let in_sync = ["Established", "VerifyS", "VerifyT"].contains(&self.replication.as_str());
        match self.disk.as_str() {
            "Attaching" | "Negotiating" => None,
            "UpToDate" | "Consistent" if self.is_comparing() => None,
            "UpToDate" if alone => Some(ReplicaState::Alone),
            "UpToDate" if in_sync && self.peer_disk == "UpToDate" => Some(ReplicaState::Synced),
            "UpToDate" | "Consistent" => Some(ReplicaState::Unsure),
            _ => Some(ReplicaState::Unusable),
        }
    }

    /// Whether the replicas are connected and find out which one is newer.
    fn is_comparing(&self) -> bool {
        let settled =
            ["", "Off", "Established", "SyncSource", "SyncTarget", "PausedSyncS", "PausedSyncT"];
        let verifies = self.replication.starts_with("Verify");
        !settled.contains(&self.replication.as_str()) && !verifies
    }

    /// Whether the kernel will write "peer outdated" to this disk, if that is not there yet.
    pub(super) fn peer_is_old(&self) -> bool {
        ["Inconsistent", "Outdated"].contains(&self.peer_disk.as_str())
    }

    pub(super) fn is_diskless(&self) -> bool {
        ["Failed", "Diskless"].contains(&self.disk.as_str())
    }

    pub(super) fn is_peer_diskless(&self) -> bool {
        ["Failed", "Diskless"].contains(&self.peer_disk.as_str())
    }

    /// Whether the other replica depends on a resync from this one.
    pub(super) fn is_source(&self) -> bool {
        self.sends
    }

    /// Anticipates the event of a successful `invalidate`, so the replica never counts as usable.
    pub(super) fn mark_invalidated(&mut self) {
        "Inconsistent".clone_into(&mut self.disk);
    }

    pub(super) fn is_primary(&self) -> bool {
        self.role == "Primary"
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection == "Connected"
    }

    /// Whether the kernel has given up the connection.
    pub(super) fn is_standalone(&self) -> bool {
        self.connection == "StandAlone"
    }

    /// Whether one replica gets the writes that it lacks.
    pub(super) fn is_resyncing(&self) -> bool {
        ["SyncSource", "SyncTarget"].contains(&self.replication.as_str())
    }

    /// Whether this is the primary, and the connected replica gets neither writes nor a resync.
    pub(super) fn is_peer_left_behind(&self) -> bool {
        let is_ahead = self.disk == "UpToDate" && self.peer_disk == "Inconsistent";
        self.is_primary() && self.replication == "Established" && is_ahead
    }

    /// Whether both replicas are connected and were never written to.
    pub(super) fn both_new(&self) -> bool {
        let both = [&self.disk, &self.peer_disk].iter().all(|disk| *disk == "Inconsistent");
        both && self.replication == "Established"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The states after each line, for the flag on the disk that the kernel has at that time.
    fn states(lines: &[(&str, bool)]) -> Vec<Option<ReplicaState>> {
        let mut replica = DrbdState::default();
        let step = |(line, alone): &(&str, bool)| {
            replica.apply_event(line);
            replica.state(*alone)
        };
        lines.iter().map(step).collect()
    }

    #[test]
    fn a_resync_ends_when_the_flag_is_off_the_disk() {
        let source = [
            ("exists device name:r0 volume:0 minor:0 disk:UpToDate", true),
            ("exists peer-device name:r0 volume:0 replication:Off peer-disk:Outdated", true),
            ("change connection name:r0 connection:Connected", true),
            ("change peer-device name:r0 replication:WFBitMapS peer-disk:Consistent", false),
            ("change peer-device name:r0 replication:SyncSource peer-disk:Inconsistent", true),
            ("change peer-device name:r0 replication:Established peer-disk:UpToDate", true),
            ("nonsense", false),
        ];
        let alone = Some(ReplicaState::Alone);
        let synced = Some(ReplicaState::Synced);
        assert_eq!(states(&source), [alone, alone, alone, None, alone, alone, synced]);
    }

    #[test]
    fn the_target_of_a_resync_cannot_be_used() {
        let target = [
            ("exists device name:r0 disk:Consistent", false),
            ("change peer-device name:r0 replication:WFBitMapT peer-disk:UpToDate", false),
            ("change device name:r0 disk:Outdated", false),
            ("change device name:r0 disk:Inconsistent", false),
            ("change peer-device name:r0 replication:SyncTarget", false),
            ("change device name:r0 disk:UpToDate", false),
            ("change peer-device name:r0 replication:Established", false),
            ("change peer-device name:r0 replication:Off peer-disk:DUnknown", false),
            ("destroy device name:r0", false),
        ];
        let unusable = Some(ReplicaState::Unusable);
        let unsure = Some(ReplicaState::Unsure);
        let synced = Some(ReplicaState::Synced);
        assert_eq!(
            states(&target),
            [unsure, None, unusable, unusable, unusable, unsure, synced, unsure, unusable]
        );
    }

    #[test]
    fn role_of_the_peer_is_not_taken_for_the_local_one() {
        let mut replica = DrbdState::default();
        replica.apply_event("exists resource name:r0 role:Secondary suspended:no");
        replica.apply_event("change connection name:r0 conn-name:peer role:Primary");
        assert!(!replica.is_primary());
        replica.apply_event("change resource name:r0 role:Primary");
        assert!(replica.is_primary());
    }

    #[test]
    fn end_of_a_connection_keeps_the_local_disk_state() {
        let mut replica = DrbdState::default();
        replica.apply_event("exists device name:r0 disk:UpToDate");
        replica.apply_event("exists connection name:r0 connection:Connected");
        replica
            .apply_event("exists peer-device name:r0 replication:Established peer-disk:UpToDate");
        assert_eq!(replica.state(false), Some(ReplicaState::Synced));
        replica.apply_event("destroy peer-device name:r0");
        replica.apply_event("destroy connection name:r0");
        assert_eq!(replica.state(false), Some(ReplicaState::Unsure));
        assert!(replica.is_standalone());
    }

    #[test]
    fn source_of_an_aborted_resync_is_remembered() {
        let mut replica = DrbdState::default();
        replica.apply_event("change peer-device replication:SyncSource peer-disk:Inconsistent");
        replica.apply_event("change device disk:Failed");
        replica.apply_event("change peer-device replication:Established");
        assert!(replica.is_diskless() && replica.is_source());
        replica.apply_event("change peer-device peer-disk:UpToDate");
        assert!(!replica.is_source());
    }

    #[test]
    fn peer_is_left_behind_only_by_a_primary_that_sends_it_nothing() {
        let mut replica = DrbdState::default();
        replica.apply_event("change device disk:UpToDate");
        replica.apply_event("change peer-device replication:Established peer-disk:Inconsistent");
        assert!(!replica.is_peer_left_behind());
        replica.apply_event("change resource role:Primary");
        assert!(replica.is_peer_left_behind());
        replica.apply_event("change peer-device replication:SyncSource");
        assert!(!replica.is_peer_left_behind());
        replica.apply_event("change peer-device replication:Established peer-disk:UpToDate");
        assert!(!replica.is_peer_left_behind());
    }

    #[test]
    fn two_inconsistent_replicas_count_as_new() {
        let mut replica = DrbdState::default();
        replica.apply_event("create device name:r0 disk:Inconsistent");
        replica.apply_event("change peer-device replication:Established peer-disk:Inconsistent");
        assert!(replica.both_new() && replica.peer_is_old());
        replica.apply_event("change device disk:UpToDate");
        assert!(!replica.both_new());
    }
}
