//! Writes `[[filter.allow]]` and `[[filter.deny]]`.

use super::{FilterWriter, keys};
use crate::model::firewall::flatten::FinalRule;
use crate::model::firewall::packets::{
    PacketField, PacketSet, TCP, TooComplex, common, overlap, without,
};
use crate::model::firewall::ranges::Ranges;
use crate::model::firewall::{Chain, Hook, Rule, Verdict};
use crate::model::note::{Importance, SourceLocation};
use crate::model::section::TomlKeys;

const VRRP: u128 = 112;
const API_PORT: u128 = 5580;

/// All packets to the port of a node's API.
fn api_packets() -> PacketSet {
    PacketSet::default()
        .with(PacketField::Protocol, Ranges::of([TCP]))
        .with(PacketField::Port, Ranges::of([API_PORT]))
}

/// Counts the rules of a chain that accept or jump.
fn count_accepting_rules(chain: &Chain) -> usize {
    chain
        .rules
        .iter()
        .filter(|rule| matches!(rule.verdict, Verdict::Accept | Verdict::Jump(_)))
        .count()
}

/// Whether a rule is limited to some addresses or ports, not only to LANs and protocols.
fn is_specific(Rule { packets, .. }: &Rule) -> bool {
    !(packets.has_all_addresses(PacketField::From)
        && packets.has_all_addresses(PacketField::To)
        && packets.has_all(PacketField::Port))
}

impl FilterWriter<'_> {
    /// Merges the decisions of all chains on a hook into one list. A packet is accepted only if it
    /// passes every chain. `first` is the place for notes that belong to no chain.
    pub(super) fn decisions(
        &mut self,
        hook: Hook,
        first: &SourceLocation,
    ) -> Result<Vec<FinalRule>, TooComplex> {
        let mut chains: Vec<_> =
            self.chains.iter().filter(|chain| chain.hook == Some(hook)).collect();
        // Only the rules of the last chain stay as they are written.
        chains.sort_by_key(|chain| (chain.drops, count_accepting_rules(chain)));
        let all = self.packets(hook);
        let mut decisions = Vec::new();
        for (position, chain) in chains.iter().enumerate() {
            let later: Vec<_> =
                chains[position + 1..].iter().map(|chain| chain.scope(&all)).collect();
            let own = self.flatten(chain, hook)?;
            let mut passed = Vec::new();
            self.report_defaults(chain, hook, &own);
            for mut decision in own {
                if decision.has_certain_verdict(&Verdict::Accept) {
                    passed.extend(common(&decision.packets, &later));
                    decision.packets = without(&decision.packets, &later)?;
                } else {
                    decision.packets = without(&decision.packets, &passed)?;
                }
                decisions.push(decision);
            }
        }
        // Without a chain, the kernel accepts all. An IP version without any table may be in a file
        // that is missing.
        let scopes = |chains: &mut dyn Iterator<Item = &Chain>| {
            chains.map(|chain| chain.scope(&all)).collect::<Vec<_>>()
        };
        let mut unfiltered =
            without(std::slice::from_ref(&all), &scopes(&mut chains.iter().copied()))?;
        let unknown = without(&unfiltered, &scopes(&mut self.chains.iter()))?;
        unfiltered = without(&unfiltered, &unknown)?;
        if self.draft.vips().any(|vip| {
            unknown
                .iter()
                .any(|packets| packets.versions().any(|is_ipv4| is_ipv4 == vip.address.is_ipv4()))
        }) {
            let why = "no rules were given for it, so only what the cluster file implies passes: pass the output of both `iptables-save` and `ip6tables-save`";
            self.draft.note_lost(first, "the other IP version", why);
        }
        decisions.push(FinalRule { rule: Rule::policy(first, false), packets: unfiltered });
        decisions.retain(|decision| !decision.packets.is_empty());
        Ok(decisions)
    }

    /// Reports the traffic that a node allows by default, and that this chain may have dropped.
    fn report_defaults(&mut self, chain: &Chain, hook: Hook, decisions: &[FinalRule]) {
        if decisions.iter().all(|decision| decision.rule.verdict == Verdict::Accept) {
            return;
        }
        let is_stateful =
            |rule: &Rule| rule.names_established && rule.packets[PacketField::Protocol].has(TCP);
        let why = match hook {
            Hook::Input => {
                "every host reaches ICMP, the API, and the ports of proxies, balancers and services other than HAProxy, nginx and Unbound: limit that by `from` and `admin_from`"
            }
            _ if chain.drops && !chain.all_rules(self.chains).into_iter().any(is_stateful) => {
                "answers of allowed connections always pass"
            }
            _ => return,
        };
        self.draft.add_note(Importance::Opened, &chain.place, "this chain", why);
    }

    /// Whether a rule that drops these packets would keep operators from the API on every LAN.
    fn closes_api(&self, packets: &[PacketSet]) -> bool {
        let closed = common(packets, &[api_packets()]);
        closed
            .iter()
            .flat_map(|packets| packets[PacketField::In].iter())
            .collect::<Ranges>()
            .covers(&self.lans())
    }

    /// Selects the `old` decisions that become tables, limited to packets that are not translated.
    /// Reports the others as unneeded or not expressible.
    pub(super) fn expressible_decisions(
        &mut self,
        hook: Hook,
        old: &[FinalRule],
    ) -> Vec<FinalRule> {
        let is_input = hook == Hook::Input;
        let direct = [PacketSet::default().with(PacketField::Translated, Ranges::of([0]))];
        let mut allowed_later = Vec::new();
        let mut new = Vec::new();
        for decision @ FinalRule { rule, .. } in old.iter().rev() {
            let packets = common(&decision.packets, &direct);
            // A drop needs a table if a later rule allows its packets. On input it may need one
            // anyway, because a node accepts some packets without a rule.
            let matters = overlap(&packets, &allowed_later)
                || (is_input && (is_specific(rule) || !self.closes_api(&packets)));
            match (&rule.verdict, &rule.unknown) {
                (Verdict::Accept, None) if is_input && rule.is_policy => {
                    let why = "only what the cluster file implies or allows is accepted";
                    self.draft.note_dropped(&rule.place, "accepting all input", why);
                }
                (Verdict::Accept, _)
                    if is_input && rule.packets[PacketField::Protocol] == Ranges::of([VRRP]) =>
                {
                    self.report(
                        Importance::Unneeded,
                        rule,
                        "built in: heartbeats do not pass the filter",
                    );
                }
                (Verdict::Accept, Some(unknown)) => self.report(
                    Importance::Lost,
                    rule,
                    &format!("`{unknown}` cannot be expressed, so these packets are not allowed"),
                ),
                (Verdict::Accept | Verdict::Drop, None) if packets.is_empty() => {
                    self.report(
                        Importance::Unneeded,
                        rule,
                        "built in: a forwarded port is open unless a rule denies it",
                    );
                }
                (Verdict::Accept, None) => {
                    allowed_later.extend(packets.clone());
                    new.push(FinalRule { rule: rule.clone(), packets });
                }
                (Verdict::Drop, None) if matters => {
                    new.push(FinalRule { rule: rule.clone(), packets });
                }
                (Verdict::Drop, None) if rule.is_policy => {}
                (Verdict::Drop, None) => self.report(
                    Importance::Unneeded,
                    rule,
                    "built in: all that is not allowed is dropped, without an answer",
                ),
                (_, unknown) => {
                    let unknown = unknown.as_deref().unwrap_or("its action");
                    let effect = match rule.verdict {
                        Verdict::Return => "later rules decide on its packets",
                        _ => "a later rule may allow what it dropped",
                    };
                    self.report(
                        Importance::Opened,
                        rule,
                        &format!(
                            "`{unknown}` cannot be expressed: it is not imported, and {effect}"
                        ),
                    );
                }
            }
        }
        new.reverse();
        new
    }

    /// Adds the `[[filter.allow]]` or `[[filter.deny]]` tables of each decision to the draft.
    pub(super) fn write_rules(&mut self, hook: Hook, decisions: &[FinalRule]) {
        for decision @ FinalRule { rule, packets } in decisions {
            let denies = decision.has_certain_verdict(&Verdict::Drop);
            if denies
                && hook == Hook::Input
                && overlap(packets, &[api_packets()])
                && !is_specific(rule)
            {
                self.report(Importance::Different, rule, "it also keeps these hosts from the API: for operators, allow TCP port 5580 before it");
            }
            for keys in
                packets.iter().flat_map(|packets| self.rule_keys(hook, packets)).collect::<Vec<_>>()
            {
                let header = if denies { "[[filter.deny]]" } else { "[[filter.allow]]" };
                self.add_table(rule, header, keys);
            }
        }
    }

    /// The keys of the tables for these packets: one for each pair of LANs.
    fn rule_keys(&self, hook: Hook, packets: &PacketSet) -> Vec<TomlKeys> {
        let lans = |key, side| {
            if packets[side].covers(&self.lans()) {
                vec![None]
            } else {
                packets[side]
                    .numbers()
                    .map(|lan| Some((key, (lan + 1).to_string())))
                    .collect::<Vec<_>>()
            }
        };
        let mut selection = keys::addresses(packets);
        if !packets.has_all(PacketField::Protocol) {
            selection.extend(keys::ports(packets));
        }
        let forward = (hook == Hook::Forward).then(|| ("forward", "true".to_owned()));
        let mut tables = Vec::new();
        for from_lan in lans("from_lan", PacketField::In) {
            for to_lan in lans("to_lan", PacketField::Out) {
                let mut keys: Vec<_> = [forward.clone(), from_lan.clone(), to_lan]
                    .into_iter()
                    .flatten()
                    .chain(selection.clone())
                    .collect();
                // A table needs a key.
                keys.extend(
                    keys::list("from", &keys::networks(packets, PacketField::From))
                        .filter(|_| keys.is_empty()),
                );
                tables.push(keys);
            }
        }
        tables
    }
}
