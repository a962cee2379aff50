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
use super::reset::ResetTime;
use super::{Machine, MachineState, Message};
use crate::core::LabState;
use crate::error::{Context, Result, thread};
use crate::journal::Event;

/// Timeout for QEMU's answers while the machine is switched on.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A QEMU that closed its control channel ends within this time.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A running QEMU.
struct QemuProcess {
    child: Child,
    control: UnixStream,
    generation: u64,
    next_id: u64,
    /// The requests without an answer, by number.
    waiting: HashMap<u64, (&'static str, Sender<Result<Value>>)>,
    /// The link state that QEMU was last sent for each NIC.
    links: Vec<Option<bool>>,
}

struct MachineThread<'a> {
    core: &'a LabState,
    machine: &'a Machine,
    messages: &'a Receiver<Message>,
    running: Option<QemuProcess>,
    generations: u64,
    last_reset: Option<ResetTime>,
}

/// Serves one machine until [`Message::Quit`].
pub(crate) fn serve(core: &LabState, machine: &Machine, messages: &Receiver<Message>) {
    let mut actor =
        MachineThread { core, machine, messages, running: None, generations: 0, last_reset: None };
    while let Ok(message) = messages.recv() {
        match message {
            Message::On(done) => {
                let result = match actor.running {
                    Some(_) => Ok(()),
                    None => actor.power_on(),
                };
                if result.is_err() {
                    actor.power_off("could not be powered on");
                }
                let _ = done.send(result);
            }
            Message::Off(why, done) => {
                actor.power_off(why);
                let _ = done.send(Ok(()));
            }
            Message::Link { nic, up } => actor.set_link(nic, up),
            Message::Command { command, arguments, done } => {
                actor.command(command, &arguments, done);
            }
            Message::Output(generation, value) => actor.handle_qmp_message(generation, &value),
            Message::Gone(generation) => actor.handle_exit(generation),
            Message::Quit => break,
        }
    }
    actor.power_off("the lab ends");
}

impl MachineThread<'_> {
    /// Launches QEMU, sets the link states, and lets the guest run.
    fn power_on(&mut self) -> Result<()> {
        self.last_reset = None;
        let machine = self.machine;
        let core = self.core;
        let (child, control) = machine.launch(&core.options)?;
        let reader = control.try_clone();
        let reader = reader.context("cannot use a control socket")?;
        self.generations += 1;
        let generation = self.generations;
        let inbox = machine.inbox.clone();
        let pid = child.id();
        self.running = Some(QemuProcess {
            child,
            control,
            generation,
            next_id: 0,
            waiting: HashMap::new(),
            links: vec![None; machine.ends.nics.len()],
        });
        thread("qmp", move || {
            qmp::listen(reader, |value| {
                let _ = inbox.send(Message::Output(generation, value));
            });
            let _ = inbox.send(Message::Gone(generation));
        })?;
        self.call("qmp_capabilities", &Value::Null)?;
        let connected = || {
            let all = core.pump.with(|world| world.connected(&machine.ends.ports));
            all.then_some(())
        };
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let connected = core.journal.wait_until_some(deadline, connected);
        connected.ok_or_else(|| machine.error("QEMU did not connect to all of its cables"))?;
        self.reset_state(Some(pid), 1);
        core.set_machine_power(machine, true);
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

    /// Kills QEMU if it runs, and fails the requests that wait for it.
    fn power_off(&mut self, why: &str) {
        let Some(mut running) = self.running.take() else {
            return;
        };
        // First of all, the machine stops sending and its peers lose carrier.
        self.core.set_machine_power(self.machine, false);
        let _ = running.child.kill();
        let _ = running.child.wait();
        self.reset_state(None, 0);
        for (command, waiting) in running.waiting.into_values() {
            let why = format!("{why}, before it answered `{command}`");
            let _ = waiting.send(Err(self.machine.error(why)));
        }
        self.core
            .note(Event::PowerOff { node: self.machine.ends.node.clone(), why: why.to_owned() });
    }

    /// Sets a new state, neither paused nor stalled.
    fn reset_state(&self, pid: Option<u32>, more_boots: u32) {
        let mut state = self.machine.state.lock();
        *state = MachineState { pid, boots: state.boots + more_boots, ..MachineState::default() };
    }

    /// The running QEMU, if it is of this generation.
    fn running(&mut self, generation: u64) -> Option<&mut QemuProcess> {
        let running = self.running.as_mut();
        running.filter(|running| running.generation == generation)
    }

    /// QEMU closed its control channel, so it ended: by itself, or because another process killed
    /// it.
    fn handle_exit(&mut self, generation: u64) {
        let Some(running) = self.running(generation) else {
            return;
        };
        if !ended_within(&running.child, EXIT_TIMEOUT) {
            let _ = running.child.kill();
        }
        let why = match running.child.wait() {
            Ok(status) if status.success() => "it powered itself off".to_owned(),
            Ok(status) => format!("QEMU ended ({status}): {}", self.machine.last_output()),
            Err(error) => format!("QEMU ended: {error}"),
        };
        self.power_off(&why);
    }

    /// Sends a NIC's link state to QEMU if it has changed.
    fn set_link(&mut self, nic: usize, up: bool) {
        let running = self.running.as_mut();
        let last_sent = running.and_then(|running| running.links.get_mut(nic));
        if let Some(last_sent) = last_sent.filter(|last_sent| **last_sent != Some(up)) {
            *last_sent = Some(up);
            // Nobody waits for the answer. A stalled QEMU executes the command when it resumes.
            let (done, _) = channel();
            self.command("set_link", &json!({"name": nic_id(nic), "up": up}), done);
        }
    }

    /// Sends a command to QEMU without waiting. Its answer goes to `done`.
    fn command(&mut self, command: &'static str, arguments: &Value, done: Sender<Result<Value>>) {
        let Some(running) = &mut self.running else {
            let _ = done.send(Err(self.machine.error("is off")));
            return;
        };
        running.next_id += 1;
        // This fails only if QEMU has ended. Then `handle_exit` answers, with QEMU's last output.
        let _ = qmp::send(&running.control, running.next_id, command, arguments);
        running.waiting.insert(running.next_id, (command, done));
    }

    /// Sends a command to QEMU and waits for the answer. Only for use while the machine is switched
    /// on.
    fn call(&mut self, command: &'static str, arguments: &Value) -> Result<()> {
        let (done, answer) = channel();
        self.command(command, arguments, done);
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut postponed = Vec::new();
        let result = loop {
            if let Ok(result) = answer.try_recv() {
                break result.map(drop);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            match self.messages.recv_timeout(left) {
                Ok(Message::Output(generation, value)) => {
                    self.handle_qmp_message(generation, &value);
                }
                Ok(Message::Gone(generation)) => self.handle_exit(generation),
                Ok(message) => postponed.push(message),
                Err(_) => {
                    let why = format!("QEMU did not answer `{command}`");
                    break Err(self.machine.error(why));
                }
            }
        };
        postponed.into_iter().for_each(|one| self.machine.send(one));
        result
    }

    /// Handles an answer or an event from the QEMU of this generation.
    fn handle_qmp_message(&mut self, generation: u64, value: &Value) {
        let machine = self.machine;
        let Some(running) = self.running(generation) else {
            return;
        };
        match qmp::read(value) {
            Output::Answer(id, result) => {
                if let Some((command, done)) = running.waiting.remove(&id) {
                    let refused = |reason| format!("QEMU refused `{command}`: {reason}");
                    let _ = done.send(result.map_err(|reason| machine.error(refused(reason))));
                }
            }
            Output::Event { name, data, at } => self.handle_event(&name, &data, at),
            Output::Other => {}
        }
    }

    /// Updates the machine's state from a QMP event, and adds the event to the journal.
    fn handle_event(&mut self, name: &str, data: &Value, at: Duration) {
        let node = self.machine.ends.node.clone();
        let field = |key: &str| data[key].as_str().unwrap_or("unknown").to_owned();
        match name {
            "RESET" => {
                let now = ResetTime::new(at, self.running.as_ref().map(|qemu| qemu.child.id()));
                let before = self.last_reset.replace(now);
                let why = field("reason");
                if why == "guest-reset"
                    && before.is_some_and(|before| now.is_firmware_reset_after(before))
                {
                    return;
                }
                self.machine.state.lock().boots += 1;
                self.core.note(Event::Reset { node, why });
            }
            "WATCHDOG" => {
                let action = field("action");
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
