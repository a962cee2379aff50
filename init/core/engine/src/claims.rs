//! Tenures: who has held a group since when, and who gives way when two holders meet.
//!
//! A tenure is (epoch, node). A claim names a node's newest tenure of a group, and the tenure that
//! it took over from. This module owns the rule, as a pure function; placement decides where a
//! group runs.

use crate::types::NodeId;
use serde::{Deserialize, Serialize};

/// A node's report on its newest tenure of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TenureClaim {
    /// The state of the tenure.
    pub hold: TenureState,
    /// The tenure's epoch; 0 if the node never held the group in this incarnation.
    pub tenure: u64,
    /// Epoch and node of the tenure that it superseded.
    pub over: Option<(u64, NodeId)>,
}

/// The state of a tenure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TenureState {
    /// Never held in this incarnation.
    #[default]
    Never,
    /// The resources may act: from the decision to start until the decision to stop.
    Holding,
    /// The node is giving the group up. Its exclusive resources may still act.
    Releasing,
    /// The exclusive resources are confirmed to be down.
    Released,
}

impl TenureClaim {
    /// True while the exclusive resources may act.
    pub fn may_act(&self) -> bool {
        matches!(self.hold, TenureState::Holding | TenureState::Releasing)
    }
}

/// What this node must do about a peer's claim on a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimVerdict {
    /// Nothing: at most one of the two holds it.
    NoConflict,
    /// The peer's tenure names this node's as superseded: give way at once.
    Superseded,
    /// This node's tenure names the peer's as superseded: keep the group, and announce it again.
    Kept,
    /// Neither tenure names the other: both give way.
    Unrelated,
}

/// Judges the claim `ours` of node `me` against `theirs` of node `peer`.
pub fn judge(ours: &TenureClaim, me: NodeId, theirs: &TenureClaim, peer: NodeId) -> ClaimVerdict {
    if ours.hold != TenureState::Holding || theirs.tenure == 0 {
        return ClaimVerdict::NoConflict;
    }
    if theirs.tenure > ours.tenure && theirs.over == Some((ours.tenure, me)) {
        // Even if the peer has released since: an old owner that wakes up gives way first.
        return ClaimVerdict::Superseded;
    }
    if !theirs.may_act() {
        return ClaimVerdict::NoConflict;
    }
    if ours.over == Some((theirs.tenure, peer)) && ours.tenure > theirs.tenure {
        return ClaimVerdict::Kept;
    }
    if theirs.hold == TenureState::Releasing {
        // The peer already gives way. The tenure that its claim names is older than that.
        return ClaimVerdict::NoConflict;
    }
    ClaimVerdict::Unrelated
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(0);
    const B: NodeId = NodeId(1);

    fn claim(hold: TenureState, tenure: u64, over: Option<(u64, NodeId)>) -> TenureClaim {
        TenureClaim { hold, tenure, over }
    }

    #[track_caller]
    fn check(a: TenureClaim, b: TenureClaim, expect_a: ClaimVerdict, expect_b: ClaimVerdict) {
        assert_eq!(judge(&a, A, &b, B), expect_a, "as A sees it");
        assert_eq!(judge(&b, B, &a, A), expect_b, "as B sees it");
    }

    #[test]
    fn newer_tenure_that_names_the_older_keeps_the_group() {
        check(
            claim(TenureState::Holding, 3, None),
            claim(TenureState::Holding, 5, Some((3, A))),
            ClaimVerdict::Superseded,
            ClaimVerdict::Kept,
        );
    }

    #[test]
    fn unrelated_tenures_both_give_way() {
        check(
            claim(TenureState::Holding, 3, None),
            claim(TenureState::Holding, 3, None),
            ClaimVerdict::Unrelated,
            ClaimVerdict::Unrelated,
        );
        check(
            claim(TenureState::Holding, 4, Some((2, B))),
            claim(TenureState::Holding, 5, Some((3, A))),
            ClaimVerdict::Unrelated,
            ClaimVerdict::Unrelated,
        );
    }

    #[test]
    fn a_superseded_owner_wakes_up_after_its_successor_released() {
        check(
            claim(TenureState::Holding, 3, None),
            claim(TenureState::Released, 5, Some((3, A))),
            ClaimVerdict::Superseded,
            ClaimVerdict::NoConflict,
        );
    }

    #[test]
    fn holder_and_former_holder_do_not_conflict() {
        check(
            claim(TenureState::Released, 3, None),
            claim(TenureState::Holding, 5, Some((3, A))),
            ClaimVerdict::NoConflict,
            ClaimVerdict::NoConflict,
        );
        check(
            claim(TenureState::Never, 0, None),
            claim(TenureState::Holding, 5, None),
            ClaimVerdict::NoConflict,
            ClaimVerdict::NoConflict,
        );
        check(
            claim(TenureState::Holding, 7, Some((5, B))),
            claim(TenureState::Released, 5, None),
            ClaimVerdict::NoConflict,
            ClaimVerdict::NoConflict,
        );
    }

    #[test]
    fn there_is_never_a_pair_of_claims_that_both_keep() {
        let holds = [
            TenureState::Never,
            TenureState::Holding,
            TenureState::Releasing,
            TenureState::Released,
        ];
        let overs = |node| [None, Some((1, node)), Some((2, node)), Some((3, node))];
        for hold_a in holds {
            for hold_b in holds {
                for (tenure_a, tenure_b) in [(1, 1), (1, 2), (2, 1), (3, 2), (2, 3)] {
                    for over_a in overs(B) {
                        for over_b in overs(A) {
                            let a = claim(hold_a, tenure_a, over_a);
                            let b = claim(hold_b, tenure_b, over_b);
                            let for_a = judge(&a, A, &b, B);
                            let for_b = judge(&b, B, &a, A);
                            let keeps = |verdict| {
                                matches!(verdict, ClaimVerdict::Kept | ClaimVerdict::NoConflict)
                            };
                            if hold_a == TenureState::Holding && hold_b == TenureState::Holding {
                                assert!(
                                    !(keeps(for_a) && keeps(for_b)),
                                    "{a:?} and {b:?} both stay"
                                );
                                assert!(
                                    !(for_a == ClaimVerdict::Superseded
                                        && for_b == ClaimVerdict::Superseded),
                                    "a tenure cannot be older than the one it names"
                                );
                            }
                        }
                    }
                }
            }
        }
    }
}
