//! The rules of `iptables-save` and `nft list ruleset`, in one form. `write::filter` converts them.

mod iptables;
mod nft;

use std::net::IpAddr;

use kodo_config::filter::Network;

use crate::File;
use crate::draft::{Draft, Fault, Place};

/// Limits of nested jumps, and of the rules that they give.
const DEPTH: usize = 8;
const RULES: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hook {
    Input,
    Forward,
    Nat,
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It only logs or counts.
    #[default]
    None,
    Accept,
    Drop,
    /// Masquerading has no address.
    Source(Option<IpAddr>),
    Destination(String),
    Jump(String),
    /// It may keep packets from later rules.
    Unknown,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Rule {
    pub(crate) place: Place,
    pub(crate) text: String,
    pub(crate) when: Conditions,
    pub(crate) verdict: Verdict,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Conditions {
    pub(crate) from: Vec<Network>,
    pub(crate) to: Vec<Network>,
    pub(crate) except: Vec<Network>,
    /// On which it arrives, and leaves.
    pub(crate) interfaces: [Option<String>; 2],
    pub(crate) protocols: Vec<String>,
    pub(crate) ports: Vec<String>,
    /// States of connection tracking, in lower case, unless `new` is among them.
    pub(crate) states: Vec<String>,
    /// The first one that a cluster file cannot express.
    pub(crate) unknown: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Chain {
    pub(crate) place: Place,
    table: String,
    name: String,
    /// `None` for one that is only jumped to.
    pub(crate) hook: Option<Hook>,
    /// All addresses of its IP version, unless it is for both.
    pub(crate) family: Option<Network>,
    pub(crate) drops: bool,
    pub(crate) rules: Vec<Rule>,
}

fn everywhere(is_ipv6: bool) -> Option<Network> {
    Network::read(if is_ipv6 { "::/0" } else { "0.0.0.0/0" })
}

fn hook(kind: &str, name: &str) -> Hook {
    match (kind, &*name.to_lowercase()) {
        ("filter", "input") => Hook::Input,
        ("filter", "forward") => Hook::Forward,
        ("nat", "prerouting" | "postrouting") => Hook::Nat,
        _ => Hook::Other,
    }
}

/// The words of a line. Quotes keep a word together.
fn words(line: &str) -> Vec<String> {
    let line = line.replace("\\\"", "'");
    let parts = line.split('"').zip([false, true].into_iter().cycle());
    parts
        .flat_map(
            |(part, is_quoted)| {
                if is_quoted { vec![part] } else { part.split_whitespace().collect() }
            },
        )
        .map(str::to_owned)
        .collect()
}

impl Conditions {
    /// Adds one, by the name of iptables' option, with values that commas separate. `None` if it is unknown,
    /// or would replace another one.
    fn add(&mut self, option: &str, value: &str) -> Option<()> {
        let all = || value.split(',').map(str::to_lowercase);
        let networks = |known: &[Network]| {
            all().map(|it| Network::read(&it)).collect::<Option<_>>().filter(|_| known.is_empty())
        };
        match option {
            "-s" => self.from = networks(&self.from)?,
            "-d" => self.to = networks(&self.to)?,
            "!-d" => self.except = networks(&self.except)?,
            "-i" | "-o" => self.interfaces[usize::from(option == "-o")] = Some(value.to_owned()),
            "-p" if self.protocols.is_empty() || self.protocols.iter().any(|it| it == value) => {
                self.protocols = all().collect();
            }
            "--dport" | "--dports" if self.ports.is_empty() => {
                self.ports = all().map(|it| it.replace(':', "-")).collect();
            }
            "--state" | "--ctstate" if all().any(|it| it == "new") => {}
            "--state" | "--ctstate"
                if all()
                    .all(|it| crate::agents::is_in("established related invalid dnat", &it)) =>
            {
                self.states = all().collect();
            }
            _ => return None,
        }
        Some(())
    }
}

pub(crate) fn is_ruleset(text: &str) -> bool {
    iptables::is_saved(text) || nft::is_listed(text)
}

/// Appends a chain's rules, with those of each chain that it always jumps to.
fn inline(chain: &Chain, all: &[Chain], depth: usize, left: &mut usize, out: &mut Vec<Rule>) {
    for rule in &chain.rules {
        let Some(rest) = left.checked_sub(1) else { return };
        *left = rest;
        match &rule.verdict {
            Verdict::Jump(name)
                if rule.when == Conditions::default()
                    && depth < DEPTH
                    && let Some(next) =
                        all.iter().find(|it| it.name == *name && it.table == chain.table) =>
            {
                inline(next, all, depth + 1, left, out);
            }
            _ => out.push(rule.clone()),
        }
    }
}

pub(crate) fn read(draft: &mut Draft, files: &[File<'_>]) -> Result<(), Fault> {
    for (at, file) in files.iter().enumerate() {
        // Each node may have a copy.
        if files[..at].iter().any(|it| it.1 == file.1) {
            continue;
        }
        let (all, mut left) = (
            if iptables::is_saved(file.1) { iptables::read(*file) } else { nft::read(*file) },
            RULES,
        );
        let all = all.ok_or_else(|| {
            Fault::new(
                &Place::new(file.0, 1),
                "the ruleset is incomplete",
                "pass the whole output of `iptables-save` or `nft list ruleset`",
            )
        })?;
        for chain in all.iter().filter(|it| it.hook.is_some()) {
            let mut rules = Vec::new();
            inline(chain, &all, 0, &mut left, &mut rules);
            if left == 0 {
                return Err(Fault::new(
                    &chain.place,
                    format!("there are more than {RULES} rules"),
                    "remove generated chains, such as fail2ban's",
                ));
            }
            let routes = |it: &&Rule| {
                matches!(it.verdict, Verdict::Source(_) | Verdict::Destination(_))
                    || (chain.hook == Some(Hook::Forward) && it.verdict == Verdict::Accept)
            };
            draft.forwards =
                draft.forwards.take().or(rules.iter().find(routes).map(|it| it.place.clone()));
            draft.chains.push(Chain { rules, ..chain.clone() });
        }
        let used = std::collections::BTreeSet::from_iter(
            draft.chains.iter().flat_map(|it| &it.rules).map(|it| it.place.clone()),
        );
        for rule in all
            .iter()
            .flat_map(|it| &it.rules)
            .filter(|it| !used.contains(&it.place) && !matches!(it.verdict, Verdict::Jump(_)))
        {
            draft.lost(
                &rule.place,
                &rule.text,
                "only chains that every packet passes are imported",
            );
        }
    }
    Ok(())
}
