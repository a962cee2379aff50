//! `[cluster]`, `[witness]`, `[admin]` and `[watchdog]`: their values and secrets.

use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;

use kodo_engine::Key;
use toml::Spanned;

use super::{port, quarantine, take, take_all, timing};
use crate::boot_range::BootRange;
use crate::cluster::{
    Admin, EvenSplit, Firmware, Profile, Quarantine, SplitBrain, Token, Watchdog, Witness,
};
use crate::diagnostic::Sink;
use crate::entry::Entry;
use crate::image::{self, Image};
use crate::lists::Unique;
use crate::network::settings;
use crate::raw;
use crate::secrets::{self, Loader, Secret};
use crate::time::Show;
use crate::value::{Hex256, Parsed, Text};

/// The first bytes of the key in the published example.
const EXAMPLE_KEY: [u8; 8] = *b"example!";
/// The first bytes of the placeholders that `kodo import` writes for keys.
const IMPORT_KEY: &[u8] = b"kodo import";
/// The default port of a witness, next to that of the operators' API.
const WITNESS_PORT: u16 = 5581;
/// The default port of the operators' API.
const ADMIN_PORT: u16 = 5580;
const EXAMPLE_TOKEN: &str = "kodo-example-token";

/// `[cluster]`, with the places of its values.
pub(crate) struct General {
    pub(crate) name: Option<Spanned<String>>,
    pub(crate) keys: Vec<Key>,
    pub(crate) profile: Option<Spanned<Profile>>,
    pub(crate) drills: Option<Spanned<bool>>,
    pub(crate) split_brain: Option<Spanned<SplitBrain>>,
    pub(crate) ping: Vec<Spanned<IpAddr>>,
    /// The place of `ping`, if it has any targets.
    pub(crate) ping_span: Option<Range<usize>>,
    pub(crate) ntp: Vec<String>,
    pub(crate) dns: Vec<IpAddr>,
    pub(crate) udp_port: u16,
    pub(crate) announce_rate: u32,
    pub(crate) even_split: Option<Spanned<EvenSplit>>,
    pub(crate) quarantine: Option<Quarantine>,
    pub(crate) boot_range: Option<Spanned<BootRange>>,
    pub(crate) enrolled: Option<Spanned<bool>>,
    pub(crate) firmware: Option<Spanned<Firmware>>,
    pub(crate) image: Image,
    /// The place of a key in the cluster file itself.
    pub(crate) key: Option<Range<usize>>,
}

/// `[witness]`, with the places of its values.
pub(crate) struct WitnessChecked {
    pub(crate) span: Range<usize>,
    /// The place of a key in the cluster file itself.
    pub(crate) key: Option<Range<usize>>,
    pub(crate) address: Option<Spanned<IpAddr>>,
    pub(crate) value: Option<Witness>,
}

/// `[admin]`, with the place of its port.
pub(crate) struct AdminChecked {
    pub(crate) value: Admin,
    pub(crate) port: Range<usize>,
}

/// `[watchdog]`, with the place of `softdog`.
pub(crate) struct WatchdogChecked {
    pub(crate) value: Watchdog,
    /// The place of `softdog = true`, which accepts the kernel's own timer.
    pub(crate) softdog: Option<Range<usize>>,
}

pub(crate) fn general(
    sink: &mut Sink<'_>,
    table: Entry<raw::General>,
    load: Loader<'_>,
) -> General {
    let (span, raw) = (table.span, table.value);
    let name = take(sink, raw.name).map(|name| Spanned::new(name.span(), name.into_inner().0));
    let key = raw.key.as_ref().map(Text::span);
    let keys = keys(sink, &Wanted::CLUSTER, &span, (raw.key, raw.key_file), load);
    if let Some(last) = raw.last_man_standing
        && *last.get_ref()
    {
        sink.error(&last, "`last_man_standing` is not supported")
            .because(
                "each lost node would take its votes with it, down to the last node. A lost \
                 node must remember this across a power loss, or it would boot with the old \
                 votes while the last node serves; diskless nodes cannot remember it",
            )
            .help(
                "remove it; when no majority is left, an operator who knows that the other \
                 nodes are down runs `kodo takeover-anyway`",
            );
    }
    let policy_written = raw.split_brain.is_some();
    let split_brain = raw.split_brain.and_then(|text| take(sink, text));
    if !policy_written {
        sink.error(&span, "`split_brain` is missing")
            .because(
                "it selects which side serves in a network partition, and no default is safe \
                 for every cluster",
            )
            .help(
                "with three or more votes, write `split_brain = \"quorum\"`. For a pair: \
                 \"witness\" with a `[witness]` on a third machine, \"fence\" with a BMC for \
                 each node, or \"ping\" with `ping = [\"192.168.0.1\"]`. \"accept\" allows \
                 split brain",
            );
    }
    let ping_span = raw.ping.as_ref().filter(|list| !list.get_ref().is_empty()).map(Spanned::span);
    let ping = take_all(sink, raw.ping.map(Spanned::into_inner));
    let dns = settings::dns(sink, raw.dns);
    General {
        ntp: settings::ntp(sink, raw.ntp, !dns.is_empty()),
        dns,
        name,
        keys,
        profile: raw.profile.and_then(|text| take(sink, text)),
        drills: raw.drills,
        split_brain,
        ping,
        ping_span,
        udp_port: settings::udp_port(sink, raw.udp_port),
        announce_rate: settings::announce_rate(sink, raw.announce_rate),
        even_split: raw.even_split.and_then(|text| take(sink, text)),
        quarantine: quarantine::read(sink, raw.quarantine_exits, raw.quarantine_window),
        boot_range: raw.boot_range.and_then(|text| take(sink, text)),
        enrolled: raw.enrolled,
        firmware: raw.firmware.and_then(|text| take(sink, text)),
        image: image::read(sink, raw.suite, raw.console, raw.modules, raw.microcode),
        key,
    }
}

/// Texts for messages about a key.
struct Wanted {
    secret: Secret,
    /// Its owner, as in "the … key".
    whose: &'static str,
    /// What the key signs.
    signs: &'static str,
    /// A suggested name for its file.
    file: &'static str,
    /// What an attacker could do with the key.
    forge: &'static str,
}

impl Wanted {
    const CLUSTER: Self = Self {
        secret: Secret::Key,
        whose: "cluster",
        signs: "the key signs heartbeats; without one, any machine on the LAN could control the \
             cluster",
        file: "cluster.key",
        forge: "heartbeats",
    };
    const WITNESS: Self = Self {
        secret: Secret::Witness,
        whose: "witness",
        signs: "the key signs requests to the witness and its votes; without one, any machine on \
             the route could forge a vote",
        file: "witness.key",
        forge: "the witness's votes",
    };
}

/// Reads `[witness]`. `keys` are the cluster's.
pub(crate) fn witness(
    sink: &mut Sink<'_>,
    table: Entry<raw::Witness>,
    keys: &[Key],
    load: Loader<'_>,
) -> WitnessChecked {
    let (span, raw) = (table.span, table.value);
    let address = take(sink, raw.address);
    let port = port(sink, raw.port, WITNESS_PORT, "write 5581, or omit `port`");
    let written = raw.key.as_ref().map(Text::span);
    let place = match (&raw.key, &raw.key_file) {
        (Some(key), _) => key.span(),
        (None, Some(file)) => file.span(),
        (None, None) => span.clone(),
    };
    let text =
        raw.key_file.as_ref().map_or(Ok(String::new()), |it| load(Secret::Witness, it.get_ref()));
    let id = text.as_deref().ok().and_then(secrets::witness_id);
    let given = (raw.key, raw.key_file);
    let own = self::keys(sink, &Wanted::WITNESS, &span, given, &|_, _| text.clone());
    let key = match &own[..] {
        [_, _, ..] => {
            sink.error(place, "the witness key file contains two keys")
                .because(
                    "nodes sign with one key; only the witness accepts both an old and a new \
                     key during a key change",
                )
                .help("keep the new key here, and give both keys to the witness");
            None
        }
        [key] if keys.contains(key) => {
            sink.error(place, "the witness key is the same as the cluster key")
                .because(
                    "the witness runs outside the cluster; anyone who reads its key there \
                     could forge heartbeats",
                )
                .help("run `kodo keygen witness.key` and write `key_file = \"witness.key\"`");
            None
        }
        own => own.first().cloned(),
    };
    let value = address.as_ref().zip(key).map(|(address, key)| Witness {
        address: *address.get_ref(),
        port,
        key,
        id,
    });
    WitnessChecked { span, key: written, address, value }
}

fn keys(
    sink: &mut Sink<'_>,
    wanted: &Wanted,
    table: &Range<usize>,
    given: (Option<Text<Hex256>>, Option<Spanned<String>>),
    load: Loader<'_>,
) -> Vec<Key> {
    let Wanted { secret, whose, signs, file: name, forge } = *wanted;
    let make = format!("run `kodo keygen {name}` and write `key_file = \"{name}\"`");
    let (span, read) = match given {
        (Some(inline), Some(file)) => {
            sink.error(&file, "the key is given twice")
                .see(&inline, "inline here")
                .help("keep `key_file`, so that the cluster file contains no secret");
            return Vec::new();
        }
        (None, None) => {
            sink.error(table, format!("the {whose} has no key")).because(signs).help(make);
            return Vec::new();
        }
        (Some(inline), None) => {
            let span = inline.span();
            let Parsed(read) = inline.into_inner();
            (
                span,
                read.map_err(|error| error.message)
                    .and_then(|hex| secrets::sound(hex.0))
                    .map(|key| vec![key]),
            )
        }
        (None, Some(file)) => {
            let read = load(secret, file.get_ref())
                .map_err(|why| format!("it cannot be read: {why}"))
                .and_then(|text| secrets::parse_keys(&text));
            (file.span(), read)
        }
    };
    match read {
        Ok(keys) => {
            let published = [
                (&EXAMPLE_KEY[..], "this is the key of the published example"),
                (IMPORT_KEY, "this is the placeholder key of `kodo import`"),
            ];
            let is_used = |prefix| keys.iter().any(|key| key.0.starts_with(prefix));
            if let Some((_, message)) = published.into_iter().find(|(prefix, _)| is_used(prefix)) {
                sink.warning(span, message)
                    .because(format!("the key is public: anyone on the network can forge {forge}"))
                    .help(format!("outside a lab, {make}"));
            }
            keys
        }
        Err(why) => {
            sink.error(span, format!("the {whose} key is not usable"))
                .because(why)
                .help(format!("create one with `kodo keygen {name}`; a key is 64 hex digits"));
            Vec::new()
        }
    }
}

pub(crate) fn admin(
    sink: &mut Sink<'_>,
    table: Entry<raw::Admin>,
    tokens: Vec<Entry<raw::Token>>,
    load: Loader<'_>,
) -> AdminChecked {
    let (span, raw) = (table.span, table.value);
    let place = raw.port.as_ref().map_or(span.clone(), Spanned::span);
    let port = port(sink, raw.port, ADMIN_PORT, "write 5580, or omit `port`");
    let mut all: Vec<Token> = Vec::new();
    let mut names = Unique::new();
    let inline = !tokens.is_empty();
    for token in tokens {
        let (name, hash) = (take(sink, token.value.name), take(sink, token.value.sha256));
        let (Some(name), Some(hash)) = (name, hash) else {
            continue;
        };
        if let Some(first) = names.insert(name.get_ref().0.clone(), name.span()) {
            sink.error(&name, format!("`{}` already has a token", name.get_ref().0))
                .see(first, "the first one")
                .help("give every operator a unique name");
        }
        if hash.get_ref().0 == secrets::sha256(EXAMPLE_TOKEN) {
            sink.warning(&hash, "this is the token of the published example")
                .because("the token is public: anyone on the LAN can operate the cluster")
                .help("outside a lab, run `kodo keygen --token NAME`");
        }
        let role = super::value(sink, token.value.role).unwrap_or_default();
        all.push(Token { name: name.into_inner().0, sha256: hash.into_inner().0, role });
    }
    if let Some(file) = raw.tokens_file {
        if inline {
            sink.error(&file, "tokens are given both inline and in `tokens_file`")
                .help("keep `tokens_file`, so that the cluster file contains no secret");
        }
        let read = load(Secret::Tokens, file.get_ref())
            .map_err(|why| format!("it cannot be read: {why}"))
            .and_then(|text| secrets::parse_tokens(&text));
        match read {
            Ok(tokens) if tokens.is_empty() => {
                sink.warning(&file, "the tokens file contains no token")
                    .because("every request must be authenticated, so the API would be unusable")
                    .help("add one with `kodo keygen --token NAME FILE`");
            }
            Ok(tokens) => all = tokens,
            Err(why) => {
                sink.error(&file, "the tokens file is not usable").because(why).help(
                    "`kodo keygen --token NAME FILE` creates a token and adds its line; a \
                         line is a name and 64 hex digits",
                );
            }
        }
    } else if !inline {
        sink.error(&span, "the admin API has no tokens")
            .because("every request must be authenticated, so the API would be unusable")
            .help("run `kodo keygen --token NAME`, or remove `[admin]`");
    }
    let tls = crate::admin::Tls::read(sink, &span, raw.tls, raw.certificates);
    AdminChecked { value: Admin { port, tokens: all, tls }, port: place }
}

/// Reads `[watchdog]`. Drivers count whole seconds.
pub(crate) fn watchdog(
    sink: &mut Sink<'_>,
    table: Option<Entry<raw::Watchdog>>,
    timing: Option<&timing::Checked>,
) -> Option<WatchdogChecked> {
    let raw = table.map(|table| table.value).unwrap_or_default();
    let softdog = raw.softdog.filter(|softdog| *softdog.get_ref());
    let checked = |timeout| WatchdogChecked {
        value: Watchdog { timeout, softdog: softdog.is_some() },
        softdog: softdog.as_ref().map(Spanned::span),
    };
    let Some(text) = raw.timeout else {
        let seconds = match timing.map(|timing| timing.value.profile) {
            Some(Profile::Lab) => 5,
            _ => 2,
        };
        return Some(checked(Duration::from_secs(seconds)));
    };
    let timeout = take(sink, text)?;
    let value = *timeout.get_ref();
    if value.subsec_nanos() != 0
        || value < Duration::from_secs(1)
        || value > Duration::from_secs(60)
    {
        sink.error(&timeout, format!("{} is not a valid watchdog timeout", Show(value)))
            .because(
                "hardware watchdogs count whole seconds, and a hung node stays hung until its \
                 watchdog fires",
            )
            .help("write 1s to 60s; 2s suits real machines")
            .fix(format!(
                "\"{}s\"",
                (value.as_secs() + u64::from(value.subsec_nanos() != 0)).clamp(1, 60)
            ));
    }
    if let Some(timing) = timing
        && value < timing.value.keepalive * 3
    {
        sink.error(
            &timeout,
            format!("the watchdog timeout of {} is less than three keepalives", Show(value)),
        )
        .see(&timing.keepalive, "keepalive is derived from this")
        .because("the watchdog is fed once per keepalive")
        .help(format!("write {}s or more", (timing.value.keepalive * 3).as_secs() + 1));
    }
    Some(checked(value))
}
