//! Rolling upgrades of a pair with `kodo update`, while the lab's client sends requests, and two
//! releases in one cluster.
//!
//! Concerns: `commands/update` `slots` `src/legacy` `engine/src/codec`

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_qemu::Mark;
use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::load::Requests;
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{
    BOOKWORM, Cluster, DATABASE, Desk, GROUP, PAIR, Story, Variant, disk, previous_image, records,
};

use crate::sql::{self, Client};

const TAKEOVER: Duration = Duration::from_secs(15);
const REPORTED: Duration = Duration::from_secs(30);

/// A settled pair whose machines boot this image from a SATA disk.
fn pair(cluster: Cluster, image: &Path) -> Story {
    Story::on(cluster, |options| {
        options.disk_image = Some(image.to_owned());
        options.disk_device = "ide-hd".to_owned();
        options.memory_mb = 256;
        // The usual rate takes most of an emulated processor on a slow host.
        options.probe.every *= 2;
    })
}

/// Updates all nodes in one run. Returns the command's output.
fn update(story: &Story, image: &Path) -> String {
    let told = Desk::kodo(story, &["update", "--allow-clear-text"], image);
    assert_eq!(told.code, 0, "{}", told.text);
    assert_eq!(told.text.matches("runs the new image, and is healthy").count(), 2);
    story.settled();
    told.text
}

fn simulate_turns(story: &Story) {
    let turn = |node: &String| format!("--leave {node} --fail {node} --join {node}");
    story.simulate(&story.nodes().iter().map(turn).collect::<Vec<_>>().join(" "));
}

fn assert_no_failed_request(story: &Story, since: Mark) {
    assert_eq!(story.lab.client().failures(since.at), [], "requests failed");
}

/// The service of the new image exits at every start. On a standby node that shows only when the
/// other node hands its group over.
#[test]
#[ignore = "long"]
fn a_broken_service_reaches_one_node_which_rolls_back() {
    const BROKEN: Variant = &[("kind = \"builtin\"", "program = \"/bin/false\"")];
    let broken = disk(PAIR.with(BROKEN), "ill");
    let story = pair(PAIR, &disk(PAIR, "disk"));
    let told = Desk::kodo(&story, &["update"], &broken);
    assert!(told.code == 1 && told.text.contains("node1 rolled back"), "{}", told.text);
    assert!(told.text.contains("www failed there"), "{}", told.text);
    assert!(!story.said("node2", "on trial", story.began()));
    story.served_by("node2", REPORTED);
    for node in story.nodes() {
        story.status(&node, "the rollback", REPORTED, |status| {
            status["concerns"].to_string().contains("node1 rolled back from").then_some(())
        });
    }
    assert_eq!(story.kodo(&["update", "--clear"]).code, 0);
    story.settled();
    story.measured();
}

#[test]
#[ignore = "boots machines, in CI"]
fn a_pair_is_updated_from_the_previous_release_without_a_failed_request() {
    let old = previous_image(PAIR).with_file_name("kodo.img");
    let new = disk(PAIR, "new");
    let story = pair(PAIR, &old);
    let before = story.now();
    simulate_turns(&story);
    assert!(!update(&story, &new).contains("clear text"));
    assert_no_failed_request(&story, before);
    story.end();
}

#[test]
#[ignore = "long"]
fn each_release_takes_over_from_the_other() {
    let story = Story::beside(PAIR, &previous_image(PAIR), kodo_qemu::Options::default().memory_mb);
    story.settled();
    for _ in story.nodes() {
        let (active, standby) = story.roles(TAKEOVER);
        let outage = story.power_loss(&active, &standby, TAKEOVER);
        println!("{standby} took over: {outage:?}");
        story.power_back(&active);
    }
    for _ in story.nodes() {
        let (active, standby) = story.roles(TAKEOVER);
        story.moves(GROUP, &active, &standby, TAKEOVER);
        story.settled();
    }
    story.end();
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
    let story = Story::on(cluster, |options| {
        options.disk_image = Some(old.clone());
        options.memory_mb = 384;
        options.probe.every *= 4;
    });
    let mut kept = std::collections::BTreeSet::new();
    for (image, slot, numbers) in [(&new, "kodo-b", 0..20), (&old, "kodo-a", 20..40)] {
        kept.extend(story.writes(&story.serving(TAKEOVER), numbers));
        let before = story.now();
        simulate_turns(&story);
        update(&story, image);
        for node in story.nodes() {
            let status = story.admin(&node).status().expect("a status");
            assert_eq!([&status["image"]["slot"], &status["image"]["trial"]], [slot, "none"]);
        }
        println!("longest outage: {:?}", story.outage(before));
        assert_eq!(story.records(&story.serving(TAKEOVER)), kept);
    }
    story.end();
}

/// One node runs the previous release. Each command takes each node as its first one.
#[test]
#[ignore = "long"]
fn commands_of_this_release_and_of_the_previous_one_operate_nodes_of_both() {
    let image = previous_image(PAIR);
    let commands = [kodo_tests_lab::previous_command(), kodo_tests_lab::command()];
    let story = Story::beside(PAIR, &image, 256);
    let desk = Desk::new("two-commands", PAIR);
    let files = [
        desk.file(&[("migration_threshold = 3", "migration_threshold = 4")], ""),
        desk.file(&[], ""),
    ];
    for command in &commands {
        for (order, file) in [["node1", "node2"], ["node2", "node1"]].iter().zip(&files) {
            story.settled();
            let nodes = order.map(|node| story.admin(node).address().to_string()).join(",");
            let run = |words: &[&str]| {
                story.run_kodo(
                    Command::new(command)
                        .args(words)
                        .env("KODO_NODE", &nodes)
                        .env("KODO_TOKEN", kodo_tests_lab::TOKEN),
                )
            };
            let expect = |words: &[&str], code, text| {
                let told = run(words);
                assert!(told.code == code && told.text.contains(text), "{words:?}: {told:?}");
            };
            let await_nagios = |code| {
                story.waits("a result for Nagios", REPORTED, |_| {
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
    story.measured();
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
        .changed();
    let unchanged = site.with(&[BOOKWORM]).changed();
    let desk = Desk::new("site", unchanged);
    desk.write("pages/index.html", "from the image");
    let old = previous_image(unchanged).with_file_name("kodo.img");
    let bookworm = disk(unchanged, "database-12");
    let trixie = disk(site, "database-13");
    let story = Story::dark_on(unchanged, |options| {
        sql::machines(options);
        options.probe.every *= 4;
        options.disk_image = Some(old.clone());
    });
    let browser = Host::join(&story.lab, "lan", "browser", &["192.168.0.50/24"]);
    for node in story.nodes() {
        let disk = story.lab.disk(&node).expect("a disk");
        let file = std::fs::File::options().write(true).open(disk).expect("its file");
        file.metadata().and_then(|known| file.set_len(known.len() + (300 << 20))).expect("room");
        let added =
            Command::new("sgdisk").args(["-e", "-n0:0:+256M", "-c0:data"]).arg(disk).status();
        assert!(added.expect("sgdisk").success());
    }
    story.lab.power_on_all().expect("power");
    // A saturated node needs minutes for each upload, because its clients come first.
    let mut client = Client::resting(&story, 1);
    story.settled();
    let whole = desk.file(&[("../desks/site/pages", "pages")], "");
    desk.write("pages/index.html", "applied");
    assert_eq!(story.kodo(&["apply", "--yes", story.cluster_file()]).code, 0);
    let requests = Requests::start(&browser, (story.vip(), 80).into(), 5);
    for (image, what) in [(&trixie, "update"), (&old, "rollback"), (&bookworm, "second update")] {
        let began = Instant::now();
        simulate_turns(&story);
        update(&story, image);
        println!("{what}: longest wait for a page {:?}", requests.longest_gap(began));
        let page = browser.run(&mut curl(&format!("http://{}/", story.vip())));
        assert_eq!(String::from_utf8_lossy(&page.stdout), "applied", "{what}");
        client.has_lost_nothing(&story, what);
        let version =
            story.waits("the version", sql::SLOW, |_| client.server.sql("show server_version"));
        assert!(version.starts_with("15."), "{version}");
    }
    // What the image has can be removed and added again, a volume too.
    story.agree();
    let text = std::fs::read_to_string(&whole).expect("the file");
    let pages = "[[service]]\nname = \"web\"\nkind = \"builtin\"\n[[group]]\nname = \"www\"\nmembers = [\"web\"]\n";
    desk.write("bare.toml", &[text.split("[[volume]]").next().expect("its head"), pages].concat());
    for file in [whole.with_file_name("bare.toml"), whole] {
        assert_eq!(Desk::kodo(&story, &["apply", "--yes"], &file).code, 0);
    }
    client.has_lost_nothing(&story, "the volume is back");
    story.measured();
}
