//! Converts firewall rules to `[filter]` and `[[nat]]`.
//!
//! [`interfaces`] turns interfaces into LANs, [`rules`] writes the rules for input and forwarding,
//! [`nat`] the translations, and [`forwarded`] and [`listeners`] limit the ports that are open by
//! themselves. A rule with a condition that a cluster file lacks is left out whole, and reported.

mod flows;
mod forwarded;
mod interfaces;
mod keys;
mod listeners;
mod nat;
mod rules;

use std::collections::BTreeSet;

use super::network::Network;
use crate::model::draft::{Draft, PlacementTable};
use crate::model::firewall::flatten::FinalRule;
use crate::model::firewall::packets::{PacketField, PacketSet, TooComplex};
use crate::model::firewall::ranges::Ranges;
use crate::model::firewall::{Chain, Hook, Rule, Verdict};
use crate::model::note::{ImportFault, Importance, SourceLocation};
use crate::model::section::TomlKeys;

/// Converts the chains to tables, and adds them to the draft.
struct FilterWriter<'a> {
    draft: &'a mut Draft,
    network: &'a Network,
    chains: &'a [Chain],
    /// The places and texts of the rules that were converted or reported. A line may have several.
    handled: BTreeSet<(SourceLocation, String)>,
}

/// Converts the draft's firewall chains to `[filter]` and `[[nat]]` tables, and reports what cannot
/// be converted. Fails if the rules are too complex.
pub(super) fn add(draft: &mut Draft, network: &Network) -> Result<(), ImportFault> {
    let mut chains = std::mem::take(&mut draft.chains);
    let Some(first) = chains.first().map(|chain| chain.place.clone()) else { return Ok(()) };
    let handled = interfaces::resolve(draft, network, &mut chains);
    let mut writer = FilterWriter { draft, network, chains: &chains, handled };
    writer.convert(&first).map_err(|TooComplex| {
        ImportFault::new(
            &first,
            "the rules have too many jumps and exceptions to become one list",
            "remove generated chains, such as fail2ban's, or import without the firewall",
        )
    })
}

impl FilterWriter<'_> {
    /// Adds all tables to the draft. `first` is the place of the first chain, for tables and notes
    /// that belong to no single rule.
    fn convert(&mut self, first: &SourceLocation) -> Result<(), TooComplex> {
        let whole_filter =
            Rule { place: first.clone(), text: "the packet filter".to_owned(), ..Rule::default() };
        let clamp = self.clamp_mss();
        self.add_table(&whole_filter, "[filter]", clamp);
        let ports = self.write_nat()?;
        let input = self.decisions(Hook::Input, first)?;
        let new = self.expressible_decisions(Hook::Input, &input);
        let input = self.limit_listeners(&input, new)?;
        self.write_rules(Hook::Input, &input);
        if self.draft.forwards.is_some() {
            let old = self.decisions(Hook::Forward, first)?;
            self.record_flows(&old)?;
            let new = self.expressible_decisions(Hook::Forward, &old);
            let new = self.limit_forwarded_ports(&ports, &old, new)?;
            self.write_rules(Hook::Forward, &new);
        }
        self.report_the_rest();
        Ok(())
    }

    /// All packets that can pass a hook.
    fn packets(&self, hook: Hook) -> PacketSet {
        let is_local = matches!(hook, Hook::Input | Hook::DestinationNat);
        let all = PacketSet::default()
            .with(PacketField::In, self.lans())
            .with(PacketField::Out, self.lans());
        all.with(PacketField::Local, Ranges::of([is_local.into()]))
    }

    /// The numbers of all the cluster's LANs, from 0.
    fn lans(&self) -> Ranges {
        Ranges::of((0..).zip(self.network.lans()).map(|(lan, _)| lan))
    }

    /// Adds a table to the draft, with `rule` as its origin.
    fn add_table(&mut self, rule: &Rule, header: &'static str, keys: TomlKeys) {
        let place = rule.place.clone();
        let label = rule.text.clone();
        self.draft.add_table(PlacementTable { place, label, header, keys, groups: Vec::new() });
    }

    /// Adds a note on a rule.
    fn report(&mut self, weight: Importance, rule: &Rule, why: &str) {
        self.draft.add_note(weight, &rule.place, &rule.text, why);
    }

    /// The decisions of a chain for all packets that can pass `hook`. Marks their rules as handled.
    fn flatten(&mut self, chain: &Chain, hook: Hook) -> Result<Vec<FinalRule>, TooComplex> {
        let decisions = chain.flatten(self.chains, &self.packets(hook))?;
        self.handled.extend(decisions.iter().map(|decision| decision.rule.identity()));
        Ok(decisions)
    }

    /// The `clamp_mss` key, from the first rule that clamps the segment size to a valid value;
    /// empty if there is none. Adds a note for every rule that clamps.
    fn clamp_mss(&mut self) -> TomlKeys {
        let mut first = None;
        for rule in self.chains.iter().flat_map(|chain| &chain.rules) {
            let Verdict::ClampMss(size) = &rule.verdict else { continue };
            let is_valid = size.parse().ok().is_none_or(|bytes: u16| (536..=9000).contains(&bytes));
            if !is_valid || first.get_or_insert(size) != &size {
                self.report(
                    Importance::Lost,
                    rule,
                    "`clamp_mss` has one size for all connections, from 536 to 9000",
                );
            } else {
                self.report(
                    Importance::Different,
                    rule,
                    "`clamp_mss` applies to all forwarded and balanced connections",
                );
            }
        }
        first.map(|size| ("clamp_mss", size.clone())).into_iter().collect()
    }

    /// Reports the rules that were not converted: those of hooks that a node does not filter, and
    /// those that decide nothing for new connections.
    fn report_the_rest(&mut self) {
        for chain in self.chains.iter().filter(|chain| chain.hook == Some(Hook::Other)) {
            let decisions = self.flatten(chain, Hook::Other);
            let whole = Rule {
                place: chain.place.clone(),
                text: "this chain".to_owned(),
                verdict: Verdict::Unknown,
                ..Rule::default()
            };
            let rules = decisions
                .map_or(vec![whole], |all| all.into_iter().map(|decision| decision.rule).collect());
            for rule in rules {
                match rule.verdict {
                    Verdict::Accept | Verdict::Return => {}
                    Verdict::Source(_) | Verdict::Destination(_) => self.report(Importance::Lost, &rule, "the node's own packets are not translated"),
                    _ => self.report(Importance::Opened, &rule, "it is not imported, because only input and forwarding are filtered: write a `[[filter.deny]]` if it is needed"),
                }
            }
        }
        for rule in self.chains.iter().flat_map(|chain| &chain.rules) {
            let (weight, why) = match rule.verdict {
                _ if self.handled.contains(&rule.identity()) => continue,
                Verdict::Jump(_) | Verdict::Goto(_) | Verdict::Return | Verdict::ClampMss(_) => {
                    continue;
                }
                Verdict::Continue => (
                    Importance::Dropped,
                    "rules neither log nor change packets: `kodo filter --drops` shows the dropped ones",
                ),
                Verdict::Drop if rule.skips_new && rule.names_established => {
                    (Importance::Opened, "answers of allowed connections always pass")
                }
                _ if rule.skips_new => (
                    Importance::Unneeded,
                    "built in: rules for open connections, ICMP errors and invalid packets",
                ),
                _ => {
                    (Importance::Unneeded, "not needed: no new connection from a LAN gets this far")
                }
            };
            self.draft.add_note(weight, &rule.place, &rule.text, why);
        }
    }
}
