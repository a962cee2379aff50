//! A site's life, by the commands of the manual, with a client that checks every acknowledged
//! write.
//!
//! Concerns: `docs/operate` `docs/deploy/booting` `examples/django`

use std::collections::BTreeSet;
use std::path::Path;

use kodo_tests_lab::repository::{self, BackupServer, RESTIC_MB};
use kodo_tests_lab::{OperatorDir, Scenario};

use crate::disks::{boot_without_the_iso, plug_used_disk, wait_listed};
use crate::notes::{self, Clients, FIRST_START, django_example};

const DISK_MB: u64 = 1600;

/// The owner of the site, who has the manual and the cluster's directory.
struct Owner<'a> {
    scenario: &'a Scenario,
    workdir: &'a OperatorDir,
}

impl Owner<'_> {
    /// Runs a command that this page of the manual shows, with `values` in place of its
    /// placeholders. It must succeed.
    fn run(&self, page: &str, command: &str, values: &[(&str, &str)]) {
        let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
        let manual = std::fs::read_to_string(manual).expect("a page");
        let shown = command.trim_end_matches(" --yes");
        assert!(manual.contains(shown), "{page} does not show `{shown}`");
        let fill = |word| values.iter().find(|(name, _)| *name == word).map_or(word, |pair| pair.1);
        let words: Vec<_> = command.split(' ').skip(1).map(fill).collect();
        let mut kodo = self.scenario.kodo_command(&words);
        assert_eq!(self.scenario.run_kodo(kodo.current_dir(self.workdir.path())).code, 0);
    }

    /// Installs a node that boots the ISO on the disk with this serial number.
    fn install(&self, node: &str, serial: &str) {
        wait_listed(self.scenario, node, serial, |disk| disk["partitions"][0]["name"] == "used");
        let values = [("NODE", node), ("SERIAL", serial)];
        self.run("operate/disks.md", "kodo disk install NODE SERIAL --yes", &values);
    }

    fn wait_healthy(&self) {
        for node in self.scenario.nodes() {
            self.scenario.wait_status(&node, "health", FIRST_START, |status| {
                (status["health"] == "healthy").then_some(())
            });
        }
        self.scenario.wait_settled();
    }
}

#[test]
#[ignore = "long"]
fn site_keeps_every_acknowledged_write_from_its_installation_to_a_restore() {
    let edits = [("boot_disk = \"all\"", "boot_disk = \"384M\""), repository::backup_table()];
    let (cluster, workdir) = django_example(edits.to_vec().leak());
    let iso = workdir.build_image("out");
    let site = Scenario::powered_off(cluster, |options| {
        options.disk_image = Some(iso.clone());
        options.disk_device = "ide-cd".to_owned();
        options.memory_mb = 1280 + RESTIC_MB;
        notes::size_machines(options);
    });
    let scenario = &site;
    let owner = Owner { scenario, workdir: &workdir };
    let lab = &scenario.lab;
    let repository = tempfile::tempdir().expect("a directory");
    let _server = BackupServer::join(scenario, repository.path(), &["--append-only"]);
    let client = Clients::join(scenario, 1);

    scenario.nodes().iter().for_each(|node| plug_used_disk(scenario, node, node, DISK_MB));
    lab.power_on_all().expect("power");
    scenario.nodes().iter().for_each(|node| owner.install(node, node));
    owner.wait_healthy();

    let mut acknowledged = BTreeSet::new();
    // Runs an event of the site's life under load. Returns the requests that have failed.
    let live_through = |acknowledged: &mut BTreeSet<String>, event: &str, work: &dyn Fn()| {
        let results = client.during(event, |await_request| {
            (0..4).for_each(|_| await_request());
            work();
            (0..4).for_each(|_| await_request());
        });
        assert!(!results.acknowledged.is_empty(), "{event}: nothing is acknowledged");
        acknowledged.extend(results.acknowledged);
        let stored: BTreeSet<_> = client.stored_notes().into_iter().collect();
        assert!(stored.is_superset(acknowledged), "{event}: {:?}", &*acknowledged - &stored);
        results.failures
    };

    live_through(&mut acknowledged, "first-boot", &|| {
        let (active, standby) = scenario.wait_roles(FIRST_START);
        for node in [standby, active] {
            boot_without_the_iso(scenario, &node);
            owner.wait_healthy();
        }
    });

    let failures = live_through(&mut acknowledged, "deploys", &|| {
        for version in [1, 2] {
            notes::set_version(&workdir, version - 1, version);
            owner.run("operate/deploys.md", "kodo apply --yes", &[]);
            client.assert_version(version);
        }
        owner.run("operate/deploys.md", "kodo rollback notes --yes", &[("notes", "django")]);
        client.assert_version(1);
        notes::set_version(&workdir, 2, 1);
    });
    assert_eq!(failures, [""; 0]);

    let back_up = || owner.run("operate/backups.md", "kodo backup now", &[]);
    assert_eq!(live_through(&mut acknowledged, "backup", &back_up), [""; 0]);

    let (dead, survivor) = scenario.wait_roles(FIRST_START);
    live_through(&mut acknowledged, "power-loss", &|| {
        for node in [&survivor, &dead] {
            lab.power_off(node).expect("power");
        }
        lab.stop_witness();
        scenario.wait_unserved(FIRST_START);
        scenario.start_witness(cluster);
        lab.power_on(&survivor).expect("power");
        scenario.wait_served_by(&survivor, FIRST_START);
    });
    client.assert_version(1);

    live_through(&mut acknowledged, "new-disk", &|| {
        lab.pull_disk(&dead, &dead).expect("a disk");
        plug_used_disk(scenario, &dead, "replacement", DISK_MB);
        std::fs::copy(&iso, lab.disk(&dead).expect("a CD")).expect("the ISO");
        lab.power_on(&dead).expect("power");
        owner.install(&dead, "replacement");
        owner.wait_healthy();
        boot_without_the_iso(scenario, &dead);
        owner.wait_healthy();
    });

    workdir.build_image("life-new");
    let values = [("new/kodo.img", "life-new/kodo.img")];
    let update = || owner.run("operate/upgrading.md", "kodo update new/kodo.img", &values);
    assert_eq!(live_through(&mut acknowledged, "update", &update), [""; 0]);

    // The restore returns to the backup: earlier writes are back, and later ones are gone.
    let mut backed_up = acknowledged.clone();
    let values = [("www", "site"), ("node2", &survivor)];
    owner.run("operate/daily.md", "kodo move www node2", &values);
    assert_eq!(live_through(&mut acknowledged, "second-backup", &back_up), [""; 0]);
    assert_eq!(live_through(&mut acknowledged, "after-backup", &|| {}), [""; 0]);
    owner.run("operate/backups.md", "kodo backup restore --yes", &[]);
    owner.wait_healthy();
    assert!(!client.stored_notes().iter().any(|note| note.starts_with("after-backup")));
    assert_eq!(scenario.wait_active(FIRST_START), survivor);
    live_through(&mut backed_up, "failover", &|| {
        lab.power_off(&survivor).expect("power");
        scenario.wait_served_by(&dead, FIRST_START);
    });
    assert_eq!(live_through(&mut backed_up, "only-the-new-disk", &|| {}), [""; 0]);
    client.assert_version(1);
    println!("{} acknowledged notes", acknowledged.len());
    assert_eq!(scenario.time_with_two_owners(), std::time::Duration::ZERO);
    site.end_unchecked();
}
