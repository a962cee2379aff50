//! A machine's state partition: it may be slow, hang, or be torn by a loss of power. Also the
//! node's reports about it.

use core::time::Duration;

use kodo_engine::NodeId;
use kodo_node::io::Input;

use crate::facts::StoredSettings;
use crate::queue::MachineEvent;
use crate::rng::Rng;
use crate::world::World;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Two slots, and what is under way.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    slots: [Vec<u8>; 2],
    /// PID 1 waits for it to be found.
    wanted: bool,
    /// Its node reports that it holds all settings.
    kept: bool,
    /// The write under way.
    writing: Option<(u64, Vec<u8>)>,
}

impl Disk {
    /// Whether PID 1 waits for it.
    pub(crate) fn is_busy(&self) -> bool {
        self.wanted || self.writing.is_some()
    }

    /// Ends a write under way: it is complete, missing or torn, because it was not confirmed.
    pub(crate) fn interrupt_write(&mut self, rng: &mut Rng) {
        self.wanted = false;
        self.kept = false;
        let Some((serial, mut table)) = self.writing.take() else {
            return;
        };
        let slot = &mut self.slots[usize::from(serial % 2 == 1)];
        match rng.below(3) {
            0 => {}
            1 => *slot = table,
            _ => {
                let whole = rng.index(table.len());
                table.truncate(whole);
                table.extend(slot.get(whole..).unwrap_or_default());
                *slot = table;
            }
        }
    }
}

impl World {
    /// The disk's driver starts to look for it.
    pub(crate) fn start_disk(&mut self, id: usize) {
        if self.machines[id].config.engine.keeps_state {
            let machine = &mut self.machines[id];
            machine.disk.wanted = true;
            let wait = machine.rng.time(ms(50), ms(900));
            self.schedule_event(id, wait, MachineEvent::CompleteDiskRequest);
        }
    }

    /// Starts a write for PID 1. Mostly it takes milliseconds.
    pub(crate) fn persist(&mut self, id: usize, serial: u64, table: &[u8]) {
        let now = self.now();
        let machine = &mut self.machines[id];
        if machine.disk.writing.is_some() {
            self.checks.record_violation("disk", now, "two writes under way at once");
            return;
        }
        machine.disk.writing = Some((serial, table.to_vec()));
        let slow = machine.rng.chance(100);
        let longest = if slow { ms(4000) } else { ms(30) };
        let wait = machine.rng.time(ms(1), longest);
        self.schedule_event(id, wait, MachineEvent::CompleteDiskRequest);
    }

    /// Completes the disk's request, unless the disk hangs.
    pub(crate) fn complete_disk_request(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        if machine.faults.hung_disk {
            return;
        }
        let found = core::mem::take(&mut machine.disk.wanted);
        let written = machine.disk.writing.take();
        if found {
            self.schedule_event(id, ms(1), MachineEvent::DiskFound);
        }
        if let Some((serial, table)) = written {
            self.machines[id].disk.slots[usize::from(serial % 2 == 1)] = table;
            self.schedule_event(id, ms(1), MachineEvent::DiskWritten(serial));
        }
    }

    /// Passes both slots of the state partition to PID 1.
    pub(crate) fn report_disk_found(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        // A write to the device that was found before has no answer any more.
        machine.disk.interrupt_write(&mut machine.rng);
        let slots = machine.disk.slots.clone();
        self.step(id, Input::StateFound([&slots[0], &slots[1]]));
    }

    pub(crate) fn report_disk_written(&mut self, id: usize, serial: u64) {
        self.step(id, Input::StateWritten(serial, Ok(())));
    }

    /// Records when a node begins to report that its disk holds all orders. It must know them again
    /// after any loss of power.
    pub(crate) fn record_stored_settings(&mut self, id: usize) {
        let at = self.now();
        let machine = &mut self.machines[id];
        let Some(node) = machine.node.as_ref().filter(|_| self.plan.cluster.disks) else {
            return;
        };
        let engine = node.engine();
        let kept = engine.keeps(engine.config().me) == Some(true);
        if kept && !machine.disk.kept {
            let standby =
                engine.config().node_ids().filter(|node| engine.standby(*node)).map(NodeId::index);
            self.facts.kept.push(StoredSettings {
                at,
                machine: id,
                standby: standby.collect(),
                maintenance: engine.maintenance(),
            });
        }
        self.machines[id].disk.kept = kept;
    }
}
