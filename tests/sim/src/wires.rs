//! Every cable of the world, and its present faults.
//!
//! Owns the usual qualities, and combines them with the active faults. For each frame sent it
//! returns the copies that arrive, with their delay and damage. It delivers nothing itself.

use core::time::Duration;

use crate::plan::{CutScope, Direction, Fault, MachineSet, Wire, WireQuality};
use crate::rng::Rng;

/// The direction `out` of a wire: away from its first end, or towards that end.
pub(crate) const OUTWARD: bool = true;
pub(crate) const INWARD: bool = false;
/// The kind of frame for [`Wires::are_connected`].
pub(crate) const HEARTBEAT: bool = true;
pub(crate) const OTHER_FRAME: bool = false;

/// The present state of one direction of a wire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WireState {
    /// False: the cable is cut, without carrier at either end.
    pub(crate) plugged: bool,
    /// False: everything sent is lost.
    pub(crate) passes: bool,
    /// The quality of the frames that pass.
    pub(crate) quality: WireQuality,
}

/// One copy of a frame that arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveredFrame {
    /// Its delay.
    pub(crate) after: Duration,
    /// Whether bits were changed.
    pub(crate) is_corrupted: bool,
}

/// The networks on which two stations may be kept apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Network {
    Lan,
    Private,
    Line,
    /// The connection of a mirrored volume, whichever cable it uses.
    Mirror,
}

/// All cables, and the stations that are kept apart.
#[derive(Debug)]
pub(crate) struct Wires {
    machines: usize,
    base: Vec<[WireState; 2]>,
    now: Vec<[WireState; 2]>,
    rngs: Vec<[Rng; 2]>,
    /// Nothing passes from the first set to the second on these networks.
    apart: Vec<(MachineSet, MachineSet, CutScope)>,
}

/// A clean cable. The delay covers a NIC, a driver and a wake-up for a small frame.
const CLEAN: WireQuality = WireQuality {
    loss: 0,
    duplicate: 0,
    corrupt: 0,
    reorder: 0,
    delay: Duration::from_micros(40),
    jitter: Duration::from_micros(80),
};
/// The additional delay of a frame that others overtake.
const REORDER_DELAY: Duration = Duration::from_millis(30);

/// The position of a wire in the tables of all wires.
fn wire_index(machines: usize, wire: Wire) -> usize {
    match wire {
        Wire::Crossover => 0,
        Wire::Serial => 1,
        Wire::Host => 2,
        Wire::Lan(machine) => 3 + machine,
        Wire::Private(machine) => 3 + machines + machine,
        Wire::Line(node) => 3 + 2 * machines + node,
        Wire::Witness => 3 + 3 * machines,
    }
}

fn direction_index(out: bool) -> usize {
    usize::from(!out)
}

impl Wires {
    /// Creates the wires for this many machines.
    #[must_use]
    pub(crate) fn new(seed: u64, machines: usize, base: &[(Wire, WireQuality)]) -> Wires {
        let clean = WireState { plugged: true, passes: true, quality: CLEAN };
        let count = 4 + 3 * machines;
        let mut conditions = vec![[clean; 2]; count];
        for (wire, quality) in base {
            for condition in &mut conditions[wire_index(machines, *wire)] {
                condition.quality = worse(CLEAN, *quality);
            }
        }
        let stream = |at: u64| Rng::stream(seed, "wire", at);
        Wires {
            machines,
            apart: Vec::new(),
            now: conditions.clone(),
            base: conditions,
            rngs: (0..count as u64).map(|at| [stream(2 * at), stream(2 * at + 1)]).collect(),
        }
    }

    /// Combines the active faults with the usual state of the wires.
    pub(crate) fn apply<'a>(&mut self, active: impl Iterator<Item = &'a Fault>) {
        self.now.clone_from(&self.base);
        self.apart.clear();
        let machines = self.machines;
        let index = |wire| wire_index(machines, wire);
        for fault in active {
            match fault {
                Fault::Apart { these, those, way, on } => {
                    if *way != Direction::In {
                        self.apart.push((*these, *those, *on));
                    }
                    if *way != Direction::Out {
                        self.apart.push((*those, *these, *on));
                    }
                }
                Fault::Cut(wire) => {
                    for condition in &mut self.now[index(*wire)] {
                        condition.plugged = false;
                    }
                }
                Fault::Mute(wire, way) => {
                    let [out, back] = &mut self.now[index(*wire)];
                    out.passes &= *way == Direction::In;
                    back.passes &= *way == Direction::Out;
                }
                Fault::Rough(wire, quality) => {
                    for condition in &mut self.now[index(*wire)] {
                        condition.quality = worse(condition.quality, *quality);
                    }
                }
                _ => {}
            }
        }
    }

    /// The state of one direction of a wire. `out` is away from its first end.
    #[must_use]
    pub(crate) fn condition(&self, wire: Wire, out: bool) -> WireState {
        self.now[self.index_of(wire)][direction_index(out)]
    }

    /// Whether anything passes in one direction of a wire.
    pub(crate) fn carries(&self, wire: Wire, out: bool) -> bool {
        let condition = self.condition(wire, out);
        condition.plugged && condition.passes
    }

    /// Whether a heartbeat, or any other frame, passes from one station to another on a network.
    #[must_use]
    pub(crate) fn are_connected(
        &self,
        net: Network,
        from: usize,
        to: usize,
        is_heartbeat: bool,
    ) -> bool {
        !self.apart.iter().any(|(these, those, on)| {
            let here = match on {
                CutScope::Lan => net == Network::Lan,
                CutScope::Private => net == Network::Private,
                CutScope::All => true,
                CutScope::Heartbeats => is_heartbeat,
                CutScope::Replication => net == Network::Mirror,
            };
            here && these.has(from) && those.has(to)
        })
    }

    fn index_of(&self, wire: Wire) -> usize {
        wire_index(self.machines, wire)
    }

    /// Draws the copies of one frame that arrive: none, one, or two if it is duplicated.
    pub(crate) fn draw_arrivals(&mut self, wire: Wire, out: bool) -> [Option<DeliveredFrame>; 2] {
        let condition = self.condition(wire, out);
        if !condition.plugged || !condition.passes {
            return [None; 2];
        }
        let at = self.index_of(wire);
        let rng = &mut self.rngs[at][direction_index(out)];
        let quality = condition.quality;
        let mut copy = || {
            let late = if rng.chance(quality.reorder) {
                rng.time(Duration::ZERO, REORDER_DELAY)
            } else {
                Duration::ZERO
            };
            let after = quality.delay + rng.time(Duration::ZERO, quality.jitter) + late;
            let is_corrupted = rng.chance(quality.corrupt);
            (!rng.chance(quality.loss)).then_some(DeliveredFrame { after, is_corrupted })
        };
        let first = copy();
        let twice = copy();
        let again = self.rngs[at][direction_index(out)].chance(quality.duplicate);
        [first, twice.filter(|_| again)]
    }

    /// Draws the arrival of one burst on a serial line, unless it is lost. It cannot be duplicated
    /// or overtaken.
    pub(crate) fn draw_serial_arrival(&mut self, wire: Wire, out: bool) -> Option<DeliveredFrame> {
        let [first, _] = self.draw_arrivals(wire, out);
        let quality = self.condition(wire, out).quality;
        first.map(|copy| DeliveredFrame { after: quality.delay, ..copy })
    }

    /// Changes one to four bits.
    pub(crate) fn corrupt(&mut self, wire: Wire, out: bool, bytes: &mut [u8]) {
        let at = self.index_of(wire);
        let rng = &mut self.rngs[at][direction_index(out)];
        let intact = bytes.to_vec();
        for _ in 0..=rng.below(4) {
            let at = rng.index(bytes.len());
            if let Some(byte) = bytes.get_mut(at) {
                // A second change of the same bit must not repair it.
                let bit = 1 << rng.below(8);
                *byte = (*byte & !bit) | (!intact[at] & bit);
            }
        }
    }
}

/// The worse value of each field of two qualities.
fn worse(a: WireQuality, b: WireQuality) -> WireQuality {
    WireQuality {
        loss: a.loss.max(b.loss),
        duplicate: a.duplicate.max(b.duplicate),
        corrupt: a.corrupt.max(b.corrupt),
        reorder: a.reorder.max(b.reorder),
        delay: a.delay.max(b.delay),
        jitter: a.jitter.max(b.jitter),
    }
}
