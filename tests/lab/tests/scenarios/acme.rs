//! The life of a proxy's certificates from ACME.

use std::fs;
use std::sync::mpsc;

use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::Running;
use kodo_tests_lab::{Cluster, PAIR, Story, hosts};

use crate::pebble::{self, Authority, SOON};

const SHOP: Cluster = PAIR.serving(&[8080]).with(&[
    ("# state_partition =", "state_partition ="),
    ("port = 80", "mode = \"everywhere\"\nport = 8080"),
    (
        "[[group]]",
        concat!(
            r#"[acme]
directory = "https://192.168.0.6:14000/dir"
ca_file = ""#,
            env!("CARGO_TARGET_TMPDIR"),
            r#"/acme.pem"

[[proxy]]
name = "shop"
vip = "vip"
acme = ["shop.test"]
route = [{ server = [{ service = "web" }] }]

[[group]]"#
        ),
    ),
]);

#[test]
#[ignore = "long"]
fn certificates_are_issued_renewed_and_kept() {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_skip::skip(reason);
    }
    let site = pebble::site();
    let story = Story::sized(SHOP, 256);
    let authority = Authority::join(&story, site);
    let pebble = authority.start(&story, 70);
    let story = story.up();
    authority.has_certified(&story, "shop.test");
    assert_eq!(authority.orders(), 1, "the first certificate");

    drop(pebble);
    let _pebble = authority.start(&story, 90 * 86_400);
    renews_under_load(&story, &authority);
    assert_eq!(authority.orders(), 2, "a renewal");

    let (active, standby) = story.roles(SOON);
    let (file, text) = (
        format!("{}.new", story.cluster_file()),
        fs::read_to_string(story.cluster_file()).expect("the file"),
    );
    fs::write(&file, text.replace("[\"shop.test\"]", "[\"shop.test\", \"www.shop.test\"]"))
        .expect("written");
    // The order must not be over before the command is.
    story.cut(&["lan-pebble"]);
    assert_eq!(story.kodo(&["apply", "--yes", &file]).code, 0);
    story.heal(&["lan-pebble"]);
    story.waits("an order", SOON, |_| (authority.orders() == 3).then_some(()));
    story.lab.power_off(&active).expect("power");
    story.served_by(&standby, SOON);
    authority.has_certified(&story, "shop.test");
    assert_eq!(authority.orders(), 3, "the standby has the certificate, and knows of the order");
    authority.has_certified(&story, "www.shop.test");
    assert_eq!(authority.orders(), 4, "the interrupted order is repeated once");

    story.status(&standby, "a stored certificate", SOON, |it| {
        it["acme"][0]["pending"].is_null().then_some(())
    });
    story.lab.power_off(&standby).expect("power");
    // The first node's disk has the older certificate.
    let story = story.up();
    authority.has_certified(&story, "www.shop.test");
    assert_eq!(authority.orders(), 4, "a power cut of both nodes");
    story.measured();
}

fn renews_under_load(story: &Story, authority: &Authority) {
    let (tell, results) = mpsc::channel();
    let clients = ["--http1.1", "--http2", "-HConnection:close"].map(|manner| {
        let (tell, mut curl) = (
            tell.clone(),
            curl(&format!("-m20 --fail-early --rate 5/s {manner} https://192.168.0.33/?[1-10]")),
        );
        Running::on(&authority.host, move || {
            tell.send(curl.output().expect("curl")).expect("a receiver");
        })
    });
    authority.has_certified(story, "shop.test");
    story.settled();
    drop(clients);
    let results = Vec::from_iter(results.try_iter());
    println!("{} requests during the renewal", 10 * results.len());
    assert!(results.len() > 10);
    assert_eq!(results.iter().find(|it| !it.status.success()), None);
}
