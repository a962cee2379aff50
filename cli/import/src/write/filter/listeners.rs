//! A service's ports are open to all. This adds the rules that limit those of HAProxy and nginx as
//! before.

use super::FilterWriter;
use super::forwarded::undecided;
use crate::model::behaviour::Listener;
use crate::model::firewall::flatten::{FinalRule, split_by_verdict};
use crate::model::firewall::packets::{PacketField, TCP, TooComplex, UDP, without};
use crate::model::firewall::ranges::Ranges;
use crate::model::firewall::{Hook, Rule, Verdict};
use crate::model::note::Importance;

impl FilterWriter<'_> {
    /// Returns the `new` decisions with rules added, so that each listener admits the same clients
    /// as the `old` decisions did.
    pub(super) fn limit_listeners(
        &mut self,
        old: &[FinalRule],
        mut new: Vec<FinalRule>,
    ) -> Result<Vec<FinalRule>, TooComplex> {
        // Rules for one IP version leave the other one as the cluster file implies it.
        let versions = self.chains.iter().flat_map(|chain| {
            chain.scope(&Default::default())[PacketField::From].iter().collect::<Vec<_>>()
        });
        let known = self.packets(Hook::Input).with(PacketField::From, versions.collect());
        for Listener { place, ports: (first, last), is_udp, is_listed, .. } in self
            .draft
            .behaviour
            .listeners
            .clone()
            .into_iter()
            .filter(|listener| listener.recipe.is_some() && listener.is_public())
        {
            let (protocol, name) = if is_udp { (UDP, "UDP") } else { (TCP, "TCP") };
            let all = known.with(PacketField::Protocol, Ranges::of([protocol]));
            let all = [all
                .with(PacketField::Port, Ranges::span(first.into(), last.into()))
                .with(PacketField::Translated, Ranges::of([0]))];
            let [admitted, _] = split_by_verdict(old, &all)?;
            let [allowed, denied] = split_by_verdict(&new, &all)?;
            let rule = |verdict| Rule {
                place: place.clone(),
                text: format!("{name} port {first}"),
                verdict,
                ..Rule::default()
            };
            if admitted.is_empty() {
                self.report(Importance::Lost, &rule(Verdict::Drop), "no imported rule lets its clients in, so the port is closed: add a `[[filter.allow]]` if it is needed");
            }
            // The old policy admitted these, and no table does yet.
            let by_policy = without(&admitted, &allowed)?;
            // A port that its service lists is open unless denied; any other is closed unless
            // allowed.
            let (verdict, packets) = if is_listed {
                (Verdict::Drop, undecided(without(&all, &by_policy)?, &[allowed, denied].concat())?)
            } else {
                (Verdict::Accept, by_policy)
            };
            new.extend((!packets.is_empty()).then(|| FinalRule { rule: rule(verdict), packets }));
        }
        Ok(new)
    }
}
