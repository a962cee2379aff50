//! The three TLS modes, as curl sees them.

use std::process::Command;

use crate::common::child::{self, AdminProcess, PORT, SECRET};
use kodo_config::cluster::Secret;
use kodo_config::cluster::TlsMode;
use kodo_engine::NodeSet;
use kodo_node::io::Reply;

/// The status of an order by HTTP and by HTTPS, and of a route between nodes by HTTP.
fn statuses(mode: TlsMode) -> [String; 3] {
    let own = rcgen::generate_simple_self_signed(["node1".to_owned()]).unwrap();
    let authority = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&authority, own.cert.pem()).unwrap();
    let pem = own.cert.pem() + &own.signing_key.serialize_pem();
    let child = AdminProcess::configured(
        |config| {
            config.tls = mode;
            config.certificate = (mode != TlsMode::Off).then_some(Secret::from(pem));
        },
        |pid1, asks| {
            child::serve(&pid1, &asks, |_| Some(Reply::Ok { nodes: 2, disks: NodeSet::EMPTY }));
        },
    );
    let curl = |scheme: &str, method: &str, path: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "-X", method]);
        curl.arg("--cacert").arg(authority.path());
        curl.args(["--resolve", &format!("node1:{PORT}:{}", child.address.ip())]);
        curl.args(["-H", &format!("Authorization: Bearer {SECRET}")]);
        let output = curl.arg(format!("{scheme}://node1:{PORT}{path}")).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let order = "/v1/takeover-anyway";
    [
        curl("http", "POST", order),
        curl("https", "POST", order),
        curl("http", "GET", kodo_api::ACTIVE),
    ]
}

#[test]
#[ignore = "needs curl"]
fn each_mode_accepts_its_own_connections_on_one_port() {
    // The route between nodes is reached in every mode, and refuses an operator's token.
    assert_eq!(statuses(TlsMode::Off), ["200", "000", "401"]);
    assert_eq!(statuses(TlsMode::Both), ["200", "200", "401"]);
    assert_eq!(statuses(TlsMode::Required), ["403", "200", "401"]);
}
