//! The search of every history that the budget allows, with stateright.
//!
//! Owns the bridge to the checker. The search is depth first. A state contains an engine for each
//! node, so only the states of the present path are kept, and a 64-bit fingerprint of the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::copies::Copies;
use crate::judge::{Broken, CALM, Judge, Mark};
use crate::moves::Move;
use crate::resize::Resizing;
use crate::setting::{Cast, NODES, Policy, Setting, TICK};
use crate::state::{Environment, Node, State, Witness};
use crate::world;

/// A setting in the form that the checker needs.
#[derive(Clone, Debug)]
pub(crate) struct Searched {
    pub(crate) setting: Arc<Setting>,
    begins: Vec<State>,
    counts: Arc<Counts>,
}

/// The progress of a search.
#[derive(Debug, Default)]
struct Counts {
    ticks: AtomicU64,
    longest: AtomicU64,
    slowest: AtomicU64,
}

impl Searched {
    pub(crate) fn new(setting: &Setting) -> Searched {
        let variants = setting.resize.map_or(vec![None], |resize| {
            [0, 1].map(|favoured| Some(Resizing::new(resize, favoured))).into()
        });
        Searched {
            begins: setting
                .casts
                .iter()
                .flat_map(|cast| variants.iter().map(|variant| begin(setting, cast, *variant)))
                .collect(),
            setting: Arc::new(setting.clone()),
            counts: Arc::default(),
        }
    }

    pub(crate) fn begins(&self) -> &[State] {
        &self.begins
    }
}

fn begin(setting: &Setting, cast: &Cast, resizing: Option<Resizing>) -> State {
    let nodes = (0..setting.nodes).map(|n| Node::off(cast.drift[n], cast.phase[n]));
    let mut state = State {
        now: 0,
        nodes: nodes.collect(),
        witness: (setting.policy == Policy::Witness).then(|| Witness::start(1, cast.witness, 0)),
        copies: setting.mirrored.then(Copies::new),
        resizing,
        flights: Vec::new(),
        environment: Environment {
            cut: 0,
            reach: setting.all(),
            lost_at: [0; NODES],
            left: setting.budget,
            next: 0,
            idle: 0,
        },
        judge: Judge::new(),
    };
    if setting.is_settled() {
        for n in 0..setting.nodes {
            state = setting.play(&state, Move::Boot(n));
        }
        while state.judge.calm < CALM {
            assert!(state.judge.broken.is_none(), "a boot in peace: {:?}", state.judge.broken);
            state = world::tick(setting, &state, None);
        }
    }
    if let Some(resizing) = &mut state.resizing {
        (resizing.has_begun, state.judge.calm, state.judge.mended_since) = (true, 0, None);
    }
    state
}

impl Model for Searched {
    type State = State;
    type Action = Move;

    fn init_states(&self) -> Vec<State> {
        self.begins.clone()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Move>) {
        self.setting.moves(state, actions);
    }

    fn next_state(&self, state: &State, step: Move) -> Option<State> {
        if step != Move::Tick {
            return Some(self.setting.play(state, step));
        }
        let next = world::tick(&self.setting, state, None);
        self.counts.ticks.fetch_add(1, Ordering::Relaxed);
        self.counts.longest.fetch_max(next.now / TICK, Ordering::Relaxed);
        if let (Some(since), CALM) = (next.judge.mended_since, next.judge.calm) {
            self.counts.slowest.fetch_max((next.now - since) / TICK, Ordering::Relaxed);
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Searched>> {
        vec![
            always::<0>(),
            always::<1>(),
            always::<2>(),
            always::<3>(),
            always::<4>(),
            always::<5>(),
            always::<6>(),
            always::<7>(),
            always::<8>(),
            sometimes::<0>(),
            sometimes::<1>(),
            sometimes::<2>(),
            sometimes::<3>(),
            sometimes::<4>(),
            sometimes::<5>(),
            sometimes::<6>(),
            sometimes::<7>(),
            sometimes::<8>(),
        ]
    }
}

fn always<const N: usize>() -> Property<Searched> {
    Property::always(Broken::ALL[N].1, |_, state: &State| {
        state.judge.broken != Some(Broken::ALL[N].0)
    })
}

fn sometimes<const N: usize>() -> Property<Searched> {
    Property::sometimes(Mark::ALL[N].1, |_, state: &State| {
        state.judge.marks & Mark::ALL[N].0 as u16 != 0
    })
}

/// A history that breaks a promise.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The broken promise.
    pub promise: &'static str,
    /// The index of the start state, and the moves.
    pub(crate) begin: usize,
    pub(crate) history: Vec<Move>,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// States reached, including repeated ones.
    pub states: usize,
    /// Distinct states.
    pub unique: usize,
    /// Ticks simulated.
    pub ticks: u64,
    /// The longest history, in ticks.
    pub longest: u64,
    /// The longest time from the end of all faults until the cluster was calm for `CALM` ticks.
    pub slowest: u64,
    /// How long the search took.
    pub took: Duration,
    /// Whether every state that the budget allows was reached.
    pub finished: bool,
    /// The first broken promise, if any.
    pub violation: Option<Violation>,
    reached: Vec<Mark>,
}

impl Outcome {
    /// Events that this setting must reach and this search did not.
    #[must_use]
    pub fn missing(&self, setting: &Setting) -> Vec<&'static str> {
        let wanted = setting.must_reach();
        let missing = |mark: &Mark| wanted.contains(mark) && !self.reached.contains(mark);
        let marks = Mark::ALL.iter().filter(|(mark, _)| missing(mark));
        marks.map(|(_, name)| *name).collect()
    }
}

/// Follows one random history for each seed, for budgets that are too large to search.
#[must_use]
pub fn walk(setting: &Setting, mut seeds: std::ops::Range<u64>) -> Option<Violation> {
    /// One step in so many is a fault or a repair.
    const ODDS: usize = 8;
    let model = Searched::new(setting);
    seeds.find_map(|seed| {
        let dice = |turn: usize, sides: usize| {
            usize::try_from(crate::state::digest(&(seed, turn, sides))).unwrap_or(0) % sides
        };
        let begin = dice(usize::MAX, model.begins.len());
        let (mut state, mut history) = (model.begins[begin].clone(), Vec::new());
        loop {
            let mut moves = Vec::new();
            setting.moves(&state, &mut moves);
            let step = match moves.last() {
                None => break,
                Some(Move::Tick) if dice(history.len(), ODDS) != 0 => Move::Tick,
                Some(_) => moves[dice(history.len(), moves.len())],
            };
            history.push(step);
            state = model.next_state(&state, step)?;
        }
        let (_, promise) = Broken::ALL.iter().find(|known| Some(known.0) == state.judge.broken)?;
        Some(Violation { promise, begin, history })
    })
}

/// Searches everything that a setting allows, or stops after `limit`. Calls `report` now and then
/// with the number of distinct states so far.
pub fn search(
    setting: &Setting,
    threads: usize,
    limit: Option<Duration>,
    mut report: impl FnMut(usize),
) -> Outcome {
    let model = Searched::new(setting);
    let counts = Arc::clone(&model.counts);
    let begins = model.begins.clone();
    let promises: std::collections::BTreeSet<&'static str> =
        Broken::ALL.iter().map(|(_, name)| *name).collect();
    let start = Instant::now();
    let mut builder = model.checker().threads(threads).finish_when(HasDiscoveries::AnyOf(promises));
    if let Some(limit) = limit {
        builder = builder.timeout(limit);
    }
    let mut checker = builder.spawn_dfs();
    for handle in checker.handles() {
        while !handle.is_finished() {
            report(checker.unique_state_count());
            std::thread::park_timeout(Duration::from_millis(200));
        }
        handle.join().expect("the checker itself does not panic");
    }
    let took = start.elapsed();
    let found = checker.discoveries();
    let violation = Broken::ALL.iter().find_map(|(_, name)| {
        let path = found.get(name)?.clone();
        let first = path.clone().into_states();
        let begin = begins.iter().position(|begin| Some(begin) == first.first())?;
        Some(Violation { promise: name, begin, history: path.into_actions() })
    });
    Outcome {
        states: checker.state_count(),
        unique: checker.unique_state_count(),
        ticks: counts.ticks.load(Ordering::Relaxed),
        longest: counts.longest.load(Ordering::Relaxed),
        slowest: counts.slowest.load(Ordering::Relaxed),
        took,
        finished: violation.is_none() && checker.is_done(),
        violation,
        reached: Mark::ALL
            .iter()
            .filter(|(_, name)| found.contains_key(name))
            .map(|(mark, _)| *mark)
            .collect(),
    }
}
