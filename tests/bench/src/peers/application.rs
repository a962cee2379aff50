//! PostgreSQL on DRBD, nginx and a VIP: under Debian's Pacemaker and Corosync, and under kodo.
//!
//! Pacemaker's fence device answers at once, and its DRBD has no fencing handler. Its resource
//! agents are Debian's, which poll once a second.

use std::fmt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_qemu::{JournalMark, Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{Cluster, DATABASE, Scenario, read_boot};
use serde::Serialize;

use super::debian::{DebianPair, TIMEOUT};
use super::{Result, profile};
use crate::Report;
use crate::figures::{millis, share};

/// kodo, Pacemaker with kodo's detection time, and Pacemaker as installed.
pub const CLUSTERS: [&str; 3] = ["kodo", "tuned", "pacemaker"];
/// Each figure, with the aim for kodo's ratio to the tuned Pacemaker.
const ROWS: [(&str, f64); 5] = [
    ("power loss until the first commit, ms", 0.5),
    ("planned move until the first commit, ms", 0.5),
    ("power-on until a usable standby, ms", 0.33),
    ("its memory that is not available, MB", 0.5),
    ("the same with the page cache, MB", 0.5),
];
const KODO_CLUSTER: Cluster = DATABASE.with_ports(&[80]).with(&[
    ("profile = \"lab\"", "profile = \"patient\""),
    ("[[vip]]", "[[service]]\nname = \"web\"\nrecipe = \"nginx\"\n[[vip]]"),
    ("\"postgresql\", \"vip\"", "\"postgresql\", \"web\", \"vip\""),
]);
const POSTGRESQL: &str = include_str!(
    "../../../../image/recipes/postgresql-volume/overlay/etc/postgresql/postgresql.conf"
);

/// The operations that differ between the products.
trait ClusterManager {
    fn lab(&self) -> &Lab;
    /// Brings up a pair that was switched on at the mark. The `first` time, it has no database.
    fn start(&self, since: JournalMark, first: bool) -> Result<()>;
    /// Waits until nothing is under way.
    fn settle(&self, active: &str) -> Result<()>;
    fn request_move(&self, from: &str, to: &str) -> Result<()>;
    /// Waits until a node that was switched on at the mark could take over.
    fn wait_standby(&self, node: &str, since: JournalMark) -> Result<()>;
}

impl ClusterManager for Scenario {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn start(&self, _: JournalMark, _: bool) -> Result<()> {
        Ok(())
    }

    fn settle(&self, _: &str) -> Result<()> {
        self.wait_settled();
        Ok(())
    }

    fn request_move(&self, from: &str, to: &str) -> Result<()> {
        Ok(self.admin(from).move_group("database", to).map(drop)?)
    }

    fn wait_standby(&self, node: &str, _: JournalMark) -> Result<()> {
        Ok(self.lab.wait_status(node, "a standby", TIMEOUT, |status| {
            (status["health"] == "healthy").then_some(())
        })?)
    }
}

impl ClusterManager for DebianPair {
    fn lab(&self) -> &Lab {
        &self.0
    }

    fn start(&self, since: JournalMark, first: bool) -> Result<()> {
        self.0.nodes().try_for_each(|node| self.wait_success(node, since))?;
        if first {
            self.0.nodes().try_for_each(|node| self.run(node, "create_replica"))?;
            self.run("node1", "create_database")?;
        }
        self.run("node1", "configure")
    }

    fn settle(&self, active: &str) -> Result<()> {
        self.run(
            active,
            "until_drbd UpToDate/UpToDate; crm_resource --clear -r database && crm_resource --wait",
        )
    }

    fn request_move(&self, from: &str, to: &str) -> Result<()> {
        self.run(from, &format!("crm_resource --move -r database --node {to}"))
    }

    /// Pacemaker has started DRBD by then, but may not know of its state yet.
    fn wait_standby(&self, node: &str, since: JournalMark) -> Result<()> {
        self.wait_success(node, since)?;
        self.run(node, "until_drbd UpToDate/UpToDate")
    }
}

/// The figures of each round, for each of [`CLUSTERS`].
#[derive(Debug, Default, Serialize)]
struct ApplicationReport([Vec<[u64; ROWS.len()]>; CLUSTERS.len()]);

/// Measures some of [`CLUSTERS`] in turn, so many times. Debian is installed below `target`.
pub fn run(
    times: usize,
    sides: &[String],
    target: &Path,
    mut progress: impl FnMut(&str),
) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let hardware = |options: &mut Options| {
        options.memory_mb = 768;
        options.probe.every = Duration::from_millis(100);
        options.probe.connect_only();
    };
    progress("images");
    // A scenario raises this thread's priority. It comes first, so that all pairs inherit it.
    let scenario = Scenario::powered_off_from(
        KODO_CLUSTER,
        profile::with_layout_server(read_boot(KODO_CLUSTER), "init"),
        hardware,
    );
    let debian = |side| {
        let settings = POSTGRESQL.replace("@PORT@", "5432").replace("unix_socket", "#");
        let mut options = Options::default();
        hardware(&mut options);
        DebianPair::new(
            side,
            vec![("/etc/postgresql/postgresql.conf", &*settings.leak())].leak(),
            target,
            options,
        )
    };
    let mut report = ApplicationReport::default();
    let pairs: [&dyn ClusterManager; 3] = [&scenario, &debian("tuned")?, &debian("pacemaker")?];
    let clients = pairs.map(|pair| Host::join(pair.lab(), "lan", "writer", &["192.168.0.50/24"]));
    let measured = (1..=times).try_for_each(|round| -> Result<()> {
        for (at, side) in CLUSTERS
            .into_iter()
            .enumerate()
            .filter(|(_, side)| sides.iter().any(|name| name == side))
        {
            progress(&format!("{side}, {round} of {times}"));
            let figures = measure(pairs[at], &clients[at], round == 1)?;
            progress(&format!("{side}: {figures:?}"));
            report.0[at].push(figures);
        }
        Ok(())
    });
    scenario.end_unchecked();
    measured.map(|()| report)
}

/// Boots a pair, takes the figures of [`ROWS`], and switches it off.
fn measure(pair: &dyn ClusterManager, client: &Host, first: bool) -> Result<[u64; ROWS.len()]> {
    let lab = pair.lab();
    // Waits until a node other than this one commits a write.
    let commit = |old: &str| -> Result<String> {
        let node = lab.wait_for("the VIP", TIMEOUT, |lab| {
            lab.client().answering().filter(|node| **node != *old)
        })?;
        client.ip("neighbour flush all");
        let mut psql = Command::new("psql");
        psql.args([
            "host=192.168.0.33 user=postgres password=kodo-example connect_timeout=10",
            "-c",
        ]);
        psql.arg("create table if not exists writes (n int); insert into writes values (1)");
        lab.wait_for("a commit", TIMEOUT, |_| {
            client.run(&mut psql).status.success().then_some(())
        })?;
        Ok(node.to_string())
    };
    let booted = lab.mark();
    lab.power_on_all()?;
    pair.start(booted, first)?;
    let home = commit("")?;
    let other = lab.nodes().find(|node| *node != home).ok_or("one node")?;
    pair.settle(&home)?;

    let start = Instant::now();
    pair.request_move(&home, other)?;
    commit(&home)?;
    let moved = millis(start.elapsed());
    pair.settle(other)?;

    let start = Instant::now();
    lab.power_off(other)?;
    commit(other)?;
    let lost = millis(start.elapsed());

    let start = Instant::now();
    let booted = lab.mark();
    lab.power_on(other)?;
    pair.wait_standby(other, booted)?;
    let joined = millis(start.elapsed());
    pair.settle(&home)?;
    let memory = profile::query_guest(client, other, [b'M', 0])?;
    let megabytes = |key: &str| {
        let kilobytes = memory.lines().find_map(|line| {
            line.strip_prefix(key)?.split_whitespace().next()?.parse::<u64>().ok()
        });
        kilobytes.map(|kilobytes| kilobytes >> 10).ok_or("no memory statistics")
    };
    let total = megabytes("MemTotal:")?;
    [other, &home].into_iter().try_for_each(|node| lab.power_off(node))?;
    lab.wait_for("silence", TIMEOUT, |lab| lab.client().answering().is_none().then_some(()))?;
    Ok([lost, moved, joined, total - megabytes("MemAvailable:")?, total - megabytes("MemFree:")?])
}

impl fmt::Display for ApplicationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<42}{:>10}{:>10}{:>10}{:>7}{:>7}",
            "median", "Pacemaker", "tuned", "kodo", "ratio", "aim"
        )?;
        for (row, (what, aim)) in ROWS.into_iter().enumerate() {
            let medians @ [kodo, tuned, _] = self.0.each_ref().map(|rounds| {
                let mut all: Vec<_> = rounds.iter().map(|round| round[row]).collect();
                all.sort_unstable();
                all.get(all.len() / 2).copied()
            });
            let ratio = kodo
                .zip(tuned)
                .map_or(String::new(), |(kodo, tuned)| format!("{:.2}", share(kodo, tuned)));
            let [kodo, tuned, installed] =
                medians.map(|median| median.map_or("-".into(), |median| median.to_string()));
            writeln!(f, "{what:<42}{installed:>10}{tuned:>10}{kodo:>10}{ratio:>7}{aim:>7.2}")?;
        }
        Ok(())
    }
}
