//! Handles the messages of the dev helper, which loads drivers and finds devices.

use std::os::fd::OwnedFd;

use kodo_api::{Device, DeviceKind, Reason};
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{Input, Token};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::dev::{FromDev, ToDev};

use crate::pid1::Pid1;
use kodo_engine::surface::Level;

impl Pid1 {
    pub(crate) fn handle_dev_message(&mut self) {
        if let Some((event, descriptor)) = self.receive_from(Process::Dev) {
            self.handle_device_event(event, descriptor);
        }
    }

    /// Stores and publishes the list of devices, and warns of NICs without a driver.
    fn handle_devices(&mut self, devices: Vec<Device>) {
        let lacks_driver =
            |device: &&Device| device.kind == DeviceKind::Network && device.driver.is_none();
        for Device { id, place, .. } in devices.iter().filter(lacks_driver) {
            let text = format!("the NIC {id} at {place} has no driver in this image");
            self.log_event(&LogClass::WARN, &text);
        }
        self.machine.devices = devices;
        self.publish_devices();
    }

    /// Sends the list of devices to the admin process.
    pub(crate) fn publish_devices(&self) {
        if !self.machine.devices.is_empty() {
            let devices = FromNode::Devices(self.machine.devices.clone());
            self.processes.try_send(Process::Admin, &devices);
        }
    }

    /// Lets the machine store the keys in its firmware, at an operator's command.
    pub(crate) fn enrol(&self, token: Token) {
        let asked = self.changes.cluster_file.running().and_then(|running| {
            let sent = self.processes.send_with(Process::Dev, &ToDev::Enrol(token), Some(running));
            sent.map_err(|error| format!("the dev helper does not accept requests: {error}"))
        });
        if let Err(why) = asked {
            self.answer_done(token, Err(why));
        }
    }

    /// Handles a message of the dev helper, also one from before the loop.
    pub(crate) fn handle_device_event(&mut self, event: FromDev, descriptor: Option<OwnedFd>) {
        match (event, descriptor) {
            (FromDev::Nic(nic), _) => self.handle_nic(nic),
            (FromDev::Line(line), Some(tty)) => self.attach_line(line, tty),
            (FromDev::LineGone(line), _) => self.detach_line(line),
            (FromDev::Watchdog(found), Some(device)) => self.attach_watchdog(found, device),
            (FromDev::NoWatchdog { why, is_named }, _) => {
                self.machine.lacks_named_watchdog = is_named;
                let text = format!("no watchdog: {why}; a hung PID 1 will not be reset");
                self.log_event(&Reason::NoWatchdog.raised(), &text);
            }
            (FromDev::Settled { modules, took }, _) => {
                let text = format!(
                    "boot: {modules} modules loaded in {} ms, {} ms after PID 1 began",
                    took.as_millis(),
                    self.since_start()
                );
                self.log_event(&LogClass::INFO, &text);
                self.report_missing_nics();
                self.machine.has_drivers = true;
                self.find_state_partition();
                self.find_slots();
                self.find_volumes();
                self.find_disks();
            }
            (FromDev::Devices(devices), _) => self.handle_devices(devices),
            (FromDev::Enrolled(token, result), _) => self.answer_done(token, result),
            (FromDev::LastWords { text, is_panic }, _) => {
                let panic = LogClass::new(Level::Warn, EventKind::KernelPanic, "");
                self.log_event(
                    &if is_panic { panic } else { LogClass::WARN },
                    &format!("before the last reset: {text}"),
                );
            }
            (FromDev::Health(health, why), _) => self.handle_input(Input::Health(health, &why)),
            (FromDev::PowerButton, _) => self.handle_input(Input::PowerButton),
            (FromDev::Trouble(text), _) => self.log_event(&LogClass::WARN, &text),
            (FromDev::Line(_) | FromDev::Watchdog(_), None) => {
                self.log_invalid_message(Process::Dev);
            }
        }
    }
}
