//! Every kind of problem, from the status to each of its readers.

use kodo_api::{Health, nagios};
use serde_json::json;

use super::*;
use crate::collect::Collector;
use crate::text::word;

/// The status of a node without problems of its own, in a cluster of `a` and `b`.
fn status(node: &str, problems: &[Problem]) -> Status {
    let nodes = ["a", "b"].map(|name| json!({ "name": name, "role": "standby", "standby": false, "same_file": true, "paths": [] }));
    let status = json!({
        "schema": 1, "cluster": "web", "node": node, "uptime_ms": 1, "role": "standby", "health": "healthy",
        "concerns": [], "notes": [], "reachable": true, "counters": {}, "last_event": "",
        "view": { "epoch": 1, "members": ["a", "b"] }, "nodes": nodes, "groups": [],
    });
    let mut status: Status = serde_json::from_value(status).unwrap();
    status.prefer_problems(problems);
    status
}

fn event(class: LogClass) -> Event {
    let (level, fact) = class.into_parts();
    let event = json!({
        "node": "a", "boot": "", "seq": 1, "time_ms": 1, "level": word(level).to_lowercase(),
        "kind": fact.kind, "subject": fact.subject, "peer": fact.peer, "text": "",
    });
    serde_json::from_value(event).unwrap()
}

/// Simulates `minutes` minutes with this status, and returns the alerts.
fn alerts(open: &mut OpenProblems, now: &mut Instant, minutes: u32, status: &Status) -> Vec<Alert> {
    let minute = |_| {
        let mut collector = Collector::default();
        for (class, _) in open.update_from_status(status, *now) {
            open.mark_logged(&event(class.clone()), *now);
            collector.add(event(class), *now);
        }
        *now += limits::SOON;
        collector.close(open, status, &[], *now)
    };
    (0..minutes).filter_map(minute).collect()
}

/// Asserts that the status, Nagios and the metrics all show the problem with this severity.
fn assert_shown(status: &Status, reason: Reason, severity: &str) {
    assert_eq!(status.health, Health::Degraded);
    assert_eq!(json!(status)["problems"][0]["severity"], severity, "{reason:?}");
    assert_eq!(
        ["ok", "warning", "critical"][usize::from(nagios::result(status).0)],
        severity,
        "{reason:?}"
    );
    let metrics = kodo_admin::metrics::text(status, None, &[], &BTreeMap::new(), &[]);
    let start = format!("kodo_problems{{reason=\"{}\"", word(reason));
    let series = metrics.lines().find(|line| line.starts_with(&start)).expect("a series");
    assert!(series.ends_with(&format!("severity=\"{severity}\"}} 1")), "{series}");
    assert!(metrics.contains("\nkodo_healthy 0\n"));
}

#[test]
fn every_kind_of_problem_has_one_verdict_in_status_nagios_metrics_and_alerts() {
    use Reason::{
        CertificateEnding, GroupDown, Maintenance, NoQuorum, NoServer, Reported, Standby, Unmanaged,
    };
    let healthy = status("a", &[]);
    assert_eq!(nagios::result(&healthy).0, 0);
    for &reason in Reason::ALL {
        let is_outage =
            [NoQuorum, GroupDown, NoServer, CertificateEnding, Reason::VolumeIncomplete]
                .contains(&reason);
        let severity = if is_outage { "critical" } else { "warning" };
        let own = status("a", &[reason.of("a-name-that-nearly-fills-an-event", String::new())]);
        assert_shown(&own, reason, severity);
        let open = &mut OpenProblems::default();
        let now = &mut Instant::now();
        if reason.scope() != Scope::EachNode {
            let mut other =
                status("b", if reason.scope() == Scope::OneNode { &[] } else { &own.problems });
            other.add_report("a", &own.problems);
            assert_shown(&other, reason, severity);
            assert!(
                alerts(&mut OpenProblems::default(), now, 60, &other).is_empty(),
                "{reason:?} twice"
            );
        }

        assert!(alerts(open, now, 1, &own).is_empty(), "{reason:?} at once");
        let sent = alerts(open, now, 60, &own);
        let is_silent = [Maintenance, Standby, Unmanaged, Reported].contains(&reason);
        assert_eq!(sent.len(), usize::from(!is_silent), "{reason:?}");
        let Some(alert) = sent.first() else { continue };
        assert_eq!(alert.severity.word(), severity, "{reason:?}");

        open.mark_paged(alert, *now);
        assert!(open.due_pages(Some(&own), *now, u64::MAX).is_empty(), "{reason:?} ends early");
        assert!(open.due_pages(Some(&healthy), *now, u64::MAX)[0].ended_ms.is_some());
        let ends = alerts(open, now, 2, &healthy);
        assert_eq!(
            ends.len(),
            usize::from(ProblemKey::of(&alert.event).ends_as_recovered()),
            "{reason:?}"
        );
    }
}

#[test]
fn dead_node_and_its_consequences_are_not_reported_again() {
    let open = &mut OpenProblems::default();
    let now = &mut Instant::now();
    open.mark_logged(&event(LogClass::alert(EventKind::NodeDead, "").at("b")), *now);
    let problems = [
        Reason::NodeAbsent.of("", String::new()).at("b"),
        Reason::TooFewClones.of("www", String::new()),
    ];
    assert!(alerts(open, now, 60, &status("a", &problems)).is_empty());
    assert_eq!(alerts(open, now, 60, &status("a", &problems[1..])).len(), 1);
}
