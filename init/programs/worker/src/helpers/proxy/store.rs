//! Keeps the acme process's sealed state on the state partition. A thread waits for the disk.

use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use kodo_processes::files::DISK_TIMEOUT;
use kodo_sys::Result;
use kodo_sys::disk::Disk;

use crate::helpers::state_partition::area::CERTIFICATES;

#[derive(Debug, Default)]
pub(super) struct Store {
    /// What the partition holds, once it was read.
    pub(super) content: Option<Vec<u8>>,
    /// It returns the content after a read or a write.
    job: Option<JoinHandle<Result<Vec<u8>>>>,
    /// When the job is overdue, and a failed one is repeated.
    due_at: Duration,
    pub(super) trouble: Option<String>,
}

impl Store {
    /// Advances the work on the disk without waiting: first reads the partition, and then writes
    /// `state` if it is given and differs. Returns true when nothing is left to do. A failure is
    /// recorded in `trouble`, and retried later.
    pub(super) fn advance(&mut self, now: Duration, device: &str, state: Option<&Vec<u8>>) -> bool {
        let was_read = self.content.is_some();
        match self.job.take_if(|job| job.is_finished()).and_then(|job| job.join().ok()) {
            Some(Ok(content)) => *self = Store { content: Some(content), ..Store::default() },
            Some(Err(error)) => self.trouble = Some(error.to_string()),
            None if self.job.is_some() && now >= self.due_at => {
                self.trouble = Some("the disk does not answer".to_owned());
            }
            None => {}
        }
        let is_done = self.job.is_none()
            && self
                .content
                .as_ref()
                .is_some_and(|content| state.is_none_or(|state| state == content));
        // No write starts in the call that completes the read, so the caller sees the content.
        if !is_done
            && self.job.is_none()
            && now >= self.due_at
            && was_read == self.content.is_some()
        {
            let path = Path::new("/dev").join(device);
            let state = state.filter(|_| was_read).cloned();
            self.due_at = now + DISK_TIMEOUT;
            self.job = Some(std::thread::spawn(move || {
                let disk = Disk::open(&path)?;
                match state {
                    Some(state) => CERTIFICATES.write(&disk, &state).map(|()| state),
                    None => Ok(CERTIFICATES.read(&disk).unwrap_or_default()),
                }
            }));
        }
        is_done
    }
}
