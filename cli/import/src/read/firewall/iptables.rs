//! Reads the output of `iptables-save` and `ip6tables-save`.

use super::{hook, incomplete};
use crate::model::firewall::packets::PacketField;
use crate::model::firewall::rule::MatchSubject;
use crate::model::firewall::{Chain, Rule, Verdict};
use crate::model::names::is_in;
use crate::model::note::{ImportFault, SourceLocation};
use crate::read::{File, text};

/// Matches that test nothing but their options.
const PLAIN_MATCHES: &str =
    "tcp udp icmp icmp6 icmpv6 multiport state conntrack comment iprange addrtype";
/// Targets after which the next rule is tried.
const NON_TERMINATING: &str =
    "LOG NFLOG ULOG MARK CONNMARK TCPMSS TOS DSCP TTL CLASSIFY CT NOTRACK CHECKSUM TRACE SET";
/// Options of targets, and others that select no packets.
const IGNORED: &str = "--comment --reject-with --random --random-fully --persistent";

/// Whether the text is the output of `iptables-save`: it has a table header such as `*filter`.
pub(super) fn is_saved(text: &str) -> bool {
    text::lines("", text).any(|(_, line)| is_in("*filter *nat *mangle *raw", line))
}

/// Splits a line into words. Text in double quotes is one word.
fn words(line: &str) -> Vec<String> {
    let line = line.replace("\\\"", "'");
    let parts = line.split('"').zip([false, true].into_iter().cycle());
    let words =
        parts.flat_map(
            |(part, is_quoted)| {
                if is_quoted { vec![part] } else { part.split_whitespace().collect() }
            },
        );
    words.map(str::to_owned).collect()
}

/// Guesses from a file's content and name whether it is the output of `ip6tables-save`.
fn is_ipv6((path, text): File<'_>) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_address = |word: &str| {
        word.split('/').next().is_some_and(|address| address.parse::<std::net::Ipv6Addr>().is_ok())
    };
    let unquoted = text::lines("", text).flat_map(|(_, line)| line.split('"').step_by(2));
    let has_ipv6 = unquoted
        .flat_map(str::split_whitespace)
        .any(|word| is_address(word) || word == "ipv6-icmp");
    has_ipv6 || text.contains("by ip6tables") || name.contains("ip6") || name.ends_with("v6")
}

/// Parses the chains of all tables in a file. Fails at a line that is not understood, or if the
/// last table has no `COMMIT`.
pub(super) fn read(file @ (path, text): File<'_>) -> Result<Vec<Chain>, ImportFault> {
    let is_ipv4 = !is_ipv6(file);
    let mut chains = Vec::<Chain>::new();
    let mut table = None;
    let mut last = SourceLocation::new(path, 1);
    for (place, line) in text::numbered(path, text).filter(|(_, line)| !line.starts_with('#')) {
        // With `--counters`, a rule begins with `[PACKETS:BYTES]`.
        let counted = line.strip_prefix('[').and_then(|line| line.split_once(']'));
        let words = words(counted.map_or(line, |(_, rule)| rule));
        last = place.clone();
        let chain = |kind: &str, name: &str, policy: &str| Chain {
            place: place.clone(),
            hook: (policy != "-").then(|| hook(kind, name)),
            table: format!("iptables {is_ipv4} {kind}"),
            name: name.to_owned(),
            priority: 0,
            is_ipv4: Some(is_ipv4),
            drops: policy == "DROP",
            rules: Vec::new(),
        };
        match (&words.iter().map(String::as_str).collect::<Vec<_>>()[..], table.as_deref()) {
            ([] | ["-F" | "-X" | "-Z"], _) => {}
            (["COMMIT", ..], _) => table = None,
            ([name, ..], _) if let Some(name) = name.strip_prefix('*') => {
                table = Some(name.to_owned());
            }
            ([name, policy, ..], Some(kind)) if let Some(name) = name.strip_prefix(':') => {
                chains.push(chain(kind, name, policy));
            }
            (["-N", name], Some(kind)) => chains.push(chain(kind, name, "-")),
            ([command @ ("-A" | "-I" | "-P"), name, rest @ ..], Some(kind)) => {
                // A file that was written by hand may leave out the chains that always exist.
                let new = chain(kind, name, "ACCEPT");
                let known = chains
                    .iter()
                    .rposition(|known| (&known.table, &known.name) == (&new.table, &new.name));
                if known.is_none() && !is_in("INPUT FORWARD OUTPUT PREROUTING POSTROUTING", name) {
                    return Err(incomplete(&place));
                }
                let position = known.unwrap_or(chains.len());
                chains.extend(known.is_none().then_some(new));
                let Chain { rules, drops, .. } = &mut chains[position];
                let number = rest.first().and_then(|word| word.parse::<usize>().ok());
                let options = &rest[usize::from(number.is_some())..];
                let rule = Rule { place, text: words.join(" "), ..parse_rule(options) };
                match *command {
                    "-P" => *drops = rest == ["DROP"],
                    "-I" => {
                        rules.insert(number.unwrap_or(1).saturating_sub(1).min(rules.len()), rule);
                    }
                    _ => rules.push(rule),
                }
            }
            _ => return Err(incomplete(&place)),
        }
    }
    if table.is_some() { Err(incomplete(&last)) } else { Ok(chains) }
}

/// What an option tests; `None` if it is not one of these simple conditions.
fn subject(option: &str) -> Option<MatchSubject> {
    Some(match option {
        "-s" | "--source" | "--src" | "--src-range" => MatchSubject::Address(PacketField::From),
        "-d" | "--destination" | "--dst" | "--dst-range" => MatchSubject::Address(PacketField::To),
        "-i" | "--in-interface" => MatchSubject::Interface(PacketField::In),
        "-o" | "--out-interface" => MatchSubject::Interface(PacketField::Out),
        "-p" | "--protocol" => MatchSubject::Protocol,
        "--dport" | "--dports" | "--destination-port" | "--destination-ports" => MatchSubject::Port,
        "--state" | "--ctstate" => MatchSubject::State,
        "--icmp-type" | "--icmpv6-type" => MatchSubject::IcmpType,
        "--dst-type" => MatchSubject::DestinationType,
        _ => return None,
    })
}

/// Parses the options of one rule, which follow the name of its chain. The caller sets its place
/// and text.
fn parse_rule(words: &[&str]) -> Rule {
    let mut rule = Rule::default();
    let mut words = words.iter().copied().peekable();
    let mut target = "";
    let mut is_negated = false;
    while let Some(option) = words.next() {
        if option == "!" {
            is_negated = true;
            continue;
        }
        // Old versions put the negation between an option and its value.
        let takes_value = subject(option).is_some() || option == "--tcp-flags";
        let is_negated = std::mem::take(&mut is_negated)
            || words.next_if(|word| takes_value && *word == "!").is_some();
        let is_text = option == "--comment" || option.ends_with("-prefix");
        let value =
            words.next_if(|word| is_text || !word.starts_with(['-', '!'])).unwrap_or_default();
        let list: Vec<_> = value.split(',').collect();
        match (option, value) {
            ("-m" | "--match", name) if is_in(PLAIN_MATCHES, name) => {}
            _ if is_in(IGNORED, option) => {}
            ("-j" | "--jump", name) => {
                target = name;
                rule.verdict = verdict(name);
            }
            ("-g" | "--goto", name) => rule.verdict = Verdict::Goto(name.to_owned()),
            ("--to-source" | "--to", to)
                if target == "SNAT"
                    && let Ok(to) = to.parse() =>
            {
                rule.verdict = Verdict::Source(Some(to));
            }
            ("--to-destination" | "--to", to) if target == "DNAT" => {
                rule.verdict = Verdict::Destination(to.to_owned());
            }
            ("--clamp-mss-to-pmtu", _) => rule.verdict = Verdict::ClampMss("\"mtu\"".to_owned()),
            ("--set-mss", bytes) if let Ok(bytes) = bytes.parse::<u16>() => {
                rule.verdict = Verdict::ClampMss(bytes.to_string());
            }
            ("--syn", _) => rule.add_flags(is_negated, &["syn"], &["syn"]),
            ("--tcp-flags", _) => {
                rule.add_flags(
                    is_negated,
                    &list,
                    &words.next().unwrap_or_default().split(',').collect::<Vec<_>>(),
                );
            }
            _ => {
                if subject(option)
                    .and_then(|subject| rule.add(subject, is_negated, &list))
                    .is_none()
                {
                    rule.add_unknown(&format!("{option} {value}"));
                }
            }
        }
    }
    rule.finish()
}

/// The verdict of `-j TARGET`.
fn verdict(target: &str) -> Verdict {
    match target {
        "ACCEPT" => Verdict::Accept,
        "DROP" | "REJECT" => Verdict::Drop,
        "RETURN" => Verdict::Return,
        "MASQUERADE" => Verdict::Source(None),
        _ if is_in(NON_TERMINATING, target) => Verdict::Continue,
        // Without a chain of this name, it is an unknown target.
        _ => Verdict::Jump(target.to_owned()),
    }
}
