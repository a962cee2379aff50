//! What the old site did for its clients, including the parts that cannot be converted. The new
//! cluster file is checked against this record.

use std::net::IpAddr;

use kodo_config::filter::packet::Packet;

use super::network::Interface;
use crate::model::note::SourceLocation;
use crate::model::section::TomlKeys;

#[derive(Clone, Debug, Default)]
pub(crate) struct SiteBehaviour {
    pub(crate) listeners: Vec<Listener>,
    pub(crate) servers: Vec<Server>,
    pub(crate) flows: Vec<RoutedConnection>,
    /// keepalived's checks that no service has taken over.
    pub(crate) local_checks: Vec<LocalCheck>,
    /// The tracked interfaces: the VIPs moved when one of them lost its carrier.
    pub(crate) tracked: Vec<(Interface, SourceLocation)>,
}

/// An address and a range of ports on which the old machines listened.
#[derive(Clone, Debug)]
pub(crate) struct Listener {
    pub(crate) place: SourceLocation,
    /// As notes name it.
    pub(crate) label: String,
    /// `None` for all addresses.
    pub(crate) address: Option<IpAddr>,
    pub(crate) ports: (u16, u16),
    pub(crate) is_udp: bool,
    /// The recipe of its program; `None` for a balancer or proxy.
    pub(crate) recipe: Option<&'static str>,
    /// Whether the cluster file lists these ports, so that a packet filter opens them.
    pub(crate) is_listed: bool,
}

impl Listener {
    /// Whether other hosts can reach this listener: it is not bound to a loopback address.
    pub(crate) fn is_public(&self) -> bool {
        !self.address.is_some_and(|address| address.is_loopback())
    }

    /// Whether it listens on this address, or on all addresses.
    pub(crate) fn is_at(&self, address: IpAddr) -> bool {
        self.address.is_none_or(|own| own == address)
    }
}

/// A server that the old site relied on.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) place: SourceLocation,
    /// The server's address as written in the old file.
    pub(crate) written: String,
    pub(crate) host: OldHost,
    pub(crate) port: Option<u16>,
    /// The index in `listeners` of the balancer or proxy in front of this server. `None` if the
    /// server is named in a service's own configuration files.
    pub(crate) behind: Option<usize>,
}

#[derive(Clone, Debug)]
pub(crate) enum OldHost {
    Address(IpAddr),
    Name(String),
    UnixSocket,
}

/// A connection that the old machines routed from one LAN to another.
#[derive(Clone, Debug)]
pub(crate) struct RoutedConnection {
    /// The rule that allowed it.
    pub(crate) place: SourceLocation,
    pub(crate) label: String,
    pub(crate) packet: Packet,
    /// The place and the text of the rule that translated the connection's source address.
    pub(crate) translation: Option<(SourceLocation, String)>,
}

/// keepalived's check of a program on its own machine.
#[derive(Clone, Debug)]
pub(crate) struct LocalCheck {
    pub(crate) place: SourceLocation,
    /// As notes name it.
    pub(crate) label: String,
    /// Its name and command, which may hold a secret.
    pub(crate) text: String,
    /// The process whose existence it tested, if that is all it did.
    pub(crate) process: Option<String>,
    /// The name and the configuration file of its program, if that can be imported.
    pub(crate) program: Option<(&'static str, &'static str)>,
    /// Keys of `[service.probe]`.
    pub(crate) probe: TomlKeys,
}
