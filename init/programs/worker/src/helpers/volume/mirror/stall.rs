//! Notices that the requests of a volume wait for a disk, here or on the other node, and gives up a
//! disk that stalls for too long.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_node::io::ReplicaState;
use kodo_processes::volume::FromVolume;
use kodo_sys::clock;

use super::lost_flush::{LostFlushDetector, Writes};
use super::{Mirror, State, status};

const INTERVAL: Duration = Duration::from_millis(500);
/// Readings in a row without progress that make a stall.
const STALL_READINGS: u32 = 2;
/// After so many it is logged.
const LOG_READINGS: u32 = 10;
/// A few reads that take this long make one too, even on a busy disk.
const SLOW_READ: Duration = Duration::from_secs(10);

/// The text of a block device's file in sysfs. It is empty if the device is gone.
pub(super) fn statistics(device: &Path, file: &str) -> String {
    let directory = Path::new("/sys/class/block").join(device.file_name().unwrap_or_default());
    std::fs::read_to_string(directory.join(file)).unwrap_or_default()
}

/// The counters of a block device: see `Documentation/block/stat.rst` of Linux.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IoCounters {
    completed: u64,
    pub(super) in_flight: u64,
}

impl IoCounters {
    pub(super) fn of(device: &Path) -> IoCounters {
        IoCounters::parse(&statistics(device, "stat"))
    }

    fn parse(text: &str) -> IoCounters {
        let field =
            |n| text.split_ascii_whitespace().nth(n).and_then(|text| text.parse::<u64>().ok());
        // Reads, writes, discards and flushes.
        let completed = [0, 4, 11, 15].into_iter().filter_map(field).sum();
        IoCounters { completed, in_flight: field(8).unwrap_or(0) }
    }

    fn is_stalled_since(self, before: IoCounters) -> bool {
        before.in_flight > 0 && self.completed == before.completed && self.in_flight > 0
    }
}

impl Mirror {
    /// Reports stalls for ever. It reads nothing from a disk.
    pub(super) fn watch_stalls(self: &Arc<Mirror>) {
        let mut before = [IoCounters::default(); 2];
        let mut readings = 0_u32;
        let mut is_logged = false;
        let mut detach = None;
        let mut flush = LostFlushDetector::default();
        loop {
            clock::sleep(INTERVAL);
            if flush.is_lost(Writes::of(&self.drbd.device()), || status::read(self.volume.id.0)) {
                self.volume.node.report(&FromVolume::RequestLost);
            }
            let partition = self.state().partition.clone();
            let now = [IoCounters::of(&self.drbd.device()), IoCounters::of(&partition)];
            let waits = now.iter().zip(before).any(|(now, before)| now.is_stalled_since(before));
            readings = if waits { readings.saturating_add(1) } else { 0 };
            let [_, disk] = now;
            let mut state = self.state();
            let is_idle = disk.in_flight == 0 && state.reads_since.is_none();
            // Readings are counted, because the clock jumps when a virtual machine resumes.
            let answers = is_idle || disk.completed != before[1].completed;
            state.silence = if answers { Duration::ZERO } else { state.silence + INTERVAL };
            before = now;
            if state.silence >= self.setup.disk_timeout
                && detach.as_ref().is_none_or(JoinHandle::is_finished)
            {
                // The command may wait for another one, which waits for this disk.
                let own = Arc::clone(self);
                detach = Some(thread::spawn(move || own.give_up_disk()));
            }
            // Writes that wait for permission have their own messages.
            if readings == LOG_READINGS && state.questions.is_empty() {
                is_logged = true;
                self.volume
                    .log(LogClass::WARN, "requests wait for a disk, here or on the other node");
            } else if !waits && std::mem::take(&mut is_logged) {
                self.volume.log(LogClass::INFO, "requests no longer wait for a disk");
            }
            // A request that a blocked SAN path holds back is not yet in flight.
            let read_waits =
                state.reads_since.is_some_and(|at| clock::boottime() >= at + SLOW_READ);
            let was_stalled = state.is_stalled;
            state.is_stalled = readings >= STALL_READINGS || read_waits;
            // The thread that follows the kernel's events may wait for this disk too.
            if state.is_stalled && !state.reattaches && status::read(self.volume.id.0).is_diskless {
                state.usability = ReplicaState::Unusable;
            }
            if state.is_stalled || was_stalled {
                self.publish(&mut state);
            }
        }
    }

    /// DRBD's own timeout covers only a primary's requests and its metadata. Without this, a start
    /// that examines the disk first would wait for ever.
    fn give_up_disk(&self) {
        let link = status::read(self.volume.id.0);
        // A primary would go on writing without asking. It ends the connection itself, and then
        // asks.
        let has_writer = link.connected && link.peer_is_primary;
        if !link.is_diskless && !has_writer {
            // If this fails, the next reading repeats it.
            let _ = self.drbd.detach();
        }
    }

    /// Whether DRBD has detached the disk for a stall, and not for an error. Its timer may be a few
    /// readings ahead.
    pub(super) fn has_timed_out(&self, state: &State) -> bool {
        state.silence + 4 * INTERVAL >= self.setup.disk_timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_wait_while_none_completes() {
        let read = |writes, in_flight| {
            IoCounters::parse(&format!(
                " 12 0 96 4 {writes} 0 80 9 {in_flight} 20 13 0 0 0 0 2 0\n"
            ))
        };
        assert!(read(5, 3).is_stalled_since(read(5, 1)));
        assert!(!read(6, 3).is_stalled_since(read(5, 1)), "a slow disk");
        assert!(!read(5, 1).is_stalled_since(read(5, 0)), "a new request");
        assert!(
            !IoCounters::parse("").is_stalled_since(IoCounters::parse("")),
            "a device that is gone"
        );
    }
}
