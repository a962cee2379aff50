//! The figures of both pairs, and their tables.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::REQUEST_INTERVAL;
use super::chain::TakeoverFigures;
use super::rows::{ROWS, Row};
use crate::figures::{Outages, millis, share};

/// The figures of one pair, as far as they were measured.
#[derive(Debug, Default, Serialize)]
pub(super) struct PairFigures {
    pub(super) name: &'static str,
    /// From power-on to the first page, in milliseconds.
    pub(super) boot: Option<u64>,
    /// Alarms without a fault: on an idle host, then on a loaded one.
    pub(super) false_alarms: Option<[usize; 2]>,
    pub(super) false_alarms_at_10ms: Option<[usize; 2]>,
    /// Takeovers by row.
    pub(super) takeovers: [Vec<TakeoverFigures>; ROWS.len()],
    /// By row: the longest stall that its timeouts allow, in milliseconds.
    pub(super) stalls: [u64; ROWS.len()],
}

#[derive(Debug, Serialize)]
pub(super) struct PeersReport {
    pub(super) times: usize,
    pub(super) quiet_seconds: u64,
    pub(super) loaded_seconds: u64,
    /// keepalived, then kodo.
    pub(super) sides: [PairFigures; 2],
    /// By row: the wait according to `kodo explain timing`.
    pub(super) predicted: Vec<String>,
}

impl PairFigures {
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, ..Self::default() }
    }

    /// A figure of a row as text, or a dash if this pair was not measured in it.
    fn or_dash(&self, row: usize, figure: impl fmt::Display) -> String {
        if self.takeovers[row].is_empty() { "-".to_owned() } else { figure.to_string() }
    }

    /// One figure of all takeovers after a fault.
    fn figures(&self, fault: usize, of: fn(&TakeoverFigures) -> u64) -> Outages {
        let mut outages = Outages::default();
        for takeover in &self.takeovers[fault] {
            outages.push(Duration::from_millis(of(takeover)));
        }
        outages
    }

    fn outages(&self, fault: usize) -> Outages {
        self.figures(fault, |outage| outage.outage_ms)
    }

    fn failed(&self, fault: usize) -> usize {
        self.takeovers[fault].iter().map(|one| one.failed_requests).sum()
    }
}

/// The median outage on machines that need no time for their work, in milliseconds: the middle of
/// a predicted wait such as `115ms .. 215ms + S`, and the interval of the client.
fn ideal_outage(predicted: &str) -> u64 {
    let time = |word: &str| word.strip_suffix("ms")?.parse::<u64>().ok();
    let ends: Vec<u64> = predicted.split(' ').filter_map(time).collect();
    ends.iter().sum::<u64>() / ends.len().max(1) as u64 + millis(REQUEST_INTERVAL)
}

impl PeersReport {
    fn measured_rows(&self) -> impl Iterator<Item = (usize, &Row)> {
        ROWS.iter().enumerate().filter(|(n, _)| !self.sides[1].takeovers[*n].is_empty())
    }

    /// Writes the table that compares the outages of both pairs.
    fn write_outages(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [peer, kodo] = &self.sides;
        writeln!(
            f,
            "client-visible outage, median (worst) of {} in ms, and all failed requests; a heartbeat every 100 ms unless noted",
            self.times
        )?;
        writeln!(
            f,
            "{:<26}{:>18}{:>8}{:>18}{:>8}{:>8}{:>8}  stall that keepalived, kodo survive",
            "what fails", peer.name, "failed", kodo.name, "failed", "ratio", "aim"
        )?;
        for (n, Row { what, aim, .. }) in self.measured_rows() {
            let theirs = peer.outages(n);
            let ours = kodo.outages(n);
            let ratio = peer.or_dash(n, format!("{:.2}", ours.share(&theirs)));
            writeln!(
                f,
                "{what:<26}{:>18}{:>8}{:>18}{:>8}{ratio:>8}{aim:>8.2}  {}, {}",
                peer.or_dash(n, &theirs),
                peer.or_dash(n, peer.failed(n)),
                ours.to_string(),
                kodo.failed(n),
                peer.stalls[n],
                kodo.stalls[n],
            )?;
        }
        Ok(())
    }

    /// Writes the table that splits kodo's outages into phases.
    fn write_phases(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [peer, kodo] = &self.sides;
        writeln!(
            f,
            "{:<26}{:>11}{:>11}{:>14}{:>7}{:>11}{:>6}  kodo explain timing",
            "where kodo's time goes",
            "to start",
            "start (S)",
            "first answer",
            "floor",
            "its ratio",
            "left"
        )?;
        for (n, Row { what, .. }) in self.measured_rows() {
            let predicted = &self.predicted[n];
            let part = |of: fn(&TakeoverFigures) -> u64| kodo.figures(n, of).to_string();
            let floor = ideal_outage(predicted);
            writeln!(
                f,
                "{what:<26}{:>11}{:>11}{:>14}{floor:>7}{:>11}{:>6}  {predicted}",
                part(|outage| outage.announced_ms.saturating_sub(outage.start_ms)),
                part(|outage| outage.start_ms),
                part(|outage| outage.answered_ms.saturating_sub(outage.announced_ms)),
                peer.or_dash(n, format!("{:.2}", share(floor, peer.outages(n).median()))),
                kodo.outages(n).median().saturating_sub(floor),
            )?;
        }
        writeln!(
            f,
            "floor: the middle of the predicted wait, and the {} ms between two requests; left: the work of the machines",
            millis(REQUEST_INTERVAL)
        )
    }
}

impl fmt::Display for PeersReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_outages(f)?;
        writeln!(f)?;
        self.write_phases(f)?;
        writeln!(f)?;
        for side in &self.sides {
            let name = side.name;
            if let Some(boot) = side.boot {
                writeln!(f, "{name}: first page {boot} ms after power-on")?;
            }
            for (beat, alarms) in [(100, side.false_alarms), (10, side.false_alarms_at_10ms)] {
                let Some([idle, loaded]) = alarms else { continue };
                writeln!(
                    f,
                    "{name}: false alarms at {beat} ms: {idle} in {} idle seconds, {loaded} in {} loaded ones",
                    self.quiet_seconds, self.loaded_seconds
                )?;
            }
            let all = || side.takeovers.iter().flatten();
            if all().next().is_some() {
                let both = all().filter(|outage| outage.two_owners).count();
                let lost: usize = all().map(|outage| outage.lost_addresses).sum();
                writeln!(f, "{name}: takeovers with two owners: {both}; addresses lost: {lost}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ideal_outage_is_the_middle_of_the_wait_plus_one_request() {
        let predicted = ["115ms .. 215ms + S", "20ms + stop + S", "stop + S", "none"];
        assert_eq!(predicted.map(ideal_outage), [190, 45, 25, 25]);
    }
}
