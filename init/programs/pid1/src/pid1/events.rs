//! Turns messages of the helpers into inputs of the node.

use std::os::fd::OwnedFd;

use kodo_api::{Device, DeviceKind, Reason};
use kodo_node::fact::{Class, EventKind};
use kodo_node::io::{Input, Token};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::dev::{FromDev, ToDev};
use kodo_processes::net::{FromNet, Part};
use kodo_processes::svc::FromSvc;
use kodo_sys::clock;
use kodo_sys::link::LinkChange;

use super::{Level, Pid1};

impl Pid1 {
    /// Milliseconds since the first instruction of this process.
    fn since_start(&self) -> u128 {
        clock::boottime().saturating_sub(self.start).as_millis()
    }

    pub(super) fn net_event(&mut self) {
        let Some((message, descriptor)) = self.hear(Process::Net) else {
            return;
        };
        match message {
            FromNet::Gate => self.gate_ready(descriptor),
            FromNet::NoGate(why) => self.no_gate(&why),
            FromNet::Done(token, result) => {
                let bound = result.is_ok() && self.binding == Some(token);
                self.give(Input::Done(token, result));
                if bound {
                    self.first_address();
                }
            }
            FromNet::Socket(port, kind) => match descriptor {
                Some(socket) => self.port_socket(port, kind, socket),
                None => self.log_invalid_message(Process::Net),
            },
            FromNet::Ready { port, index, mac, carrier, detail } => {
                let plan = self.plan.ports().find(|plan| plan.port == port);
                let role = plan.map_or(String::new(), |plan| plan.name.clone());
                let text = format!(
                    "boot: {role} port ready {} ms after PID 1 began, carrier {}",
                    self.since_start(),
                    if carrier { "on" } else { "off" },
                );
                self.note(&Class::INFO, &text);
                self.set_net_fault(Part::Port(role), detail.as_deref());
                self.port_ready(port, index, mac, carrier);
                self.report_port_to_balancer(port, index);
            }
            FromNet::Unusable(part, why) => self.set_net_fault(part, Some(&why)),
            FromNet::Warning(text) => self.note(&Class::WARN, &text),
            FromNet::Queues(nic, queues) => {
                _ = self.processes.try_send(
                    Process::Admin,
                    &kodo_processes::admin::FromNode::Queues(nic, queues),
                );
            }
            FromNet::Carrier(index, carrier, backup) => {
                self.link_change(LinkChange { index, carrier, backup });
            }
        }
    }

    /// Logs the end of the boot, when the first VIP is bound.
    fn first_address(&mut self) {
        if self.booting {
            self.booting = false;
            let resident = kodo_sys::memory::resident().unwrap_or(0) / 1024;
            let text = format!(
                "boot: first VIP bound {} ms after PID 1 began, PID 1 has {resident} kB resident",
                self.since_start()
            );
            self.note(&Class::INFO, &text);
        }
    }

    pub(super) fn svc_event(&mut self) {
        let Some((message, _)) = self.hear(Process::Svc) else {
            return;
        };
        match message {
            FromSvc::Done(token, result) => self.give(Input::Done(token, result)),
            FromSvc::Probed(token, result) => self.give(Input::Probed(token, result)),
            FromSvc::Examined(service, finding) => self.give(Input::Examined(service, finding)),
            FromSvc::Late { child, starved } => self.handle_overdue(child, starved),
            FromSvc::Exited(service, exit) => self.give(Input::Exited(service, exit)),
            // Its channel shows the end of a helper, whoever has started it.
            FromSvc::ChildEnded(child, why) if child.spec().is_helper() => {
                self.note(&Class::INFO, &format!("{} process: {why}", child.name()));
            }
            FromSvc::ChildEnded(child, why) => self.handle_exit(child, &why),
            FromSvc::RunEnded(service) => self.give(Input::Run(service, false)),
            FromSvc::Job { volume: Some(volume), title, record } => {
                self.store_job(&volume, title, record);
            }
            FromSvc::Job { volume: None, title, record } => {
                self.mark_job(&title, record.failure.is_some());
                self.drain();
            }
            FromSvc::LastOutput(lines) => {
                if let Some(disk) = &mut self.slots {
                    disk.output = lines;
                }
            }
            FromSvc::Certificate(service, days) => {
                self.reload.files.record_file_expiry(service, days);
            }
            FromSvc::Quoted(token, why) => {
                self.undo_files(token, Some(why));
                self.drain();
            }
            FromSvc::Checked(token, check, lines) => self.handle_checked(token, check, lines),
            FromSvc::Reloaded(service, found) => self.handle_reloaded(service, found),
            FromSvc::Log(class, text) => self.note(&class, &text),
            FromSvc::Fault(reason, subject, cause) => {
                self.set_fault(reason, &subject, cause.as_deref());
            }
        }
    }

    pub(super) fn dev_event(&mut self) {
        if let Some((event, descriptor)) = self.hear(Process::Dev) {
            self.device(event, descriptor);
        }
    }

    fn devices_found(&mut self, devices: Vec<Device>) {
        let dark = |device: &&Device| device.kind == DeviceKind::Network && device.driver.is_none();
        for Device { id, place, .. } in devices.iter().filter(dark) {
            let text = format!("the NIC {id} at {place} has no driver in this image");
            self.note(&Class::WARN, &text);
        }
        self.devices = devices;
        self.publish_devices();
    }

    /// Sends the list of devices to the admin child.
    pub(super) fn publish_devices(&self) {
        if !self.devices.is_empty() {
            let devices = FromNode::Devices(self.devices.clone());
            self.processes.try_send(Process::Admin, &devices);
        }
    }

    /// Lets the machine store the keys in its firmware, by order of an operator.
    pub(super) fn enrol(&self, token: Token) {
        let asked = self.reload.running().and_then(|running| {
            let sent = self.processes.send_with(Process::Dev, &ToDev::Enrol(token), Some(running));
            sent.map_err(|error| format!("the dev helper does not accept requests: {error}"))
        });
        if let Err(why) = asked {
            self.answer_done(token, Err(why));
        }
    }

    /// Handles a message of the dev helper, also one from before the loop.
    pub(crate) fn device(&mut self, event: FromDev, descriptor: Option<OwnedFd>) {
        match (event, descriptor) {
            (FromDev::Nic(nic), _) => self.nic(nic),
            (FromDev::Line(line), Some(tty)) => self.line_ready(line, tty),
            (FromDev::LineGone(line), _) => self.line_gone(line),
            (FromDev::Watchdog(found), Some(device)) => self.watchdog_found(found, device),
            (FromDev::NoWatchdog { why, is_named }, _) => {
                self.lacks_named_watchdog = is_named;
                let text = format!("no watchdog: {why}; a hung PID 1 will not be reset");
                self.note(&Reason::NoWatchdog.raised(), &text);
            }
            (FromDev::Settled { modules, took }, _) => {
                let text = format!(
                    "boot: {modules} modules loaded in {} ms, {} ms after PID 1 began",
                    took.as_millis(),
                    self.since_start()
                );
                self.note(&Class::INFO, &text);
                self.missing_nics();
                self.has_drivers = true;
                self.find_state();
                self.find_slots();
                self.find_volumes();
                self.find_disks();
            }
            (FromDev::Devices(devices), _) => self.devices_found(devices),
            (FromDev::Enrolled(token, result), _) => self.answer_done(token, result),
            (FromDev::LastWords { text, is_panic }, _) => {
                let panic = Class::new(Level::Warn, EventKind::KernelPanic, "");
                self.note(
                    &if is_panic { panic } else { Class::WARN },
                    &format!("before the last reset: {text}"),
                );
            }
            (FromDev::Health(health, why), _) => self.give(Input::Health(health, &why)),
            (FromDev::PowerButton, _) => self.give(Input::PowerButton),
            (FromDev::Trouble(text), _) => self.note(&Class::WARN, &text),
            (FromDev::Line(_) | FromDev::Watchdog(_), None) => {
                self.log_invalid_message(Process::Dev);
            }
        }
    }
}
