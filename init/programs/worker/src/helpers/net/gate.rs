//! The kernel's gate on the public ports.
//!
//! Owns the BPF programs and the ports to which they are attached. A port that disappears loses its
//! gate. If it comes back, it gets a new one before it has an address. If the kernel does not
//! support the gate, that is reported once, and the ports work without it.

use kodo_node::io::Port;
use kodo_processes::channel::Link;
use kodo_processes::net::{FromNet, PortSetup};
use kodo_sys::gate::{Addresses, AttachedGate, DeferredPort, DeferredPorts, Gate};
use kodo_sys::{Result, errno};

use super::ENODEV;

const EEXIST: i32 = 17;

/// The gate, and the ports to which it is attached.
#[derive(Debug, Default)]
pub(super) struct Gates {
    /// Whether loading was tried. After a failure PID 1 counts on no gate any more.
    tried: bool,
    gate: Option<Gate>,
    attached: Vec<(Port, AttachedGate)>,
    deferral: Option<DeferredPorts>,
}

impl Gates {
    /// Loads the programs and sends the map with their deadlines to PID 1. If they are loaded
    /// already, changes their VIPs.
    pub(super) fn load(&mut self, vips: Addresses, pid1: &mut Link) -> Result<()> {
        if std::mem::replace(&mut self.tried, true) {
            return self.set_addresses(vips, pid1);
        }
        match Gate::load(vips) {
            Ok(gate) => pid1.send_with(&FromNet::Gate, Some(self.gate.insert(gate).slots())),
            Err(error) => self.disable_on_error(Err(error), pid1),
        }
    }

    /// Changes the addresses, if there is a gate.
    pub(super) fn set_addresses(&mut self, vips: Addresses, pid1: &mut Link) -> Result<()> {
        let result = self.gate.as_mut().map_or(Ok(()), |gate| gate.renew(vips));
        self.disable_on_error(result, pid1)
    }

    /// Extends the gate, if there is one, to BGP and BFD. Affects only ports to which it is
    /// attached later.
    pub(super) fn guard_peerings(&mut self, pid1: &mut Link) -> Result<()> {
        let result = self.gate.as_mut().map_or(Ok(()), Gate::guard_peerings);
        self.disable_on_error(result, pid1)
    }

    /// Attaches the gate to a port, if there is a gate and the port is public.
    pub(super) fn attach_to_port(
        &mut self,
        setup: &PortSetup,
        index: u32,
        pid1: &mut Link,
    ) -> Result<()> {
        let Some(gate) = self.gate.as_ref().filter(|_| setup.public) else {
            return Ok(());
        };
        let result = match gate.attach(index) {
            Ok(attached) => {
                self.attached.retain(|(port, _)| *port != setup.port);
                self.attached.push((setup.port, attached));
                Ok(())
            }
            // It is attached already, or the port is gone, which is reported elsewhere.
            Err(error) if matches!(errno(&error), EEXIST | ENODEV) => Ok(()),
            Err(error) => Err(error),
        };
        self.disable_on_error(result, pid1)
    }

    /// Lets new clients of these ports wait, and no others. After an error, none waits.
    pub(super) fn defer(&mut self, ports: &[DeferredPort], nics: &[u32]) -> Result<()> {
        // The previous programs stay until the new ones are attached.
        let _previous = self.deferral.take();
        if let Some(gate) = self.gate.as_ref().filter(|_| !ports.is_empty()) {
            self.deferral = Some(gate.defer(ports, nics)?);
        }
        Ok(())
    }

    /// If `result` is an error, detaches the gate and reports the reason to PID 1.
    fn disable_on_error(&mut self, result: Result<()>, pid1: &mut Link) -> Result<()> {
        let Err(error) = result else {
            return Ok(());
        };
        self.detach_all();
        pid1.send(&FromNet::NoGate(error.to_string()))
    }

    /// Detaches the gate from all ports.
    pub(super) fn detach_all(&mut self) {
        self.gate = None;
        self.attached = Vec::new();
    }
}
