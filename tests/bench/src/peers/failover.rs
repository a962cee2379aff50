//! The failover of the WordPress example, from the power loss to the next front page. Its limit is
//! `deadtime` plus the time in which MariaDB recovers on a Debian machine that does nothing else.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use kodo_qemu::{Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{Cluster, Scenario, WORDPRESS};
use serde::Serialize;

use super::debian::DebianPair;
use super::tuned::{START_TIMEOUT, WORDPRESS_PAGE, hardware, join_client};
use super::workload::{Workload, curl, output};
use super::{Result, build_other_image};
use crate::Report;
use crate::figures::median;

const EXAMPLE: Cluster = WORDPRESS.with(&[("profile = \"lab\"", "profile = \"patient\"")]);
/// Of that profile, in seconds.
const DEADTIME: f64 = 1.5;
/// The load before each fault.
const PAGES: usize = 8;
const RELEASE: &str = "779dd19d";
/// That release's example has no proxy, and is installed through its web page.
const RELEASE_PAGE: &str = "http://192.168.0.33/";
const INSTALLATION: &str = "weblog_title=Blog&user_name=admin&admin_password=kodo-example-admin\
    &admin_password2=kodo-example-admin&admin_email=admin@example.org";

/// Seconds, for each round.
#[derive(Debug, Default, Serialize)]
struct FailoverReport {
    recoveries: Vec<f64>,
    failovers: Vec<f64>,
    of_release: Vec<f64>,
    /// What the standby has logged in the last round, with the seconds since the fault.
    timeline: Vec<(f64, String)>,
}

/// Measures so many times. `release` is the command of 0.5.0, if that is measured too.
pub fn run(
    times: usize,
    release: Option<&Path>,
    target: &Path,
    mut progress: impl FnMut(&str),
) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let mut scenarios = vec![(Scenario::powered_off(EXAMPLE, two_processors), WORDPRESS_PAGE)];
    if let Some(command) = release {
        // The witness has the same settings in both examples.
        let boot = build_other_image(command, &extract_release_example(target)?)?;
        scenarios.push((
            Scenario::powered_off_from(EXAMPLE.with_ports(&[80]), boot, two_processors),
            RELEASE_PAGE,
        ));
    }
    let report = measure_in_turn(&scenarios, times, target, &mut progress);
    scenarios.into_iter().for_each(|(scenario, _)| scenario.end_unchecked());
    report
}

/// Gives the machines two processors. With one, nothing can start beside the database.
fn two_processors(options: &mut Options) {
    hardware(options);
    options.qemu_args.extend(["-smp", "2"].map(str::to_owned));
}

/// Measures Debian's recovery and each pair's failover in turn. The first round does not count,
/// because the emulator translates the code then.
fn measure_in_turn(
    scenarios: &[(Scenario, &'static str)],
    times: usize,
    target: &Path,
    progress: &mut impl FnMut(&str),
) -> Result<FailoverReport> {
    progress("first starts");
    let sites: Vec<_> = scenarios
        .iter()
        .map(|(scenario, url)| PausedPair::start(scenario, url))
        .collect::<Result<_>>()?;
    let mut options = Options::default();
    two_processors(&mut options);
    let debian = DebianPair::start_serving("serve_wordpress", target, options)?;
    let client = join_client(&debian.0);
    let mut report = FailoverReport::default();
    for round in 0..=times {
        let recovery = time_recovery(&debian, &client)?;
        let failovers: Vec<_> = sites.iter().map(PausedPair::fail_over).collect::<Result<_>>()?;
        let seconds: Vec<_> = failovers.iter().map(|(seconds, _)| *seconds).collect();
        progress(&format!(
            "round {round} of {times}: recovery {recovery:.1} s, failovers {seconds:.1?} s"
        ));
        if round > 0 {
            report.recoveries.push(recovery);
            report.failovers.push(seconds[0]);
            report.of_release.extend(seconds.get(1));
            report.timeline.clone_from(&failovers[0].1);
        }
    }
    Ok(report)
}

/// Asks until the page comes.
fn await_page(lab: &Lab, client: &Host, url: &str) -> Result<()> {
    let mut curl = curl(url);
    curl.args(["--connect-timeout", "0.3"]);
    Ok(lab.wait_for("the page", START_TIMEOUT, |_| {
        (client.run(&mut curl).stdout == b"200\n").then_some(())
    })?)
}

type Timeline = Vec<(f64, String)>;

/// A pair that is paused while it is not measured.
struct PausedPair<'a> {
    scenario: &'a Scenario,
    client: Host,
    url: &'static str,
}

impl<'a> PausedPair<'a> {
    fn start(scenario: &'a Scenario, url: &'static str) -> Result<PausedPair<'a>> {
        scenario.lab.power_on_all()?;
        scenario.wait_active(START_TIMEOUT);
        scenario.wait_settled();
        let client = join_client(&scenario.lab);
        if url == RELEASE_PAGE {
            output(
                &client,
                curl(&format!("{url}wp-admin/install.php?step=2")).args(["-d", INSTALLATION]),
            )?;
        }
        scenario.lab.nodes().try_for_each(|node| scenario.lab.pause(node))?;
        Ok(PausedPair { scenario, client, url })
    }

    /// Cuts the power of the active node, and then gives it the group back.
    fn fail_over(&self) -> Result<(f64, Timeline)> {
        let PausedPair { scenario, client, url } = self;
        let lab = &scenario.lab;
        lab.nodes().try_for_each(|node| lab.resume(node))?;
        Workload::Page(url).run(client, PAGES, 2)?;
        scenario.wait_settled();
        let (active, standby) = scenario.wait_roles(START_TIMEOUT);
        let fault = lab.mark();
        let start = Instant::now();
        lab.power_off(&active)?;
        await_page(lab, client, url)?;
        let seconds = start.elapsed().as_secs_f64();
        let lines =
            lab.console(&standby, fault).into_iter().filter(|(_, line)| !line.contains("InnoDB:"));
        let timeline =
            lines.map(|(at, line)| (at.saturating_sub(fault.at).as_secs_f64(), line)).collect();
        lab.power_on(&active)?;
        scenario.wait_settled();
        scenario.admin(&standby).move_group("blog", &active)?;
        scenario.wait_served_by(&active, START_TIMEOUT);
        scenario.wait_settled();
        lab.nodes().try_for_each(|node| lab.pause(node))?;
        Ok((seconds, timeline))
    }
}

/// Takes the example from Git. Returns its cluster file.
fn extract_release_example(target: &Path) -> Result<PathBuf> {
    let directory = target.join("lab/release-wordpress");
    std::fs::create_dir_all(&directory)?;
    for name in ["cluster.toml", "mariadb.env", "wordpress.env", "wp-config.php"] {
        let mut git = Command::new("git");
        let shown =
            git.args(["show", &format!("{RELEASE}:image/examples/wordpress/{name}")]).output()?;
        if !shown.status.success() {
            return Err(String::from_utf8_lossy(&shown.stderr).into());
        }
        std::fs::write(directory.join(name), shown.stdout)?;
    }
    Ok(directory.join("cluster.toml"))
}

/// The seconds in which MariaDB recovers after the same load.
fn time_recovery(debian: &DebianPair, client: &Host) -> Result<f64> {
    Workload::Page(WORDPRESS_PAGE).run(client, PAGES, 2)?;
    debian.run("node1", "crash_mariadb")?;
    let start = Instant::now();
    debian.run("node1", "recover_mariadb")?;
    Ok(start.elapsed().as_secs_f64())
}

impl fmt::Display for FailoverReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (seconds, line) in &self.timeline {
            writeln!(f, "{seconds:>6.2} s  {line:.120}")?;
        }
        let failover = median(self.failovers.clone());
        let recovery = median(self.recoveries.clone());
        writeln!(f, "WordPress, from a power loss to the next page: {failover:.1} s")?;
        let ratio = failover / (DEADTIME + recovery);
        writeln!(
            f,
            "  deadtime is {DEADTIME} s and MariaDB's recovery {recovery:.1} s: {ratio:.2} times their sum"
        )?;
        if !self.of_release.is_empty() {
            let release = median(self.of_release.clone());
            writeln!(f, "  0.5.0 takes {release:.1} s: {:.2} times that", failover / release)?;
        }
        Ok(())
    }
}
