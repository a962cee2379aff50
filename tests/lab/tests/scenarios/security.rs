//! Tries on a pair without TLS what `docs/reference/security-model.md` says that the LAN, tokens
//! and the witness's key cannot do.
//!
//! Concerns: `admin/src/http` `init/formats/sealed/src` `docs/reference/security-model`

use std::process::Command;
use std::time::Duration;

use kodo_config::secrets::{hex, sha256};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{OperatorDir, PAIR, Scenario, TOKEN, TWIN, command, disk};
use serde_json::Value;

use crate::hostile::wait_counters;
use crate::reload::KEY_LINE;
use crate::rotation::WITNESS_KEY;

const SOON: Duration = Duration::from_secs(60);
const OPENAPI: &str = include_str!("../../../../docs/openapi.json");
const PRIVATE: &str = "the content of a file that no client requests";

/// The answers of all routes with this method, each followed by its status.
fn query_all_routes(scenario: &Scenario, method: &str, token: &str) -> Vec<String> {
    let all: Value = serde_json::from_str(OPENAPI).expect("JSON");
    let routes = all["paths"].as_object().expect("routes").iter();
    let node = scenario.admin("node1").address();
    let verb = method.to_uppercase();
    let ask = |(path, _)| {
        let words = format!(
            "--no-fail -X{verb} -w %{{http_code}} --oauth2-bearer {token} http://{node}{path}"
        );
        String::from_utf8_lossy(&curl(&words).output().expect("curl").stdout).into_owned()
    };
    let answers: Vec<_> =
        routes.filter(|(_, methods)| methods.get(method).is_some()).map(ask).collect();
    assert!(answers.len() > 10);
    answers
}

#[test]
#[ignore = "long"]
fn tokens_and_the_lan_reach_no_secret_and_install_nothing() {
    let workdir = OperatorDir::new("security", PAIR);
    workdir.write("site/index.html", "public");
    let site = (
        "# files = \"site\"",
        &*format!("files = {:?}", workdir.write_cluster_file(&[], "").with_file_name("site"))
            .leak(),
    );
    let key = KEY_LINE.split('"').nth(1).expect("a key");
    let own = &*vec![site].leak();
    let foreign = &*vec![site, (key, WITNESS_KEY)].leak();
    let images = [(own, "security"), (own, "security-new"), (foreign, "security-foreign")];
    let [old, new, foreign_image] = images.map(|(edits, name)| disk(PAIR.with(edits), name));
    let scenario = Scenario::start_on(PAIR.with(own), |options| {
        options.disk_image = Some(old);
        options.memory_mb = 256;
        options.probe.every *= 10;
    });

    workdir.write("site/private.txt", PRIVATE);
    let viewer = format!(
        "[[admin.token]]\nname = 'v'\nrole = 'viewer'\nsha256 = '{}'\n",
        hex(&sha256("viewer"))
    );
    assert_eq!(
        OperatorDir::kodo(
            &scenario,
            &["apply", "--yes"],
            &workdir.write_cluster_file(own, &viewer)
        )
        .code,
        0
    );
    for answer in query_all_routes(&scenario, "post", "viewer") {
        assert!(answer.ends_with("403"), "{answer}");
    }
    for answer in query_all_routes(&scenario, "get", TOKEN) {
        assert!(!answer.contains(key) && !answer.contains(PRIVATE), "{answer}");
    }
    // An image has the token's hash.
    for token in [&hex(&sha256(TOKEN)), key, WITNESS_KEY] {
        let mut kodo = Command::new(command());
        kodo.args(["standby", "node1", "--node", &scenario.admin("node1").address().to_string()]);
        assert!(scenario.run_kodo(kodo.env("KODO_TOKEN", token)).text.contains("not known"));
    }
    let file = workdir.write_cluster_file(foreign, "");
    assert!(
        OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).text.contains("refuses the file")
    );
    assert!(
        OperatorDir::kodo(&scenario, &["update"], &foreign_image).text.contains("another cluster")
    );

    assert_eq!(OperatorDir::kodo(&scenario, &["update"], &new).code, 0);
    assert!(
        scenario.is_on_the_wire(scenario.start_mark(), TOKEN),
        "the capture shows what is not sealed"
    );
    for secret in [key, PRIVATE, "kodoslot"] {
        assert!(!scenario.is_on_the_wire(scenario.start_mark(), secret), "{secret}");
    }
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn heartbeats_that_are_signed_with_the_witness_key_are_forged() {
    let cluster = kodo_tests_lab::WITNESS;
    let key = KEY_LINE.split('"').nth(1).expect("a key");
    let swapped = vec![(WITNESS_KEY, &*hex(&sha256("any")).leak()), (key, WITNESS_KEY)].leak();
    let mut boot = Scenario::machines_with_twin(cluster, "node2");
    boot.nodes.extend(
        Scenario::machines_with_twin(cluster.with(swapped), "node2").nodes.remove_entry(TWIN),
    );
    let scenario = Scenario::powered_off_from(cluster, boot, |_| {});
    scenario.nodes().iter().for_each(|node| scenario.lab.power_on(node).expect("power"));
    scenario.wait_settled();
    let view = scenario.view("node1");
    let before = scenario.now();
    scenario.lab.power_on(TWIN).expect("power");
    scenario.wait_log(TWIN, "node2 of cluster", before, SOON);
    wait_counters(&scenario, "node1", &["forged"], 0, 10);
    assert_eq!(scenario.view("node1"), view);
    scenario.end_unchecked();
}
