//! Follows the jumps of a chain, and gives one list in which the first match decides.

use std::collections::BTreeSet;

use super::packets::{PacketField, PacketSet, TooComplex, common, without};
use super::ranges::Ranges;
use super::{Chain, Rule, Verdict};

/// Limit of nested jumps, as in the kernel.
const DEPTH: usize = 16;
/// Limit of the rules that are visited for one chain, each counted with the parts of its packets.
const STEPS: usize = 100_000;

/// A rule with a final verdict, and the packets that can reach and match it.
#[derive(Clone, Debug)]
pub(crate) struct FinalRule {
    pub(crate) rule: Rule,
    pub(crate) packets: Vec<PacketSet>,
}

impl FinalRule {
    /// Whether the rule has this verdict, and no condition that a cluster file cannot express.
    pub(crate) fn has_certain_verdict(&self, verdict: &Verdict) -> bool {
        self.rule.verdict == *verdict && self.rule.unknown.is_none()
    }
}

/// The state of [`Chain::flatten`] while it follows jumps.
struct JumpWalker<'a> {
    chains: &'a [Chain],
    decisions: Vec<FinalRule>,
    steps: usize,
}

impl Chain {
    /// The part of `packets` that this chain sees: the packets of its IP version.
    pub(crate) fn scope(&self, packets: &PacketSet) -> PacketSet {
        packets
            .only(PacketField::From, &self.is_ipv4.map_or(PacketField::From.all(), Ranges::version))
    }

    /// The rules of this chain, and of all chains that its jumps reach.
    pub(crate) fn all_rules<'a>(&'a self, chains: &'a [Chain]) -> Vec<&'a Rule> {
        let mut unread = vec![self];
        let mut names = BTreeSet::new();
        let mut all = Vec::new();
        while let Some(chain) = unread.pop() {
            for rule in &chain.rules {
                if let Verdict::Jump(name) | Verdict::Goto(name) = &rule.verdict
                    && names.insert(name)
                {
                    unread.extend(chain.sibling(chains, name));
                }
                all.push(rule);
            }
        }
        all
    }

    /// Finds the chain with this name in the same table.
    fn sibling<'a>(&self, chains: &'a [Chain], name: &str) -> Option<&'a Chain> {
        chains.iter().find(|other| other.name == name && other.table == self.table)
    }

    /// Follows all jumps, and returns the decisions for `packets` as one list in which the first
    /// match decides. The list ends with the chain's policy, or with a rule that matches all its
    /// packets.
    pub(crate) fn flatten(
        &self,
        chains: &[Chain],
        packets: &PacketSet,
    ) -> Result<Vec<FinalRule>, TooComplex> {
        let mut walk = JumpWalker { chains, decisions: Vec::new(), steps: 0 };
        let scope = vec![self.scope(packets)];
        walk.visit_chain(self, scope.clone(), None, 0)?;
        let rule = Rule::policy(&self.place, self.drops);
        let is_final =
            |decision: &FinalRule| decision.rule.unknown.is_none() && decision.packets == scope;
        match walk.decisions.iter().position(is_final) {
            Some(last) => walk.decisions.truncate(last + 1),
            None => walk.decisions.push(FinalRule { rule, packets: scope }),
        }
        Ok(walk.decisions)
    }
}

impl JumpWalker<'_> {
    /// Appends the decisions of `chain` for the packets in `scope`. `unknown_jump` is an unknown
    /// condition of a jump that led here.
    fn visit_chain(
        &mut self,
        chain: &Chain,
        mut scope: Vec<PacketSet>,
        unknown_jump: Option<&String>,
        depth: usize,
    ) -> Result<(), TooComplex> {
        for rule in chain.rules.iter().filter(|rule| !rule.skips_new) {
            self.steps += scope.len();
            if self.steps > STEPS || depth > DEPTH {
                return Err(TooComplex);
            }
            let matching = std::slice::from_ref(&rule.packets);
            let unknown = rule.unknown.as_ref().or(unknown_jump);
            let packets = common(&scope, matching);
            if packets.is_empty() {
                continue;
            }
            let mut decide = |verdict: &Verdict| {
                let unknown = unknown
                    .cloned()
                    .or_else(|| (*verdict == Verdict::Unknown).then(|| "its action".to_owned()));
                let rule = Rule { verdict: verdict.clone(), unknown, ..rule.clone() };
                self.decisions.push(FinalRule { rule, packets: packets.clone() });
            };
            let leaves = matches!(rule.verdict, Verdict::Return | Verdict::Goto(_));
            if leaves && rule.unknown.is_some() {
                decide(&Verdict::Return);
            }
            match &rule.verdict {
                Verdict::Continue | Verdict::ClampMss(_) | Verdict::Return => {}
                Verdict::Jump(name) | Verdict::Goto(name) => {
                    match chain.sibling(self.chains, name) {
                        Some(next) => self.visit_chain(next, packets, unknown, depth + 1)?,
                        None => decide(&Verdict::Unknown),
                    }
                }
                verdict => decide(verdict),
            }
            if leaves && rule.unknown.is_none() {
                scope = without(&scope, matching)?;
            }
        }
        Ok(())
    }
}

/// Returns those of `packets` that the decisions accept, and those that they drop, in this order.
pub(crate) fn split_by_verdict(
    decisions: &[FinalRule],
    packets: &[PacketSet],
) -> Result<[Vec<PacketSet>; 2], TooComplex> {
    let mut rest = packets.to_vec();
    let mut judged = [Vec::new(), Vec::new()];
    for decision in decisions.iter().filter(|decision| decision.rule.unknown.is_none()) {
        let matched = common(&rest, &decision.packets);
        if !matched.is_empty() {
            let is_dropped = !decision.has_certain_verdict(&Verdict::Accept);
            judged[usize::from(is_dropped)].extend(matched);
            rest = without(&rest, &decision.packets)?;
        }
    }
    Ok(judged)
}
