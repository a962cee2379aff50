//! The NICs of this machine: which of them the cluster file means, and which members its bonds have
//! lost.

use std::time::Duration;

use kodo_api::{DegradedBond, Reason};
use kodo_node::fact::LogClass;
use kodo_node::limits;
use kodo_processes::admin::FromNode;
use kodo_processes::dev::Nic;
use kodo_processes::net::{FailedSetupStep, ToNet};
use kodo_processes::plan::Plan;
use kodo_processes::{Process, plan};
use kodo_settings::network::{Mac, NicId};

use crate::pid1::Pid1;

/// Time after boot for a member to get its carrier, and to negotiate LACP.
const NEGOTIATION: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Nics {
    wanted: Vec<ConfiguredNic>,
    /// Number of Ethernet NICs seen so far.
    seen: usize,
    /// The NICs that no port uses, as far as there is room.
    unused: heapless::Vec<Nic, { limits::NICS }>,
}

/// A NIC of the cluster file.
#[derive(Debug)]
struct ConfiguredNic {
    id: NicId,
    /// Its position in [`Plan::wires`].
    wire: usize,
    index: Option<u32>,
    /// For a member of a bond: whether it is lost, once that is known.
    lost: Option<bool>,
}

impl Nics {
    pub(super) fn new(plan: &Plan) -> Nics {
        let wanted = plan.wires.iter().enumerate().flat_map(|(wire, plan)| {
            plan.nics.iter().map(move |id| ConfiguredNic {
                id: id.clone(),
                wire,
                index: None,
                lost: None,
            })
        });
        Nics { wanted: wanted.collect(), seen: 0, unused: heapless::Vec::new() }
    }

    /// The indices of the NICs in use.
    pub(super) fn indices(&self) -> impl Iterator<Item = u32> {
        self.wanted.iter().filter_map(|nic| nic.index)
    }

    /// The indices of the NICs in use that are not in a bond.
    pub(super) fn unbonded(&self, plan: &Plan) -> impl Iterator<Item = u32> {
        let alone = self.wanted.iter().filter(|nic| plan.wires[nic.wire].setup.bond.is_none());
        alone.filter_map(|nic| nic.index)
    }

    /// Names and hardware addresses of the NICs that the file does not have.
    pub(super) fn unused(&self) -> Vec<(String, String)> {
        self.unused.iter().map(|nic| (nic.name.clone(), Mac(nic.mac).to_string())).collect()
    }

    /// Forgets a link that is gone.
    pub(super) fn forget(&mut self, index: u32) {
        self.unused.retain(|nic| nic.index != index);
        for nic in &mut self.wanted {
            nic.index = nic.index.filter(|own| *own != index);
        }
    }
}

impl Pid1 {
    /// Handles a NIC that the dev helper has found. If a port uses it, the net helper sets it up.
    pub(crate) fn handle_nic(&mut self, nic: Nic) {
        let nics = &mut self.network.ports.nics;
        nics.seen += 1;
        let Some(wanted) =
            nics.wanted.iter_mut().find(|wanted| plan::is(&wanted.id, &nic, nics.seen))
        else {
            let name = &nic.name;
            let mac = Mac(nic.mac);
            let text = format!("NIC {name} with MAC address {mac} is not in the cluster file");
            let _ = nics.unused.push(nic);
            return self.log_event(&LogClass::INFO, &text);
        };
        wanted.index = Some(nic.index);
        let setup = self.plan.wires[wanted.wire].setup.clone();

        let sent = self.processes.send(Process::Net, &ToNet::Nic(nic.index, setup));
        let cause =
            sent.err().map(|error| format!("the net helper does not take requests: {error}"));
        self.set_net_fault(FailedSetupStep::Nic(nic.index), cause.as_deref());
    }

    /// Raises or clears a fault of the net helper. It is cleared before the helper tries again.
    pub(super) fn set_net_fault(&mut self, part: FailedSetupStep, cause: Option<&str>) {
        let subject = match part {
            FailedSetupStep::Nic(index) => {
                let mut wanted = self.network.ports.nics.wanted.iter();
                let Some(nic) = wanted.find(|nic| nic.index == Some(index)) else { return };
                format!("the NIC {}", nic.id)
            }
            FailedSetupStep::Port(name) => format!("the port {name}"),
            FailedSetupStep::Link(nic) => format!("the link of {nic}"),
            FailedSetupStep::Lease => "the address from DHCP".to_owned(),
            FailedSetupStep::Sysctls => "sysctls".to_owned(),
        };
        self.set_fault(Reason::Setup, &subject, cause);
    }

    /// Asks the net helper to spread a NIC's packets over the processors again. Its answer is
    /// forwarded to the admin process.
    pub(super) fn request_packet_steering(&self, nic: u32) {
        self.processes.try_send(Process::Net, &ToNet::Steer(nic));
    }

    pub(crate) fn request_steering_for_all_nics(&self) {
        self.network.ports.nics.indices().for_each(|nic| self.request_packet_steering(nic));
    }

    /// Raises a fault for each NIC that has not appeared.
    pub(crate) fn report_missing_nics(&mut self) {
        let missing = self.network.ports.nics.wanted.iter().filter(|nic| nic.index.is_none());
        let describe = |nic: &ConfiguredNic| {
            let port = self.plan.wires[nic.wire].name();
            (
                format!("the NIC {}", nic.id),
                format!("this machine has no such NIC for the port {port}"),
            )
        };
        for (subject, cause) in missing.map(describe).collect::<Vec<_>>() {
            self.set_fault(Reason::Setup, &subject, Some(&cause));
        }
    }

    /// Logs the members that bonds have lost or got back. An 802.3ad member with carrier is lost
    /// too if the bond does not use it: its partner is silent, or is another switch.
    pub(crate) fn watch_bonds(&mut self, now: Duration) {
        for at in 0..self.network.ports.nics.wanted.len() {
            let nic = &self.network.ports.nics.wanted[at];
            let wire = &self.plan.wires[nic.wire];
            let Some(bond) = &wire.setup.bond else { continue };
            let link = nic.index.and_then(|index| self.network.ports.last_link_state(index));
            let fault = match link.filter(|link| link.carrier == Some(true)) {
                Some(link) => {
                    (bond.lacp && link.backup).then_some("is not in the LACP aggregation")
                }
                None => Some("lost its link"),
            };
            let begins =
                nic.lost.is_none() && (fault.is_none() || now < self.machine.start() + NEGOTIATION);
            let text = format!(
                "bond of {}: member {} {}",
                wire.name(),
                nic.id,
                fault.unwrap_or("is back")
            );
            let lost = &mut self.network.ports.nics.wanted[at].lost;
            if begins {
                *lost = fault.is_none().then_some(false);
            } else if lost.replace(fault.is_some()) != Some(fault.is_some()) {
                self.log_event(
                    &fault.map_or(Reason::Bond.cleared(), |_| Reason::Bond.raised()),
                    &text,
                );
                self.publish_bonds();
            }
        }
    }

    /// Sends the bonds that have lost members to the admin process.
    pub(crate) fn publish_bonds(&self) {
        if self.plan.wires.iter().all(|wire| wire.setup.bond.is_none()) {
            return;
        }
        let bonds = self.plan.wires.iter().enumerate().filter_map(|(at, wire)| {
            let members = self.network.ports.nics.wanted.iter().filter(|nic| nic.wire == at);
            let lost = members.filter(|nic| nic.lost == Some(true)).map(|nic| nic.id.to_string());
            let lost: Vec<_> = lost.collect();
            let port = wire.name().to_owned();
            let members = wire.nics.len();
            (!lost.is_empty()).then_some(DegradedBond { port, members, lost })
        });
        self.processes.try_send(Process::Admin, &FromNode::Bonds(bonds.collect()));
    }
}
