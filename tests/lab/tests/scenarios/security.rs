//! Tries on a pair without TLS what `docs/reference/security-model.md` says that the LAN, tokens
//! and the witness's key cannot do.
//!
//! Concerns: `admin/src/http` `init/formats/sealed/src` `docs/reference/security-model`

use std::process::Command;
use std::time::Duration;

use kodo_config::secrets::{hex, sha256};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{Desk, PAIR, Story, TOKEN, TWIN, command, disk};
use serde_json::Value;

use crate::hostile::counted;
use crate::reload::KEY_LINE;
use crate::rotation::WITNESS_KEY;

const SOON: Duration = Duration::from_secs(60);
const OPENAPI: &str = include_str!("../../../../docs/openapi.json");
const PRIVATE: &str = "the content of a file that no client requests";

/// The answers of all routes with this method, each followed by its status.
fn answers(story: &Story, method: &str, token: &str) -> Vec<String> {
    let all: Value = serde_json::from_str(OPENAPI).expect("JSON");
    let routes = all["paths"].as_object().expect("routes").iter();
    let node = story.admin("node1").address();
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
    let desk = Desk::new("security", PAIR);
    desk.write("site/index.html", "public");
    let site = (
        "# files = \"site\"",
        &*format!("files = {:?}", desk.file(&[], "").with_file_name("site")).leak(),
    );
    let key = KEY_LINE.split('"').nth(1).expect("a key");
    let own = &*vec![site].leak();
    let foreign = &*vec![site, (key, WITNESS_KEY)].leak();
    let images = [(own, "security"), (own, "security-new"), (foreign, "security-foreign")];
    let [old, new, foreign_image] = images.map(|(words, name)| disk(PAIR.with(words), name));
    let story = Story::on(PAIR.with(own), |options| {
        options.disk_image = Some(old);
        options.memory_mb = 256;
        options.probe.every *= 10;
    });

    desk.write("site/private.txt", PRIVATE);
    let viewer = format!(
        "[[admin.token]]\nname = 'v'\nrole = 'viewer'\nsha256 = '{}'\n",
        hex(&sha256("viewer"))
    );
    assert_eq!(Desk::kodo(&story, &["apply", "--yes"], &desk.file(own, &viewer)).code, 0);
    for answer in answers(&story, "post", "viewer") {
        assert!(answer.ends_with("403"), "{answer}");
    }
    for answer in answers(&story, "get", TOKEN) {
        assert!(!answer.contains(key) && !answer.contains(PRIVATE), "{answer}");
    }
    // An image has the token's hash.
    for token in [&hex(&sha256(TOKEN)), key, WITNESS_KEY] {
        let mut kodo = Command::new(command());
        kodo.args(["standby", "node1", "--node", &story.admin("node1").address().to_string()]);
        assert!(story.run_kodo(kodo.env("KODO_TOKEN", token)).text.contains("not known"));
    }
    let file = desk.file(foreign, "");
    assert!(Desk::kodo(&story, &["apply", "--yes"], &file).text.contains("refuses the file"));
    assert!(Desk::kodo(&story, &["update"], &foreign_image).text.contains("another cluster"));

    assert_eq!(Desk::kodo(&story, &["update"], &new).code, 0);
    assert!(story.is_on_the_wire(story.began(), TOKEN), "the capture shows what is not sealed");
    for secret in [key, PRIVATE, "kodoslot"] {
        assert!(!story.is_on_the_wire(story.began(), secret), "{secret}");
    }
    story.measured();
}

#[test]
#[ignore = "long"]
fn heartbeats_that_are_signed_with_the_witness_key_are_forged() {
    let cluster = kodo_tests_lab::WITNESS;
    let key = KEY_LINE.split('"').nth(1).expect("a key");
    let swapped = vec![(WITNESS_KEY, &*hex(&sha256("any")).leak()), (key, WITNESS_KEY)].leak();
    let mut boot = Story::twinned(cluster, "node2");
    boot.nodes.extend(Story::twinned(cluster.with(swapped), "node2").nodes.remove_entry(TWIN));
    let story = Story::dark_from(cluster, boot, |_| {});
    story.nodes().iter().for_each(|node| story.lab.power_on(node).expect("power"));
    story.settled();
    let view = story.view("node1");
    let before = story.now();
    story.lab.power_on(TWIN).expect("power");
    story.says(TWIN, "node2 of cluster", before, SOON);
    counted(&story, "node1", &["forged"], 0, 10);
    assert_eq!(story.view("node1"), view);
    story.measured();
}
