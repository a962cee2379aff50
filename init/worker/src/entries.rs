//! The entries of the processes whose code is in other crates.

use kodo_channel::Link;
use kodo_processes::spawn::DEVICE;
use kodo_sys::process::inherited;

use crate::Outcome;

pub(crate) fn admin(mut pid1: Link) -> Outcome {
    let (config, _) = pid1.expect()?;
    match kodo_admin::admin::run(pid1.into_fd(), config, inherited(DEVICE).ok())? {}
}

pub(crate) fn probe(pid1: Link) -> Outcome {
    match kodo_probe::run(pid1.into_fd())? {}
}

pub(crate) fn checker(mut pid1: Link) -> Outcome {
    let (balancers, helper) = pid1.expect::<Vec<_>>()?;
    let helper = helper.ok_or("PID 1 sent no channel to the balancer helper")?;
    match kodo_probe::servers::run(pid1.into_fd(), helper, &balancers)? {}
}
