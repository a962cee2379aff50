//! The checks that the tables of this directory share: names, servers, secrets and authorities.

use core::ops::{Range, RangeInclusive};
use core::time::Duration;

use kodo_settings::Secret;
use kodo_settings::monitoring::{Server, TrustedAuthorities};
use toml::Spanned;

use super::server::Host;
use crate::cluster::Cluster;
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{read_port_number, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::password;
use crate::shared::secrets::{FileKind, LoadError, Loader};
use crate::shared::value::{Name, Text};

/// The most tables of one kind. Each costs a node a thread.
const MAX_TABLES: usize = 4;
/// Bytes of all `ca_file`s together. A node passes all settings on in one message of 96 KiB.
const MAX_CA_BYTES: usize = 32 * 1024;
/// The shortest time between two `all-well` messages.
const MIN_ALL_WELL_INTERVAL: Duration = Duration::from_secs(10);
/// Bytes of a password.
pub(super) const MAX_PASSWORD: usize = 255;

/// Reads the tables of alert channels, and the secrets and certificates that a table names.
pub(crate) struct ChannelReader<'r, 's> {
    pub(super) sink: &'r mut DiagnosticSink<'s>,
    cluster: &'r Cluster,
    load: Loader<'r>,
    /// The name of the current table if it has none: `mail-2`.
    default_name: String,
    names: Vec<Spanned<String>>,
    authorities: usize,
    pub(super) all_well: Vec<(String, Duration)>,
}

impl<'r, 's> ChannelReader<'r, 's> {
    pub(crate) fn new(
        sink: &'r mut DiagnosticSink<'s>,
        cluster: &'r Cluster,
        load: Loader<'r>,
    ) -> Self {
        Self {
            sink,
            cluster,
            load,
            default_name: String::new(),
            names: Vec::new(),
            authorities: 0,
            all_well: Vec::new(),
        }
    }

    /// Reads the tables of one kind.
    pub(super) fn each<T, U>(
        &mut self,
        kind: &str,
        tables: &[Entry<T>],
        read: impl Fn(&mut Self, &Entry<T>) -> Option<U>,
    ) -> Vec<U> {
        if let Some(first) = tables.get(MAX_TABLES) {
            let message = format!("there are {} `[[{kind}]]` tables", tables.len());
            self.sink.error(first, message).help(format!("keep {MAX_TABLES} of them"));
        }
        let one = |(number, table)| {
            self.default_name = format!("{}-{number}", kind.trim_start_matches("snmp."));
            read(self, table)
        };
        (1..=MAX_TABLES).zip(tables).filter_map(one).collect()
    }

    /// Reports a table that cannot work, because the cluster has no API.
    pub(super) fn require_api(&mut self, table: &Range<usize>) {
        if self.cluster.admin.is_none() && !self.sink.has_errors() {
            self.sink
                .error(table, "this table needs `[admin]`")
                .because("SNMP, syslog and alerts read the node's state from its API")
                .help("add `[admin]` with a `tokens_file`");
        }
    }

    /// The name of a channel. It is unique among all kinds, because events name only the channel.
    pub(super) fn channel_name(
        &mut self,
        table: &Range<usize>,
        name: &Option<Text<Name>>,
    ) -> String {
        self.require_api(table);
        let name = name.clone().and_then(|name| take_parsed(self.sink, name));
        let name = name.map_or_else(
            || Spanned::new(table.clone(), self.default_name.clone()),
            |name| Spanned::new(name.span(), name.into_inner().0),
        );
        if let Some(first) = self.names.iter().find(|known| known.get_ref() == name.get_ref()) {
            self.sink
                .error(&name, format!("two channels have the name `{}`", name.get_ref()))
                .see(first, "the first one")
                .help("give one of them another `name`");
        }
        self.names.push(name.clone());
        name.into_inner()
    }

    /// Checks and records a channel's `all_well_interval`, if it has one. That is the time between
    /// the `all-well` messages that a healthy cluster sends to the channel, so that an external
    /// service can raise an alarm when they stop.
    pub(super) fn add_all_well_interval(
        &mut self,
        channel: &str,
        interval: &Option<Text<Duration>>,
    ) {
        let Some(interval) = interval.clone().and_then(|interval| take_parsed(self.sink, interval))
        else {
            return;
        };
        if *interval.get_ref() < MIN_ALL_WELL_INTERVAL {
            self.sink
                .error(&interval, "this interval is too short")
                .help("write \"10s\" or more, such as \"5min\" or \"24h\"");
        }
        self.all_well.push((channel.to_owned(), interval.into_inner()));
    }

    /// Checks `host` and `port`. `standard` is the default port.
    pub(super) fn server(
        &mut self,
        host: &Text<Host>,
        given: &Option<Spanned<u16>>,
        standard: u16,
    ) -> Option<Server> {
        let port = read_port_number(
            self.sink,
            given.clone(),
            standard,
            "omit `port` for the standard one",
        );
        let host = take_parsed(self.sink, host.clone())?;
        self.check_resolvable(host.span(), host.get_ref());
        Some(Server { host: host.into_inner().0, port })
    }

    /// Refuses a host name if the cluster has no name server.
    pub(super) fn check_resolvable(&mut self, place: Range<usize>, host: &Host) {
        if host.is_name() && self.cluster.dns.is_empty() {
            self.sink
                .error(place, format!("nodes cannot resolve the name {}", host.0))
                .because("the file has no name server")
                .help("write `dns = [\"ADDRESS\"]` into `[cluster]`, or use an IP address");
        }
    }

    /// Loads a file that a table names, or reports why it cannot be read.
    fn read_file(&mut self, file: &Spanned<String>) -> Option<String> {
        let path = file.get_ref();
        let text = (self.load)(FileKind::Sealed, path).map_err(|error| {
            let LoadError::Unreadable(why) = error else { return };
            self.sink
                .error(file, format!("{path:?} cannot be read: {why}"))
                .help("write the file's path, relative to the cluster file");
        });
        text.ok()
    }

    /// Reads a secret from a file of one line, whose length must be within `bytes`. Otherwise
    /// reports an error, in which `what` names the secret.
    pub(crate) fn read_secret(
        &mut self,
        file: &Spanned<String>,
        what: &str,
        bytes: RangeInclusive<usize>,
    ) -> Option<Secret> {
        let why = match password::read(&self.read_file(file)?) {
            Ok(line) if bytes.contains(&line.expose().len()) => return Some(line),
            Ok(line) if line.expose().len() < *bytes.start() => "it is too short".to_owned(),
            Ok(_) => "it is too long".to_owned(),
            Err(why) => why,
        };
        self.sink
            .error(file, format!("{:?} does not contain {what}: {why}", file.get_ref()))
            .help(format!("write one line of {} to {} bytes", bytes.start(), bytes.end()));
        None
    }

    /// The authorities of a `ca_file`. Only its certificates are kept.
    pub(super) fn read_ca_file(
        &mut self,
        file: &Option<Spanned<String>>,
        has_tls: bool,
    ) -> Option<TrustedAuthorities> {
        const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
        const END: &str = "-----END CERTIFICATE-----";
        let Some(file) = file else {
            return Some(TrustedAuthorities::Public);
        };
        if !has_tls {
            self.sink
                .error(file, "`ca_file` has no effect without TLS")
                .help("use TLS, or remove it");
            return None;
        }
        let text = self.read_file(file)?;
        let bodies = text.split(BEGIN).skip(1).filter_map(|rest| Some(rest.split_once(END)?.0));
        let pem: String = bodies.map(|body| format!("{BEGIN}{body}{END}\n")).collect();
        self.authorities += pem.len();
        if pem.is_empty() || text.contains("PRIVATE KEY-----") {
            self.sink
                .error(file, format!("{:?} is not a file of certificates", file.get_ref()))
                .help("name the PEM file of the authority that issued the server's certificate, without its key");
        } else if self.authorities > MAX_CA_BYTES {
            self.sink
                .error(file, format!("all `ca_file`s together exceed {MAX_CA_BYTES} bytes"))
                .help("keep only the server's authority; omit `ca_file` for a public one");
        }
        Some(TrustedAuthorities::Only(pem))
    }

    /// Returns a text that is sent as it is. Reports an error unless it is one line whose length is
    /// within `bytes`.
    pub(super) fn checked_line(
        &mut self,
        text: &Spanned<String>,
        bytes: RangeInclusive<usize>,
    ) -> String {
        let line = text.get_ref();
        if !bytes.contains(&line.len()) || line.contains(char::is_control) {
            self.sink
                .error(text, "this text has the wrong length, or contains a control character")
                .help(format!("write one line of {} to {} bytes", bytes.start(), bytes.end()));
        }
        line.clone()
    }
}
