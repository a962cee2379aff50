//! Reads the output of `iptables-save` and `ip6tables-save`.

use super::{Chain, Rule, Verdict, everywhere, hook, words};
use crate::agents::is_in;
use crate::{File, text};

pub(super) fn is_saved(text: &str) -> bool {
    text::lines("", text).any(|it| is_in("*filter *nat *mangle *raw", it.1))
}

/// `None` if it is cut off or damaged.
pub(super) fn read((path, text): File<'_>) -> Option<Vec<Chain>> {
    let family =
        everywhere(text.contains("ip6tables") || path.contains("ip6") || path.ends_with("v6"));
    let (mut all, mut table) = (Vec::<Chain>::new(), None);
    for (place, line) in text::numbered(path, text)
        .map(|(place, line)| (place, line.trim()))
        .filter(|it| !it.1.starts_with('#'))
    {
        // `--counters` puts them first.
        let words =
            words(line.strip_prefix('[').and_then(|it| it.split_once(']')).map_or(line, |it| it.1));
        match &Vec::from_iter(words.iter().map(String::as_str))[..] {
            [] => {}
            ["COMMIT", ..] => table = None,
            [name, ..] if let Some(name) = name.strip_prefix('*') => table = Some(name.to_owned()),
            [name, policy, ..] if let Some(name) = name.strip_prefix(':') => {
                let table = table.clone()?;
                all.push(Chain {
                    place,
                    hook: (*policy != "-").then(|| hook(&table, name)),
                    table,
                    name: name.to_owned(),
                    family,
                    drops: *policy != "ACCEPT",
                    rules: Vec::new(),
                });
            }
            ["-A", name, rest @ ..] => all
                .iter_mut()
                .rfind(|it| it.name == *name && Some(&it.table) == table.as_ref())?
                .rules
                .push(Rule { place, text: words.join(" "), ..rule(rest) }),
            _ => return None,
        }
    }
    table.is_none().then_some(all)
}

fn rule(words: &[&str]) -> Rule {
    let (mut rule, mut words) = (Rule::default(), words.iter().copied().peekable());
    while let Some(first) = words.next() {
        let option = if first == "!" {
            format!("!{}", words.next().unwrap_or_default())
        } else {
            first.to_owned()
        };
        match (
            &*option,
            words
                .next_if(|it| first == "--comment" || !it.starts_with(['-', '!']))
                .unwrap_or_default(),
        ) {
            ("-m", "tcp" | "udp" | "multiport" | "state" | "conntrack" | "comment")
            | ("--comment" | "--reject-with", _)
            | ("-j", "LOG" | "NFLOG" | "TCPMSS" | "MARK" | "CONNMARK") => {}
            ("-j", "ACCEPT") => rule.verdict = Verdict::Accept,
            ("-j", "DROP" | "REJECT") => rule.verdict = Verdict::Drop,
            ("-j", "MASQUERADE") => rule.verdict = Verdict::Source(None),
            ("-j", name) => rule.verdict = Verdict::Jump(name.to_owned()),
            ("-g", _) => rule.verdict = Verdict::Unknown,
            ("--to-source", to) if let Ok(to) = to.parse() => {
                rule.verdict = Verdict::Source(Some(to));
            }
            ("--to-destination", to) => rule.verdict = Verdict::Destination(to.to_owned()),
            (_, value) => {
                if rule.when.add(&option, value).is_none() {
                    rule.when.unknown.get_or_insert(format!("{option} {value}"));
                }
            }
        }
    }
    rule
}
