//! The temperature of this machine, compared with the limits that its own hardware gives: those of
//! hwmon sensors (Documentation/hwmon/sysfs-interface.rst) and the trip points of thermal zones
//! (Documentation/driver-api/thermal/sysfs-api.rst).
//!
//! Owns the meaning of each limit. At the critical one the hardware or the kernel switches the
//! machine off, or slows it down so much that it serves nobody. So the node turns red a little
//! before. At a lower limit the machine still works, with all its cooling: yellow. Sensors without
//! limits are ignored, and so are impossible readings, which come from sensors that are not
//! connected.
//!
//! Alarm bits (`temp*_crit_alarm`) are not used, because some stay set until the machine is
//! switched off (Documentation/hwmon/coretemp.rst).

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::str::FromStr;

use kodo_engine::surface::Health;

use super::checkup::Finding;
use crate::helpers::children;

/// Distance from a critical limit, in thousandths of a degree Celsius like all values here. When a
/// fan stops, this leaves time for the reading to take effect and for the groups to move in order.
const MARGIN: i32 = 5_000;
/// Plausible readings of a running machine. Other values are the ends of a sensor's scale.
const READINGS: RangeInclusive<i32> = 1_000..=125_000;
/// Plausible limits. Zero is a limit that was never set.
const LIMITS: RangeInclusive<i32> = 40_000..=125_000;

/// Sensors that must ask a disk, which may hang. Only the disk helper accesses disks, and no group
/// needs one.
const DISKS: [&str; 2] = ["nvme", "drivetemp"];

/// A limit: its name in the kernel, the resulting health, and the distance at which it takes
/// effect.
struct TemperatureLimit {
    name: &'static str,
    health: Health,
    margin: i32,
}

/// Limits of hwmon sensors, by the ends of their files' names.
const SENSOR_LIMITS: [TemperatureLimit; 2] = [
    TemperatureLimit { name: "crit", health: Health::Red, margin: MARGIN },
    TemperatureLimit { name: "max", health: Health::Yellow, margin: 0 },
];
/// Limits of thermal zones, by the types of their trip points. Active ones only start a fan.
const ZONE_LIMITS: [TemperatureLimit; 3] = [
    TemperatureLimit { name: "critical", health: Health::Red, margin: MARGIN },
    TemperatureLimit { name: "hot", health: Health::Red, margin: 0 },
    TemperatureLimit { name: "passive", health: Health::Yellow, margin: 0 },
];

pub(super) fn check() -> Option<Finding> {
    worst_finding(Path::new("/sys/class"))
}

/// The worst finding of all sensors below `class`.
fn worst_finding(class: &Path) -> Option<Finding> {
    let sensors = children(&class.join("hwmon"));
    let zones = children(&class.join("thermal"));
    let found = sensors.iter().flat_map(|chip| sensor_findings(chip));
    let found = found.chain(zones.iter().filter_map(|directory| zone_finding(directory)));
    found.max_by_key(|(health, _)| *health)
}

/// The findings of a chip's sensors.
fn sensor_findings(chip: &Path) -> Vec<Finding> {
    let name: String = read(chip, "name").unwrap_or_default();
    if DISKS.contains(&name.as_str()) {
        return Vec::new();
    }
    let found = children(chip).into_iter().filter_map(|file| {
        let sensor = file.file_name()?.to_str()?.strip_suffix("_input")?;
        if !sensor.starts_with("temp") {
            return None;
        }
        let reading = read(chip, &format!("{sensor}_input"))?;
        let label = read(chip, &format!("{sensor}_label")).unwrap_or_else(|| sensor.to_owned());
        let limits = SENSOR_LIMITS.iter();
        let limits = limits.filter_map(|limit| {
            let at = read(chip, &format!("{sensor}_{}", limit.name))?;
            Some((limit, at))
        });
        compare_with_limits(&format!("{name} {label}"), reading, limits)
    });
    found.collect()
}

/// The finding of a thermal zone.
fn zone_finding(directory: &Path) -> Option<Finding> {
    let name: String = read(directory, "type")?;
    let reading = read(directory, "temp")?;
    let trips = (0..).map_while(|n| {
        let kind: String = read(directory, &format!("trip_point_{n}_type"))?;
        Some((kind, read(directory, &format!("trip_point_{n}_temp"))?))
    });
    let limits = trips.filter_map(|(kind, at)| {
        let known = ZONE_LIMITS.iter().find(|limit| limit.name == kind)?;
        Some((known, at))
    });
    compare_with_limits(&name, reading, limits)
}

/// The worst limit that a reading has reached.
fn compare_with_limits<'a>(
    name: &str,
    reading: i32,
    limits: impl Iterator<Item = (&'a TemperatureLimit, i32)>,
) -> Option<Finding> {
    let reached = limits.filter(|(limit, at)| {
        READINGS.contains(&reading) && LIMITS.contains(at) && reading >= at - limit.margin
    });
    let (TemperatureLimit { name: kind, health, margin }, at) =
        reached.max_by_key(|(limit, _)| limit.health)?;
    let [reading, limit, at] = [reading, at - margin, at].map(|temperature| temperature / 1000);
    let why = format!("{name} has {reading} C, its limit is {limit} C ({kind} {at} C)");
    Some((*health, why))
}

/// The value in a file of the kernel, if the file exists and can be read.
fn read<T: FromStr>(directory: &Path, file: &str) -> Option<T> {
    let text = fs::read_to_string(directory.join(file)).ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The finding in a `/sys/class` that contains these files.
    fn finding_in(name: &str, files: &[(&str, &str)]) -> Option<Finding> {
        let class = std::env::temp_dir().join(format!("kodo-heat-{}-{name}", std::process::id()));
        for (file, text) in files {
            let path = class.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        let found = worst_finding(&class);
        fs::remove_dir_all(class).unwrap();
        found
    }

    /// The finding of one processor sensor.
    fn sensor_finding(name: &str, reading: &str, max: &str, critical: &str) -> Option<Finding> {
        let files = [
            ("hwmon/hwmon3/name", "coretemp"),
            ("hwmon/hwmon3/temp1_label", "Package id 0"),
            ("hwmon/hwmon3/temp1_input", reading),
            ("hwmon/hwmon3/temp1_max", max),
            ("hwmon/hwmon3/temp1_crit", critical),
        ];
        finding_in(name, &files)
    }

    fn finding(health: Health, why: &str) -> Option<Finding> {
        Some((health, why.to_owned()))
    }

    #[test]
    fn sensor_limits_decide_between_yellow_and_red() {
        let of = |reading| sensor_finding("limits", reading, "85000", "100000");
        assert_eq!(of("84999"), None);
        let yellow =
            finding(Health::Yellow, "coretemp Package id 0 has 94 C, its limit is 85 C (max 85 C)");
        assert_eq!(of("94999"), yellow);
        let red =
            finding(Health::Red, "coretemp Package id 0 has 95 C, its limit is 95 C (crit 100 C)");
        assert_eq!(of("95000"), red);
    }

    #[test]
    fn implausible_readings_and_limits_are_ignored() {
        for (reading, max, critical) in [
            ("127500", "85000", "100000"),
            ("-128000", "85000", "100000"),
            ("0", "-5000", "0"),
            ("60000", "0", "0"),
            ("60000", "255000", "nothing"),
            ("", "40000", "40000"),
        ] {
            let found = sensor_finding("nonsense", reading, max, critical);
            assert_eq!(found, None, "{reading} {max} {critical}");
        }
        let fan = [("hwmon/hwmon0/fan1_input", "90000"), ("hwmon/hwmon0/fan1_max", "50000")];
        assert_eq!(finding_in("fan", &fan), None);
        assert_eq!(worst_finding(Path::new("/nowhere")), None);
    }

    #[test]
    fn disk_sensors_are_not_read() {
        let hot = |chip| {
            let files = [
                ("hwmon/hwmon0/name", chip),
                ("hwmon/hwmon0/temp1_input", "90000"),
                ("hwmon/hwmon0/temp1_crit", "85000"),
            ];
            finding_in("disk", &files)
        };
        assert_eq!(hot("nvme"), None);
        assert_eq!(
            hot("tg3"),
            finding(Health::Red, "tg3 temp1 has 90 C, its limit is 80 C (crit 85 C)")
        );
    }

    #[test]
    fn zone_trip_points_count_and_the_worst_finding_wins() {
        let zone = |reading| {
            let files = [
                ("hwmon/hwmon0/name", "igb"),
                ("hwmon/hwmon0/temp1_input", "90000"),
                ("hwmon/hwmon0/temp1_max", "85000"),
                ("thermal/cooling_device0/type", "Fan"),
                ("thermal/thermal_zone0/type", "acpitz"),
                ("thermal/thermal_zone0/temp", reading),
                ("thermal/thermal_zone0/trip_point_0_type", "critical"),
                ("thermal/thermal_zone0/trip_point_0_temp", "105000"),
                ("thermal/thermal_zone0/trip_point_1_type", "hot"),
                ("thermal/thermal_zone0/trip_point_1_temp", "95000"),
                ("thermal/thermal_zone0/trip_point_2_type", "active"),
                ("thermal/thermal_zone0/trip_point_2_temp", "50000"),
            ];
            finding_in("zone", &files)
        };
        let other = finding(Health::Yellow, "igb temp1 has 90 C, its limit is 85 C (max 85 C)");
        assert_eq!(zone("94000"), other);
        let hot = finding(Health::Red, "acpitz has 97 C, its limit is 95 C (hot 95 C)");
        assert_eq!(zone("97000"), hot);
    }
}
