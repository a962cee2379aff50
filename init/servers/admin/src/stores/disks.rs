//! This node's disks, and their health according to `smartctl --json`.

use std::collections::BTreeMap;

use kodo_api::{DiskContent, DiskHealth, Fault, NodeDisk, Reason};
use kodo_processes::storage::Examined;
use serde_json::Value;

/// New media errors are a problem until none was added for this long.
const QUIET_MS: u64 = 7 * 24 * 3600 * 1000;
/// The ATA attributes that count reallocated, uncorrectable and pending sectors.
const ATA_ERRORS: [u64; 4] = [5, 187, 198, ATA_PENDING];
const ATA_PENDING: u64 = 197;
/// The ATA attributes whose value is the percentage of life that is left. Their ids differ by
/// vendor.
const ATA_LIFE: [&str; 4] =
    ["Wear_Leveling_Count", "Media_Wearout_Indicator", "SSD_Life_Left", "Percent_Lifetime_Remain"];

#[derive(Debug, Default)]
pub(crate) struct Disks {
    pub(crate) all: Vec<NodeDisk>,
    /// By serial number.
    histories: BTreeMap<String, HealthHistory>,
}

/// The last known health of one disk.
#[derive(Clone, Copy, Debug)]
struct HealthHistory {
    health: DiskHealth,
    /// The uptime at which the media errors last grew.
    grew_at_ms: u64,
}

impl Disks {
    /// Takes a new list. A disk that does not report now, as in standby, keeps its last health.
    pub(crate) fn update(&mut self, examined: Examined, uptime_ms: u64) {
        let mut before = std::mem::take(&mut self.histories);
        self.all.clear();
        for (disk, smart) in examined {
            let known = before.remove(&disk.serial);
            let history = parse(&smart).map(|health| HealthHistory::next(known, health, uptime_ms));
            let history = history.or(known);
            self.histories.extend(history.map(|history| (disk.serial.clone(), history)));
            self.all.push(NodeDisk { health: history.map(|history| history.health), ..disk });
        }
    }

    pub(crate) fn faults(&self) -> impl Iterator<Item = Fault> {
        let failing = self.all.iter().filter_map(|disk| {
            Some(Fault::new(Reason::DiskHealth, &disk.serial, &disk.health?.concern()?))
        });
        failing.chain(self.all.iter().filter_map(|disk| self.duplicate(disk)))
    }

    /// The fault of a disk with a partition whose name is not unique. A partition with other data
    /// is not a fault, because a volume skips it.
    fn duplicate(&self, disk: &NodeDisk) -> Option<Fault> {
        let found = disk.partitions.iter().find(|partition| {
            matches!(partition.content, DiskContent::Replica | DiskContent::Blank)
                && partition.is_duplicate(&self.all)
        })?;
        Some(Fault::new(Reason::DuplicatePartition, &disk.serial, found.volume.as_ref()?))
    }
}

impl HealthHistory {
    /// Adds a new reading to the `known` history, and counts the recently added media errors.
    fn next(known: Option<HealthHistory>, mut health: DiskHealth, uptime_ms: u64) -> HealthHistory {
        let Some(HealthHistory { health: old, mut grew_at_ms }) = known else {
            return HealthHistory { health, grew_at_ms: 0 };
        };
        let counts = health.media_errors.zip(old.media_errors);
        let added = counts.map_or(0, |(now, before)| now.saturating_sub(before));
        if added > 0 {
            grew_at_ms = uptime_ms;
        }
        if uptime_ms < grew_at_ms + QUIET_MS {
            health.new_media_errors = old.new_media_errors.saturating_add(added);
        }
        HealthHistory { health, grew_at_ms }
    }
}

/// Reads the health from the output of `smartctl --json` for an NVMe, SCSI or ATA disk.
fn parse(json: &[u8]) -> Option<DiskHealth> {
    let report: Value = serde_json::from_slice(json).ok()?;
    let nvme = &report["nvme_smart_health_information_log"];
    let attributes = || report["ata_smart_attributes"]["table"].as_array().into_iter().flatten();
    let ata_sum = |ids: &[u64]| {
        attributes()
            .filter(|row| row["id"].as_u64().is_some_and(|id| ids.contains(&id)))
            // Some disks keep other counters in the upper bytes.
            .filter_map(|row| Some(row["raw"]["value"].as_u64()? & 0xffff))
            .reduce(u64::saturating_add)
    };
    let ata_wear = attributes()
        .filter(|row| row["name"].as_str().is_some_and(|name| ATA_LIFE.contains(&name)))
        .find_map(|row| Some(100_u64.saturating_sub(row["value"].as_u64()?)));
    let scsi_wear = report["scsi_percentage_used_endurance_indicator"].as_u64();
    let wear = nvme["percentage_used"].as_u64().or(scsi_wear).or(ata_wear);
    let scsi_errors = report["scsi_grown_defect_list"].as_u64();
    Some(DiskHealth {
        passed: report["smart_status"]["passed"].as_bool()?,
        nvme_warning: nvme["critical_warning"].as_u64().unwrap_or(0).try_into().ok()?,
        wear_percent: wear.and_then(|percent| percent.try_into().ok()),
        media_errors: nvme["media_errors"].as_u64().or(scsi_errors).or(ata_sum(&ATA_ERRORS)),
        unreadable_sectors: ata_sum(&[ATA_PENDING]).unwrap_or(0),
        new_media_errors: 0,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn concern(disks: &mut Disks, report: &Value, uptime_ms: u64) -> Option<String> {
        let disk = NodeDisk { serial: "S1".to_owned(), ..NodeDisk::default() };
        disks.update(vec![(disk, report.to_string().into_bytes())], uptime_ms);
        disks.faults().next().map(|fault| fault.cause)
    }

    fn ata(id: u8, name: &str, value: u8, raw: u64) -> Value {
        let row = json!({"id": id, "name": name, "value": value, "raw": {"value": raw}});
        json!({"smart_status": {"passed": true}, "ata_smart_attributes": {"table": [row]}})
    }

    #[test]
    fn verdict_warning_and_wear_are_problems() {
        let nvme = |passed, log| json!({"smart_status": {"passed": passed}, "nvme_smart_health_information_log": log});
        for (report, expected) in [
            (nvme(true, json!({"critical_warning": 0, "percentage_used": 89})), None),
            (nvme(true, json!({"percentage_used": 90})), Some("90 % of its rated writes are used")),
            (
                nvme(false, json!({"critical_warning": 5})),
                Some("NVMe critical warning: few spare blocks, degraded reliability"),
            ),
            (json!({"smart_status": {"passed": false}}), Some("its SMART health check has failed")),
            (ata(177, "Wear_Leveling_Count", 3, 0), Some("97 % of its rated writes are used")),
            (ata(197, "Current_Pending_Sector", 100, 8), Some("8 unreadable sectors")),
            (ata(231, "Temperature_Celsius", 3, 0), None),
            (json!({"smartctl": {"exit_status": 1}}), None),
        ] {
            assert_eq!(concern(&mut Disks::default(), &report, 0).as_deref(), expected, "{report}");
        }
    }

    #[test]
    fn only_growing_media_errors_are_a_problem_and_it_lasts_a_week() {
        let mut disks = Disks::default();
        let reallocated = |count| ata(5, "Reallocated_Sector_Ct", 100, count);
        let grown = Some("3 new media errors".to_owned());
        assert_eq!(concern(&mut disks, &reallocated(8), 0), None);
        assert_eq!(concern(&mut disks, &reallocated(11), QUIET_MS), grown);
        assert_eq!(concern(&mut disks, &Value::Null, QUIET_MS + 1), grown);
        assert_eq!(concern(&mut disks, &reallocated(11), 2 * QUIET_MS - 1), grown);
        assert_eq!(concern(&mut disks, &reallocated(11), 2 * QUIET_MS), None);
    }
}
