//! The verdict on a line from the counts of a trial, as text and as JSON.

use std::fmt::Write as _;
use std::time::Duration;

use kodo_config::Cluster;
use kodo_engine::codec::Codec;
use kodo_sys::tty::ModemLines;
use serde::Serialize;

use super::frame::FrameCounts;
use super::trial::{CableTest, Node, Peer};
use crate::error::{DONE, REFUSED, UNKNOWN};

/// The verdict on a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verdict {
    /// Every frame arrived, in both directions.
    Sound,
    /// A node's heartbeats arrive. The direction to the node was not tested.
    SoundFromNode,
    /// Frames were lost or damaged.
    Noisy,
    /// The other end receives nothing from this end.
    OneWay,
    /// This end receives its own frames.
    Loop,
    /// Bytes arrive, but no frames.
    NoFrames,
    /// The node's heartbeats do not belong to the cluster file that was named.
    OtherCluster,
    /// Nothing arrives.
    Silent,
}

/// The results of a test, as `--json` prints them.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    schema: u32,
    device: String,
    baud: u32,
    pub(super) verdict: Verdict,
    measured_ms: u64,
    bytes_per_second: u64,
    received: FrameCounts,
    /// Counts of what another `kodo cable` received from this end.
    received_there: Option<FrameCounts>,
    node: Option<NodeInfo>,
    handshake: Option<HandshakeLines>,
    /// The newest bytes, if no frame arrived.
    text: Option<String>,
}

#[derive(Debug, Serialize)]
struct NodeInfo {
    /// Its name, or its position in the cluster file, from 1.
    name: String,
    cluster_id: u32,
    uptime_ms: u64,
    heartbeat_ms: Option<u64>,
    /// Whether a key of the named cluster file signed its newest heartbeat.
    authentic: Option<bool>,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct HandshakeLines {
    cts: bool,
    dsr: bool,
    dcd: bool,
}

impl NodeInfo {
    fn new(node: &Node, cluster: Option<&Cluster>) -> NodeInfo {
        let position = usize::from(node.heartbeat.core.sender.0);
        let authentic = cluster.map(|cluster| is_authentic(cluster, &node.bytes));
        let known = cluster.filter(|_| authentic == Some(true));
        let name = known.and_then(|cluster| cluster.nodes.get(position));
        NodeInfo {
            name: name.map_or_else(
                || format!("node {} of its cluster file", position + 1),
                |node| node.name.clone(),
            ),
            cluster_id: node.cluster,
            uptime_ms: node.heartbeat.core.uptime,
            heartbeat_ms: node.interval(),
            authentic,
        }
    }
}

/// Whether a key of this cluster file signed a heartbeat.
fn is_authentic(cluster: &Cluster, heartbeat: &[u8]) -> bool {
    let config = cluster.nodes.first().map(|node| cluster.node(&node.name));
    matches!(config, Some(Ok(config)) if Codec::new(&config.engine).open(heartbeat).is_ok())
}

impl Report {
    pub(super) fn new(
        (device, baud): (String, u32),
        trial: &CableTest,
        now: Duration,
        handshake: Option<ModemLines>,
        cluster: Option<&Cluster>,
    ) -> Report {
        let received = trial.tally();
        let measured = trial.first_frame_at().map_or(Duration::ZERO, |since| now - since);
        let measured_ms = u64::try_from(measured.as_millis()).unwrap_or(u64::MAX);
        let (node, peer_counts, text) = match trial.peer() {
            Peer::Node(node) => (Some(NodeInfo::new(node, cluster)), None, None),
            Peer::Cable(tally) => (None, Some(*tally), None),
            Peer::Garbage(bytes) => (None, None, Some(bytes.escape_ascii().to_string())),
            Peer::Silence | Peer::Itself => (None, None, None),
        };
        let authentic = node.as_ref().and_then(|node| node.authentic);
        let verdict = match trial.peer() {
            Peer::Silence => Verdict::Silent,
            Peer::Garbage(_) => Verdict::NoFrames,
            Peer::Itself => Verdict::Loop,
            Peer::Cable(peer_counts) if peer_counts.heard == 0 => Verdict::OneWay,
            Peer::Cable(peer_counts) if !peer_counts.is_clean() => Verdict::Noisy,
            _ if !received.is_clean() => Verdict::Noisy,
            Peer::Cable(_) => Verdict::Sound,
            Peer::Node(_) if authentic == Some(false) => Verdict::OtherCluster,
            Peer::Node(_) => Verdict::SoundFromNode,
        };
        Report {
            schema: 1,
            device,
            baud,
            verdict,
            measured_ms,
            bytes_per_second: trial.bytes() * 1_000 / measured_ms.max(1),
            received,
            received_there: peer_counts,
            node,
            handshake: handshake.map(|on| HandshakeLines {
                cts: on.clear_to_send,
                dsr: on.data_set_ready,
                dcd: on.carrier_detect,
            }),
            text,
        }
    }

    /// Exit code for the verdict.
    pub(super) fn exit_code(&self) -> u8 {
        match self.verdict {
            Verdict::Sound | Verdict::SoundFromNode => DONE,
            Verdict::Silent => UNKNOWN,
            _ => REFUSED,
        }
    }

    /// Text for the operator: the verdict, the next step, and the counts.
    pub(super) fn text(&self) -> String {
        let (verdict, advice) = self.summary_and_advice();
        let mut text = format!("{} at {} baud: {verdict}\n", self.device, self.baud);
        if !advice.is_empty() {
            let _ = writeln!(text, "  try: {advice}");
        }
        if self.received.heard > 0 {
            let seconds = self.measured_ms as f64 / 1_000.0;
            let frames = frames(self.received);
            let speed = self.bytes_per_second;
            let _ = writeln!(
                text,
                "  received here:      {frames}, {speed} bytes/s for {seconds:.1} s"
            );
        }
        if let Some(peer_counts) = self.received_there {
            let _ = writeln!(text, "  received there:     {}", frames(peer_counts));
        }
        if let Some(node) = &self.node {
            let _ = write!(text, "  the other end:      {}", node.name);
            if let Some(interval) = node.heartbeat_ms {
                let _ = write!(text, ", a heartbeat every {interval} ms");
            }
            let _ = match node.authentic {
                Some(true) => writeln!(text, ", signed with the cluster's key"),
                Some(false) => writeln!(text, ", signed with another key"),
                None => writeln!(text, ", key not checked (--cluster FILE)"),
            };
        }
        if let Some(sample) = &self.text {
            let _ = writeln!(text, "  the other end says: {sample}");
        }
        let on = |on| if on { "on" } else { "off" };
        let _ = match self.handshake {
            Some(HandshakeLines { cts, dsr, dcd }) => writeln!(
                text,
                "  handshake lines:    CTS {}, DSR {}, DCD {} (heartbeats do not need them)",
                on(cts),
                on(dsr),
                on(dcd)
            ),
            None => writeln!(text, "  handshake lines:    this device has none"),
        };
        text
    }

    /// The verdict, and what to do about it.
    fn summary_and_advice(&self) -> (&'static str, &'static str) {
        let has_powered_peer = self.handshake.is_some_and(|on| on.cts || on.dsr || on.dcd);
        match self.verdict {
            Verdict::Sound => ("the link is good in both directions", ""),
            Verdict::SoundFromNode => (
                "the link is good from the node to here; the other direction was not tested",
                "a second laptop with `kodo cable` in the node's place, to try both directions",
            ),
            Verdict::Noisy => (
                "do not use this link: frames are lost or damaged",
                "fasten both plugs, a shorter or shielded cable, a lower --baud at both ends",
            ),
            Verdict::OneWay => (
                "do not use this link: the other end receives nothing from this one",
                "another cable; the wire from TxD here to RxD there is broken",
            ),
            Verdict::Loop => (
                "this end receives its own frames, so the link was not tested",
                "remove the loopback plug, or put a null-modem cable instead of this one",
            ),
            Verdict::NoFrames => (
                "bytes arrive, but neither heartbeats nor another `kodo cable`",
                "the same --baud at both ends; no console or login on the other end's port",
            ),
            Verdict::OtherCluster => (
                "the link is good from the node to here, but the node belongs to another cluster",
                "look where the cable ends, and whether the node runs an image of this file",
            ),
            Verdict::Silent if has_powered_peer => (
                "nothing arrives, although a powered device is connected",
                "start `kodo cable` at the other end too; then a null-modem cable, which crosses RxD and TxD",
            ),
            Verdict::Silent => (
                "nothing arrives",
                "start `kodo cable` at the other end too; then the plugs, the device's name and \
                 a null-modem cable",
            ),
        }
    }
}

/// `380 of 381 frames, 1 damaged`
fn frames(count: FrameCounts) -> String {
    let all = count.heard.saturating_add(count.lost);
    format!("{} of {all} frames, {} damaged", count.heard, count.damaged)
}
