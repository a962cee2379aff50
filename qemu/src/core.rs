//! State that the lab shares with its machines' threads.
//!
//! Owns the propagation of link state: a change of cables or power changes the carriers that guests
//! see.

use std::sync::Arc;

use crate::journal::{Event, Journal};
use crate::machine::{Machine, Message};
use crate::network::fabric::{Fabric, StationPlug};
use crate::options::Options;
use crate::pump::WireThread;
use crate::time::Clock;

pub(crate) struct LabState {
    pub(crate) clock: Clock,
    pub(crate) journal: Arc<Journal>,
    pub(crate) pump: WireThread,
    pub(crate) options: Options,
    /// Sorted by name.
    pub(crate) machines: Vec<Machine>,
}

impl LabState {
    pub(crate) fn note(&self, event: Event) {
        self.journal.add(self.clock.now(), event);
    }

    /// Changes the cables, and tells the machines whose carriers changed.
    pub(crate) fn change_fabric<T>(&self, change: impl FnOnce(&mut Fabric) -> T) -> T {
        let (result, changes) = self.pump.with(|world| {
            let result = change(&mut world.fabric);
            (result, world.fabric.carrier_changes())
        });
        for change in changes.into_iter().filter(|change| change.powered) {
            let Some((machine, nic)) = change.plug.and_then(|plug| self.nic_behind(plug)) else {
                continue;
            };
            machine.send(Message::Link { nic, up: change.up });
            self.note(Event::Carrier { cable: change.cable, end: change.end, up: change.up });
        }
        result
    }

    /// Updates the cables after a machine was switched on or off.
    pub(crate) fn set_machine_power(&self, machine: &Machine, on: bool) {
        self.change_fabric(|fabric| {
            for plug in machine.ends.plugs() {
                fabric.set_powered(plug, on);
            }
        });
    }

    /// The machine and the index of its NIC at this plug.
    fn nic_behind(&self, plug: StationPlug) -> Option<(&Machine, usize)> {
        self.machines.iter().find_map(|machine| {
            let mut nics = machine.ends.nics.iter();
            Some((machine, nics.position(|nic| nic.plug == Some(plug))?))
        })
    }
}
