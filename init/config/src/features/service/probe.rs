//! `[service.probe]`: how the health of a service is checked, and how often.

use core::ops::Range;
use core::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use super::words;
use crate::cluster::service::BUSY_TIMEOUT;
use crate::cluster::{Probe, Provider};
use crate::diagnostic::Sink;
use crate::shared::check::{at_least, take, value};
use crate::shared::entry::Entry;
use crate::shared::http::{self, sound_body, sound_path, sound_status};
use crate::shared::value::{Choice, Text};

pub(crate) use kodo_settings::service::ProbeKind;

/// `[service.probe]`, and `[probe]` of a recipe
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Table {
    pub(crate) kind: Option<Text<ProbeWord>>,
    pub(crate) status: Option<Spanned<u16>>,
    pub(crate) body: Option<Spanned<String>>,
    pub(crate) path: Option<Spanned<String>>,
    pub(crate) host: Option<Spanned<String>>,
    pub(crate) command: Option<Spanned<Vec<Spanned<String>>>>,
    pub(crate) interval: Option<Text<Duration>>,
    pub(crate) timeout: Option<Text<Duration>>,
    pub(crate) rise: Option<Spanned<u8>>,
    pub(crate) fall: Option<Spanned<u8>>,
    pub(crate) busy_timeout: Option<Text<Duration>>,
}

/// The kind of a probe in the cluster file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeWord {
    /// Requests a page.
    Http,
    /// Requests a page over TLS.
    Https,
    /// Opens a connection.
    Tcp,
    /// Runs a program beside the service.
    Exec,
    /// Sends a DNS query.
    Dns,
}

impl Choice for ProbeWord {
    const WHAT: &'static str = "a kind of health check";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("http", Self::Http),
        ("https", Self::Https),
        ("tcp", Self::Tcp),
        ("dns", Self::Dns),
        ("exec", Self::Exec),
    ];
}

/// Reads a probe. The recipe's probe provides what the service leaves out. An `agent` is checked by
/// its own action, as often as in Pacemaker's examples.
pub(crate) fn read(
    sink: &mut Sink<'_>,
    own: Option<Entry<Table>>,
    advised: Option<Table>,
    agent: Option<&Provider>,
) -> Option<Probe> {
    let place = |word: &'static str| Some((word, own.as_ref()?.place(word)?));
    let written = ["path", "status", "body", "command", "host"].into_iter();
    let written: Vec<_> = written.filter_map(place).collect();
    let own = own.map(|entry| entry.value).unwrap_or_default();
    let advised = advised.unwrap_or_default();
    let kinds = [own.kind, advised.kind];
    let table = Table {
        kind: None,
        status: own.status.or(advised.status),
        body: own.body.or(advised.body),
        path: own.path.or(advised.path),
        host: own.host.or(advised.host),
        command: own.command.or(advised.command),
        interval: own.interval.or(advised.interval),
        timeout: own.timeout.or(advised.timeout),
        rise: own.rise.or(advised.rise),
        fall: own.fall.or(advised.fall),
        busy_timeout: own.busy_timeout.or(advised.busy_timeout),
    };
    let (often, long, lost) = match agent {
        Some(_) => (10_000, 20_000, 1),
        None => (1_000, 1_000, 2),
    };
    let interval = at_least(sink, table.interval.clone(), "interval", often, 50);
    let timeout = at_least(sink, table.timeout.clone(), "timeout", long, 50);
    let busy_timeout = value(sink, table.busy_timeout.clone()).unwrap_or(BUSY_TIMEOUT);
    let mut count = |value: Option<&Spanned<u8>>, what: &str| {
        let value = value?;
        if *value.get_ref() == 0 {
            sink.error(value, format!("`{what}` cannot be 0")).help("write 1 or more").fix("1");
        }
        Some(*value.get_ref())
    };
    let rise = count(table.rise.as_ref(), "rise").unwrap_or(1);
    let fall = count(table.fall.as_ref(), "fall").unwrap_or(lost);
    let host = table.host.clone();
    let kind = match agent {
        Some(agent) => by_agent(sink, agent, kinds, written),
        None => kind(sink, kinds, &written, table),
    };
    let host = host
        .filter(|_| matches!(kind, ProbeKind::Http { .. }))
        .map(|host| http::host_name(sink, host));
    Some(Probe { kind, host, interval: interval?, timeout: timeout?, rise, fall, busy_timeout })
}

/// Reads the probe of a worker, which is a command or nothing.
pub(super) fn of_worker(sink: &mut Sink<'_>, own: Option<Entry<Table>>) -> Option<Probe> {
    let place = own.as_ref().map(|table| table.span.clone());
    let mut probe = read(sink, own, None, None)?;
    match (&probe.kind, place) {
        (ProbeKind::Exec(_), _) => {}
        (_, None) => probe.kind = ProbeKind::Process,
        (_, Some(place)) => {
            sink.error(place, "a worker has no port to check")
                .help("write a `command`, or remove `[service.probe]`");
        }
    }
    Some(probe)
}

/// Refuses all settings about the kind of check: the agent's own action does it.
fn by_agent(
    sink: &mut Sink<'_>,
    agent: &Provider,
    [own, _]: [Option<Text<ProbeWord>>; 2],
    written: Vec<(&str, Range<usize>)>,
) -> ProbeKind {
    let (action, instead) = match agent {
        Provider::Ocf(_) => {
            ("monitor", "; if the agent can check a page, set that in its parameters")
        }
        Provider::Lsb | Provider::ResourceD => ("status", ""),
    };
    let own = own.and_then(|text| take(sink, text));
    let kind = own.map(|kind| ("kind", kind.span()));
    for (word, place) in kind.into_iter().chain(written) {
        let wrong = format!("{} has its own health check", agent.what());
        sink.error(place, wrong)
            .because(format!("its {action} action reports whether the service is healthy"))
            .help(format!("remove `{word}`{instead}"));
    }
    ProbeKind::Agent
}

/// The kind of check. `kinds` are those of the service and of the recipe. `written` are the
/// service's other settings about it.
fn kind(
    sink: &mut Sink<'_>,
    kinds: [Option<Text<ProbeWord>>; 2],
    written: &[(&str, Range<usize>)],
    table: Table,
) -> ProbeKind {
    let place = kinds.iter().flatten().next().map_or(0..0, Text::span);
    let [named, advice] = kinds.map(|kind| value(sink, kind));
    let implied = written.first().map(|(word, _)| match *word {
        "command" => ProbeWord::Exec,
        "host" => ProbeWord::Dns,
        _ if advice == Some(ProbeWord::Https) => ProbeWord::Https,
        _ => ProbeWord::Http,
    });
    let kind = named.or(implied).or(advice).unwrap_or(ProbeWord::Http);
    let stray = written.iter().find(|(word, _)| {
        kind == ProbeWord::Tcp
            || (kind == ProbeWord::Exec) != (*word == "command")
            || (kind == ProbeWord::Dns && *word != "host")
    });
    if let Some((word, place)) = stray {
        let (what, fits) = match *word {
            "command" => ("runs a program", "exec"),

            _ => ("requests a page", "http"),
        };
        sink.error(place, format!("`{word}` does not apply to this health check"))
            .because(format!("only a health check of kind = \"{fits}\" {what}"))
            .help(format!("remove `{word}`, or write kind = \"{fits}\""));
    }
    match (kind, table.command) {
        (ProbeWord::Tcp, _) => ProbeKind::Tcp,
        (ProbeWord::Dns, _) => ProbeKind::Dns(table.host.map(|host| http::host_name(sink, host))),
        (ProbeWord::Exec, Some(command)) => ProbeKind::Exec(words::program(sink, command)),
        (ProbeWord::Exec, None) => {
            sink.error(place, "the health check has no command").help(
                "add `command`, a program in the service's root file system and its \
                     arguments: [\"/usr/bin/check\"]",
            );
            ProbeKind::Tcp
        }
        (ProbeWord::Http | ProbeWord::Https, _) => ProbeKind::Http {
            secure: kind == ProbeWord::Https,
            path: table.path.map_or_else(|| "/".into(), |path| sound_path(sink, path)),
            status: table.status.map(|status| sound_status(sink, &status)),
            body: table.body.map(|body| sound_body(sink, body)),
        },
    }
}
