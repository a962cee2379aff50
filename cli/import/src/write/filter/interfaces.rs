//! Turns the interfaces that rules name into LANs.

use std::collections::BTreeSet;

use crate::model::draft::Draft;
use crate::model::firewall::packets::PacketField;
use crate::model::firewall::ranges::Ranges;
use crate::model::firewall::{Chain, InterfaceCondition, Rule, Verdict};
use crate::model::note::{Importance, SourceLocation};
use crate::write::network::Network;

/// Restricts each rule's packets to the LANs of the interfaces that it names. Returns the
/// identities of the rules that name an interface outside the LANs, which need no further note.
pub(super) fn resolve(
    draft: &mut Draft,
    network: &Network,
    chains: &mut [Chain],
) -> BTreeSet<(SourceLocation, String)> {
    let mut reported = BTreeSet::new();
    let mut virtual_macs = BTreeSet::new();
    let knows_all = network.lans().all(|lan| lan.interface.is_some());
    for rule in chains.iter_mut().flat_map(|chain| &mut chain.rules) {
        let mut has_unknown_interface = false;
        for InterfaceCondition { side, is_negated, names } in rule.interfaces.clone() {
            let mut all = Vec::new();
            for name in &names {
                let lans = lans_of(draft, network, name);
                virtual_macs.extend(
                    draft
                        .virtual_macs
                        .iter()
                        .map(|(own, _)| own)
                        .filter(|own| matches(name, own))
                        .cloned(),
                );
                // If a LAN's interface is not known, this name might mean that LAN.
                if !knows_all && name != "lo" && (lans.is_empty() || name.ends_with('*')) {
                    has_unknown_interface = true;
                    rule.add_unknown(&format!("the interface {name}"));
                    all.push((0, u128::MAX));
                } else if lans.is_empty() && !is_negated && !rule.skips_new {
                    report_non_lan_interface(draft, network, rule, name);
                    reported.insert(rule.identity());
                }
                all.extend(lans.iter());
            }
            let lans: Ranges = all.into_iter().collect();
            rule.packets = rule.packets.only(
                side,
                &if is_negated && !has_unknown_interface { lans.complement() } else { lans },
            );
        }
    }
    for (name, lower) in
        draft.virtual_macs.clone().into_iter().filter(|(name, _)| virtual_macs.contains(name))
    {
        let why = format!("the rules for it and for {} apply to the same LAN", lower.name);
        draft.note(&chains[0].place, &format!("keepalived's interface {name}"), &why);
    }
    reported
}

/// Whether an interface name matches a pattern, in which a final `*` stands for any ending.
fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// The numbers of the LANs whose interface matches `pattern`, or has one of keepalived's virtual
/// interfaces on it that matches.
fn lans_of(draft: &Draft, network: &Network, pattern: &str) -> Ranges {
    let named = (0..).zip(network.lans()).filter(|(_, lan)| {
        lan.interface.is_some_and(|own| {
            let mut above = draft.virtual_macs.iter().filter(|(_, lower)| lower.is_same_port(own));
            matches(pattern, &own.name) || above.any(|(name, _)| matches(pattern, name))
        })
    });
    Ranges::of(named.map(|(number, _)| number))
}

/// Reports a rule for the interface `name`, which is not one of the cluster's LANs.
fn report_non_lan_interface(draft: &mut Draft, network: &Network, rule: &Rule, name: &str) {
    let is_input = rule.interfaces.iter().all(|interfaces| interfaces.side == PacketField::In);
    let (weight, why) = match rule.verdict {
        // The rule's other elements are imported.
        _ if name == "lo" && rule.text.contains('{') => return,
        _ if name == "lo" || (is_input && network.is_crossover(name)) => {
            (Importance::Unneeded, "built in: rules for loopback and the crossover".to_owned())
        }
        Verdict::Drop | Verdict::Continue | Verdict::Return => {
            (Importance::Unneeded, format!("not needed: {name} is not one of the cluster's LANs"))
        }
        _ => (
            Importance::Lost,
            format!(
                "{name} is not one of the cluster's LANs, which are the Ethernet interfaces with a VIP or routed traffic: if it is needed, add a `[[node.nic]]` and this rule"
            ),
        ),
    };
    draft.add_note(weight, &rule.place, &rule.text, &why);
}
