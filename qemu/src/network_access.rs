//! Access to the cables, the recorded frames, and the judge's findings.

use std::net::IpAddr;

use crate::core::LabState;
use crate::network::fabric::{CableState, OneWaySplit};
use crate::network::judge::{OwnerOverlap, VipTenure, overlaps, tenures};
use crate::network::record::{OwnerChange, RecordedFrame};
use crate::network::sighting::VipClaim;
use crate::time::LabTime;

pub struct Wire<'a> {
    core: &'a LabState,
}

impl<'a> Wire<'a> {
    pub(crate) fn new(core: &'a LabState) -> Self {
        Self { core }
    }

    /// All cables with their faults and counters.
    pub fn cables(&self) -> Vec<CableState> {
        self.core.pump.with(|world| world.fabric.cables())
    }

    /// The cables on which a machine sent frames for a VLAN that they do not carry, one line for
    /// each cable and VLAN.
    pub fn strays(&self) -> Vec<String> {
        self.core.pump.with(|world| world.fabric.strays())
    }

    /// The splits in force.
    pub(crate) fn splits(&self) -> Vec<OneWaySplit> {
        self.core.pump.with(|world| world.fabric.splits().to_vec())
    }

    /// The traffic on a cable from a time on, oldest first; empty if there is no such cable. A few
    /// thousand frames per cable are kept, heartbeats for the longest time.
    pub fn frames(&self, cable: &str, from: LabTime) -> Vec<RecordedFrame> {
        let pump = &self.core.pump;
        let frames = pump.with(|world| world.fabric.recorded(cable, from));
        frames.unwrap_or_default()
    }

    /// The frames that claimed a VIP and passed a node's LAN cable, oldest first. Of packets that
    /// one node sends in a row, some are left out.
    pub fn vip_answers(&self, vip: IpAddr) -> Vec<VipClaim> {
        let pump = &self.core.pump;
        pump.with(|world| world.fabric.sightings(vip))
    }

    /// The nodes that answer for each VIP now.
    pub(crate) fn owners(&self) -> Vec<OwnerChange> {
        let now = self.core.clock.now();
        self.core.pump.with(|world| world.fabric.owners(now))
    }

    /// The owners of a VIP and their times, as frames show them.
    pub fn tenures(&self, vip: IpAddr) -> Vec<VipTenure> {
        tenures(&self.vip_answers(vip))
    }

    /// All times at or after `from` at which two nodes answered for a VIP.
    pub fn overlaps(&self, vip: IpAddr, from: LabTime) -> Vec<OwnerOverlap> {
        // Earlier frames are needed too, because they show the owner at that time.
        let mut found = overlaps(&self.vip_answers(vip));
        found.retain(|overlap| overlap.until >= from);
        found
    }
}
