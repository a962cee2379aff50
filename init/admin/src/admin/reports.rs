//! Reports between the nodes' APIs: events, members' states, load and the time of day.
//!
//! The nodes' token crosses the network in clear text, so it must open nothing. A report is sealed
//! with a key that is derived from the cluster key, as the answer to one random request.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::State;
use kodo_api::{self as api, GroupState, NodeReport};
use kodo_sealed::{open_report, seal_report};
use kodo_sys::machine::random;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::access::Member;
use super::app::{App, lock, now_ms, uptime_ms};
use super::journal::Run;
use super::node::NoAnswer;
use super::observe::Parameters;
use super::proxies::{self, Used};
use super::reply::Failure;
use super::routes::Shared;
use super::{Name, limits, others};

/// `GET`: a sealed [`Report`]. For other nodes.
pub(super) const PATH: &str = "/v1/active/report";

#[derive(Debug, Deserialize)]
pub(super) struct Question {
    request: u64,
    /// The boot of the answering node that the other one knows, and its next event.
    boot: String,
    after: u64,
    /// The asking node, if it also wants the events of earlier boots of both.
    past: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Report {
    state: NodeReport,
    /// The sender's uptime when it sent this, and its present run.
    uptime_ms: u64,
    own: Run,
    past: Vec<Run>,
    #[serde(default)]
    used: Used,
    /// Those of `Told::problems`.
    #[serde(default)]
    problems: Vec<api::Problem>,
}

/// By node: its newest report, this node's uptime then, and how far its clock is ahead; and the
/// use of its proxies, and its own problems.
#[derive(Debug, Default)]
pub(super) struct Reports(
    BTreeMap<String, (NodeReport, u64, i64)>,
    BTreeMap<String, (Used, Vec<api::Problem>)>,
);

impl Reports {
    pub(super) fn all(&self) -> impl Iterator<Item = (String, NodeReport)> {
        self.0.iter().map(|(name, (report, at, _))| {
            (name.clone(), NodeReport { age_ms: uptime_ms().saturating_sub(*at), ..report.clone() })
        })
    }

    /// The problems in the other nodes' recent reports: overload, the usage of their volumes, and
    /// the problems that each node has found itself.
    pub(super) fn concerns(&self) -> Vec<api::Problem> {
        let Reports(newest, details) = self;
        let mut all = Vec::new();
        for (node, (report, ..)) in
            newest.iter().filter(|(_, (_, at, _))| uptime_ms() < at + limits::FRESH_MS)
        {
            let volumes = report
                .volumes
                .iter()
                .filter_map(|volume| Some(format!("{node} reports: {}", volume.usage_concern()?)));
            let texts = volumes.chain(report.overload.iter().cloned());
            all.extend(texts.map(|text| api::Reason::Reported.of("", text).at(node)));
            let (_, problems) = &details[node];
            let own = problems.iter().cloned();
            all.extend(
                own.map(|problem| {
                    api::Problem { reason: api::Reason::Reported, ..problem }.at(node)
                }),
            );
        }
        all
    }

    /// Adds the other nodes' clocks, degraded bonds, rollbacks and proxied connections to a status.
    pub(super) fn complete(&self, status: &mut api::Status) {
        for node in status.nodes.iter_mut().filter(|node| node.role != api::ClusterRole::Dead) {
            let Some((report, at, ahead)) = self.0.get(&node.name) else { continue };
            node.clock_ahead_ms = Some(*ahead);
            if uptime_ms() < at + limits::FRESH_MS {
                let is_there = |group: &str| {
                    status.groups.iter().any(|known| known.name == group && known.is_on(&node.name))
                };
                for route in status
                    .balancers
                    .iter_mut()
                    .filter(|balancer| balancer.proxy && is_there(&balancer.group))
                {
                    proxies::add_use(route, &self.1[&node.name].0);
                }
                node.degraded_bonds.clone_from(&report.degraded_bonds);
                if let Some(slots) = &mut status.image {
                    slots.rollbacks.extend(report.rollback.clone());
                }
            }
        }
    }
}

/// What only this node knows.
pub(super) fn own(app: &App, status: &api::Status) -> NodeReport {
    let members = status.groups.iter().flat_map(|group| &group.members);
    let failed = status.groups.iter().filter(|group| group.failures > 0);
    let degraded_bonds = app.node.told().bonds.clone();
    NodeReport {
        age_ms: 0,
        uptime_ms: status.uptime_ms,
        members: members
            .filter(|member| member.state != GroupState::Stopped)
            .map(|member| (member.name.clone(), member.state))
            .collect(),
        failures: failed.map(|group| (group.name.clone(), group.failures)).collect(),
        volumes: status.volumes.clone(),
        load: lock(&app.history).newest(&status.node),
        overload: api::load_concerns(status).collect(),
        degraded_bonds,
        rollback: super::image::rollback(app),
    }
}

pub(super) async fn answer(
    State(app): Shared,
    _: Member,
    Parameters(question): Parameters<Question>,
) -> Result<Vec<u8>, Failure> {
    app.catch_up().await;
    let (state, config) = (own(&app, &app.bare_status().await?), app.config());
    let journal = lock(&app.journal);
    let after = if question.boot == journal.own().boot { question.after } else { 0 };
    let is_wanted = |run: &&Run| {
        question.past.as_ref().is_some_and(|past| [past, &config.node].contains(&&run.node))
    };
    let past = journal.runs()[1..].iter().filter(is_wanted).cloned().collect();
    let report = Report {
        state,
        uptime_ms: uptime_ms(),
        own: journal.own().part(|entry| entry.seq >= after),
        past,
        used: lock(&app.used).clone(),
        problems: app.node.told().problems(&config.node),
    };
    let seal = || {
        let json = serde_json::to_string(&report).ok()?;
        seal_report(config.others.keys.first()?, question.request, random().ok()?, &json).ok()
    };
    Ok(seal().ok_or(NoAnswer::Busy)?)
}

/// Polls one other node for ever.
pub(super) async fn poll(app: Arc<App>, (name, addresses): (Name, Vec<IpAddr>)) {
    let config = app.config();
    let Some(token) = config.others.tokens.first().filter(|_| !config.others.keys.is_empty())
    else {
        return;
    };
    let pause = limits::REPORT * u32::try_from(config.nodes.len().div_ceil(4)).unwrap_or(1).max(1);
    let (mut boot, mut after, mut fastest) = (String::new(), 0, u64::MAX);
    for address in addresses.iter().cycle() {
        loop {
            sleep(pause).await;
            let Ok(request) = random().map(u64::from_le_bytes) else { continue };
            let past =
                if boot.is_empty() { format!("&past={}", config.node) } else { String::new() };
            let path = format!("{PATH}?request={request}&boot={boot}&after={after}{past}");
            let (address, asked) = (SocketAddr::new(*address, config.port), uptime_ms());
            let answer = timeout(
                limits::FILE_TIMEOUT,
                others::request(address, &path, token, None, limits::REPORT_BYTES),
            )
            .await;
            let (arrived, time_ms) = (uptime_ms(), now_ms());
            let json = answer
                .ok()
                .flatten()
                .and_then(|answer| open_report(&config.others.keys, request, answer.into()));
            let report = json.and_then(|json| serde_json::from_str::<Report>(&json).ok());
            let Some(mut report) = report.filter(|report| report.own.node == *name) else { break };
            // The answer was made just before it arrived: the time before that is the peer's work.
            let booted_ms = time_ms.saturating_sub(report.uptime_ms);
            let mut journal = lock(&app.journal);
            if boot != report.own.boot {
                (after, fastest) = (0, u64::MAX);
            }
            (boot, after) = (report.own.boot.clone(), after.max(report.own.next()));
            let ahead = report.own.booted_ms.wrapping_sub(booted_ms).cast_signed();
            for mut run in report.past.into_iter().chain([report.own]) {
                run.booted_ms = run.booted_ms.saturating_add_signed(ahead.saturating_neg());
                journal.merge(run, true);
            }
            // Clocks drift apart, so an old record for the fastest answer must not last.
            fastest = fastest.saturating_add(1).min(arrived - asked);
            if fastest == arrived - asked {
                journal.measured(&name, &boot, booted_ms);
            }
            if let Some(sample) = &mut report.state.load {
                lock(&app.history).add(&name, *sample, ahead);
                sample.time_ms = sample.time_ms.saturating_add_signed(ahead.saturating_neg());
            }
            lock(&app.reports).1.insert(name.to_string(), (report.used, report.problems));
            lock(&app.reports).0.insert(name.to_string(), (report.state, arrived, ahead));
        }
    }
}
