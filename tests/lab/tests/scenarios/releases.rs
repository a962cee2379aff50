//! Rolling upgrades of a pair with `kodo update`, while the lab's client sends requests, and two
//! releases in one cluster.
//!
//! Concerns: `commands/update` `slots` `src/legacy` `engine/src/codec`

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_qemu::JournalMark;
use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{
    BOOKWORM, Cluster, DATABASE, FileEdits, GROUP, OperatorDir, PAIR, Scenario, disk,
    previous_image, records,
};

use crate::sql::{self, RecordWriter};

const TAKEOVER: Duration = Duration::from_secs(15);
const REPORTED: Duration = Duration::from_secs(30);

/// A settled pair whose machines boot this image from a SATA disk.
fn start_pair(cluster: Cluster, image: &Path) -> Scenario {
    Scenario::start_on(cluster, |options| {
        options.disk_image = Some(image.to_owned());
        options.disk_device = "ide-hd".to_owned();
        options.memory_mb = 256;
        // The usual rate takes most of an emulated processor on a slow host.
        options.probe.every *= 2;
    })
}

/// Updates all nodes in one run. Returns the command's output.
fn update(scenario: &Scenario, image: &Path) -> String {
    let result = OperatorDir::kodo(scenario, &["update", "--allow-clear-text"], image);
    assert_eq!(result.code, 0, "{}", result.text);
    assert_eq!(result.text.matches("runs the new image, and is healthy").count(), 2);
    scenario.wait_settled();
    result.text
}

fn simulate_rolling_reboot(scenario: &Scenario) {
    let turn = |node: &String| format!("--leave {node} --fail {node} --join {node}");
    scenario.simulate(&scenario.nodes().iter().map(turn).collect::<Vec<_>>().join(" "));
}

fn assert_no_failed_request(scenario: &Scenario, since: JournalMark) {
    assert_eq!(scenario.lab.client().failures(since.at), [], "requests failed");
}

/// The service of the new image exits at every start. On a standby node that shows only when the
/// other node hands its group over.
#[test]
#[ignore = "long"]
fn a_broken_service_reaches_one_node_which_rolls_back() {
    const BROKEN: FileEdits = &[("kind = \"builtin\"", "program = \"/bin/false\"")];
    let broken = disk(PAIR.with(BROKEN), "ill");
    let scenario = start_pair(PAIR, &disk(PAIR, "disk"));
    let result = OperatorDir::kodo(&scenario, &["update"], &broken);
    assert!(result.code == 1 && result.text.contains("node1 rolled back"), "{}", result.text);
    assert!(result.text.contains("www failed there"), "{}", result.text);
    assert!(!scenario.has_logged("node2", "on trial", scenario.start_mark()));
    scenario.wait_served_by("node2", REPORTED);
    for node in scenario.nodes() {
        scenario.wait_status(&node, "the rollback", REPORTED, |status| {
            status["concerns"].to_string().contains("node1 rolled back from").then_some(())
        });
    }
    assert_eq!(scenario.kodo(&["update", "--clear"]).code, 0);
    scenario.wait_settled();
    scenario.end_unchecked();
}

#[test]
#[ignore = "boots machines, in CI"]
fn a_pair_is_updated_from_the_previous_release_without_a_failed_request() {
    let old = previous_image(PAIR).with_file_name("kodo.img");
    let new = disk(PAIR, "new");
    let scenario = start_pair(PAIR, &old);
    let before = scenario.now();
    simulate_rolling_reboot(&scenario);
    assert!(!update(&scenario, &new).contains("clear text"));
    assert_no_failed_request(&scenario, before);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn each_release_takes_over_from_the_other() {
    let scenario = Scenario::start_with_other_image(
        PAIR,
        &previous_image(PAIR),
        kodo_qemu::Options::default().memory_mb,
    );
    scenario.wait_settled();
    for _ in scenario.nodes() {
        let (active, standby) = scenario.wait_roles(TAKEOVER);
        let outage = scenario.cut_power(&active, &standby, TAKEOVER);
        println!("{standby} took over: {outage:?}");
        scenario.restore_power(&active);
    }
    for _ in scenario.nodes() {
        let (active, standby) = scenario.wait_roles(TAKEOVER);
        scenario.move_group(GROUP, &active, &standby, TAKEOVER);
        scenario.wait_settled();
    }
    scenario.end();
}

/// The directory is only in memory, so its records survive only if both releases exchange them.
#[test]
#[ignore = "long"]
fn pair_with_a_proxy_and_a_synced_directory_is_updated_and_rolled_back() {
    const PROXY: &str = "[[proxy]]\nname = \"site\"\nvip = \"vip\"\nport = 81\n\
        route = [{ sticky = \"1min\", server = [{ address = \"127.0.0.1:80\" }] }]\n\n[[vip]]";
    let cluster = records::cluster(&[
        BOOKWORM,
        (records::VOLUME, "[[sync]]\nname = \"data\""),
        ("[[vip]]", PROXY),
    ]);
    let old = previous_image(cluster).with_file_name("kodo.img");
    let new = disk(cluster, "synced-new");
    let scenario = Scenario::start_on(cluster, |options| {
        options.disk_image = Some(old.clone());
        options.memory_mb = 384;
        options.probe.every *= 4;
    });
    let mut kept = std::collections::BTreeSet::new();
    for (image, slot, numbers) in [(&new, "kodo-b", 0..20), (&old, "kodo-a", 20..40)] {
        kept.extend(scenario.write_records(&scenario.wait_active(TAKEOVER), numbers));
        let before = scenario.now();
        simulate_rolling_reboot(&scenario);
        update(&scenario, image);
        for node in scenario.nodes() {
            let status = scenario.admin(&node).status().expect("a status");
            assert_eq!([&status["image"]["slot"], &status["image"]["trial"]], [slot, "none"]);
        }
        println!("longest outage: {:?}", scenario.outage(before));
        assert_eq!(scenario.read_records(&scenario.wait_active(TAKEOVER)), kept);
    }
    scenario.end();
}

/// One node runs the previous release. Each command takes each node as its first one.
#[test]
#[ignore = "long"]
fn commands_of_this_release_and_of_the_previous_one_operate_nodes_of_both() {
    let image = previous_image(PAIR);
    let commands = [kodo_tests_lab::previous_command(), kodo_tests_lab::command()];
    let scenario = Scenario::start_with_other_image(PAIR, &image, 256);
    let workdir = OperatorDir::new("two-commands", PAIR);
    let files = [
        workdir.write_cluster_file(&[("migration_threshold = 3", "migration_threshold = 4")], ""),
        workdir.write_cluster_file(&[], ""),
    ];
    for command in &commands {
        for (order, file) in [["node1", "node2"], ["node2", "node1"]].iter().zip(&files) {
            scenario.wait_settled();
            let nodes = order.map(|node| scenario.admin(node).address().to_string()).join(",");
            let run = |words: &[&str]| {
                scenario.run_kodo(
                    Command::new(command)
                        .args(words)
                        .env("KODO_NODE", &nodes)
                        .env("KODO_TOKEN", kodo_tests_lab::TOKEN),
                )
            };
            let expect = |words: &[&str], code, text| {
                let result = run(words);
                assert!(result.code == code && result.text.contains(text), "{words:?}: {result:?}");
            };
            let await_nagios = |code| {
                scenario.wait_for("a result for Nagios", REPORTED, |_| {
                    (run(&["status", "--nagios"]).code == code).then_some(())
                });
            };
            expect(&["apply", "--yes", &file.to_string_lossy()], 0, "migration_threshold");
            expect(&["move", GROUP, order[1]], 0, "");
            expect(&["move", "nothing", order[1]], 1, "nothing");
            expect(&["log"], 0, GROUP);
            expect(&["standby", order[0]], 0, "");
            await_nagios(1);
            expect(&["online", order[0]], 0, "");
            await_nagios(0);
        }
    }
    scenario.end_unchecked();
}

/// A web server with applied pages, and a database. The file names no version of PostgreSQL, and
/// only the first new image has `suite = "trixie"`.
#[test]
#[ignore = "long"]
fn loaded_site_keeps_its_rows_and_applied_files_through_an_update_and_a_rollback() {
    const VERSION_15: (&str, &str) = ("\ndebian = [\"postgresql-17\"]", "\n#");
    const WEB: &str = "[[service]]\nname = \"site\"\nrecipe = \"nginx\"\nfiles = \"../desks/site/pages\"\n\n[[vip]]";
    let site = DATABASE
        .with(&[
            VERSION_15,
            records::NO_BOOT_DISK,
            ("[[vip]]", WEB),
            ("\"vip\"]", "\"site\", \"vip\"]"),
        ])
        .with_edits_applied();
    let unchanged = site.with(&[BOOKWORM]).with_edits_applied();
    let workdir = OperatorDir::new("site", unchanged);
    workdir.write("pages/index.html", "from the image");
    let old = previous_image(unchanged).with_file_name("kodo.img");
    let bookworm = disk(unchanged, "database-12");
    let trixie = disk(site, "database-13");
    let scenario = Scenario::powered_off(unchanged, |options| {
        sql::database_hardware(options);
        options.probe.every *= 4;
        options.disk_image = Some(old.clone());
    });
    let browser = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    for node in scenario.nodes() {
        let disk = scenario.lab.disk(&node).expect("a disk");
        let file = std::fs::File::options().write(true).open(disk).expect("its file");
        file.metadata().and_then(|known| file.set_len(known.len() + (300 << 20))).expect("room");
        let added =
            Command::new("sgdisk").args(["-e", "-n0:0:+256M", "-c0:data"]).arg(disk).status();
        assert!(added.expect("sgdisk").success());
    }
    scenario.lab.power_on_all().expect("power");
    // A saturated node needs minutes for each upload, because its clients come first.
    let mut client = RecordWriter::start_with_pauses(&scenario, 1);
    scenario.wait_settled();
    let whole = workdir.write_cluster_file(&[("../desks/site/pages", "pages")], "");
    workdir.write("pages/index.html", "applied");
    assert_eq!(scenario.kodo(&["apply", "--yes", scenario.cluster_file()]).code, 0);
    let requests = RequestLoad::start(&browser, (scenario.vip(), 80).into(), 5);
    for (image, what) in [(&trixie, "update"), (&old, "rollback"), (&bookworm, "second update")] {
        let began = Instant::now();
        simulate_rolling_reboot(&scenario);
        update(&scenario, image);
        println!("{what}: longest wait for a page {:?}", requests.longest_gap(began));
        let page = browser.run(&mut curl(&format!("http://{}/", scenario.vip())));
        assert_eq!(String::from_utf8_lossy(&page.stdout), "applied", "{what}");
        client.assert_nothing_lost(&scenario, what);
        let version = scenario
            .wait_for("the version", sql::SLOW, |_| client.server.sql("show server_version"));
        assert!(version.starts_with("15."), "{version}");
    }
    // What the image has can be removed and added again, a volume too.
    scenario.check_simulation();
    let text = std::fs::read_to_string(&whole).expect("the file");
    let pages = "[[service]]\nname = \"web\"\nkind = \"builtin\"\n[[group]]\nname = \"www\"\nmembers = [\"web\"]\n";
    workdir
        .write("bare.toml", &[text.split("[[volume]]").next().expect("its head"), pages].concat());
    for file in [whole.with_file_name("bare.toml"), whole] {
        assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    }
    client.assert_nothing_lost(&scenario, "the volume is back");
    scenario.end_unchecked();
}
