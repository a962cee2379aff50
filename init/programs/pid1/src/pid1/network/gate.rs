//! PID 1's side of the kernel's gate: until when each VIP passes.
//!
//! Owns the latest value for each VIP, by its id. Moving a deadline is a store to
//! a memory page that the kernel's BPF programs read: no system call, no wait, no failure. Until
//! the net helper has sent that page, the values are only kept here.

use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};

use kodo_api::Reason;
use kodo_node::io::{GateSetting, Input, ServiceId, VipIndex};
use kodo_node::limits::VIPS;
use kodo_processes::Process;
use kodo_processes::net::ToNet;
use kodo_sys::gate::{DeferredPort, PEERINGS, Slots};
use kodo_sys::port_guard::{Port, PortUse};

use crate::pid1::Pid1;

/// The gate's state on this node.
#[derive(Debug)]
pub(crate) struct Gate {
    vips: [GateSetting; VIPS],
    slots: Option<Slots>,
}

impl Gate {
    pub(super) fn new() -> Gate {
        Gate { vips: [GateSetting::default(); VIPS], slots: None }
    }

    /// Sets the traffic that passes for a VIP.
    pub(crate) fn set(&mut self, vip: VipIndex, passage: GateSetting) {
        self.vips[usize::from(vip.0)] = passage;
        if let Some(slots) = &self.slots {
            write_passage(slots, vip.0.into(), passage);
        }
    }

    /// Lets BGP and BFD packets pass the gate until the given time.
    pub(crate) fn pass_peerings(&self, until: std::time::Duration) {
        const _: () = assert!(VIPS <= PEERINGS as usize, "the slot must not belong to a VIP");
        self.slots.iter().for_each(|slot| slot.set(PEERINGS.into(), until));
    }

    /// Closes all VIPs, because this machine is about to stop.
    pub(crate) fn close(&mut self) {
        for vip in (0..).map(VipIndex).take(VIPS) {
            self.set(vip, GateSetting::default());
        }
    }

    /// Starts to use the kernel's slots, and writes the values so far into them.
    fn open(&mut self, slots: Slots) {
        for (slot, passage) in self.vips.iter().enumerate() {
            write_passage(&slots, slot, *passage);
        }
        self.slots = Some(slots);
    }
}

/// Writes a VIP's passage to its slot. The deadline comes last, because sharing has to begin before
/// the gate closes.
fn write_passage(slots: &Slots, slot: usize, passage: GateSetting) {
    slots.set_balanced(slot, passage.balanced);
    slots.set_announced(slot, passage.announced);
    slots.share(slot, passage.neighbour, passage.shared);
    slots.set(slot, passage.until);
}

impl Pid1 {
    /// Changes the gate to the new cluster file, before the net helper binds any new address.
    pub(crate) fn renew_gate(&mut self) {
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send(Process::Net, &ToNet::Gate(self.plan.duties.vips.clone()));
    }

    /// The TCP ports on which a service listens.
    pub(crate) fn ports_of(&self, id: ServiceId) -> impl Iterator<Item = u16> {
        let uses = self.plan.duties.service(id).into_iter().flat_map(|setup| &setup.ports.uses);
        uses.filter_map(|granted| match granted {
            PortUse::Bind(Port::Tcp(port), None) => Some(*port),
            // Only a proxy has that address, beside those of its VIPs.
            PortUse::Bind(Port::Tcp(port), Some(address)) if *address == Ipv4Addr::UNSPECIFIED => {
                Some(*port)
            }
            _ => None,
        })
    }

    /// Lets the new clients of restarting services wait. Their health checks and hooks need not.
    pub(crate) fn defer_new_clients(&self) {
        let ports = |id| {
            let own = self.plan.duties.service(id).map_or(0, |setup| setup.identity.user);
            let users = [own, kodo_processes::spawn::user(Process::Probe)];
            self.ports_of(id).map(move |port| DeferredPort { port, users })
        };
        let order = ToNet::Defer(self.node.deferred().flat_map(ports).collect());
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send(Process::Net, &order);
    }

    /// Maps the slots of the gate that the net helper has loaded.
    pub(super) fn attach_gate(&mut self, slots: Option<OwnedFd>) {
        let Some(slots) = slots else {
            return self.disable_gate("its map was not attached");
        };
        match Slots::map(slots.as_fd()) {
            Ok(slots) => {
                self.network.gate.open(slots);
                self.handle_input(Input::Gate(true));
            }
            Err(error) => {
                self.disable_gate(&format!("its map cannot be mapped into memory: {error}"));
            }
        }
    }

    /// Goes on without a gate, because it cannot be loaded or used, and raises a fault.
    pub(super) fn disable_gate(&mut self, why: &str) {
        self.network.gate.slots = None;
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send(Process::Net, &ToNet::Ungate);
        self.handle_input(Input::Gate(false));
        self.set_fault(Reason::NoGate, "", Some(why));
    }
}
