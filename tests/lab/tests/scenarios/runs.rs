//! `kodo run`, jobs, durable directories and failed starts, with a shell script as the application.
//!
//! Concerns: `/runs` `commands/run` `svc/jobs` `volume/durable`

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

use kodo_tests_lab::{Cluster, KodoOutput, MARIADB, OperatorDir, Scenario};

use crate::sql::SLOW;

/// It cannot start before its "migration".
const SHOP: &str = r#"name = "shop"
debian = ["busybox"]
links = { "/bin/sh" = "/usr/bin/busybox", "/bin/cat" = "/usr/bin/busybox", "/bin/mv" = "/usr/bin/busybox", "/bin/sleep" = "/usr/bin/busybox" }
command = "/bin/sh"
arguments = ["-c", "[ -e /data/index.html ] && exec busybox httpd -f -h /data; busybox seq 300; echo no such table; exit 3"]
user = 1000
persistent = { "/srv/uploads" = "/data/uploads" }
environment = { COLOUR = "blue" }
job = [
    { name = "slow", schedule = "* * * * *", command = ["sh", "-c", "[ ! -e /data/hang ] || { echo stuck; sleep 999; }"], timeout = "65s" },
]

[[service]]
name = "worker"
kind = "worker"
debian = ["busybox"]
command = "/usr/bin/busybox"
arguments = ["sh", "-c", "[ -e /data/index.html ] && exec busybox sleep 9999"]
user = 1000"#;
/// The token is "viewer-token".
const VIEWER: &str = "[[admin.token]]\nname = \"viewer\"\nrole = \"viewer\"\n\
    sha256 = \"d036bd6d01a1cae081d39a2f8dab751dc042de814fd60df31fcb553170950f29\"\n[watchdog]";
const CLUSTER: Cluster = MARIADB.with_ports(&[80]).with(&[
    ("name = \"mariadb\"\nrecipe = \"mariadb-volume\"\nport = 3306", SHOP),
    ("\"mariadb\", \"vip\"", "\"shop\", \"worker\", \"vip\""),
    ("mount = \"/data\"", "mount = \"/data\"\ndurable = [\"/data/uploads\"]"),
    ("[watchdog]", VIEWER),
]);

pub(crate) fn run_command(scenario: &Scenario, service: &str, words: &[&str]) -> Command {
    scenario.kodo_command(
        &[&["run", "--cluster", scenario.cluster_file(), service, "--"], words].concat(),
    )
}

/// Runs a command in a service with `kodo run`. It must succeed. Returns its output.
pub(crate) fn run_ok(scenario: &Scenario, service: &str, words: &[&str]) -> String {
    let KodoOutput { code, text } = scenario.run_kodo(&mut run_command(scenario, service, words));
    assert_eq!(code, 0, "{text}");
    text
}

fn shell(scenario: &Scenario, script: &str) -> String {
    run_ok(scenario, "shop", &["sh", "-c", script])
}

/// Starts a script, and waits for its first line.
fn start_script(scenario: &Scenario, script: &str) -> Child {
    let mut kodo = run_command(scenario, "shop", &["sh", "-c", script]);
    let mut child = kodo
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("kodo");
    assert!(BufReader::new(child.stdout.as_mut().expect("a pipe")).lines().next().is_some());
    child
}

/// Waits until a node reports a problem that contains all these texts.
pub(crate) fn wait_problem(scenario: &Scenario, node: &str, words: &[&str]) {
    scenario.wait_status(node, words[0], SLOW, |status| {
        let mut problems = status["problems"].as_array()?.iter().map(ToString::to_string);
        problems.find(|problem| words.iter().all(|word| problem.contains(word)))
    });
}

/// Boots the shop, sees it fail on both nodes, and repairs it.
fn boot_and_migrate(cluster: Cluster) -> Scenario {
    let scenario = Scenario::powered_off(cluster, |options| {
        options.memory_mb = 256;
        options.probe.connect_only();
    });
    scenario.lab.power_on_all().expect("power");
    for node in ["node1", "node2"] {
        wait_problem(
            &scenario,
            node,
            &[
                "service-failing",
                &format!("{node}: service shop"),
                "exited with status 3",
                "no such table",
            ],
        );
    }
    assert!(scenario.kodo(&["log", "--warnings"]).text.contains("no such table"));
    let output =
        scenario.kodo_command(&["log", "--service", "shop"]).output().expect("kodo").stdout;
    let output = String::from_utf8_lossy(&output);
    assert!((1..=300).all(|line| output.contains(&format!(" {line}\n"))), "{output}");
    // It outlasts the failed start.
    shell(&scenario, "sleep 5; echo open > /data/index.html");
    assert_eq!(scenario.kodo(&["cleanup", "database"]).code, 0);
    scenario.wait_settled();
    scenario
}

/// Imports the volume, writes in several ways, and cuts the power at once.
fn assert_durable_writes(scenario: &Scenario) {
    shell(scenario, "cd /srv/uploads; busybox mkdir old; echo imported > old/appended");
    let home = tempfile::tempdir().expect("a directory");
    let archive = home.path().join("data.tar").display().to_string();
    for (direction, flag) in [("export", "--stop"), ("import", "--yes")] {
        assert_eq!(
            scenario
                .kodo(&[
                    "volume",
                    "data",
                    direction,
                    &archive,
                    flag,
                    "--cluster",
                    scenario.cluster_file()
                ])
                .code,
            0
        );
    }
    scenario.wait_settled();
    let (active, other) = scenario.wait_roles(SLOW);
    scenario.simulate(&format!("--fail {active}"));
    shell(
        scenario,
        "echo unsynced > /data/plain; sleep 8; cd /srv/uploads/old; echo more >> appended; \
        echo moved > /data/moved; mv /data/moved .; echo renamed > temporary; mv temporary renamed",
    );
    scenario.lab.power_off(&active).expect("power");
    scenario.wait_served_by(&other, SLOW);
    assert_eq!(
        shell(scenario, "cd /srv/uploads/old; cat /data/plain appended moved renamed"),
        "unsynced\nimported\nmore\nmoved\nrenamed\n"
    );
}

#[test]
#[ignore = "long"]
fn command_repairs_a_service_that_cannot_start() {
    let scenario = boot_and_migrate(CLUSTER);
    let (active, other) = scenario.wait_roles(SLOW);
    let before = scenario.now();
    let script = "echo $COLOUR-$(busybox whoami)-$KODO_NODE; echo > /new || exit 7";
    let result = scenario.run_kodo(&mut run_command(&scenario, "shop", &["sh", "-c", script]));
    assert!(
        result.code == 7
            && result.text.starts_with(&format!("blue-shop-{active}\n"))
            && result.text.contains("Read-only")
    );
    scenario.wait_log(&active, "operator operator: run shop -- sh -c echo $COLOUR", before, SLOW);
    assert!(!scenario.is_on_the_wire(before, "blue-shop"));
    assert_eq!(scenario.run_kodo(&mut run_command(&scenario, "shop", &["typo"])).code, 127);

    let mut cat = start_script(&scenario, "echo; cat");
    let mut input = cat.stdin.take().expect("a pipe");
    let bytes: Vec<_> = (0..500_000_u32).flat_map(u32::to_le_bytes).collect();
    let sent = bytes.clone();
    std::thread::spawn(move || input.write_all(&sent));
    assert!(cat.wait_with_output().expect("its end").stdout == bytes);

    let viewer = scenario
        .run_kodo(run_command(&scenario, "shop", &["cat"]).env("KODO_TOKEN", "viewer-token"));
    assert!(viewer.code == 125 && viewer.text.contains("is a viewer's"));
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = std::fs::read_to_string(scenario.cluster_file()).expect("the cluster file");
    std::fs::write(&file, text.replace("6578616d706c6521206e", "0078616d706c6521206e"))
        .expect("another key");
    let keyless =
        scenario.kodo(&["run", "--cluster", &file.path().to_string_lossy(), "shop", "--", "cat"]);
    assert!(keyless.code == 125 && keyless.text.contains("not sealed with this cluster's key"));

    let mut interrupted = start_script(
        &scenario,
        "trap 'echo bye; echo > /data/tidied' TERM; echo; read line; cat; echo > /data/whole",
    );
    let _input = interrupted.stdin.take();
    interrupted.kill().and_then(|()| interrupted.wait()).expect("its end");
    scenario.wait_log(&active, "`kodo run` has disconnected", before, SLOW);
    shell(&scenario, "[ -e /data/tidied ] && [ ! -e /data/whole ]");

    let left = start_script(&scenario, "cd /data; echo; sleep 999");
    scenario.move_group("database", &active, &other, SLOW);
    let ended = left.wait_with_output().expect("its end");
    assert!(
        ended.status.code() == Some(125)
            && String::from_utf8_lossy(&ended.stderr).contains("leaving this node"),
        "{ended:?}"
    );
    assert_durable_writes(&scenario);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn durable_writes_survive_on_xfs() {
    let scenario = boot_and_migrate(
        CLUSTER.with_edits_applied().with(&[("durable =", "file_system = \"xfs\"\ndurable =")]),
    );
    assert_durable_writes(&scenario);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn hanging_job_is_not_started_twice_and_is_a_problem() {
    let scenario = boot_and_migrate(CLUSTER);
    let active = scenario.wait_active(SLOW);
    let before = scenario.now();
    shell(&scenario, "echo > /data/hang");
    scenario.wait_log(&active, "job shop/slow is skipped", before, 2 * SLOW);
    wait_problem(&scenario, &active, &["job-failed", "was stopped at its `timeout`", "stuck"]);
    shell(&scenario, "busybox rm /data/hang");
    scenario.wait_log(&active, "job shop/slow: its failure is cleared", before, SLOW);
    scenario.wait_settled();
    scenario.end();
}

#[test]
#[ignore = "long"]
fn job_that_is_due_during_a_deploy_runs_once_afterwards() {
    let scenario = boot_and_migrate(CLUSTER);
    let now: u64 = shell(&scenario, "busybox date +%s").trim().parse().expect("a time");
    let due = (now + 45).next_multiple_of(60);
    // In Tokyo, nine hours ahead.
    let job = format!(
        "job = [{{ name = 'once', schedule = '{} {} * * *', time_zone = 'Asia/Tokyo', \
         command = ['sh', '-c', 'busybox date +%s >> /data/runs'] }},",
        due / 60 % 60,
        (due / 3600 + 9) % 24
    );
    let ready = due + 10;
    let start = format!(
        "[\"-c\", \"until [ $(busybox date +%s) -ge {ready} ]; do sleep 1; done; [ -e /data/index.html ] && exec busybox httpd"
    );
    let original = std::fs::read_to_string(scenario.cluster_file()).expect("the file");
    let workdir = OperatorDir::new("due-job", CLUSTER);
    let with_job = original.replace("job = [", &job);
    let slow = with_job.replace("[\"-c\", \"[ -e /data/index.html ] && exec busybox httpd", &start);
    for text in [with_job, slow] {
        let file = workdir.write_cluster_file(&[], "");
        std::fs::write(&file, text).expect("a file");
        assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    }
    scenario.wait_for("the job's result", SLOW, |_| {
        let list = scenario.kodo(&["jobs"]).text;
        list.lines()
            .any(|line| line.contains("shop/once") && line.contains("succeeded"))
            .then_some(())
    });
    let runs = shell(&scenario, "cat /data/runs");
    assert!(runs.trim().parse::<u64>().is_ok_and(|time| time >= ready), "{runs}");
    scenario.end_unchecked();
}
