//! PID 1's side of the kernel's gate: until when each VIP passes.
//!
//! Owns the latest value for each VIP, by its position in the file. Moving a deadline is a store to
//! a memory page that the kernel's BPF programs read: no system call, no wait, no failure. Until
//! the net helper has sent that page, the values are only kept here.

use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};

use kodo_node::io::{Input, Passage};
use kodo_sys::gate::Slots;

use super::{Level, Pid1};
use crate::helpers::net::messages::ToNet;
use crate::setup::Plan;

/// The gate's state on this node.
#[derive(Debug)]
pub(super) struct Gate {
    vips: Vec<(IpAddr, Passage)>,
    slots: Option<Slots>,
}

impl Gate {
    pub(super) fn new(plan: &Plan) -> Gate {
        let closed = |vip: &IpAddr| (*vip, Passage::default());
        Gate { vips: plan.duties.vips.iter().map(closed).collect(), slots: None }
    }

    /// Changes to the VIPs of another cluster file. A VIP at the same position keeps its deadline,
    /// all others are closed. Returns whether there are any others.
    fn renew(&mut self, vips: &[IpAddr]) -> bool {
        let mut differs = false;
        for (slot, vip) in vips.iter().enumerate() {
            if self.vips.get(slot).is_some_and(|(known, _)| known == vip) {
                continue;
            }
            differs = true;
            match self.vips.get_mut(slot) {
                Some(known) => *known = (*vip, Passage::default()),
                None => self.vips.push((*vip, Passage::default())),
            }
            self.set(*vip, Passage::default());
        }
        differs
    }

    /// Sets the traffic that passes for a VIP.
    pub(super) fn set(&mut self, vip: IpAddr, passage: Passage) {
        // After a change of the cluster file, two positions may have the same address.
        for (slot, (address, known)) in self.vips.iter_mut().enumerate() {
            if *address == vip {
                *known = passage;
                if let Some(slots) = &self.slots {
                    tell(slots, slot, passage);
                }
            }
        }
    }

    /// Closes all VIPs, because this machine is about to stop.
    pub(super) fn close(&mut self) {
        for slot in 0..self.vips.len() {
            let (vip, _) = self.vips[slot];
            self.set(vip, Passage::default());
        }
    }

    fn open(&mut self, slots: Slots) {
        for (slot, (_, passage)) in self.vips.iter().enumerate() {
            tell(&slots, slot, *passage);
        }
        self.slots = Some(slots);
    }
}

/// Writes a value. Sharing has to begin before the gate closes.
fn tell(slots: &Slots, slot: usize, passage: Passage) {
    slots.share(slot, passage.neighbour, passage.shared);
    slots.set(slot, passage.until);
}

impl Pid1 {
    /// Changes the gate to the new cluster file, before the net helper binds any new address.
    pub(super) fn renew_gate(&mut self) {
        if self.gate.renew(&self.plan.duties.vips) && self.gate.slots.is_some() {
            // If the helper takes no requests it is stuck, and its overdue answers show that.
            let _ = self.net.send(&ToNet::Gate(self.plan.duties.vips.clone()));
        }
    }

    /// The net helper has loaded the gate.
    pub(super) fn gate_ready(&mut self, slots: Option<OwnedFd>) {
        let Some(slots) = slots else {
            return self.no_gate("its map was not attached");
        };
        match Slots::map(slots.as_fd()) {
            Ok(slots) => {
                self.gate.open(slots);
                self.give(Input::Gate(true));
            }
            Err(error) => self.no_gate(&format!("its map cannot be mapped into memory: {error}")),
        }
    }

    /// The gate cannot be loaded or used.
    pub(super) fn no_gate(&mut self, why: &str) {
        self.gate.slots = None;
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.net.send(&ToNet::Ungate);
        self.give(Input::Gate(false));
        self.note(
            Level::Alert,
            &format!("no kernel gate: {why}; if this node hangs, it answers for its VIPs until its watchdog fires"),
        );
    }
}
