//! The instructions of a node for each MB of a deploy, an export and an update, beside tar over
//! ssh.
//!
//! Use QEMU 10 or later. An older one lacks the SHA instructions of current processors, or counts
//! each byte of a copy as an instruction. QEMU 10 shares translated code between processes, so the
//! profile mixes up their names.

use std::fmt;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use kodo_qemu::Options;
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{Cluster, DATABASE, OperatorDir, PAIR, Scenario, read_boot};
use serde::Serialize;

use super::debian::{DebianPair, TIMEOUT};
use super::profile::{self, AddressLayout, Counts, InstructionCounter, NodeMeter};
use super::{NO_SERIAL, Result};
use crate::Report;

const MEGABYTES: u8 = 32;
const IDLE: Duration = Duration::from_secs(5);
const CLUSTER: Cluster = DATABASE.with_ports(&[80]).with(&[
    ("name = \"node1\"\n", "name = \"node1\"\nstate_partition = \"kodo-state\"\n"),
    (
        "recipe = \"postgresql-volume\"",
        "command = \"/usr/bin/busybox\"\narguments = [\"httpd\", \"-f\"]\nuser = 1000",
    ),
    ("postgresql-17", "busybox"),
    ("port = 5432", "probe = { kind = \"tcp\", interval = \"3s\" }"),
    ("\"postgresql\"", "\"web\""),
]);

#[derive(Debug, Serialize)]
struct Row {
    what: &'static str,
    ssh: f64,
    kodo: f64,
    /// The functions with the most instructions.
    profile: Vec<(String, f64)>,
}

#[derive(Debug, Serialize)]
struct TransferReport(Vec<Row>);

/// Runs a command that transfers the test file.
fn transfer(command: &mut Command) -> std::io::Result<f64> {
    let done = command.output()?;
    let failure =
        || std::io::Error::other(format!("{command:?}: {}", String::from_utf8_lossy(&done.stderr)));
    done.status.success().then_some(MEGABYTES.into()).ok_or_else(failure)
}

/// Measures all transfers. `target` has the node's compiled programs, and gets a Debian.
pub fn run(target: &Path, mut progress: impl FnMut(&str)) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let counter = InstructionCounter::new()?;
    let home = tempfile::tempdir()?;
    let mut data = vec![0; usize::from(MEGABYTES) << 20];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut data)?;
    std::fs::create_dir(home.path().join("site"))?;
    std::fs::write(home.path().join("site/random"), data)?;
    let hardware = |options: &mut Options| {
        options.memory_mb = 512;
        options.state_mb = 128;
        options.probe.connect_only();
        counter.attach(options);
    };
    progress("a deploy and an export");
    let scenario = Scenario::powered_off_from(
        CLUSTER,
        profile::with_layout_server(read_boot(CLUSTER), "init"),
        hardware,
    )
    .boot_and_settle();
    let ([deploy, export], layout) = deploy_and_export(scenario, &counter, home.path())?;
    progress("an update");
    let update = count_update(&counter, hardware)?;
    progress("tar over ssh");
    let mut options = Options::default();
    hardware(&mut options);
    let [received, sent] = count_ssh(&counter, home.path(), target, options)?;
    let layout = AddressLayout::parse(&layout, target);
    let unknown = AddressLayout::default();
    let rows = [
        ("a deploy", received, deploy, &layout),
        ("an export", sent, export, &layout),
        ("an update", received, update, &unknown),
    ];
    Ok(TransferReport(
        rows.map(|(what, ssh, counts, layout)| Row {
            what,
            ssh,
            kodo: counts.values().sum(),
            profile: layout.busiest(&counts),
        })
        .into(),
    ))
}

/// Counts the instructions of a deploy and of an export. Also returns the node's layout.
fn deploy_and_export(
    scenario: Scenario,
    counter: &InstructionCounter,
    home: &Path,
) -> Result<([Counts; 2], String)> {
    scenario.wait_served_by("node1", TIMEOUT);
    let meter = NodeMeter::new(counter, &scenario.lab, "node1", IDLE)?;
    let files = format!("files = {{ '/site' = '{}/site' }}\nuser =", home.display());
    let file = OperatorDir::new("transfer", CLUSTER.with_edits_applied())
        .write_cluster_file(vec![("user =", &*files.leak())].leak(), "");
    let kodo = |words: &str| {
        let words = words
            .split(' ')
            .map(|word| if word == "FILE" { file.as_os_str() } else { word.as_ref() });
        Ok(transfer(scenario.kodo_command(&[]).args(words).current_dir(home))?)
    };
    let deploy = meter.count(|| kodo("apply --yes FILE"))?;
    kodo("run --cluster FILE web -- busybox dd if=/site/random of=/data/random bs=1M conv=fsync")?;
    let export = meter.count(|| kodo("volume data export data.tar --cluster FILE"))?;
    let layout = profile::query_guest(
        &Host::join(&scenario.lab, "lan", "operator", &["192.168.0.50/24"]),
        "node1",
        [b'L', 0],
    )?;
    scenario.end_unchecked();
    Ok(([deploy, export], layout))
}

/// Counts the upload to the standby, by the command's reports of its progress.
fn count_update(counter: &InstructionCounter, hardware: impl Fn(&mut Options)) -> Result<Counts> {
    let cluster = PAIR.with(NO_SERIAL);
    let [old, new] = ["transfer", "transfer-new"].map(|name| kodo_tests_lab::disk(cluster, name));
    let scenario = Scenario::start_on(cluster, |options| {
        hardware(options);
        options.disk_image = Some(old);
    });
    let (_, standby) = scenario.wait_roles(TIMEOUT);
    let meter = NodeMeter::new(counter, &scenario.lab, &standby, IDLE)?;
    let mut kodo = hosts::Daemon(
        scenario
            .kodo_command(&["update"])
            .arg(new)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?,
    );
    let lines = BufReader::new(kodo.0.stderr.take().ok_or("no pipe")?)
        .lines()
        .map_while(std::io::Result::ok);
    let mut reports = lines.filter_map(|line| {
        let mut numbers = line
            .split_once(&format!("{standby}: uploaded"))?
            .1
            .split(' ')
            .filter_map(|word| word.parse::<f64>().ok());
        numbers.next().zip(numbers.next())
    });
    let (first, total) = reports.next().ok_or("the update has failed")?;
    let counts = meter.count(|| {
        Ok(reports.find(|(done, _)| *done >= total / 2.0).ok_or("the upload has failed")?.0 - first)
    });
    scenario.end_unchecked();
    counts
}

/// The instructions for each MB that a Debian receives and writes to its disk, and for each that it
/// sends.
fn count_ssh(
    counter: &InstructionCounter,
    home: &Path,
    target: &Path,
    options: Options,
) -> Result<[f64; 2]> {
    Command::new("ssh-keygen")
        .args(["-qN", "", "-t", "ed25519", "-f", "key"])
        .current_dir(home)
        .status()?;
    let key = std::fs::read_to_string(home.join("key.pub"))?;
    let debian = DebianPair::new(
        "plain",
        vec![("/root/.ssh/authorized_keys", &*key.leak())].leak(),
        target,
        options,
    )?;
    let lab = &debian.0;
    let booted = debian.0.mark();
    let client = Host::join(lab, "lan", "operator", &["192.168.0.50/24"]);
    lab.power_on("node1")?;
    debian.wait_success("node1", booted)?;
    debian.run("node1", "systemctl start ssh && sync")?;
    let meter = NodeMeter::new(counter, lab, "node1", IDLE)?;
    let count = |script: &str| -> Result<f64> {
        let script = script.replace("SSH", "ssh -F none -i key -o StrictHostKeyChecking=no -o UserKnownHostsFile=hosts root@192.168.0.18");
        let run = || transfer(Command::new("sh").args(["-c", &script]).current_dir(home));
        Ok(meter.count(|| Ok(client.enter(run)?))?.values().sum())
    };
    Ok([count("tar c site | SSH 'tar x && sync'")?, count("SSH tar c site > site.tar")?])
}

impl fmt::Display for TransferReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<64}{:>8}{:>8}{:>7}",
            "million instructions for each MB; the aim is 1.2", "ssh", "kodo", "ratio"
        )?;
        for Row { what, ssh, kodo, profile } in &self.0 {
            writeln!(f, "{what:<64}{:>8.1}{:>8.1}{:>7.2}", ssh / 1e6, kodo / 1e6, kodo / ssh)?;
            for (function, count) in profile {
                writeln!(f, "  {function:<70.68}{:>8.1}", count / 1e6)?;
            }
        }
        Ok(())
    }
}
