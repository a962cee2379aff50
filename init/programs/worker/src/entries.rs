//! The entries of the processes whose code is in other crates.

use kodo_processes::channel::Link;
use kodo_processes::spawn::DEVICE;
use kodo_sys::process::inherited;

use crate::Outcome;

/// Runs the admin process, with the settings in PID 1's first message. Returns only on an error.
pub(crate) fn admin(mut pid1: Link) -> Outcome {
    let (config, _) = pid1.expect()?;
    match kodo_admin::run(pid1.into_fd(), config, inherited(DEVICE).ok())? {}
}

/// Runs the probe process. Returns only on an error.
pub(crate) fn probe(pid1: Link) -> Outcome {
    match kodo_probe::run(pid1.into_fd())? {}
}

/// Runs the process that checks the balancers' servers. PID 1's first message has the balancers,
/// and the channel for the results. Returns only on an error.
pub(crate) fn checker(mut pid1: Link) -> Outcome {
    let (balancers, helper) = pid1.expect::<Vec<_>>()?;
    let helper = helper.ok_or("PID 1 sent no channel to the balancer helper")?;
    match kodo_probe::servers::run(pid1.into_fd(), helper, &balancers)? {}
}
