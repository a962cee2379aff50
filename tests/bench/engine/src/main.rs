//! Measures the cost of a heartbeat by number of nodes: per call, per second of a running cluster,
//! and on the network.
//!
//! Owns the measurement. Figures are not tests. All comparisons are between medians of the same
//! run, so a busy host hardly changes them. Only an allocation in a call of an engine fails the
//! run. This is a separate program because it counts allocations, and because it is built with the
//! optimisation of the shipped programs. Run it with `cargo xtask bench engine`.

mod figures;
mod live;
mod plot;
mod world;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use figures::{CallTimes, ClusterFigures, HeartbeatTraffic, LoadPerSecond, Report};
use kodo_engine::surface::RejectReason;
use kodo_sys::counting::CountingAllocator;
use world::{CallKind, SimulatedCluster};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

const NODES: [usize; 5] = [2, 4, 8, 16, 32];
const KEEPALIVES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(10)];
/// Number of rejected frames of each kind.
const REJECTS: usize = 20_000;
/// Number of heartbeats per node that are measured.
const HEARTBEATS: u32 = 200;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = std::env::args_os().nth(1).map(PathBuf::from);
    let file = file.ok_or("the argument must name the file for the figures")?;
    let start = Instant::now();
    let sizes = KEEPALIVES.iter().flat_map(|keepalive| NODES.map(|nodes| (nodes, *keepalive)));
    let rows = sizes.clone().map(|(nodes, keepalive)| measure(nodes, keepalive)).collect();
    let live = sizes.map(|(nodes, keepalive)| {
        eprintln!("measuring {nodes} complete nodes at {keepalive:?}");
        live::measure(nodes, keepalive)
    });
    let live = live.collect::<Result<_, _>>().unwrap_or_else(|error| {
        eprintln!("skipped the benchmark of complete nodes, which needs root: {error}");
        Vec::new()
    });
    let report = Report { rows, live, took: start.elapsed() };
    println!("{report}\n\n{}", plot::plot(&report.rows));
    std::fs::write(&file, serde_json::to_vec_pretty(&report)?)?;
    println!("wrote the figures as JSON to {}", file.display());
    if report.rows.iter().any(|row| row.allocations > 0) {
        Err("an engine's call allocated".into())
    } else {
        Ok(())
    }
}

/// Runs a simulated cluster, and returns its figures.
fn measure(nodes: usize, keepalive: Duration) -> ClusterFigures {
    let mut world = SimulatedCluster::new(nodes, keepalive);
    world.settle();
    let time = keepalive * HEARTBEATS;
    world.run(time);
    let durations = |call: CallKind| &world.durations[call as usize];
    let middle = |call: CallKind| median(durations(call));
    let per_second =
        |call: CallKind| durations(call).len() as f64 / nodes as f64 / time.as_secs_f64();
    let cost = |call: CallKind| per_second(call) * middle(call);
    let largest = |path: usize| world.sizes[path].iter().copied().max().unwrap_or(0);
    let every = |path: usize| world.intervals[path];
    let second = LoadPerSecond {
        heard: per_second(CallKind::News) + per_second(CallKind::Copy),
        cost: [CallKind::News, CallKind::Copy, CallKind::Tick].map(cost).iter().sum(),
    };
    let ethernet = HeartbeatTraffic::on_ethernet(largest(0), every(0), nodes);
    let serial = HeartbeatTraffic::on_serial(largest(world::SERIAL), every(world::SERIAL));
    let [news, copy, tick] = [CallKind::News, CallKind::Copy, CallKind::Tick].map(middle);
    ClusterFigures {
        nodes,
        keepalive,
        calls: CallTimes {
            news,
            copy,
            tick,
            forged: median(&world.time_rejections(RejectReason::Forged, REJECTS)),
            replayed: median(&world.time_rejections(RejectReason::Replayed, REJECTS)),
        },
        second,
        ethernet,
        serial,
        allocations: world.allocated,
    }
}

/// The median in microseconds; zero without any values.
fn median(durations: &[u32]) -> f64 {
    let mut sorted = durations.to_vec();
    sorted.sort_unstable();
    let nanos = sorted.get(sorted.len() / 2).copied().unwrap_or_default();
    f64::from(nanos) / 1000.0
}
