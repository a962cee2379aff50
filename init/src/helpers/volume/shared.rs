//! A volume on a disk that several nodes reach.
//!
//! The disk itself admits one writer, by a persistent reservation. A node registers its key only to
//! mount the volume, for which the engine needs a lease. It removes the keys of all others before
//! it reads the file system. A node that lost the reservation never takes it back while it has the
//! volume mounted: it reports the disk as lost, and the engine resets the node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use kodo_api::VolumeAction;
use kodo_engine::{NodeId, NodeSet, limits};
use kodo_node::io::{VolumeFacts, VolumeKind};
use kodo_sys::clock;
use kodo_sys::disk::{self, Disk};
use kodo_sys::reservation::Reservations;

use super::partition::{self, APPEARS, Partition};
use super::{Order, Outcome, Volume, file_system};
use crate::helpers::volume::messages::SharedSetup;

/// Interval at which the disk is checked, and on the holder its reservation.
const CHECK: Duration = Duration::from_secs(1);
/// A disk refuses one command for each change that it has to report, a "unit attention".
const TRIES: usize = 4;

/// The disk, from the first attempt to reserve it until its release.
struct Held {
    partition: Partition,
    disk: Reservations,
}

pub(super) fn serve(
    volume: &Volume,
    setup: &SharedSetup,
    orders: &Receiver<Order>,
    wanted: &AtomicBool,
) {
    let (kind, patience) = (setup.partition.file_system, clock::boottime() + APPEARS);
    let (mut held, mut mounted, mut alerted) = (None::<Held>, false, None);
    loop {
        let found = match &held {
            Some(held) if mounted => held.check(setup),
            _ => find(setup),
        };
        let trouble = found.as_ref().err().cloned();
        if trouble != alerted && (mounted || clock::boottime() >= patience) {
            alerted = trouble.inspect(|why| volume.alert(why));
        }
        let size = found.as_ref().map_or(0, |found| partition::size(&found.path()));
        volume.facts(VolumeFacts { kind: VolumeKind::Shared, size, ..VolumeFacts::default() });
        volume.usable(found.is_ok());
        match orders.recv_timeout(CHECK) {
            Ok(Order::Mount(token, _)) => {
                let done = find(setup).and_then(Held::open).and_then(|new| {
                    let held = held.insert(new);
                    held.seize(setup, wanted)?;
                    // It may have grown on another node.
                    held.partition.reread()?;
                    file_system::mount(&held.partition.path(), kind, &volume.name)
                });
                mounted = done.is_ok();
                volume.done(token, done);
            }
            Ok(Order::Unmount(token)) => {
                let done =
                    file_system::unmount(&volume.name, || held.iter().try_for_each(Held::release));
                if done.is_ok() {
                    (held, mounted) = (None, false);
                }
                volume.done(token, done);
            }
            Ok(Order::Operator(token, action)) => match &held {
                Some(held) if mounted && action == VolumeAction::Grow => {
                    if volume.obeyed(token, held.partition.enlarge()) {
                        file_system::grow(&held.partition.path(), kind, volume);
                    }
                }
                _ => {
                    let why = "a shared volume can only grow, on the node that uses it";
                    volume.obeyed(token, Err(why.to_owned()));
                }
            },
            Ok(Order::Look) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// The partition, if this node could use it.
fn find(setup: &SharedSetup) -> Outcome<Partition> {
    let name = &setup.partition.name;
    let found = partition::named(name)?.ok_or_else(|| partition::absent(name))?;
    if !found.is_alone_on_its_disk() {
        return Err(format!(
            "{name} must be the only partition of its disk, which is reserved as a whole"
        ));
    }
    let read = Disk::open(&found.path()).and_then(|disk| disk.read(0));
    read.map(|_| found).map_err(|error| format!("{name} cannot be read: {error}"))
}

/// The reservation key of a node: the cluster's id, then the node's position from 1.
fn key(setup: &SharedSetup, node: NodeId) -> u64 {
    (u64::from(setup.cluster) << 32) | (u64::from(node.0) + 1)
}

fn insist(call: impl Fn() -> kodo_sys::Result<bool>) -> Outcome<bool> {
    let last = (1..TRIES).fold(call(), |result, _| result.or_else(|_| call()));
    last.map_err(|error| format!("its disk has failed, or has no persistent reservations: {error}"))
}

impl Held {
    fn open(partition: Partition) -> Outcome<Held> {
        let disk = Reservations::open(&partition.whole());
        Ok(Held { partition, disk: disk.map_err(|error| format!("its disk is gone: {error}"))? })
    }

    /// Makes this node the only one that can write.
    fn seize(&self, setup: &SharedSetup, wanted: &AtomicBool) -> Outcome {
        let own = key(setup, setup.own);
        // The lease may end while the disk is slow.
        let goes_on =
            || wanted.load(Ordering::Relaxed).then_some(()).ok_or("its start was given up");
        goes_on()?;
        insist(|| self.disk.register(own))?;
        // If none of the others had it, then a node of an older cluster file, or this one before its
        // boot.
        let former = NodeSet::first(limits::NODES).minus(setup.others).without(setup.own);
        for nodes in [setup.others, former, NodeSet::only(setup.own)] {
            for node in nodes.iter() {
                goes_on()?;
                // A conflict says that the key is not registered.
                insist(|| self.disk.preempt(own, key(setup, node)))?;
            }
            if insist(|| self.disk.reserve(own))? {
                return Ok(());
            }
        }
        Err("its disk is reserved by a machine outside this cluster, or by an old session of this one".to_owned())
    }

    /// The partition, if the reservation is still this node's.
    fn check(&self, setup: &SharedSetup) -> Outcome<Partition> {
        match insist(|| self.disk.reserve(key(setup, setup.own)))? {
            true => Ok(self.partition.clone()),
            false => Err("another machine has taken its disk".to_owned()),
        }
    }

    fn release(&self) -> Outcome {
        disk::unused(&self.partition.path()).map_err(|error| error.to_string())?;
        // If this fails, the next holder removes the key.
        let _ = insist(|| self.disk.unregister());
        Ok(())
    }
}
