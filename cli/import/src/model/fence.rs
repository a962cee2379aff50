//! A fence device. The model stores no password, so that no output can contain a password.

use std::net::IpAddr;

use crate::model::note::SourceLocation;

/// The BMC of a node.
#[derive(Clone, Debug)]
pub(crate) struct Fence {
    /// The node that it powers off.
    pub(crate) node: String,
    pub(crate) kind: &'static str,
    /// Its address, or the host name that the old files have instead.
    pub(crate) address: Result<IpAddr, String>,
    pub(crate) port: Option<u16>,
    /// `None` if it is unknown, or would reveal the password.
    pub(crate) user: Option<String>,
    /// The id of the system in a Redfish service.
    pub(crate) system: Option<String>,
    pub(crate) place: SourceLocation,
}
