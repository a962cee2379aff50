//! Commands to a machine through all of its devices.
//!
//! The devices of one level are all needed: a machine with two power supplies is off when both are,
//! and both are off before either is on again. If one device fails, the next level is tried.

use std::thread;

use crate::{Bmc as _, Device, Error, Permission, Power};

/// A command to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerCommand {
    /// Off, until somebody switches it on.
    Off,
    /// On.
    On,
    /// Off, and then on.
    Reboot,
}

/// What one device did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceResult<'d> {
    /// The device.
    pub device: &'d Device,
    /// The power that was asked for, or found by [`status`].
    pub result: Result<Power, Error>,
}

/// Asks all devices at once for the state of their machine.
#[must_use]
pub fn status(devices: &[Device]) -> Vec<DeviceResult<'_>> {
    in_parallel(devices.iter(), |device| DeviceResult { device, result: device.status() })
}

/// Like [`status`], and also finds out whether each device would obey a command.
#[must_use]
pub fn check(devices: &[Device]) -> Vec<(DeviceResult<'_>, Permission)> {
    in_parallel(devices.iter(), |device| {
        let result = device.status();
        let permission = match &result {
            Ok(_) => device.permission(),
            Err(Error::Forbidden) => Permission::Denied,
            Err(_) => Permission::Unknown,
        };
        (DeviceResult { device, result }, permission)
    })
}

/// The power of a machine whose devices answered so: off if all devices of one level say so.
#[must_use]
pub fn power(steps: &[DeviceResult<'_>]) -> Option<Power> {
    let is_off = |level: u8| {
        let mut of = steps.iter().filter(|step| step.device.level == level);
        of.all(|step| step.result == Ok(Power::Off))
    };
    if steps.iter().any(|step| is_off(step.device.level)) {
        return Some(Power::Off);
    }
    let known = steps.iter().filter_map(|step| step.result.clone().ok());
    known.filter(|power| *power != Power::Off).max_by_key(|power| *power == Power::On)
}

/// Carries out a command. `report` gets the steps of each level that was tried, as soon as they are
/// done. Returns whether the command was carried out; not so without any device.
pub fn carry_out<'d>(
    devices: &'d [Device],
    command: PowerCommand,
    mut report: impl FnMut(&[DeviceResult<'d>]),
) -> bool {
    let mut switch_level = |level: u8, power: Power| {
        let steps = in_parallel(devices.iter().filter(|device| device.level == level), |device| {
            let done = if power == Power::On { device.on() } else { device.off() };
            DeviceResult { device, result: done.map(|()| power) }
        });
        report(&steps);
        steps.iter().all(|step| step.result.is_ok())
    };
    levels(devices).into_iter().any(|level| match command {
        PowerCommand::Off => switch_level(level, Power::Off),
        PowerCommand::On => switch_level(level, Power::On),
        PowerCommand::Reboot => switch_level(level, Power::Off) && switch_level(level, Power::On),
    })
}

/// The levels of these devices, in the order in which they are tried.
fn levels(devices: &[Device]) -> Vec<u8> {
    let mut levels: Vec<u8> = devices.iter().map(|device| device.level).collect();
    levels.sort_unstable();
    levels.dedup();
    levels
}

/// Does the same to several devices at once, because each may take its whole timeout.
fn in_parallel<'d, T: Send>(
    devices: impl Iterator<Item = &'d Device>,
    act: impl Fn(&'d Device) -> T + Sync,
) -> Vec<T> {
    let act = &act;
    thread::scope(|scope| {
        let threads: Vec<_> = devices.map(|device| scope.spawn(move || act(device))).collect();
        let ended = threads.into_iter().map(thread::ScopedJoinHandle::join);
        ended.map(|result| result.unwrap_or_else(|why| std::panic::resume_unwind(why))).collect()
    })
}
