//! Watches a mounted file system: its free space, and the errors that it has recorded.

use std::fs;
use std::path::Path;

use kodo_api::Bytes;
use kodo_node::io::FileSystemUsage;

use super::{Volume, file_system};

/// An alert is repeated only after the use has been so many percent below the limit.
const HYSTERESIS: u8 = 5;

#[derive(Debug, Default)]
pub(super) struct UsageMonitor {
    full: bool,
    errors: u32,
}

impl UsageMonitor {
    /// Measures the mounted file system, and logs what has become worse.
    pub(super) fn measure(&mut self, volume: &Volume) -> Option<FileSystemUsage> {
        let top = file_system::mount_point(&volume.name);
        let (free, used) = kodo_sys::disk::space(&top, volume.mapping.borrowed()).ok()?;
        let device = volume.mapping.path();
        let counter = Path::new("/sys/fs/ext4").join(device.file_name()?).join("errors_count");
        let errors = fs::read_to_string(counter).ok().and_then(|text| text.trim().parse().ok());
        let usage = FileSystemUsage { free, used, errors: errors.unwrap_or(0) };
        self.alerts(usage).iter().for_each(|text| volume.alert(text));
        Some(usage)
    }

    fn alerts(&mut self, FileSystemUsage { free, used, errors }: FileSystemUsage) -> Vec<String> {
        let mut alerts = Vec::new();
        if used >= FileSystemUsage::FULL && !self.full {
            alerts.push(format!("{used} % full, {} free: delete data, or grow it", Bytes(free)));
        }
        self.full = used >= FileSystemUsage::FULL - if self.full { HYSTERESIS } else { 0 };
        if core::mem::replace(&mut self.errors, errors) == 0 && errors > 0 {
            alerts.push(
                "its file system has recorded errors: the next mount checks all of it".into(),
            );
        }
        alerts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_is_logged_once() {
        let mut monitor = UsageMonitor::default();
        let mut alerts =
            |(used, errors)| monitor.alerts(FileSystemUsage { free: 0, used, errors }).len();
        let steps = [(89, 0), (90, 0), (88, 0), (91, 0), (80, 0), (95, 0), (95, 1), (95, 2)];
        assert_eq!(steps.map(&mut alerts), [0, 1, 0, 0, 0, 1, 1, 0]);
    }
}
