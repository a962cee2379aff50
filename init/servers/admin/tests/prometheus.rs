//! The metrics, alert rules and dashboard, judged by `promtool`.

use std::collections::BTreeSet;
use std::process::Command;

use kodo_admin::metrics::FAMILIES;
use kodo_tests_support::reference::{assert_current, table};
use serde_json::{Value, json};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/prometheus/rules.yml");
const DASHBOARD: &str = include_str!("../../../../docs/prometheus/grafana.json");

/// Runs `promtool VERB rules` on `input`, and asserts that it succeeds. JSON is YAML too.
fn promtool(verb: &str, input: &Value) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, input.to_string()).unwrap();
    let done = Command::new("promtool").args([verb, "rules"]).arg(file.path()).output().unwrap();
    assert!(
        done.status.success(),
        "{}",
        String::from_utf8_lossy(&[done.stdout, done.stderr].concat())
    );
}

/// The names of the kodo metrics in a text, without their prefix.
fn names(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_lowercase() && c != '_');
    words.filter_map(|word| word.strip_prefix("kodo_")).map(str::to_owned).collect()
}

#[test]
fn reference_of_metrics_is_current() {
    let rows = FAMILIES.iter().map(|family| {
        [format!("`kodo_{}`", family.name), family.labels.join(", "), family.help.into()]
    });
    let page = format!(
        "# Metrics\n\nFor [Prometheus](../operate/prometheus.md). A state is 1 if it holds, and otherwise 0. Counters begin at 0 when the node boots.\n{}",
        table(["metric", "labels", "meaning"], rows)
    );
    assert_current("metrics.md", &page);
}

#[test]
fn rules_and_dashboard_use_only_existing_metrics() {
    let served: BTreeSet<_> = FAMILIES.iter().map(|family| family.name.to_owned()).collect();
    assert!(names(&(std::fs::read_to_string(RULES).unwrap() + DASHBOARD)).is_subset(&served));
}

#[test]
#[ignore = "needs promtool"]
fn the_dashboards_queries_are_valid() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let rule = |panel: &Value| json!({"record": format!("panel{}", panel["id"]), "expr": panel["targets"][0]["expr"]});
    let rules: Vec<_> = dashboard["panels"].as_array().unwrap().iter().map(rule).collect();
    promtool("check", &json!({"groups": [{"name": "dashboard", "rules": rules}]}));
}

#[test]
#[ignore = "needs promtool"]
fn a_failover_gives_one_alert_for_the_cluster() {
    let series = |name: &str, instance: &str, labels: &str, values: &str| json!({"series": format!("{name}{{job=\"kodo\",instance=\"{instance}\"{labels}}}"), "values": values});
    let absent = r#",reason="node-absent",node="a",severity="warning""#;
    let down = r#",reason="group-down",subject="www",severity="critical""#;
    let input = [
        series("up", "a", "", "1 1 0x9"),
        series("up", "b", "", "1x11"),
        series("kodo_problems", "b", down, "_ _ 1 stale"),
        series("kodo_problems", "b", absent, "_ _ 1x9"),
        series("kodo_problems", "c", absent, "_ _ 1x9"),
        series("kodo_failovers_total", "b", r#",group="www""#, "0 0 1x9"),
    ];
    let firing = json!({
        "expr": "count by (alertname) (ALERTS)",
        "eval_time": "5m",
        "exp_samples": [
            {"labels": "{alertname=\"KodoFailover\"}", "value": 1},
            {"labels": "{alertname=\"KodoWarning\"}", "value": 1},
        ],
    });
    let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": [firing]});
    promtool("test", &json!({"rule_files": [RULES], "tests": [test]}));
}

#[test]
#[ignore = "needs promtool"]
fn every_kind_of_problem_fires_with_its_own_severity() {
    let tests = kodo_api::Reason::ALL.iter().map(|reason| {
        let labels = format!("{{reason={},severity={}}}", json!(reason), json!(reason.severity()));
        let firing = json!({
            "expr": "count by (reason, severity) (ALERTS{alertstate='firing'})",
            "eval_time": "6m",
            "exp_samples": [{"labels": labels, "value": 1}],
        });
        let input = json!({"series": format!("kodo_problems{labels}"), "values": "1x9"});
        json!({"interval": "1m", "input_series": [input], "promql_expr_test": [firing]})
    });
    promtool("test", &json!({"rule_files": [RULES], "tests": tests.collect::<Vec<_>>()}));
}
