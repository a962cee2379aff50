//! One direction of a cable, with its faults.
//!
//! Owns the fault model and the queue of frames under way. Sans-I/O: the time is an argument, and
//! random numbers come from a seed. Does not route frames.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use serde::Serialize;

use super::mac::EtherType;
use crate::time::LabTime;

/// Interval at which noise is generated, in milliseconds.
const NOISE_EVERY_MS: u64 = 20;

/// A serial line with a longer backlog drops new data, as a UART does.
const LINE_BACKLOG: Duration = Duration::from_secs(1);

/// Faults of one direction of a cable. Probabilities are 0 to 1.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Faults {
    /// Nothing passes, although the carrier stays.
    pub drop: bool,
    /// Probability that a frame (on a serial line: a byte) is lost.
    pub loss: f64,
    /// Probability that a frame arrives twice.
    pub duplicate: f64,
    /// Probability that bits of a frame (on a serial line: of a byte) are flipped.
    pub corrupt: f64,
    /// Probability that a frame is held back for [`Faults::hold`], so that later frames overtake
    /// it.
    pub reorder: f64,
    /// How long such a frame is held back.
    pub hold: Duration,
    /// Additional delay of every frame.
    pub delay: Duration,
    /// Maximum of a further random delay, evenly distributed. Later frames do not overtake.
    pub jitter: Duration,
    /// Frames of these EtherTypes are dropped.
    pub filter: BTreeSet<EtherType>,
    /// Random bytes per second on a serial line.
    pub noise: u32,
}

impl Faults {
    /// Ends all faults.
    pub(crate) fn clear(&mut self) {
        *self = Self { hold: self.hold, ..Self::default() };
    }
}

/// Formats `loss 30 %, delay 5 ms`; empty without faults.
impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |what: &str, chance: f64| {
            (chance > 0.0).then(|| format!("{what} {} %", chance * 100.0))
        };
        let time = |what: &str, time: Duration| {
            (!time.is_zero()).then(|| format!("{what} {} ms", time.as_millis()))
        };
        let filter: Vec<String> = self.filter.iter().map(ToString::to_string).collect();
        let words = [
            self.drop.then(|| "drop".to_owned()),
            percent("loss", self.loss),
            percent("duplicate", self.duplicate),
            percent("corrupt", self.corrupt),
            percent("reorder", self.reorder),
            time("delay", self.delay),
            time("jitter", self.jitter),
            (!filter.is_empty()).then(|| format!("filter {}", filter.join(" "))),
            (self.noise > 0).then(|| format!("noise {} bytes/s", self.noise)),
        ];
        f.write_str(&words.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}

/// Counts of the frames in one direction of a cable since the lab started, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counters {
    /// Frames or chunks that entered the cable.
    pub sent: u64,
    /// Frames or chunks that left it, copies included.
    pub delivered: u64,
    /// Lost at random, or by the fault `drop`.
    pub lost: u64,
    pub filtered: u64,
    /// Dropped because of a split between the two stations.
    pub parted: u64,
    pub duplicated: u64,
    pub corrupted: u64,
    /// Held back so that others overtake them.
    pub reordered: u64,
    pub cut: u64,
    /// Lost because the receiver's socket was full, or because the line had too much backlog.
    pub overrun: u64,
}

/// The result for one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FrameOutcome {
    /// It arrived, or is under way.
    Passed,
    Lost,
    Filtered,
    Parted,
    Cut,
    /// The line had too much backlog.
    Overrun,
}

/// The kind of a cable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CableKind {
    Ethernet,
    /// Bytes at this baud rate, ten bits each.
    Serial {
        baud: u32,
    },
}

/// One direction of a cable.
#[derive(Debug)]
pub(crate) struct CableDirection {
    pub(super) faults: Faults,
    pub(super) counters: Counters,
    medium: CableKind,
    rng: Rng,
    /// Sorted by time of arrival, then by order of entry.
    in_flight: BinaryHeap<Reverse<(LabTime, u64, Vec<u8>)>>,
    entered: u64,
    /// Frames that are not reordered arrive at this time or later.
    last: LabTime,
    next_noise: Option<LabTime>,
}

impl CableDirection {
    pub(super) fn new(medium: CableKind, rng: Rng) -> Self {
        Self {
            faults: Faults { hold: Duration::from_millis(300), ..Faults::default() },
            counters: Counters::default(),
            medium,
            rng,
            in_flight: BinaryHeap::new(),
            entered: 0,
            last: LabTime::ZERO,
            next_noise: None,
        }
    }

    pub(super) fn set_faults(&mut self, now: LabTime, faults: Faults) {
        self.next_noise = (faults.noise > 0).then_some(now);
        self.faults = faults;
    }

    /// Drops everything under way, because the cable was cut.
    pub(super) fn clear(&mut self) {
        self.counters.lost += self.in_flight.len() as u64;
        self.in_flight.clear();
        self.last = LabTime::ZERO;
    }

    /// Adds a frame or chunk. [`CableDirection::release`] returns it once it is due, which may be
    /// at once.
    pub(super) fn enter(&mut self, now: LabTime, mut data: Vec<u8>) -> FrameOutcome {
        self.counters.sent += 1;
        let outcome = self.apply_faults(&mut data);
        if outcome != FrameOutcome::Passed {
            return outcome;
        }
        let mut due = now + self.faults.delay;
        due += Duration::from_nanos(self.rng.u64(0..=nanos(self.faults.jitter)));
        due = due.max(self.last);
        if let CableKind::Serial { baud } = self.medium {
            due += byte_time(baud, data.len());
            if due > now + self.faults.delay + LINE_BACKLOG {
                self.counters.overrun += 1;
                return FrameOutcome::Overrun;
            }
        }
        self.last = due;
        if self.medium == CableKind::Ethernet {
            if self.rng.f64() < self.faults.duplicate {
                self.counters.duplicated += 1;
                self.enqueue(due, data.clone());
            }
            if self.rng.f64() < self.faults.reorder {
                self.counters.reordered += 1;
                due += self.faults.hold;
            }
        }
        self.enqueue(due, data);
        FrameOutcome::Passed
    }

    /// The next frame or chunk that has arrived.
    pub(super) fn release(&mut self, now: LabTime) -> Option<Vec<u8>> {
        self.make_noise(now);
        let Reverse((due, _, _)) = self.in_flight.peek()?;
        if *due > now {
            return None;
        }
        self.counters.delivered += 1;
        self.in_flight.pop().map(|Reverse((_, _, data))| data)
    }

    /// When the next frame or chunk arrives.
    pub(crate) fn deadline(&self) -> Option<LabTime> {
        let due = self.in_flight.peek().map(|Reverse((due, _, _))| *due);
        [due, self.next_noise].into_iter().flatten().min()
    }

    fn enqueue(&mut self, due: LabTime, data: Vec<u8>) {
        self.entered += 1;
        self.in_flight.push(Reverse((due, self.entered, data)));
    }

    /// Applies drop, filter, loss and corruption to a frame or chunk, and counts the result.
    fn apply_faults(&mut self, data: &mut Vec<u8>) -> FrameOutcome {
        let faults = &self.faults;
        if faults.drop {
            self.counters.lost += 1;
            return FrameOutcome::Lost;
        }
        match self.medium {
            CableKind::Ethernet => {
                if EtherType::of(data).is_some_and(|kind| faults.filter.contains(&kind)) {
                    self.counters.filtered += 1;
                    return FrameOutcome::Filtered;
                }
                if self.rng.f64() < faults.loss {
                    self.counters.lost += 1;
                    return FrameOutcome::Lost;
                }
                // The addresses stay intact, because no station would take a frame with a wrong
                // one.
                if data.len() > 12 && self.rng.f64() < faults.corrupt {
                    self.counters.corrupted += 1;
                    for _ in 0..=self.rng.u8(0..3) {
                        let at = self.rng.usize(12..data.len());
                        data[at] ^= 1 << self.rng.u8(0..8);
                    }
                }
            }
            CableKind::Serial { .. } => {
                let before = data.len();
                data.retain(|_| self.rng.f64() >= faults.loss);
                self.counters.lost += u64::from(data.len() != before);
                for byte in data.iter_mut() {
                    if self.rng.f64() < faults.corrupt {
                        self.counters.corrupted += 1;
                        *byte ^= 1 << self.rng.u8(0..8);
                    }
                }
                if data.is_empty() {
                    return FrameOutcome::Lost;
                }
            }
        }
        FrameOutcome::Passed
    }

    /// Queues the random bytes of a noisy serial line that are due by `now`.
    fn make_noise(&mut self, now: LabTime) {
        while let Some(at) = self.next_noise.filter(|at| *at <= now) {
            let per_second = u64::from(self.faults.noise);
            // The fraction of a byte is rounded at random, so that a low rate makes noise too.
            let rest = per_second * NOISE_EVERY_MS % 1000;
            let count =
                per_second * NOISE_EVERY_MS / 1000 + u64::from(self.rng.u64(0..1000) < rest);
            let bytes: Vec<u8> = (0..count).map(|_| self.rng.u8(..)).collect();
            if !bytes.is_empty() {
                self.enqueue(at, bytes);
            }
            // After a stall of the lab itself, the noise of that time is skipped.
            let from = if at + LINE_BACKLOG < now { now } else { at };
            self.next_noise = Some(from + Duration::from_millis(NOISE_EVERY_MS));
        }
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// The time that a line needs for so many bytes, with one start and one stop bit each.
fn byte_time(baud: u32, bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 * 10.0 / f64::from(baud.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn flow(change: impl FnOnce(&mut Faults)) -> CableDirection {
        let mut flow = CableDirection::new(CableKind::Ethernet, Rng::with_seed(3));
        set(&mut flow, change);
        flow
    }

    /// Replaces all faults by these.
    fn set(flow: &mut CableDirection, change: impl FnOnce(&mut Faults)) {
        let mut faults = Faults::default();
        change(&mut faults);
        flow.set_faults(LabTime::ZERO, faults);
    }

    fn frame(n: u8) -> Vec<u8> {
        let mut frame = vec![n; 60];
        frame[12..14].copy_from_slice(&[0x88, 0xb5]);
        frame
    }

    /// The numbers of the frames that have arrived by `now`.
    fn released(flow: &mut CableDirection, now: LabTime) -> Vec<u8> {
        std::iter::from_fn(|| flow.release(now)).map(|frame| frame[0]).collect()
    }

    #[test]
    fn a_clear_cable_passes_in_order_at_once() {
        let mut flow = flow(|_| {});
        for n in 0..5 {
            flow.enter(MS, frame(n));
        }
        assert_eq!(released(&mut flow, MS), [0, 1, 2, 3, 4]);
        assert_eq!(flow.counters.delivered, 5);
        assert_eq!(flow.faults.to_string(), "");
    }

    #[test]
    fn jitter_delays_without_overtaking() {
        let mut flow = flow(|f| {
            f.delay = 10 * MS;
            f.jitter = 50 * MS;
        });
        for n in 0..50 {
            flow.enter(MS * u32::from(n), frame(n));
        }
        assert!(released(&mut flow, 9 * MS).is_empty());
        assert_eq!(released(&mut flow, 500 * MS), (0..50).collect::<Vec<_>>());
    }

    #[test]
    fn less_delay_does_not_overtake() {
        let mut flow = flow(|f| f.delay = 100 * MS);
        flow.enter(MS, frame(1));
        set(&mut flow, |_| {});
        flow.enter(2 * MS, frame(2));
        assert!(released(&mut flow, 50 * MS).is_empty());
        assert_eq!(released(&mut flow, 101 * MS), [1, 2]);
    }

    #[test]
    fn reordering_overtakes_and_duplication_doubles() {
        let mut flow = flow(|f| {
            f.reorder = 0.5;
            f.hold = 10 * MS;
        });
        for n in 0..40 {
            flow.enter(MS * u32::from(n), frame(n));
        }
        let mut got = released(&mut flow, 200 * MS);
        assert!(!got.is_sorted());
        got.sort_unstable();
        assert_eq!(got, (0..40).collect::<Vec<_>>());

        set(&mut flow, |f| f.duplicate = 1.0);
        flow.enter(300 * MS, frame(7));
        assert_eq!(released(&mut flow, 300 * MS), [7, 7]);
    }

    #[test]
    fn loss_filter_and_drop_are_counted() {
        let mut flow = flow(|f| f.loss = 0.3);
        for _ in 0..1000 {
            flow.enter(MS, frame(1));
        }
        let passed = released(&mut flow, MS).len();
        assert!((640..760).contains(&passed), "{passed}");
        assert_eq!(flow.counters.lost, 1000 - passed as u64);
        set(&mut flow, |f| f.filter = [EtherType::KODO].into());
        assert_eq!(flow.enter(MS, frame(1)), FrameOutcome::Filtered);
        set(&mut flow, |f| f.drop = true);
        assert_eq!(flow.enter(MS, frame(1)), FrameOutcome::Lost);
        assert_eq!(flow.counters.filtered, 1);
    }

    #[test]
    fn corruption_leaves_mac_addresses_intact() {
        let mut flow = flow(|f| f.corrupt = 1.0);
        for _ in 0..100 {
            flow.enter(MS, frame(9));
            let got = flow.release(MS).unwrap();
            assert_eq!(got[..12], frame(9)[..12]);
            assert_ne!(got, frame(9));
        }
    }

    #[test]
    fn a_serial_line_keeps_its_rate_and_overruns() {
        let mut flow = CableDirection::new(CableKind::Serial { baud: 1000 }, Rng::with_seed(1));
        assert_eq!(flow.enter(LabTime::ZERO, vec![0; 10]), FrameOutcome::Passed);
        assert_eq!(flow.enter(LabTime::ZERO, vec![0; 10]), FrameOutcome::Passed);
        assert!(flow.release(99 * MS).is_none());
        assert!(flow.release(100 * MS).is_some() && flow.release(199 * MS).is_none());
        assert!(flow.release(200 * MS).is_some());
        assert_eq!(flow.enter(LabTime::ZERO, vec![0; 200]), FrameOutcome::Overrun);
    }

    #[test]
    fn noise_has_its_rate() {
        let mut flow = CableDirection::new(CableKind::Serial { baud: 115_200 }, Rng::with_seed(1));
        set(&mut flow, |f| f.noise = 330);
        let mut bytes = 0;
        for ms in 0..1000 {
            while let Some(chunk) = flow.release(ms * MS) {
                bytes += chunk.len();
            }
        }
        assert!((300..=360).contains(&bytes), "{bytes}");
    }
}
