//! The thread of one machine: executes commands, reads QEMU's messages, notices its end.
//!
//! Owns the QEMU process. Waits for QEMU only while it switches the machine on, because changes of
//! cables must not wait for a stalled machine.

use std::collections::HashMap;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use serde_json::{Value, json};

use super::argv::nic_id;
use super::qmp::{self, Output};
use super::reset::Moment;
use super::{Machine, MachineState, Message};
use crate::core::Core;
use crate::error::{Context, Result, thread};
use crate::journal::Event;

/// Timeout for QEMU's answers while the machine is switched on.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// A QEMU that closed its control channel ends within this time.
const ENDS_WITHIN: Duration = Duration::from_secs(2);

/// A running QEMU.
struct Running {
    child: Child,
    control: UnixStream,
    generation: u64,
    next_id: u64,
    /// The requests without an answer, by number.
    waiting: HashMap<u64, (&'static str, Sender<Result<Value>>)>,
    /// The link state that QEMU was last sent for each NIC.
    links: Vec<Option<bool>>,
}

struct Actor<'a> {
    core: &'a Core,
    machine: &'a Machine,
    messages: &'a Receiver<Message>,
    running: Option<Running>,
    generations: u64,
    last_reset: Option<Moment>,
}

/// Serves one machine until [`Message::Quit`].
pub(crate) fn serve(core: &Core, machine: &Machine, messages: &Receiver<Message>) {
    let mut actor =
        Actor { core, machine, messages, running: None, generations: 0, last_reset: None };
    while let Ok(message) = messages.recv() {
        match message {
            Message::On(done) => {
                let result = match actor.running {
                    Some(_) => Ok(()),
                    None => actor.on(),
                };
                if result.is_err() {
                    actor.off("could not be powered on");
                }
                let _ = done.send(result);
            }
            Message::Off(why, done) => {
                actor.off(why);
                let _ = done.send(Ok(()));
            }
            Message::Link { nic, up } => actor.link(nic, up),
            Message::Command { command, arguments, done } => {
                actor.command(command, &arguments, done);
            }
            Message::Output(generation, value) => actor.heard(generation, &value),
            Message::Gone(generation) => actor.gone(generation),
            Message::Quit => break,
        }
    }
    actor.off("the lab ends");
}

impl Actor<'_> {
    fn on(&mut self) -> Result<()> {
        self.last_reset = None;
        let machine = self.machine;
        let core = self.core;
        let (child, control) = machine.launch(&core.options)?;
        let hear = control.try_clone();
        let hear = hear.context("cannot use a control socket")?;
        self.generations += 1;
        let generation = self.generations;
        let inbox = machine.inbox.clone();
        let pid = child.id();
        self.running = Some(Running {
            child,
            control,
            generation,
            next_id: 0,
            waiting: HashMap::new(),
            links: vec![None; machine.ends.nics.len()],
        });
        thread("qmp", move || {
            qmp::listen(hear, |value| {
                let _ = inbox.send(Message::Output(generation, value));
            });
            let _ = inbox.send(Message::Gone(generation));
        })?;
        self.call("qmp_capabilities", &Value::Null)?;
        let connected = || {
            let all = core.pump.with(|world| world.connected(&machine.ends.ports));
            all.then_some(())
        };
        let deadline = Instant::now() + ANSWER_WITHIN;
        let connected = core.journal.until(deadline, connected);
        connected.ok_or_else(|| machine.fail("QEMU did not connect to all of its cables"))?;
        self.new_state(Some(pid), 1);
        core.power(machine, true);
        // The guest must never see carrier on a cable that has none.
        for (nic, plug) in machine.ends.nics.iter().map(|nic| nic.plug).enumerate() {
            let up = |plug| core.pump.with(|world| world.fabric.carrier(plug));
            let up = plug.is_some_and(up);
            self.call("set_link", &json!({"name": nic_id(nic), "up": up}))?;
            if let Some(running) = &mut self.running {
                running.links[nic] = Some(up);
            }
        }
        let node = machine.ends.node.clone();
        core.note(Event::PowerOn { node });
        self.call("cont", &Value::Null)
    }

    fn off(&mut self, why: &str) {
        let Some(mut running) = self.running.take() else {
            return;
        };
        // First of all, the machine stops sending and its peers lose carrier.
        self.core.power(self.machine, false);
        let _ = running.child.kill();
        let _ = running.child.wait();
        self.new_state(None, 0);
        for (command, waiting) in running.waiting.into_values() {
            let why = format!("{why}, before it answered `{command}`");
            let _ = waiting.send(Err(self.machine.fail(why)));
        }
        self.core
            .note(Event::PowerOff { node: self.machine.ends.node.clone(), why: why.to_owned() });
    }

    /// Sets a new state, neither paused nor stalled.
    fn new_state(&self, pid: Option<u32>, more_boots: u32) {
        let mut state = self.machine.state.lock();
        *state = MachineState { pid, boots: state.boots + more_boots, ..MachineState::default() };
    }

    /// The running QEMU, if it is of this generation.
    fn running(&mut self, generation: u64) -> Option<&mut Running> {
        let running = self.running.as_mut();
        running.filter(|running| running.generation == generation)
    }

    /// QEMU closed its control channel, so it ended: by itself, or because another process killed
    /// it.
    fn gone(&mut self, generation: u64) {
        let Some(running) = self.running(generation) else {
            return;
        };
        if !ended_within(&running.child, ENDS_WITHIN) {
            let _ = running.child.kill();
        }
        let why = match running.child.wait() {
            Ok(status) if status.success() => "it powered itself off".to_owned(),
            Ok(status) => format!("QEMU ended ({status}): {}", self.machine.last_words()),
            Err(error) => format!("QEMU ended: {error}"),
        };
        self.off(&why);
    }

    fn link(&mut self, nic: usize, up: bool) {
        let running = self.running.as_mut();
        let told = running.and_then(|running| running.links.get_mut(nic));
        if let Some(told) = told.filter(|told| **told != Some(up)) {
            *told = Some(up);
            // Nobody waits for the answer. A stalled QEMU executes the command when it resumes.
            let (done, _) = channel();
            self.command("set_link", &json!({"name": nic_id(nic), "up": up}), done);
        }
    }

    fn command(&mut self, command: &'static str, arguments: &Value, done: Sender<Result<Value>>) {
        let Some(running) = &mut self.running else {
            let _ = done.send(Err(self.machine.fail("is off")));
            return;
        };
        running.next_id += 1;
        // This fails only if QEMU has ended. Then `gone` answers, with QEMU's last words.
        let _ = qmp::send(&running.control, running.next_id, command, arguments);
        running.waiting.insert(running.next_id, (command, done));
    }

    /// Sends a command to QEMU and waits for the answer. Only for use while the machine is switched
    /// on.
    fn call(&mut self, command: &'static str, arguments: &Value) -> Result<()> {
        let (done, answer) = channel();
        self.command(command, arguments, done);
        let deadline = Instant::now() + ANSWER_WITHIN;
        let mut postponed = Vec::new();
        let result = loop {
            if let Ok(result) = answer.try_recv() {
                break result.map(drop);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            match self.messages.recv_timeout(left) {
                Ok(Message::Output(generation, value)) => self.heard(generation, &value),
                Ok(Message::Gone(generation)) => self.gone(generation),
                Ok(order) => postponed.push(order),
                Err(_) => {
                    let why = format!("QEMU did not answer `{command}`");
                    break Err(self.machine.fail(why));
                }
            }
        };
        postponed.into_iter().for_each(|one| self.machine.send(one));
        result
    }

    fn heard(&mut self, generation: u64, value: &Value) {
        let machine = self.machine;
        let Some(running) = self.running(generation) else {
            return;
        };
        match qmp::read(value) {
            Output::Answer(id, result) => {
                if let Some((command, done)) = running.waiting.remove(&id) {
                    let refused = |reason| format!("QEMU refused `{command}`: {reason}");
                    let _ = done.send(result.map_err(|reason| machine.fail(refused(reason))));
                }
            }
            Output::Event { name, data, at } => self.event(&name, &data, at),
            Output::Other => {}
        }
    }

    fn event(&mut self, name: &str, data: &Value, at: Duration) {
        let node = self.machine.ends.node.clone();
        let word = |key: &str| data[key].as_str().unwrap_or("unknown").to_owned();
        match name {
            "RESET" => {
                let now = Moment::new(at, self.running.as_ref().map(|qemu| qemu.child.id()));
                let before = self.last_reset.replace(now);
                let why = word("reason");
                if why == "guest-reset" && before.is_some_and(|before| now.completes(before)) {
                    return;
                }
                self.machine.state.lock().boots += 1;
                self.core.note(Event::Reset { node, why });
            }
            "WATCHDOG" => {
                let action = word("action");
                self.core.note(Event::Watchdog { node, action });
            }
            "STOP" | "RESUME" => {
                let running = name == "RESUME";
                let was = std::mem::replace(&mut self.machine.state.lock().paused, !running);
                // The first RESUME is the start of the machine.
                if was || !running {
                    self.core.note(Event::Running { node, running, how: "pause" });
                }
            }
            _ => {}
        }
    }
}

/// Whether a process ends by itself in time.
fn ended_within(child: &Child, within: Duration) -> bool {
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let Some(Ok(fd)) = pid.map(|pid| pidfd_open(pid, PidfdFlags::empty())) else {
        return false;
    };
    let within = Timespec::try_from(within).ok();
    poll(&mut [PollFd::new(&fd, PollFlags::IN)], within.as_ref()).is_ok_and(|ready| ready > 0)
}
