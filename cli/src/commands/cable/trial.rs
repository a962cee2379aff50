//! The trial: decides which frames to send and when, and counts the frames that arrive.
//!
//! Has no device and reads no clock: callers pass the time since the start. It listens for a while
//! before it sends anything, so that it does not disturb a node's heartbeats. It sends nothing more
//! once it knows that a node is at the other end.

use std::time::Duration;

use kodo_engine::codec::{self, Heartbeat};
use kodo_netstack::limits;
use kodo_netstack::serial::Decoder;

use super::frame::{Frame, FrameCounts};

/// Time to listen before the first frame: several heartbeats of a slow line.
const LISTEN: Duration = Duration::from_secs(2);
/// Time between two frames while nothing arrives.
const IDLE_SEND_INTERVAL: Duration = Duration::from_millis(500);
/// A pause of this length ends a sequence of bytes without frames.
const PAUSE: Duration = Duration::from_secs(2);
/// Bytes without a frame that are kept, to show them to the operator.
const SAMPLE: usize = 60;
/// How often the last frame is sent, because one may be lost.
const FINAL_FRAMES: usize = 3;

/// The sender at the other end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    /// Nothing arrived.
    Silence,
    /// Bytes arrived, but no frame. Holds the last bytes.
    Garbage(Vec<u8>),
    /// This end receives its own frames.
    Itself,
    /// Another `kodo cable`, with the counts of what it received from this end.
    Cable(FrameCounts),
    /// A node that sends heartbeats.
    Node(Node),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    /// Cluster id of the newest heartbeat.
    pub(super) cluster: u32,
    pub(super) heartbeat: Box<Heartbeat>,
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
pub(super) struct CableTest {
    run: u64,
    baud: u32,
    /// How long to measure after the first frame.
    time: Duration,
    decoder: Decoder,
    peer: Peer,
    /// Time of the first whole frame, and the count of damaged frames before it. The first may be
    /// cut off because the other end was already sending.
    first: Option<(Duration, u32)>,
    /// Start of the current sequence of bytes, and time of its last byte.
    burst: Option<(Duration, Duration)>,
    /// Bytes since the first frame.
    bytes: u64,
    received: u32,
    /// The run of the other end, and the numbers of its first and newest frame.
    numbers: Option<(u64, u32, u32)>,
    /// The other end has stopped.
    peer_has_stopped: bool,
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

impl CableTest {
    pub(super) fn new(run: u64, baud: u32, time: Duration) -> CableTest {
        CableTest {
            run,
            baud,
            time,
            decoder: Decoder::default(),
            peer: Peer::Silence,
            first: None,
            burst: None,
            bytes: 0,
            received: 0,
            numbers: None,
            peer_has_stopped: false,
            sent: 0,
            due: LISTEN,
        }
    }

    /// Handles bytes from the line: decodes frames, or keeps a sample if none has arrived yet.
    pub(super) fn receive(&mut self, now: Duration, mut bytes: &[u8]) {
        let all = bytes;
        if self.first.is_some() {
            self.bytes += all.len() as u64;
        }
        let since = match self.burst {
            Some((since, last)) if now - last < PAUSE => since,
            _ => now,
        };
        self.burst = Some((since, now));
        while let Some(payload) = self.decoder.next(&mut bytes) {
            let payload = payload.to_vec();
            self.handle_payload(now, &payload);
        }
        if self.first.is_none() {
            let mut sample = match std::mem::replace(&mut self.peer, Peer::Silence) {
                Peer::Garbage(sample) => sample,
                _ => Vec::new(),
            };
            sample.extend(all);
            sample.drain(..sample.len().saturating_sub(SAMPLE));
            self.peer = Peer::Garbage(sample);
        }
    }

    fn handle_payload(&mut self, now: Duration, payload: &[u8]) {
        if let Some(frame) = Frame::decode(payload) {
            self.peer = if frame.run == self.run { Peer::Itself } else { Peer::Cable(frame.tally) };
            self.peer_has_stopped = frame.over && frame.run != self.run;
            let first = match self.numbers {
                Some((run, first, _)) if run == frame.run => first,
                // the command at the other end was started again
                _ => {
                    self.first = None;
                    self.received = 0;
                    self.bytes = 0;
                    frame.number
                }
            };
            self.numbers = Some((frame.run, first, frame.number));
        } else if let Some((cluster, heartbeat)) = codec::read_unverified(payload) {
            let mut uptimes = match std::mem::replace(&mut self.peer, Peer::Silence) {
                Peer::Node(node) if node.heartbeat.core.boot == heartbeat.core.boot => node.uptimes,
                _ => Vec::new(),
            };
            let uptime = heartbeat.core.uptime;
            // An extra heartbeat may leave in the same millisecond, but never earlier.
            if uptimes.last().is_none_or(|last| *last <= uptime) {
                uptimes.push(uptime);
            }
            self.peer = Peer::Node(Node {
                cluster,
                heartbeat: Box::new(heartbeat),
                bytes: payload.to_vec(),
                uptimes,
            });
        } else {
            return;
        }
        self.received += 1;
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
        if now < self.due || matches!(self.peer, Peer::Node(_)) {
            return None;
        }
        let frame = self.frame(Stage::Running).encode();
        // Each byte has a start bit and a stop bit.
        let bits = 10 * frame.len() as u64;
        self.due = now
            + match self.first {
                Some(_) => Duration::from_micros(bits * 1_000_000 / u64::from(self.baud.max(1))),
                None => IDLE_SEND_INTERVAL,
            };
        Some(frame)
    }

    /// The last frames. They tell the other end that it need not wait for more.
    pub(super) fn final_frames(&mut self) -> Vec<heapless::Vec<u8, { limits::SERIAL }>> {
        match self.peer {
            Peer::Cable(_) => (0..FINAL_FRAMES).map(|_| self.frame(Stage::Over).encode()).collect(),
            _ => Vec::new(),
        }
    }

    fn frame(&mut self, stage: Stage) -> Frame {
        self.sent += 1;
        Frame { run: self.run, number: self.sent, tally: self.tally(), over: stage == Stage::Over }
    }

    /// When to call [`CableTest::next_frame`] and [`CableTest::is_over`] again.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        (!matches!(self.peer, Peer::Node(_))).then_some(self.due)
    }

    /// Whether enough has arrived for a verdict, with or without frames.
    pub(super) fn is_over(&self, now: Duration) -> bool {
        let has_lasted = |(since, last): (Duration, Duration)| last - since >= self.time;
        match self.first {
            Some((first, _)) => self.peer_has_stopped || now - first >= self.time,
            None => self.burst.is_some_and(has_lasted),
        }
    }

    /// The sender at the other end, as far as known.
    pub(super) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Time of the first frame.
    pub(super) fn first_frame_at(&self) -> Option<Duration> {
        self.first.map(|(first, _)| first)
    }

    /// Bytes since the first frame.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Counts of what arrived from the other end.
    pub(super) fn tally(&self) -> FrameCounts {
        let before = self.first.map_or(0, |(_, broken)| broken);
        let lost = match (&self.peer, self.numbers) {
            (Peer::Node(node), _) => node.lost(),
            (_, Some((_, first, newest))) => {
                let sent = newest.saturating_sub(first).saturating_add(1);
                sent.saturating_sub(self.received)
            }
            _ => 0,
        };
        FrameCounts { heard: self.received, lost, damaged: self.decoder.broken() - before }
    }
}
