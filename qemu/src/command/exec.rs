//! Execution of commands.
//!
//! Owns the effect of each command on a lab, and its output. The prompt, the second terminal and
//! scripts all use it.

use std::fmt::Write as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use super::expr::Expr;
use super::{Cable, Command, Disk, Random, Switch, expression, help};
use crate::board::StatusBoard;
use crate::boot::Cidr;
use crate::error::{Error, Result};
use crate::host::census::CLOSELY_WATCHED_VIPS;
use crate::lab::{JournalMark, Lab, STATUS_INTERVAL};
use crate::network::fabric::{CableState, Direction, OneWaySplit};
use crate::network::flow::Faults;
use crate::time::seconds;

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Output, possibly empty.
    Output(String),
    /// Start to show new lines of this node's console, or stop with `None`.
    Watch(Option<String>),
    Quit,
}

/// A lab that takes commands, from several terminals at once if need be.
pub(crate) struct Session {
    /// Created on first use, because it polls the nodes all the time.
    board: OnceLock<StatusBoard>,
    lab: Lab,
    /// Measurements in expressions count from this mark.
    since: Mutex<JournalMark>,
    /// The prompt shows new lines of this node's console.
    watched: Mutex<Option<String>>,
    over: AtomicBool,
    /// How often waiting commands were cancelled.
    cancels: AtomicU32,
    /// How many hosts outside the cluster were added to the LAN so far.
    foreign_hosts: AtomicU8,
}

impl Session {
    pub(crate) fn new(lab: Lab) -> Self {
        Self {
            since: Mutex::new(lab.mark()),
            lab,
            board: OnceLock::new(),
            watched: Mutex::default(),
            over: AtomicBool::new(false),
            cancels: AtomicU32::new(0),
            foreign_hosts: AtomicU8::new(0),
        }
    }

    pub(crate) fn lab(&self) -> &Lab {
        &self.lab
    }

    /// The overview, with the nodes' present status.
    pub(crate) fn board(&self) -> &StatusBoard {
        self.board.get_or_init(|| StatusBoard::start(&self.lab))
    }

    pub(crate) fn watch(&self, node: Option<String>) {
        *self.watched.lock() = node;
    }

    pub(crate) fn watched(&self) -> Option<String> {
        self.watched.lock().clone()
    }

    /// Ends the session and cancels every waiting command.
    pub(crate) fn end(&self) {
        self.over.store(true, Ordering::Relaxed);
        self.lab.journal().wake_waiters();
    }

    /// Cancels every waiting command. The lab goes on.
    pub(crate) fn cancel(&self) {
        self.cancels.fetch_add(1, Ordering::Relaxed);
        self.lab.journal().wake_waiters();
    }

    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    pub(crate) fn run(&self, line: &str) -> Result<Outcome> {
        match Command::parse(line)? {
            Some(command) => self.execute(&command),
            None => Ok(Outcome::Output(String::new())),
        }
    }

    /// Executes a command. Fails if it is impossible, or if an expectation does not hold.
    pub(crate) fn execute(&self, command: &Command) -> Result<Outcome> {
        let lab = &self.lab;
        let mut output = String::new();
        match command {
            Command::Help { command } => output = help::text(command.as_deref()),
            Command::Status => output = self.board().snapshot(lab).to_string(),
            Command::Nodes => {
                let apis = lab.boot().nodes.keys().filter_map(|node| lab.admin(node).ok());
                output =
                    apis.map(|api| api.address().to_string()).collect::<Vec<_>>().join(",") + "\n";
            }
            Command::Cables => {
                output = lab.wire().cables().iter().map(cable_text).collect();
                for part in OneWaySplit::describe_all(&lab.wire().splits()) {
                    let _ = writeln!(output, "parted: {part}");
                }
            }
            Command::Power { switch: Switch::On, node } if node == "all" => lab.power_on_all()?,
            Command::Power { switch: Switch::On, node } => lab.power_on(node)?,
            Command::Power { switch: Switch::Off, node } => self.on_each(node, Lab::power_off)?,
            Command::Power { switch: Switch::Button, node } => {
                self.on_each(node, Lab::press_power_button)?;
            }
            Command::Power { switch: Switch::Reset, node } | Command::Reset { node } => {
                self.on_each(node, Lab::reset)?;
            }
            Command::Nmi { node } => {
                self.on_each(node, |lab, node| lab.send_to_qemu(node, "nmi", "inject-nmi"))?;
            }
            Command::Pause { node } => self.on_each(node, Lab::pause)?,
            Command::Resume { node } => self.on_each(node, Lab::resume)?,
            Command::Stall { node } => self.on_each(node, Lab::stall)?,
            Command::Unstall { node } => self.on_each(node, Lab::unstall)?,
            Command::Faildisk { node } => self.on_each(node, Lab::disk_fails)?,
            Command::Hangdisk { node } => self.on_each(node, Lab::disk_hangs)?,
            Command::Unhangdisk { node } => self.on_each(node, Lab::disk_recovers)?,
            Command::Heat { node, degrees } => lab.heat(node, *degrees)?,
            Command::Disk(Disk::New { serial, mb }) => lab.new_disk(serial, *mb)?,
            Command::Disk(Disk::Fill { serial }) => lab.fill_disk(serial)?,
            Command::Disk(Disk::Plug { serial, node }) => lab.plug_disk(node, serial)?,
            Command::Disk(Disk::Pull { serial, node }) => lab.pull_disk(node, serial)?,
            Command::Cut { cable, time: None } => lab.cut(cable)?,
            Command::Cut { cable, time: Some(delay) } => lab.cut_late(cable, *delay)?,
            Command::Heal(hosts) => match hosts.partition() {
                Some(partition) => lab.join(&partition)?,
                None if hosts.a == "all" => lab.heal_all(),
                None => lab.heal(&hosts.a)?,
            },
            Command::Part { hosts, on } => match (hosts.partition(), on) {
                (Some(partition), Some(switch)) => lab.part(&partition.on(switch))?,
                (Some(partition), None) => lab.part(&partition)?,
                (None, _) => unreachable!("the parser requires two hosts"),
            },
            Command::Oneway { cable, end } => {
                lab.fault(cable, &Direction::From(end.clone()), |faults| faults.drop = true)?;
            }
            Command::Drop(cable) => self.fault(cable, |faults| faults.drop = true)?,
            Command::Loss(Random { cable, chance }) => {
                self.fault(cable, |faults| faults.loss = *chance)?;
            }
            Command::Dup(Random { cable, chance }) => {
                self.fault(cable, |faults| faults.duplicate = *chance)?;
            }
            Command::Corrupt(Random { cable, chance }) => {
                self.fault(cable, |faults| faults.corrupt = *chance)?;
            }
            Command::Delay { cable, time, jitter } => self.fault(cable, |faults| {
                faults.delay = *time;
                faults.jitter = jitter.unwrap_or_default();
            })?,
            Command::Reorder { fault, hold } => self.fault(&fault.cable, |faults| {
                faults.reorder = fault.chance;
                faults.hold = hold.unwrap_or(faults.hold);
            })?,
            Command::Filter { cable, types } => self.fault(cable, |faults| {
                faults.filter = types.iter().flatten().copied().collect();
            })?,
            Command::Noise { cable, rate } => self.fault(cable, |faults| faults.noise = *rate)?,
            Command::Move { group, node, once } => {
                let mut body = json!({"group": group, "node": node});
                if once.is_some() {
                    body["once"] = true.into();
                }
                let note = format!("move {group} {node} {}", once.as_deref().unwrap_or(""));
                output = self.post(self.any_node()?, note.trim_end(), "move", &body)?;
            }
            Command::Maintenance { state } => {
                let body = json!({"on": state == "on"});
                output = self.post(
                    self.any_node()?,
                    &format!("maintenance {state}"),
                    "maintenance",
                    &body,
                )?;
            }
            Command::Manage { group } | Command::Unmanage { group } => {
                let on = matches!(command, Command::Manage { .. });
                let note = format!("{} {group}", if on { "manage" } else { "unmanage" });
                output = self.post(
                    self.any_node()?,
                    &note,
                    "manage",
                    &json!({"group": group, "on": on}),
                )?;
            }
            Command::Standby { node } | Command::Online { node } => {
                let on = matches!(command, Command::Standby { .. });
                let note = format!("{} {node}", if on { "standby" } else { "online" });
                output = self.post(
                    self.any_node()?,
                    &note,
                    "standby",
                    &json!({"node": node, "on": on}),
                )?;
            }
            Command::Takeover { node } => {
                output = self.post(node, "takeover", "takeover-anyway", &json!({}))?;
            }
            Command::Drill { node, kind } => {
                output =
                    self.post(node, &format!("drill {kind}"), "drill", &json!({"kind": kind}))?;
            }
            Command::Halt { node, kind } => {
                output =
                    self.post(node, &format!("halt {kind}"), "halt", &json!({"kind": kind}))?;
            }
            Command::Console { node, lines: count } => {
                lab.machine(node)?;
                let lines = lab.console(node, JournalMark::default());
                for (at, line) in &lines[lines.len().saturating_sub(*count)..] {
                    let _ = writeln!(output, "{:>10}  {line}", seconds(*at));
                }
            }
            Command::Type { node, text } => {
                lab.type_in(node, (text.join(" ") + "\r").as_bytes())?;
            }
            Command::Timeline { lines: count } => {
                let count = count.unwrap_or(usize::MAX);
                output = lab.timeline().last(count).to_string();
            }
            Command::Judge => output = self.outage_report(),
            Command::Mark => *self.since.lock() = lab.mark(),
            Command::Wait { expr, within } => output = self.wait(&expression(expr)?, *within)?,
            Command::Expect { expr } => {
                let expr = expression(expr)?;
                if let Err(why) = expr.holds(lab, self.since())? {
                    return Err(Error::Command(format!("expected {expr}, but {why}")));
                }
            }
            Command::Idle { time } => {
                // The timeout is the purpose of this command, not an error.
                let cancellation = self.cancellation();
                let _ = lab.wait_for("the time to pass", *time, |_| cancellation().err());
            }
            Command::Stranger { name, address } => {
                let number = self.foreign_hosts.fetch_add(1, Ordering::Relaxed);
                let address =
                    Cidr { addr: *address, prefix: if address.is_ipv4() { 24 } else { 64 } };
                lab.add_host(name, Lab::foreign_host_mac(number), &[address])?;
            }
            Command::Ftp { mode } => output = lab.ftp(*mode)?,
            Command::Note { text } => lab.note(text.join(" ")),
            Command::Save => {
                lab.save()?;
                output = format!("saved to {}\n", lab.dir().display());
            }
            Command::Watch { node } if node == "off" => return Ok(Outcome::Watch(None)),
            Command::Watch { node } => {
                lab.machine(node)?;
                return Ok(Outcome::Watch(Some(node.clone())));
            }
            Command::Quit => return Ok(Outcome::Quit),
        }
        Ok(Outcome::Output(output))
    }

    fn since(&self) -> JournalMark {
        *self.since.lock()
    }

    /// Acts on one machine, or on `all`.
    fn on_each(&self, node: &str, act: impl Fn(&Lab, &str) -> Result<()>) -> Result<()> {
        if node == "all" {
            self.lab.nodes().try_for_each(|node| act(&self.lab, node))
        } else {
            act(&self.lab, node)
        }
    }

    fn fault(&self, cable: &Cable, change: impl Fn(&mut Faults)) -> Result<()> {
        self.lab.fault(&cable.name, &cable.direction(), change)
    }

    /// Sends an operator's command to a route of a node's API. `note` is its text in the timeline.
    fn post(&self, node: &str, note: &str, route: &str, body: &Json) -> Result<String> {
        let admin = self.lab.admin(node)?;
        self.lab.note(format!("{note} (asked {node})"));
        Ok(match admin.post(route, body)?["nodes"].as_u64() {
            Some(nodes) => format!("{node} agreed; nodes that know: {nodes}\n"),
            None => format!("{node} agreed\n"),
        })
    }

    /// Waits until `expr` holds, and returns the line that reports how long it took.
    fn wait(&self, expr: &Expr, within: Duration) -> Result<String> {
        let since = self.since();
        let begun = self.lab.now();
        let cancellation = self.cancellation();
        let mut why = String::new();
        let mut last_checked: Option<Instant> = None;
        let found = self.lab.wait_for(&expr.to_string(), within, |lab| {
            // A status request costs a node work, so it is limited. The wire and the client cost
            // nothing.
            if expr.needs_node_status()
                && last_checked.is_some_and(|at| at.elapsed() < STATUS_INTERVAL)
            {
                return None;
            }
            let holds = expr.holds(lab, since);
            last_checked = Some(Instant::now());
            match holds {
                Ok(Ok(())) => Some(Ok(())),
                Ok(Err(not)) => {
                    why = not;
                    cancellation().err().map(Err)
                }
                Err(error) => Some(Err(error)),
            }
        });
        found.map_err(|error| error.with_last_state(&format!(": {why}")))??;
        let ms = (self.lab.now() - begun).as_millis();
        Ok(format!("{expr}: after {ms} ms\n"))
    }

    /// Returns a check that fails once the command that waits must give up.
    fn cancellation(&self) -> impl Fn() -> Result<()> {
        let before = self.cancels.load(Ordering::Relaxed);
        move || {
            let why = match self.cancels.load(Ordering::Relaxed) {
                _ if self.is_over() => "the lab ends",
                now if now != before => "given up",
                _ => return Ok(()),
            };
            Err(Error::Command(why.to_owned()))
        }
    }

    /// The first node that answers.
    fn any_node(&self) -> Result<&str> {
        let mut why = Error::Command("no machine is on".to_owned());
        for node in self.lab.nodes() {
            if self.lab.machine(node)?.pid.is_some() {
                match self.lab.admin(node)?.status() {
                    Ok(_) => return Ok(node),
                    Err(silent) => why = silent,
                }
            }
        }
        Err(why)
    }

    /// Lists the outages since the mark, the times with two owners of a VIP, and frames on wrong
    /// VLANs.
    fn outage_report(&self) -> String {
        let lab = &self.lab;
        let since = self.since();
        let now = self.lab.now();
        let mut text = String::new();
        for outage in lab.client().outages(since.at) {
            let [before, after] =
                [&outage.before, &outage.after].map(|node| node.as_deref().unwrap_or("nobody"));
            let ms = outage.duration(now).as_millis();
            let from = seconds(outage.from);
            let until = match outage.until {
                None => "it lasts on".to_owned(),
                Some(_) => format!("then {after}"),
            };
            let _ = writeln!(text, "outage of {ms} ms from {from}: {before} before, {until}");
        }
        let vips = &lab.boot().vips;
        let mut without_overlap = Vec::new();
        let mut with_overlap = Vec::new();
        for vip in vips {
            match lab.wire().overlaps(vip.addr, since.at) {
                overlaps if overlaps.is_empty() => without_overlap.push(vip.addr.to_string()),
                overlaps => with_overlap.push(overlaps),
            }
        }
        for overlap in with_overlap.iter().take(CLOSELY_WATCHED_VIPS).flatten() {
            let _ = writeln!(text, "{overlap}");
        }
        if with_overlap.len() > CLOSELY_WATCHED_VIPS {
            let _ = writeln!(
                text,
                "{} more addresses had two owners at once",
                with_overlap.len() - CLOSELY_WATCHED_VIPS
            );
        }
        if without_overlap.len() > CLOSELY_WATCHED_VIPS {
            without_overlap =
                vec![format!("{} of {} addresses", without_overlap.len(), vips.len())];
        }
        for addresses in without_overlap {
            let _ = writeln!(text, "{addresses}: never two owners at once");
        }
        for stray in lab.wire().strays() {
            let _ = writeln!(text, "{stray}");
        }
        text
    }
}

fn cable_text(cable: &CableState) -> String {
    let state = match (cable.cut, cable.carrier.contains(&true)) {
        (true, _) => "cut",
        (false, true) => "carrier",
        (false, false) => "no carrier",
    };
    let mut text = format!("{:<16} {state}\n", cable.name);
    for flow in &cable.flows {
        let counters = flow.counters;
        let lost =
            counters.lost + counters.filtered + counters.parted + counters.cut + counters.overrun;
        let _ = writeln!(
            text,
            "  from {:<10} sent {:>7}  delivered {:>7}  lost {lost:>6} (filtered {}, parted {}, cut {}, overrun {})  twice {}  corrupt {}  late {}  {}",
            flow.from,
            counters.sent,
            counters.delivered,
            counters.filtered,
            counters.parted,
            counters.cut,
            counters.overrun,
            counters.duplicated,
            counters.corrupted,
            counters.reordered,
            flow.faults
        );
    }
    text
}
