//! Pairs on disks that require TLS, operated from a host on their LAN: new keys and new addresses.
//!
//! Concerns: `commands/rotate` `api_certificates` `transport/src/tls`

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use kodo_config::secrets::{hex, parse_keys};
use kodo_qemu::WitnessProgram;
use kodo_sealed::manifest::AnyChangeSet;
use kodo_sealed::member_token;
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{
    Cluster, KodoOutput, OperatorDir, PAIR, Scenario, TOKEN, TWIN, WITNESS, command, disk,
};
use serde_json::Value;

use crate::reload::KEY_LINE;

const BOOT: Duration = Duration::from_secs(120);
const NODES: [&str; 2] = ["192.168.0.18", "192.168.0.19"];
pub(crate) const WITNESS_KEY: &str =
    "6578616d706c6521207769746e657373206b657920666f7220746865206c6162";

/// A pair, its operator, and a machine with a copy of node2's first disk.
pub(crate) struct TlsFixture {
    pub(crate) scenario: Scenario,
    operator: Host,
    directory: PathBuf,
}

impl TlsFixture {
    fn new(name: &'static str, cluster: Cluster) -> TlsFixture {
        TlsFixture::with_hosts(name, cluster, |_| ()).0
    }

    /// Boots the pair, after `join` has connected other hosts. Also returns the result of `join`.
    pub(crate) fn with_hosts<T>(
        name: &'static str,
        cluster: Cluster,
        join: impl FnOnce(&Scenario) -> T,
    ) -> (TlsFixture, T) {
        let workdir = OperatorDir::new(name, cluster);
        let directory = workdir.write_cluster_file(&[], "").with_file_name("");
        let at = |key: &str, file: &str| &*format!("{key} = {:?}", directory.join(file)).leak();
        let mut words = vec![
            (KEY_LINE, at("key_file", "cluster.key")),
            ("tls = \"off\"", at("tls = \"required\"\ncertificates", "tls")),
        ];
        if cluster == WITNESS {
            words.push((format!("key = \"{WITNESS_KEY}\"").leak(), at("key_file", "witness.key")));
        }
        let words = &*words.leak();
        std::fs::rename(workdir.write_cluster_file(words, ""), directory.join("cluster.toml"))
            .expect("renamed");
        for words in ["keygen cluster.key", "keygen witness.key", "keygen --tls cluster.toml"] {
            assert!(kodo(&directory, words).output().expect("kodo").status.success());
        }
        let cluster = cluster.with(words);
        let scenario = Scenario::powered_off_from(
            cluster,
            Scenario::machines_with_twin(cluster, "node2"),
            |options| {
                options.disk_image = Some(disk(cluster, name));
                options.memory_mb = 256;
                options.probe.every *= 2;
            },
        );
        let others = join(&scenario);
        scenario.nodes().iter().for_each(|node| scenario.lab.power_on(node).expect("power"));
        let operator = Host::join(&scenario.lab, "lan", "operator", &["192.168.0.50/24"]);
        let site = TlsFixture { scenario, operator, directory };
        site.wait_healthy(NODES);
        site.scenario.wait_active(BOOT);
        (site, others)
    }

    pub(crate) fn kodo(&self, words: &str) -> KodoOutput {
        let mut kodo = kodo(&self.directory, words);
        let done = self.operator.run(&mut kodo);
        self.scenario.record_kodo(&kodo, done)
    }

    pub(crate) fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.directory.join(file)).expect("a file")
    }

    /// Waits until the nodes at these addresses are healthy. Returns their statuses.
    fn wait_healthy(&self, addresses: [&str; 2]) -> [Value; 2] {
        addresses.map(|address| {
            let mut status = kodo(&self.directory, &format!("status --json --node {address}"));
            self.scenario.wait_for("a healthy node", BOOT, |_| {
                self.scenario.run_for(Duration::from_secs(1));
                let done = Some(self.operator.run(&mut status))
                    .filter(|output| output.status.success())?;
                serde_json::from_slice(&done.stdout).ok()
            })
        })
    }

    /// Runs `kodo rotate`, and does what it asks for. Kills it at a line that contains `last`.
    fn rotate(&self, last: &str) {
        let mut rotate = kodo(&self.directory, "rotate cluster.toml --out new --yes");
        let mut running = self.operator.start(rotate.stdout(Stdio::piped()));
        for line in BufReader::new(running.0.stdout.take().expect("a pipe")).lines() {
            let line = line.expect("text");
            println!("{line}");
            if line.contains(last) {
                return;
            }
            if let Some(key) = line.strip_prefix("Copy ").and_then(|rest| rest.split(' ').next()) {
                let list = self.directory.join("list.toml").display().to_string();
                std::fs::write(&list, format!("[[cluster]]\nname = 'witness'\nkey_file = '{key}'"))
                    .expect("written");
                let arguments =
                    ["witness", "--hold-off", "3s", "--cluster", &list].map(str::to_owned).into();
                self.scenario.lab.stop_witness();
                self.scenario
                    .lab
                    .start_witness(&WitnessProgram { program: command(), arguments })
                    .expect("a witness");
            }
        }
        panic!("kodo rotate ended before {last:?}");
    }

    /// Boots the old disk in node2's place on the LAN. Nothing may change, on it or on the nodes.
    fn with_old_disk(&self, first: &Value, meanwhile: impl FnOnce()) {
        let state = |value: Value| [value["file"].clone(), value["groups"][0]["epoch"].clone()];
        let scenario = &self.scenario;
        let before = self.wait_healthy(NODES).map(state);
        scenario.cut(&["lan-node2"]);
        scenario.lab.power_on(TWIN).expect("power");
        // Its owner reads it with the old authority.
        let mut own = kodo(&self.directory, "status --json --ca old.crt --node 192.168.0.19");
        let mut status =
            || serde_json::from_slice::<Value>(&self.operator.run(&mut own).stdout).ok();
        scenario.wait_for("the old disk's API", BOOT, |_| status());
        // Longer than it needs to fetch an update, or to give up waiting for its peer.
        scenario.run_for(Duration::from_secs(15));
        meanwhile();
        assert_eq!(scenario.wait_for("its status", BOOT, |_| status())["file"], first["file"]);
        scenario.lab.power_off(TWIN).expect("power");
        scenario.heal(&["lan-node2"]);
        assert_eq!(self.wait_healthy(NODES).map(state), before);
    }

    /// The handshake fails, so no token is sent.
    fn assert_node2_untrusted(&self) {
        assert!(self.kodo("status --node 192.168.0.19").text.contains("not from the authority"));
    }
}

/// At a low priority: it builds images beside the machines.
fn kodo(directory: &Path, words: &str) -> Command {
    let mut kodo = Command::new("nice");
    kodo.arg("-n20").arg(command()).args(words.split(' ')).current_dir(directory);
    kodo.env("KODO_TOKEN", TOKEN).env("KODO_CA", "tls/authority.crt");
    kodo
}

#[test]
#[ignore = "long"]
fn interrupted_rotation_finishes_and_leaves_an_old_disk_worthless() {
    if let Some(why) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(why);
    }
    let site = TlsFixture::new("rotation", WITNESS);
    let scenario = &site.scenario;
    let [first, _] = site.wait_healthy(NODES);
    let keys = |file| parse_keys(&site.read(file)).expect("keys");
    let old = keys("cluster.key");
    let old_witness = keys("witness.key");
    let began = scenario.now();
    std::fs::write(site.directory.join("old.crt"), site.read("tls/authority.crt"))
        .expect("written");
    let fetch = || {
        let token = member_token(&old[0]);
        let node = NODES[0];
        site.operator
            .run(&mut curl(&format!("--oauth2-bearer {token} http://{node}:5580/v1/active/update")))
    };

    site.with_old_disk(&first, || {
        let result = site.kodo("rotate cluster.toml --out new --yes");
        assert!(result.code == 1 && result.text.contains("as their member"), "{}", result.text);
        assert_eq!(keys("cluster.key"), old);
    });

    site.rotate("signs with the previously accepted key");
    site.with_old_disk(&first, || {
        site.assert_node2_untrusted();
        let image = u64::from_str_radix(first["active"]["image"].as_str().expect("an image"), 16);
        let update = fetch().stdout;
        assert!(
            !update.is_empty() && AnyChangeSet::kept(update, &old, image.expect("hex")).is_err()
        );
        scenario.wait_log(TWIN, "sealed for another image or other keys", began, BOOT);
    });

    site.rotate("Only you can change these");
    site.with_old_disk(&first, || {
        site.assert_node2_untrusted();
        assert!(String::from_utf8_lossy(&fetch().stderr).contains("401"));
    });
    assert_eq!(scenario.lab.client().failures(began.at), [], "requests failed");
    for (new, old) in [(keys("cluster.key"), old), (keys("witness.key"), old_witness)] {
        assert!(!new.contains(&old[0]) && !scenario.is_on_the_wire(began, hex(&new[0].0)));
    }
    assert!(!scenario.is_on_the_wire(began, TOKEN));
    assert!(!site.directory.join("cluster.toml.rotation").exists());

    for node in scenario.nodes() {
        let disk = scenario.lab.disk(&node).expect("its disk");
        assert_eq!(crate::media::partition(disk, "kodo-a").1[..4096], [0; 4096], "the old image");
    }

    // A failover needs the witness's vote, under its new key.
    let (active, standby) = scenario.wait_roles(BOOT);
    scenario.lab.power_off(&active).expect("power");
    scenario.wait_served_by(&standby, BOOT);
    assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
}

#[test]
#[ignore = "long"]
fn node_with_a_new_address_stays_reachable() {
    if let Some(why) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(why);
    }
    let site = TlsFixture::new("new-address", PAIR);
    let moved = "192.168.0.29";
    let began = site.scenario.now();
    let text = site.read("cluster.toml").replace(NODES[1], moved);
    std::fs::write(site.directory.join("cluster.toml"), text).expect("written");
    let build = "image --cluster cluster.toml --out new";
    assert!(site.kodo(build).text.contains("would be locked out"));
    let update = format!("update new/kodo.img --node {}", NODES.join(","));
    for words in ["keygen --tls cluster.toml", build, &update] {
        assert_eq!(site.kodo(words).code, 0);
    }
    site.wait_healthy([NODES[0], moved]);
    assert_eq!(site.scenario.lab.client().failures(began.at), [], "requests failed");

    // With a token and without the key, not even the first part of an image is taken.
    let upload =
        format!("--no-fail --oauth2-bearer {TOKEN} -d part https://{moved}:5580/v1/image?at=0");
    let answer = site.operator.run(&mut curl(&upload)).stdout;
    assert!(String::from_utf8_lossy(&answer).contains("only sealed images"));
}
