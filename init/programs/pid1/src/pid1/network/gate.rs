//! PID 1's side of the kernel's gate: until when each VIP passes.
//!
//! Owns the latest value for each VIP, by its id. Moving a deadline is a store to
//! a memory page that the kernel's BPF programs read: no system call, no wait, no failure. Until
//! the net helper has sent that page, the values are only kept here.

use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};

use kodo_api::Reason;
use kodo_node::io::{Input, Passage, ServiceId, VipIndex};
use kodo_node::limits::VIPS;
use kodo_processes::Process;
use kodo_processes::net::ToNet;
use kodo_sys::gate::{Deferred, PEERINGS, Slots};
use kodo_sys::port_guard::{Port, Use};

use crate::pid1::Pid1;

/// The gate's state on this node.
#[derive(Debug)]
pub(crate) struct Gate {
    vips: [Passage; VIPS],
    slots: Option<Slots>,
}

impl Gate {
    pub(super) fn new() -> Gate {
        Gate { vips: [Passage::default(); VIPS], slots: None }
    }

    /// Sets the traffic that passes for a VIP.
    pub(crate) fn set(&mut self, vip: VipIndex, passage: Passage) {
        self.vips[usize::from(vip.0)] = passage;
        if let Some(slots) = &self.slots {
            write_passage(slots, vip.0.into(), passage);
        }
    }

    /// Lets BGP and BFD packets pass the gate until the given time.
    pub(crate) fn pass_peerings(&self, until: std::time::Duration) {
        const _: () = assert!(VIPS <= PEERINGS as usize, "the slot is no VIP's");
        self.slots.iter().for_each(|slot| slot.set(PEERINGS.into(), until));
    }

    /// Closes all VIPs, because this machine is about to stop.
    pub(crate) fn close(&mut self) {
        for vip in (0..).map(VipIndex).take(VIPS) {
            self.set(vip, Passage::default());
        }
    }

    fn open(&mut self, slots: Slots) {
        for (slot, passage) in self.vips.iter().enumerate() {
            write_passage(&slots, slot, *passage);
        }
        self.slots = Some(slots);
    }
}

/// Writes a VIP's passage to its slot. The deadline comes last, because sharing has to begin before
/// the gate closes.
fn write_passage(slots: &Slots, slot: usize, passage: Passage) {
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
            Use::Bind(Port::Tcp(port), None) => Some(*port),
            // Only a proxy has that address, beside those of its VIPs.
            Use::Bind(Port::Tcp(port), Some(address)) if *address == Ipv4Addr::UNSPECIFIED => {
                Some(*port)
            }
            _ => None,
        })
    }

    /// Lets the new clients of restarting services wait. Their health checks and hooks need not.
    pub(crate) fn defer(&self) {
        let ports = |id| {
            let own = self.plan.duties.service(id).map_or(0, |setup| setup.identity.user);
            let users = [own, kodo_processes::spawn::user(Process::Probe)];
            self.ports_of(id).map(move |port| Deferred { port, users })
        };
        let order = ToNet::Defer(self.node.deferred().flat_map(ports).collect());
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send(Process::Net, &order);
    }

    /// The net helper has loaded the gate.
    pub(super) fn gate_ready(&mut self, slots: Option<OwnedFd>) {
        let Some(slots) = slots else {
            return self.no_gate("its map was not attached");
        };
        match Slots::map(slots.as_fd()) {
            Ok(slots) => {
                self.network.gate.open(slots);
                self.give(Input::Gate(true));
            }
            Err(error) => self.no_gate(&format!("its map cannot be mapped into memory: {error}")),
        }
    }

    /// The gate cannot be loaded or used.
    pub(super) fn no_gate(&mut self, why: &str) {
        self.network.gate.slots = None;
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send(Process::Net, &ToNet::Ungate);
        self.give(Input::Gate(false));
        self.set_fault(Reason::NoGate, "", Some(why));
    }
}
