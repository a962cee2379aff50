//! `[[syslog]]`: a server that gets every event, and the services' output.

use kodo_config_derive::Documented;
use kodo_settings::monitoring::{Syslog, SyslogTransport};
use serde::Deserialize;
use toml::Spanned;

use super::reader::ChannelReader;
use super::server::Host;
use crate::shared::check::optional_value;
use crate::shared::entry::Entry;
use crate::shared::value::{Choice, Name, Text};

/// A syslog server to which the nodes send every event; see
/// [monitoring](../operate/monitoring.md#syslog).
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(super) struct Table {
    /// The channel's name in events.
    ///
    /// Default: `syslog-1`, ...
    name: Option<Text<Name>>,
    /// An IP address, or a name if `[cluster]` has `dns`.
    host: Text<Host>,
    /// The server's port.
    ///
    /// Default: `514`; `6514` with TLS
    port: Option<Spanned<u16>>,
    /// `"udp"`, `"tcp"`, `"tls"`.
    ///
    /// Default: `"udp"`
    transport: Option<Text<Transport>>,
    /// PEM certificates of the only authorities to trust.
    ///
    /// Default: public authorities
    ca_file: Option<Spanned<String>>,
    /// `"daemon"`, `"user"`, `"local0"` to `"local7"`.
    ///
    /// Default: `"daemon"`
    facility: Option<Text<Facility>>,
    /// Also send the services' output.
    ///
    /// Default: `true`
    output: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Transport {
    Udp,
    Tcp,
    Tls,
}

impl Choice for Transport {
    const WHAT: &'static str = "a transport for syslog";
    const WORDS: &'static [(&'static str, Self)] =
        &[("udp", Self::Udp), ("tcp", Self::Tcp), ("tls", Self::Tls)];
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Facility(pub(super) u8);

const DAEMON: Facility = Facility(3);

impl Choice for Facility {
    const WHAT: &'static str = "a syslog facility";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("user", Self(1)),
        ("daemon", DAEMON),
        ("local0", Self(16)),
        ("local1", Self(17)),
        ("local2", Self(18)),
        ("local3", Self(19)),
        ("local4", Self(20)),
        ("local5", Self(21)),
        ("local6", Self(22)),
        ("local7", Self(23)),
    ];
}

/// Checks one `[[syslog]]` table.
pub(super) fn read(reader: &mut ChannelReader<'_, '_>, entry: &Entry<Table>) -> Option<Syslog> {
    let table = &entry.value;
    let name = reader.channel_name(&entry.span, &table.name);
    let transport = optional_value(reader.sink, table.transport.clone()).unwrap_or(Transport::Udp);
    let has_tls = transport == Transport::Tls;
    let server = reader.server(&table.host, &table.port, if has_tls { 6514 } else { 514 });
    let facility = optional_value(reader.sink, table.facility.clone()).unwrap_or(DAEMON).0;
    let trust = reader.read_ca_file(&table.ca_file, has_tls)?;
    let transport = match transport {
        Transport::Udp => SyslogTransport::Udp,
        Transport::Tcp => SyslogTransport::Tcp,
        Transport::Tls => SyslogTransport::Tls(trust),
    };
    Some(Syslog {
        name,
        server: server?,
        transport,
        facility,
        output: table.output.unwrap_or(true),
    })
}
