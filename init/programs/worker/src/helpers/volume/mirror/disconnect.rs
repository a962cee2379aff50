//! Ends the connection between the replicas while the volume is in use.
//!
//! The primary then pauses its writes, and may [lose a flush](super::lost_flush) that is in flight.
//! So the primary itself ends the connection, at a moment without requests. A secondary that can
//! mark its disk as outdated needs none of this: it [leaves](super::drbd::Drbd::leave).

use std::sync::Arc;
use std::time::Duration;

use kodo_sys::clock;

use super::{Mirror, PAUSE, status};
use crate::helpers::volume::Outcome;

/// The time for a primary to notice that the other replica has no disk, and to finish the requests
/// in flight. A node with release 0.5.0 never disconnects.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(5);

impl Mirror {
    /// Ends the connection as the primary, if it is still `wanted` when no request is in flight.
    pub(super) fn disconnect_when_idle(&self, wanted: fn(status::Status) -> bool) -> Outcome {
        let disconnect = || {
            let is_wanted = wanted(status::read(self.volume.id.0));
            if is_wanted { self.drbd.disconnect(&self.setup) } else { Ok(()) }
        };
        let result = self.volume.mapping.while_suspended(disconnect);
        result.map_err(|error| format!("its requests cannot be held back: {error}"))?
    }

    /// Ends the connection to a replica without a disk. Only then does DRBD ask for permission to
    /// write alone, and note on the disk here that the other replica is outdated.
    pub(super) fn disconnect_diskless_peer(self: &Arc<Mirror>) {
        let own = Arc::clone(self);
        // The requests in flight may wait for a disk, or for a new connection.
        std::thread::spawn(move || {
            if let Err(why) = own.disconnect_when_idle(|link| link.is_peer_diskless) {
                own.volume.alert(&why);
            }
        });
    }

    /// Ends the connection of a secondary without a disk, unless the primary does so in time.
    pub(super) fn disconnect_without_disk(&self) {
        self.wait_while_peer_is_primary(PRIMARY_TIMEOUT);
        // This fails only if there is no attempt to connect.
        let _ = self.drbd.disconnect(&self.setup);
    }

    /// Ends the connection to a primary. This node takes over, so the other one hangs: without the
    /// connection its kernel freezes the writes there.
    pub(super) fn disconnect_if_peer_is_primary(&self, timeout: Duration) {
        if self.wait_while_peer_is_primary(timeout)
            && let Err(why) = self.drbd.disconnect(&self.setup)
        {
            self.volume.alert(&why);
        }
    }

    /// Returns whether a primary is still connected after this time.
    fn wait_while_peer_is_primary(&self, timeout: Duration) -> bool {
        let end = clock::boottime() + timeout;
        while status::read(self.volume.id.0).peer_is_primary {
            if clock::boottime() >= end {
                return true;
            }
            clock::sleep(PAUSE);
        }
        false
    }
}
