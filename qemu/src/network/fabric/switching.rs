//! The switches of the fabric, and the VLANs on the cables to them.
//!
//! Each network has a switch of its own, which sees only untagged frames. A cable that carries
//! several networks has a port at each of their switches. Tags are stripped and added at its end.

use std::sync::Arc;

use super::{Fabric, FarEnd};
use crate::network::switch::{FrameDestination, Switch};
use crate::network::{mac, vlan};
use crate::time::LabTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SwitchId(usize);

/// A switch and its cables.
#[derive(Debug)]
pub(super) struct SwitchNode {
    pub(super) name: Arc<str>,
    table: Switch,
    /// The cable, its end and the VLAN at each port.
    ports: Vec<(usize, usize, Option<u16>)>,
}

/// The port of a switch for one VLAN of a cable, or for its untagged frames.
#[derive(Clone, Copy, Debug)]
pub(super) struct SwitchPort {
    vlan: Option<u16>,
    switch: SwitchId,
    port: usize,
}

impl Fabric {
    pub(crate) fn add_switch(&mut self, name: &str) -> SwitchId {
        let table = Switch::default();
        let ports = Vec::new();
        self.switches.push(SwitchNode { name: name.into(), table, ports });
        SwitchId(self.switches.len() - 1)
    }

    pub(crate) fn switch_name(&self, switch: SwitchId) -> &str {
        &self.switches[switch.0].name
    }

    /// All switches with their names.
    pub(crate) fn switches(&self) -> impl Iterator<Item = (SwitchId, &str)> {
        self.switches.iter().enumerate().map(|(at, switch)| (SwitchId(at), &*switch.name))
    }

    /// Makes a switch drop all frames except IP and ARP.
    pub(crate) fn pass_only_ip(&mut self, switch: SwitchId) {
        self.switches[switch.0].table.ip_only = true;
    }

    /// One line for each cable and VLAN with frames that no switch takes.
    pub(crate) fn strays(&self) -> Vec<String> {
        let line = |(&(cable, vlan), count): (&(usize, Option<u16>), &u64)| {
            let cable = &self.cables[cable].name;
            match vlan {
                Some(vlan) => format!("{cable} does not carry VLAN {vlan}: {count} frames dropped"),
                None => format!("{cable} carries only VLANs: {count} untagged frames dropped"),
            }
        };
        self.strays.iter().map(line).collect()
    }

    /// Connects the end of a cable to switches.
    pub(super) fn connect(
        &mut self,
        at: usize,
        end: usize,
        to: &[(Option<u16>, SwitchId)],
    ) -> FarEnd {
        let port = |&(vlan, switch): &(Option<u16>, SwitchId)| {
            let ports = &mut self.switches[switch.0].ports;
            ports.push((at, end, vlan));
            SwitchPort { vlan, switch, port: ports.len() - 1 }
        };
        FarEnd::Switches(to.iter().map(port).collect())
    }

    /// Removes the stations behind a cable from the tables of its switches.
    pub(super) fn forget_stations(&mut self, at: usize) {
        for end in &self.cables[at].ends {
            let FarEnd::Switches(ports) = &end.far else { continue };
            for port in ports {
                self.switches[port.switch.0].table.forget(port.port);
            }
        }
    }

    /// Counts a frame if the cable does not carry its VLAN. This happens before the cable's faults,
    /// which may damage a tag. LACP is for the switch itself, and has no tag.
    pub(super) fn count_stray(&mut self, at: usize, from: usize, frame: &[u8]) {
        let FarEnd::Switches(ports) = &self.cables[at].ends[1 - from].far else { return };
        let vlan = vlan::of(frame);
        let is_for_switch = mac::destination(frame).is_some_and(mac::Mac::is_link_local);
        if !is_for_switch && !ports.iter().any(|port| port.vlan == vlan) {
            *self.strays.entry((at, vlan)).or_default() += 1;
        }
    }

    /// Forwards a frame that arrived at the end of a cable, if a switch there has its VLAN.
    pub(super) fn forward_at_switch(&mut self, now: LabTime, at: usize, end: usize, frame: &[u8]) {
        let FarEnd::Switches(ports) = &self.cables[at].ends[end].far else { return };
        let Some(&entry) = ports.iter().find(|port| port.vlan == vlan::of(frame)) else { return };
        let frame = vlan::stripped(frame);
        let SwitchNode { name, table, ports } = &mut self.switches[entry.switch.0];
        let targets = match table.forward(now, entry.port, &frame) {
            FrameDestination::Nowhere => return,
            FrameDestination::To(there) => vec![ports[there]],
            FrameDestination::Flood => [&ports[..entry.port], &ports[entry.port + 1..]].concat(),
        };
        let name = Arc::clone(name);
        let from = Arc::clone(&self.cables[at].ends[1 - end].name);
        for (cable, end, vlan) in targets {
            let to = &self.cables[cable].ends[1 - end].name;
            let frame = vlan::tagged(&frame, vlan);
            if self.splits.iter().any(|part| part.blocks(&name, &from, to)) {
                self.cables[cable].drop_for_split(now, end, &frame);
            } else {
                self.transmit(now, cable, end, frame);
            }
        }
    }
}
