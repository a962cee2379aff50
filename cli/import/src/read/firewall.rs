//! Reads the files of iptables and nftables.

mod iptables;
mod nft;

use std::collections::BTreeSet;

use super::tree::{FileTree, HostFiles};
use super::{File, text};
use crate::model::draft::Draft;
use crate::model::firewall::{Chain, Hook, Rule, Verdict};
use crate::model::note::{ImportFault, SourceLocation};

/// Limit of the rules in one file.
const RULES_MAX: usize = 10_000;

/// The hook of a base chain. `kind` is the chain's type in nftables, or its table in iptables;
/// `name` is the hook's name in any letter case.
fn hook(kind: &str, name: &str) -> Hook {
    match (kind, &*name.to_lowercase()) {
        ("filter", "input") => Hook::Input,
        ("filter", "forward") => Hook::Forward,
        ("nat", "prerouting") => Hook::DestinationNat,
        ("nat", "postrouting") => Hook::SourceNat,
        _ => Hook::Other,
    }
}

/// Whether the text is the output of `iptables-save` or a file of nftables.
pub(crate) fn is_ruleset(text: &str) -> bool {
    iptables::is_saved(text) || nft::is_ruleset(text)
}

/// The advice for a script that sets up a firewall; `None` for other texts.
pub(crate) fn advice_for_script(text: &str) -> Option<&'static str> {
    let words = || {
        text::lines("", text).flat_map(|(_, line)| line.split([' ', '\t', '/', '=', '"', '(', ')']))
    };
    let has = |names: &[&str]| words().any(|word| names.contains(&word));
    if has(&["iptables", "ip6tables", "iptables-legacy", "iptables-nft"])
        && has(&["-A", "-I", "-P", "--append"])
        || has(&["iptables-restore", "ip6tables-restore"])
    {
        Some("run `iptables-save > rules.v4` on the active node, and pass that file")
    } else if has(&["nft"]) && has(&["rule", "-f"]) {
        Some("run `nft list ruleset > ruleset.nft` on the active node, and pass that file")
    } else {
        None
    }
}

/// The fault for a ruleset that cannot be parsed at `place`.
fn incomplete(place: &SourceLocation) -> ImportFault {
    ImportFault::new(
        place,
        "the ruleset is incomplete or damaged here",
        "pass the whole output of `iptables-save` or `nft list ruleset`",
    )
}

/// Reads the files of all nodes. Returns the paths of the files that they include.
pub(crate) fn read(
    draft: &mut Draft,
    files: &[File<'_>],
    others: &[File<'_>],
    disk: HostFiles<'_>,
) -> Result<BTreeSet<String>, ImportFault> {
    let given = [files, others].concat();
    let mut included = BTreeSet::new();
    let mut rulesets = Vec::new();
    for file in files {
        let mut tree = FileTree::new("/etc/nftables.conf", *file, &given, disk);
        let mut own = Draft::default();
        let chains = if iptables::is_saved(file.1) {
            iptables::read(*file)
        } else {
            nft::read(&mut own, &mut tree, *file)
        };
        let parts = given.iter().filter(|part| part.1 != file.1 && tree.uses(part));
        included.extend(parts.map(|(path, _)| (*path).to_owned()));
        rulesets.push((file.0, chains, own.notes));
    }
    // Files that include each other are all read.
    if files.iter().all(|(path, _)| included.contains(*path)) {
        included.retain(|path| files.iter().all(|file| file.0 != path));
    }
    for (path, chains, notes) in
        rulesets.into_iter().filter(|ruleset| !included.contains(ruleset.0))
    {
        for note in notes {
            draft.add_note(note.weight, &note.place, &note.what, &note.why);
        }
        add_chains(draft, &SourceLocation::new(path, 1), chains?)?;
    }
    Ok(included)
}

/// Adds the chains of one file to the draft. A chain that an earlier file has already added is
/// skipped, and reported if the two differ. Fails if the file has too many rules.
fn add_chains(
    draft: &mut Draft,
    file: &SourceLocation,
    chains: Vec<Chain>,
) -> Result<(), ImportFault> {
    if chains.iter().map(|chain| chain.rules.len()).sum::<usize>() > RULES_MAX {
        let what = format!("there are more than {RULES_MAX} rules");
        return Err(ImportFault::new(file, what, "remove generated chains, such as fail2ban's"));
    }
    if chains.iter().all(|chain| chain.hook.is_none()) {
        let why = "it has no chain that packets pass: pass the whole output of `iptables-save` or `nft list ruleset`";
        draft.note_lost(file, "this file", why);
        return Ok(());
    }
    for chain in chains {
        let is_same = |known: &&Chain| (&known.table, &known.name) == (&chain.table, &chain.name);
        if let Some(known) = draft.chains.iter().find(is_same) {
            let is_equal = (known.drops, known.rules.len()) == (chain.drops, chain.rules.len())
                && known.rules.iter().zip(&chain.rules).all(|(one, other)| one.is_like(other));
            if !is_equal {
                let why = format!(
                    "{} differs, and is the one imported: all nodes have the same rules",
                    known.place
                );
                draft.note_lost(&chain.place, &format!("the chain {}", chain.name), &why);
            }
            continue;
        }
        let shows_routing = |rule: &&Rule| match rule.verdict {
            Verdict::Source(_) | Verdict::Destination(_) => true,
            Verdict::Accept | Verdict::Jump(_) | Verdict::Goto(_) => {
                chain.hook == Some(Hook::Forward)
            }
            _ => false,
        };
        let evidence = chain.rules.iter().find(shows_routing).map(|rule| rule.place.clone());
        draft.forwards = draft.forwards.take().or(evidence);
        draft.chains.push(chain);
    }
    Ok(())
}
