//! The trial: decides which frames to send and when, and counts the frames that arrive.
//!
//! Has no device and reads no clock: callers pass the time since the start. It listens for a while
//! before it sends anything, so that it does not disturb a node's heartbeats. It sends nothing more
//! once it knows that a node is at the other end.

use std::time::Duration;

use kodo_engine::codec::{self, Heartbeat};
use kodo_netstack::limits;
use kodo_netstack::serial::Decoder;

use super::frame::{Frame, Tally};

/// Time to listen before the first frame: several heartbeats of a slow line.
const LISTEN: Duration = Duration::from_secs(2);
/// Time between two frames while nothing arrives.
const KNOCK: Duration = Duration::from_millis(500);
/// A pause of this length ends a sequence of bytes without frames.
const PAUSE: Duration = Duration::from_secs(2);
/// Bytes without a frame that are kept, to show them to the operator.
const SAMPLE: usize = 60;
/// How often the last frame is sent, because one may be lost.
const FAREWELLS: usize = 3;

/// The sender at the other end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Other {
    /// Nothing arrived.
    Silence,
    /// Bytes arrived, but no frame. Holds the last bytes.
    Babble(Vec<u8>),
    /// This end receives its own frames.
    Itself,
    /// Another `kodo cable`, with the counts of what it received from this end.
    Cable(Tally),
    /// A node that sends heartbeats.
    Node(Node),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    /// Cluster id of the newest heartbeat.
    pub(super) cluster: u32,
    pub(super) beat: Box<Heartbeat>,
    /// Bytes of the newest heartbeat, to check them with a key.
    pub(super) bytes: Vec<u8>,
    /// Send times of all heartbeats, in milliseconds since the node booted.
    uptimes: Vec<u64>,
}

impl Node {
    /// Median time between two heartbeats, in milliseconds.
    pub(super) fn interval(&self) -> Option<u64> {
        let mut gaps: Vec<u64> = self.gaps().collect();
        gaps.sort_unstable();
        gaps.get(gaps.len() / 2).copied().filter(|gap| *gap > 0)
    }

    fn gaps(&self) -> impl Iterator<Item = u64> + '_ {
        self.uptimes.windows(2).map(|pair| pair[1] - pair[0])
    }

    /// Number of heartbeats that never arrived. Their sequence numbers do not show it, because
    /// heartbeats on other paths use the same sequence. A gap of nearly twice the interval does.
    fn lost(&self) -> u32 {
        let missing = |interval: u64| {
            let between = |gap: u64| ((gap + interval / 4) / interval).saturating_sub(1);
            self.gaps().map(between).sum::<u64>()
        };
        u32::try_from(self.interval().map_or(0, missing)).unwrap_or(u32::MAX)
    }
}

#[derive(Debug)]
pub(super) struct Trial {
    run: u64,
    baud: u32,
    /// How long to measure after the first frame.
    time: Duration,
    decoder: Decoder,
    other: Other,
    /// Time of the first whole frame, and the count of damaged frames before it. The first may be
    /// cut off because the other end was already sending.
    first: Option<(Duration, u32)>,
    /// Start of the current sequence of bytes, and time of its last byte.
    babble: Option<(Duration, Duration)>,
    /// Bytes since the first frame.
    bytes: u64,
    heard: u32,
    /// The run of the other end, and the numbers of its first and newest frame.
    numbers: Option<(u64, u32, u32)>,
    /// The other end has stopped.
    left: bool,
    sent: u32,
    /// Time for the next frame.
    due: Duration,
}

/// How far the test is on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Over,
    Running,
}

impl Trial {
    pub(super) fn new(run: u64, baud: u32, time: Duration) -> Trial {
        Trial {
            run,
            baud,
            time,
            decoder: Decoder::default(),
            other: Other::Silence,
            first: None,
            babble: None,
            bytes: 0,
            heard: 0,
            numbers: None,
            left: false,
            sent: 0,
            due: LISTEN,
        }
    }

    pub(super) fn receive(&mut self, now: Duration, mut bytes: &[u8]) {
        let all = bytes;
        if self.first.is_some() {
            self.bytes += all.len() as u64;
        }
        let since = match self.babble {
            Some((since, last)) if now - last < PAUSE => since,
            _ => now,
        };
        self.babble = Some((since, now));
        while let Some(payload) = self.decoder.next(&mut bytes) {
            let payload = payload.to_vec();
            self.hear(now, &payload);
        }
        if self.first.is_none() {
            let mut sample = match std::mem::replace(&mut self.other, Other::Silence) {
                Other::Babble(sample) => sample,
                _ => Vec::new(),
            };
            sample.extend(all);
            sample.drain(..sample.len().saturating_sub(SAMPLE));
            self.other = Other::Babble(sample);
        }
    }

    fn hear(&mut self, now: Duration, payload: &[u8]) {
        if let Some(frame) = Frame::decode(payload) {
            self.other =
                if frame.run == self.run { Other::Itself } else { Other::Cable(frame.tally) };
            self.left = frame.over && frame.run != self.run;
            let first = match self.numbers {
                Some((run, first, _)) if run == frame.run => first,
                // the command at the other end was started again
                _ => {
                    self.first = None;
                    self.heard = 0;
                    self.bytes = 0;
                    frame.number
                }
            };
            self.numbers = Some((frame.run, first, frame.number));
        } else if let Some((cluster, beat)) = codec::read_unverified(payload) {
            let mut uptimes = match std::mem::replace(&mut self.other, Other::Silence) {
                Other::Node(node) if node.beat.core.boot == beat.core.boot => node.uptimes,
                _ => Vec::new(),
            };
            let uptime = beat.core.uptime;
            // An extra heartbeat may leave in the same millisecond, but never earlier.
            if uptimes.last().is_none_or(|last| *last <= uptime) {
                uptimes.push(uptime);
            }
            self.other = Other::Node(Node {
                cluster,
                beat: Box::new(beat),
                bytes: payload.to_vec(),
                uptimes,
            });
        } else {
            return;
        }
        self.heard += 1;
        if self.first.is_none() {
            self.first = Some((now, self.decoder.broken()));
            // the other end is there: from now on, send as fast as the line allows
            self.due = now;
        }
    }

    /// The next frame, if it is time to send one.
    pub(super) fn next_frame(
        &mut self,
        now: Duration,
    ) -> Option<heapless::Vec<u8, { limits::SERIAL }>> {
        if now < self.due || matches!(self.other, Other::Node(_)) {
            return None;
        }
        let frame = self.frame(Stage::Running).encode();
        let bits = 10 * frame.len() as u64;
        self.due = now
            + match self.first {
                Some(_) => Duration::from_micros(bits * 1_000_000 / u64::from(self.baud.max(1))),
                None => KNOCK,
            };
        Some(frame)
    }

    /// The last frames. They tell the other end that it need not wait for more.
    pub(super) fn farewells(&mut self) -> Vec<heapless::Vec<u8, { limits::SERIAL }>> {
        match self.other {
            Other::Cable(_) => (0..FAREWELLS).map(|_| self.frame(Stage::Over).encode()).collect(),
            _ => Vec::new(),
        }
    }

    fn frame(&mut self, stage: Stage) -> Frame {
        self.sent += 1;
        Frame { run: self.run, number: self.sent, tally: self.tally(), over: stage == Stage::Over }
    }

    /// When to call [`Trial::next_frame`] and [`Trial::is_over`] again.
    pub(super) fn next_look(&self) -> Option<Duration> {
        (!matches!(self.other, Other::Node(_))).then_some(self.due)
    }

    /// Whether enough has arrived for a verdict, with or without frames.
    pub(super) fn is_over(&self, now: Duration) -> bool {
        let babbles = |(since, last): (Duration, Duration)| last - since >= self.time;
        match self.first {
            Some((first, _)) => self.left || now - first >= self.time,
            None => self.babble.is_some_and(babbles),
        }
    }

    /// The sender at the other end, as far as known.
    pub(super) fn other(&self) -> &Other {
        &self.other
    }

    /// Time of the first frame.
    pub(super) fn since(&self) -> Option<Duration> {
        self.first.map(|(first, _)| first)
    }

    /// Bytes since the first frame.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Counts of what arrived from the other end.
    pub(super) fn tally(&self) -> Tally {
        let before = self.first.map_or(0, |(_, broken)| broken);
        let lost = match (&self.other, self.numbers) {
            (Other::Node(node), _) => node.lost(),
            (_, Some((_, first, newest))) => {
                let sent = newest.saturating_sub(first).saturating_add(1);
                sent.saturating_sub(self.heard)
            }
            _ => 0,
        };
        Tally { heard: self.heard, lost, damaged: self.decoder.broken() - before }
    }
}
