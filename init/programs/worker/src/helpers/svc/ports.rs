//! Keeps the restrictions of the services' ports in force. While they are not, nothing starts.

use std::fs::File;
use std::path::Path;

use kodo_sys::Result;
use kodo_sys::port_guard::{Grant, Guard, Restrictions};

use super::service::Service;

#[derive(Default)]
pub(super) struct Ports {
    /// After a failed update it still has the earlier rules, for the services that run.
    guard: Option<Guard>,
    wanted: Restrictions,
    pub(super) is_current: bool,
}

impl Ports {
    /// Sets the restrictions that the next [`Ports::enforce`] applies.
    pub(super) fn set_wanted(&mut self, restrictions: Restrictions) {
        self.wanted = restrictions;
        self.is_current = false;
    }

    /// Applies the restrictions and each service's exceptions. Attaches the guard
    /// to the cgroup `parent` when there is something to restrict.
    pub(super) fn enforce(&mut self, parent: &Path, services: &[Service]) -> Result<()> {
        let is_needed = !self.wanted.uses.is_empty()
            || services.iter().any(|service| !service.setup.ports.private.is_empty());
        if self.guard.is_none() && is_needed && !services.is_empty() {
            self.guard = Some(Guard::attach(&File::open(parent)?)?);
        }
        if let Some(guard) = &mut self.guard {
            let grants =
                services.iter().map(|service| (&service.cgroup.directory, &service.setup.ports));
            guard.set(&self.wanted, &grants.collect::<Vec<_>>())?;
        }
        self.is_current = true;
        Ok(())
    }

    /// Gives the cgroup of a command or job the exceptions of its service.
    pub(super) fn grant(&mut self, cgroup: &File, grant: &Grant) -> Result<()> {
        self.guard.as_mut().map_or(Ok(()), |guard| guard.grant(cgroup, grant))
    }
}
