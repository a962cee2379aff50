//! Where a node sends events, and its SNMP agent.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::changes::Row;
use crate::cluster::Cluster;
use crate::diagnostic::Sink;
use crate::read::Table;
use crate::secrets::Loader;

/// The checked settings, with their secrets. They enter the file's hash unless they are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitoring {}

/// The first message to the notify process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The cluster's name.
    pub cluster: String,
    /// This node's name.
    pub node: String,
    /// This node's addresses on its LAN and management ports.
    pub addresses: Vec<IpAddr>,
    /// The port of the API on 127.0.0.1.
    pub api_port: u16,
    /// A token that may read there.
    pub token: String,
    /// The settings.
    pub monitoring: Monitoring,
}

/// From the notify process: the result of sending an alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// One of [`Monitoring::channels`].
    pub channel: String,
    /// Whether it was sent.
    pub sent: bool,
    /// A line for the log.
    pub text: String,
}

/// The tables as they are in the file.
#[derive(Debug)]
pub(crate) struct Tables {}

/// The headers of the tables, each with its keys.
pub(crate) fn vocabulary() -> Vec<(&'static str, Vec<&'static str>)> {
    Vec::new()
}

/// Takes the tables out of the file.
pub(crate) fn tables(_: &mut Sink<'_>, _: &mut Table<'_>) -> Tables {
    Tables {}
}

/// Checks the tables against the rest of the file.
pub(crate) fn read(_: &mut Sink<'_>, _: &Tables, _: &Cluster, _: Loader<'_>) -> Monitoring {
    Monitoring {}
}

impl Monitoring {
    /// Whether the file has none of these settings.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Monitoring::default()
    }

    /// The names of all channels that get alerts.
    #[must_use]
    pub fn channels(&self) -> Vec<String> {
        Vec::new()
    }

    /// All settings, for `kodo diff`. `old` are those of the running file.
    pub(crate) fn rows(&self, _old: Option<&Self>) -> Vec<Row> {
        Vec::new()
    }
}
