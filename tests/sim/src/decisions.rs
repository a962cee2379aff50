//! The decisions of a node as bytes, independent of names and log texts.
//!
//! Owns the numbers below. They are written by hand and never change, so that two commits can be
//! compared: run `cargo xtask sim --digest` on both.

use kodo_node::Now;
use kodo_node::io::{Action, Drill, HaltAction, Output};

/// An output as bytes. `None` if it is not a decision.
pub(crate) fn of(output: &Output) -> Option<Vec<u8>> {
    let (number, values): (u8, Vec<u8>) = match output {
        Output::Packet(port, frame) => (1, join(&[&[port.0], frame])),
        Output::Serial(line, bytes) => (2, join(&[&[line.0], bytes])),
        Output::Act(_, action) => (3, encode_action(action)),
        Output::Probe(_, service) => (4, vec![service.0]),
        Output::Examine(service, _) => (16, vec![service.0]),
        Output::Reply(..) | Output::Staged(..) => return None,
        Output::Adopted(hash) => (5, hash.to_le_bytes().into()),
        Output::Gate(vip, passage) => (6, join(&[&[vip.0], &nanos(passage.until)])),
        Output::Persist(serial, table) => (7, join(&[&serial.to_le_bytes(), table])),
        Output::FeedWatchdog => (8, Vec::new()),
        Output::Reset(fatal) => (9, vec![*fatal as u8]),
        Output::Halt(halt) => (10, vec![u8::from(*halt == HaltAction::Reboot)]),
        Output::Log(line) => (11, vec![line.level as u8]),
        Output::Reload(service) => (12, vec![service.0]),
        Output::GoAlone(volume) => (14, vec![volume.0]),
        Output::Routes => (17, Vec::new()),
        Output::PassPeerings(until) => (18, nanos(*until).into()),
        Output::Disconnect(vips) => (19, vips.to_le_bytes().into()),
        Output::QueryPower(node) => (20, vec![node.0]),
        Output::CountFrames(port) => (21, vec![port.0]),
        Output::Trial(_) => (22, Vec::new()),
        Output::Defer => (23, Vec::new()),
        Output::Fence(node) => (15, vec![node.0]),
        Output::Drill(drill) => {
            let drill = match drill {
                Drill::ServiceKill => 1,
                Drill::KernelPanic => 2,
                Drill::Pid1Dies => 3,
                Drill::Pid1Stuck => 4,
            };
            (13, vec![drill])
        }
    };
    Some(join(&[&[number], &values]))
}

fn encode_action(action: &Action) -> Vec<u8> {
    match action {
        Action::Bind(vip, _) | Action::Rebind(vip, _) => vec![1, vip.0],
        Action::Unbind(vip) => vec![2, vip.0],
        Action::Spawn(service, reason) => vec![3, service.0, *reason as u8],
        Action::Terminate(service) => vec![4, service.0],
        Action::Kill(service) => vec![5, service.0],
        Action::Promote(service, reason) => vec![6, service.0, *reason as u8],
        Action::Demote(service) => vec![7, service.0],
        Action::Mount(volume, reason) => vec![8, volume.0, *reason as u8],
        Action::Unmount(volume) => vec![9, volume.0],
        Action::Flush(vip) => vec![10, vip.0],
        Action::Drain(service) => vec![11, service.0],
        Action::DrainVip(vip) => vec![12, vip.0],
    }
}

fn nanos(time: Now) -> [u8; 16] {
    time.as_nanos().to_le_bytes()
}

fn join(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat()
}
