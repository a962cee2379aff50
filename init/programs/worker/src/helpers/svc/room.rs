//! Finds the services whose writable directories are almost full.
//!
//! Each directory is memory of limited size, and empty at each start of the service. A full one
//! moves no group: another node would be no better, and the health check shows whether the service
//! still works.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use super::service::Service;

/// Interval of the checks. If a directory fills faster, its service notices first.
const INTERVAL: Duration = Duration::from_secs(10);
/// Percent from which it counts as full, because the next file may need more than the rest.
const FULL: u8 = 95;
/// Percent below which it counts as emptied. This avoids repeated alerts near the limit.
const EMPTIED: u8 = 80;

#[derive(Debug, Default)]
pub(super) struct FullDirectories {
    next: Duration,
    /// The services that have a full directory.
    full: BTreeSet<String>,
}

impl FullDirectories {
    pub(super) fn wake_in(&self, now: Duration) -> Duration {
        self.next.saturating_sub(now)
    }

    /// Checks the directories if a check is due. Returns service names, each with the cause of its
    /// fault, or with `None` if its fault has ended.
    pub(super) fn check_if_due(
        &mut self,
        now: Duration,
        services: &[Service],
    ) -> Vec<(String, Option<String>)> {
        if now < self.next {
            return Vec::new();
        }
        self.next = now + INTERVAL;
        self.update_faults(services.iter().filter_map(Service::writable_directories).filter_map(
            |(name, pid, directories)| {
                let measured = directories.iter().filter_map(|directory| {
                    let seen = Path::new("/proc").join(format!("{pid}/root{directory}"));
                    // The service may have just ended, which is not an error.
                    Some((kodo_sys::mount::used(&seen).ok()?, directory.as_str(), name))
                });
                measured.max()
            },
        ))
    }

    /// Updates the set of services with a full directory, and returns the faults as `check_if_due`
    /// does. `fullest` has each running service's fullest directory, as (percent used, path,
    /// service).
    fn update_faults<'a>(
        &mut self,
        fullest: impl Iterator<Item = (u8, &'a str, &'a str)>,
    ) -> Vec<(String, Option<String>)> {
        let before = core::mem::take(&mut self.full);
        let mut faults = Vec::new();
        for (used, directory, service) in fullest {
            if used >= if before.contains(service) { EMPTIED } else { FULL } {
                self.full.insert(service.to_owned());
                faults.push((service.to_owned(), Some(format!("{directory} is {used}% full"))));
            }
        }
        faults.extend(before.difference(&self.full).map(|service| (service.clone(), None)));
        faults
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_lasts_until_the_directory_is_emptied_or_its_service_stops() {
        let mut full_directories = FullDirectories::default();
        let is_full = [94, 95, 80, 79, 90, 100].map(|used| {
            full_directories
                .update_faults([(used, "/tmp", "web")].into_iter())
                .pop()
                .map(|(_, cause)| cause.is_some())
        });
        assert_eq!(is_full, [None, Some(true), Some(true), Some(false), None, Some(true)]);
        assert_eq!(full_directories.update_faults([].into_iter()), [("web".to_owned(), None)]);
    }
}
