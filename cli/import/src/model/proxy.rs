//! A listener of a reverse proxy, with its routes.

use std::net::IpAddr;

use super::balancer::Endpoint;
use super::section::Section;
use crate::model::note::SourceLocation;

/// A listener.
#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    /// Unspecified if it listened on all addresses.
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
    /// Its tables, without the keys that name it and its VIP.
    pub(crate) section: Section,
}

impl Proxy {
    /// Its servers, with the emergency servers.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (Endpoint, &SourceLocation)> {
        let tables = self.section.inner.iter().flat_map(|route| route.inner.iter().chain([route]));
        tables.flat_map(|table| {
            let values =
                table.keys.iter().filter(|(key, _)| matches!(*key, "address" | "emergency"));
            values.filter_map(|(_, value)| {
                Some((Endpoint::parse(value.split('"').nth(1)?).ok()?, &table.place))
            })
        })
    }
}
