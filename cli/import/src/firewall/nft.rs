//! Reads the output of `nft list ruleset`.

use super::{Chain, Hook, Rule, Verdict, everywhere, hook, words};
use crate::agents::is_in;
use crate::{File, text};

pub(super) fn is_listed(text: &str) -> bool {
    let has = |word| {
        text::lines("", text)
            .any(|it| it.1.split_whitespace().next() == Some(word) && it.1.ends_with('{'))
    };
    has("table") && has("chain")
}

/// `None` if it is cut off or damaged.
pub(super) fn read((path, text): File<'_>) -> Option<Vec<Chain>> {
    let (mut all, mut table, mut chain, mut depth) =
        (Vec::new(), Chain::default(), None::<Chain>, 0);
    for (place, line) in text::lines(path, text) {
        let line = Vec::from_iter(line.split_whitespace()).join(" ");
        let words = words(&line.replace(", ", ",").replace(['{', '}', ';'], " "));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        match (depth, &words[..], &mut chain) {
            (0, ["table", family, ..], _) => {
                table = Chain {
                    table: words.join(" "),
                    family: everywhere(*family == "ip6").filter(|_| *family != "inet"),
                    ..Chain::default()
                }
            }
            (1, ["chain", name], _) => {
                chain = Some(Chain { place, name: (*name).to_owned(), ..table.clone() });
            }
            (0 | 1, ["chain" | "include", ..], _) | (3.., _, Some(_)) => return None,
            (_, ["type", kind, "hook", name, ..], Some(chain)) => {
                let is_ip = !table.table.split(' ').any(|it| is_in("bridge arp netdev", it));
                (chain.hook, chain.drops) = (
                    Some(if is_ip { hook(kind, name) } else { Hook::Other }),
                    words.contains(&"drop"),
                );
            }
            (_, ["policy", policy], Some(chain)) => chain.drops = *policy != "accept",
            (_, [_, ..], Some(chain)) => {
                chain.rules.push(Rule { place, text: line.clone(), ..rule(&words) });
            }
            _ => {}
        }
        let count =
            |brace| line.split('"').step_by(2).map(|it| it.matches(brace).count()).sum::<usize>();
        depth = (depth + count('{')).checked_sub(count('}'))?;
        all.extend(chain.take_if(|_| depth < 2));
    }
    (depth == 0).then_some(all)
}

fn rule(all: &[&str]) -> Rule {
    let (mut rule, mut words) =
        (Rule::default(), &all[..all.iter().position(|it| *it == "comment").unwrap_or(all.len())]);
    while let Some((used, known)) = condition(&mut rule, words) {
        if known.is_none() {
            rule.when.unknown.get_or_insert(words[..used].join(" "));
        }
        words = &words[used..];
    }
    rule.verdict = match words {
        [] => Verdict::None,
        ["accept"] => Verdict::Accept,
        ["drop"] | ["reject", ..] => Verdict::Drop,
        ["masquerade"] => Verdict::Source(None),
        ["snat", .., "to", to] if let Ok(to) = to.parse() => Verdict::Source(Some(to)),
        ["dnat", .., "to", to] => Verdict::Destination((*to).to_owned()),
        ["jump", name] => Verdict::Jump((*name).to_owned()),
        [first, .., "accept"] if !words.contains(&"vmap") => {
            rule.when.unknown.get_or_insert((*first).to_owned());
            Verdict::Accept
        }
        _ => Verdict::Unknown,
    };
    rule
}

/// Reads the first condition. Returns the number of its words, and whether it was added.
fn condition(Rule { when, .. }: &mut Rule, words: &[&str]) -> Option<(usize, Option<()>)> {
    Some(match words {
        ["counter", "packets", _, "bytes", _, ..] => (5, Some(())),
        ["counter", ..] => (1, Some(())),
        ["ip" | "ip6", "daddr", "!=", value, ..] => (4, when.add("!-d", value)),
        [_, "!=" | "vmap", ..] | [_, _, "!=" | "vmap", ..] => return None,
        ["iif" | "iifname", value, ..] => (2, when.add("-i", value)),
        ["oif" | "oifname", value, ..] => (2, when.add("-o", value)),
        ["ip" | "ip6", "saddr", value, ..] => (3, when.add("-s", value)),
        ["ip" | "ip6", "daddr", value, ..] => (3, when.add("-d", value)),
        ["meta", "l4proto", value, ..] | ["ip", "protocol", value @ "icmp", ..] => {
            (3, when.add("-p", value))
        }
        [protocol @ ("tcp" | "udp"), "dport", value, ..] => {
            (3, when.add("-p", protocol).and(when.add("--dport", value)))
        }
        ["th", "dport", value, ..] => (3, when.add("--dport", value)),
        ["ct", "state" | "status", value, ..] => (3, when.add("--state", value)),
        _ => return None,
    })
}
