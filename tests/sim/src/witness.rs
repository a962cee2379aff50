//! The witness's host on the LAN. It runs the shipped witness code with its own clock and its own
//! faults.
//!
//! The host answers for its address, judges questions, and forgets its votes when it restarts. It
//! may have a disk for the records of volumes.

use core::time::Duration;
use std::rc::Rc;

use kodo_engine::record::Table;
use kodo_engine::witness::{Answer, Codec, VoteGranter, WitnessVerdict};

use crate::clock::{At, Clock};
use crate::cluster::{WITNESS, WITNESS_PORT};
use crate::origin::Frame;
use crate::packet::{self, Arp, Mac, Packet, Udp};
use crate::plan::{Fault, Machine as Name, Plan, Policy, Wire};
use crate::queue::Event;
use crate::rng::Rng;
use crate::world::World;

const MAC: Mac = [0x52, 0x54, 0, 0, 0, 0xcc];
/// Frames that its port keeps while it stalls.
const BACKLOG: usize = 256;

#[derive(Debug)]
pub(crate) struct Witness {
    codec: Codec,
    ppm: i64,
    hold_off: Duration,
    clock: Clock,
    /// `None` while it has no power.
    granter: Option<VoteGranter>,
    /// The records on its disk, if it has one.
    disk: Option<Table>,
    /// It was started without that disk.
    lacks_disk: bool,
    /// The write under way, and the number of writes and restarts so far.
    writing: Option<Table>,
    turn: u32,
    /// An earlier state of its disk.
    snapshot: Option<Table>,
    /// Its clock has stopped.
    paused: bool,
    /// Whether it stalls, and the frames that arrived meanwhile.
    is_halted: bool,
    backlog: Vec<Rc<Frame>>,
    rng: Rng,
}

impl Witness {
    /// The witness of this cluster, if it has one. It has been running for a long time.
    pub(crate) fn new(plan: &Plan, config: &kodo_node::Config) -> Option<Witness> {
        let key = config.engine.witness_key.as_ref()?;
        let mut rng = Rng::stream(plan.seed, "witness", 0);
        let uptime = rng.time(Duration::from_secs(600), Duration::from_secs(6000));
        let hold_off = plan.cluster.hold_off;
        let disk = plan.cluster.witness_state.then(Table::default);
        Some(Witness {
            codec: Codec::new(config.engine.cluster_id, key),
            ppm: plan.cluster.witness_ppm,
            hold_off,
            clock: Clock::new(plan.cluster.witness_ppm, uptime, Duration::ZERO),
            granter: Some(VoteGranter::new(rng.bits(), hold_off, uptime - hold_off, disk)),
            disk,
            lacks_disk: false,
            writing: None,
            turn: 0,
            snapshot: None,
            paused: false,
            is_halted: false,
            backlog: Vec::new(),
            rng,
        })
    }

    fn start(&mut self, now: At) {
        let uptime = self.rng.time(Duration::ZERO, Duration::from_secs(60));
        self.clock = Clock::new(self.ppm, uptime, now);
        let disk = self.disk.filter(|_| !self.lacks_disk);
        self.granter = Some(VoteGranter::new(self.rng.bits(), self.hold_off, uptime, disk));
    }

    /// Stops the witness. A write that is not confirmed may have reached the disk.
    fn stop(&mut self) {
        if let Some(table) = self.writing.take().filter(|_| self.rng.chance(500)) {
            self.disk = Some(table);
        }
        self.turn += 1;
        self.granter = None;
    }

    /// The answer to a question. `None` if the bytes are not a question.
    fn answer(&mut self, now: At, bytes: &[u8]) -> Option<Answer> {
        let question = self.codec.question(bytes).ok()?;
        let local = self.clock.local(now);
        self.granter.as_mut()?.judge(local, &question).ok()
    }
}

impl World {
    /// Applies a change of the witness's faults.
    pub(crate) fn apply_witness_faults(&mut self, faults: &[Fault]) {
        let now = self.now();
        let Some(witness) = &mut self.witness else {
            return;
        };
        let is_wiped = faults.contains(&Fault::WitnessWiped);
        let dark = is_wiped || faults.contains(&Fault::WitnessDark);
        let lacks_disk = faults.contains(&Fault::WitnessWithoutState);
        let paused = faults.contains(&Fault::WitnessPause);
        let is_halted = paused || faults.contains(&Fault::WitnessStall);
        let snapshot = faults.contains(&Fault::WitnessSnapshot);
        let restored = witness.snapshot.take_if(|_| !snapshot);
        witness.snapshot = witness.snapshot.or(witness.disk.filter(|_| snapshot));
        let changes_disk = lacks_disk != witness.lacks_disk || is_wiped || restored.is_some();
        let stops = (dark || changes_disk) && witness.granter.is_some();
        if stops {
            witness.stop();
        }
        let loses_record = changes_disk || (stops && (witness.disk.is_none() || lacks_disk));
        witness.lacks_disk = lacks_disk;
        witness.disk =
            restored.or(witness.disk.map(|table| if is_wiped { Table::default() } else { table }));
        if !dark && witness.granter.is_none() {
            witness.start(now);
        }
        match (paused, witness.paused) {
            (true, false) => witness.clock.stop(now),
            (false, true) => witness.clock.start(now),
            _ => {}
        }
        witness.paused = paused;
        witness.is_halted = is_halted;
        if !is_halted {
            for frame in core::mem::take(&mut witness.backlog) {
                self.receive_at_witness(&frame);
            }
        }
        if loses_record || lacks_disk {
            self.lose_record();
        }
    }

    pub(crate) fn has_running_witness(&self) -> bool {
        self.witness.as_ref().is_some_and(|witness| witness.granter.is_some())
    }

    /// Whether the witness stalls, writes, or runs without its disk.
    pub(crate) fn is_witness_busy(&self) -> bool {
        self.witness.as_ref().is_some_and(|witness| {
            witness.is_halted || witness.writing.is_some() || witness.lacks_disk
        })
    }

    /// Begins to write the witness's records, if they have changed.
    fn begin_witness_write(&mut self) {
        let Some(witness) = self.witness.as_mut().filter(|witness| witness.writing.is_none())
        else {
            return;
        };
        witness.writing = witness.granter.as_ref().and_then(VoteGranter::unstored);
        if witness.writing.is_some() {
            witness.turn += 1;
            let wait = witness.rng.time(Duration::from_millis(1), Duration::from_millis(30));
            self.queue.after(wait, Event::WitnessWritten(witness.turn));
        }
    }

    /// Completes the witness's write, unless the witness has restarted since.
    pub(crate) fn finish_witness_write(&mut self, turn: u32) {
        let Some(witness) = self.witness.as_mut().filter(|witness| witness.turn == turn) else {
            return;
        };
        if let Some((table, granter)) = witness.writing.take().zip(witness.granter.as_mut()) {
            witness.disk = Some(table);
            granter.handle_stored(Some(table));
            self.story
                .log_world(self.queue.now(), format_args!("the witness stores {:?}", table[0]));
        }
        self.begin_witness_write();
    }

    /// Handles a frame at the witness's port.
    pub(crate) fn receive_at_witness(&mut self, frame: &Rc<Frame>) {
        let now = self.now();
        let Some(witness) = &mut self.witness else {
            return;
        };
        let to = packet::destination(&frame.bytes);
        if witness.granter.is_none() || (to[0] & 1 == 0 && to != MAC) {
            return;
        }
        if witness.is_halted {
            if witness.backlog.len() < BACKLOG {
                witness.backlog.push(Rc::clone(frame));
            }
            return;
        }
        let from = packet::source(&frame.bytes);
        match packet::parse(&frame.bytes) {
            Packet::Arp(question) if question.request && question.target == WITNESS => {
                let answer =
                    Arp { request: false, mac: MAC, sender: WITNESS, target: question.sender };
                self.send_from_witness(packet::arp(from, answer, question.mac), None);
            }
            Packet::Udp(ip, udp) if ip.destination == WITNESS && udp.to == WITNESS_PORT => {
                let Some(answer) = witness.answer(now, udp.body) else {
                    return;
                };
                let bytes = witness.codec.answer(&answer);
                let back = Udp { from: udp.to, to: udp.from, body: &bytes };
                let granted = answer.word == WitnessVerdict::Granted;
                let asker = answer.node.index();
                let bytes = packet::udp((from, MAC), WITNESS, ip.source, back);
                if answer.word != WitnessVerdict::Idle {
                    let name = Name(asker);
                    let word = answer.word;
                    let holder = answer.holder;
                    self.story
                        .log_world(now, format_args!("witness to {name}: {word:?}, {holder:?}"));
                }
                self.begin_witness_write();
                self.send_from_witness(bytes, frame.asks.filter(|_| granted));
            }
            _ => {}
        }
    }

    fn send_from_witness(&mut self, bytes: Vec<u8>, asks: Option<crate::origin::WitnessQuestion>) {
        let frame = Frame { bytes, origin: None, asks };
        self.send_to_switch(Wire::Witness, &Rc::new(frame));
    }

    pub(crate) fn has_witness(&self) -> bool {
        self.plan.cluster.policy == Policy::Witness
    }
}
