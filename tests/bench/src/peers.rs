//! Compares kodo with a common alternative, keepalived and nginx. Both pairs have the same kernel,
//! machines, cables, client and faults, and are measured in turn in one run.

pub(crate) mod application;
pub(crate) mod balancer;
mod chain;
pub(crate) mod cost;
mod debian;
pub(crate) mod failover;
mod image;
mod pairs;
mod profile;
pub(crate) mod rates;
mod report;
mod rows;
pub(crate) mod transfer;
pub(crate) mod tuned;
mod workload;
mod wrk;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kodo_qemu::{BootDescription, EtherType, Lab, Options};
use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::{FileEdits, Scenario, boot_json, command};

use self::chain::TakeoverFigures;
use self::pairs::{ComparedPair, KeepalivedPair};
use self::report::{PairFigures, PeersReport};
use self::rows::{Fault, ROWS, Row, Setup};
use crate::Report;
use crate::figures::millis;
use crate::load::under_load;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SOON: Duration = Duration::from_secs(60);
const MEMORY_MB: u32 = 256;
const STEADY: Duration = Duration::from_secs(2);
/// Interval between the client's connections. Twice as many saturate an emulated processor, and
/// then the results show only that.
const REQUEST_INTERVAL: Duration = Duration::from_millis(25);
/// Removes the serial line, which costs an emulated processor as much as everything else.
pub(crate) const NO_SERIAL: FileEdits = &[
    (
        "[[node.serial]]\ndevice = \"ttyS1\"                # a null-modem cable; ttyS0 is the console\nbaud = 115200                   # a slow line gets a longer keepalive of its own\n",
        "",
    ),
    ("[[node.serial]]\ndevice = \"ttyS1\"\nbaud = 115200\n", ""),
];

/// The extent of the measurement.
#[derive(Clone, Copy, Debug)]
pub struct ComparisonPlan<'a> {
    /// Repetitions of each fault.
    pub times: usize,
    /// How long to watch a healthy pair for false alarms, on an idle host.
    pub quiet: Duration,
    /// The same beside a process that occupies one processor of the host.
    pub loaded: Duration,
    /// The names of the rows to measure; empty for all.
    pub rows: &'a [String],
    /// Another `kodo` command, whose image takes the place of keepalived.
    pub beside: Option<&'a Path>,
    /// New connections a second from a second client, during the faults.
    pub load: u32,
    /// Measures only kodo.
    pub alone: bool,
}

impl ComparisonPlan<'_> {
    /// The names of all rows.
    pub fn rows() -> impl Iterator<Item = &'static str> {
        ROWS.iter().map(|row| row.key)
    }

    /// The chosen rows with one setup, and their positions.
    fn chosen(&self, setup: Setup) -> impl Iterator<Item = (usize, &Row)> {
        let is_named =
            |row: &Row| self.rows.is_empty() || self.rows.iter().any(|key| key == row.key);
        ROWS.iter().enumerate().filter(move |(_, row)| row.setup == setup && is_named(row))
    }
}

/// Measures the chosen rows on both pairs, and watches each pair without faults.
pub fn run(plan: ComparisonPlan<'_>, mut report: impl FnMut(&str)) -> Result<impl Report> {
    let hardware = |options: &mut Options| {
        options.memory_mb = MEMORY_MB;
        options.probe.every = REQUEST_INTERVAL;
    };
    let mut theirs = PairFigures::new(plan.beside.map_or("keepalived", |_| "other kodo"));
    let mut ours = PairFigures::new("kodo");
    let mut predicted = vec![String::new(); ROWS.len()];
    for setup in [Setup::Plain, Setup::Equal, Setup::List, Setup::Fast, Setup::Routed] {
        if plan.chosen(setup).next().is_none() {
            continue;
        }
        if setup == Setup::Routed
            && let Some(why) = kodo_tests_lab::router::skip_reason()
        {
            report(&format!("routed VIP: skipped, {why}"));
            continue;
        }
        report("kodo: image");
        let cluster = setup.cluster();
        let file = boot_json(cluster).with_file_name("cluster.toml");
        for (n, row) in plan.chosen(setup) {
            predicted[n] = predict_outage(&file, row.fault)?;
            (theirs.stalls[n], ours.stalls[n]) = setup.survived_stalls(&file)?;
        }
        // A scenario raises this thread's priority. It comes first, so that both pairs inherit it.
        let scenario = Scenario::powered_off_from(
            cluster,
            setup.adapt_wiring(BootDescription::read(&boot_json(cluster))?),
            hardware,
        );
        measure(&mut ours, &scenario, setup, plan, &mut report);
        scenario.end_unchecked();
        if let Some(command) = plan.beside {
            let scenario = Scenario::powered_off_from(
                cluster,
                setup.adapt_wiring(build_other_image(command, &file)?),
                hardware,
            );
            measure(&mut theirs, &scenario, setup, plan, &mut report);
            scenario.end_unchecked();
        } else if !plan.alone {
            report("keepalived: image");
            let mut options = Options::default();
            hardware(&mut options);
            let peer = KeepalivedPair {
                lab: Lab::with(setup.adapt_wiring(image::boot(setup)?), options)?,
            };
            measure(&mut theirs, &peer, setup, plan, &mut report);
        }
    }
    Ok(PeersReport {
        times: plan.times,
        quiet_seconds: plan.quiet.as_secs(),
        loaded_seconds: plan.loaded.as_secs(),
        sides: [theirs, ours],
        predicted,
    })
}

/// Builds the image of a cluster file with another `kodo` command.
fn build_other_image(command: &Path, file: &Path) -> Result<BootDescription> {
    let out = file.with_file_name("other");
    let mut build = Command::new(command);
    let built = build.args(["image", "--cluster"]).arg(file).arg("--out").arg(&out).output();
    let built = built.map_err(|error| format!("cannot run {}: {error}", command.display()))?;
    if !built.status.success() {
        let why = String::from_utf8_lossy(&built.stderr);
        return Err(format!("{} built no image: {why}", command.display()).into());
    }
    Ok(BootDescription::read(&out.join("boot.json"))?)
}

/// Asks the real command how long clients wait after a fault.
fn predict_outage(file: &Path, fault: Fault) -> Result<String> {
    let page = Command::new(command()).args(["explain", "timing"]).arg(file).output()?.stdout;
    let page = String::from_utf8(page)?;
    let case = match fault {
        Fault::PowerLoss => "Power loss",
        Fault::LanCut => "LAN cable is pulled",
        Fault::ServerKilled => "Service web crashes",
        Fault::PlannedMove => "kodo move",
    };
    let row = page.lines().skip_while(|line| !line.contains(case)).nth(1);
    let wait = row.and_then(|row| row.trim().split("  ").next());
    Ok(wait.ok_or(format!("kodo explain timing lacks the case \"{case}\""))?.to_owned())
}

/// Boots a pair, and adds the figures of one setup to its side.
fn measure(
    side: &mut PairFigures,
    pair: &dyn ComparedPair,
    setup: Setup,
    plan: ComparisonPlan<'_>,
    report: &mut impl FnMut(&str),
) {
    let lab = pair.lab();
    let name = side.name;
    let times = plan.times;
    report(&format!("{name}: boot"));
    let _router = setup.start_router(lab);
    let start = lab.mark();
    lab.power_on_all().expect("power");
    wait_answer_from(lab, |_| true);
    let boot = millis(lab.now() - start.at);
    pair.wait_ready(start);
    wait_stable_owner(lab);
    let mut false_alarms = || {
        report(&format!("{name}: {} s on an idle host", plan.quiet.as_secs()));
        let idle = count_false_alarms(pair, plan.quiet);
        report(&format!("{name}: {} s on a loaded host", plan.loaded.as_secs()));
        Some([idle, under_load(1, || count_false_alarms(pair, plan.loaded))])
    };
    match setup {
        Setup::Plain => {
            side.boot = Some(boot);
            side.false_alarms = false_alarms();
        }
        Setup::Equal | Setup::List | Setup::Routed => {}
        Setup::Fast => side.false_alarms_at_10ms = false_alarms(),
    }
    let crowd = (plan.load > 0).then(|| Host::join(lab, "lan", "crowd", &["192.168.0.51/24"]));
    let _requests = crowd
        .as_ref()
        .map(|host| RequestLoad::start(host, (lab.boot().vips[0].addr, 80).into(), plan.load));
    for (at, row) in plan.chosen(setup).filter(|_| times > 0) {
        report(&format!("{name}: {}, a rehearsal", row.what));
        // The emulator translates code when it first runs, which takes longer than a takeover.
        take_over_and_back(pair, row, Duration::ZERO);
        let repetition = |n: usize| {
            report(&format!("{name}: {}, {} of {times}", row.what, n + 1));
            // An outage depends on the age of the last heartbeat. A few random ages are uneven.
            take_over_and_back(
                pair,
                row,
                setup.heartbeat_interval().mul_f64((n as f64 + 0.5) / times as f64),
            )
        };
        side.takeovers[at] = (0..times).map(repetition).collect();
    }
}

/// Measures one takeover, and brings the VIP back. So the same node takes over every time, and it
/// never has the VIP still bound from a planned move.
fn take_over_and_back(pair: &dyn ComparedPair, row: &Row, age: Duration) -> TakeoverFigures {
    let takeover = measure_takeover(pair, row.fault, age, row.setup.heartbeat_interval());
    measure_takeover(pair, Fault::ServerKilled, Duration::ZERO, row.setup.heartbeat_interval());
    takeover
}

/// Causes one fault when the active node's heartbeat has this age, measures the takeover, and
/// repairs the node.
fn measure_takeover(
    pair: &dyn ComparedPair,
    fault: Fault,
    age: Duration,
    beat: Duration,
) -> TakeoverFigures {
    let lab = pair.lab();
    let active = wait_answer_from(lab, |_| true);
    let cable = format!("lan-{active}");
    await_heartbeat_age(lab, &active, &cable, age, beat);
    let mut before = lab.mark();
    match fault {
        Fault::PowerLoss => lab.power_off(&active).expect("power"),
        Fault::LanCut => lab.cut(&cable).expect("a cable"),
        Fault::ServerKilled | Fault::PlannedMove => {
            before = pair.cause_internal_fault(fault, &active);
        }
    }
    let taker = wait_answer_from(lab, |node| node != active);
    // From the last answer before the fault on.
    let outage = lab.client().longest_gap(before.at - REQUEST_INTERVAL);
    // Log lines come late, and so does the end of a request that gets no answer.
    wait_stable_owner(lab);
    let takeover = TakeoverFigures::read(lab, before, &taker, outage);
    match fault {
        Fault::PowerLoss => lab.power_on(&active).expect("power"),
        Fault::LanCut => lab.heal(&cable).expect("a cable"),
        Fault::ServerKilled | Fault::PlannedMove => {}
    }
    pair.repair(&active, fault, before);
    wait_stable_owner(lab);
    takeover
}

/// Returns when the last heartbeat of a node has this age. Both pairs send theirs to a group.
fn await_heartbeat_age(lab: &Lab, node: &str, cable: &str, age: Duration, interval: Duration) {
    let is_heartbeat = |frame: &[u8]| {
        let to_group = frame[0] & 1 == 1;
        to_group && matches!(EtherType::of(frame), Some(EtherType::KODO | EtherType::IPV4))
    };
    let since = lab.now();
    let sent = |lab: &Lab| {
        let mut frames = lab.wire().frames(cable, since).into_iter();
        frames.find(|frame| *frame.from == *node && is_heartbeat(&frame.data))
    };
    let beat = lab.wait_for("a heartbeat", SOON, sent).unwrap_or_else(|error| panic!("{error}"));
    let mut due = beat.at + age;
    while due < lab.now() {
        due += interval;
    }
    std::thread::sleep(due.saturating_sub(lab.now()));
}

/// Waits for a page from a node that `is_wanted` accepts.
fn wait_answer_from(lab: &Lab, is_wanted: impl Fn(&str) -> bool) -> String {
    let answering = |lab: &Lab| lab.client().answering().filter(|node| is_wanted(node));
    let node = lab.wait_for("a page through the VIP", SOON, answering);
    node.unwrap_or_else(|error| panic!("{error}")).to_string()
}

/// Waits until the VIP has had the same owner for a while from now on. keepalived sometimes moves
/// it when a cable is put back, and a node is busy after its repair.
fn wait_stable_owner(lab: &Lab) {
    let begun = lab.now();
    let settled = |lab: &Lab| {
        let tenures = lab.wire().tenures(lab.boot().vips[0].addr);
        let last = tenures.iter().map(|tenure| tenure.from).max()?.max(begun);
        (lab.now() >= last + STEADY && lab.client().answering().is_some()).then_some(())
    };
    let done = lab.wait_for("one owner of the VIP", SOON, settled);
    done.unwrap_or_else(|error| panic!("{error}"));
}

/// The false alarms in a time without faults: the changes of the VIP's owner, or the alarms in the
/// logs if those are more.
fn count_false_alarms(pair: &dyn ComparedPair, quiet: Duration) -> usize {
    let lab = pair.lab();
    let from = pair.lab().mark();
    let over = |lab: &Lab| (lab.now() >= from.at + quiet).then_some(());
    lab.wait_for("the end of the watch", 2 * quiet + SOON, over).expect("time goes on");
    let tenures = lab.wire().tenures(lab.boot().vips[0].addr);
    let moves = tenures.iter().filter(|tenure| tenure.from > from.at).count();
    let entries = lab.journal().from(from.events);
    moves.max(entries.iter().filter(|entry| pair.is_alarm(&entry.event)).count())
}
