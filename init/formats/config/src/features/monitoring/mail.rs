//! `[[mail]]`: an SMTP server that gets alerts.

use kodo_config_derive::Documented;
use kodo_settings::Secret;
use kodo_settings::monitoring::{Mail, MailTls};
use serde::Deserialize;
use toml::Spanned;

use super::reader::{ChannelReader, MAX_PASSWORD};
use super::server::{Host, is_domain};
use crate::shared::check::{optional_value, take_all, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::value::{Choice, Name, Parse, ParseError, Text};

/// The most recipients of one table. More belong on a mailing list.
const MAX_RECIPIENTS: usize = 16;

impl Choice for MailTls {
    const WHAT: &'static str = "a way to encrypt mail";
    const WORDS: &'static [(&'static str, Self)] =
        &[("starttls", Self::StartTls), ("implicit", Self::Implicit), ("none", Self::None)];
}

/// An SMTP server through which the nodes send alerts by mail; see
/// [monitoring](../operate/monitoring.md#mail).
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(super) struct Table {
    /// The channel's name in events.
    ///
    /// Default: `mail-1`, ...
    name: Option<Text<Name>>,
    /// An IP address, or a name if `[cluster]` has `dns`.
    host: Text<Host>,
    /// The server's port.
    ///
    /// Default: `587`, `465` or `25`, by `tls`
    port: Option<Spanned<u16>>,
    /// `"starttls"`, `"implicit"`, `"none"`. With `"starttls"`, no mail is sent to a server that
    /// does not offer STARTTLS.
    ///
    /// Default: `"starttls"`
    tls: Option<Text<MailTls>>,
    /// PEM certificates of the only authorities to trust.
    ///
    /// Default: public authorities
    ca_file: Option<Spanned<String>>,
    /// The user for AUTH PLAIN or LOGIN. Requires TLS.
    ///
    /// Default: no login
    user: Option<Spanned<String>>,
    /// That user's password.
    password_file: Option<Spanned<String>>,
    /// The sender's address.
    from: Text<MailAddress>,
    /// A list of up to 16 addresses.
    to: Spanned<Vec<Text<MailAddress>>>,
    /// The time between two [messages from a healthy
    /// cluster](../operate/monitoring.md#a-dead-mans-switch), from `"10s"`.
    ///
    /// Default: none
    all_well_interval: Option<Text<core::time::Duration>>,
}

#[derive(Clone, Debug)]
pub(crate) struct MailAddress(pub(crate) String);

impl Parse for MailAddress {
    const WHAT: &'static str = "a mail address in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let is_atom = |atom: &str| {
            let allowed =
                |letter: char| letter.is_ascii_alphanumeric() || "#$&'*+-/=?^_{}~".contains(letter);
            !atom.is_empty() && atom.chars().all(allowed)
        };
        let (user, domain) = text.split_once('@').unwrap_or_default();
        // The limits of RFC 5321, section 4.5.3.1.
        if text.len() <= 254
            && user.len() <= 64
            && user.split('.').all(is_atom)
            && is_domain(domain)
        {
            Ok(MailAddress(text.to_owned()))
        } else {
            Err(ParseError::new(
                format!("{text:?} is not a mail address"),
                "write `user@domain` in ASCII, without a display name",
            ))
        }
    }
}

/// Checks one `[[mail]]` table.
pub(super) fn read(reader: &mut ChannelReader<'_, '_>, entry: &Entry<Table>) -> Option<Mail> {
    let table = &entry.value;
    let name = reader.channel_name(&entry.span, &table.name);
    reader.add_all_well_interval(&name, &table.all_well_interval);
    let tls = optional_value(reader.sink, table.tls.clone()).unwrap_or(MailTls::StartTls);
    let standard = match tls {
        MailTls::StartTls => 587,
        MailTls::Implicit => 465,
        MailTls::None => 25,
    };
    let server = reader.server(&table.host, &table.port, standard);
    let trust = reader.read_ca_file(&table.ca_file, tls != MailTls::None);
    let login = read_login(reader, table, tls);
    let count = table.to.get_ref().len();
    if !(1..=MAX_RECIPIENTS).contains(&count) {
        let help = format!("write 1 to {MAX_RECIPIENTS} addresses");
        reader.sink.error(&table.to, format!("there are {count} recipients")).help(help);
    }
    let to = take_all(reader.sink, Some(table.to.get_ref().clone()));
    let to = to.into_iter().map(|address| address.into_inner().0).collect();
    let from = take_parsed(reader.sink, table.from.clone())?.into_inner().0;
    Some(Mail { name, server: server?, tls, trust: trust?, login, from, to })
}

/// The user and the password. `None` without a login, or after an error.
fn read_login(
    reader: &mut ChannelReader<'_, '_>,
    table: &Table,
    tls: MailTls,
) -> Option<(String, Secret)> {
    match (&table.user, &table.password_file) {
        (None, None) => {}
        (Some(one), None) | (None, Some(one)) => {
            let message = "a login needs `user` and `password_file`";
            reader.sink.error(one, message).help("write both, or neither");
        }
        (Some(_), Some(file)) if tls == MailTls::None => {
            reader
                .sink
                .error(file, "the password would be sent in clear text")
                .help("write `tls = \"starttls\"`, or use a relay that needs no login");
        }
        (Some(user), Some(file)) => {
            let user = reader.checked_line(user, 1..=MAX_PASSWORD);
            return Some((user, reader.read_secret(file, "a password", 1..=MAX_PASSWORD)?));
        }
    }
    None
}
