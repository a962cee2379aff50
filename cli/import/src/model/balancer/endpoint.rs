//! An address with a port, as the old programs write it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use crate::model::names::is_in;

/// The usual names in `/etc/services`. The old machine's own file is not available.
const PORTS: [(&str, u16); 27] = [
    ("ftp-data", 20),
    ("ftp", 21),
    ("ssh", 22),
    ("telnet", 23),
    ("smtp mail", 25),
    ("domain dns", 53),
    ("tftp", 69),
    ("http www www-http", 80),
    ("pop3 pop-3", 110),
    ("nntp", 119),
    ("ntp", 123),
    ("imap imap2", 143),
    ("ldap", 389),
    ("https", 443),
    ("smtps ssmtp submissions", 465),
    ("syslog", 514),
    ("submission", 587),
    ("ldaps", 636),
    ("imaps", 993),
    ("pop3s", 995),
    ("radius", 1812),
    ("radius-acct radacct", 1813),
    ("squid", 3128),
    ("mysql", 3306),
    ("sip", 5060),
    ("postgresql postgres", 5432),
    ("http-alt webcache", 8080),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) address: IpAddr,
    pub(crate) port: Option<u16>,
}

impl Endpoint {
    /// Parses `ADDRESS`, `ADDRESS:PORT` or `[ADDRESS]:PORT`.
    pub(crate) fn parse(written: &str) -> Result<Self, &'static str> {
        match written.rsplit_once(':') {
            Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
                Self::from_host_and_port(host, port)
            }
            _ => Self::from_host_and_port(written, ""),
        }
    }

    /// Parses a numeric host and a port. An empty port, or 0, means that there is none.
    pub(crate) fn from_host_and_port(host: &str, port_text: &str) -> Result<Self, &'static str> {
        let address = match host.trim_matches(['[', ']']) {
            "localhost" => IpAddr::from([127, 0, 0, 1]),
            host => host.parse().map_err(
                |_| "not a numeric address, and nodes do not use DNS: write the address instead",
            )?,
        };
        let port = match port_text {
            "" | "0" => None,
            _ => Some(
                parse_port(port_text).ok_or("its port is not known: write a number up to 65535")?,
            ),
        };
        Ok(Self { address, port })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => SocketAddr::new(self.address, port).fmt(f),
            None => self.address.fmt(f),
        }
    }
}

/// Parses a port's number or name.
pub(crate) fn parse_port(written: &str) -> Option<u16> {
    let named = PORTS.iter().find(|(names, _)| is_in(names, written)).map(|(_, port)| *port);
    named.or(written.parse().ok()).filter(|port| *port > 0)
}
