//! `ha.cf`: nodes, timing, media and the rest of the daemon's directives.

use std::collections::{BTreeMap, BTreeSet};

use super::fence;
use super::text::lines;
use crate::model::draft::{Draft, Timing};
use crate::model::group::Failback;
use crate::model::names::is_in;
use crate::model::network::{Interface, NetworkUse, NodeAddress, NodeNetwork};
use crate::model::note::{ImportFault, SourceLocation};
use crate::model::reasons::reason;
use crate::model::time::NonZeroMillis;

/// Heartbeat's defaults.
const KEEPALIVE: NonZeroMillis = NonZeroMillis(1_000);
pub(crate) const DEADTIME: NonZeroMillis = NonZeroMillis(30_000);
const UDP_PORT: u16 = 694;

/// Source of the times if there is no `ha.cf`.
pub(crate) const NOT_GIVEN: &str =
    "REPLACE: ha.cf was not given, so these are Heartbeat's defaults";

/// Settings in `ha.cf` that apply to `haresources`.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    pub(crate) failback: Failback,
    /// The line that enables the CIB. Then `haresources` is not read.
    pub(crate) crm: Option<SourceLocation>,
}

/// Parses yes or no in any of their spellings; case is ignored.
pub(crate) fn parse_bool(word: &str) -> Option<bool> {
    let word = word.to_ascii_lowercase();
    let no = is_in("off no false n 0", &word).then_some(false);
    is_in("on yes true y 1", &word).then_some(true).or(no)
}

/// Reads the files of all nodes. They should be equal, except for each node's interfaces.
pub(crate) fn read(draft: &mut Draft, files: &[(&str, &str)]) -> Result<Settings, ImportFault> {
    let mut settings = Settings::default();
    let mut times: [Option<(NonZeroMillis, SourceLocation)>; 4] = [const { None }; 4];
    let mut failback: Option<(Failback, SourceLocation)> = None;
    // The nodes of the first file with such a list.
    let mut list: Option<(BTreeSet<String>, &str)> = None;
    let mut devices: Vec<(Vec<&str>, SourceLocation)> = Vec::new();
    let mut all_media = Vec::new();
    for (file, text) in files {
        let mut media = Media::new();
        let mut nodes = BTreeSet::new();
        for (place, line) in lines(file, text) {
            let mut words = split(line);
            let Some(word) = words.next() else { continue };
            let word = word.to_ascii_lowercase();
            let rest: Vec<&str> = words.collect();
            let first = rest.first().copied().unwrap_or("");
            if let Some(at) = TIMES.iter().position(|key| *key == word) {
                // The comma of `0,5` must not leave a time that is shorter than the intended one.
                match NonZeroMillis::parse(first).filter(|_| !line.contains(',')) {
                    Some(time) => keep_longer_time(draft, &mut times[at], time, place, &word),
                    None => draft.note(&place, line, "not a positive duration"),
                }
                continue;
            }
            match word.as_str() {
                "node" => {
                    for name in &rest {
                        nodes.insert(draft.find_or_add_node(name, &place)?);
                    }
                    if !rest.is_empty() {
                        draft.listed.get_or_insert_with(|| (*file).to_owned());
                    }
                }
                "auto_failback" | "nice_failback" => {
                    // `nice_failback on` means no failback.
                    let nice = word == "nice_failback";
                    let on = match parse_bool(first) {
                        Some(on) => on != nice,
                        None if first.eq_ignore_ascii_case("legacy") => true,
                        None => {
                            let why = "neither on nor off: imported as automatic failback, which is \
                                 the default";
                            draft.note(&place, line, why);
                            true
                        }
                    };
                    let own = if on { Failback::Auto } else { Failback::Manual };
                    match &failback {
                        Some((known, other_place)) if *known != own => {
                            let why = format!("{other_place} differs, so failback is manual");
                            draft.note(&place, line, &why);
                            failback = Some((Failback::Manual, place));
                        }
                        _ => failback = Some((own, place)),
                    }
                }
                "crm" | "pacemaker" if parse_bool(first) != Some(false) => {
                    settings.crm = Some(place);
                }
                "crm" | "pacemaker" => {}
                "bcast" => {
                    for interface in &rest {
                        find_or_add_medium(&mut media, interface, &place);
                    }
                }
                "ucast" | "ucast6" => {
                    // The line names a receiver, but not which node that is.
                    let address = rest.get(1).and_then(|address| address.parse().ok());
                    if address.is_none() {
                        draft.note(&place, line, "only a numeric address becomes a node's address");
                    }
                    let address = address.map(|address| NodeAddress { node: None, address });
                    find_or_add_medium(&mut media, first, &place).addresses.extend(address);
                }
                "mcast" | "mcast6" => {
                    find_or_add_medium(&mut media, first, &place);
                    draft.udp_port =
                        draft.udp_port.or(rest.get(2).and_then(|rest| parse_udp_port(rest)));
                    let why =
                        "heartbeats are sent to each node's own address, not to a multicast group";
                    draft.note(&place, line, why);
                }
                "udpport" => match parse_udp_port(first) {
                    Some(port) => {
                        if let Some(other) = draft.udp_port.replace(port).filter(|own| *own != port)
                        {
                            draft.note(&place, line, &format!("it replaces the UDP port {other}"));
                        }
                    }
                    None => draft.note(&place, line, "not a port number"),
                },
                "serial" => {
                    for line in &rest {
                        let line = line.trim_start_matches("/dev/").to_owned();
                        draft.serial.entry(line).or_insert_with(|| place.clone());
                    }
                }
                "baud" => match first.parse() {
                    Ok(baud) => draft.baud = Some(draft.baud.map_or(baud, |known| known.min(baud))),
                    Err(_) => draft.note(&place, line, "not a number"),
                },
                "ping" | "ping6" => {
                    rest.iter().for_each(|target| draft.add_ping_target(target, &place));
                }
                "ping_group" => {
                    for target in rest.iter().skip(1) {
                        draft.add_ping_target(target, &place);
                    }
                    draft.note(
                        &place,
                        line,
                        "its addresses are added to the single `ping` list: a node is isolated \
                         when none of them answers",
                    );
                }
                "watchdog" => {
                    draft.watchdog = true;
                    draft.note(
                        &place,
                        line,
                        "imported as `[watchdog]`, which uses the hardware watchdog; for the \
                         kernel's software watchdog set `softdog = true`",
                    );
                }
                "stonith_host" => {
                    // A password may contain a comma.
                    devices.push((line.split_whitespace().skip(1).collect(), place));
                }
                "stonith" => {
                    let why = "its parameters are in another file: write them as a `stonith_host` \
                               line, or write a `[[node.fence]]` by hand";
                    draft.note_lost(&place, &word, why);
                }
                // Arguments of programs may contain passwords, and so may unknown lines.
                _ => match reason("ha.cf", &word) {
                    Some(reason) => draft.add_note(reason.weight, &place, &word, reason.text),
                    None => draft.note(&place, &word, "unknown directive"),
                },
            }
        }
        match &list {
            _ if nodes.is_empty() => {}
            None => list = Some((nodes, *file)),
            Some((known, _)) if *known == nodes => {}
            Some((known, other_place)) => {
                known.symmetric_difference(&nodes).for_each(|name| draft.mark_as_guessed(name));
                let why = format!(
                    "{other_place} lists different nodes: the cluster file has all of them"
                );
                draft.note_guessed(&SourceLocation::new(file, 1), "its nodes", &why);
            }
        }
        all_media.push(media);
    }
    let media = combine_media(all_media);
    if !media.is_empty() {
        draft.udp_port.get_or_insert(UDP_PORT);
    }
    draft.media.extend(media.into_values());
    // The nodes may be listed after their fence devices.
    for (words, place) in devices {
        fence::read_stonith_host(draft, &words, &place);
    }
    settings.failback = failback.map_or(Failback::Auto, |(failback, _)| failback);
    set_timing(draft, times, files.is_empty());
    Ok(settings)
}

/// The media of one file, by the names of their interfaces.
type Media = BTreeMap<String, NodeNetwork>;

/// The medium on an interface, added if it is new.
fn find_or_add_medium<'a>(
    media: &'a mut Media,
    interface: &str,
    place: &SourceLocation,
) -> &'a mut NodeNetwork {
    media.entry(interface.to_owned()).or_insert_with(|| NodeNetwork {
        traffic: NetworkUse::Udp,
        interface: Interface::parse(interface),
        addresses: Vec::new(),
        place: place.clone(),
    })
}

/// The media of the file that has the most, with the addresses of all files. An interface may have
/// another name on each node: then the order of the names decides.
fn combine_media(mut files: Vec<Media>) -> Media {
    files.sort_by_key(|media| std::cmp::Reverse(media.len()));
    let mut files = files.into_iter();
    let mut all = files.next().unwrap_or_default();
    for (at, (name, other)) in files.flat_map(|media| media.into_iter().enumerate()) {
        let at = all.keys().position(|known| *known == name).unwrap_or(at);
        if let Some(medium) = all.values_mut().nth(at) {
            medium.addresses.extend(other.addresses);
        }
    }
    all
}

pub(crate) fn parse_udp_port(word: &str) -> Option<u16> {
    word.parse().ok().filter(|port| *port > 0)
}

/// The words of a line. Heartbeat treats a comma like a space.
fn split(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty())
}

/// The names in the `node` lines of a file.
pub(crate) fn nodes<'a>((file, text): (&str, &'a str)) -> Vec<&'a str> {
    let names = |(_, line)| {
        let mut words = split(line);
        words.next()?.eq_ignore_ascii_case("node").then_some(words)
    };
    lines(file, text).filter_map(names).flatten().collect()
}

const TIMES: [&str; 4] = ["keepalive", "deadtime", "warntime", "initdead"];

/// Keeps the longer one of two nodes' times, and notes the difference.
fn keep_longer_time(
    draft: &mut Draft,
    known: &mut Option<(NonZeroMillis, SourceLocation)>,
    time: NonZeroMillis,
    place: SourceLocation,
    word: &str,
) {
    if let Some((other, there)) = known
        && *other != time
    {
        let what = format!("{word} {time}");
        let why = format!("{there} sets {other}: the longer time is imported");
        draft.note(&place, &what, &why);
    }
    if known.as_ref().is_none_or(|(other, _)| *other < time) {
        *known = Some((time, place));
    }
}

/// Sets the draft's timing. `times` holds `keepalive`, `deadtime`, `warntime` and `initdead`.
/// `missing` means that no `ha.cf` was given.
fn set_timing(
    draft: &mut Draft,
    times: [Option<(NonZeroMillis, SourceLocation)>; 4],
    missing: bool,
) {
    let [_, deadtime, ..] = &times;
    let place = deadtime.as_ref().map(|(_, place)| place.clone());
    let source = match &place {
        Some(place) => place.to_string(),
        None if missing => NOT_GIVEN.to_owned(),
        None => "Heartbeat's default deadtime is 30s; a shorter one is possible".to_owned(),
    };
    let [keepalive, deadtime, warntime, initdead] = times.map(|time| time.map(|(time, _)| time));
    draft.timing = Some(Timing {
        keepalive: keepalive.unwrap_or(KEEPALIVE),
        deadtime: deadtime.unwrap_or(DEADTIME),
        warntime,
        initdead,
        source,
        place,
    });
}

/// Whether this is a directive of Heartbeat.
pub(crate) fn is_directive(word: &str) -> bool {
    reason("ha.cf", &word.to_ascii_lowercase()).is_some()
}
