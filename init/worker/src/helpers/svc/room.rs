//! Alerts when a writable directory of a service is almost full.
//!
//! Each directory is memory of limited size, and empty at each start of the service. A full one
//! does not affect the node's health: another node would be no better, and the service's probe
//! shows whether it still works. So there is only an alert, once each time.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::service::Service;

/// Interval of the checks. If a directory fills faster, its service notices first.
const EVERY: Duration = Duration::from_secs(10);
/// Percent from which it counts as full, because the next file may need more than the rest.
const FULL: u8 = 95;
/// Percent below which it counts as emptied. This avoids repeated alerts near the limit.
const EMPTIED: u8 = 80;

/// The directories that are known to be full.
#[derive(Debug, Default)]
pub(super) struct Rooms {
    next: Duration,
    /// Their paths as this helper sees them, through the main process. A restarted service has
    /// others.
    full: HashSet<PathBuf>,
}

impl Rooms {
    pub(super) fn wake_in(&self, now: Duration) -> Duration {
        self.next.saturating_sub(now)
    }

    /// Checks the directories if that is due. Returns new alerts.
    pub(super) fn look(&mut self, now: Duration, services: &[Service]) -> Vec<String> {
        if now < self.next {
            return Vec::new();
        }
        self.next = now + EVERY;
        let mut all = HashSet::new();
        let mut alerts = Vec::new();
        for (name, pid, directories) in services.iter().filter_map(Service::writes) {
            for directory in directories {
                let seen = Path::new("/proc").join(format!("{pid}/root{directory}"));
                // The service may have just ended, which is no error.
                let used = kodo_sys::mount::used(&seen).unwrap_or(0);
                if self.judge(&seen, used) {
                    alerts.push(format!(
                        "service {name}: its directory {directory} is {used}% full; writes fail soon. \
                         `kodo move` its group to another node, where it begins empty, and see what \
                         fills it"
                    ));
                }
                all.insert(seen);
            }
        }
        self.full.retain(|seen| all.contains(seen));
        alerts
    }

    /// Whether a directory has just become full.
    fn judge(&mut self, seen: &Path, used: u8) -> bool {
        if used < EMPTIED {
            self.full.remove(seen);
        }
        used >= FULL && self.full.insert(seen.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_at_the_edge_is_told_once() {
        let mut rooms = Rooms::default();
        let seen = Path::new("/proc/7/root/tmp");
        let told = [50, 94, 95, 100, 90, 96, 79, 95].map(|used| rooms.judge(seen, used));
        assert_eq!(told, [false, false, true, false, false, false, false, true]);
    }
}
