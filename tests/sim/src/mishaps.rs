//! Events inside a machine that PID 1 reports to its node, and the recovery from them.

use core::time::Duration;

use kodo_engine::surface::{Health, Level};
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{Input, Port, ServiceId, SpeakerEvent, VolumeFacts, VolumeId};

use crate::cluster::LAN_PORT;
use crate::plan::TransientFault;
use crate::queue::MachineEvent;
use crate::world::World;

/// The longest time until the recovery.
const RECOVERY: Duration = Duration::from_secs(2);

impl World {
    /// Reports a mishap to PID 1, and schedules the recovery.
    pub(crate) fn begin_mishap(&mut self, id: usize, mishap: TransientFault) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let wait = machine.rng.time(Duration::from_millis(50), RECOVERY);
        match mishap {
            TransientFault::HelperDies => self.step(id, Input::HelperLost("net")),
            TransientFault::SpeakerDies => {
                machine.kernel.speaker.die();
                let class = LogClass::new(Level::Warn, EventKind::ProcessDown, "bgp");
                self.step(id, Input::Note(&class, "the bgp helper died"));
                self.step(id, Input::Speaker(SpeakerEvent::Ended));
            }
            TransientFault::DiskVanishes => {
                machine.disk.interrupt_write(&mut machine.rng);
                self.step(id, Input::StateGone);
            }
            TransientFault::PortVanishes => {
                machine.ports[usize::from(LAN_PORT)] = Default::default();
                self.step(id, Input::Note(&LogClass::WARN, "the LAN port is gone"));
                self.step(id, Input::Carrier(Port(LAN_PORT), false));
                self.step(id, Input::PortGone(Port(LAN_PORT)));
            }
            TransientFault::Heat => self.step(id, Input::Health(Health::Red, "too hot")),
            TransientFault::Export => {
                self.step(id, Input::Volume(VolumeId(0), VolumeFacts::default()));
                self.step(id, Input::Hold(VolumeId(0), true));
                // An operator's command waits for the end of the export.
                self.step(id, Input::Run(ServiceId(0), true));
            }
            TransientFault::PowerButton => self.step(id, Input::PowerButton),
            TransientFault::Update => {
                let local = machine.clock.local(now);
                let answer = machine.node.as_mut().map(|node| node.reboot_guarded(local, "sim"));
                self.story.log_machine(now, id, format_args!("update: {answer:?}"));
                self.drain_outputs(id);
            }
        }
        self.schedule_event(id, wait, MachineEvent::MishapEnds(mishap));
    }

    /// Repairs what a mishap has broken.
    pub(crate) fn end_mishap(&mut self, id: usize, mishap: TransientFault) {
        match mishap {
            TransientFault::SpeakerDies => {
                self.machines[id].kernel.speaker.is_dead = false;
                self.step(id, Input::Speaker(SpeakerEvent::Started));
            }
            TransientFault::DiskVanishes => self.start_disk(id),
            TransientFault::PortVanishes => {
                self.handle_in_pid1(id, MachineEvent::PortReady(LAN_PORT));
            }
            TransientFault::Export => {
                self.step(id, Input::Hold(VolumeId(0), false));
                self.step(id, Input::Run(ServiceId(0), false));
            }
            TransientFault::HelperDies
            | TransientFault::Heat
            | TransientFault::PowerButton
            | TransientFault::Update => {}
        }
    }
}
