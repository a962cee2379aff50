//! The life of a proxy's certificates from ACME.
//!
//! Concerns: `acme` `features/proxy` `src/haproxy` `helpers/proxy`

use std::fs;
use std::process::Command;
use std::sync::mpsc;

use kodo_sealed::cipher::{Cipher, derive};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::Running;
use kodo_tests_lab::{Cluster, PAIR, Story, hosts};

use crate::pebble::{self, AUTHORITY, Authority, BINDING, SOON};
use crate::rotation::Site;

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
        return kodo_tests_support::skip::skip(reason);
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
    let file = format!("{}.new", story.cluster_file());
    let text = fs::read_to_string(story.cluster_file()).expect("the file");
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

    story.status(&standby, "a stored certificate", SOON, |status| {
        status["acme"][0]["pending"].is_null().then_some(())
    });
    story.lab.power_off(&standby).expect("power");
    // The first node's disk has the older certificate.
    let story = story.up();
    authority.has_certified(&story, "www.shop.test");
    assert_eq!(authority.orders(), 4, "a power cut of both nodes");
    story.measured();
}

fn renews_under_load(story: &Story, authority: &Authority) {
    let (report, results) = mpsc::channel();
    let clients = ["--http1.1", "--http2", "-HConnection:close"].map(|manner| {
        let report = report.clone();
        let mut curl =
            curl(&format!("-m20 --fail-early --rate 5/s {manner} https://192.168.0.33/?[1-10]"));
        Running::on(&authority.host, move || {
            report.send(curl.output().expect("curl")).expect("a receiver");
        })
    });
    authority.has_certified(story, "shop.test");
    story.settled();
    drop(clients);
    let results: Vec<_> = results.try_iter().collect();
    println!("{} requests during the renewal", 10 * results.len());
    assert!(results.len() > 10);
    assert_eq!(results.iter().find(|result| !result.status.success()), None);
}

/// Passes plain HTTP for another name to a server with an ACME client of its own.
const NEIGHBOUR: &str = r#"[[proxy]]
name = "plain"
vip = "vip"
route = [{ host = "other.test", probe = { kind = "none" }, server = [{ address = "192.168.0.6:5002" }] }]

[acme]
contact = ["ops@example.org"]
eab_key_id = "lab""#;

/// Runs lego with the account in this directory. Returns whether it has succeeded.
fn lego(authority: &Authority, directory: &str, words: &str) -> bool {
    let (id, key) = BINDING;
    let account = format!("--path {directory} -m a@example.org -a --eab --kid {id} --hmac {key}");
    let mut lego = Command::new("lego");
    lego.args(format!("-s https://192.168.0.6:14000/dir {account} {words}").split(' '));
    let done = authority
        .host
        .run(lego.env("LEGO_CA_CERTIFICATES", AUTHORITY).current_dir(authority.site.path()));
    println!("lego {words}\n{}", String::from_utf8_lossy(&done.stderr));
    done.status.success()
}

/// Gives lego the account's key from node1's disk, in the directory `thief`. Returns the
/// certificate.
fn steal(site: &Site, authority: &Authority) -> String {
    const FORMAT: &[u8] = b"kodo acme 1\0";
    let disk = fs::read(site.story.lab.disk("node1").expect("a disk")).expect("its content");
    let number =
        |at: usize| u32::from_le_bytes(*disk[at..].first_chunk().expect("a number")) as usize;
    let headers = (0..disk.len()).step_by(4096).filter(|at| disk[*at..].starts_with(b"kodoacme"));
    let at = headers.max_by_key(|at| number(at + 8)).expect("a stored state");
    let (nonce, sealed) =
        disk[at + 4096..][FORMAT.len()..number(at + 16)].split_first_chunk().expect("a nonce");
    let keys = kodo_config::secrets::parse_keys(&site.read("cluster.key")).expect("a key");
    let mut state = sealed.to_vec();
    Cipher::new(&derive(&keys[0], b"kodo acme"), FORMAT)
        .open(*nonce, &[], &mut state)
        .expect("the right key");
    let keys = authority.site.path().join("thief/accounts/192.168.0.6_14000/a@example.org/keys");
    fs::create_dir_all(&keys).expect("a directory");
    // The key comes first, after two bytes with its length.
    fs::write(keys.join("der"), &state[2..][..usize::from(state[0] & 0x7f) + 128])
        .expect("written");
    let words = "pkey -inform DER -in der -traditional -out a@example.org.key".split(' ');
    assert!(
        Command::new("openssl").args(words).current_dir(keys).status().expect("openssl").success()
    );
    let text = String::from_utf8_lossy(&state);
    let end = "-----END CERTIFICATE-----\n";
    text[text.find("-----BEGIN").expect("a certificate")..text.find(end).expect("its end")]
        .to_owned()
        + end
}

#[test]
#[ignore = "long"]
fn certificate_is_replaced_on_command_after_a_revocation_and_by_a_rotation() {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let files = pebble::site();
    let key_file = format!("{AUTHORITY}.eab");
    fs::write(&key_file, BINDING.1).expect("written");
    let acme = format!("{NEIGHBOUR}\neab_key_file = {key_file:?}");
    let cluster = SHOP.changed().with(vec![("[acme]", &*acme.leak())].leak()).changed();
    let (site, (authority, _pebble)) = Site::beside("acme", cluster, |story| {
        let authority = Authority::join(story, files);
        let pebble = authority.start_with_ari(story);
        (authority, pebble)
    });
    let kodo = |words: &str| {
        let told = site.kodo(&format!("{words} --node 192.168.0.18,192.168.0.19"));
        assert_eq!(told.code, 0);
        told.text
    };
    let serial = |text: String| {
        text.lines().find(|line| line.contains("serial")).expect("a serial").to_owned()
    };
    let first = kodo("certificate");
    assert!(
        ["shop.test", "Pebble", "expires", "next order"].iter().all(|word| first.contains(word))
    );
    let forced = serial(kodo("certificate renew shop"));
    assert_ne!(forced, serial(first));
    assert!(lego(&authority, "neighbour", "-d other.test --http --http.port :5002 run"));

    let certificate = steal(&site, &authority);
    let order = "-d shop.test --http --http.webroot . run";
    assert!(lego(&authority, "thief", order), "the account's key is enough");
    authority.site.write("thief/certificates/shop.test.crt", &certificate);
    assert!(lego(&authority, "thief", "-d shop.test revoke --keep"));
    // A node asks the authority when it becomes active, and then every six hours.
    let (_, standby) = site.story.roles(SOON);
    kodo(&format!("move www {standby}"));
    let mut revoked = String::new();
    site.story.waits("a replacement", SOON, |_| {
        site.story.watch(std::time::Duration::from_secs(2));
        revoked = serial(kodo("certificate"));
        (revoked != forced).then_some(())
    });

    let told = kodo("rotate cluster.toml --out new --yes");
    assert!(told.contains("the keys of the ACME account") && !told.contains("acme.pem,"));
    assert_ne!(serial(kodo("certificate")), revoked);
    assert!(!lego(&authority, "thief", order), "the old key has no account");
    fs::remove_file(
        authority.site.path().join("thief/accounts/192.168.0.6_14000/a@example.org/account.json"),
    )
    .expect("removed");
    assert!(
        !lego(&authority, "thief", order),
        "the proxy does not answer for a new account with it"
    );
    authority.has_certified(&site.story, "shop.test");
    site.story.measured();
}
