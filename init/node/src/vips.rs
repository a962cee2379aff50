//! Connects the state machine of a VIP to the netstack, the net helper and the engine.
//!
//! The netstack detects address conflicts and announces the address, the net helper binds and
//! removes it, and the engine gets the result.

use core::net::IpAddr;

use kodo_engine::ResourceId;
use kodo_engine::surface::{Level, Report};
use kodo_netstack::{Mac, VipIndex};
use kodo_resource::Outcome;
use kodo_resource::vip::{Cue, Step, Vip};

use crate::config::Target;
use crate::io::{Action, Port};
use crate::node::Node;

/// The engine's word for an outcome.
pub(crate) fn report(outcome: Outcome) -> Report {
    match outcome {
        Outcome::Started => Report::Started,
        Outcome::Stopped => Report::Stopped,
        Outcome::StartFailed => Report::StartFailed,
        Outcome::StopFailed => Report::StopFailed,
        Outcome::Obstructed => Report::Obstructed,
        Outcome::Cleared => Report::Cleared,
    }
}

impl Node {
    /// While this node has a lease, it defends its VIPs against machines outside the cluster.
    pub(crate) fn defend_vips(&mut self) {
        let leased = self.engine.holds_lease(self.now);
        for target in &self.config.resources {
            if let Target::Vip { index, .. } = target {
                self.netstack.defend(VipIndex(*index), leased);
            }
        }
    }

    /// Reports that the VIPs of a port, which could not be bound without it, can be bound now.
    pub(crate) fn port_came(&mut self, port: Port) {
        for resource in self.config.engine.resource_ids() {
            if let Target::Vip { index, port: at, .. } = self.target(resource)
                && at == port
                && self.netstack.stranger(VipIndex(index)).is_none()
            {
                self.engine.handle_report(self.now, resource, Report::Cleared);
            }
        }
    }

    /// No machine outside the cluster answers for the VIP, or none does any more.
    pub(crate) fn vip_free(&mut self, vip: VipIndex) {
        if self.vips[usize::from(vip.0)] == Vip::Up {
            let address = self.vip_target(vip.0).1;
            let text = format_args!("VIP {address} has one owner again: the other host has gone");
            self.log.write(self.now, Level::Info, text);
        }
        self.cue(vip.0, Cue::Free);
    }

    /// A machine outside the cluster answers for the VIP.
    pub(crate) fn vip_taken(&mut self, vip: VipIndex, mac: Mac) {
        let young = self.netstack.is_young(self.now, vip);
        let what = match self.vips[usize::from(vip.0)] {
            Vip::Up if !young => "has two owners on the LAN",
            _ => "is not bound here until that machine is gone",
        };
        let remedy = "; power that host off or give it another address";
        self.log_rival(vip, mac, what, remedy);
        self.cue(vip.0, if young { Cue::Contested } else { Cue::Taken });
    }

    pub(crate) fn log_rival(&mut self, vip: VipIndex, mac: Mac, what: &str, more: &str) {
        let address = self.vip_target(vip.0).1;
        let text = format_args!("VIP {address} {what}: {mac} answers for it{more}");
        self.log.write(self.now, Level::Alert, text);
    }

    /// Gives an event to the state machine of a VIP, and carries out the resulting step.
    pub(crate) fn cue(&mut self, index: u8, cue: Cue) {
        let Some(step) = self.vips[usize::from(index)].step(cue) else {
            return;
        };
        let (resource, address, port) = self.vip_target(index);
        let until = self.now + self.config.act_timeout;
        let outcome = match step {
            Step::Probe => return self.netstack.probe(self.now, VipIndex(index)),
            Step::Add => {
                self.requests.ask(Action::AddAddress(port, address), until);
                return;
            }
            Step::Remove => {
                self.netstack.withdraw(self.now, VipIndex(index));
                self.requests.ask(Action::DelAddress(port, address), until);
                return;
            }
            Step::Announce => {
                self.netstack.announce(self.now, VipIndex(index));
                Outcome::Started
            }
            Step::Yield => {
                self.netstack.withdraw(self.now, VipIndex(index));
                Outcome::Stopped
            }
            Step::Report(outcome) => outcome,
        };
        self.engine.handle_report(self.now, resource, report(outcome));
    }

    /// Handles the answer of the net helper about an address.
    pub(crate) fn vip_cue(&mut self, port: Port, address: IpAddr, cue: Cue) {
        let here = |target: &Target| match target {
            Target::Vip { index, port: p, address: a } if *p == port && *a == address => {
                Some(*index)
            }
            _ => None,
        };
        // If a new cluster file renamed the VIP, the address is in the table twice. One entry is
        // down.
        let mut all = self.config.resources.iter().filter_map(here);
        if let Some(index) = all.find(|index| self.vips[usize::from(*index)] != Vip::Down) {
            self.cue(index, cue);
        }
    }

    fn vip_target(&self, wanted: u8) -> (ResourceId, IpAddr, Port) {
        self.targets()
            .find_map(|(resource, target)| match target {
                Target::Vip { index, port, address } if index == wanted => {
                    Some((resource, address, port))
                }
                _ => None,
            })
            .expect("every VIP index comes from the resource table")
    }
}
