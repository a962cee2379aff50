//! The models, each with the budget of its quick and of its deep search.
//!
//! A budget is a bound on the search, never a proof. The table of `cargo xtask model` says how far
//! each search went.

use crate::judge::Mark;
use crate::resize::Resize;
use crate::setting::{Budget, Cast, Pace, Policy, Setting, Start, replicated, shapes, torn};

/// The models of `cargo xtask model`: five minutes on two processors.
#[must_use]
pub fn quick() -> Vec<Setting> {
    let settled = |name, policy, budget| Setting { budget, ..model(name, policy) };
    vec![
        Setting { start: Start::Cold, ..settled("pair-accept-boot", Policy::Accept, NOTHING) },
        settled("pair-accept", Policy::Accept, budget(2, [2, 1, 0, 0, 0])),
        settled("pair-ping", Policy::Ping, budget(2, [1, 0, 0, 0, 1])),
        settled("pair-ping-stand", Policy::Ping, budget(2, [0, 0, 1, 1, 0])),
        settled("pair-witness", Policy::Witness, budget(2, [1, 1, 0, 0, 0])),
        Setting {
            pace: Pace::Prompt,
            ..settled("pair-ping-prompt", Policy::Ping, budget(2, [1, 0, 0, 0, 1]))
        },
        Setting {
            mirrored: true,
            shapes: replicated(),
            ..settled("pair-volume", Policy::Witness, budget(1, [1, 1, 0, 0, 1]))
        },
        resizing("grow", Resize::Grow, false),
        resizing("shrink", Resize::Shrink, false),
        settled("three-quorum", Policy::Quorum, budget(1, [1, 1, 1, 1, 0])),
        Setting {
            shapes: torn(3),
            ..settled("three-quorum-torn", Policy::Quorum, budget(2, [2, 0, 0, 0, 0]))
        },
        Setting {
            shapes: torn(3),
            ..settled("three-quorum-reboot", Policy::Quorum, budget(2, [1, 1, 0, 0, 0]))
        },
    ]
}

/// The models of `cargo xtask model --deep`, which take hours.
#[must_use]
pub fn deep() -> Vec<Setting> {
    let casts = vec![Cast::EQUAL, Cast::SLOW_HOLDER, Cast::FAST_HOLDER];
    let settled =
        |name, policy, budget| Setting { casts: casts.clone(), budget, ..model(name, policy) };
    let cold = |name, policy| Setting {
        start: Start::Cold,
        budget: budget(1, [1; 5]),
        ..model(name, policy)
    };
    vec![
        settled("pair-accept", Policy::Accept, budget(2, [2; 5])),
        settled("pair-ping", Policy::Ping, budget(2, [2; 5])),
        settled("pair-witness", Policy::Witness, budget(2, [2; 5])),
        Setting {
            pace: Pace::Prompt,
            ..settled("pair-witness-prompt", Policy::Witness, budget(2, [2; 5]))
        },
        Setting {
            pace: Pace::Prompt,
            shapes: torn(3),
            budget: budget(2, [2, 2, 0, 0, 0]),
            ..model("three-quorum-prompt", Policy::Quorum)
        },
        Setting {
            mirrored: true,
            shapes: replicated(),
            ..settled("pair-volume", Policy::Witness, budget(2, [2, 2, 0, 0, 2]))
        },
        resizing("grow", Resize::Grow, true),
        resizing("shrink", Resize::Shrink, true),
        cold("pair-accept-boot", Policy::Accept),
        cold("pair-witness-boot", Policy::Witness),
        // A third node multiplies the states, so there are two smaller models: one with all kinds
        // of faults, but only cuts between pairs; and one with all cuts, but no other faults.
        Setting {
            shapes: torn(3),
            budget: budget(2, [2, 2, 2, 2, 0]),
            ..model("three-quorum", Policy::Quorum)
        },
        Setting {
            budget: budget(2, [2, 0, 0, 0, 0]),
            ..model("three-quorum-cuts", Policy::Quorum)
        },
    ]
}

/// A change of size with one fault: any if `is_deep`, else a node that crashes or is cut off.
fn resizing(name: &'static str, direction: Resize, is_deep: bool) -> Setting {
    let shapes =
        shapes(3).into_iter().filter(|shape| is_deep || shape.name.ends_with("-- all")).collect();
    let budget = budget(1, [1, 1, is_deep.into(), is_deep.into(), 0]);
    Setting { nodes: 3, resize: Some(direction), shapes, budget, ..model(name, Policy::Ping) }
}

/// A budget without faults: the environment only switches machines on.
const NOTHING: Budget = budget(0, [0; 5]);

const fn budget(faults: u8, [cuts, crashes, pauses, stalls, arbiter]: [u8; 5]) -> Budget {
    Budget { faults, cuts, crashes, pauses, stalls, arbiter }
}

/// A settled cluster with equal clocks and no faults.
fn model(name: &'static str, policy: Policy) -> Setting {
    let nodes = match policy {
        Policy::Quorum => 3,
        _ => 2,
    };
    Setting {
        name,
        nodes,
        policy,
        mirrored: false,
        resize: None,
        pace: Pace::Roomy,
        start: Start::Settled,
        casts: vec![Cast::EQUAL],
        shapes: shapes(nodes),
        budget: NOTHING,
        patience: 12,
    }
}

impl Setting {
    /// The events that a search of this setting must reach. Otherwise it proves nothing.
    #[must_use]
    pub fn must_reach(&self) -> Vec<Mark> {
        let budget = &self.budget;
        let mut marks = vec![Mark::Rejoined];
        if budget.faults == 0 {
            return marks;
        }
        marks.extend([Mark::Takeover, Mark::Handover]);
        if budget.crashes > 0 {
            marks.push(Mark::Rebooted);
        }
        if self.policy != Policy::Accept {
            marks.push(Mark::LeaseEnded);
        }
        if budget.pauses > 0 {
            marks.push(Mark::Superseded);
        }
        if self.mirrored {
            marks.extend([Mark::WentAlone, Mark::TookAlone, Mark::Resynced]);
        }
        marks
    }
}
