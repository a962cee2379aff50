//! The cost of a mirrored volume, beside the bare disk and beside the same service without a volume.

use std::fmt;
use std::time::{Duration, Instant};

use kodo_tests_lab::records::{MEMORY_MB, SOON, VOLUME, ask, cluster};
use kodo_tests_lab::scripted::Scripted;
use kodo_tests_lab::{Story, Variant};
use serde::Serialize;

use crate::Report;
use crate::figures::{Outages, share};

/// The timing of real machines.
const TIMING: (&str, &str) = ("profile = \"lab\"", "profile = \"default\"");
const IN_MEMORY: Variant = &[
    TIMING,
    (VOLUME, ""),
    ("mount = \"/data\"", ""),
    ("[\"data\", ", "["),
    ("user =", "writable = [\"/data\"]\nuser ="),
];
/// Mounts the volume's partition itself, where the service expects its data.
const BARE: &str = "libraries=/lib/volume/usr/lib/x86_64-linux-gnu
$libraries/ld-linux-x86-64.so.2 --library-path $libraries /lib/volume/usr/sbin/mke2fs -q -t ext4 /dev/vda1
mount -t ext4 -o noatime /dev/vda1 /srv/web/data
cd /srv/web";
/// The service's `/fill` writes one of so many parts of a gibibyte.
const PARTS: u32 = 4;

#[derive(Debug, Default, Serialize)]
struct VolumesReport {
    /// Synchronous writes of 4 KiB per second.
    bare: Vec<u64>,
    mirrored: Vec<u64>,
    takeover_without: Outages,
    takeover_with: Outages,
    /// Time for the first write after the standby's death.
    stall: Outages,
    resync_per_gib: Outages,
}

/// Takes each figure so many times.
pub fn run(times: usize, mut tell: impl FnMut(&str)) -> impl Report {
    let mut report = VolumesReport::default();
    let rate = |text: String| -> u64 {
        let last = text.split(' ').next_back().and_then(|word| word.parse().ok());
        last.unwrap_or_else(|| panic!("no rate: {text}"))
    };
    tell("the bare disk");
    let modules = "virtio_pci virtio_blk crc32c_generic ext4";
    let bare = Scripted::start(cluster(&[]), modules, BARE, Vec::new());
    report.bare =
        (0..times).map(|_| rate(bare.run("chroot . $(find . -name records) rate"))).collect();
    drop(bare);

    tell("without a volume");
    let story = Story::sized(cluster(IN_MEMORY), MEMORY_MB).up();
    (0..times).for_each(|_| report.takeover_without.push(takeover(&story)));
    story.measured();

    let story = Story::sized(cluster(&[TIMING]), MEMORY_MB).up();
    for n in 1..=times {
        tell(&format!("with a volume: takeover, {n} of {times}"));
        report.takeover_with.push(takeover(&story));
    }
    let (active, other) = story.roles(SOON);
    let asks = |path| ask(story.port(&active), path, SOON).expect("an answer");
    story.lab.hold_questions(true);
    report.mirrored = (0..times).map(|_| rate(asks("/rate"))).collect();
    for n in 1..=times {
        tell(&format!("with a volume: stall and resync, {n} of {times}"));
        story.lab.power_off(&other).expect("power");
        let (start, before) = (Instant::now(), story.now());
        asks("/add/0");
        report.stall.push(start.elapsed());
        asks("/fill");
        story.lab.power_on(&other).expect("power");
        let [began, ended] = ["resync to the other node", "both replicas are in sync"]
            .map(|text| story.lab.wait_line(&active, text, before, 2 * SOON).expect("a resync").0);
        report.resync_per_gib.push((ended - began) * PARTS);
        story.status(&other, "healthy", SOON, |it| (it["health"] == "healthy").then_some(()));
    }
    story.measured();
    report.bare.sort_unstable();
    report.mirrored.sort_unstable();
    report
}

fn takeover(story: &Story) -> Duration {
    let (active, other) = story.roles(SOON);
    let outage = story.power_loss(&active, &other, SOON);
    story.power_back(&active);
    outage
}

impl fmt::Display for VolumesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let median = |rates: &[u64]| rates.get(rates.len() / 2).copied().unwrap_or(0);
        let (bare, mirrored) = (median(&self.bare), median(&self.mirrored));
        let (without, with) = (&self.takeover_without, &self.takeover_with);
        writeln!(f, "median (worst) of {}, deadtime 500 ms", self.bare.len())?;
        let mut row = |what: &str, [a, b, c]: [&dyn ToString; 3]| {
            writeln!(f, "{what:<36}{:>14}{:>16}{:>8}", a.to_string(), b.to_string(), c.to_string())
        };
        row("", [&"without", &"mirrored", &"ratio"])?;
        row(
            "synchronous writes of 4 KiB a second",
            [&bare, &mirrored, &format!("{:.2}", share(mirrored, bare))],
        )?;
        row(
            "takeover after a power loss, ms",
            [without, with, &format!("{:.2}", with.share(without))],
        )?;
        row("stall when the standby dies, ms", [&"", &self.stall, &""])?;
        row("resync of a GiB, ms", [&"", &self.resync_per_gib, &""])
    }
}
