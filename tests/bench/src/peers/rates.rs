//! The rates of kodo's balancer and proxy beside keepalived's and a plain HAProxy.
//!
//! An emulator's speed drifts, so the pairs take turns, and keepalived runs twice in each round:
//! the ratio of its two runs shows what is chance.

use std::fmt;
use std::time::Duration;

use kodo_qemu::{Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::web_server;
use kodo_tests_lab::{DIRECTORS, Scenario};
use serde::Serialize;

use super::wrk::{self, ConnectionMode};
use super::{REQUEST_INTERVAL, Result, balancer, image, wait_answer_from, wait_stable_owner};
use crate::Report;

const ROWS: [(&str, (u16, ConnectionMode)); 2] = [
    ("balancer: connections a second", (80, ConnectionMode::Close)),
    ("proxy: requests a second", (8080, ConnectionMode::KeepAlive)),
];

/// The rates of each row.
type Rates = [f64; ROWS.len()];

#[derive(Debug, Serialize)]
struct RoundRates {
    keepalived: Rates,
    kodo: Rates,
    keepalived_again: Rates,
}

#[derive(Debug, Serialize)]
struct RatesReport(Vec<RoundRates>);

/// Measures so many rounds. Each run of wrk takes `time`.
pub fn run(rounds: usize, time: Duration, mut report: impl FnMut(&str)) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let hardware = |options: &mut Options| {
        options.memory_mb = balancer::MEMORY_MB;
        options.probe.every = REQUEST_INTERVAL;
        options.probe.balanced = true;
    };
    let cluster = DIRECTORS.with(balancer::CLUSTER);
    let peer = image::directors(cluster, Duration::from_millis(100))?;
    let mut all = Vec::new();
    for round in 1..=rounds {
        report(&format!("round {round} of {rounds}"));
        // A scenario raises this thread's priority. It comes first, so that all pairs inherit it.
        let scenario = Scenario::powered_off(cluster, hardware);
        let theirs = || {
            let mut options = Options::default();
            hardware(&mut options);
            measure(&Lab::with(peer.clone(), options)?, time)
        };
        let keepalived = theirs()?;
        let kodo = measure(&scenario.lab, time)?;
        scenario.end_unchecked();
        all.push(RoundRates { keepalived, kodo, keepalived_again: theirs()? });
    }
    Ok(RatesReport(all))
}

/// Boots a pair, and measures the rate of each row.
fn measure(lab: &Lab, time: Duration) -> Result<Rates> {
    let client = Host::join(lab, "lan", "wrk", &["192.168.0.50/24"]);
    let server = Host::join(lab, "lan2", "server", &["10.1.0.21/24", "10.1.0.22/24"]);
    server.ip("route add default via 10.1.0.1");
    let _servers = [80, 7000].map(|port| web_server(&server, port, "server"));
    lab.power_on_all()?;
    wait_answer_from(lab, |_| true);
    wait_stable_owner(lab);
    lab.pause_probes(true);
    let mut rates = Rates::default();
    for (rate, (_, requests)) in rates.iter_mut().zip(ROWS) {
        // The emulator translates code when it first runs.
        wrk::run(&client, requests, Duration::from_secs(1))?;
        *rate = wrk::run(&client, requests, time)? / time.as_secs_f64();
    }
    Ok(rates)
}

impl fmt::Display for RatesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "median (least to most) of {} rounds", self.0.len())?;
        for (row, (what, _)) in ROWS.iter().enumerate() {
            let spread = |digits: usize, figure: &dyn Fn(&RoundRates) -> f64| {
                let mut all: Vec<_> = self.0.iter().map(figure).collect();
                all.sort_by(f64::total_cmp);
                format!(
                    "{:.digits$} ({:.digits$} to {:.digits$})",
                    all[all.len() / 2],
                    all[0],
                    all[all.len() - 1]
                )
            };
            let theirs = |round: &RoundRates| {
                f64::midpoint(round.keepalived[row], round.keepalived_again[row])
            };
            write!(
                f,
                "\n{what}\n  keepalived {}, kodo {}\n  ratio {}; keepalived against itself {}",
                spread(0, &theirs),
                spread(0, &|round| round.kodo[row]),
                spread(2, &|round| round.kodo[row] / theirs(round)),
                spread(2, &|round| round.keepalived_again[row] / round.keepalived[row]),
            )?;
        }
        Ok(())
    }
}
