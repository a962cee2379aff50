//! Compares kodo's balancer with keepalived's, and its proxy with an HAProxy that was configured by
//! hand. Both pairs have the same kernel and machines, between the same kind of Linux hosts.

use std::fmt;
use std::process::Command;
use std::time::Duration;

use kodo_qemu::{Lab, Mark, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::{Echo, Running, echo_server, web_server};
use kodo_tests_lab::{DIRECTORS, Story, Variant};
use serde::Serialize;

use super::{ASKS, Result, SOON, answered_by, await_age, image, steady};
use crate::Report;
use crate::figures::{Outages, share};

/// The example for real machines, with an echo service instead of FTP, and with a proxy.
pub(super) const CLUSTER: Variant = &[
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
const MEMORY_MB: u32 = 320;
/// Established connections at each fault.
const CONNECTIONS: usize = 100;
/// Longer than the kernel collects new connections before it sends them to the standby.
const BATCH: Duration = Duration::from_millis(3500);

/// The figures of one pair, one for each repetition.
#[derive(Debug, Default, Serialize)]
struct Side {
    connections_per_second: Vec<u64>,
    requests_per_second: Vec<u64>,
    /// Milliseconds of each second that the active node's machine runs without any client. An
    /// emulated processor lacks them for the rates.
    idle_load: u64,
    /// After a power loss.
    pause: Outages,
    /// Connections that survived that.
    survivors: Vec<u64>,
    /// Connections that were opened before the standby booted, and survived a cut cable.
    older_survivors: Vec<u64>,
}

#[derive(Debug, Serialize)]
struct BalancerReport {
    keepalived: Side,
    kodo: Side,
}

/// One running pair with its hosts.
struct Bench<'a> {
    lab: &'a Lab,
    beat: Duration,
    client: Host,
    /// Waits until a node can take over, after its boot or repair at a mark.
    ready: &'a dyn Fn(&str, Mark),
    _servers: [([Running; 2], Host); 2],
}

/// Measures both pairs in turn. Each run of wrk takes so many seconds, and both send a heartbeat
/// every `beat`.
pub fn run(
    times: usize,
    seconds: usize,
    beat: Duration,
    mut tell: impl FnMut(&str),
) -> Result<impl Report> {
    hosts::obstacle().map_or(Ok(()), Err)?;
    Command::new("wrk").output().map_err(|error| format!("cannot run wrk: {error}; install it"))?;
    let hardware = |options: &mut Options| {
        (options.memory_mb, options.probe.every, options.probe.balanced) = (MEMORY_MB, ASKS, true);
    };
    tell("images");
    // The proportions of the profile `prompt`.
    let ms = beat.as_millis();
    let timing = format!(
        "[timing]\nkeepalive = \"{ms}ms\"\ndeadtime = \"{}ms\"\n\n[watchdog]",
        ms * 215 / 100
    );
    let cluster = DIRECTORS.with([CLUSTER, &[("[watchdog]", timing.leak())]].concat().leak());
    let peer = image::directors(cluster, beat)?;
    // A story raises this thread's priority. It comes first, so that both pairs run with that.
    let story = Story::dark_on(cluster, hardware);
    let options = story.lab.options().clone();
    let kodo =
        Bench::new(&story.lab, beat, &|_, _| story.settled())
            .measure(times, seconds, |what| tell(&format!("kodo: {what}")));
    story.measured();
    let kodo = kodo?;
    let lab = Lab::with(peer, Options { qemu_args: Vec::new(), ..options })?;
    let ready = |node: &str, since| {
        let line = lab.wait_line(node, "Entering BACKUP STATE", since, SOON);
        line.unwrap_or_else(|error| panic!("{error}"));
    };
    let tell = |what: &str| tell(&format!("keepalived: {what}"));
    let keepalived = Bench::new(&lab, beat, &ready).measure(times, seconds, tell)?;
    Ok(BalancerReport { keepalived, kodo })
}

impl<'a> Bench<'a> {
    fn new(lab: &'a Lab, beat: Duration, ready: &'a dyn Fn(&str, Mark)) -> Self {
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

    fn measure(&self, times: usize, seconds: usize, mut tell: impl FnMut(&str)) -> Result<Side> {
        let (lab, mut side) = (self.lab, Side::default());
        tell("boot");
        lab.power_on_all()?;
        lab.nodes().for_each(|node| (self.ready)(node, Mark::default()));
        // The emulator translates code when it first runs, which takes longer than a takeover.
        tell("a rehearsal");
        self.cut_and_heal()?;
        self.cut_and_heal()?;
        for n in 0..times {
            tell(&format!("power loss, {} of {times}", n + 1));
            // An outage depends on the age of the last heartbeat. Chance would spread few badly.
            self.power_loss(&mut side, self.beat.mul_f64((n as f64 + 0.5) / times as f64))?;
        }
        let active = answered_by(lab, |_| true);
        lab.hold_questions(true);
        side.idle_load = self.load(&active)?;
        for (what, rates, port, manner) in [
            ("requests", &mut side.requests_per_second, 8080, "keep-alive"),
            ("connections", &mut side.connections_per_second, 80, "close"),
        ] {
            tell(&format!("{what} per second"));
            self.wrk(port, manner, 1)?;
            *rates = (0..times).map(|_| self.wrk(port, manner, seconds)).collect::<Result<_>>()?;
        }
        Ok(side)
    }

    /// Makes the other node take over.
    fn cut_and_heal(&self) -> Result<()> {
        steady(self.lab);
        let active = answered_by(self.lab, |_| true);
        let (cable, before) = (format!("lan-{active}"), self.lab.mark());
        self.lab.cut(&cable)?;
        answered_by(self.lab, |node| node != active);
        self.lab.heal(&cable)?;
        (self.ready)(&active, before);
        Ok(())
    }

    /// Powers the active node off when its heartbeat has this age, and brings the VIP back to it.
    fn power_loss(&self, side: &mut Side, age: Duration) -> Result<()> {
        let lab = self.lab;
        let open = || {
            let mut all = Echo::open(&self.client, (VIP, 7000).into(), CONNECTIONS);
            // Otherwise a node that takes the servers in turn again would find each right one.
            all.sort_by(|one, other| one.server.cmp(&other.server));
            all
        };
        let mut connections = open();
        std::thread::sleep(BATCH);
        let active = answered_by(lab, |_| true);
        await_age(lab, &active, &format!("lan-{active}"), age, self.beat);
        let before = lab.mark();
        lab.power_off(&active)?;
        answered_by(lab, |node| node != active);
        side.pause.push(lab.client().longest_gap(before.at - ASKS));
        side.survivors.push(Echo::working(&mut connections) as u64);

        connections = open();
        std::thread::sleep(BATCH);
        lab.power_on(&active)?;
        (self.ready)(&active, before);
        self.cut_and_heal()?;
        side.older_survivors.push(Echo::working(&mut connections) as u64);
        Ok(())
    }

    /// Milliseconds of processor time that a machine takes in each second.
    fn load(&self, node: &str) -> Result<u64> {
        const SECONDS: u64 = 3;
        const MS_PER_TICK: u64 = 10;
        let pid = self.lab.machine(node)?.pid.ok_or("the machine is off")?;
        let ticks = || -> Result<u64> {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
            // `utime` and `stime`, see proc(5).
            let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
            Ok(fields.skip(11).take(2).flat_map(str::parse::<u64>).sum())
        };
        let before = ticks()?;
        std::thread::sleep(Duration::from_secs(SECONDS));
        Ok((ticks()? - before) * MS_PER_TICK / SECONDS)
    }

    /// Requests per second, with this value of `Connection`.
    fn wrk(&self, port: u16, manner: &str, seconds: usize) -> Result<u64> {
        let mut wrk = Command::new("wrk");
        wrk.args(["--threads=1", "--connections=16", &format!("--duration={seconds}s")]);
        wrk.args(["-H", "Cookie: SESSION=1", "-H", &format!("Connection: {manner}")]);
        let done = self.client.run(wrk.arg(format!("http://192.168.0.33:{port}/")));
        let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
        let rate = text.lines().find_map(|line| line.strip_prefix("Requests/sec:"));
        let rate = rate.and_then(|rate| rate.trim().split('.').next()?.parse().ok());
        let is_sound = |rate: &u64| *rate > 0 && !text.contains("Non-2xx");
        Ok(rate.filter(is_sound).ok_or(format!("wrk got no answers, or bad ones:\n{text}"))?)
    }
}

fn median(values: &[u64]) -> u64 {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}

impl fmt::Display for BalancerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        type Figure = fn(&Side) -> u64;
        let medians: [(&str, Figure, &str); 3] = [
            (
                "balancer: connections per second",
                |it| median(&it.connections_per_second),
                ">= 0.95",
            ),
            ("balancer: pause after a power loss, ms", |it| it.pause.median(), "<= 0.7"),
            ("proxy: requests per second", |it| median(&it.requests_per_second), ">= 0.95"),
        ];
        let title = format!("medians of {}", self.kodo.survivors.len());
        writeln!(f, "{title:<48}{:>12}{:>8}{:>8}  target", "keepalived", "kodo", "ratio")?;
        for (what, figure, target) in medians {
            let (theirs, ours) = (figure(&self.keepalived), figure(&self.kodo));
            writeln!(f, "{what:<48}{theirs:>12}{ours:>8}{:>8.2}  {target}", share(ours, theirs))?;
        }
        let (theirs, ours) = (self.keepalived.idle_load, self.kodo.idle_load);
        writeln!(
            f,
            "{:<48}{theirs:>12}{ours:>8}",
            "processor time without clients, ms per second"
        )?;
        write!(f, "surviving connections of {CONNECTIONS}, the fewest")?;
        for (what, [theirs, ours]) in [
            ("a power loss", [&self.keepalived.survivors, &self.kodo.survivors]),
            (
                "a cut cable, after the standby has booted",
                [&self.keepalived.older_survivors, &self.kodo.older_survivors],
            ),
        ] {
            let [theirs, ours] = [theirs, ours].map(|it| it.iter().min().unwrap_or(&0));
            write!(f, "\n  {what:<46}{theirs:>12}{ours:>8}")?;
        }
        Ok(())
    }
}
