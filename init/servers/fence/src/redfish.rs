//! Redfish: the power state of a system, and its reset.
//!
//! Owns the resources and their JSON, of which only a few fields are read. [`http`] does the
//! requests, and accepts any certificate.

mod account;
mod http;
mod path;

use serde_json::Value;

use self::http::Client;
use crate::deadline::Deadline;
use crate::{Device, Error, Permission, Power};

/// The collection of all systems of a BMC.
const SYSTEMS: &str = "/redfish/v1/Systems";

/// One system of a BMC.
pub(crate) struct Session<'d> {
    client: Client<'d>,
    /// The path of the system.
    system: String,
    /// The path of its reset action.
    reset: String,
}

impl<'d> Session<'d> {
    /// Finds the system with this id, or the only one.
    pub(crate) fn open(
        device: &'d Device,
        system: Option<&str>,
        deadline: Deadline,
    ) -> Result<Session<'d>, Error> {
        let client = Client::new(device, deadline)?;
        let system = match system {
            Some(id) => format!("{SYSTEMS}/{id}"),
            None => match &members(&fetch(&client, &mut SYSTEMS.to_owned())?)?[..] {
                [] => return Err(Error::NoSystem),
                [only] => only.clone(),
                several => return Err(Error::Ambiguous(several.len())),
            },
        };
        let reset = format!("{}/Actions/ComputerSystem.Reset", system.trim_end_matches('/'));
        Ok(Session { client, system, reset })
    }

    pub(crate) fn power(&mut self) -> Result<Power, Error> {
        let system = fetch(&self.client, &mut self.system)?;
        if let Some(reset) = reset_target(&system)? {
            self.reset = reset;
        }
        power(&system)
    }

    pub(crate) fn set_power(&mut self, on: bool) -> Result<(), Error> {
        let kind = if on { "On" } else { "ForceOff" };
        self.client.post(&mut self.reset, &format!("{{\"ResetType\":\"{kind}\"}}"))
    }
}

/// Whether the device's user may reset systems.
pub(crate) fn permission(device: &Device, deadline: Deadline) -> Permission {
    let client = Client::new(device, deadline);
    let found = client.and_then(|client| account::permission(&client, &device.user));
    found.unwrap_or(Permission::Unknown)
}

/// Fetches a resource as JSON. After a redirect, `path` is where it was found.
fn fetch(client: &Client<'_>, path: &mut String) -> Result<Value, Error> {
    serde_json::from_slice(&client.get(path)?).map_err(|_| Error::Foreign("not JSON"))
}

/// The path that a reference points to.
fn link(reference: &Value) -> Result<String, Error> {
    path::checked(reference["@odata.id"].as_str().unwrap_or_default())
}

/// The paths of a collection's members.
fn members(collection: &Value) -> Result<Vec<String>, Error> {
    collection["Members"].as_array().into_iter().flatten().map(link).collect()
}

/// The path of a system's reset action, if it names one.
fn reset_target(system: &Value) -> Result<Option<String>, Error> {
    system["Actions"]["#ComputerSystem.Reset"]["target"].as_str().map(path::checked).transpose()
}

fn power(system: &Value) -> Result<Power, Error> {
    match system["PowerState"].as_str() {
        // A paused machine can resume at any time.
        Some("On" | "Paused") => Ok(Power::On),
        Some("Off") => Ok(Power::Off),
        Some(_) => Ok(Power::Changing),
        None => Err(Error::Foreign("a system without a power state")),
    }
}

/// Decodes `bytes` as each kind of resource, and as the location of a redirect.
///
/// # Panics
/// If a path is accepted that could not stand in a request.
pub fn fuzz(bytes: &[u8]) {
    let resource: Value = serde_json::from_slice(bytes).unwrap_or_default();
    let _ = (power(&resource), account::of(&resource, &resource));
    let bmc = ([192, 0, 2, 8], 443).into();
    let redirected = path::redirected(SYSTEMS, &String::from_utf8_lossy(bytes), bmc).ok();
    let paths = members(&resource).unwrap_or_default().into_iter();
    for path in paths.chain(reset_target(&resource).unwrap_or_default()).chain(redirected) {
        assert!(path.starts_with('/') && !path.contains([' ', '\r', '\n']), "{path:?}");
    }
}
