//! Execution of commands.
//!
//! Owns the effect of each command on a lab, and its output. The prompt, the second terminal and
//! scripts all use it.

use std::fmt::Write as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::expr::Expr;
use super::{Command, DiskAction, Fault, Switch, help};
use crate::board::Board;
use crate::boot::Cidr;
use crate::error::{Error, Result};
use crate::host::census::FEW;
use crate::lab::{ASK_AGAIN, Lab, Mark};
use crate::network::fabric::{CableState, Part};
use crate::network::flow::Faults;
use crate::time::seconds;

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Output, possibly empty.
    Said(String),
    /// Start to show new lines of this node's console, or stop with `None`.
    Watch(Option<String>),
    Quit,
}

/// A lab that takes commands, from several terminals at once if need be.
pub(crate) struct Session {
    /// Created on first use, because it polls the nodes all the time.
    board: OnceLock<Board>,
    lab: Lab,
    /// Measurements in expressions count from this mark.
    since: Mutex<Mark>,
    /// The prompt shows new lines of this node's console.
    watched: Mutex<Option<String>>,
    over: AtomicBool,
    /// How often waiting commands were cancelled.
    cancels: AtomicU32,
    /// How many hosts outside the cluster were added to the LAN so far.
    strangers: AtomicU8,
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
            strangers: AtomicU8::new(0),
        }
    }

    pub(crate) fn lab(&self) -> &Lab {
        &self.lab
    }

    /// The overview, with the nodes' present status.
    pub(crate) fn board(&self) -> &Board {
        self.board.get_or_init(|| Board::start(&self.lab))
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
        self.lab.journal().nudge();
    }

    /// Cancels every waiting command. The lab goes on.
    pub(crate) fn cancel(&self) {
        self.cancels.fetch_add(1, Ordering::Relaxed);
        self.lab.journal().nudge();
    }

    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    pub(crate) fn run(&self, line: &str) -> Result<Outcome> {
        match Command::parse(line)? {
            Some(command) => self.execute(&command),
            None => Ok(Outcome::Said(String::new())),
        }
    }

    /// Executes a command. Fails if it is impossible, or if an expectation does not hold.
    pub(crate) fn execute(&self, command: &Command) -> Result<Outcome> {
        let lab = &self.lab;
        let mut said = String::new();
        match command {
            Command::Help(about) => said = help::text(about.as_deref()),
            Command::Status => said = self.board().snapshot(lab).to_string(),
            Command::Nodes => {
                let apis = lab.boot().nodes.keys().filter_map(|node| lab.admin(node).ok());
                said =
                    apis.map(|api| api.address().to_string()).collect::<Vec<_>>().join(",") + "\n";
            }
            Command::Cables => {
                said = lab.wire().cables().iter().map(cable_text).collect();
                for part in Part::words(&lab.wire().parts()) {
                    let _ = writeln!(said, "parted: {part}");
                }
            }
            Command::Power(Switch::On, None) => lab.power_on_all()?,
            Command::Power(switch, None) => {
                lab.nodes().try_for_each(|node| self.switch(*switch, node))?;
            }
            Command::Power(switch, Some(node)) => self.switch(*switch, node)?,
            Command::Heat(node, celsius) => lab.heat(node, *celsius)?,
            Command::Disk(serial, action) => match action {
                DiskAction::New(megabytes) => lab.new_disk(serial, *megabytes)?,
                DiskAction::Fill => lab.fill_disk(serial)?,
                DiskAction::Plug(node) => lab.plug_disk(node, serial)?,
                DiskAction::Pull(node) => lab.pull_disk(node, serial)?,
            },
            Command::Cut(cable, None) => lab.cut(cable)?,
            Command::Cut(cable, Some(delay)) => lab.cut_late(cable, *delay)?,
            Command::Heal(Some(cable)) => lab.heal(cable)?,
            Command::Heal(None) => lab.heal_all(),
            Command::Part(parting) => lab.part(parting)?,
            Command::Join(parting) => lab.join(parting)?,
            Command::Fault(cable, fault, direction) => {
                lab.fault(cable, direction, |faults| apply(fault, faults))?;
            }
            Command::Ask { node, what, order, body } => {
                // The order concerns the whole cluster, so any node can take it.
                let node = node.as_deref().map_or_else(|| self.anybody(), Ok)?;
                let admin = lab.admin(node)?;
                lab.note(format!("{what} (asked {node})"));
                said = match admin.post(order, body)?["nodes"].as_u64() {
                    Some(nodes) => format!("{node} agreed; nodes that know: {nodes}\n"),
                    None => format!("{node} agreed\n"),
                };
            }
            Command::Console(node, count) => {
                lab.machine(node)?;
                let lines = lab.console(node, Mark::default());
                for (at, line) in &lines[lines.len().saturating_sub(*count)..] {
                    let _ = writeln!(said, "{:>10}  {line}", seconds(*at));
                }
            }
            Command::Type(node, text) => lab.type_in(node, format!("{text}\r").as_bytes())?,
            Command::Timeline(count) => {
                let count = count.unwrap_or(usize::MAX);
                said = lab.timeline().last(count).to_string();
            }
            Command::Judge => said = self.judgement(),
            Command::Mark => *self.since.lock() = lab.mark(),
            Command::Wait(expr, within) => said = self.wait(expr, *within)?,
            Command::Expect(expr) => {
                if let Err(why) = expr.holds(lab, self.since())? {
                    return Err(Error::Command(format!("expected {expr}, but {why}")));
                }
            }
            Command::Idle(time) => {
                // The timeout is the purpose of this command, not an error.
                let patience = self.patience();
                let _ = lab.wait_for("the time to pass", *time, |_| patience().err());
            }
            Command::Stranger(name, address) => {
                let number = self.strangers.fetch_add(1, Ordering::Relaxed);
                let address =
                    Cidr { addr: *address, prefix: if address.is_ipv4() { 24 } else { 64 } };
                lab.add_host(name, Lab::stranger_mac(number), &[address])?;
            }
            Command::Ftp(mode) => said = lab.ftp(*mode)?,
            Command::Note(text) => lab.note(text),
            Command::Save => {
                lab.save()?;
                said = format!("saved to {}\n", lab.dir().display());
            }
            Command::Watch(node) => {
                if let Some(node) = node {
                    lab.machine(node)?;
                }
                return Ok(Outcome::Watch(node.clone()));
            }
            Command::Quit => return Ok(Outcome::Quit),
        }
        Ok(Outcome::Said(said))
    }

    fn since(&self) -> Mark {
        *self.since.lock()
    }

    fn switch(&self, switch: Switch, node: &str) -> Result<()> {
        let lab = &self.lab;
        match switch {
            Switch::On => lab.power_on(node),
            Switch::Off => lab.power_off(node),
            Switch::Reset => lab.reset(node),
            Switch::Button => lab.press_power_button(node),
            Switch::Nmi => lab.send_to_qemu(node, "nmi", "inject-nmi"),
            Switch::Pause => lab.pause(node),
            Switch::Resume => lab.resume(node),
            Switch::Stall => lab.stall(node),
            Switch::Unstall => lab.unstall(node),
            Switch::FailDisk => lab.disk_fails(node),
            Switch::HangDisk => lab.disk_hangs(node),
            Switch::UnhangDisk => lab.disk_recovers(node),
        }
    }

    fn wait(&self, expr: &Expr, within: Duration) -> Result<String> {
        let since = self.since();
        let begun = self.lab.now();
        let patience = self.patience();
        let mut why = String::new();
        let mut looked: Option<Instant> = None;
        let found = self.lab.wait_for(&expr.to_string(), within, |lab| {
            // A status request costs a node work, so it is limited. The wire and the client cost
            // nothing.
            if expr.asks_nodes() && looked.is_some_and(|at| at.elapsed() < ASK_AGAIN) {
                return None;
            }
            let holds = expr.holds(lab, since);
            looked = Some(Instant::now());
            match holds {
                Ok(Ok(())) => Some(Ok(())),
                Ok(Err(not)) => {
                    why = not;
                    patience().err().map(Err)
                }
                Err(error) => Some(Err(error)),
            }
        });
        found.map_err(|error| error.seen(&format!(": {why}")))??;
        let ms = (self.lab.now() - begun).as_millis();
        Ok(format!("{expr}: after {ms} ms\n"))
    }

    /// Returns a check that fails once the command that waits must give up.
    fn patience(&self) -> impl Fn() -> Result<()> {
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
    fn anybody(&self) -> Result<&str> {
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

    fn judgement(&self) -> String {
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
        let mut sound = Vec::new();
        let mut broken = Vec::new();
        for vip in vips {
            match lab.wire().overlaps(vip.addr, since.at) {
                overlaps if overlaps.is_empty() => sound.push(vip.addr.to_string()),
                overlaps => broken.push(overlaps),
            }
        }
        for overlap in broken.iter().take(FEW).flatten() {
            let _ = writeln!(text, "{overlap}");
        }
        if broken.len() > FEW {
            let _ = writeln!(text, "{} more addresses had two owners at once", broken.len() - FEW);
        }
        if sound.len() > FEW {
            sound = vec![format!("{} of {} addresses", sound.len(), vips.len())];
        }
        for addresses in sound {
            let _ = writeln!(text, "{addresses}: never two owners at once");
        }
        for stray in lab.wire().strays() {
            let _ = writeln!(text, "{stray}");
        }
        text
    }
}

fn apply(fault: &Fault, faults: &mut Faults) {
    match fault {
        Fault::Drop => faults.drop = true,
        Fault::Delay(delay, jitter) => {
            faults.delay = *delay;
            faults.jitter = *jitter;
        }
        Fault::Loss(chance) => faults.loss = *chance,
        Fault::Duplicate(chance) => faults.duplicate = *chance,
        Fault::Reorder(chance, hold) => {
            faults.reorder = *chance;
            faults.hold = hold.unwrap_or(faults.hold);
        }
        Fault::Corrupt(chance) => faults.corrupt = *chance,
        Fault::Filter(kinds) => faults.filter = kinds.iter().copied().collect(),
        Fault::Noise(rate) => faults.noise = *rate,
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
        let c = flow.counters;
        let lost = c.lost + c.filtered + c.parted + c.cut + c.overrun;
        let _ = writeln!(
            text,
            "  from {:<10} sent {:>7}  delivered {:>7}  lost {lost:>6} (filtered {}, parted {}, cut {}, overrun {})  twice {}  corrupt {}  late {}  {}",
            flow.from,
            c.sent,
            c.delivered,
            c.filtered,
            c.parted,
            c.cut,
            c.overrun,
            c.duplicated,
            c.corrupted,
            c.reordered,
            flow.faults
        );
    }
    text
}
