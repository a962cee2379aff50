//! Power fencing (STONITH): powers machines off and on through their BMCs.
//!
//! | part | owns |
//! | --- | --- |
//! | [`Device`] | one BMC, or one power supply: its address, user and timeout |
//! | `switch` | a command to a device, repeated until its status confirms it or the timeout expires |
//! | [`levels`] | a command to a machine, whose devices are tried level by level |
//! | `ipmi`, `redfish` | the two protocols |
//!
//! Everything blocks. A machine counts as off only if a BMC that accepted the password reports so.
//! A BMC's responses are outside input: decoders are total, sizes are bounded, and none of their
//! text enters an error.

mod deadline;
mod error;
mod ipmi;
pub mod levels;
mod redfish;
mod switch;

pub use error::Error;
pub use kodo_settings::Secret;
pub use kodo_settings::fence::{Device, Protocol};

pub use switch::{Bmc, Permission, Power};

/// Entry points for fuzzing. Each feeds any bytes to all decoders of its protocol.
#[doc(hidden)]
pub mod fuzz {
    pub use crate::ipmi::fuzz::{decode as ipmi, examples as ipmi_examples};
    pub use crate::redfish::fuzz as redfish;
}
