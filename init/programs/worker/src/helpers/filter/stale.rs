//! Ends the flows whose translation a new cluster file has changed.
//!
//! The kernel asks the rules only for the first packet, so a steady flow of UDP would keep its old
//! translation for ever. A TCP connection cannot change its server, and is left alone.

use std::time::Duration;

use kodo_settings::filter::{FORWARDED, Translations};
use kodo_sys::Result;
use kodo_sys::conntrack::{ConntrackSocket, Entry, TCP, Tuple};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Whether the new rules translate a flow's destination or source differently from the old ones,
/// and its entry does not match them. `both` is `[old, new]`.
fn is_stale(flow: Tuple, entry: &Entry, both: [&Translations; 2]) -> bool {
    let client = flow.from.ip();
    let server = entry.reply.from;
    let [old_server, new_server] =
        both.map(|rules| rules.destination(flow.protocol, client, flow.to));
    let [old_sources, new_sources] = both.map(|rules| rules.sources(client, server.ip()));
    let has_new_source = entry.reply.to.ip() == *new_sources.first().unwrap_or(&client);
    (old_server != new_server && server != new_server)
        || (old_sources != new_sources && !has_new_source && entry.mark & FORWARDED != 0)
}

/// Deletes the tracked flows, except TCP, whose NAT has changed from `old` to `new`. The next
/// packet of each flow is then translated by the new rules.
pub(super) fn remove(old: &Translations, new: &Translations) -> Result<()> {
    // A node without a standby has no spacers yet. Adding fails only while the table is full.
    let _ = crate::conntrack::add_spacers();
    let mut table = ConntrackSocket::open(TIMEOUT)?;
    let mut result = Ok(());
    ConntrackSocket::open(TIMEOUT)?.dump(0, |(flow, entry)| {
        if flow.protocol != TCP
            && entry.is_some_and(|entry| is_stale(flow, &entry, [old, new]))
            && result.is_ok()
        {
            result = table.apply(&[(flow, None)]);
        }
    })?;
    result
}
