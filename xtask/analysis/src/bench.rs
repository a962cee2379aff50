//! `cargo xtask bench`: runs the benchmarks, and prints each as a table and saves it as JSON.

use std::num::NonZeroUsize;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use kodo_host_tools::{BuildProgress, Host, HostSettings, Requirement};
use kodo_image::program::Programs;
use kodo_image::progress::Progress;
use kodo_program::cargo;
use kodo_tests_bench::{self as bench, ComparisonPlan, Report, TakeoverPlan, WatchPlan};

use crate::{Common, Result, target, workspace};

/// The rows of `bench application`.
const APPLICATIONS: [&str; 7] =
    ["mariadb", "postgresql", "wordpress", "django", "processors", "failover", "pacemaker"];

/// Measure the booted image or parts of it. Figures are not tests
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Benchmark,
}

#[derive(clap::Subcommand)]
enum Benchmark {
    /// Client-visible outage after power loss, service crash and graceful move; boot time, memory
    Takeover {
        /// Repetitions of each fault
        #[arg(long, default_value_t = 5)]
        times: usize,
        /// Seconds to watch a healthy pair for false alarms
        #[arg(long, default_value_t = 300)]
        idle: u64,
        /// Memory of each machine in MB
        #[arg(long, default_value_t = 96)]
        memory: u32,
    },
    /// Size, boot time and memory of a pair, with Debian's kernel and with one of our own options
    Kernels {
        /// Cold starts of each kernel
        #[arg(long, default_value_t = 5)]
        times: usize,
    },
    /// Outages of a service that runs on every node, and of one that starts with its group
    Modes {
        /// Repetitions of each fault
        #[arg(long, default_value_t = 5)]
        times: usize,
    },
    /// Outages beside keepalived and nginx, on the same kernel, machines and cables
    Peers {
        /// Repetitions of each fault
        #[arg(long, default_value_t = 5)]
        times: usize,
        /// Seconds to watch for false alarms on an idle host
        #[arg(long, default_value_t = 300)]
        quiet: u64,
        /// The same with one processor of the host kept busy [default: as --quiet]
        #[arg(long)]
        loaded: Option<u64>,
        /// Rows to measure [default: all]
        #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(ComparisonPlan::rows()))]
        rows: Vec<String>,
        /// Compare with the image that another kodo command builds, instead of keepalived
        #[arg(long, value_name = "KODO")]
        beside: Option<PathBuf>,
        /// New connections a second from a second client, during the faults; needs root
        #[arg(long, default_value_t = 0)]
        load: u32,
        /// Measure only kodo
        #[arg(long, conflicts_with = "beside")]
        alone: bool,
    },
    /// Rates beside keepalived with IPVS, and HAProxy configured by hand; needs root and wrk
    Rates {
        /// Rounds, each with one run of kodo between two of keepalived
        #[arg(long, default_value = "5")]
        times: NonZeroUsize,
        /// Seconds of each run of wrk
        #[arg(long, default_value = "5")]
        seconds: NonZeroUsize,
    },
    /// Failovers of a balancer beside keepalived with IPVS; needs root
    Balancer {
        /// Repetitions of each measurement
        #[arg(long, default_value = "2")]
        times: NonZeroUsize,
        /// Milliseconds between two heartbeats of both pairs
        #[arg(long, default_value = "100")]
        heartbeat: u64,
    },
    /// Instructions of an idle node and of a connection beside keepalived, by process and function;
    /// needs root and wrk
    Cost {
        /// Rounds, each with all products
        #[arg(long, default_value_t = 1)]
        times: usize,
        /// Also measure the image that another kodo command builds
        #[arg(long, value_name = "KODO")]
        beside: Option<PathBuf>,
        /// Leave out the pair with a proxy
        #[arg(long)]
        no_proxy: bool,
        /// The pairs to measure
        #[arg(long, value_delimiter = ',', value_parser = bench::PAIRS, default_values = bench::PAIRS)]
        pairs: Vec<String>,
        /// The products to measure
        #[arg(long, value_delimiter = ',', value_parser = bench::SIDES, default_values = bench::SIDES)]
        sides: Vec<String>,
    },
    /// The examples beside a tuned Debian, and a database beside Pacemaker and Corosync; needs root
    Application {
        /// Rounds, each with all products
        #[arg(long, default_value_t = 3)]
        times: usize,
        /// What to measure
        #[arg(long, value_delimiter = ',', value_parser = APPLICATIONS, default_values = APPLICATIONS)]
        rows: Vec<String>,
        /// The `kodo` command of 0.5.0, whose failover is then measured too
        #[arg(long, value_name = "KODO")]
        beside: Option<PathBuf>,
        /// The products of the row `pacemaker`
        #[arg(long, value_delimiter = ',', value_parser = bench::CLUSTERS, default_values = bench::CLUSTERS)]
        sides: Vec<String>,
    },
    /// Instructions for each MB of a deploy, an export and an update, beside tar over ssh; needs
    /// root and ssh
    Transfer,
    /// Cost of a mirrored volume: writes, takeover, resync, and the stall when the standby dies
    Volumes {
        /// Repetitions of each measurement
        #[arg(long, default_value_t = 3)]
        times: usize,
    },
    /// Cost of a running backup: the rate of writes, and their longest wait
    Backup {
        /// Backups with each pattern of writes
        #[arg(long, default_value_t = 2)]
        times: usize,
    },
    /// The fastest timing profile without a false alarm, on a busy and on an idle host
    Quiet {
        /// The fastest profile to try
        #[arg(long, default_value = "prompt-halved", value_parser = PossibleValuesParser::new(WatchPlan::profiles()))]
        from: String,
        /// Pairs of each profile, side by side
        #[arg(long, default_value_t = 1)]
        pairs: usize,
        /// Minutes of each watch
        #[arg(long, default_value_t = 60)]
        minutes: u64,
        /// Processors of the host to keep busy; one watch for each number
        #[arg(long, value_delimiter = ',', default_value = "1,0")]
        load: Vec<usize>,
    },
    /// Cost of the kernel's gate per packet, compared with no gate; needs root
    Gate {
        /// Rounds of pings, each with the gate and without
        #[arg(long, default_value_t = 30)]
        rounds: usize,
    },
    /// Cost of placing 64 groups on 32 nodes, in normal operation and after faults
    Placement {
        /// Placements of each scene
        #[arg(long, default_value_t = 1_000)]
        times: usize,
    },
    /// Cost of a heartbeat for the engine, a whole node, the network and a serial line, by number
    /// of nodes
    Engine,
}

/// Builds the example's image. Later builds of variants then find fresh package lists and an
/// unpacked kernel, and no compiler runs beside machines.
fn prepare(common: Common, needs: &[Requirement]) -> Result {
    let out = workspace().join("target/lab/example");
    let host = Host::new(!common.no_install);
    host.require(needs)?;
    let tools = HostSettings { host, programs: Programs::checkout(workspace()), lab: out.clone() };
    let example = workspace().join("image/examples/web.toml");
    kodo_host_tools::image::build(&example, None, &out, &tools, |_| {})?;
    kodo_tests_lab::command();
    Ok(())
}

pub(crate) fn run(args: &Args, common: Common) -> Result {
    let needs: &[Requirement] = match args.what {
        Benchmark::Takeover { .. }
        | Benchmark::Balancer { .. }
        | Benchmark::Cost { .. }
        | Benchmark::Rates { .. }
        | Benchmark::Modes { .. }
        | Benchmark::Peers { .. }
        | Benchmark::Quiet { .. }
        | Benchmark::Backup { .. }
        | Benchmark::Volumes { .. } => &[Requirement::Qemu],
        Benchmark::Application { .. } | Benchmark::Transfer => {
            &[Requirement::Qemu, Requirement::Grub, Requirement::Sbsign]
        }
        Benchmark::Kernels { .. } => &[Requirement::Qemu, Requirement::KernelTools],
        Benchmark::Gate { .. } | Benchmark::Placement { .. } | Benchmark::Engine => &[],
    };
    if !needs.is_empty() {
        prepare(common, needs)?;
    }
    let needs_tools = matches!(args.what, Benchmark::Application { .. } | Benchmark::Transfer);
    if needs_tools && std::env::var_os("KODO_TOOLS").is_none() {
        let mut again = common.with_tools("bench", std::env::current_exe()?);
        return Err(again.args(std::env::args_os().skip(1)).exec().into());
    }
    let mut steps = BuildProgress::new();
    let mut progress = |what: &str| steps.note(what);
    match args.what {
        Benchmark::Takeover { times, idle, memory } => {
            let plan = TakeoverPlan { times, idle: Duration::from_secs(idle), machine_mb: memory };
            print_and_save("takeover", &bench::takeover(plan, progress))
        }
        Benchmark::Kernels { times } => print_and_save("kernels", &bench::kernels(times, progress)),
        Benchmark::Modes { times } => print_and_save("modes", &bench::modes(times, progress)),
        Benchmark::Peers { times, quiet, loaded, ref rows, ref beside, load, alone } => {
            let [quiet, loaded] = [quiet, loaded.unwrap_or(quiet)].map(Duration::from_secs);
            let plan = ComparisonPlan {
                times,
                quiet,
                loaded,
                rows,
                beside: beside.as_deref(),
                load,
                alone,
            };
            print_and_save("peers", &bench::peers(plan, progress)?)
        }
        Benchmark::Quiet { ref from, pairs, minutes, ref load } => print_and_save(
            "quiet",
            &bench::quiet(WatchPlan { from, pairs, minutes, loads: load }, progress),
        ),
        Benchmark::Rates { times, seconds } => print_and_save(
            "rates",
            &bench::rates(times.get(), Duration::from_secs(seconds.get() as u64), progress)?,
        ),
        Benchmark::Balancer { times, heartbeat } => {
            let beat = std::time::Duration::from_millis(heartbeat);
            print_and_save("balancer", &bench::balancer(times.get(), beat, progress)?)
        }
        Benchmark::Cost { times, ref beside, no_proxy, ref pairs, ref sides } => {
            let mut pairs = pairs.clone();
            pairs.retain(|pair| !no_proxy || pair != "proxy");
            print_and_save(
                "cost",
                &bench::cost(times, &pairs, sides, beside.as_deref(), &target(), progress)?,
            )
        }
        Benchmark::Application { times, ref rows, ref beside, ref sides } => {
            if rows.iter().any(|row| !["failover", "pacemaker"].contains(&row.as_str())) {
                print_and_save("tuned", &bench::tuned(times, rows, &target(), &mut progress)?)?;
            }
            if rows.iter().any(|row| row == "failover") {
                print_and_save(
                    "failover",
                    &bench::failover(times, beside.as_deref(), &target(), &mut progress)?,
                )?;
            }
            if rows.iter().any(|row| row == "pacemaker") {
                print_and_save(
                    "application",
                    &bench::application(times, sides, &target(), progress)?,
                )?;
            }
            Ok(())
        }
        Benchmark::Transfer => print_and_save("transfer", &bench::transfer(&target(), progress)?),
        Benchmark::Volumes { times } => print_and_save("volumes", &bench::volumes(times, progress)),
        Benchmark::Backup { times } => print_and_save("backup", &bench::backup(times, progress)),
        Benchmark::Gate { rounds } => print_and_save("gate", &bench::gate(rounds, progress)?),
        Benchmark::Placement { times } => {
            print_and_save("placement", &bench::placement(times, progress))
        }
        Benchmark::Engine => run_engine_bench(),
    }
}

/// Runs a separate program, because it counts its allocations and has the optimisation of the
/// shipped programs.
fn run_engine_bench() -> Result {
    let args = ["run", "--quiet", "--package", "kodo-tests-bench-engine"];
    let status = cargo()
        .args(args)
        .args(["--profile", "image", "--"])
        .arg(figures_file("engine")?)
        .current_dir(workspace())
        .status()?;
    if status.success() { Ok(()) } else { Err("the engine's bench failed".into()) }
}

/// The file for the figures of one benchmark.
fn figures_file(name: &str) -> Result<PathBuf> {
    let directory = target().join("bench");
    std::fs::create_dir_all(&directory)?;
    Ok(directory.join(format!("{name}.json")))
}

/// Prints the figures as a table, and saves them as JSON.
fn print_and_save(name: &str, report: &impl Report) -> Result {
    println!("{report}");
    let file = figures_file(name)?;
    std::fs::write(&file, serde_json::to_vec_pretty(report)?)?;
    println!("the same in {}", file.display());
    Ok(())
}
