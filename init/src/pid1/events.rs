//! Turns messages of the helpers into inputs of the node.

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_admin::relay::FromNode;
use kodo_api::{Device, DeviceKind};
use kodo_node::io::{Input, Token};
use kodo_sys::clock;
use kodo_sys::link::LinkChange;
use kodo_sys::seqpacket::Channel;
use kodo_sys::watchdog::Watchdog;

use super::helper::Heard;
use super::perform::Feeder;
use super::{Helper, Level, Pid1};
use crate::child::messages::Child;
use crate::helpers::dev::messages::{FromDev, ToDev};
use crate::helpers::net::messages::{FromNet, ToNet};
use crate::helpers::svc::messages::{FromSvc, ToSvc};

/// Name that the kernel's software watchdog reports.
const SOFTDOG: &str = "Software Watchdog";

impl Pid1 {
    /// Milliseconds since the first instruction of this process.
    fn since_start(&self) -> u128 {
        clock::boottime().saturating_sub(self.start).as_millis()
    }

    /// The message of a helper, if it sent one. Its end has consequences at once.
    pub(super) fn message<T>(
        &mut self,
        name: &'static str,
        heard: Heard<T>,
    ) -> Option<(T, Option<OwnedFd>)> {
        match heard {
            Heard::Message(message, descriptor) => return Some((message, descriptor)),
            Heard::Nonsense => {
                self.note(Level::Alert, &format!("the {name} helper sent an invalid message"));
            }
            Heard::Nothing => {}
            Heard::Gone => self.helper_lost(name),
        }
        None
    }

    /// A helper has died. The node resets the machine at once, unless it can still stop everything.
    /// Its channel may close before the process can be reaped, and the loop would spin until then.
    pub(super) fn helper_lost(&mut self, name: &'static str) {
        match name {
            "disk" => self.disk_lost(),
            "slots" => self.slots_lost(),
            "balancer" => self.balancer_lost(),
            _ => self.give(Input::HelperLost(name)),
        }
    }

    pub(super) fn net_event(&mut self) {
        let heard = self.net.receive(&mut self.buffer[..]);
        let Some((message, descriptor)) = self.message("net", heard) else {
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
                None => self.note(Level::Alert, "the net helper sent an invalid message"),
            },
            FromNet::Ready { port, index, mac, carrier, detail } => {
                let plan = self.plan.ports().find(|plan| plan.port == port);
                let role = plan.map_or(String::new(), |plan| plan.name.clone());
                let text = format!(
                    "boot: {role} port ready {} ms after PID 1 began, carrier {}",
                    self.since_start(),
                    if carrier { "on" } else { "off" },
                );
                self.note(Level::Info, &text);
                if let Some(detail) = detail {
                    self.note(Level::Alert, &format!("{role} port: {detail}"));
                }
                self.port_ready(port, index, mac, carrier);
                self.balancer_port(port, index);
            }
            FromNet::Unusable(why) => {
                self.note(Level::Alert, &format!("{why}: it cannot be used"));
            }
            FromNet::Pong => self.helper_works(|pid1| &mut pid1.net),
            FromNet::Carrier(index, carrier, backup) => {
                self.link_change(LinkChange { index, carrier, backup });
            }
        }
    }

    /// Detects a helper that hangs while it has no requests. This is only an alert: a request that
    /// is made meanwhile fails by its own deadline.
    pub(super) fn watch_helpers(&mut self, now: Duration) {
        let helpers = [
            (
                self.net.hangs(now, &ToNet::Ping),
                self.net.name(),
                "addresses cannot be bound or removed",
            ),
            (
                self.svc.hangs(now, &ToSvc::Ping),
                self.svc.name(),
                "services cannot be started or stopped",
            ),
            (
                self.dev.hangs(now, &ToDev::Ping),
                self.dev.name(),
                "new devices, the power button and this machine's health go unnoticed",
            ),
        ];
        for (_, name, lost) in helpers.into_iter().filter(|(hangs, ..)| *hangs) {
            let text = format!("the {name} helper hangs: {lost} here. Reboot this node");
            self.note(Level::Alert, &text);
        }
    }

    /// A helper answered a check. Logs it if the helper had hung.
    fn helper_works(&mut self, helper: fn(&mut Pid1) -> &mut Helper) {
        let helper = helper(self);
        if helper.works() {
            let text = format!("the {} helper works again", helper.name());
            self.note(Level::Info, &text);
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
            self.note(Level::Info, &text);
        }
    }

    pub(super) fn svc_event(&mut self) {
        let heard = self.svc.receive(&mut self.buffer[..]);
        let Some((message, _)) = self.message("svc", heard) else {
            return;
        };
        match message {
            FromSvc::Done(token, result) => self.give(Input::Done(token, result)),
            FromSvc::Probed(token, result) => self.give(Input::Probed(token, result)),
            FromSvc::Examined(service, finding) => self.give(Input::Examined(service, finding)),
            FromSvc::Late { child, starved } => self.child_late(child, starved),
            FromSvc::Limits(limits) => {
                self.children.send(Child::Admin, &FromNode::Limits(limits));
            }
            FromSvc::Exited(service, exit) => self.give(Input::Exited(service, exit)),
            FromSvc::ChildEnded(child, why) => self.child_ended(child, &why),
            FromSvc::Said { service, line, dropped } => {
                let setup = self.plan.duties.service(service);
                let name = setup.map_or("?", |setup| setup.name.as_str());
                self.service_output(name.to_owned(), line, dropped);
            }
            FromSvc::Pong => self.helper_works(|pid1| &mut pid1.svc),
            FromSvc::Trouble(text) => self.note(Level::Alert, &text),
        }
    }

    pub(super) fn dev_event(&mut self) {
        let heard = self.dev.receive(&mut self.buffer[..]);
        if let Some((event, descriptor)) = self.message("dev", heard) {
            self.device(event, descriptor);
        }
    }

    fn devices_found(&mut self, devices: Vec<Device>) {
        let dark = |device: &&Device| device.kind == DeviceKind::Network && device.driver.is_none();
        for Device { id, place, .. } in devices.iter().filter(dark) {
            let text = format!("the NIC {id} at {place} has no driver in this image");
            self.note(Level::Warn, &text);
        }
        self.devices = devices;
        self.tell_devices();
    }

    /// Sends the list of devices to the admin child.
    pub(super) fn tell_devices(&self) {
        if !self.devices.is_empty() {
            let devices = FromNode::Devices(self.devices.clone());
            self.children.send(Child::Admin, &devices);
        }
    }

    /// Lets the machine store the keys in its firmware, by order of an operator.
    pub(super) fn enrol(&self, token: Token) {
        let asked = self.reload.running().and_then(|running| {
            let sent = self.dev.send_with(&ToDev::Enrol(token), Some(running));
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
            (
                FromDev::Watchdog { name, granted, caused_last_reset, through_helper },
                Some(device),
            ) => {
                if caused_last_reset {
                    let text = format!("the watchdog {name} caused the last reset");
                    self.note(Level::Alert, &text);
                }
                if name == SOFTDOG {
                    let text = "the watchdog is a software watchdog (softdog): it cannot reset a dead kernel";
                    self.note(Level::Warn, text);
                }
                self.watchdog = Some(if through_helper {
                    Feeder::Helper(Channel::from_fd(device))
                } else {
                    Feeder::Direct(Watchdog::from_fd(device))
                });
                self.give(Input::Watchdog { granted, name: &name });
            }
            (FromDev::NoWatchdog(why), _) => {
                let text = format!("no watchdog: {why}; a hung PID 1 will not be reset");
                self.note(Level::Alert, &text);
            }
            (FromDev::Settled { modules, took }, _) => {
                let text = format!(
                    "boot: {modules} modules loaded in {} ms, {} ms after PID 1 began",
                    took.as_millis(),
                    self.since_start()
                );
                self.note(Level::Info, &text);
                self.missing_nics();
                self.find_state();
                self.find_slots();
                self.find_volumes();
            }
            (FromDev::Devices(devices), _) => self.devices_found(devices),
            (FromDev::Enrolled(token, result), _) => self.answer_done(token, result),
            (FromDev::LastWords(text), _) => {
                self.note(Level::Warn, &format!("before the last reset: {text}"));
            }
            (FromDev::Health(health, why), _) => self.give(Input::Health(health, &why)),
            (FromDev::Pong, _) => self.helper_works(|pid1| &mut pid1.dev),
            (FromDev::PowerButton, _) => self.give(Input::PowerButton),
            (FromDev::Trouble(text), _) => self.note(Level::Warn, &text),
            (FromDev::Line(_) | FromDev::Watchdog { .. }, None) => {
                let text = "the dev helper sent a device without its descriptor";
                self.note(Level::Alert, text);
            }
        }
    }
}
