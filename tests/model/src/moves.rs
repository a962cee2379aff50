//! The environment: its possible actions before a tick.
//!
//! Owns the list of moves and their costs. The moves of one tick come in the order of the list, so
//! each set of moves is searched once.

use std::fmt;

use crate::judge::STABLE_TICKS;
use crate::setting::{InitialState, ModelConfig, NODES, Policy, TICK};
use crate::state::{Message, Payload, State, Witness};

/// The shortest time until the ping group may answer a node again. After a shorter loss the engine
/// would see no gap; it documents two and a half heartbeats.
const MIN_PING_OUTAGE: u64 = 3 * TICK;

/// One step of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transition {
    /// No further move: one keepalive passes.
    Tick,
    /// A set of links works again.
    Repair(usize),
    /// A machine is switched on.
    Boot(usize),
    /// A machine that stalled continues.
    Resume(usize),
    /// The arbiter answers these nodes from now on.
    SetArbiterReach(u8),
    /// A set of links fails until it is mended.
    Cut(usize),
    /// A machine loses power and its memory.
    Crash(usize),
    /// A machine stalls, and so does its clock.
    Pause(usize),
    /// A machine's loop stalls. Its clock and its kernel go on.
    Stall(usize),
    /// The witness's program is restarted, with its records or without them.
    RestartWitness {
        /// It finds them on its disk.
        keeps_records: bool,
    },
    /// An operator moves the group to a node.
    Switchover(usize),
}

impl ModelConfig {
    /// The links that do not work while these shapes are cut.
    pub(crate) fn cut_links(&self, shapes: u32) -> u16 {
        let cut = |n: &usize| shapes & (1 << n) != 0;
        (0..self.shapes.len()).filter(cut).fold(0, |links, n| links | self.shapes[n].links)
    }

    /// Whether there is no fault in the world.
    pub(crate) fn is_fault_free(&self, state: &State) -> bool {
        state.environment.cut == 0
            && state.environment.reach == self.all_nodes()
            && state.nodes.iter().all(|node| node.is_on() && !node.is_halted())
    }

    /// The set of all nodes, one bit each.
    pub(crate) fn all_nodes(&self) -> u8 {
        (1 << self.nodes) - 1
    }

    /// Adds the possible next moves to `moves`. There are none after a broken promise.
    pub(crate) fn add_possible_moves(&self, state: &State, moves: &mut Vec<Transition>) {
        if state.judge.broken.is_some() {
            return;
        }
        let next = usize::from(state.environment.next);
        let allowed = |(n, step): (usize, Transition)| {
            (n >= next && self.allows(state, step)).then_some(step)
        };
        moves.extend(self.all_moves().enumerate().filter_map(allowed));
        // Without faults, more calm ticks show nothing new. Or the fault has lasted long enough.
        let settled = state.judge.stable_ticks >= STABLE_TICKS;
        let has_lasted_too_long =
            state.environment.idle >= self.max_idle_ticks && !self.is_fault_free(state);
        let can_repair = moves.iter().any(|step| step.is_repair());
        if !(settled || (has_lasted_too_long && can_repair)) {
            moves.push(Transition::Tick);
        }
    }

    /// All moves but [`Transition::Tick`], in their order.
    fn all_moves(&self) -> impl Iterator<Item = Transition> + '_ {
        let nodes = 0..self.nodes;
        let mend = (0..self.shapes.len()).map(Transition::Repair);
        let boot = nodes.clone().map(Transition::Boot);
        let resume = nodes.clone().map(Transition::Resume);
        let answer = (0..=self.all_nodes()).map(Transition::SetArbiterReach);
        let cut = (0..self.shapes.len()).map(Transition::Cut);
        let crash = nodes.clone().map(Transition::Crash);
        let pause = nodes.clone().map(Transition::Pause);
        let stall = nodes.map(Transition::Stall);
        mend.chain(boot)
            .chain(resume)
            .chain(answer)
            .chain(cut)
            .chain(crash)
            .chain(pause)
            .chain(stall)
            .chain([true, false].map(|keeps_records| Transition::RestartWitness { keeps_records }))
            .chain((0..self.nodes).map(Transition::Switchover))
    }

    /// Whether the budget and the state allow this move.
    fn allows(&self, state: &State, step: Transition) -> bool {
        let environment = &state.environment;
        let nodes = &state.nodes;
        let left = environment.left;
        let has_fault_left = left.faults > 0;
        match step {
            Transition::Tick => true,
            Transition::Repair(shape) => environment.cut & (1 << shape) != 0,
            Transition::Boot(n) => !nodes[n].is_on(),
            Transition::Resume(n) => nodes[n].is_halted(),
            Transition::SetArbiterReach(reach) => {
                let has_arbiter = matches!(self.policy, Policy::Ping | Policy::Witness);
                has_arbiter && self.may_answer(state, reach)
            }
            Transition::Cut(shape) => {
                // The assumption about a ping group: at most one part reaches it.
                let at_most_one_reaches = self.policy != Policy::Ping
                    || self.resize.is_some()
                    || environment.reach.count_ones() <= 1;
                let cuts_new_link =
                    self.shapes[shape].links & !self.cut_links(environment.cut) != 0;
                has_fault_left && left.cuts > 0 && at_most_one_reaches && cuts_new_link
            }
            Transition::Crash(n) => {
                has_fault_left && left.crashes > 0 && nodes[n].instance.is_some()
            }
            Transition::Pause(n) => has_fault_left && left.pauses > 0 && nodes[n].is_running(),
            Transition::Stall(n) => has_fault_left && left.stalls > 0 && nodes[n].is_running(),
            Transition::Switchover(n) => {
                left.moves > 0 && nodes[n].is_running() && !nodes[n].is_active
            }
            Transition::RestartWitness { keeps_records } => {
                let differs = keeps_records || self.mirrored;
                has_fault_left && left.arbiter > 0 && state.witness.is_some() && differs
            }
        }
    }

    /// Whether the set of nodes that the arbiter answers may change to `reach`.
    fn may_answer(&self, state: &State, reach: u8) -> bool {
        let environment = &state.environment;
        let gained = reach & !environment.reach;
        let lost = environment.reach & !reach;
        let may_return = |n: usize| {
            gained & (1 << n) == 0 || state.now >= environment.lost_at[n] + MIN_PING_OUTAGE
        };
        let is_in_budget =
            lost == 0 || (environment.left.faults > 0 && environment.left.arbiter > 0);
        let at_most_one_reaches = reach.count_ones() <= 1 || environment.cut == 0;
        let fair =
            self.policy != Policy::Ping || (at_most_one_reaches && (0..NODES).all(may_return));
        (gained | lost) != 0 && is_in_budget && fair
    }

    /// The state after a move that takes no time.
    pub(crate) fn apply_move(&self, state: &State, step: Transition) -> State {
        let mut state = state.clone();
        let number = self.all_moves().position(|other| other == step).map_or(0, |n| n + 1);
        state.environment.next = u8::try_from(number).unwrap_or(u8::MAX);
        state.judge.stable_ticks = 0;
        state.judge.fault_free_since = None;
        state.environment.idle = 0;
        let now = state.now;
        let left = &mut state.environment.left;
        match step {
            Transition::Tick => {}
            Transition::Repair(shape) => state.environment.cut &= !(1 << shape),
            Transition::Boot(n) => state.nodes[n].boots_at = Some(now + state.nodes[n].phase),
            Transition::Resume(n) => {
                let since = state.nodes[n].paused.take();
                let paused_for = now - since.unwrap_or(now);
                let node = &mut state.nodes[n];
                node.paused_for += paused_for;
                node.stalled = false;
                node.next_ping = (node.next_ping + paused_for).max(now);
                state.judge.handle_resume(n, since.is_some(), now, self);
            }
            Transition::SetArbiterReach(reach) => {
                let lost = state.environment.reach & !reach;
                if lost != 0 {
                    left.faults -= 1;
                    left.arbiter -= 1;
                }
                for n in (0..NODES).filter(|n| lost & (1 << n) != 0) {
                    state.environment.lost_at[n] = now;
                }
                state.environment.reach = reach;
            }
            Transition::Cut(shape) => {
                left.faults -= 1;
                left.cuts -= 1;
                state.environment.cut |= 1 << shape;
                state.judge.record_partition(now);
            }
            Transition::Crash(n) => {
                left.faults -= 1;
                left.crashes -= 1;
                state.switch_off(n);
            }
            Transition::Switchover(to) => {
                left.moves -= 1;
                state.messages.insert(0, Message { at: now, to, payload: Payload::Switchover });
            }
            Transition::RestartWitness { keeps_records } => {
                left.faults -= 1;
                left.arbiter -= 1;
                let again = |old: &Witness| {
                    let records = old.granter.records().map(|it| it.filter(|_| keeps_records));
                    Witness::start(old.incarnation + 1, old.drift, now, records)
                };
                state.witness = state.witness.as_ref().map(again);
            }
            Transition::Pause(n) => {
                left.faults -= 1;
                left.pauses -= 1;
                state.nodes[n].paused = Some(now);
            }
            Transition::Stall(n) => {
                left.faults -= 1;
                left.stalls -= 1;
                state.nodes[n].stalled = true;
                state.judge.handle_stall(n);
            }
        }
        state
    }

    /// The text of a move in a story.
    pub(crate) fn describe_move(&self, step: Transition) -> String {
        match step {
            Transition::Repair(shape) => format!("mended: {}", self.shapes[shape].name),
            Transition::Cut(shape) => format!("cut: {}", self.shapes[shape].name),
            other => other.to_string(),
        }
    }

    /// Whether the search begins with a running cluster.
    pub(crate) fn starts_settled(&self) -> bool {
        self.start == InitialState::Settled
    }
}

impl Transition {
    /// Whether the move repairs something, which costs nothing.
    fn is_repair(self) -> bool {
        matches!(
            self,
            Transition::Repair(_)
                | Transition::Boot(_)
                | Transition::Resume(_)
                | Transition::SetArbiterReach(_)
        )
    }
}

impl fmt::Display for Transition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Transition::Tick => write!(f, "a tick"),
            Transition::Repair(shape) => write!(f, "mended: {shape}"),
            Transition::Boot(n) => write!(f, "node{} is switched on", n + 1),
            Transition::Resume(n) => write!(f, "node{} goes on", n + 1),
            Transition::SetArbiterReach(0) => write!(f, "the arbiter answers nobody"),
            Transition::SetArbiterReach(reach) => {
                let named = (0..NODES).filter(|n| reach & (1 << n) != 0);
                let named: Vec<String> = named.map(|n| format!("node{}", n + 1)).collect();
                write!(f, "the arbiter answers {}", named.join(" and "))
            }
            Transition::Cut(shape) => write!(f, "cut: {shape}"),
            Transition::Crash(n) => write!(f, "node{} loses power", n + 1),
            Transition::Pause(n) => write!(f, "node{} stands still, its clock too", n + 1),
            Transition::Stall(n) => write!(f, "the loop of node{} stands still", n + 1),
            Transition::Switchover(n) => write!(f, "the group is moved to node{}", n + 1),
            Transition::RestartWitness { keeps_records: true } => {
                write!(f, "the witness is restarted")
            }
            Transition::RestartWitness { keeps_records: false } => {
                write!(f, "the witness is reinstalled")
            }
        }
    }
}
