//! A counterexample for people: shortened, then told tick by tick.
//!
//! Owns replaying. A shorter history has fewer moves of the environment and breaks the same
//! promise. Moves that are no longer possible are left out.

use crate::judge::BrokenPromise;
use crate::moves::Transition;
use crate::search::{SearchModel, Violation};
use crate::setting::ModelConfig;
use crate::state::State;
use crate::world;

/// Ticks that a replay may take beyond the given moves: more than any cluster may need to settle.
const EXTRA_TICKS: usize = 250;

/// The shortest history found that still breaks the same promise.
#[must_use]
pub fn shrink(setting: &ModelConfig, violation: &Violation) -> Violation {
    let model = SearchModel::new(setting);
    let start = &model.start_states()[violation.begin];
    let breaks = |history: &[Transition]| {
        let end = replay(setting, start, history, &mut None);
        end.judge.broken.is_some_and(|broken| promise_name(broken) == violation.promise)
    };
    let mut best = violation.history.clone();
    'again: loop {
        for span in [4, 3, 2, 1] {
            for at in 0..best.len() {
                let fewer = without_moves(&best, at, span);
                if fewer.len() < best.len() && breaks(&fewer) {
                    best = fewer;
                    continue 'again;
                }
            }
        }
        return Violation { history: best, ..*violation };
    }
}

/// The history without `span` moves of one kind from `at` on: either ticks, or moves of the
/// environment.
fn without_moves(history: &[Transition], at: usize, span: usize) -> Vec<Transition> {
    let tick = history[at] == Transition::Tick;
    let mut left = span;
    let mut keep = |(n, step): (usize, &Transition)| {
        let is_removed = n >= at && left > 0 && (*step == Transition::Tick) == tick;
        left -= usize::from(is_removed);
        !is_removed
    };
    let kept = history.iter().enumerate().filter(|pair| keep(*pair));
    kept.map(|(_, step)| *step).collect()
}

/// All events of a history, one line each.
#[must_use]
pub fn narrate(setting: &ModelConfig, violation: &Violation) -> Vec<String> {
    let model = SearchModel::new(setting);
    let mut lines = Some(Vec::new());
    let end =
        replay(setting, &model.start_states()[violation.begin], &violation.history, &mut lines);
    let mut lines = lines.unwrap_or_default();
    if let Some(broken) = end.judge.broken {
        lines.push(format!("BROKEN: {} ({broken:?})", promise_name(broken)));
    }
    lines
}

/// Replays a history as far as possible, then lets time pass until a promise breaks.
fn replay(
    setting: &ModelConfig,
    start: &State,
    history: &[Transition],
    lines: &mut Option<Vec<String>>,
) -> State {
    let mut state = start.clone();
    let mut ticks = 0;
    let mut moves = Vec::new();
    let after = std::iter::repeat_n(&Transition::Tick, EXTRA_TICKS);
    for step in history.iter().chain(after) {
        if state.judge.broken.is_some() {
            break;
        }
        moves.clear();
        setting.add_possible_moves(&state, &mut moves);
        if !moves.contains(step) {
            continue;
        }
        state = if *step == Transition::Tick {
            ticks += 1;
            let next = world::tick(setting, state.clone(), lines.as_mut());
            if let Some(lines) = lines {
                let active = (0..setting.nodes).filter(|n| next.nodes[*n].is_active);
                let names: Vec<String> = active.map(|n| format!("node{}", n + 1)).collect();
                let who = if names.is_empty() { "nobody".into() } else { names.join(" and ") };
                lines.push(format!("-- tick {ticks}: {who} acts"));
            }
            next
        } else {
            if let Some(lines) = lines {
                lines.push(format!("** {}", setting.describe_move(*step)));
            }
            setting.apply_move(&state, *step)
        };
    }
    state
}

fn promise_name(broken: BrokenPromise) -> &'static str {
    let entry = BrokenPromise::ALL.iter().find(|(other, _)| *other == broken);
    entry.map_or("", |(_, name)| name)
}
