//! Where a node sends events, and its SNMP agent: `[snmp]`, `[[syslog]]`, `[[webhook]]` and
//! `[[mail]]`.

pub(crate) mod changes;
pub(crate) mod mail;
pub(crate) mod reader;
mod server;
mod snmp;
mod syslog;

/// Warns if a request log is enabled without a syslog server. `place` is the span of the first
/// `request_log` key.
pub(crate) fn warn_if_request_log_lacks_syslog(
    sink: &mut DiagnosticSink<'_>,
    place: Option<core::ops::Range<usize>>,
    cluster: &Cluster,
) {
    let logs = cluster.services.iter().any(|service| service.request_log)
        || cluster.proxies.iter().any(|proxy| proxy.request_log);
    if let Some(place) = place.filter(|_| logs && cluster.monitoring.syslog.is_empty()) {
        sink.warning(place, "no syslog server receives the request log")
            .because("a node has no log files")
            .help("add a `[[syslog]]`");
    }
}
#[cfg(test)]
mod tests;
pub(crate) mod webhook;

use self::reader::ChannelReader;
use self::snmp::{TrapTable, UserTable};
use crate::cluster::Cluster;
use crate::diagnostic::DiagnosticSink;
use crate::shared::entry::Entry;
use crate::shared::secrets::Loader;
use crate::shared::table::{Catalogue, Table};

pub use kodo_settings::monitoring::*;

/// The tables as they are in the file.
#[derive(Debug)]
pub(crate) struct Tables {
    snmp: Option<snmp::Tables>,
    syslog: Vec<Entry<syslog::Table>>,
    webhooks: Vec<Entry<webhook::Table>>,
    mail: Vec<Entry<mail::Table>>,
}

/// Passes the struct of each table to the catalogue.
pub(crate) fn visit_tables(tables: &mut impl Catalogue) {
    tables.add::<snmp::Table>("[snmp]");
    tables.add::<UserTable>("[[snmp.user]]");
    tables.add::<TrapTable>("[[snmp.trap]]");
    tables.add::<syslog::Table>("[[syslog]]");
    tables.add::<webhook::Table>("[[webhook]]");
    tables.add::<mail::Table>("[[mail]]");
}

/// Takes the tables out of the file.
pub(crate) fn take_tables(sink: &mut DiagnosticSink<'_>, root: &mut Table<'_>) -> Tables {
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

/// Checks the tables against the rest of the file. Also returns each channel's `all_well_interval`.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: &Tables,
    cluster: &Cluster,
    load: Loader<'_>,
) -> (Monitoring, Vec<(String, core::time::Duration)>) {
    let mut reader = ChannelReader::new(sink, cluster, load);
    let monitoring = Monitoring {
        snmp: tables.snmp.as_ref().map(|tables| snmp::read(&mut reader, tables)),
        syslog: reader.each("syslog", &tables.syslog, syslog::read),
        webhooks: reader.each("webhook", &tables.webhooks, webhook::read),
        mail: reader.each("mail", &tables.mail, mail::read),
    };
    (monitoring, reader.all_well)
}
