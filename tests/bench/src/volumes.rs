//! The cost of a mirrored volume, beside plain DRBD with its defaults, the bare disk, and the same
//! service without a volume. All have the same kernel, machines and program.

use std::fmt;
use std::time::{Duration, Instant};

use kodo_tests_lab::records::{MEMORY_MB, SOON, VOLUME, cluster, get_body};
use kodo_tests_lab::scripted::ScriptedMachines;
use kodo_tests_lab::{FileEdits, Scenario};
use serde::Serialize;

use crate::Report;
use crate::figures::{Outages, share};

/// The timing of real machines.
const TIMING: (&str, &str) = ("profile = \"lab\"", "profile = \"default\"");
const IN_MEMORY: FileEdits = &[
    TIMING,
    (VOLUME, ""),
    ("mount = \"/data\"", ""),
    ("[\"data\", ", "["),
    ("user =", "writable = [\"/data\"]\nuser ="),
];
/// Mounts the volume's partition itself, where the service expects its data.
const BARE: &str = "libraries=/lib/tools/usr/lib/x86_64-linux-gnu
$libraries/ld-linux-x86-64.so.2 --library-path $libraries /lib/tools/usr/sbin/mke2fs -q -t ext4 -b 4096 /dev/vda1
mount -t ext4 -o noatime /dev/vda1 /srv/web/data
cd /srv/web";
/// The service's `/fill` writes one of so many parts of a gibibyte.
const PARTS: u32 = 4;
/// Measurements of the rate of writes in each repetition. They are short, and vary much.
const RATES: usize = 5;
const RATE: &str = "chroot . $(find . -name records) rate";

#[derive(Debug, Default, Serialize)]
struct VolumesReport {
    /// Synchronous writes of 4 KiB per second.
    bare: Vec<u64>,
    plain: Vec<u64>,
    mirrored: Vec<u64>,
    takeover_without: Outages,
    takeover_with: Outages,
    /// Time for the first write after the standby's death.
    stall: Outages,
    resync_per_gib: Outages,
    plain_resync_per_gib: Outages,
}

/// Takes each figure so many times.
pub fn run(times: usize, mut progress: impl FnMut(&str)) -> impl Report {
    let mut report = VolumesReport::default();
    let rate = |text: String| -> u64 {
        let last = text.split(' ').next_back().and_then(|word| word.parse().ok());
        last.unwrap_or_else(|| panic!("no rate: {text}"))
    };
    progress("the bare disk");
    let modules = "virtio_pci virtio_blk crc32c_generic ext4";
    let bare = ScriptedMachines::start(cluster(&[]), modules, BARE, Vec::new());
    report.bare = (0..times * RATES).map(|_| rate(bare.run(RATE))).collect();
    drop(bare);

    progress("without a volume");
    let scenario =
        Scenario::powered_off_with_memory(cluster(IN_MEMORY), MEMORY_MB).boot_and_settle();
    (0..times).for_each(|_| report.takeover_without.push(time_takeover(&scenario)));
    scenario.end_unchecked();

    progress("plain DRBD");
    let modules = format!("{modules} virtio_net drbd");
    let plain = ScriptedMachines::start_all(cluster(&[]), &modules, include_str!("../peer/drbd"));
    report.plain = (0..times * RATES).map(|_| rate(plain.run(RATE))).collect();
    for _ in 0..times {
        plain.run("diverge");
        let start = Instant::now();
        plain.run("drbdsetup wait-sync 0");
        report.plain_resync_per_gib.push(start.elapsed() * PARTS);
        assert!(plain.run("grep -o ds:[^\\ ]* /proc/drbd").ends_with("ds:UpToDate/UpToDate"));
    }
    drop(plain);

    let scenario =
        Scenario::powered_off_with_memory(cluster(&[TIMING]), MEMORY_MB).boot_and_settle();
    for n in 1..=times {
        progress(&format!("with a volume: takeover, {n} of {times}"));
        report.takeover_with.push(time_takeover(&scenario));
    }
    let (active, other) = scenario.wait_roles(SOON);
    let request = |path| get_body(scenario.service_port(&active), path, SOON).expect("an answer");
    scenario.lab.pause_probes(true);
    report.mirrored = (0..times * RATES).map(|_| rate(request("/rate"))).collect();
    for n in 1..=times {
        progress(&format!("with a volume: stall and resync, {n} of {times}"));
        scenario.lab.power_off(&other).expect("power");
        let start = Instant::now();
        let before = scenario.now();
        request("/add/0");
        report.stall.push(start.elapsed());
        request("/fill");
        scenario.lab.power_on(&other).expect("power");
        let [began, ended] =
            ["resync to the other node", "both replicas are in sync"].map(|text| {
                scenario.lab.wait_line(&active, text, before, 2 * SOON).expect("a resync").0
            });
        report.resync_per_gib.push((ended - began) * PARTS);
        scenario.wait_status(&other, "healthy", SOON, |status| {
            (status["health"] == "healthy").then_some(())
        });
    }
    scenario.end_unchecked();
    for rates in [&mut report.bare, &mut report.plain, &mut report.mirrored] {
        rates.sort_unstable();
    }
    report
}

/// Cuts and restores the power of the active node. Returns the outage.
fn time_takeover(scenario: &Scenario) -> Duration {
    let (active, other) = scenario.wait_roles(SOON);
    let outage = scenario.cut_power(&active, &other, SOON);
    scenario.restore_power(&active);
    outage
}

impl fmt::Display for VolumesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let median = |rates: &[u64]| rates.get(rates.len() / 2).copied().unwrap_or(0);
        let [bare, plain, mirrored] =
            [&self.bare, &self.plain, &self.mirrored].map(|samples| median(samples));
        let without = &self.takeover_without;
        let with = &self.takeover_with;
        let resync = &self.resync_per_gib;
        let plain_resync = &self.plain_resync_per_gib;
        writeln!(f, "median (worst) of {}, deadtime 500 ms", self.bare.len() / RATES)?;
        let mut row = |what: &str, [a, b, c]: [&dyn ToString; 3]| {
            writeln!(f, "{what:<36}{:>16}{:>16}{:>8}", a.to_string(), b.to_string(), c.to_string())
        };
        let ratio = |ratio: f64| format!("{ratio:.2}");
        let writes = "synchronous writes of 4 KiB a second";
        row("", [&"plain DRBD", &"kodo", &"ratio"])?;
        row(writes, [&plain, &mirrored, &ratio(share(mirrored, plain))])?;
        // The ratio is that of the rates.
        row("resync of a GiB, ms", [plain_resync, resync, &ratio(plain_resync.share(resync))])?;
        row("", [&"no mirror", &"kodo", &"ratio"])?;
        row(writes, [&bare, &mirrored, &ratio(share(mirrored, bare))])?;
        row("failover after a power loss, ms", [without, with, &ratio(with.share(without))])?;
        row("stall when the standby dies, ms", [&"", &self.stall, &""])
    }
}
