//! Compares the failovers of kodo's balancer with keepalived's. Both pairs have the same kernel and
//! machines, between the same kind of Linux hosts.

use std::fmt;
use std::time::Duration;

use kodo_qemu::{JournalMark, Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::{EchoConnection, LoopThread, echo_server, web_server};
use kodo_tests_lab::{DIRECTORS, FileEdits, Scenario};
use serde::Serialize;

use super::{
    REQUEST_INTERVAL, Result, SOON, await_heartbeat_age, image, wait_answer_from, wait_stable_owner,
};
use crate::Report;
use crate::figures::{Outages, share};

/// The example for real machines, with an echo service instead of FTP, and with a proxy.
pub(super) const CLUSTER: FileEdits = &[
    ("profile = \"lab\"", "profile = \"prompt\""),
    ("port = 21\nprotocol = \"ftp\"", "port = 7000"),
    (
        "[[group]]",
        r#"[[proxy]]
name = "site"
vip = "outside"
port = 8080
route = [{ server = [{ address = "10.1.0.21:80" }, { address = "10.1.0.22:80" }] }]

[[group]]"#,
    ),
];
const VIP: [u8; 4] = [192, 168, 0, 33];
pub(super) const MEMORY_MB: u32 = 320;
/// Established connections at each fault.
const CONNECTIONS: usize = 100;
/// Longer than the kernel collects new connections before it sends them to the standby.
const BATCH: Duration = Duration::from_millis(3500);

/// The figures of one pair, one for each repetition.
#[derive(Debug, Default, Serialize)]
struct PairFigures {
    /// After a power loss.
    pause: Outages,
    /// Connections that survived that.
    survivors: Vec<u64>,
    /// Connections that were opened before the standby booted, and survived a cut cable.
    older_survivors: Vec<u64>,
}

#[derive(Debug, Serialize)]
struct BalancerReport {
    keepalived: PairFigures,
    kodo: PairFigures,
}

/// One running pair with its hosts.
struct Fixture<'a> {
    lab: &'a Lab,
    beat: Duration,
    client: Host,
    /// Waits until a node can take over, after its boot or repair at a mark.
    ready: &'a dyn Fn(&str, JournalMark),
    _servers: [([LoopThread; 2], Host); 2],
}

/// Measures both pairs in turn. Both send a heartbeat every `beat`.
pub fn run(times: usize, beat: Duration, mut report: impl FnMut(&str)) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let hardware = |options: &mut Options| {
        options.memory_mb = MEMORY_MB;
        options.probe.every = REQUEST_INTERVAL;
        options.probe.balanced = true;
    };
    report("images");
    // The proportions of the profile `prompt`.
    let ms = beat.as_millis();
    let timing = format!(
        "[timing]\nkeepalive = \"{ms}ms\"\ndeadtime = \"{}ms\"\n\n[watchdog]",
        ms * 215 / 100
    );
    let cluster = DIRECTORS.with([CLUSTER, &[("[watchdog]", timing.leak())]].concat().leak());
    let peer = image::directors(cluster, beat)?;
    // A scenario raises this thread's priority. It comes first, so that both pairs inherit it.
    let scenario = Scenario::powered_off(cluster, hardware);
    let options = scenario.lab.options().clone();
    let kodo = Fixture::new(&scenario.lab, beat, &|_, _| scenario.wait_settled())
        .measure(times, |what| report(&format!("kodo: {what}")));
    scenario.end_unchecked();
    let kodo = kodo?;
    let lab = Lab::with(peer, Options { qemu_args: Vec::new(), ..options })?;
    let ready = |node: &str, since| {
        let line = lab.wait_line(node, "Entering BACKUP STATE", since, SOON);
        line.unwrap_or_else(|error| panic!("{error}"));
    };
    let report = |what: &str| report(&format!("keepalived: {what}"));
    let keepalived = Fixture::new(&lab, beat, &ready).measure(times, report)?;
    Ok(BalancerReport { keepalived, kodo })
}

impl<'a> Fixture<'a> {
    fn new(lab: &'a Lab, beat: Duration, ready: &'a dyn Fn(&str, JournalMark)) -> Self {
        let client = Host::join(lab, "lan", "wrk", &["192.168.0.50/24"]);
        client.sysctl("ipv4/ip_local_port_range", "1024 65535");
        let server = |(name, address)| {
            let host = Host::join(lab, "lan2", name, &[address]);
            host.ip("route add default via 10.1.0.1");
            ([web_server(&host, 80, name), echo_server(&host, 7000, name)], host)
        };
        let servers = [("one", "10.1.0.21/24"), ("two", "10.1.0.22/24")].map(server);
        Self { lab, beat, client, ready, _servers: servers }
    }

    /// Boots the pair, rehearses a failover, and measures so many power losses.
    fn measure(&self, times: usize, mut report: impl FnMut(&str)) -> Result<PairFigures> {
        let lab = self.lab;
        let mut side = PairFigures::default();
        report("boot");
        lab.power_on_all()?;
        lab.nodes().for_each(|node| (self.ready)(node, JournalMark::default()));
        // The emulator translates code when it first runs, which takes longer than a takeover.
        report("a rehearsal");
        self.cut_and_heal()?;
        self.cut_and_heal()?;
        for n in 0..times {
            report(&format!("power loss, {} of {times}", n + 1));
            // An outage depends on the age of the last heartbeat. A few random ages are uneven.
            self.power_loss(&mut side, self.beat.mul_f64((n as f64 + 0.5) / times as f64))?;
        }
        Ok(side)
    }

    /// Makes the other node take over.
    fn cut_and_heal(&self) -> Result<()> {
        wait_stable_owner(self.lab);
        let active = wait_answer_from(self.lab, |_| true);
        let cable = format!("lan-{active}");
        let before = self.lab.mark();
        self.lab.cut(&cable)?;
        wait_answer_from(self.lab, |node| node != active);
        self.lab.heal(&cable)?;
        (self.ready)(&active, before);
        Ok(())
    }

    /// Powers the active node off when its heartbeat has this age, and brings the VIP back to it.
    fn power_loss(&self, side: &mut PairFigures, age: Duration) -> Result<()> {
        let lab = self.lab;
        let open = || {
            let mut all = EchoConnection::open(&self.client, (VIP, 7000).into(), CONNECTIONS);
            // Otherwise a node that takes the servers in turn again would find each right one.
            all.sort_by(|one, other| one.server.cmp(&other.server));
            all
        };
        let mut connections = open();
        std::thread::sleep(BATCH);
        let active = wait_answer_from(lab, |_| true);
        await_heartbeat_age(lab, &active, &format!("lan-{active}"), age, self.beat);
        let before = lab.mark();
        lab.power_off(&active)?;
        wait_answer_from(lab, |node| node != active);
        side.pause.push(lab.client().longest_gap(before.at - REQUEST_INTERVAL));
        side.survivors.push(EchoConnection::count_working(&mut connections) as u64);

        connections = open();
        std::thread::sleep(BATCH);
        lab.power_on(&active)?;
        (self.ready)(&active, before);
        self.cut_and_heal()?;
        side.older_survivors.push(EchoConnection::count_working(&mut connections) as u64);
        Ok(())
    }
}

impl fmt::Display for BalancerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = format!("median of {}", self.kodo.survivors.len());
        writeln!(f, "{title:<48}{:>12}{:>8}{:>8}", "keepalived", "kodo", "ratio")?;
        let theirs = self.keepalived.pause.median();
        let ours = self.kodo.pause.median();
        writeln!(
            f,
            "{:<48}{theirs:>12}{ours:>8}{:>8.2}",
            "pause after a power loss, ms",
            share(ours, theirs)
        )?;
        write!(f, "surviving connections of {CONNECTIONS}, the fewest")?;
        for (what, [theirs, ours]) in [
            ("a power loss", [&self.keepalived.survivors, &self.kodo.survivors]),
            (
                "a cut cable, after the standby has booted",
                [&self.keepalived.older_survivors, &self.kodo.older_survivors],
            ),
        ] {
            let [theirs, ours] = [theirs, ours].map(|times| times.iter().min().unwrap_or(&0));
            write!(f, "\n  {what:<46}{theirs:>12}{ours:>8}")?;
        }
        Ok(())
    }
}
