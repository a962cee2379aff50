//! Where a node sends events, and its SNMP agent: `[snmp]`, `[[syslog]]`, `[[webhook]]` and
//! `[[mail]]`. Also the messages between PID 1 and the program that does this work.

mod changes;
mod mail;
mod reader;
mod server;
mod snmp;
mod syslog;
#[cfg(test)]
mod tests;
mod webhook;

use core::fmt;
use core::net::IpAddr;

use serde::{Deserialize, Serialize};

pub use mail::{Mail, MailTls};
pub use server::{Server, Trust};
pub use snmp::{Authentication, Privacy, Snmp, SnmpUser, Trap, TrapSecurity, engine_id};
pub use syslog::{Syslog, SyslogTransport};
pub use webhook::{Webhook, WebhookFormat};

use crate::cluster::Cluster;
use crate::diagnostic::Sink;
use crate::entry::Entry;
use crate::read::{Table, fields};
use crate::secrets::Loader;
use reader::Reader;

/// The checked settings, with their secrets. They enter the file's hash unless they are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitoring {
    /// The SNMP agent and the receivers of its notifications.
    pub snmp: Option<Snmp>,
    /// Syslog servers.
    pub syslog: Vec<Syslog>,
    /// Web servers that get alerts.
    pub webhooks: Vec<Webhook>,
    /// Mail servers that get alerts.
    pub mail: Vec<Mail>,
}

/// A secret from a file. Never shown.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hidden(pub String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hidden")
    }
}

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
    /// How far NTP has set the clock back since the boot.
    pub clock_set_back: core::time::Duration,
    /// The settings.
    pub monitoring: Monitoring,
}

/// From the notify process: the result of sending an alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// One of [`Monitoring::channels`], or `snmp` for the agent.
    pub channel: String,
    /// Whether it was sent.
    pub sent: bool,
    /// A line for the log.
    pub text: String,
}

/// The tables as they are in the file.
#[derive(Debug)]
pub(crate) struct Tables {
    snmp: Option<snmp::Tables>,
    syslog: Vec<Entry<syslog::Table>>,
    webhooks: Vec<Entry<webhook::Table>>,
    mail: Vec<Entry<mail::Table>>,
}

/// The headers of the tables, each with its keys.
pub(crate) fn vocabulary() -> Vec<(&'static str, Vec<&'static str>)> {
    vec![
        ("[snmp]", fields::<snmp::Table>()),
        ("[[snmp.user]]", fields::<snmp::UserTable>()),
        ("[[snmp.trap]]", fields::<snmp::TrapTable>()),
        ("[[syslog]]", fields::<syslog::Table>()),
        ("[[webhook]]", fields::<webhook::Table>()),
        ("[[mail]]", fields::<mail::Table>()),
    ]
}

/// Takes the tables out of the file.
pub(crate) fn tables(sink: &mut Sink<'_>, root: &mut Table<'_>) -> Tables {
    Tables {
        snmp: root.table(sink, "snmp", "[snmp]").and_then(|mut table| {
            let users = table.all(sink, "user", "[[snmp.user]]");
            let traps = table.all(sink, "trap", "[[snmp.trap]]");
            Some(snmp::Tables { own: table.read(sink, &["user", "trap"])?, users, traps })
        }),
        syslog: root.all(sink, "syslog", "[[syslog]]"),
        webhooks: root.all(sink, "webhook", "[[webhook]]"),
        mail: root.all(sink, "mail", "[[mail]]"),
    }
}

/// Checks the tables against the rest of the file.
pub(crate) fn read(
    sink: &mut Sink<'_>,
    tables: &Tables,
    cluster: &Cluster,
    load: Loader<'_>,
) -> Monitoring {
    let mut reader = Reader::new(sink, cluster, load);
    Monitoring {
        snmp: tables.snmp.as_ref().map(|tables| snmp::read(&mut reader, tables)),
        syslog: reader.each("syslog", &tables.syslog, syslog::read),
        webhooks: reader.each("webhook", &tables.webhooks, webhook::read),
        mail: reader.each("mail", &tables.mail, mail::read),
    }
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
        let traps = self.traps().iter().map(|it| &it.name);
        let syslog = self.syslog.iter().map(|it| &it.name);
        let webhooks = self.webhooks.iter().map(|it| &it.name);
        let mail = self.mail.iter().map(|it| &it.name);
        traps.chain(syslog).chain(webhooks).chain(mail).cloned().collect()
    }

    fn traps(&self) -> &[Trap] {
        self.snmp.as_ref().map_or(&[], |snmp| &snmp.traps)
    }
}
