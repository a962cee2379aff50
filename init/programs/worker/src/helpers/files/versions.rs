//! Creates and removes the root directories of service versions. Each directory is complete before
//! it is reported to PID 1, and stays until no process uses it.

use std::io::Error;

use kodo_sys::Result;

use super::plan::{Plan, ServiceContent};
use super::site::{self, InstalledFiles};
use super::{Helper, root};

impl Helper {
    /// Creates the missing directories of a change whose content is complete.
    pub(super) fn create_versions(&mut self, plan: &Plan) -> Result<()> {
        for delivery @ ServiceContent { service, directory, .. } in &plan.services {
            if !self.sites.contains_key(directory) {
                let site = self.create_version(delivery).map_err(|error| {
                    let _ = site::discard(&self.host.roots.join(directory));
                    Error::other(format!("the root of {service} cannot be created: {error}"))
                })?;
                self.sites.insert(directory.clone(), site);
            }
        }
        Ok(())
    }

    fn create_version(&self, delivery: &ServiceContent) -> Result<InstalledFiles> {
        let original = self
            .sites
            .get(&delivery.service)
            .ok_or_else(|| Error::other("the image's root cannot be read"))?;
        let previous = self.sites.get(&delivery.previous).unwrap_or(original);
        let directory = self.host.roots.join(&delivery.directory);
        site::discard(&directory)?;
        let mut site =
            InstalledFiles::new(&self.host, delivery.id, &delivery.directory, &delivery.at)?;
        match &delivery.index {
            Some(index) => root::create(
                &directory,
                &root::read_index(&self.store.path(&index.id))?,
                &self.store,
            )?,
            None => site.copy(original)?,
        }
        site.complete(delivery.listing.as_ref().unwrap_or(&previous.active), &self.store)?;
        Ok(site)
    }

    /// Removes the directories that belong neither to the image nor to a change, and are not
    /// `used`.
    pub(super) fn remove_versions(&mut self, used: &[String]) -> Result<()> {
        let updates = self.active.iter().chain(self.offer.iter().map(|offer| &offer.update));
        let planned: Vec<_> = updates
            .flat_map(|update| &update.plan.services)
            .map(|service| &service.directory)
            .collect();
        let is_unused = |name: &String, _: &mut InstalledFiles| {
            name.contains('@')
                && !planned.contains(&name)
                && !used.iter().any(|path| self.host.roots.join(name) == *path)
        };
        self.sites.extract_if(.., is_unused).try_for_each(|(_, site)| site.discard())
    }
}
