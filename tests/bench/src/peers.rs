//! Compares kodo with a common alternative, keepalived and nginx. Both pairs have the same kernel,
//! machines, cables, client and faults, and are measured in turn in one run.

mod chain;
mod image;
mod report;

use std::process::Command;
use std::time::Duration;

use kodo_qemu::{EtherType, Lab, Mark, Options};
use kodo_tests_lab::{GROUP, PAIR, Story, Variant, boot_json, command};
use serde::Serialize;

use self::chain::Takeover;
use self::report::{PeersReport, Side};
use crate::Report;
use crate::figures::millis;
use crate::load::under_load;

const SOON: Duration = Duration::from_secs(60);
const MEMORY_MB: u32 = 192;
const STEADY: Duration = Duration::from_secs(2);
/// Interval between the client's connections. Twice as many saturate an emulated processor, and
/// then the results show only that.
const ASKS: Duration = Duration::from_millis(25);
/// keepalived's `advert_int`, and the `keepalive` of kodo's settings below.
const BEAT: Duration = Duration::from_millis(100);
/// Removes the serial line, which costs an emulated processor as much as everything else.
pub(crate) const NO_SERIAL: Variant = &[
    (
        "[[node.serial]]\ndevice = \"ttyS1\"                # a null-modem cable; ttyS0 is the console\nbaud = 115200                   # a slow line gets a longer keepalive of its own\n",
        "",
    ),
    ("[[node.serial]]\ndevice = \"ttyS1\"\nbaud = 115200\n", ""),
];
/// Makes both pairs do the same work. keepalived does not probe the page, and has no serial line.
const KODO: Variant = &[
    ("fall = 2 ", "fall = 30 "),
    NO_SERIAL[0],
    NO_SERIAL[1],
    ("kind = \"builtin\"", "recipe = \"nginx\"\nmode = \"everywhere\""),
    ("profile = \"lab\"", "profile = \"prompt\""),
    ("migration_threshold = 3", "migration_threshold = 200"),
    ("backoff_max = \"30s\"", "backoff_max = \"200ms\""),
];

/// A fault of the node that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Fault {
    PowerLoss,
    LanCut,
    ServerKilled,
    PlannedMove,
}

/// Each fault, and kodo's target for its outage as a fraction of the peer's.
const FAULTS: [(Fault, &str, f64); 4] = [
    (Fault::PowerLoss, "power of the active node", 0.55),
    (Fault::LanCut, "its LAN cable", 0.3),
    (Fault::ServerKilled, "its web server", 0.6),
    (Fault::PlannedMove, "nothing: planned move", 0.3),
];

/// Measures each fault `times` times on both pairs. Also watches each pair without faults for
/// `quiet`, and for as long again beside a process that occupies one processor of the host.
pub fn run(
    times: usize,
    quiet: Duration,
    mut tell: impl FnMut(&str),
) -> Result<impl Report, Box<dyn std::error::Error>> {
    let options = || {
        let mut options = Options { memory_mb: MEMORY_MB, ..Options::default() };
        options.probe.every = ASKS;
        options
    };
    let predicted = predictions()?;
    tell("keepalived: image");
    let boot = image::boot(BEAT)?;
    let peer = Peer { lab: Lab::with(boot, options())? };
    let keepalived = measure("keepalived", &peer, times, quiet, &mut tell);
    drop(peer);
    tell("kodo: image");
    let story = Story::dark_on(PAIR.with(KODO), |own| *own = options());
    let kodo = measure("kodo", &story, times, quiet, &mut tell);
    story.measured();
    Ok(PeersReport { times, quiet_seconds: quiet.as_secs(), sides: [keepalived, kodo], predicted })
}

/// Asks the real command how long clients wait after each fault.
fn predictions() -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let file = boot_json(PAIR.with(KODO)).with_file_name("cluster.toml");
    let page = Command::new(command()).args(["explain", "timing"]).arg(file).output()?.stdout;
    let page = String::from_utf8(page)?;
    let wait = |&(fault, ..): &(Fault, _, _)| {
        let case = match fault {
            Fault::PowerLoss => "Power loss",
            Fault::LanCut => "LAN cable is pulled",
            Fault::ServerKilled => "Service web crashes",
            Fault::PlannedMove => "kodo move",
        };
        let row = page.lines().skip_while(|line| !line.contains(case)).nth(1);
        let wait = row.and_then(|row| row.trim().split("  ").next());
        Ok(wait.ok_or(format!("kodo explain timing lacks the case \"{case}\""))?.to_owned())
    };
    FAULTS.iter().map(wait).collect()
}

/// The operations that differ between the two pairs.
trait Pair {
    fn lab(&self) -> &Lab;
    /// Causes a fault that needs access to the node. Returns the time of the fault.
    fn break_inside(&self, fault: Fault, active: &str) -> Mark;
    /// Repairs the node that failed, and waits until it can take over.
    fn repair(&self, node: &str, fault: Fault, since: Mark);
    /// Waits until both nodes can take over.
    fn ready(&self, since: Mark);
}

fn measure(
    name: &'static str,
    pair: &dyn Pair,
    times: usize,
    quiet: Duration,
    tell: &mut impl FnMut(&str),
) -> Side {
    let lab = pair.lab();
    tell(&format!("{name}: boot"));
    let start = lab.mark();
    lab.power_on_all().expect("power");
    answered_by(lab, |_| true);
    let boot = millis(lab.now() - start.at);
    pair.ready(start);
    steady(lab);
    tell(&format!("{name}: {} s of peace", quiet.as_secs()));
    let idle = watch(lab, quiet);
    tell(&format!("{name}: {} s of load", quiet.as_secs()));
    let loaded = under_load(1, || watch(lab, quiet));
    let takeovers = FAULTS.map(|(fault, what, _)| {
        tell(&format!("{name}: {what}, a rehearsal"));
        // The emulator translates code when it first runs, which takes longer than a takeover.
        there_and_back(pair, fault, Duration::ZERO);
        let repetition = |n: usize| {
            tell(&format!("{name}: {what}, {} of {times}", n + 1));
            // An outage depends on the age of the last heartbeat. Chance would spread few badly.
            there_and_back(pair, fault, BEAT.mul_f64((n as f64 + 0.5) / times as f64))
        };
        (0..times).map(repetition).collect()
    });
    Side { name, boot, false_alarms: [idle, loaded], takeovers }
}

/// Measures one takeover, and brings the VIP back. So the same node takes over every time, and it
/// never has the VIP still bound from a planned move.
fn there_and_back(pair: &dyn Pair, fault: Fault, age: Duration) -> Takeover {
    let takeover = one(pair, fault, age);
    one(pair, Fault::ServerKilled, Duration::ZERO);
    takeover
}

/// Causes one fault when the active node's heartbeat has this age, measures the takeover, and
/// repairs the node.
fn one(pair: &dyn Pair, fault: Fault, age: Duration) -> Takeover {
    let lab = pair.lab();
    let active = answered_by(lab, |_| true);
    let cable = format!("lan-{active}");
    await_age(lab, &active, &cable, age);
    let mut before = lab.mark();
    match fault {
        Fault::PowerLoss => lab.power_off(&active).expect("power"),
        Fault::LanCut => lab.cut(&cable).expect("a cable"),
        Fault::ServerKilled | Fault::PlannedMove => before = pair.break_inside(fault, &active),
    }
    let taker = answered_by(lab, |node| node != active);
    // From the last answer before the fault on.
    let outage = lab.client().longest_gap(before.at - ASKS);
    // Log lines come late, and so does the end of a request that gets no answer.
    steady(lab);
    let takeover = Takeover::read(lab, before, &taker, outage);
    match fault {
        Fault::PowerLoss => lab.power_on(&active).expect("power"),
        Fault::LanCut => lab.heal(&cable).expect("a cable"),
        Fault::ServerKilled | Fault::PlannedMove => {}
    }
    pair.repair(&active, fault, before);
    steady(lab);
    takeover
}

/// Returns when the last heartbeat of a node has this age. Both pairs send theirs to a group.
fn await_age(lab: &Lab, node: &str, cable: &str, age: Duration) {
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
        due += BEAT;
    }
    std::thread::sleep(due.saturating_sub(lab.now()));
}

/// Waits for a page from a node that `is_it` accepts.
fn answered_by(lab: &Lab, is_it: impl Fn(&str) -> bool) -> String {
    let answering = |lab: &Lab| lab.client().answering().filter(|node| is_it(node));
    let node = lab.wait_for("a page through the VIP", SOON, answering);
    node.unwrap_or_else(|error| panic!("{error}")).to_string()
}

/// Waits until the VIP has had the same owner for a while from now on. keepalived sometimes moves it
/// when a cable is put back, and a node is busy after its repair.
fn steady(lab: &Lab) {
    let begun = lab.now();
    let settled = |lab: &Lab| {
        let tenures = lab.wire().tenures(lab.boot().vips[0].addr);
        let last = tenures.iter().map(|tenure| tenure.from).max()?.max(begun);
        (lab.now() >= last + STEADY && lab.client().answering().is_some()).then_some(())
    };
    let done = lab.wait_for("one owner of the VIP", SOON, settled);
    done.unwrap_or_else(|error| panic!("{error}"));
}

/// The number of times that the VIP changed its owner without a fault.
fn watch(lab: &Lab, quiet: Duration) -> usize {
    let from = lab.now();
    let over = |lab: &Lab| (lab.now() >= from + quiet).then_some(());
    lab.wait_for("the end of the watch", 2 * quiet + SOON, over).expect("time goes on");
    let tenures = lab.wire().tenures(lab.boot().vips[0].addr);
    tenures.iter().filter(|tenure| tenure.from > from).count()
}

/// The pair with keepalived and nginx.
struct Peer {
    lab: Lab,
}

/// The console lines of a node that is ready to take over.
const STANDS_BY: [&str; 2] = ["Entering BACKUP STATE", "nginx answers"];

impl Peer {
    fn types(&self, node: &str, order: &str) {
        let typed = self.lab.type_in(node, order.as_bytes());
        typed.unwrap_or_else(|error| panic!("{error}"));
    }

    fn stands_by(&self, node: &str, since: Mark) {
        for text in STANDS_BY {
            let line = self.lab.wait_line(node, text, since, SOON);
            line.unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

impl Pair for Peer {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn break_inside(&self, fault: Fault, active: &str) -> Mark {
        let now = self.lab.mark();
        let order = match fault {
            Fault::ServerKilled => "kill\n",
            _ => "leave\n",
        };
        self.types(active, order);
        now
    }

    fn repair(&self, node: &str, fault: Fault, since: Mark) {
        if fault != Fault::PowerLoss {
            self.types(node, "start\n");
        }
        self.stands_by(node, since);
    }

    fn ready(&self, since: Mark) {
        for node in self.lab.nodes() {
            self.stands_by(node, since);
        }
    }
}

impl Pair for Story {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn break_inside(&self, fault: Fault, active: &str) -> Mark {
        let admin = self.admin(active);
        let ask = |lab: &Lab| {
            let now = lab.mark();
            let done = match fault {
                Fault::ServerKilled => admin.drill("service-kill"),
                // The API refuses the move until this node knows that the other one is ready.
                _ => admin.move_group(GROUP, &self.other(active)),
            };
            done.ok().map(|_| now)
        };
        self.waits("a node's consent", SOON, ask)
    }

    fn repair(&self, _: &str, _: Fault, since: Mark) {
        self.ready(since);
    }

    fn ready(&self, _: Mark) {
        self.settled();
    }
}
