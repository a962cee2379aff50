//! The counted instructions: a profile for each row, and a table of all.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::OTHER;

/// Processes and functions that are printed for each row. The JSON has all.
const PRINTED_LINES: usize = 12;

/// Instructions by process and function.
pub(super) type Profile = BTreeMap<String, BTreeMap<String, f64>>;

#[derive(Debug, Serialize)]
pub(super) struct Measurement {
    /// The instructions of each processor.
    pub(super) processors: Vec<f64>,
    /// Of the busiest one.
    pub(super) profile: Profile,
}

impl Measurement {
    /// The instructions of the busiest processor.
    fn total(&self) -> f64 {
        self.processors.iter().copied().fold(0.0, f64::max)
    }
}

#[derive(Debug, Serialize)]
pub(super) struct CostRow {
    what: &'static str,
    /// The highest ratio to keepalived's that is aimed at.
    aim: Option<f64>,
    /// The rounds of each side, sorted by their totals.
    sides: BTreeMap<&'static str, Vec<Measurement>>,
}

#[derive(Debug, Serialize)]
pub(super) struct CostReport(pub(super) Vec<CostRow>);

impl CostRow {
    pub(super) fn new(what: &'static str, aim: Option<f64>) -> CostRow {
        CostRow { what, aim, sides: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, side: &'static str, measured: Measurement) {
        let rounds = self.sides.entry(side).or_default();
        rounds.push(measured);
        rounds.sort_by(|one, other| one.total().total_cmp(&other.total()));
    }

    fn median(&self, side: &str) -> Option<&Measurement> {
        let rounds = self.sides.get(side)?;
        rounds.get(rounds.len() / 2)
    }

    fn total(&self, side: &str) -> Option<f64> {
        self.median(side).map(Measurement::total)
    }

    /// Prints the processes and the functions in which kodo exceeds keepalived most.
    fn write_profile(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "keepalived       kodo  {}", self.what)?;
        let [mut processes, mut functions] = [(); 2].map(|()| BTreeMap::<String, [f64; 2]>::new());
        for (column, side) in ["keepalived", "kodo"].into_iter().enumerate() {
            for (process, own) in
                self.median(side).into_iter().flat_map(|measured| &measured.profile)
            {
                for (function, count) in own {
                    processes.entry(process.clone()).or_default()[column] += count;
                    functions.entry(format!("  {process}: {function}")).or_default()[column] +=
                        count;
                }
            }
        }
        for mut lines in [processes, functions].map(Vec::from_iter) {
            lines.retain(|(_, [theirs, ours])| {
                theirs.max(*ours) > self.total("kodo").unwrap_or_default() / 500.0
            });
            lines.sort_by(|(_, one), (_, other)| {
                (other[1] - other[0]).total_cmp(&(one[1] - one[0]))
            });
            for (name, [theirs, ours]) in lines.iter().take(PRINTED_LINES) {
                writeln!(f, "{theirs:10.0} {ours:10.0}    {name:.90}")?;
            }
        }
        for side in self.sides.keys() {
            if let Some(measured) =
                self.median(side).filter(|measured| measured.processors.len() > 1)
            {
                writeln!(f, "  {side}, by processor: {:.0?}", measured.processors)?;
            }
        }
        writeln!(f)
    }
}

impl fmt::Display for CostReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|row| row.write_profile(f))?;
        write!(
            f,
            "{:<64}{:>11}{:>10}{OTHER:>10}{:>10}{:>7}{:>7}",
            "median instructions of the active node", "keepalived", "tuned", "kodo", "ratio", "aim"
        )?;
        for row in &self.0 {
            let [theirs, tuned, other, ours] =
                ["keepalived", "tuned", OTHER, "kodo"].map(|side| row.total(side));
            let ratio = ours.zip(theirs).map(|(ours, theirs)| ours / theirs);
            let [theirs, tuned, other, ours] = [theirs, tuned, other, ours]
                .map(|count| count.map_or(String::new(), |count| format!("{count:.0}")));
            let is_missed = ratio.zip(row.aim).is_some_and(|(ratio, aim)| ratio > aim);
            let [ratio, aim] = [ratio, row.aim]
                .map(|ratio| ratio.map_or(String::new(), |ratio| format!("{ratio:.2}")));
            write!(
                f,
                "\n{:<64}{theirs:>11}{tuned:>10}{other:>10}{ours:>10}{ratio:>7}{aim:>7}{}",
                row.what,
                if is_missed { "  missed" } else { "" }
            )?;
        }
        Ok(())
    }
}
