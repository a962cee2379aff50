//! Where a node sends events, and its SNMP agent.

use core::fmt;
use core::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::Secret;
use sha2::{Digest as _, Sha256};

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

impl Monitoring {
    /// Whether the file has none of these settings.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Monitoring::default()
    }

    /// The names of all channels that get alerts.
    #[must_use]
    pub fn channels(&self) -> Vec<String> {
        let traps = self.traps().iter().map(|trap| &trap.name);
        let syslog = self.syslog.iter().map(|server| &server.name);
        let webhooks = self.webhooks.iter().map(|webhook| &webhook.name);
        let mail = self.mail.iter().map(|server| &server.name);
        traps.chain(syslog).chain(webhooks).chain(mail).cloned().collect()
    }

    /// The receivers of SNMP notifications.
    #[must_use]
    pub fn traps(&self) -> &[Trap] {
        self.snmp.as_ref().map_or(&[], |snmp| &snmp.traps)
    }
}

/// The first message to the notify process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifySetup {
    /// The cluster's name.
    pub cluster: String,
    /// This node's name.
    pub node: String,
    /// This node's addresses on its LAN and management ports.
    pub addresses: Vec<IpAddr>,
    /// The port of the API on 127.0.0.1.
    pub api_port: u16,
    /// A token that may read there.
    pub token: Secret,
    /// How far NTP has set the clock back since the boot.
    pub clock_set_back: core::time::Duration,
    /// The settings.
    pub monitoring: Monitoring,
    /// The channels that get a periodic message from a healthy cluster, each with its interval.
    pub all_well: Vec<(String, core::time::Duration)>,
}

/// Where a channel sends to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// An IP address without brackets, or a DNS name.
    pub host: String,
    /// The TCP or UDP port.
    pub port: u16,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The authorities that may have issued a server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustedAuthorities {
    /// Those of Mozilla's list.
    Public,
    /// Those of a `ca_file`, as PEM.
    Only(String),
}

/// A mail server that gets alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mail {
    /// The channel's name.
    pub name: String,
    /// Its address.
    pub server: Server,
    /// How the connection is encrypted.
    pub tls: MailTls,
    /// Who may have certified it.
    pub trust: TrustedAuthorities,
    /// The user and the password. Only with TLS.
    pub login: Option<(String, Secret)>,
    /// The sender's address.
    pub from: String,
    /// The recipients' addresses.
    pub to: Vec<String>,
}

/// How the connection to a mail server is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MailTls {
    /// After STARTTLS, which the server must offer.
    StartTls,
    /// From the first byte.
    Implicit,
    /// Not at all.
    None,
}

/// A syslog server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Syslog {
    /// The channel's name.
    pub name: String,
    /// Its address.
    pub server: Server,
    /// How it is reached.
    pub transport: SyslogTransport,
    /// The facility's number, below 24.
    pub facility: u8,
    /// Whether it gets the services' output too.
    pub output: bool,
}

/// How a syslog server is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyslogTransport {
    /// RFC 5426.
    Udp,
    /// RFC 6587, with octet counting.
    Tcp,
    /// RFC 5425.
    Tls(TrustedAuthorities),
}

/// A web server that gets alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// The channel's name.
    pub name: String,
    /// The URL's host and port.
    pub server: Server,
    /// Set for `https`.
    pub tls: Option<TrustedAuthorities>,
    /// The URL's path and query: printable ASCII without spaces.
    pub path: Secret,
    /// A bearer token, of the same characters; or `Basic`, a space and the credentials.
    pub token: Option<Secret>,
    /// The form of the body.
    pub format: WebhookFormat,
}

/// The body of a webhook's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WebhookFormat {
    /// The whole alert.
    Json,
    /// One line, for Slack's incoming webhooks and those that imitate them.
    Slack,
    /// An Adaptive Card, for a workflow of Microsoft Teams.
    Teams,
    /// One line for Discord.
    Discord,
    /// One line for Google Chat.
    GoogleChat,
    /// Problems and their ends, for PagerDuty's Events API v2. The token is the integration key.
    PagerDuty,
    /// Problems and their ends, for Alertmanager's API v2.
    Alertmanager,
}

/// The SNMP settings. The agent listens if there is a community or a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snmp {
    /// The agent's UDP port.
    pub port: u16,
    /// The community that may read by v1 and v2c.
    pub community: Option<Secret>,
    /// `sysContact`.
    pub contact: String,
    /// `sysLocation`.
    pub location: String,
    /// The users that may read by v3.
    pub users: Vec<SnmpUser>,
    /// The receivers of notifications.
    pub traps: Vec<Trap>,
}

/// An SNMPv3 user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnmpUser {
    /// Its name.
    pub name: String,
    /// How its messages are signed.
    pub authentication: Authentication,
    /// The password for that.
    pub password: Secret,
    /// How they are encrypted, with the password for that.
    pub privacy: Option<(Privacy, Secret)>,
}

/// The hash that signs SNMPv3 messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Authentication {
    /// HMAC-MD5-96, for old managers.
    Md5,
    /// HMAC-SHA-96.
    Sha1,
    /// HMAC-192-SHA-256.
    Sha256,
    /// HMAC-384-SHA-512.
    Sha512,
}

/// The cipher of SNMPv3 messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Privacy {
    /// RFC 3826.
    Aes128,
    /// As Net-SNMP's `AES-256`.
    Aes256,
}

/// A receiver of notifications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trap {
    /// The channel's name.
    pub name: String,
    /// Its address.
    pub server: Server,
    /// The version and its credentials.
    pub security: TrapSecurity,
    /// Whether it gets informs, which it acknowledges, and not traps.
    pub inform: bool,
    /// Whether it gets the traps of LINUX-HA-MIB too.
    pub linux_ha: bool,
}

/// The version of a notification, with its credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrapSecurity {
    /// With this community.
    V1(Secret),
    /// With this community.
    V2c(Secret),
    /// As this user.
    V3(SnmpUser),
}

/// A node's SNMPv3 engine id (RFC 3411): Net-SNMP's enterprise number, the format "octets", and
/// twelve bytes of the SHA-256 of `CLUSTER/NODE`.
#[must_use]
pub fn engine_id(cluster: &str, node: &str) -> Vec<u8> {
    [&[0x80, 0x00, 0x1f, 0x88, 5], &Sha256::digest(format!("{cluster}/{node}"))[..12]].concat()
}
