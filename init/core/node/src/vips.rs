//! Connects the state machine of a VIP to the netstack, the net helper and the engine.
//!
//! The netstack detects address conflicts and announces the addresses, the net helper binds and
//! removes them, and the engine gets the result. While a VIP is up, single addresses come and go
//! without the engine: by a new cluster file, or by a conflict.

use core::fmt::Write as _;
use core::net::IpAddr;

use kodo_engine::ResourceId;
use kodo_engine::surface::ResourceReport;
use kodo_netstack::{Mac, VipIndex};
use kodo_resource::Outcome;
use kodo_resource::vip::{Step, Vip, VipEvent};

use crate::config::ResourceTarget;
use crate::fact::{EventKind, LogClass};
use crate::io::{Action, Output, Port};
use crate::node::Node;

/// Converts an outcome to its report for the engine.
pub(crate) fn report_of(outcome: Outcome) -> ResourceReport {
    match outcome {
        Outcome::Started => ResourceReport::Started,
        Outcome::Stopped => ResourceReport::Stopped,
        Outcome::StartFailed => ResourceReport::StartFailed,
        Outcome::StopFailed => ResourceReport::StopFailed,
        Outcome::Obstructed => ResourceReport::Obstructed,
        Outcome::Cleared => ResourceReport::Cleared,
    }
}

impl Node {
    /// The port of a VIP.
    #[must_use]
    pub fn port_of(&self, vip: VipIndex) -> Option<Port> {
        Some(self.config.netstack.vips.get(vip)?.port)
    }

    /// Lets the netstack defend the VIPs against foreign hosts, but only while this node has a
    /// lease.
    pub(crate) fn defend_vips(&mut self) {
        let leased = self.engine.holds_lease(self.now);
        for (vip, _) in self.config.netstack.vips.iter() {
            self.netstack.defend(vip, leased);
        }
    }

    /// Reports that the VIPs of a port, which could not be bound without it, can be bound now.
    pub(crate) fn handle_port_ready(&mut self, port: Port) {
        for (vip, config) in self.config.netstack.vips.iter() {
            if config.port == port && !self.netstack.is_blocked(vip) {
                self.engine.handle_report(
                    self.now,
                    self.vip_resource(vip),
                    ResourceReport::Cleared,
                );
            }
        }
    }

    /// Handles the result that no foreign host answers for addresses of the VIP, or none does any
    /// more.
    pub(crate) fn handle_vip_free(&mut self, vip: VipIndex) {
        if self.vips[usize::from(vip.0)] == Vip::Up && self.netstack.foreign_host(vip).is_none() {
            let name = &self.config.engine.resources[self.vip_resource(vip).index()].name;
            let addresses = self.config.netstack.vips.addresses(vip);
            self.log.write_with(self.now, LogClass::INFO, |out| {
                match addresses {
                    [only] => write!(out, "VIP {only}"),
                    _ => write!(out, "VIP {name}"),
                }?;
                out.write_str(" has one owner again: the other host has gone")
            });
        }
        // The group may stop before the VIP is bound, and its ban has to end all the same.
        if self.vips[usize::from(vip.0)] == Vip::Probing {
            self.report(self.vip_resource(vip), report_of(Outcome::Cleared));
        }
        self.step_vip(vip, VipEvent::Free);
    }

    /// Handles a foreign host that answers for an address of the VIP.
    pub(crate) fn handle_vip_taken(&mut self, vip: VipIndex, address: IpAddr, mac: Mac) {
        let is_recently_bound = self.netstack.is_recently_bound(self.now, vip);
        let what = if self.netstack.announces(vip, address) && !is_recently_bound {
            "has two owners on the LAN"
        } else {
            "is not bound here until that machine is gone"
        };
        let remedy = "; power that host off or give it another address";
        self.log_address_conflict(address, mac, what, remedy);
        if self.netstack.is_blocked(vip) {
            self.step_vip(
                vip,
                if is_recently_bound { VipEvent::Contested } else { VipEvent::Taken },
            );
        }
    }

    pub(crate) fn log_address_conflict(
        &mut self,
        address: IpAddr,
        mac: Mac,
        what: &str,
        suffix: &str,
    ) {
        let text = format_args!("VIP {address} {what}: {mac} answers for it{suffix}");
        self.log.write(self.now, LogClass::alert(EventKind::AddressConflict, ""), text);
    }

    /// Gives an event to the state machine of a VIP, and carries out the resulting step.
    pub(crate) fn step_vip(&mut self, vip: VipIndex, event: VipEvent) {
        let Some(step) = self.vips[usize::from(vip.0)].step(event) else {
            return;
        };
        let until = self.now + self.config.bind_timeout;
        let outcome = match step {
            // No host on the LAN can have a routed address.
            Step::Probe if self.is_routed(vip) => return self.step_vip(vip, VipEvent::Free),
            Step::Probe => return self.netstack.probe(self.now, vip),
            Step::Add => {
                self.requests.send(Action::Bind(vip, self.netstack.hold(vip)), until);
                return;
            }
            Step::Remove => {
                self.netstack.withdraw(self.now, vip);
                self.requests.send(Action::Unbind(vip), until);
                return;
            }
            Step::Announce => {
                self.netstack.announce(self.now, vip);
                Outcome::Started
            }
            Step::Yield => {
                self.netstack.withdraw(self.now, vip);
                Outcome::Stopped
            }
            Step::Report(outcome) => outcome,
        };
        self.report(self.vip_resource(vip), report_of(outcome));
    }

    /// Asks the net helper to change the addresses of one VIP that is up and should have others.
    /// Returns false if there is no such VIP.
    pub(crate) fn rebind_next_vip(&mut self) -> bool {
        let is_due = |vip: &VipIndex| {
            let n = usize::from(vip.0);
            self.vips[n] == Vip::Up && !self.rebinding[n] && self.netstack.is_stale(*vip)
        };
        let Some(vip) = self.config.netstack.vips.iter().map(|(vip, _)| vip).find(is_due) else {
            return false;
        };
        self.rebinding[usize::from(vip.0)] = true;
        let action = Action::Rebind(vip, self.netstack.hold(vip));
        self.requests.send(action, self.now + self.config.bind_timeout);
        true
    }

    /// Handles the net helper's answer to [`Action::Rebind`].
    pub(crate) fn handle_rebound(&mut self, vip: VipIndex, done: bool) {
        self.rebinding[usize::from(vip.0)] = false;
        self.step_vip(vip, VipEvent::Changed(done));
    }

    /// Whether another node holds the group of a VIP, and runs all of it.
    pub(crate) fn is_served_elsewhere(&self, vip: VipIndex) -> bool {
        let holder =
            self.group_of(self.vip_resource(vip)).and_then(|group| self.engine.holder(group));
        holder.is_some_and(|(_, is_up)| is_up)
    }

    /// Returns the output that closes the client connections of removed VIPs, so that proxies close
    /// their server connections too. Unless a VIP is anycast, this waits until another node serves
    /// it: if the VIP returns to this node instead, its connections survive.
    pub(crate) fn poll_disconnect(&mut self) -> Option<Output> {
        if self.abandoned == 0 {
            return None;
        }
        let mut waiting = 0;
        let mut gone = 0;
        for (vip, _) in
            self.config.netstack.vips.iter().filter(|(vip, _)| self.abandoned & 1 << vip.0 != 0)
        {
            match self.vips[usize::from(vip.0)] {
                Vip::Down if self.is_anycast(vip) || self.is_served_elsewhere(vip) => {
                    gone |= 1 << vip.0;
                }
                Vip::Down => waiting |= 1 << vip.0,
                _ => {}
            }
        }
        self.abandoned = waiting;
        (gone != 0).then_some(Output::Disconnect(gone))
    }

    /// Whether an address that was removed from the cluster file may still be bound here. Until it
    /// is gone, no further file may give it to another group.
    pub(crate) fn has_removed_addresses_bound(&self) -> bool {
        self.config.netstack.vips.iter().any(|(vip, _)| {
            let n = usize::from(vip.0);
            let is_retired = self.config.netstack.vips.addresses(vip).is_empty();
            let is_bound = matches!(self.vips[n], Vip::Adding | Vip::Up);
            self.rebinding[n]
                || (is_retired && self.vips[n] != Vip::Down)
                || (is_bound && self.netstack.is_stale(vip))
        })
    }

    pub(crate) fn vip_resource(&self, vip: VipIndex) -> ResourceId {
        self.resource_of(ResourceTarget::Vip(vip)).expect("every VIP is in the resource table")
    }
}
