//! The instructions that the active node executes, beside keepalived's. Unlike a rate, that number
//! depends little on the emulator and on the host's load.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kodo_qemu::{Boot, Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::{Page, hide_vip, web_server};
use kodo_tests_lab::{DIRECTORS, PAIR, Story, boot_json};
use serde::Serialize;

use super::profile::{self, Counter, Counts, Layout};
use super::{Result, answered_by, balancer, image, rows, steady};
use crate::Report;

const VIP: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
const BEAT: Duration = Duration::from_millis(100);
/// The length of each measurement, and the time between two connections.
const WINDOW: Duration = Duration::from_secs(12);
const PACE: Duration = Duration::from_millis(25);
/// Functions that are printed for each row. The JSON has all.
const SHOWN: usize = 12;

const BALANCER: &str = r#"[[balancer]]
name = "direct"
vip = "vip"
port = 8000
forward = "direct"
schedule = "rr"
server = [{ address = "192.168.0.21" }]
probe = { kind = "tcp", interval = "2s" }

[[group]]"#;

const NAT: kodo_tests_lab::Variant = &[
    ("profile = \"lab\"", "profile = \"prompt\""),
    ("gateway =", "forward = true\ngateway ="),
    ("port = 21\nprotocol = \"ftp\"", "port = 7000"),
    (
        "[[group]]",
        "[filter]\nallow = [{ from = \"192.168.0.50\" }]\n[[nat]]\nvip = \"outside\"\ntcp = [8080]\nto = \"10.1.0.21:8000\"\n[[group]]",
    ),
];

/// The names of the pairs.
pub const PAIRS: [&str; 3] = ["web", "proxy", "nat"];

/// Instructions by process and function.
type Profile = BTreeMap<String, BTreeMap<String, f64>>;

#[derive(Debug, Serialize)]
struct Row {
    what: &'static str,
    keepalived: Profile,
    kodo: Profile,
}

#[derive(Debug, Serialize)]
struct CostReport(Vec<Row>);

/// Measures some of [`PAIRS`]. `target` has the node's compiled programs.
pub fn run(pairs: &[String], target: &Path, mut tell: impl FnMut(&str)) -> Result<impl Report> {
    hosts::obstacle().map_or(Ok(()), Err)?;
    let (counter, mut all) = (Counter::new()?, Vec::new());
    for pair in pairs {
        tell("images");
        let is_proxy = pair != "web";
        let (peer, cluster, names): (fn(_, _) -> _, _, _) = match &**pair {
            "nat" => (
                image::gateway,
                DIRECTORS.with(NAT),
                &["an idle gateway", "a connection through NAT"][..],
            ),
            "web" => (
                image::like,
                PAIR.with([rows::KODO, &[("[[group]]", BALANCER)]].concat().leak()),
                &["idle, a second", "a connection to nginx", "a connection through IPVS"][..],
            ),
            _ => (
                image::directors,
                DIRECTORS.with(balancer::CLUSTER),
                &["idle directors with a proxy", "a connection through the proxy"][..],
            ),
        };
        let boot = profile::with_layout(Boot::read(&boot_json(cluster))?, "init");
        let story = Story::dark_from(cluster, boot, |options| {
            (options.memory_mb, options.probe.every, options.probe.balanced) =
                (384, BEAT, is_proxy);
            counter.attach(options);
        });
        tell("kodo");
        let (kodo, mut options) =
            (measure(&story.lab, &counter, is_proxy, target), story.lab.options().clone());
        story.measured();
        tell("keepalived");
        counter.attach(&mut options);
        let peer = peer(cluster, BEAT)?;
        let lab =
            Lab::with(profile::with_layout(peer, image::INIT), Options { token: None, ..options })?;
        let sides = kodo?.into_iter().zip(measure(&lab, &counter, is_proxy, target)?);
        all.extend(names.iter().zip(sides).map(|(what, (kodo, keepalived))| Row {
            what,
            keepalived,
            kodo,
        }));
    }
    Ok(CostReport(all))
}

/// The profile of an idle second, and that of one connection to each port without the idle cost.
fn measure(lab: &Lab, counter: &Counter, is_proxy: bool, target: &Path) -> Result<Vec<Profile>> {
    let client = Host::join(lab, "lan", "browser", &["192.168.0.50/24"]);
    let server = match is_proxy {
        true => Host::join(lab, "lan2", "server", &["10.1.0.21/24", "10.1.0.22/24"]),
        false => Host::join(lab, "lan", "server", &["192.168.0.21/24"]),
    };
    if is_proxy {
        server.ip("route add default via 10.1.0.1");
    } else {
        hide_vip(&server, VIP);
    }
    let _servers = [80, 7000, 8000].map(|port| web_server(&server, port, "server"));
    lab.power_on_all()?;
    answered_by(lab, |_| true);
    steady(lab);
    // For the last modules, and for the extra heartbeats of a boot.
    sleep(WINDOW);
    let (active, begun) = (answered_by(lab, |_| true), lab.now());
    let pid = lab.machine(&active)?.pid.ok_or("the machine is off")?;
    lab.hold_questions(true);
    let count = |port: Option<u16>, window| -> Result<(Counts, f64, f64)> {
        let (start, before, mut turns) = (Instant::now(), counter.read(pid)?, 0);
        while start.elapsed() < window {
            if let Some(port) = port
                && !Page::fetch(&client, (VIP, port).into(), "/", "Connection: close\r\n")?
                    .head
                    .contains(" 200 ")
            {
                return Err(format!("port {port} serves no page").into());
            }
            turns += 1;
            sleep((PACE * turns).saturating_sub(start.elapsed()));
        }
        let seconds = start.elapsed().as_secs_f64();
        Ok((profile::between(&before, &counter.read(pid)?), seconds, turns.into()))
    };
    count(None, WINDOW / 12)?;
    let (mut idle, seconds, _) = count(None, WINDOW)?;
    idle.values_mut().for_each(|it| *it /= seconds);
    let mut all = vec![idle];
    for port in if is_proxy { &[8080][..] } else { &[80, 8000] } {
        count(Some(*port), WINDOW / 12)?;
        let (mut counts, seconds, connections) = count(Some(*port), WINDOW)?;
        all[0].iter().for_each(|(at, idle)| *counts.entry(*at).or_default() -= idle * seconds);
        counts.values_mut().for_each(|it| *it /= connections);
        all.push(counts);
    }
    if lab.wire().tenures(VIP.into()).iter().any(|it| {
        it.until > begun && *it.node != *active && lab.nodes().any(|node| *node == *it.node)
    }) {
        return Err("the VIP moved during the measurement: the host is too busy".into());
    }
    let own = Ipv4Addr::new(192, 168, 0, if active == "node1" { 18 } else { 19 });
    let layout =
        client.enter(|| std::io::read_to_string(TcpStream::connect((own, profile::PORT))?))?;
    let layout = Layout::parse(&layout, target);
    let attribute = |counts: Counts| {
        let mut profile = Profile::new();
        for (address, count) in counts {
            let (process, function) = layout.name(address);
            *profile.entry(process.into()).or_default().entry(function.into()).or_default() +=
                count;
        }
        profile
    };
    Ok(all.into_iter().map(attribute).collect())
}

impl fmt::Display for CostReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:>10} {:>10}  instructions of the active node", "keepalived", "kodo")?;
        for row in &self.0 {
            let (mut total, mut parts) =
                ([0.0; 2], [(); 2].map(|()| BTreeMap::<String, [f64; 2]>::new()));
            for (side, profile) in [&row.keepalived, &row.kodo].into_iter().enumerate() {
                for (process, functions) in profile {
                    for (function, count) in functions {
                        total[side] += count;
                        parts[0].entry(process.clone()).or_default()[side] += count;
                        parts[1].entry(format!("  {process}: {function}")).or_default()[side] +=
                            count;
                    }
                }
            }
            writeln!(
                f,
                "\n{:10.0} {:10.0}  {}: ratio {:.2}",
                total[0],
                total[1],
                row.what,
                total[1] / total[0]
            )?;
            for mut lines in parts.map(Vec::from_iter) {
                lines.retain(|(_, [theirs, ours])| theirs.max(*ours) > total[1] / 500.0);
                lines.sort_by(|(_, a), (_, b)| (b[1] - b[0]).total_cmp(&(a[1] - a[0])));
                for (name, [theirs, ours]) in lines.iter().take(SHOWN) {
                    writeln!(f, "{theirs:10.0} {ours:10.0}    {name:.90}")?;
                }
            }
        }
        Ok(())
    }
}
