//! Updates from the previous release and back, and two releases in one cluster.
//!
//! Concerns: `commands/update` `slots` `src/legacy` `engine/src/codec`

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::repository::{self, BackupServer, RESTIC_MB};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{
    BOOKWORM, DATABASE, GROUP, OperatorDir, PAIR, Scenario, brought, disk, large_disk,
    previous_image, records,
};

use crate::sql::{self, RecordWriter};
use crate::updates::{assert_update_fails_no_request, simulate_rolling_reboot, update};

const TAKEOVER: Duration = Duration::from_secs(15);
const REPORTED: Duration = Duration::from_secs(30);

#[test]
#[ignore = "long"]
fn a_pair_is_updated_from_the_previous_release_without_a_failed_request() {
    assert_update_fails_no_request(&previous_image(PAIR).with_file_name("kodo.img"));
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

/// A deployed container with an applied file, and a database. The cluster file names no version of
/// PostgreSQL, and only the first new image has `suite = "trixie"`. Each image is built from the
/// operator's files of that time.
#[test]
#[ignore = "long"]
fn loaded_site_of_the_previous_release_is_updated_rolled_back_and_gets_a_backup() {
    const VERSION_15: (&str, &str) = ("\ndebian = [\"postgresql-17\"]", "\n#");
    let container = tempfile::tempdir().expect("a directory");
    let container = container.path();
    brought::build_container(container);
    let service = format!(
        "[[service]]\nname = 'site'\noci = '{0}/image.tar'\nwritable = ['/run/nginx']\n\
         files = {{ '/var/www/html/applied' = '{0}/applied' }}\n\n[[vip]]",
        container.display()
    );
    let edits = [
        VERSION_15,
        records::NO_BOOT_DISK,
        ("[[vip]]", service.leak()),
        ("\"vip\"]", "\"site\", \"vip\"]"),
    ];
    let site = DATABASE.with(edits.to_vec().leak()).with_edits_applied();
    let unchanged = site.with(&[BOOKWORM]).with_edits_applied();
    std::fs::write(container.join("applied"), "from the image").expect("a file");
    let old = previous_image(unchanged).with_file_name("kodo.img");
    let scenario = Scenario::powered_off(unchanged, |options| {
        sql::database_hardware(options);
        options.memory_mb += RESTIC_MB;
        options.probe.every *= 4;
        options.disk_image = Some(old.clone());
    });
    brought::add_layer(container, "/var/www/html/index.html", b"deployed");
    std::fs::write(container.join("applied"), "applied").expect("a file");
    let trixie = large_disk(site, "database-13");
    let with_backup = unchanged.with(vec![repository::backup_table()].leak());
    let with_backup = large_disk(with_backup, "database-12");

    let browser = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let backups = tempfile::tempdir().expect("a directory");
    let repository = BackupServer::join(&scenario, backups.path(), &[]);
    for node in scenario.nodes() {
        let disk = scenario.lab.disk(&node).expect("a disk");
        let file = std::fs::File::options().write(true).open(disk).expect("its file");
        file.metadata().and_then(|known| file.set_len(known.len() + (300 << 20))).expect("room");
        let added =
            Command::new("sgdisk").args(["-e", "-n0:0:+256M", "-c0:data"]).arg(disk).status();
        assert!(added.expect("sgdisk").success());
    }
    scenario.start_previous_witness();
    scenario.lab.power_on_all().expect("power");
    // A saturated node needs minutes for each upload, because its clients come first.
    let mut client = RecordWriter::start_with_pauses(&scenario, 1);
    scenario.wait_settled();
    let apply = scenario.kodo_command(&["apply", "--yes", scenario.cluster_file()]);
    let mut old_apply = Command::new(kodo_tests_lab::previous_command());
    old_apply.args(apply.get_args());
    old_apply.envs(apply.get_envs().filter_map(|(name, value)| Some((name, value?))));
    assert_eq!(scenario.run_kodo(&mut old_apply).code, 0);

    let requests = RequestLoad::start(&browser, (scenario.vip(), 80).into(), 5);
    let mut install = |image: &Path, what: &str| {
        let began = Instant::now();
        update(&scenario, image);
        println!("{what}: longest wait for a page {:?}", requests.longest_gap(began));
        for (path, content) in [("", "deployed"), ("applied", "applied")] {
            let page = browser.run(&mut curl(&format!("http://{}/{path}", scenario.vip())));
            assert_eq!(String::from_utf8_lossy(&page.stdout), content, "{what}");
        }
        client.assert_nothing_lost(&scenario, what);
        let version = scenario
            .wait_for("the version", sql::SLOW, |_| client.server.sql("show server_version"));
        assert!(version.starts_with("15."), "{version}");
    };
    install(&trixie, "update");
    scenario.lab.stop_witness();
    scenario.start_witness(unchanged);
    scenario.wait_settled();
    install(&old, "rollback");
    install(&with_backup, "update with a backup");
    scenario.wait_backup(&scenario.wait_active(sql::SLOW));
    assert!(repository.restic(&["ls", "--tag", "complete", "latest"]).contains("PG_VERSION"));
    client.assert_nothing_lost(&scenario, "the first backup");

    // What the image has can be removed and added again, a volume too.
    let whole = with_backup.with_file_name("cluster.toml");
    let text = std::fs::read_to_string(&whole).expect("the file");
    let pages = "[[service]]\nname = \"web\"\nkind = \"builtin\"\n[[group]]\nname = \"www\"\nmembers = [\"web\"]\n";
    let bare = whole.with_file_name("bare.toml");
    std::fs::write(&bare, [text.split("[[volume]]").next().expect("its head"), pages].concat())
        .expect("a file");
    for file in [bare, whole] {
        assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    }
    client.assert_nothing_lost(&scenario, "the volume is back");
    scenario.end_unchecked();
}
