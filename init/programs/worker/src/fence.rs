//! The fence process: switches other nodes off, and on again, through their management controllers,
//! and checks in time whether it could.
//!
//! Owns when the controllers are asked; [`kodo_fence`] talks to them. Their answers are outside
//! input, so this process is unprivileged. It knows the passwords of the controllers, but no
//! cluster key. Each command has a thread of its own, because a controller may take its whole
//! timeout.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use kodo_engine::NodeId;
use kodo_fence::levels::{self, DeviceResult, PowerCommand};
use kodo_fence::{Device, Error, Permission, Power};
use kodo_processes::channel::Link;
use kodo_processes::fence::{FencedNode, FromFence, ToFence};
use kodo_sys::seqpacket::Channel;

use crate::Outcome;

/// From one check of all controllers to the next. The first one is so long after the start, when
/// the network is up.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// One in this many checks also reads the users' privileges, which takes a slow BMC many requests.
const PRIVILEGE_CHECK_PERIOD: u32 = 60;

/// The controllers of all nodes, by [`NodeId`].
type Nodes = Arc<Vec<FencedNode>>;

/// Serves PID 1 until it is gone.
pub(crate) fn run(link: Link) -> Outcome {
    serve(link, CHECK_INTERVAL)
}

/// Handles PID 1's requests, each in a thread of its own, and checks all BMCs at this interval.
fn serve(link: Link, interval: Duration) -> Outcome {
    let descriptor = link.into_fd();
    let answers = Arc::new(Channel::from_fd(descriptor.try_clone()?));
    let mut requests = Link::new(Channel::from_fd(descriptor));
    let mut nodes = Nodes::default();
    let (setups, changed) = mpsc::channel();
    let checks = Arc::clone(&answers);
    thread::Builder::new().spawn(move || check_regularly(&changed, interval, &checks))?;
    let mut under_way = Vec::<ToFence>::new();
    let (done_sender, done_receiver) = mpsc::channel();
    while let Some((request, _)) = requests.receive()? {
        let (node, work): (_, fn(&Nodes, NodeId, &Channel)) = match request {
            ToFence::Setup(new) => {
                nodes = Arc::new(new);
                setups.send(Arc::clone(&nodes))?;
                continue;
            }
            ToFence::Off(node) => (node, power_cycle),
            ToFence::Query(node) => (node, query_power),
        };
        for done in done_receiver.try_iter() {
            under_way.retain(|other| *other != done);
        }
        // The engine asks again when an answer takes long. A second command could hit a machine
        // that the first one has switched on again.
        if under_way.contains(&request) {
            continue;
        }
        under_way.push(request.clone());
        let done_sender = done_sender.clone();
        let nodes = Arc::clone(&nodes);
        let answers = Arc::clone(&answers);
        thread::Builder::new().spawn(move || {
            work(&nodes, node, &answers);
            // This fails only if the process is ending.
            let _ = done_sender.send(request);
        })?;
    }
    Err("PID 1 is gone".into())
}

/// Powers a node off, reports the result to PID 1, and after a success powers the node on again.
fn power_cycle(nodes: &Nodes, node: NodeId, answers: &Channel) {
    let result = set_power(nodes, node, PowerCommand::Off);
    let is_off = result.is_ok();
    send_answer(answers, &FromFence::Off(node, result));
    if is_off && let Err(why) = set_power(nodes, node, PowerCommand::On) {
        send_answer(answers, &FromFence::StaysOff(node, why));
    }
}

/// Queries a node's BMCs, and reports to PID 1 whether the node is powered off.
fn query_power(nodes: &Nodes, node: NodeId, answers: &Channel) {
    let power = levels::power(&levels::status(devices(nodes, node)));
    send_answer(answers, &FromFence::Power(node, power == Some(Power::Off)));
}

fn devices(nodes: &Nodes, node: NodeId) -> &[Device] {
    nodes.get(node.index()).map_or(&[], |node| &node.devices)
}

/// Sends a message to PID 1. Errors are ignored: if PID 1 is gone, the loop that receives its
/// requests ends.
fn send_answer(answers: &Channel, message: &FromFence) {
    let mut buffer = [0; kodo_processes::fence::FENCE_TEXT * 2];
    if let Ok(bytes) = kodo_processes::channel::encode(message, &mut buffer) {
        let _ = answers.send_waiting(bytes, None);
    }
}

/// Powers a node off or on. The error has the failure of each BMC.
fn set_power(nodes: &Nodes, node: NodeId, order: PowerCommand) -> Result<(), String> {
    let devices = devices(nodes, node);
    let mut failed = Vec::new();
    if levels::carry_out(devices, order, |steps| failed.extend(failures(steps))) {
        Ok(())
    } else if devices.is_empty() {
        Err("the cluster file has no BMC for it".to_owned())
    } else {
        Err(join_failures(&failed))
    }
}

/// Checks all BMCs at once, again and again. A new setup is checked an interval later.
fn check_regularly(changed: &Receiver<Nodes>, interval: Duration, answers: &Channel) {
    let mut nodes = Nodes::default();
    // For each node, the checks that have passed in a row.
    let mut passed: Vec<u32> = Vec::new();
    loop {
        match changed.recv_timeout(interval) {
            Ok(new) => {
                passed = vec![0; new.len()];
                nodes = new;
            }
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => thread::scope(|scope| {
                for (id, (node, passed)) in nodes.iter().zip(&mut passed).enumerate() {
                    if !node.devices.is_empty() {
                        scope.spawn(move || {
                            let result =
                                check(&node.devices, passed.is_multiple_of(PRIVILEGE_CHECK_PERIOD));
                            *passed = if result.is_ok() { passed.wrapping_add(1) } else { 0 };
                            send_answer(
                                answers,
                                &FromFence::Checked(NodeId::from_index(id), result),
                            );
                        });
                    }
                }
            }),
        }
    }
}

/// Checks that a node's BMCs answer, and with `privileges` that none would refuse to fence it.
fn check(devices: &[Device], privileges: bool) -> Result<(), String> {
    let denied_fails = |(step, permission)| match permission {
        Permission::Denied => DeviceResult { result: Err(Error::Forbidden), ..step },
        Permission::Granted | Permission::Unknown => step,
    };
    let steps = if privileges {
        levels::check(devices).into_iter().map(denied_fails).collect()
    } else {
        levels::status(devices)
    };
    let failed: Vec<String> = failures(&steps).collect();
    if failed.is_empty() { Ok(()) } else { Err(join_failures(&failed)) }
}

/// What failed, with the name of the controller.
fn failures(steps: &[DeviceResult<'_>]) -> impl Iterator<Item = String> {
    steps.iter().filter_map(|step| {
        let error = step.result.as_ref().err()?;
        Some(format!("{}: {error}", step.device))
    })
}

/// Joins failures into one text that fits into a message.
fn join_failures(failed: &[String]) -> String {
    let mut text = failed.join("; ");
    text.truncate(text.floor_char_boundary(kodo_processes::fence::FENCE_TEXT));
    text
}

#[cfg(test)]
mod tests;
