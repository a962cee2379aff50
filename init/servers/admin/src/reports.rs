//! Reports between the nodes' APIs: events, output, members' states, load and the time of day.
//!
//! Requests between nodes cross the network in clear text, so a captured request must not reveal
//! any data. A report is sealed with a key that is derived from the cluster key, as the answer to
//! one random request.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::State;
use kodo_api::{self as api, GroupState, NodeReport, Rollback};
use kodo_sealed::{open_report, seal_report};
use kodo_sys::machine::random;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::app::App;
use crate::clock::{now_ms, uptime_ms};
use crate::haproxy::ServerUse;
use crate::http::access::AuthenticatedNode;
use crate::http::extract::{Parameters, Shared};
use crate::http::members;
use crate::http::reply::Failure;
use crate::lock::lock;
use crate::node::NoAnswer;
use crate::stores::journal::{BootEvents, Clock};
use crate::stores::output::Scope;
use crate::stores::reports::PeerSnapshot;
use crate::{Name, limits};

/// `GET`: a sealed [`Report`]. For other nodes.
pub(crate) const PATH: &str = "/v1/active/report";

/// The query parameters of a request for a report.
#[derive(Debug, Deserialize)]
pub(crate) struct ReportQuery {
    request: u64,
    /// The boot of the answering node that the other one knows, and its next event.
    boot: String,
    after: u64,
    /// The asking node, if it also wants the events of earlier boots of both.
    past: Option<String>,
    /// The run of output that the other node knows, and its next line. Absent before 0.6.0.
    run: Option<u32>,
    line: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Report {
    state: NodeReport,
    /// The sender's uptime when it sent this, and its present run.
    uptime_ms: u64,
    own: BootEvents,
    past: Vec<BootEvents>,
    #[serde(default)]
    output: api::Output,
    #[serde(default)]
    used: ServerUse,
    /// Its faults, for releases before 0.5.0, which show this whole list.
    #[serde(default)]
    problems: Vec<api::Problem>,
    /// All its own problems; absent before 0.5.0.
    #[serde(default)]
    all_problems: Option<Vec<api::Problem>>,
}

/// Builds this node's report: the state that the other nodes cannot observe themselves.
pub(crate) fn own(app: &App, status: &api::Status) -> NodeReport {
    let members = status.groups.iter().flat_map(|group| &group.members);
    let failed = status.groups.iter().filter(|group| group.failures > 0);
    let overload = status.problems.iter().filter(|problem| problem.reason == api::Reason::Overload);
    let degraded_bonds = app.node.facts().bonds.clone();
    NodeReport {
        age_ms: 0,
        uptime_ms: status.uptime_ms,
        members: members
            .filter(|member| member.state != GroupState::Stopped)
            .map(|member| (member.name.clone(), member.state))
            .collect(),
        failures: failed.map(|group| (group.name.clone(), group.failures)).collect(),
        volumes: status.volumes.clone(),
        disks: lock(&app.node.disks).all.clone(),
        load: lock(&app.history).newest(&status.node),
        overload: overload.map(|problem| problem.text.clone()).collect(),
        degraded_bonds,
        rollback: crate::reports::rollback(app),
    }
}

/// Handles another node's request for a sealed report.
pub(crate) async fn answer(
    State(app): Shared,
    _: AuthenticatedNode,
    Parameters(question): Parameters<ReportQuery>,
) -> Result<Vec<u8>, Failure> {
    app.fetch_own_events().await;
    let mut status = app.local_status().await?;
    let faults = app.node.faults();
    api::judge(&mut status, &faults);
    let state = own(&app, &status);
    let config = app.config();
    let output = question.run.zip(question.line).map(|known| {
        lock(&app.node.output).copy(
            &config.node,
            known,
            if question.past.is_some() { Scope::WithKept } else { Scope::Own },
            limits::REPORT_OUTPUT,
        )
    });
    let journal = lock(&app.journal);
    let after = if question.boot == journal.own().boot { question.after } else { 0 };
    let is_wanted = |run: &&BootEvents| {
        question.past.as_ref().is_some_and(|past| [past, &config.node].contains(&&run.node))
    };
    let past = journal.runs()[1..].iter().filter(is_wanted).cloned().collect();
    let report = Report {
        state,
        uptime_ms: uptime_ms(),
        own: journal.own().filtered(|entry| entry.seq >= after),
        past,
        output: output.unwrap_or_default(),
        used: lock(&app.used).clone(),
        problems: faults.iter().map(|fault| fault.problem(&config.node)).collect(),
        // There may be thousands of servers, and each node checks them itself.
        all_problems: Some(
            status
                .problems
                .into_iter()
                .filter(|problem| problem.reason.scope() != api::Scope::Servers)
                .collect(),
        ),
    };
    let seal = || {
        let json = serde_json::to_string(&report).ok()?;
        seal_report(config.others.keys.first()?, question.request, random().ok()?, &json).ok()
    };
    Ok(seal().ok_or(NoAnswer::Busy)?)
}

/// Polls one other node for ever.
pub(crate) async fn poll(app: Arc<App>, (name, addresses): (Name, Vec<IpAddr>)) {
    let config = app.config();
    let pause = limits::REPORT * u32::try_from(config.nodes.len().div_ceil(4)).unwrap_or(1).max(1);
    let mut boot = String::new();
    let mut after = 0;
    let mut fastest = u64::MAX;
    let mut run = 0;
    let mut line = 0;
    for address in addresses.iter().cycle() {
        loop {
            sleep(pause).await;
            let Ok(request) = random().map(u64::from_le_bytes) else { continue };
            let past =
                if boot.is_empty() { format!("&past={}", config.node) } else { String::new() };
            let path = format!(
                "{PATH}?request={request}&boot={boot}&after={after}&run={run}&line={line}{past}"
            );
            let address = SocketAddr::new(*address, config.port);
            let asked = uptime_ms();
            let answer = timeout(
                limits::FILE_TIMEOUT,
                members::request(&app, address, &path, None, limits::REPORT_BYTES),
            )
            .await;
            let arrived = uptime_ms();
            let time_ms = now_ms();
            let json = answer
                .ok()
                .flatten()
                .and_then(|answer| open_report(&config.others.keys, request, answer.into()));
            let report = json.and_then(|json| serde_json::from_str::<Report>(&json).ok());
            let Some(mut report) = report.filter(|report| report.own.node == *name) else { break };
            let signs_requests = report.all_problems.is_some();
            // The answer was made just before it arrived: the time before that is the peer's work.
            let booted_ms = time_ms.saturating_sub(report.uptime_ms);
            let mut journal = lock(&app.journal);
            if boot != report.own.boot {
                after = 0;
                fastest = u64::MAX;
            }
            boot = report.own.boot.clone();
            after = after.max(report.own.next());
            // Convert the report's times to this node's clock.
            let ahead = report.own.booted_ms.wrapping_sub(booted_ms).cast_signed();
            for mut run in report.past.into_iter().chain([report.own]) {
                run.booted_ms = run.booted_ms.saturating_add_signed(ahead.saturating_neg());
                journal.merge(run, Clock::Present);
            }
            run = report.output.run;
            line = report.output.next;
            for kept in &mut report.output.kept {
                kept.line.time_ms = kept.line.time_ms.saturating_add_signed(ahead.saturating_neg());
            }
            lock(&app.node.output).keep(report.output.kept);
            // Clocks drift apart, so an old record for the fastest answer must not last.
            fastest = fastest.saturating_add(1).min(arrived - asked);
            if fastest == arrived - asked {
                journal.set_boot_time(&name, &boot, booted_ms);
            }
            if let Some(sample) = &mut report.state.load {
                lock(&app.history).add(&name, *sample, ahead);
                sample.time_ms = sample.time_ms.saturating_add_signed(ahead.saturating_neg());
            }
            let Report { state, used, all_problems, problems, .. } = report;
            let problems = all_problems.unwrap_or_else(|| state.old_problems(problems));
            lock(&app.reports).0.insert(
                name.to_string(),
                PeerSnapshot { state, arrived, ahead, used, problems, signs_requests },
            );
        }
    }
}

/// This node's last rollback, without what its services printed.
pub(crate) fn rollback(app: &App) -> Option<Rollback> {
    let own = app.node.facts().slots.as_ref()?.rollbacks.first()?.clone();
    Some(Rollback { output: String::new(), ..own })
}
