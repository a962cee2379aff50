//! What a database and a container find on a node, and what remains of their output.
//!
//! Concerns: `postgresql-volume/` `root/container` `svc/service` `stores/output`

use kodo_tests_lab::{DATABASE, Scenario, brought};

use crate::runs::run_ok;
use crate::sql::SLOW;

/// Its parallel hash table needs more than 64 MB of shared memory.
const JOIN: &str =
    "create unlogged table parts as select n from generate_series(1, 2000000) n; analyze parts;
    set work_mem = '32MB'; select count(*) from parts a join parts b using (n)";
const LETTERS: &str =
    "select 'MÜLLER' ilike 'müller', upper('émile'), to_tsvector('simple', 'Äpfel') @@ 'äpfel'";
const CONTAINER: &str = r#"[[service]]
name = "notes"
kind = "worker"
oci = "IMAGE"
memory = "200M"
persistent = { "/srv/notes" = "/data/notes" }

[[vip]]"#;
/// It logs an error that it never repeats.
const SCRIPT: &str = "cp /bin/id /tmp && /tmp/id -u >> started && cat /etc/for-root-group /sys/fs/cgroup/memory.max >> started
    grep -c ^memory /proc/cgroups >> started; [ -e logged ] || echo the only error; : > logged; sync .; exec sleep 9999";

/// Checks a database and a container through a failover. `version` is the line that selects
/// PostgreSQL's package.
fn check_database_and_container(version: &'static str) {
    let dir = tempfile::tempdir().expect("a directory");
    let image = brought::build_shell_container(dir.path(), SCRIPT);
    let service = CONTAINER.replace("IMAGE", &image.display().to_string());
    let variant = [
        ("debian = [\"postgresql-17\"]", version),
        ("[[vip]]", &*service.leak()),
        ("\"postgresql\", \"vip\"", "\"postgresql\", \"notes\", \"vip\""),
    ];
    let scenario = Scenario::powered_off(DATABASE.with(Box::leak(Box::new(variant))), |options| {
        options.memory_mb = 1024;
        options.probe.connect_only();
    });
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(SLOW * 3);
    scenario.wait_settled();
    let sql = |query| {
        run_ok(&scenario, "postgresql", &["psql", "-Atq", "-vON_ERROR_STOP=1", "-c", query])
    };
    assert_eq!(sql(LETTERS).trim(), "t|ÉMILE|t");
    assert_eq!(sql(JOIN).trim(), "2000000");

    let (active, other) = scenario.wait_roles(SLOW);
    let has_error = || {
        let log = scenario.kodo(&["log", "--service", "notes"]).text;
        (log.matches(&format!("{active} the only error")).count() == 1).then_some(())
    };
    scenario.cut_power(&active, &other, SLOW);
    scenario.wait_for("the error, from the other node", SLOW, |_| has_error());
    let started = "101\nreadable\n209715200\n1\n".repeat(2);
    scenario.wait_for("the second start", SLOW, |_| {
        (run_ok(&scenario, "notes", &["cat", "started"]) == started).then_some(())
    });

    // The first node's disk is the only place that is left.
    scenario.lab.power_off(&other).expect("power");
    scenario.lab.power_on(&active).expect("power");
    scenario.wait_for("the error, from the state partition", SLOW, |_| has_error());
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn postgresql_17_and_a_container_run_as_elsewhere() {
    check_database_and_container("debian = [\"postgresql-17\"]");
}

#[test]
#[ignore = "long"]
fn postgresql_15_and_a_container_run_as_elsewhere() {
    check_database_and_container("");
}
