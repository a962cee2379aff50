//! The kernel's gate of one VIP, as `init/system/sys/src/gate/program.rs` describes it.
//!
//! All times are on the machine's own clock. Each request of the client is a new connection.

use core::time::Duration;

use kodo_node::io::{GateSetting, VipIndex};

use crate::cluster;
use crate::machine::Machine;
use crate::packet::{self, Mac, Packet};
use crate::story::VipName;
use crate::world::World;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Gate {
    passage: GateSetting,
    /// When PID 1 set it.
    set_at: Duration,
}

/// What the gate does with a new connection.
pub(crate) enum Verdict {
    Accept,
    Forward(Mac),
    Drop,
}

impl Gate {
    pub(crate) fn new(passage: GateSetting, set_at: Duration) -> Gate {
        Gate { passage, set_at }
    }

    pub(crate) fn is_open(&self, local: Duration) -> bool {
        local < self.passage.until
    }

    /// Whether ARP for the VIP goes out.
    pub(crate) fn announces(&self, local: Duration) -> bool {
        self.is_open(local) || local < self.passage.announced
    }

    /// Whether existing connections pass, even if it is closed.
    pub(crate) fn is_shared(&self, local: Duration) -> bool {
        self.passage.neighbour.is_some() && local < self.passage.shared
    }

    /// Whether it has closed by itself, because the lease was not renewed.
    pub(crate) fn has_lapsed(&self, local: Duration) -> bool {
        self.is_open(self.set_at) && !self.is_open(local)
    }

    /// Decides about a new connection from this MAC address.
    pub(crate) fn verdict(&self, local: Duration, source: Mac) -> Verdict {
        match self.passage.neighbour {
            _ if self.is_open(local) => Verdict::Accept,
            Some(GateSetting::NOBODY) | None => Verdict::Drop,
            Some(neighbour) => match (self.is_shared(local), source == neighbour) {
                (true, true) => Verdict::Accept,
                (true, false) | (false, true) => Verdict::Forward(neighbour),
                (false, false) => Verdict::Drop,
            },
        }
    }
}

impl World {
    /// Sets a gate. In a planned move, this ends or begins the tenure of a VIP that stays bound.
    pub(crate) fn set_gate(&mut self, id: usize, vip: VipIndex, passage: GateSetting) {
        let now = self.now();
        let group = usize::from(vip.0);
        let machine = &mut self.machines[id];
        let local = machine.clock.local(now);
        let gate = Gate::new(passage, local);
        let old = core::mem::replace(&mut machine.kernel.gates[group], gate);
        if machine.kernel.bound.get(group) != Some(&true) {
            return self.check_second_lan(vip);
        }
        if old.has_lapsed(local) {
            // A port that is still negotiating sends no pings.
            let lacks_path = self.has_only_slow_path(id) || !self.machines[id].ports[0].carrier;
            self.checks.check_lapsed_lease(now, id, old.is_shared(local), lacks_path);
            let is_last = self.facts.starters.get(&group) == Some(&id);
            self.facts.interrupted.extend((is_last && !gate.is_open(local)).then_some((group, id)));
        }
        if gate.is_open(local) {
            self.set_tenure(id, group, true);
        } else if passage.until.is_zero() && gate.is_shared(local) {
            self.set_tenure(id, group, false);
        }
    }

    /// A machine that announces a VIP without serving it must be the only one that votes for it.
    pub(crate) fn check_announcement(&mut self, id: usize, frame: &[u8]) {
        let Packet::Arp(arp) = packet::parse(frame) else { return };
        let Some(group) = cluster::group_of(arp.sender) else { return };
        let now = self.now();
        let own = &self.machines[id];
        if own.kernel.is_gate_open(group, own.clock.local(now)) || self.checks.has_declared_dead() {
            return;
        }
        let announces =
            |machine: &&Machine| machine.kernel.gates[group].announces(machine.clock.local(now));
        if self.machines.iter().filter(announces).count() > 1 {
            self.checks.record_violation("1", now, "a VIP that moves is announced by two machines");
        }
    }

    /// Records whether a machine holds a group's VIP.
    pub(crate) fn set_tenure(&mut self, id: usize, group: usize, holds: bool) {
        let now = self.now();
        if core::mem::replace(&mut self.machines[id].kernel.held[group], holds) == holds {
            return;
        }
        let change = if holds { "taken" } else { "given up" };
        self.story.log_machine(now, id, format_args!("{} {change}", VipName(group)));
        if holds {
            self.checks.handle_vip_bound(now, id, group, &self.machines);
            self.facts.begin_tenure(now, id, group);
        } else {
            self.checks.handle_vip_removed(id, group);
            self.facts.end_tenure(now, id, group);
        }
    }
}
