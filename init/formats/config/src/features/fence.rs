//! `[[node.fence]]`: the BMCs that power a node off.

use core::net::IpAddr;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_settings::Secret;
use kodo_settings::time::ExactDuration;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Fence, FenceKind};
use crate::diagnostic::DiagnosticSink;
use crate::shared::changes::duration_text;
use crate::shared::check::{duration_at_least, read_port_number, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::password;
use crate::shared::secrets::{FileKind, Loader};
use crate::shared::value::{self, Choice, Parsed, Text};

/// The BMC (management controller) that powers the preceding `[[node]]` off and on, for [power
/// fencing](../deploy/fencing.md). A node can have up to 4.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// `"ipmi"` for IPMI 2.0 over LAN, `"redfish"` for Redfish over HTTPS.
    pub(crate) kind: Text<FenceKind>,
    /// The BMC's IP address, which the other nodes must reach.
    pub(crate) address: Text<IpAddr>,
    /// Its port.
    ///
    /// Default: `623` for IPMI, `443` for Redfish
    pub(crate) port: Option<Spanned<u16>>,
    /// A BMC user with the privilege to control power: `operator`.
    pub(crate) user: Spanned<String>,
    /// That user's password. Anyone who can read the cluster file can read it.
    pub(crate) password: Option<Text<Secret>>,
    /// Instead of `password`: a file that contains only the password. Spaces count as part of the
    /// password.
    pub(crate) password_file: Option<Spanned<String>>,
    /// For a Redfish BMC with several systems: the last part of this machine's Redfish URL.
    ///
    /// Default: the only one
    pub(crate) system: Option<Spanned<String>>,
    /// Fencing succeeds only if all BMCs of one level succeed, as is needed for two power supplies.
    /// If one of them fails, the next level is tried.
    ///
    /// Default: `1`
    pub(crate) level: Option<Spanned<u8>>,
    /// The BMC must confirm a command within this time, retries included.
    ///
    /// Default: `"20s"`
    pub(crate) timeout: Option<Text<Duration>>,
}

/// Describes a BMC in one line, without its password.
pub(super) fn summary(fence: &Fence) -> String {
    let Fence { kind, address, port, user, password: _, system, level, timeout } = fence;
    let system = system.as_ref().map_or(String::new(), |system| format!(", system {system}"));
    let kind = kind.word();
    let timeout = duration_text(*timeout);
    format!("{kind} {address} port {port}, user {user}{system}, level {level}, timeout {timeout}")
}

/// The most controllers of one node: two levels of two power supplies.
const MAX_BMCS: usize = 4;
/// The longest name of a user and the longest password that IPMI 2.0 has room for, in bytes.
const IPMI_USER: usize = 16;
const IPMI_PASSWORD: usize = 20;
/// The longest password, name of a user, or id of a system, in bytes. A node sends the controllers
/// of a whole cluster from one process to another in one message.
const MAX_TEXT: usize = 64;
/// The default, the shortest and the longest time for a power command. A BMC takes some seconds, in
/// which no node serves.
const DEFAULT_TIMEOUT_MS: u64 = 20_000;
const MIN_TIMEOUT_MS: u64 = 1_000;
const MAX_TIMEOUT: Duration = Duration::from_secs(300);

impl FenceKind {
    fn default_port(self) -> u16 {
        match self {
            Self::Ipmi => 623,
            Self::Redfish => 443,
        }
    }
}

/// Parses one node's `[[node.fence]]` tables.
pub(super) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Entry<Table>>,
    load: Loader<'_>,
) -> Vec<Spanned<Fence>> {
    if let Some(first) = tables.get(MAX_BMCS) {
        sink.error(&first.span, format!("there are {} BMCs for one node", tables.len()))
            .help(format!("keep {MAX_BMCS} of them"));
    }
    tables.into_iter().take(MAX_BMCS).filter_map(|table| read_one(sink, table, load)).collect()
}

/// Checks one `[[node.fence]]` table. `None` if a required value is missing or invalid.
fn read_one(
    sink: &mut DiagnosticSink<'_>,
    table: Entry<Table>,
    load: Loader<'_>,
) -> Option<Spanned<Fence>> {
    let span = table.span.clone();
    let raw = table.value;
    let kind = take_parsed(sink, raw.kind);
    let address = take_parsed(sink, raw.address).filter(|address| check_bmc_address(sink, address));
    let standard_port =
        kind.as_ref().map_or(FenceKind::Ipmi, |kind| *kind.get_ref()).default_port();
    let port = read_port_number(
        sink,
        raw.port,
        standard_port,
        "omit `port`, unless the BMC uses a non-standard one",
    );
    let password = read_password(sink, &table.span, (raw.password, raw.password_file), load);
    let timeout =
        duration_at_least(sink, raw.timeout, "timeout", DEFAULT_TIMEOUT_MS, MIN_TIMEOUT_MS);
    if let Some(long) = timeout.filter(|timeout| *timeout > MAX_TIMEOUT) {
        let place = table.keys.iter().find(|(key, _)| key == "timeout");
        let place = place.map_or(span.clone(), |(_, place)| place.clone());
        sink.error(place, format!("a `timeout` of {} is too long", ExactDuration(long)))
            .because("no node serves until the BMC has confirmed the power-off")
            .help(format!("write {} or less", ExactDuration(MAX_TIMEOUT)));
    }
    let level = raw.level.unwrap_or_else(|| Spanned::new(span.clone(), 1));
    if *level.get_ref() == 0 {
        sink.error(&level, "levels start at 1").help("write 1 for the BMC that is tried first");
    }
    let user = raw.user;
    let kind = kind?.into_inner();
    let is_text = |text: &str| {
        (1..=MAX_TEXT).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let (longest, forbidden) = match kind {
        FenceKind::Ipmi => (IPMI_USER, None),
        // A colon separates the name from the password.
        FenceKind::Redfish => (MAX_TEXT, Some(':')),
    };
    let name = user.get_ref();
    if !is_text(name) || name.len() > longest || forbidden.is_some_and(|c| name.contains(c)) {
        sink.error(&user, format!("{name:?} is not a valid BMC user name"))
            .help(format!("write up to {longest} printable ASCII characters, without spaces"));
    }
    if let Some(system) = &raw.system {
        let id = system.get_ref();
        if kind == FenceKind::Ipmi {
            sink.error(system, "an IPMI BMC manages only one system")
                .help("remove `system`; it is for `kind = \"redfish\"`");
        } else if !is_text(id) || id.contains(['/', '?', '#', '%']) {
            sink.error(system, format!("{id:?} is not a valid system ID"))
                .help("write the last part of its path: \"1\" for /redfish/v1/Systems/1");
        }
    }
    let password = password?;
    let longest = if kind == FenceKind::Ipmi { IPMI_PASSWORD } else { MAX_TEXT };
    if password.get_ref().expose().len() > longest {
        sink.error(&password, format!("this password has more than {longest} bytes"))
            .help("set a shorter password for the BMC's user");
    }
    let fence = Fence {
        kind,
        address: *address?.get_ref(),
        port,
        user: user.into_inner(),
        password: password.into_inner(),
        system: raw.system.map(Spanned::into_inner),
        level: level.into_inner(),
        timeout: timeout?,
    };
    Some(Spanned::new(span, fence))
}

/// Refuses an address that no BMC can have. Returns whether the address is valid.
fn check_bmc_address(sink: &mut DiagnosticSink<'_>, address: &Spanned<IpAddr>) -> bool {
    let ip = *address.get_ref();
    let is_invalid = ip.is_unspecified()
        || ip.is_multicast()
        || ip == IpAddr::V4(core::net::Ipv4Addr::BROADCAST);
    if is_invalid {
        sink.error(address, format!("{ip} is not a valid BMC address"))
            .help("write the BMC's own IP address");
    }
    !is_invalid
}

/// The password from the cluster file, or from a file of its own.
fn read_password(
    sink: &mut DiagnosticSink<'_>,
    table: &core::ops::Range<usize>,
    given: (Option<value::Text<Secret>>, Option<Spanned<String>>),
    load: Loader<'_>,
) -> Option<Spanned<Secret>> {
    match given {
        (Some(inline), Some(file)) => {
            sink.error(&file, "the password is given twice")
                .see(&inline, "inline here")
                .help("keep `password_file`, so that the cluster file contains no secret");
            None
        }
        (None, None) => {
            sink.error(table, "this BMC has no password")
                .because("a BMC accepts power commands only from authenticated users")
                .help("save the password in its own file, and write `password_file = \"FILE\"`");
            None
        }
        (Some(inline), None) => {
            let place = inline.span();
            let Parsed(read) = inline.into_inner();
            match read {
                Ok(password) => Some(Spanned::new(place, password)),
                Err(error) => {
                    sink.error(place, error.message).help(error.help.unwrap_or_default());
                    None
                }
            }
        }
        (None, Some(file)) => {
            let read = load(FileKind::Password, file.get_ref())
                .map_err(String::from)
                .map_err(|why| format!("it cannot be read: {why}"))
                .and_then(|text| password::read(&text));
            match read {
                Ok(password) => {
                    if password.expose().trim() != password.expose() {
                        sink.warning(&file, "the password begins or ends with a space")
                            .because("the whole line is sent to the BMC, including such spaces")
                            .help(
                                "remove them from the file, unless they are part of the password",
                            );
                    }
                    Some(Spanned::new(file.span(), password))
                }
                Err(why) => {
                    sink.error(&file, "the password file is not usable")
                        .because(why)
                        .help("the file must contain only the password, on one line");
                    None
                }
            }
        }
    }
}

impl Choice for FenceKind {
    const WHAT: &'static str = "a kind of BMC";
    const WORDS: &'static [(&'static str, Self)] =
        &[("ipmi", Self::Ipmi), ("redfish", Self::Redfish)];
}
