//! The search of every history that the budget allows, with stateright.
//!
//! Owns the bridge to the checker. The search is depth first. A state contains an engine for each
//! node, so only the states of the present path are kept, and a 64-bit fingerprint of the others.

use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::judge::{BrokenPromise, CoverageMark, STABLE_TICKS, SafetyChecker};
use crate::moves::Transition;
use crate::replicas::ReplicaPair;
use crate::resize::Resizing;
use crate::setting::{Clocks, ModelConfig, NODES, Policy, TICK};
use crate::state::{Environment, Node, State, Witness};
use crate::world;

/// A setting in the form that the checker needs.
#[derive(Clone, Debug)]
pub(crate) struct SearchModel {
    pub(crate) setting: Arc<ModelConfig>,
    start_states: Vec<State>,
    counts: Arc<SearchCounters>,
}

/// The progress of a search.
#[derive(Debug, Default)]
struct SearchCounters {
    ticks: AtomicU64,
    longest: AtomicU64,
    slowest: AtomicU64,
}

impl SearchModel {
    pub(crate) fn new(setting: &ModelConfig) -> SearchModel {
        let variants = setting.resize.map_or(vec![None], |resize| {
            [0, 1].map(|favoured| Some(Resizing::new(resize, favoured))).into()
        });
        SearchModel {
            start_states: setting
                .clocks
                .iter()
                .flat_map(|clock_set| {
                    variants.iter().map(|variant| start_state(setting, clock_set, *variant))
                })
                .collect(),
            setting: Arc::new(setting.clone()),
            counts: Arc::default(),
        }
    }

    /// Makes a move, and adds it to a history. After a tick, it goes on while the environment has
    /// no choice, so that the engines are neither copied nor hashed in between.
    fn advance(&self, mut state: State, step: Transition, history: &mut Vec<Transition>) -> State {
        if step != Transition::Tick {
            history.push(step);
            return self.setting.apply_move(&state, step);
        }
        let mut moves = vec![step];
        let mut marks = 0;
        while moves == [Transition::Tick] {
            history.append(&mut moves);
            state = world::tick(&self.setting, state, None);
            marks |= state.judge.marks;
            self.counts.ticks.fetch_add(1, Ordering::Relaxed);
            self.setting.add_possible_moves(&state, &mut moves);
        }
        state.judge.marks = marks;
        self.counts.longest.fetch_max(state.now / TICK, Ordering::Relaxed);
        if let (Some(since), STABLE_TICKS) =
            (state.judge.fault_free_since, state.judge.stable_ticks)
        {
            self.counts.slowest.fetch_max((state.now - since) / TICK, Ordering::Relaxed);
        }
        state
    }

    pub(crate) fn start_states(&self) -> &[State] {
        &self.start_states
    }
}

/// Builds the first state of a search, with these clocks.
fn start_state(setting: &ModelConfig, clock_set: &Clocks, resizing: Option<Resizing>) -> State {
    let nodes = (0..setting.nodes).map(|n| Node::off(clock_set.drift[n], clock_set.phase[n]));
    let mut state = State {
        now: 0,
        nodes: nodes.collect(),
        witness: (setting.policy == Policy::Witness)
            .then(|| Witness::start(1, clock_set.witness, 0, Default::default())),
        replicas: setting.mirrored.then(ReplicaPair::new),
        resizing,
        messages: Vec::new(),
        environment: Environment {
            cut: 0,
            reach: setting.all_nodes(),
            lost_at: [0; NODES],
            left: setting.budget,
            next: 0,
            idle: 0,
        },
        judge: SafetyChecker::new(),
    };
    if setting.starts_settled() {
        for n in 0..setting.nodes {
            state = setting.apply_move(&state, Transition::Boot(n));
        }
        while state.judge.stable_ticks < STABLE_TICKS {
            assert!(state.judge.broken.is_none(), "a boot in peace: {:?}", state.judge.broken);
            state = world::tick(setting, state, None);
        }
    }
    if let Some(resizing) = &mut state.resizing {
        resizing.has_begun = true;
        state.judge.stable_ticks = 0;
        state.judge.fault_free_since = None;
    }
    state
}

impl Model for SearchModel {
    type State = State;
    type Action = Transition;

    fn init_states(&self) -> Vec<State> {
        self.start_states.clone()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Transition>) {
        self.setting.add_possible_moves(state, actions);
    }

    fn next_state(&self, state: &State, step: Transition) -> Option<State> {
        Some(self.advance(state.clone(), step, &mut Vec::new()))
    }

    fn properties(&self) -> Vec<Property<SearchModel>> {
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
            always::<9>(),
            sometimes::<0>(),
            sometimes::<1>(),
            sometimes::<2>(),
            sometimes::<3>(),
            sometimes::<4>(),
            sometimes::<5>(),
            sometimes::<6>(),
            sometimes::<7>(),
            sometimes::<8>(),
            sometimes::<9>(),
            sometimes::<10>(),
        ]
    }
}

/// The property that the `N`-th promise is never broken.
fn always<const N: usize>() -> Property<SearchModel> {
    Property::always(BrokenPromise::ALL[N].1, |_, state: &State| {
        state.judge.broken != Some(BrokenPromise::ALL[N].0)
    })
}

/// The property that the `N`-th coverage mark is reached.
fn sometimes<const N: usize>() -> Property<SearchModel> {
    Property::sometimes(CoverageMark::ALL[N].1, |_, state: &State| {
        state.judge.marks & CoverageMark::ALL[N].0 as u16 != 0
    })
}

/// A history that breaks a promise.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The broken promise.
    pub promise: &'static str,
    /// The index of the start state, and the moves.
    pub(crate) begin: usize,
    pub(crate) history: Vec<Transition>,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Distinct states.
    pub unique: usize,
    /// Ticks simulated.
    pub ticks: u64,
    /// The longest history, in ticks.
    pub longest: u64,
    /// The longest time from the end of all faults until `STABLE_TICKS` stable ticks had passed.
    pub slowest: u64,
    /// How long the search took.
    pub took: Duration,
    /// Whether every state that the budget allows was reached.
    pub finished: bool,
    /// The first broken promise, if any.
    pub violation: Option<Violation>,
    reached: Vec<CoverageMark>,
}

impl Outcome {
    /// Events that this setting must reach and this search did not.
    #[must_use]
    pub fn missing(&self, setting: &ModelConfig) -> Vec<&'static str> {
        let wanted = setting.must_reach();
        let missing = |mark: &CoverageMark| wanted.contains(mark) && !self.reached.contains(mark);
        let marks = CoverageMark::ALL.iter().filter(|(mark, _)| missing(mark));
        marks.map(|(_, name)| *name).collect()
    }
}

/// Follows the random history of a seed, and adds the marks that it reaches.
fn random_walk(model: &SearchModel, seed: u64, marks: &AtomicU16) -> Option<Violation> {
    let roll = |turn: usize, sides: usize| {
        usize::try_from(crate::state::digest(&(seed, turn, sides))).unwrap_or(0) % sides
    };
    // One step in so many is a fault or a repair. A calm cluster gets a fault at once.
    let odds = 2 + roll(usize::MAX, model.setting.max_idle_ticks.into());
    let begin = roll(usize::MAX, model.start_states.len());
    let mut state = model.start_states[begin].clone();
    let mut history = Vec::new();
    loop {
        let mut moves = Vec::new();
        model.setting.add_possible_moves(&state, &mut moves);
        let step = match moves.last() {
            None => break,
            Some(Transition::Tick) if roll(!history.len(), odds) != 0 => Transition::Tick,
            Some(_) => moves[roll(history.len(), moves.len())],
        };
        state = model.advance(state, step, &mut history);
        marks.fetch_or(state.judge.marks, Ordering::Relaxed);
    }
    let (_, promise) =
        BrokenPromise::ALL.iter().find(|known| Some(known.0) == state.judge.broken)?;
    Some(Violation { promise, begin, history })
}

/// Follows so many random histories, and counts each as a state.
fn run_random_walks(
    model: &SearchModel,
    walks: u64,
    threads: usize,
    limit: Option<Duration>,
) -> Outcome {
    let start = Instant::now();
    let next = AtomicU64::new(0);
    let marks = AtomicU16::new(0);
    let found = OnceLock::new();
    let work = || {
        while found.get().is_none() && limit.is_none_or(|limit| start.elapsed() < limit) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= walks {
                break;
            }
            if let Some(violation) = random_walk(model, seed, &marks) {
                found.get_or_init(|| violation);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let done = next.into_inner().min(walks);
    let marks = marks.into_inner();
    Outcome {
        unique: usize::try_from(done).unwrap_or(usize::MAX),
        ticks: model.counts.ticks.load(Ordering::Relaxed),
        longest: model.counts.longest.load(Ordering::Relaxed),
        slowest: model.counts.slowest.load(Ordering::Relaxed),
        took: start.elapsed(),
        finished: done == walks,
        violation: found.into_inner(),
        reached: CoverageMark::ALL
            .iter()
            .map(|(mark, _)| *mark)
            .filter(|mark| marks & *mark as u16 != 0)
            .collect(),
    }
}

/// Searches everything that a setting allows, or stops after `limit`. Calls `report` now and then
/// with the number of distinct states so far.
pub fn search(
    setting: &ModelConfig,
    threads: usize,
    limit: Option<Duration>,
    mut report: impl FnMut(usize),
) -> Outcome {
    let model = SearchModel::new(setting);
    if let Some(walks) = setting.walks {
        return run_random_walks(&model, walks, threads, limit);
    }
    let counts = Arc::clone(&model.counts);
    let start_states = model.start_states.clone();
    let promises: std::collections::BTreeSet<&'static str> =
        BrokenPromise::ALL.iter().map(|(_, name)| *name).collect();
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
    let violation = BrokenPromise::ALL.iter().find_map(|(_, name)| {
        let path = found.get(name)?.clone();
        let first = path.clone().into_states();
        let begin = start_states.iter().position(|begin| Some(begin) == first.first())?;
        let mut state = start_states[begin].clone();
        let mut history = Vec::new();
        for step in path.into_actions() {
            state = checker.model().advance(state, step, &mut history);
        }
        Some(Violation { promise: name, begin, history })
    });
    Outcome {
        unique: checker.unique_state_count(),
        ticks: counts.ticks.load(Ordering::Relaxed),
        longest: counts.longest.load(Ordering::Relaxed),
        slowest: counts.slowest.load(Ordering::Relaxed),
        took,
        // The checker also counts as done when its time is up.
        finished: violation.is_none() && limit.is_none_or(|limit| took < limit),
        violation,
        reached: CoverageMark::ALL
            .iter()
            .filter(|(_, name)| found.contains_key(name))
            .map(|(mark, _)| *mark)
            .collect(),
    }
}
