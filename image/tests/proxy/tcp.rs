//! Listeners for TCP, the PROXY protocol, backup servers and verified servers.

use super::site::{Site, eventually, servers};
use super::{assert_has_line, route};

/// A further proxy with TLS, as a server of the first one.
fn inner(name: &str, port: u16, server: &str) -> String {
    format!(
        "[[proxy]]\nname = \"{server}\"\nvip = \"public\"\nport = {port}\ncertificates = [\"{name}.pem\"]\n{}",
        route("", server)
    )
}

#[test]
#[ignore = "needs HAProxy"]
fn sni_chooses_a_server_that_ends_tls_itself() {
    let mut site = Site::new();
    for name in ["one.test", "two.test"] {
        site.certificate(name);
    }
    let to = |keys: &str, port| {
        route(&format!("{keys}\nserver = [{{ address = \"192.168.0.10:{port}\" }}]"), "")
    };
    site.start(
        &[
            "protocol = \"tcp\"\n".into(),
            to("host = \"one.test\"", 8001),
            to("", 8002),
            inner("one.test", 8001, "a"),
            inner("two.test", 8002, "b"),
        ]
        .concat(),
    );
    assert_eq!(site.answered_by("https://one.test", &["--cacert", "one.test.pem"]), "a");
    assert_eq!(site.answered_by("https://two.test", &["--cacert", "two.test.pem"]), "b");
}

#[test]
#[ignore = "needs HAProxy"]
fn a_server_needs_the_right_authority_and_name() {
    let mut site = Site::new();
    for name in ["one.test", "two.test"] {
        site.certificate(name);
    }
    let to = |(file, name)| {
        route(
            &format!(
                "path = \"/{file}/{name}\"\nserver = [{{ address = \"192.168.0.10:8001\", tls = true, ca_file = \"{file}.test.pem\", tls_name = \"{name}.test\" }}]"
            ),
            "",
        )
    };
    site.start(
        &([("one", "one"), ("two", "one"), ("one", "two")].map(to).concat()
            + &inner("one.test", 8001, "a")),
    );
    assert_eq!(
        ["/one/one", "/two/one", "/one/two"].map(|path| site.answered_by(path, &[])),
        ["a", "503", "503"]
    );
}

#[test]
#[ignore = "needs HAProxy"]
fn only_listed_senders_may_use_the_proxy_protocol() {
    let site = Site::with(&format!("accept_proxy = [\"192.168.0.77/32\"]\n{}", route("", "a")));
    let [listed, other] = [77, 78].map(|last| format!("{}{last}", site.net));
    assert_has_line(
        &site.curl("/", &["--interface", &listed, "--haproxy-protocol"]),
        &format!("x-forwarded-for: {listed}"),
    );
    assert_eq!(site.answered_by("/", &["--interface", &other, "--haproxy-protocol"]), "400");
    assert_eq!(site.answered_by("/", &["--interface", &other]), "a");
}

#[test]
#[ignore = "needs HAProxy"]
fn backup_servers_are_used_in_their_order() {
    let first = route("probe = { path = \"/health\", interval = \"100ms\" }", "a");
    let site = Site::with(&format!(
        "protocol = \"tcp\"\n{first}{}backup = true\n{}backup = true\n",
        servers("c"),
        servers("b")
    ));
    for name in ['a', 'c', 'b'] {
        eventually("the next server alone", || {
            (0..4).all(|_| site.answered_by("/", &[]) == name.to_string())
        });
        site.unhealthy.lock().unwrap().push(name);
    }
}

#[test]
#[ignore = "needs HAProxy"]
fn keys_for_http_are_refused() {
    let refusal =
        Site::new().generate(&format!("protocol = \"tcp\"\n{}", route("path = \"/a\"", "a")));
    assert!(refusal.unwrap_err().contains("`path`"));
}
