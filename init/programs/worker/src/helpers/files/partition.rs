//! The helper's use of the state partition: when the persistence thread reads and writes, and what
//! the status reports about that. A disk that hangs is reported, and the files may then come from
//! another node.

use std::sync::Arc;

use kodo_api::{Install, Storage};
use kodo_node::fact::LogClass;
use kodo_sys::clock;

use super::Helper;
use crate::helpers::files::plan::{Plan, ServiceContent};

impl Helper {
    /// Starts reading the files of the change that was found on this device.
    pub(super) fn start_loading(&mut self, device: String, plan: &Arc<Plan>) {
        self.persistence.load(self.host.devices.join(&device), plan);
        self.partition = Some(device);
        self.loading = true;
        self.note_disk_progress(0);
        if plan.services.iter().any(|service| {
            service.index.is_some()
                || service.listing.as_ref().is_some_and(|listing| !listing.entries.is_empty())
        }) {
            let text = "loading the applied files from the state partition before services start";
            self.log(LogClass::INFO, text.to_owned());
        }
    }

    pub(super) fn awaits_disk(&self) -> bool {
        self.loading || self.applied.storage == Storage::Writing
    }

    /// Counts progress, and extends the deadline for the disk's next answer.
    pub(super) fn note_disk_progress(&mut self, bytes: u64) {
        self.progress += bytes;
        self.disk_due_at = clock::boottime() + self.host.disk_timeout;
    }

    /// Stops waiting for a disk that hangs. What it delivers later is still used.
    pub(super) fn check_disk_timeout(&mut self) {
        if self.awaits_disk() && clock::boottime() >= self.disk_due_at {
            self.loading = false;
            let seconds = self.host.disk_timeout.as_secs();
            self.storage_failed(format!("the disk has not answered for {seconds} s"));
        }
    }

    /// Starts writing the active change to the state partition, if that is due.
    pub(super) fn store_if_due(&mut self, plan: &Arc<Plan>) {
        let (Some(device), Some(active), false) = (&self.partition, &self.active, self.written)
        else {
            return;
        };
        if self.applied.install == Install::Missing || plan.sealed.is_empty() {
            return;
        }
        let files = [active.ranges_to_store(), active.previous_ranges_to_store(&self.store)];
        self.persistence.store(self.host.devices.join(device), plan, files);
        self.written = true;
        self.set_storage(Storage::Writing);
        self.note_disk_progress(0);
    }

    /// Reports that the active change is on the state partition, or a failure if it lacks a
    /// service's files.
    pub(super) fn handle_stored(&mut self) {
        let is_left_out = |delivery: &&ServiceContent| {
            let sites = self.sites.get(&delivery.directory).zip(self.sites.get(&delivery.service));
            delivery.listing.is_none()
                && sites.is_some_and(|(site, original)| site.active != original.image)
        };
        match self.active.iter().flat_map(|active| &active.plan.services).find(is_left_out) {
            None => self.set_storage(Storage::Stored),
            Some(ServiceContent { service, .. }) => self.storage_failed(format!(
                "the change did not include the files of {service}; apply it with a current `kodo`"
            )),
        }
    }

    pub(super) fn storage_failed(&mut self, why: String) {
        self.log(LogClass::WARN, format!("the change is not kept through a power loss: {why}"));
        self.applied.storage = Storage::Failed;
        self.applied.storage_error = why;
    }

    pub(super) fn set_storage(&mut self, storage: Storage) {
        self.applied.storage = storage;
        self.applied.storage_error = String::new();
    }
}
