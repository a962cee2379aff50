//! Taking a disk, against the rules of SPC-4, 5.13 "Reservations", for the commands that are used.

use std::cell::RefCell;

use kodo_settings::volume::{FileSystem, Partition};

use super::*;

/// A key of other software, such as `fence_scsi`.
const FOREIGN: u64 = 0xfe5c_0001;

/// A disk as the first of two machines sees it.
struct Lun {
    /// The key of each machine; 0 for none.
    keys: RefCell<[u64; 2]>,
    /// The machine with the reservation, and whether all registrants may write.
    holder: RefCell<Option<(usize, bool)>>,
}

impl Reservable for Lun {
    fn register(&self, old: u64, key: u64) -> kodo_sys::Result<bool> {
        let own = &mut self.keys.borrow_mut()[0];
        let accepted = *own == old;
        *own = if accepted { key } else { *own };
        Ok(accepted)
    }

    fn reserve(&self, _: u64) -> kodo_sys::Result<bool> {
        Ok(*self.holder.borrow_mut().get_or_insert((0, false)) == (0, false))
    }

    fn preempt(&self, _: u64, other: u64) -> kodo_sys::Result<bool> {
        let mut keys = self.keys.borrow_mut();
        let known = keys.contains(&other);
        if self.holder.borrow().is_some_and(|(machine, _)| keys[machine] == other) {
            self.holder.replace(Some((0, false)));
        }
        keys[1] = if keys[1] == other { 0 } else { keys[1] };
        Ok(known)
    }
}

fn setup() -> SharedSetup {
    let partition = Partition { name: "data".into(), file_system: FileSystem::Ext4 };
    SharedSetup { partition, cluster: 7, own: NodeId(0), others: NodeSet::only(NodeId(1)) }
}

/// The reservation after a successful start.
fn start(keys: [u64; 2], holder: Option<(usize, bool)>) -> Outcome<Option<(usize, bool)>> {
    let lun = Lun { keys: keys.into(), holder: holder.into() };
    take_reservation(&lun, &setup(), &AtomicBool::new(true), |_| {}).map(|()| lun.holder.take())
}

#[test]
fn reservation_of_another_cluster_is_neither_inherited_nor_taken() {
    let inherited = start([FOREIGN, FOREIGN + 1], Some((0, true))).unwrap_err();
    assert!(inherited.contains("another cluster's key"), "{inherited}");
    let taken = start([0, FOREIGN], Some((1, true))).unwrap_err();
    assert!(taken.contains("outside this cluster"), "{taken}");
}

#[test]
fn reservation_of_an_older_release_becomes_exclusive() {
    let [own, other] = [0, 1].map(|node| key(&setup(), NodeId(node)));
    for (keys, holder) in [([0, other], 1), ([own, 0], 0), ([other, 0], 0)] {
        assert_eq!(start(keys, Some((holder, true))), Ok(Some((0, false))));
    }
}

#[test]
fn only_a_key_that_was_registered_is_logged_as_preempted() {
    let other = key(&setup(), NodeId(1));
    for (keys, holder, expected) in [([0, other], Some((1, false)), 1), ([0, 0], None, 0)] {
        let lun = Lun { keys: keys.into(), holder: holder.into() };
        let mut lines = 0;
        take_reservation(&lun, &setup(), &AtomicBool::new(true), |_| lines += 1).unwrap();
        assert_eq!(lines, expected);
    }
}
