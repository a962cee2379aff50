//! Lists the NICs and disk controllers of this machine with their drivers.

use std::fs;
use std::path::Path;

pub(super) use kodo_api::Device;
use kodo_api::DeviceKind;

use crate::helpers::children;

/// Longest list, which is more than a server has slots for.
const MAX_DEVICES: usize = 64;

/// The devices of a PCI bus in sysfs, sorted by their addresses.
pub(super) fn list(bus: &Path) -> Vec<Device> {
    let mut devices: Vec<Device> = children(bus).iter().filter_map(|path| describe(path)).collect();
    devices.sort_by(|a, b| a.place.cmp(&b.place));
    devices.truncate(MAX_DEVICES);
    devices
}

fn describe(path: &Path) -> Option<Device> {
    let read = |file: &str| {
        let text = fs::read_to_string(path.join(file)).ok()?;
        Some(text.trim().trim_start_matches("0x").to_owned())
    };
    let kind = match read("class")?.get(..4)?.split_at(2) {
        // Storage controllers, and hosts for SD cards and eMMC.
        ("01", _) | ("08", "05") => DeviceKind::Disk,
        ("02", _) => DeviceKind::Network,
        _ => return None,
    };
    let driver = fs::read_link(path.join("driver")).ok();
    let driver = driver.as_deref().and_then(Path::file_name);
    Some(Device {
        kind,
        place: path.file_name()?.to_str()?.to_owned(),
        id: format!("{}:{}", read("vendor")?, read("device")?),
        driver: driver.map(|name| name.to_string_lossy().into_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nics_and_disk_controllers_are_listed_by_address() {
        let bus = tempfile::tempdir().unwrap();
        for (place, class, driver) in [
            ("0000:05:00.0", "0x020000", None),
            ("0000:00:02.0", "0x020000", Some("../../../bus/pci/drivers/e1000e")),
            ("0000:00:1f.2", "0x010601", None),
            ("0000:00:01.0", "0x030000", None),
        ] {
            let device = bus.path().join(place);
            fs::create_dir(&device).unwrap();
            for (file, text) in [("class", class), ("vendor", "0x8086"), ("device", "0x10d3")] {
                fs::write(device.join(file), format!("{text}\n")).unwrap();
            }
            if let Some(driver) = driver {
                std::os::unix::fs::symlink(driver, device.join("driver")).unwrap();
            }
        }
        let seen = list(bus.path());
        let seen: Vec<_> = seen
            .iter()
            .map(|device| (device.kind, device.place.as_str(), device.driver.as_deref()))
            .collect();
        assert_eq!(
            seen,
            [
                (DeviceKind::Network, "0000:00:02.0", Some("e1000e")),
                (DeviceKind::Disk, "0000:00:1f.2", None),
                (DeviceKind::Network, "0000:05:00.0", None),
            ]
        );
        assert_eq!(list(bus.path())[0].id, "8086:10d3");
    }
}
