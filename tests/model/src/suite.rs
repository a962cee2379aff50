//! The models, each with the budget of its quick and of its deep search.
//!
//! A budget is a bound on the search, never a proof. The table of `cargo xtask model` says how far
//! each search went.

use crate::judge::CoverageMark;
use crate::resize::Resize;
use crate::setting::{
    Clocks, FaultBudget, InitialState, LeaseLength, ModelConfig, Policy, mirror_cuts, pair_cuts,
    shapes,
};

/// The models of `cargo xtask model`: ten minutes on two processors.
#[must_use]
pub fn quick() -> Vec<ModelConfig> {
    let settled = |name, policy, budget| ModelConfig { budget, ..model(name, policy) };
    let volume = |name, budget| ModelConfig {
        mirrored: true,
        shapes: mirror_cuts(),
        ..settled(name, Policy::Witness, budget)
    };
    vec![
        ModelConfig {
            start: InitialState::Cold,
            ..settled("pair-accept-boot", Policy::Accept, NO_FAULTS)
        },
        settled("pair-accept", Policy::Accept, budget(2, [2, 1, 0, 0, 0])),
        settled("pair-ping", Policy::Ping, budget(2, [1, 0, 0, 0, 1])),
        settled("pair-ping-stand", Policy::Ping, budget(2, [0, 0, 1, 1, 0])),
        settled("pair-witness", Policy::Witness, budget(2, [1, 1, 0, 0, 0])),
        ModelConfig {
            lease_length: LeaseLength::Prompt,
            ..settled("pair-ping-prompt", Policy::Ping, budget(2, [1, 0, 0, 0, 1]))
        },
        volume("pair-volume", budget(1, [1, 1, 0, 0, 1])),
        volume("pair-volume-cut", budget(2, [1, 1, 0, 0, 0])),
        volume("pair-volume-crashes", budget(2, [0, 2, 0, 0, 1])),
        settled("pair-fence", Policy::Fence, budget(1, [1, 1, 0, 0, 0])),
        settled(
            "pair-move",
            Policy::Witness,
            FaultBudget { moves: 1, ..budget(1, [1, 1, 0, 1, 0]) },
        ),
        resizing("grow", Resize::Grow, false),
        resizing("shrink", Resize::Shrink, false),
        settled("three-quorum", Policy::Quorum, budget(1, [1, 1, 1, 1, 0])),
        ModelConfig {
            shapes: pair_cuts(3),
            ..settled("three-quorum-torn", Policy::Quorum, budget(2, [2, 0, 0, 0, 0]))
        },
        ModelConfig {
            shapes: pair_cuts(3),
            ..settled("three-quorum-reboot", Policy::Quorum, budget(2, [1, 1, 0, 0, 0]))
        },
    ]
}

/// The models of `cargo xtask model --deep`, which take less than an hour together.
///
/// Each cluster is searched completely for one fault of any kind, with all clocks. Four faults have
/// too many histories, so random walks sample them. [`quick`] has complete searches of two faults.
#[must_use]
pub fn deep() -> Vec<ModelConfig> {
    let prompt =
        |name, policy| ModelConfig { lease_length: LeaseLength::Prompt, ..model(name, policy) };
    let cold = |name, policy| ModelConfig { start: InitialState::Cold, ..model(name, policy) };
    let mirrored =
        |name, policy| ModelConfig { mirrored: true, shapes: mirror_cuts(), ..model(name, policy) };
    let moved =
        |moves, setting| ModelConfig { budget: FaultBudget { moves, ..NO_FAULTS }, ..setting };
    let clusters = [
        model("pair-accept", Policy::Accept),
        model("pair-ping", Policy::Ping),
        model("pair-witness", Policy::Witness),
        model("pair-fence", Policy::Fence),
        prompt("pair-ping-prompt", Policy::Ping),
        prompt("pair-witness-prompt", Policy::Witness),
        prompt("three-quorum-prompt", Policy::Quorum),
        moved(2, model("pair-move", Policy::Witness)),
        mirrored("pair-volume", Policy::Witness),
        mirrored("fence-volume", Policy::Fence),
        moved(1, mirrored("pair-volume-move", Policy::Witness)),
        moved(1, mirrored("voter-volume-move", Policy::Quorum)),
        resizing("grow", Resize::Grow, true),
        resizing("shrink", Resize::Shrink, true),
        cold("pair-accept-boot", Policy::Accept),
        cold("pair-witness-boot", Policy::Witness),
        ModelConfig { shapes: pair_cuts(3), ..model("three-quorum", Policy::Quorum) },
        model("three-quorum-cuts", Policy::Quorum),
    ];
    let searches_of = |cluster: ModelConfig| {
        let with_faults = |faults: u8, walks: Option<u64>| {
            // A paused node refuses a peer that has rebooted, while the third node is kept out.
            let pauses = if cluster.resize.is_some() && faults > 1 { 0 } else { faults };
            let arbiter = if cluster.resize.is_some() { 0 } else { faults };
            let budget = FaultBudget {
                moves: cluster.budget.moves,
                ..budget(faults, [faults, faults, pauses, faults, arbiter])
            };
            let has_all_clocks = cluster.resize.is_none()
                && (walks.is_some() || (cluster.budget.moves == 0 && cluster.starts_settled()));
            let clocks = if has_all_clocks {
                vec![Clocks::EQUAL, Clocks::SLOW_HOLDER, Clocks::FAST_HOLDER]
            } else {
                vec![Clocks::EQUAL]
            };
            ModelConfig { budget, clocks, walks, ..cluster.clone() }
        };
        // The orders in which machines boot are too many for a complete search with a fault.
        [with_faults(cluster.starts_settled().into(), None), with_faults(4, Some(WALKS))]
    };
    clusters.into_iter().flat_map(searches_of).collect()
}

/// Random histories of each deep model.
const WALKS: u64 = 10_000;

/// A change of size with one fault: any if `is_deep`, else a node that crashes or is cut off.
fn resizing(name: &'static str, direction: Resize, is_deep: bool) -> ModelConfig {
    let shapes =
        shapes(3).into_iter().filter(|shape| is_deep || shape.name.ends_with("-- all")).collect();
    let budget = budget(1, [1, 1, is_deep.into(), is_deep.into(), 0]);
    ModelConfig { nodes: 3, resize: Some(direction), shapes, budget, ..model(name, Policy::Ping) }
}

/// A budget without faults: the environment only switches machines on.
const NO_FAULTS: FaultBudget = budget(0, [0; 5]);

/// A budget with a total of faults, and limits for cuts, crashes, pauses, stalls and losses of the
/// arbiter, in this order.
const fn budget(faults: u8, [cuts, crashes, pauses, stalls, arbiter]: [u8; 5]) -> FaultBudget {
    FaultBudget { faults, cuts, crashes, pauses, stalls, arbiter, moves: 0 }
}

/// A settled cluster with equal clocks and no faults.
fn model(name: &'static str, policy: Policy) -> ModelConfig {
    let nodes = match policy {
        Policy::Quorum => 3,
        _ => 2,
    };
    ModelConfig {
        name,
        nodes,
        policy,
        mirrored: false,
        resize: None,
        lease_length: LeaseLength::Roomy,
        start: InitialState::Settled,
        clocks: vec![Clocks::EQUAL],
        shapes: shapes(nodes),
        budget: NO_FAULTS,
        // Beyond the longest wait before a fencing.
        max_idle_ticks: if policy == Policy::Fence { 220 } else { 12 },
        walks: None,
    }
}

impl ModelConfig {
    /// The events that a search of this setting must reach. Otherwise it proves nothing.
    #[must_use]
    pub fn must_reach(&self) -> Vec<CoverageMark> {
        let budget = &self.budget;
        let mut marks = vec![CoverageMark::Rejoined];
        if budget.faults == 0 {
            return marks;
        }
        marks.extend([CoverageMark::Takeover, CoverageMark::Handover]);
        if budget.crashes > 0 {
            marks.push(CoverageMark::Rebooted);
        }
        if budget.moves > 1 {
            marks.push(CoverageMark::Returned);
        }
        if self.policy == Policy::Fence {
            marks.push(CoverageMark::Fenced);
        } else if self.policy != Policy::Accept && (!self.mirrored || budget.faults > 1) {
            // After one fault, the witness's vote for a frozen volume always comes in time.
            marks.push(CoverageMark::LeaseEnded);
        }
        if budget.pauses > 0 && self.policy != Policy::Fence {
            marks.push(CoverageMark::Superseded);
        }
        if self.mirrored {
            marks.extend([
                CoverageMark::WentAlone,
                CoverageMark::TookAlone,
                CoverageMark::Resynced,
            ]);
        }
        marks
    }
}
