//! Methods for machines: power, reset, pause and temperature.

use serde_json::{Value, json};

use super::Lab;
use crate::error::Result;
use crate::journal::Event;
use crate::machine::{MachineState, thermometer};

impl Lab {
    /// The state of a machine.
    pub fn machine(&self, node: &str) -> Result<MachineState> {
        Ok(*self.machine_of(node)?.state.lock())
    }

    /// Switches a machine on. Does nothing if it is on already.
    pub fn power_on(&self, node: &str) -> Result<()> {
        let machine = self.machine_of(node)?;
        self.note(format!("power on {node}"));
        machine.power_on()
    }

    /// Switches all machines on at once.
    pub fn power_on_all(&self) -> Result<()> {
        self.note("power on all");
        std::thread::scope(|scope| {
            let machines = self.core.machines.iter();
            let starts = machines.map(|machine| scope.spawn(|| machine.power_on()));
            let starts: Vec<_> = starts.collect();
            starts.into_iter().try_for_each(|start| match start.join() {
                Ok(result) => result,
                Err(panic) => std::panic::resume_unwind(panic),
            })
        })
    }

    /// Cuts a machine's power. Does nothing if it is off already.
    pub fn power_off(&self, node: &str) -> Result<()> {
        let machine = self.machine_of(node)?;
        self.note(format!("power off {node}"));
        machine.power_off("no current")
    }

    /// Presses a machine's ACPI power button, which asks it to shut down.
    pub fn press_power_button(&self, node: &str) -> Result<()> {
        self.send_to_qemu(node, "button", "system_powerdown")
    }

    /// Presses a machine's reset button.
    pub fn reset(&self, node: &str) -> Result<()> {
        self.send_to_qemu(node, "reset", "system_reset")
    }

    /// Stops a machine and its clocks, as a hypervisor does when it pauses a guest.
    pub fn pause(&self, node: &str) -> Result<()> {
        self.send_to_qemu(node, "pause", "stop")
    }

    /// Resumes a paused machine.
    pub fn resume(&self, node: &str) -> Result<()> {
        self.send_to_qemu(node, "resume", "cont")
    }

    /// Stops a machine's whole emulator. The guest's clocks go on.
    pub fn stall(&self, node: &str) -> Result<()> {
        self.set_stalled(node, "stall", true)
    }

    /// Resumes a stalled machine.
    pub fn unstall(&self, node: &str) -> Result<()> {
        self.set_stalled(node, "unstall", false)
    }

    /// Sets a machine's temperature in degrees Celsius. The machine reports that it is hot at 95.
    /// At 100 its system may switch it off.
    pub fn heat(&self, node: &str, celsius: u8) -> Result<()> {
        self.note(format!("{node} has {celsius} C"));
        self.monitor(node, &format!("o /b {:#x} {celsius}", thermometer::PORT))
    }

    /// Sends a command to a machine's QEMU.
    pub fn qmp(&self, node: &str, command: &'static str, arguments: Value) -> Result<Value> {
        self.machine_of(node)?.command(command, arguments)
    }

    /// Sends a command to a machine's QEMU, and notes it in the timeline as `action` and the node's
    /// name.
    pub(crate) fn send_to_qemu(
        &self,
        node: &str,
        action: &str,
        command: &'static str,
    ) -> Result<()> {
        let machine = self.machine_of(node)?;
        self.note(format!("{action} {node}"));
        machine.command(command, Value::Null).map(drop)
    }

    /// Types a line at the monitor of a machine's QEMU.
    pub fn monitor(&self, node: &str, line: &str) -> Result<()> {
        let arguments = json!({ "command-line": line });
        self.qmp(node, "human-monitor-command", arguments).map(drop)
    }

    fn set_stalled(&self, node: &str, action: &str, stall: bool) -> Result<()> {
        let machine = self.machine_of(node)?;
        self.note(format!("{action} {node}"));
        machine.set_stalled(stall)?;
        self.core.note(Event::Running {
            node: machine.ends.node.clone(),
            running: !stall,
            how: "stall",
        });
        Ok(())
    }
}
