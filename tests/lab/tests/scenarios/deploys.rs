//! `kodo apply` with new versions of a container image, which umoci builds.
//!
//! Concerns: `commands/apply` `image/src/deploy` `helpers/files` `changes/versions`

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::{
    Cluster, DATABASE, FileEdits, GROUP, KodoOutput, OperatorDir, PAIR, Scenario, brought, disk,
    get,
};
use tempfile::TempDir;

use crate::runs::{run_ok, wait_problem};
use crate::sql::SLOW;

const STATE: FileEdits = &[
    ("name = \"node1\"\n", "name = \"node1\"\nstate_partition = \"kodo-state\"\n"),
    ("name = \"node2\"\n", "name = \"node2\"\nstate_partition = \"kodo-state\"\n"),
];
const SETTINGS: &str = "/etc/nginx/nginx.conf";

/// A cluster whose service is a container image, and the directories to deploy from.
struct DeployFixture {
    scenario: Scenario,
    home: TempDir,
    workdir: OperatorDir,
}

impl DeployFixture {
    /// Boots a cluster whose file has `CONTAINER` for the origin. The image gets so many MB of
    /// ballast.
    fn boot(cluster: Cluster, ballast: u8, memory_mb: u32) -> DeployFixture {
        let home = tempfile::tempdir().expect("a directory");
        brought::build_container(home.path());
        brought::add_layer(home.path(), "/ballast", &vec![7; usize::from(ballast) << 20]);
        let origin = format!(
            "oci = \"{}/image.tar\"\nwritable = [\"/run/nginx\"]\nstop_signal = \"SIGQUIT\"\n",
            home.path().display()
        );
        let cluster = cluster
            .with_edits_applied()
            .with(vec![("CONTAINER", &*origin.leak())].leak())
            .with_edits_applied();
        let scenario = Scenario::powered_off(cluster, |options| {
            options.memory_mb = memory_mb;
            options.state_mb = 16;
            // The load has its own client.
            options.probe.every = Duration::from_millis(250);
        });
        scenario.lab.power_on_all().expect("power");
        scenario.wait_active(2 * SLOW);
        scenario.wait_settled();
        DeployFixture { scenario, home, workdir: OperatorDir::new("deploys", cluster) }
    }

    /// Builds a version, which has its name in its page and in another file.
    fn build_version(&self, version: &str) {
        for page in ["index.html", "version"] {
            brought::add_layer(
                self.home.path(),
                &format!("/var/www/html/{page}"),
                version.as_bytes(),
            );
        }
    }

    /// Builds a version with a change in nginx's configuration.
    fn edit_nginx_config(&self, old: &str, new: &str) {
        let text = std::fs::read_to_string(self.home.path().join(format!("nginx{SETTINGS}")));
        brought::add_layer(
            self.home.path(),
            SETTINGS,
            text.expect("a file").replace(old, new).as_bytes(),
        );
    }

    fn apply(&self, changes: FileEdits) -> KodoOutput {
        OperatorDir::kodo(
            &self.scenario,
            &["apply", "--yes"],
            &self.workdir.write_cluster_file(changes, ""),
        )
    }

    fn start_apply(&self) -> Child {
        let mut kodo = self.scenario.kodo_command(&["apply", "--yes"]);
        kodo.arg(self.workdir.write_cluster_file(&[], ""))
            .stdout(Stdio::piped())
            .spawn()
            .expect("kodo")
    }

    fn assert_refused(&self, changes: FileEdits, reason: &str) {
        let result = self.apply(changes);
        assert!(result.code == 1 && result.text.contains(reason), "{reason}");
    }

    /// The version that a node serves, which must be whole.
    fn version(&self, node: &str) -> String {
        let [page, version] = ["/", "/version"].map(|path| {
            let answer = get(self.scenario.service_port(node), path, SLOW);
            answer.split_once("\r\n\r\n").expect("an answer").1.to_owned()
        });
        assert_eq!(page, version);
        version
    }

    /// Waits until both nodes have finished deploying, and run the same versions.
    fn wait_settled(&self) {
        self.scenario.wait_settled();
        self.scenario.wait_for("the same versions on both nodes", SLOW, |_| {
            let [one, other] = ["node1", "node2"].map(|node| {
                let active = self.scenario.admin(node).status().ok()?["active"].take();
                (active["applied"]["deploying"] == false).then(|| active["roots"].clone())
            });
            one.filter(|one| Some(one) == other.as_ref())
        });
    }

    /// Cuts the power of all nodes, boots them, and waits until they have settled.
    fn power_cycle_all(&self) {
        self.scenario
            .nodes()
            .iter()
            .for_each(|node| self.scenario.lab.power_off(node).expect("power"));
        self.scenario.wait_unserved(SLOW);
        self.scenario.lab.power_on_all().expect("power");
        self.scenario.wait_active(2 * SLOW);
        self.wait_settled();
    }

    /// Starts 20 requests a second. `None` if the test must be skipped.
    fn start_load(&self) -> Option<(RequestLoad, Host)> {
        if let Some(why) = hosts::skip_reason() {
            kodo_tests_support::skip::skip(why);
            return None;
        }
        let host = Host::join(&self.scenario.lab, "lan", "crowd", &["192.168.0.51/24"]);
        Some((RequestLoad::start(&host, (self.scenario.vip(), 80).into(), 20), host))
    }
}

fn boot_hot_standby() -> DeployFixture {
    let service = [("kind = \"builtin\"", "CONTAINER\nmode = \"everywhere\"")];
    DeployFixture::boot(PAIR.with([STATE, &service].concat().leak()), 0, 256)
}

#[test]
#[ignore = "boots machines, in CI"]
fn hot_standby_loses_no_request_to_good_or_bad_versions() {
    let fixture = boot_hot_standby();
    let (Some((requests, _host)), began) = (fixture.start_load(), Instant::now()) else { return };
    fixture.build_version("second");
    assert_eq!(fixture.apply(&[]).code, 0);
    assert!(fixture.apply(&[]).text.contains("nothing to do"));
    fixture.edit_nginx_config("sendfile on", "sendfile maybe");
    fixture.assert_refused(&[], "invalid value \"maybe\"");
    assert_eq!([fixture.version("node1"), fixture.version("node2")], ["second"; 2]);
    let (good, failed) = requests.counts(began);
    assert!(good > 200 && failed == 0, "{failed} of {good} have failed");
    drop(requests);
    fixture.power_cycle_all();
    assert_eq!([fixture.version("node1"), fixture.version("node2")], ["second"; 2]);
    fixture.scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn running_request_outlasts_a_move() {
    use std::io::{Read as _, Write as _};

    let scenario = Scenario::start_pair(&[]);
    let host = Host::join(&scenario.lab, "lan", "slow", &["192.168.0.51/24"]);
    let connected = host.enter(|| std::net::TcpStream::connect("192.168.0.33:80"));
    let mut stream = connected.expect("a connection");
    let (_, other) = scenario.wait_roles(SLOW);
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    stream.write_all(b"GET / HTTP/1.1\r\n").expect("the first line");
    assert_eq!(scenario.kodo(&["move", GROUP, &other]).code, 0);
    scenario.wait_served_by(&other, SLOW);
    // Longer than an idle service stays.
    scenario.run_for(Duration::from_secs(4));
    stream.write_all(b"Host: lab.test\r\n\r\n").expect("the rest");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("an answer");
    assert_eq!(&status, b"HTTP/1.1 200");
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn large_container_changes_beside_a_running_database() {
    let cluster = DATABASE.with_ports(&[80]).with(&[
        ("[[vip]]", "[[service]]\nname = \"web\"\nCONTAINER\nprobe = { timeout = \"5s\", path = \"/\" }\n[[vip]]"),
        ("\"postgresql\", \"vip\"", "\"postgresql\", \"web\", \"vip\""),
    ]);
    let fixture = DeployFixture::boot(cluster, 200, 1536);
    let (scenario, Some(load)) = (&fixture.scenario, fixture.start_load()) else { return };
    let database =
        || run_ok(scenario, "postgresql", &["psql", "-tc", "select pg_postmaster_start_time()"]);
    let active = scenario.wait_active(SLOW);
    let started = database();
    let before = scenario.now();
    fixture.build_version("second");
    brought::add_layer(fixture.home.path(), "/code", &vec![1; 2 << 20]);
    let result = fixture.apply(&[]);
    let sent = result
        .text
        .lines()
        .find_map(|line| line.strip_prefix("node1: sent ")?.split(' ').next()?.parse().ok());
    assert!(result.code == 0 && matches!(sent, Some(2048..2100_u32)));
    println!("outage: {:?}", scenario.outage(before));

    fixture.assert_refused(&[("path = \"/\"", "path = \"/missing\"")], "404");
    assert_eq!(fixture.apply(&[("writable =", "environment = { A = \"b\" }\nwritable =")]).code, 0);
    fixture.build_version("third");
    fixture.edit_nginx_config("index index.html;", "return 500;");
    fixture.assert_refused(&[], "500");
    fixture.edit_nginx_config("sendfile on", "sendfile maybe");
    fixture.assert_refused(&[], "exited with status 1");
    brought::add_layer(fixture.home.path(), "/code", &vec![2; 8 << 20]);
    fixture.assert_refused(&[], "its state partition has room for");
    assert_eq!((fixture.version(&active), database()), ("second".into(), started));
    assert_eq!(scenario.admin(&active).status().expect("a status")["groups"][0]["failures"], 0);
    drop(load);
    fixture.power_cycle_all();
    assert_eq!(fixture.version(&scenario.wait_active(SLOW)), "second");
    fixture.scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn interruption_in_each_step_leaves_one_whole_version() {
    use std::io::{BufRead as _, BufReader};

    let fixture = boot_hot_standby();
    let scenario = &fixture.scenario;
    let mut serving = "missed".to_owned();
    let both = || [fixture.version("node1"), fixture.version("node2")];
    scenario.lab.power_off("node2").expect("power");
    scenario.wait_served_by("node1", SLOW);
    fixture.build_version(&serving);
    assert_eq!(
        OperatorDir::kodo(
            scenario,
            &["apply", "--yes", "--without", "node2"],
            &fixture.workdir.write_cluster_file(&[], "")
        )
        .code,
        0
    );
    scenario.lab.power_on("node2").expect("power");
    fixture.wait_settled();
    assert_eq!(both(), [&*serving; 2]);

    // Starts a deploy, and waits for a line of its output.
    let deploy_until = |step: &str| {
        fixture.build_version(step);
        brought::add_layer(fixture.home.path(), "/code", step.repeat(300_000).as_bytes());
        let mut kodo = fixture.start_apply();
        let mut lines = BufReader::new(kodo.stdout.as_mut().expect("a pipe")).lines();
        assert!(lines.any(|line| line.expect("a line").contains(step)), "{step}");
        kodo
    };
    let end = |mut kodo: Child| kodo.kill().and_then(|()| kodo.wait()).expect("its end");
    end(deploy_until("with the new version"));
    fixture.wait_settled();
    assert_eq!(both(), [&*serving; 2]);
    for step in ["Placement", "node2: sent", "is healthy", "node1: accepted", "node2: runs it"] {
        let before = scenario.now();
        let kodo = deploy_until(step);
        if step.ends_with("sent") {
            scenario.wait_log(&scenario.wait_roles(SLOW).1, "service web exited", before, SLOW);
        }
        scenario.nodes().iter().for_each(|node| scenario.lab.power_off(node).expect("power"));
        end(kodo);
        fixture.power_cycle_all();
        let [one, other] = both();
        println!("cut after {step:?}: {one:?} serves");
        assert!(one == other && [step, &serving].contains(&&*one), "{step}: {one}, {other}");
        serving = one;
    }
    fixture.scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn version_outlasts_an_older_image_a_new_disk_and_an_older_apply() {
    use std::io::{BufRead as _, BufReader};

    use rustix::process::{Pid, Signal, kill_process};

    let home = tempfile::tempdir().expect("a directory");
    brought::build_container(home.path());
    let origin =
        format!("oci = \"{}/image.tar\"\nwritable = [\"/run/nginx\"]", home.path().display());
    let cluster =
        PAIR.with(vec![("kind = \"builtin\"", &*origin.leak())].leak()).with_edits_applied();
    let first = disk(cluster, "first-version");
    let scenario = Scenario::start_on(cluster, |options| {
        options.disk_image = Some(first.clone());
        options.memory_mb = 320;
        options.probe.every = Duration::from_millis(250);
    });
    let fixture = DeployFixture { scenario, home, workdir: OperatorDir::new("versions", cluster) };
    let scenario = &fixture.scenario;
    let deploy = |version: &str| {
        fixture.build_version(version);
        assert_eq!(fixture.apply(&[]).code, 0);
    };
    let update = |image| assert_eq!(OperatorDir::kodo(scenario, &["update"], image).code, 0);
    let assert_all_serve = |version: &str| {
        for node in scenario.nodes() {
            assert_eq!(scenario.kodo(&["move", GROUP, &node]).code, 0);
            scenario.wait_served_by(&node, SLOW);
            assert_eq!(fixture.version(&node), version, "{node}");
        }
    };
    deploy("second");
    let second = disk(cluster, "second-version");
    update(&second);
    deploy("third");
    update(&first);
    assert_all_serve("third");

    scenario.lab.power_off("node1").expect("power");
    std::fs::copy(&first, scenario.lab.disk("node1").expect("a disk")).expect("a new disk");
    scenario.lab.power_on("node1").expect("power");
    fixture.wait_settled();
    assert_all_serve("third");
    assert!(scenario.kodo(&["status"]).text.contains("on node1, node2   deployed"));

    fixture.build_version("slow");
    let mut slow = fixture.start_apply();
    let mut lines = BufReader::new(slow.stdout.take().expect("a pipe")).lines();
    assert!(lines.any(|line| line.expect("a line").contains("Placement")));
    kill_process(Pid::from_child(&slow), Signal::STOP).expect("a signal");
    deploy("fourth");
    kill_process(Pid::from_child(&slow), Signal::CONT).expect("a signal");
    assert_eq!(slow.wait().expect("its end").code(), Some(1));
    assert_all_serve("fourth");

    std::fs::remove_file(fixture.home.path().join("image.tar")).expect("a file");
    let file = fixture.workdir.write_cluster_file(&[], "");
    for (words, code) in [(&["apply", "--yes"][..], 0), (&["apply", "--yes", "--strict"], 1)] {
        let result = OperatorDir::kodo(scenario, words, &file);
        assert!(result.code == code && result.text.contains("web keeps its root file system"));
    }
    assert_eq!(
        OperatorDir::kodo(scenario, &["rollback", "web", "--yes", "--cluster"], &file).code,
        0
    );
    fixture.power_cycle_all();
    assert_all_serve("third");

    // Without a volume, the nodes remember a job's failure.
    let job = "job = [{ name = 'bad', schedule = '* * * * *', command = ['/usr/sbin/nginx', '-x'] }]\nwritable =";
    let (active, other) = scenario.wait_roles(SLOW);
    assert_eq!(fixture.apply(vec![("writable =", job)].leak()).code, 0);
    wait_problem(scenario, &active, &["job-failed", "invalid option"]);
    scenario.kodo(&["move", GROUP, &other]);
    wait_problem(scenario, &other, &["job-failed", "its last run has failed"]);
    fixture.scenario.end_unchecked();
}
