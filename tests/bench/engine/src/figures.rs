//! Figures and their output: tables with ratios, and JSON.
//!
//! Owns the presentation. Does not measure or judge.

use std::fmt;
use std::time::Duration;

use kodo_netstack::{ethernet, serial};
use serde::Serialize;

use crate::live::LiveFigures;

/// Bytes around an Ethernet frame: preamble, check sequence and gap.
const ETHERNET_OVERHEAD: usize = 8 + 4 + 12;
/// Bits per second of a gigabit network.
const GIGABIT: f64 = 1e9;
/// Bits per byte on a serial line: start bit, eight data bits, stop bit.
const BITS_PER_BYTE: usize = 10;
/// Baud rate of the serial line between the first two nodes.
pub(crate) const BAUD: u32 = 115_200;

/// The figures of one cluster size at one keepalive.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ClusterFigures {
    pub(crate) nodes: usize,
    pub(crate) keepalive: Duration,
    pub(crate) calls: CallTimes,
    pub(crate) second: LoadPerSecond,
    pub(crate) ethernet: HeartbeatTraffic,
    pub(crate) serial: HeartbeatTraffic,
    /// Number of allocations in all calls of the engines.
    pub(crate) allocations: u64,
}

/// Medians of the time for one call of an engine, including the effects that it returns, in
/// microseconds.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct CallTimes {
    /// A heartbeat with new information.
    pub(crate) news: f64,
    /// The same heartbeat from another path.
    pub(crate) copy: f64,
    /// The timer, including the frames that it sends.
    pub(crate) tick: f64,
    /// A frame with a wrong signature.
    pub(crate) forged: f64,
    /// A frame that was received before.
    pub(crate) replayed: f64,
}

/// The load of one node during one second of a healthy cluster.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct LoadPerSecond {
    /// Heartbeats received, including copies.
    pub(crate) heard: f64,
    /// Time of the engine for these heartbeats and its own, computed from the medians, in
    /// microseconds.
    pub(crate) cost: f64,
}

/// The heartbeats on one kind of path.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HeartbeatTraffic {
    /// The largest heartbeat in bytes, as the engine signs it.
    pub(crate) frame: usize,
    /// The same with all framing of the medium.
    pub(crate) on_wire: usize,
    /// Interval between two heartbeats of a node.
    pub(crate) every: Duration,
    /// Share of the medium's capacity: for Ethernet by the heartbeats of all nodes, for a serial
    /// line by those of one direction.
    pub(crate) share: f64,
}

impl HeartbeatTraffic {
    pub(crate) fn on_ethernet(frame: usize, every: Duration, nodes: usize) -> HeartbeatTraffic {
        let on_wire = ethernet::wire_len(frame) + ETHERNET_OVERHEAD;
        let bits = (nodes * on_wire * 8) as f64;
        HeartbeatTraffic { frame, on_wire, every, share: bits / every.as_secs_f64() / GIGABIT }
    }

    pub(crate) fn on_serial(frame: usize, every: Duration) -> HeartbeatTraffic {
        let on_wire = serial::wire_len(frame);
        HeartbeatTraffic {
            frame,
            on_wire,
            every,
            share: line_time(on_wire).as_secs_f64() / every.as_secs_f64(),
        }
    }
}

/// The time that a serial line needs for so many bytes.
fn line_time(bytes: usize) -> Duration {
    Duration::from_secs_f64((bytes * BITS_PER_BYTE) as f64 / f64::from(BAUD))
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) rows: Vec<ClusterFigures>,
    pub(crate) live: Vec<LiveFigures>,
    /// Duration of the whole run.
    pub(crate) took: Duration,
}

impl Report {
    /// The row of the smallest cluster with the same keepalive.
    fn smallest<'a>(&'a self, row: &'a ClusterFigures) -> &'a ClusterFigures {
        let alike = self.rows.iter().filter(|other| other.keepalive == row.keepalive);
        alike.min_by_key(|other| other.nodes).unwrap_or(row)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "One call of an engine, medians in µs; (×) against the smallest cluster at the same keepalive"
        )?;
        writeln!(
            f,
            "{:>5} {:>9} {:>15} {:>6} {:>15} {:>7} {:>9}",
            "nodes", "keepalive", "fresh beat", "copy", "tick, sending", "forged", "replayed"
        )?;
        for row in &self.rows {
            let calls = &row.calls;
            let base = &self.smallest(row).calls;
            writeln!(
                f,
                "{} {:>15} {:>6.1} {:>15} {:>7.1} {:>9.1}",
                row_label(row),
                with_ratio(calls.news, base.news),
                calls.copy,
                with_ratio(calls.tick, base.tick),
                calls.forged,
                calls.replayed
            )?;
        }
        writeln!(f, "\nOne node's second in a healthy cluster")?;
        writeln!(
            f,
            "{:>5} {:>9} {:>11} {:>18} {:>15} {:>11}",
            "nodes", "keepalive", "beats heard", "engine, µs", "of a processor", "allocations"
        )?;
        for row in &self.rows {
            let second = &row.second;
            let base = &self.smallest(row).second;
            writeln!(
                f,
                "{} {:>11.0} {:>18} {:>13.3} % {:>11}",
                row_label(row),
                second.heard,
                with_ratio(second.cost, base.cost),
                second.cost / 10_000.0,
                row.allocations
            )?;
        }
        writeln!(
            f,
            "\nThe largest heartbeat, in bytes: as signed, and with all that is around it"
        )?;
        writeln!(
            f,
            "{:>5} {:>9} {:>14} {:>17} {:>14} {:>9} {:>7} {:>14}",
            "nodes",
            "keepalive",
            "on Ethernet",
            "of a gigabit, all",
            "on serial",
            "line busy",
            "every",
            "of 115200 baud"
        )?;
        for row in &self.rows {
            let ethernet = &row.ethernet;
            let serial = &row.serial;
            writeln!(
                f,
                "{} {:>14} {:>15.3} % {:>14} {:>6.1} ms {:>4} ms {:>12.1} %",
                row_label(row),
                format!("{} ({})", ethernet.frame, ethernet.on_wire),
                ethernet.share * 100.0,
                format!("{} ({})", serial.frame, serial.on_wire),
                line_time(serial.on_wire).as_secs_f64() * 1000.0,
                serial.every.as_millis(),
                serial.share * 100.0
            )?;
        }
        writeln!(f, "\nThe busiest whole node, with the kernel's work for one path")?;
        for LiveFigures { nodes, keepalive, share } in &self.live {
            write!(f, "{nodes:>5} {:>6} ms ", keepalive.as_millis())?;
            match share {
                Some(share) => writeln!(f, "{share:>6.2} % of a processor")?,
                None => writeln!(f, "no steady view: this host is too small or too busy")?,
            }
        }
        write!(f, "measured in {:.1} s", self.took.as_secs_f64())
    }
}

/// The first two columns of a row: nodes and keepalive.
fn row_label(row: &ClusterFigures) -> String {
    format!("{:>5} {:>6} ms", row.nodes, row.keepalive.as_millis())
}

/// Formats a figure with its ratio to `base`.
fn with_ratio(now: f64, base: f64) -> String {
    format!("{now:.1} (×{:.1})", now / base.max(0.001))
}
