//! Keeps the results of a group's scheduled jobs on its volume, so that they outlast failovers and
//! reboots. The svc helper decides by them.

use std::io::Result;
use std::os::fd::AsFd as _;
use std::path::Path;

use kodo_processes::svc::{JobRecord, JobRecords};
use kodo_processes::volume::FromVolume;

use super::own_files::OwnFiles;
use super::{Volume, file_system};

/// JSON. The name has the version of the format.
const FILE: &str = "jobs-1";

/// Sends the volume's records to the svc helper.
pub(super) fn announce(volume: &Volume) {
    let records = read(&file_system::mount_point(&volume.name));
    match kodo_processes::channel::memory::encode(&records) {
        Ok(memory) => volume.node.report_with(&FromVolume::Jobs(volume.id), Some(memory.as_fd())),
        Err(error) => volume.alert(&format!("the results of its jobs cannot be read: {error}")),
    }
}

/// A missing or damaged file means that no job is known to have run.
fn read(top: &Path) -> JobRecords {
    let text = OwnFiles::find(top).and_then(|own| own.read(FILE).ok()?);
    text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

pub(super) fn store(top: &Path, title: String, record: JobRecord) -> Result<()> {
    let mut records = read(top);
    records.insert(title, record);
    OwnFiles::create(top)?.write(FILE, &serde_json::to_string(&records)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn version_1_is_read_and_written() {
        const STORED: &str = r#"{"backup/create":{"known_since":1799020800,"succeeded_at":1799029800,"failure":"it was killed"}}"#;
        if !kodo_tests_support::skip::require_root() {
            return;
        }
        let top = tempfile::tempdir().unwrap();
        let record = JobRecord {
            known_since: 1_799_020_800,
            succeeded_at: Some(1_799_029_800),
            failure: Some("it was killed".into()),
        };
        store(top.path(), "backup/create".into(), record.clone()).unwrap();
        assert_eq!(
            std::fs::read_to_string(top.path().join(".kodo-import/jobs-1")).unwrap(),
            STORED
        );
        assert_eq!(read(top.path()), [("backup/create".into(), record)].into());
    }
}
