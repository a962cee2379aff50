//! The life of a proxy's certificates from ACME.
//!
//! Concerns: `acme` `features/proxy` `src/haproxy` `helpers/proxy`

use std::fs;
use std::process::Command;
use std::sync::mpsc;

use kodo_sealed::cipher::{Cipher, derive};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::LoopThread;
use kodo_tests_lab::{Cluster, PAIR, Scenario, hosts};

use crate::pebble::{self, Authority, CA_FILE, EXTERNAL_ACCOUNT, SOON};
use crate::rotation::TlsFixture;

const SHOP: Cluster = PAIR.with_ports(&[8080]).with(&[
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
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let site = pebble::site();
    let scenario = Scenario::powered_off_with_memory(SHOP, 256);
    let authority = Authority::join(&scenario, site);
    let pebble = authority.start(&scenario, 70);
    let scenario = scenario.boot_and_settle();
    authority.wait_certificate(&scenario, "shop.test");
    assert_eq!(authority.orders(), 1, "the first certificate");

    drop(pebble);
    let _pebble = authority.start(&scenario, 90 * 86_400);
    assert_renewal_under_load(&scenario, &authority);
    assert_eq!(authority.orders(), 2, "a renewal");

    let (active, standby) = scenario.wait_roles(SOON);
    let file = format!("{}.new", scenario.cluster_file());
    let text = fs::read_to_string(scenario.cluster_file()).expect("the file");
    fs::write(&file, text.replace("[\"shop.test\"]", "[\"shop.test\", \"www.shop.test\"]"))
        .expect("written");
    // The order must not be over before the command is.
    scenario.cut(&["lan-pebble"]);
    assert_eq!(scenario.kodo(&["apply", "--yes", &file]).code, 0);
    scenario.heal(&["lan-pebble"]);
    scenario.wait_for("an order", SOON, |_| (authority.orders() == 3).then_some(()));
    scenario.lab.power_off(&active).expect("power");
    scenario.wait_served_by(&standby, SOON);
    authority.wait_certificate(&scenario, "shop.test");
    assert_eq!(authority.orders(), 3, "the standby has the certificate, and knows of the order");
    authority.wait_certificate(&scenario, "www.shop.test");
    assert_eq!(authority.orders(), 4, "the interrupted order is repeated once");

    scenario.wait_status(&standby, "a stored certificate", SOON, |status| {
        status["acme"][0]["pending"].is_null().then_some(())
    });
    scenario.lab.power_off(&standby).expect("power");
    // The first node's disk has the older certificate.
    let scenario = scenario.boot_and_settle();
    authority.wait_certificate(&scenario, "www.shop.test");
    assert_eq!(authority.orders(), 4, "a power cut of both nodes");
    scenario.end_unchecked();
}

/// Fails if a request fails while the certificate is renewed.
fn assert_renewal_under_load(scenario: &Scenario, authority: &Authority) {
    let (report, results) = mpsc::channel();
    let clients = ["--http1.1", "--http2", "-HConnection:close"].map(|mode| {
        let report = report.clone();
        let mut curl =
            curl(&format!("-m20 --fail-early --rate 5/s {mode} https://192.168.0.33/?[1-10]"));
        LoopThread::on(&authority.host, move || {
            report.send(curl.output().expect("curl")).expect("a receiver");
        })
    });
    authority.wait_certificate(scenario, "shop.test");
    scenario.wait_settled();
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
fn run_lego(authority: &Authority, directory: &str, words: &str) -> bool {
    let (id, key) = EXTERNAL_ACCOUNT;
    let account = format!("--path {directory} -m a@example.org -a --eab --kid {id} --hmac {key}");
    let mut lego = Command::new("lego");
    lego.args(format!("-s https://192.168.0.6:14000/dir {account} {words}").split(' '));
    let done = authority
        .host
        .run(lego.env("LEGO_CA_CERTIFICATES", CA_FILE).current_dir(authority.site.path()));
    println!("lego {words}\n{}", String::from_utf8_lossy(&done.stderr));
    done.status.success()
}

/// Gives lego the account's key from node1's disk, in the directory `thief`. Returns the
/// certificate.
fn steal_account_key(site: &TlsFixture, authority: &Authority) -> String {
    const FORMAT: &[u8] = b"kodo acme 1\0";
    let disk = fs::read(site.scenario.lab.disk("node1").expect("a disk")).expect("its content");
    let number =
        |at: usize| u32::from_le_bytes(*disk[at..].first_chunk().expect("a number")) as usize;
    // A header page has a sequence number at offset 8 and a length at 16. The data follows it.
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
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let files = pebble::site();
    let key_file = format!("{CA_FILE}.eab");
    fs::write(&key_file, EXTERNAL_ACCOUNT.1).expect("written");
    let acme = format!("{NEIGHBOUR}\neab_key_file = {key_file:?}");
    let cluster =
        SHOP.with_edits_applied().with(vec![("[acme]", &*acme.leak())].leak()).with_edits_applied();
    let (site, (authority, _pebble)) = TlsFixture::with_hosts("acme", cluster, |scenario| {
        let authority = Authority::join(scenario, files);
        let pebble = authority.start_with_ari(scenario);
        (authority, pebble)
    });
    let kodo = |words: &str| {
        let result = site.kodo(&format!("{words} --node 192.168.0.18,192.168.0.19"));
        assert_eq!(result.code, 0);
        result.text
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
    assert!(run_lego(&authority, "neighbour", "-d other.test --http --http.port :5002 run"));

    let certificate = steal_account_key(&site, &authority);
    let order = "-d shop.test --http --http.webroot . run";
    assert!(run_lego(&authority, "thief", order), "the account's key is enough");
    authority.site.write("thief/certificates/shop.test.crt", &certificate);
    assert!(run_lego(&authority, "thief", "-d shop.test revoke --keep"));
    // A node asks the authority when it becomes active, and then every six hours.
    let (_, standby) = site.scenario.wait_roles(SOON);
    kodo(&format!("move www {standby}"));
    let mut revoked = String::new();
    site.scenario.wait_for("a replacement", SOON, |_| {
        site.scenario.run_for(std::time::Duration::from_secs(2));
        revoked = serial(kodo("certificate"));
        (revoked != forced).then_some(())
    });

    let result = kodo("rotate cluster.toml --out new --yes");
    assert!(result.contains("the keys of the ACME account") && !result.contains("acme.pem,"));
    assert_ne!(serial(kodo("certificate")), revoked);
    assert!(!run_lego(&authority, "thief", order), "the old key has no account");
    fs::remove_file(
        authority.site.path().join("thief/accounts/192.168.0.6_14000/a@example.org/account.json"),
    )
    .expect("removed");
    assert!(
        !run_lego(&authority, "thief", order),
        "the proxy does not answer for a new account with it"
    );
    authority.wait_certificate(&site.scenario, "shop.test");
    site.scenario.end_unchecked();
}
