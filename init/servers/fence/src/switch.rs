//! Commands to one device.
//!
//! Owns the repetitions. A command is done when the device's status says so, because controllers
//! accept commands that take seconds, or fail. Whatever goes wrong before that, the command begins
//! anew with a fresh session until the device's timeout.

use std::fmt;
use std::time::Duration;

use crate::deadline::Deadline;
use crate::{Device, Error, Protocol, ipmi, redfish};

/// Pause before a command begins anew, and between two looks at the status.
const PAUSE: Duration = Duration::from_millis(250);
/// Time after which a command without effect is sent again. It doubles each time. Some BMCs accept
/// and ignore "on" for a few seconds after "off".
const RESEND: Duration = Duration::from_secs(3);

/// Whether a machine has power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    /// It runs.
    On,
    /// It is off.
    Off,
    /// It is on its way from one to the other, or in a state that the standard does not have.
    Changing,
}

/// Whether a BMC would let its user control the power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// The user has the privilege.
    Granted,
    /// The user can only read.
    Denied,
    /// The BMC does not disclose it.
    Unknown,
}

impl fmt::Display for Power {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Power::On => "on",
            Power::Off => "off",
            Power::Changing => "changing",
        })
    }
}

/// A conversation with a controller.
enum Session<'d> {
    Ipmi(ipmi::Session),
    Redfish(redfish::Session<'d>),
}

impl Session<'_> {
    fn open(device: &Device, deadline: Deadline) -> Result<Session<'_>, Error> {
        Ok(match &device.protocol {
            Protocol::Ipmi => Session::Ipmi(ipmi::Session::open(device, deadline)?),
            Protocol::Redfish { system } => {
                Session::Redfish(redfish::Session::open(device, system.as_deref(), deadline)?)
            }
        })
    }

    fn power(&mut self) -> Result<Power, Error> {
        match self {
            Session::Ipmi(session) => session.power(),
            Session::Redfish(session) => session.power(),
        }
    }

    fn set_power(&mut self, on: bool) -> Result<(), Error> {
        match self {
            Session::Ipmi(session) => session.set_power(on),
            Session::Redfish(session) => session.set_power(on),
        }
    }
}

/// The commands of a BMC.
pub trait Bmc {
    /// Whether the machine has power.
    ///
    /// # Errors
    /// If the controller did not say so within the timeout.
    fn status(&self) -> Result<Power, Error>;

    /// Whether the user may control the power. Changes nothing.
    #[must_use]
    fn permission(&self) -> Permission;

    /// Switches the machine off at once. Done when the status says so, and if it is off already.
    ///
    /// # Errors
    /// If the status did not say so within the timeout. The machine may be off all the same.
    fn off(&self) -> Result<(), Error>;

    /// Switches the machine on. Done when the status says so, and if it is on already.
    ///
    /// # Errors
    /// If the status did not say so within the timeout. The machine may be on all the same.
    fn on(&self) -> Result<(), Error>;
}

impl Bmc for Device {
    fn status(&self) -> Result<Power, Error> {
        retry(self, |deadline| Session::open(self, deadline)?.power())
    }

    fn permission(&self) -> Permission {
        match self.protocol {
            // An IPMI session is opened with that privilege.
            Protocol::Ipmi => match self.status() {
                Ok(_) => Permission::Granted,
                Err(Error::Forbidden) => Permission::Denied,
                Err(_) => Permission::Unknown,
            },
            Protocol::Redfish { .. } => redfish::permission(self, Deadline::after(self.timeout)),
        }
    }

    fn off(&self) -> Result<(), Error> {
        switch(self, false)
    }

    fn on(&self) -> Result<(), Error> {
        switch(self, true)
    }
}

/// Switches the power on or off, and polls the status until it confirms that. The command is
/// repeated at growing intervals while nothing changes.
fn switch(device: &Device, on: bool) -> Result<(), Error> {
    let wanted = if on { Power::On } else { Power::Off };
    retry(device, |deadline| {
        let mut session = Session::open(device, deadline)?;
        if session.power()? == wanted {
            return Ok(());
        }
        session.set_power(on)?;
        let mut resend_interval = RESEND;
        let mut resend = Deadline::after(RESEND);
        let mut power = session.power()?;
        while power != wanted {
            if !deadline.pause(PAUSE) {
                return Err(Error::Unchanged(power));
            }
            let mut sent = Ok(());
            if power != Power::Changing && resend.left().is_none() {
                resend_interval *= 2;
                resend = Deadline::after(resend_interval);
                sent = session.set_power(on);
            }
            power = match sent.and_then(|()| session.power()) {
                // The time was up before the answer came.
                Err(Error::Silent) if deadline.left().is_none() => {
                    return Err(Error::Unchanged(power));
                }
                result => result?,
            };
        }
        Ok(())
    })
}

/// Calls `attempt` until it succeeds, fails with a final error, or the device's timeout has passed.
fn retry<T>(
    device: &Device,
    mut attempt: impl FnMut(Deadline) -> Result<T, Error>,
) -> Result<T, Error> {
    let deadline = Deadline::after(device.timeout);
    let mut previous_error = None;
    loop {
        let error = match attempt(deadline) {
            Err(error) if !error.is_final() => error,
            result => return result,
        };
        // Silence may only mean that the time is up. An earlier error says more.
        let error = match error {
            Error::Silent => previous_error.take().unwrap_or(error),
            error => error,
        };
        if !deadline.pause(PAUSE) {
            return Err(error);
        }
        previous_error = Some(error);
    }
}
