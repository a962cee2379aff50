//! The events of a run, as lines for people and as hashes.
//!
//! Owns the hash that two runs of the same plan share, the hash that two commits with the same
//! decisions share, and the lines of a story. The lines are kept only on request.

use core::fmt;
use core::time::Duration;

use kodo_engine::surface::Level;

use crate::clock::At;
use crate::plan::Machine;

/// The record of a run.
#[derive(Debug)]
pub struct RunLog {
    hash: u64,
    decisions: u64,
    kept: Option<Vec<String>>,
    alerts: Vec<Alert>,
}

/// A warning or an alert in a node's log.
#[derive(Clone, Debug)]
pub struct Alert {
    /// When it was logged.
    pub at: At,
    /// The machine that logged it.
    pub machine: usize,
    /// Its level.
    pub level: Level,
    /// Its text.
    pub text: String,
}

impl RunLog {
    pub(crate) fn new(keep: bool) -> RunLog {
        RunLog { hash: 0x6b6f_646f, decisions: 0, kept: keep.then(Vec::new), alerts: Vec::new() }
    }

    /// The hash of all events so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The hash of all decisions so far.
    #[must_use]
    pub fn decisions(&self) -> u64 {
        self.decisions
    }

    /// The lines, if they were kept.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        self.kept.as_deref().unwrap_or_default()
    }

    /// Warnings and alerts of all nodes.
    #[must_use]
    pub fn alerts(&self) -> &[Alert] {
        &self.alerts
    }

    /// Adds bytes to the hash.
    pub(crate) fn hash_bytes(&mut self, at: At, machine: usize, bytes: &[u8]) {
        fold(&mut self.hash, at, machine, bytes);
    }

    /// Adds a decision, encoded by [`crate::decisions`], to its hash.
    pub(crate) fn hash_decision(&mut self, at: At, machine: usize, decision: &[u8]) {
        fold(&mut self.decisions, at, machine, decision);
    }

    /// Adds an event of the world.
    pub(crate) fn log_world(&mut self, at: At, text: fmt::Arguments<'_>) {
        if let Some(kept) = &mut self.kept {
            kept.push(format!("{}  ----- {text}", Timestamp(at)));
        }
    }

    /// Adds an event of a machine outside PID 1.
    pub(crate) fn log_machine(&mut self, at: At, machine: usize, text: fmt::Arguments<'_>) {
        if let Some(kept) = &mut self.kept {
            kept.push(format!("{}  {}       {text}", Timestamp(at), Machine(machine)));
        }
    }

    /// Adds a line of a node's log, with the node's own time.
    pub(crate) fn log(
        &mut self,
        at: At,
        machine: usize,
        local: Duration,
        level: Level,
        text: &str,
    ) {
        self.hash_bytes(at, machine, text.as_bytes());
        if level >= Level::Warn {
            self.alerts.push(Alert { at, machine, level, text: text.to_owned() });
        }
        if let Some(kept) = &mut self.kept {
            let word = match level {
                Level::Info => "info ",
                Level::Warn => "warn ",
                Level::Alert => "ALERT",
            };
            kept.push(format!(
                "{}  {} {word} [{}.{:06}] {text}",
                Timestamp(at),
                Machine(machine),
                local.as_secs(),
                local.subsec_micros()
            ));
        }
    }
}

/// Mixes a time, a machine and these bytes into a hash.
fn fold(hash: &mut u64, at: At, machine: usize, bytes: &[u8]) {
    let mut take =
        |word: u64| *hash = (hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    take(at.as_secs() << 32 | u64::from(at.subsec_nanos()));
    take((machine as u64) << 32 | bytes.len() as u64);
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        take(u64::from_le_bytes(word));
    }
}

/// Formats a group's VIP. The first one, often the only one, has no number.
pub(crate) struct VipName(pub(crate) usize);

impl fmt::Display for VipName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VIP{}", GroupSuffix(self.0))
    }
}

/// Formats a group's number after the name of a resource.
pub(crate) struct GroupSuffix(pub(crate) usize);

impl fmt::Display for GroupSuffix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            more => write!(f, " {}", more + 1),
        }
    }
}

/// Formats world time.
pub(crate) struct Timestamp(pub(crate) At);

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:6}.{:06}", self.0.as_secs(), self.0.subsec_micros())
    }
}
