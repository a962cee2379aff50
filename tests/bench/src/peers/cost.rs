//! The instructions that the active node executes under saturation, beside keepalived's. Unlike a
//! rate, that number depends little on the emulator and on the host's load. It does not show cache
//! misses.

mod pairs;
mod report;

use std::net::Ipv4Addr;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kodo_qemu::{BootDescription, Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::{hide_vip, web_server};
use kodo_tests_lab::{Scenario, boot_json};

pub use self::pairs::PAIRS;
use self::pairs::{Load, PairSpec};
use self::report::{CostReport, CostRow, Measurement, Profile};
use super::profile::{self, AddressLayout, Counts, InstructionCounter};
use super::{Result, build_other_image, image, wait_answer_from, wait_stable_owner, wrk};
use crate::Report;

const VIP: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
/// The length of each measurement, and of the run before it, in which the emulator translates code.
const WINDOW: Duration = Duration::from_secs(8);
const WARM_UP: Duration = Duration::from_secs(2);
/// The entries with which the guest fills its table.
const ENTRIES: u64 = 500_000;

/// What can be measured: kodo, keepalived as Debian installs it, and keepalived after an expert's
/// tuning.
pub const SIDES: [&str; 3] = ["kodo", "keepalived", "tuned"];
/// The image that another `kodo` command builds.
const OTHER: &str = "other";

/// Measures some of [`PAIRS`] and [`SIDES`] in turn, so many times, and also the image of the
/// command `beside`. `target` has the checkout's build results.
pub fn run(
    times: usize,
    pairs: &[String],
    sides: &[String],
    beside: Option<&Path>,
    target: &Path,
    mut report: impl FnMut(&str),
) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let counter = InstructionCounter::new()?;
    let mut all = Vec::new();
    for pair in pairs.iter().map(|name| PairSpec::named(name)) {
        let hardware = |options: &mut Options| {
            options.memory_mb = pair.memory_mb;
            options.probe.every = Duration::from_millis(100);
            options.probe.balanced = pair.has_two_lans;
            counter.attach(options);
            options.qemu_args.extend(["-smp".to_owned(), pair.processors.to_string()]);
        };
        let file = boot_json(pair.cluster).with_file_name("cluster.toml");
        let other = beside.map(|command| build_other_image(command, &file)).transpose()?;
        let text = std::fs::read_to_string(file)?;
        let cluster = kodo_config::Cluster::parse("", &text, &kodo_config::no_files)
            .map_err(|_| "not a cluster file")?;
        let run = PairRun {
            pair: &pair,
            counter: &counter,
            target,
            sync_id: cluster.cluster_id().to_le_bytes()[0].max(1),
        };
        let mut rows: Vec<_> =
            pair.rows.iter().map(|(what, _, aim)| CostRow::new(what, *aim)).collect();
        let mut chosen: Vec<_> =
            SIDES.into_iter().filter(|side| sides.iter().any(|name| name == side)).collect();
        chosen.extend(beside.map(|_| OTHER));
        for side in chosen.repeat(times) {
            report(&format!("{}: {side}", pair.name));
            let ours = match side {
                "kodo" => Some(BootDescription::read(&boot_json(pair.cluster))?),
                OTHER => other.clone(),
                _ => None,
            };
            let measured = if let Some(boot) = ours {
                let scenario = Scenario::powered_off_from(
                    pair.cluster,
                    profile::with_layout_server(boot, "init"),
                    hardware,
                );
                let measured = run.measure(&scenario.lab);
                scenario.end_unchecked();
                measured?
            } else if side == "tuned" && !pair.can_be_tuned {
                continue;
            } else {
                let mut peer = (pair.peer)(pair.cluster, pair.beat)?;
                let mut options = Options::default();
                peer.nodes
                    .values_mut()
                    .filter(|_| side == "tuned")
                    .for_each(|node| node.append += " peer.tuned=1");
                hardware(&mut options);
                run.measure(&Lab::with(profile::with_layout_server(peer, image::INIT), options)?)?
            };
            for (row, measured) in rows.iter_mut().zip(measured) {
                row.add(side, measured);
            }
        }
        all.extend(rows);
    }
    Ok(CostReport(all))
}

/// What the measurements of one pair need.
struct PairRun<'a> {
    pair: &'a PairSpec,
    counter: &'a InstructionCounter,
    target: &'a Path,
    sync_id: u8,
}

impl PairRun<'_> {
    /// The profile of each of the pair's rows. Those of connections are without the idle cost.
    fn measure(&self, lab: &Lab) -> Result<Vec<Measurement>> {
        let client = Host::join(lab, "lan", "browser", &["192.168.0.50/24"]);
        let server = if self.pair.has_two_lans {
            Host::join(lab, "lan2", "server", &["10.1.0.21/24", "10.1.0.22/24"])
        } else {
            Host::join(lab, "lan", "server", &["192.168.0.21/24"])
        };
        if self.pair.has_two_lans {
            server.ip("route add default via 10.1.0.1");
        } else {
            hide_vip(&server, VIP);
        }
        let _servers = [80, 7000, 8000].map(|port| web_server(&server, port, "server"));
        lab.power_on_all()?;
        wait_answer_from(lab, |_| true);
        wait_stable_owner(lab);
        // For the last modules, and for the extra heartbeats of a boot.
        sleep(WINDOW);
        let active = wait_answer_from(lab, |_| true);
        let begun = lab.now();
        let pid = lab.machine(&active)?.pid.ok_or("the machine is off")?;
        let ask = |request| profile::query_guest(&client, &active, request);
        lab.pause_probes(true);
        // Returns the instructions, the seconds, and the units of work.
        let count = |work: &dyn Fn() -> Result<f64>| -> Result<(Counts, f64, f64)> {
            let before = self.counter.read(pid)?;
            let start = Instant::now();
            let units = work()?;
            let seconds = start.elapsed().as_secs_f64();
            Ok((profile::counts_between(&before, &self.counter.read(pid)?), seconds, units))
        };
        sleep(WARM_UP);
        // The instructions of an idle second are subtracted from each load.
        let (mut idle, seconds, _) = count(&|| {
            sleep(WINDOW);
            Ok(0.0)
        })?;
        idle.values_mut().for_each(|count| *count /= seconds);
        let mut all = Vec::new();
        for (_, load, _) in self.pair.rows {
            let requests = match *load {
                Load::Idle => {
                    all.push(idle.clone());
                    continue;
                }
                Load::Requests(requests) => requests,
                Load::FullTable(requests) => {
                    check_table(&ask([b'F', self.sync_id])?)?;
                    requests
                }
            };
            wrk::run(&client, requests, WARM_UP)?;
            let (mut counts, seconds, answers) = count(&|| wrk::run(&client, requests, WINDOW))?;
            idle.iter()
                .for_each(|(place, idle)| *counts.entry(*place).or_default() -= idle * seconds);
            counts.values_mut().for_each(|count| *count /= answers);
            all.push(counts);
        }
        let is_other_node = |name: &str| name != active && lab.nodes().any(|node| node == name);
        if lab
            .wire()
            .tenures(VIP.into())
            .iter()
            .any(|tenure| tenure.until > begun && is_other_node(&tenure.node))
        {
            return Err("the VIP moved during the measurement: the host is too busy".into());
        }
        let layout = AddressLayout::parse(&ask([b'L', 0])?, self.target);
        Ok(all
            .iter()
            .map(|counts| attribute_counts(counts, &layout, self.pair.processors))
            .collect())
    }
}

/// Fails unless a listing of `/proc/net/ip_vs` shows nearly all entries that the guest has made.
fn check_table(listing: &str) -> Result<()> {
    let servers = listing.lines().filter(|line| line.trim_start().starts_with("->"));
    let entries: u64 =
        servers.filter_map(|line| line.split_whitespace().last()?.parse::<u64>().ok()).sum();
    if entries < ENTRIES / 100 * 98 {
        Err(format!("the table was not filled:\n{listing}").into())
    } else {
        Ok(())
    }
}

/// The instructions of each processor, and the profile of the busiest one.
fn attribute_counts(counts: &Counts, layout: &AddressLayout, processors: usize) -> Measurement {
    let mut each = vec![0.0; processors];
    counts.iter().for_each(|((processor, _), count)| each[*processor] += count);
    let busiest = (0..processors).max_by(|one, other| f64::total_cmp(&each[*one], &each[*other]));
    let mut profile = Profile::new();
    for ((_, address), count) in
        counts.iter().filter(|((processor, _), _)| Some(*processor) == busiest)
    {
        let (process, function) = layout.name(*address);
        *profile.entry(process.into()).or_default().entry(function.into()).or_default() += count;
    }
    Measurement { processors: each, profile }
}
