//! PID 1's side of the disk helper, which may hang or die without harm to the cluster.

use kodo_node::io::Input;
use kodo_sys::{AsFd, clock};

use super::reload::Asked;
use super::{Level, Pid1};
use crate::helpers::disk::messages::{FromDisk, ToDisk};

/// "Try again": the helper accepts no more requests.
const EAGAIN: i32 = 11;

impl Pid1 {
    /// Lets the helper look for its disk, once all other drivers are loaded.
    pub(super) fn find_state(&mut self) {
        if let (Some(disk), Some(name)) = (&self.disk, &self.plan.state_partition) {
            // If this fails, no partition is found, and the node logs that in time.
            let _ = disk.send(&ToDisk::Find(name.clone()));
        }
    }

    /// Requests to write a table.
    pub(super) fn persist(&mut self, serial: u64, table: &[u8]) {
        let message = ToDisk::Write { serial, table: table.to_vec() };
        let sent = self.disk.as_ref().map(|disk| disk.send(&message));
        let answer = match sent {
            Some(Ok(())) => return,
            Some(Err(_)) => Input::StateWritten(serial, Err(EAGAIN)),
            None => Input::StateGone,
        };
        self.node.handle(clock::boottime(), answer);
    }

    /// Stores the running file for the next boot, unless it is the image's or on the disk already.
    pub(super) fn keep_file(&self) {
        if let (Some(disk), Some(kept)) = (&self.disk, &self.reload.for_disk) {
            // If the helper takes no requests it hangs, and the node logs that.
            let _ = disk.send_with(&ToDisk::Keep, Some(kept.as_fd()));
        }
    }

    pub(super) fn disk_event(&mut self) {
        let Some(disk) = &self.disk else {
            return;
        };
        let heard = disk.receive(&mut self.buffer[..]);
        let Some((message, kept)) = self.message("disk", heard) else {
            return;
        };
        match message {
            FromDisk::Found { device, slots } => {
                let name = self.plan.state_partition.as_deref().unwrap_or_default();
                let text = format!("state partition {name}: it is {device}");
                self.note(Level::Info, &text);
                match kept.filter(|_| !core::mem::replace(&mut self.reload.begun, true)) {
                    Some(kept) => self.read_update(Asked::Disk(slots), Some(kept)),
                    None => self.give(Input::StateFound([&slots[0], &slots[1]])),
                }
                // The partition may have been missing when the file changed.
                self.keep_file();
            }
            FromDisk::Written { serial, result } => {
                self.give(Input::StateWritten(serial, result));
            }
            FromDisk::Gone => self.give(Input::StateGone),
            FromDisk::Trouble(text) => self.note(Level::Alert, &text),
        }
    }

    /// The helper has died. Nothing depends on it, and tables on the disk stay there.
    pub(super) fn disk_lost(&mut self) {
        if let Some(disk) = self.disk.take() {
            // The kernel also does this when the descriptor is closed.
            let _ = self.poller.remove(&disk);
            self.note(
                Level::Alert,
                "the disk helper died: nothing is kept on disk until this node boots again",
            );
            self.give(Input::StateGone);
        }
    }
}
