//! What a proxy with `acme` does with challenges and certificates.

use kodo_settings::haproxy::{THUMBPRINT, certificate_variables};

use super::route;
use super::site::Site;

#[test]
#[ignore = "needs HAProxy"]
fn challenges_of_other_clients_reach_the_servers() {
    let rest = format!(
        "{0}[[proxy]]\nname = \"shop\"\nvip = \"public\"\nport = 8443\nacme = [\"shop.test\"]\n{0}{ACME}",
        route("", "a")
    );
    for is_ordering in [true, false] {
        let mut site = Site::new();
        site.variables.extend(is_ordering.then(|| (THUMBPRINT.into(), "print".into())));
        site.generate_on_port(80, &rest).unwrap();
        site.launch();
        let answer =
            |host| site.curl(&format!("http://{host}/.well-known/acme-challenge/token"), &[]);
        assert_eq!(answer("Shop.test:80").ends_with("token.print"), is_ordering);
        assert!(answer("other.test").contains("x-server: a"));
    }
}

const ACME: &str = "[acme]\ndirectory = \"https://192.168.0.6/directory\"\n";

#[test]
#[ignore = "needs HAProxy"]
fn ordered_certificate_precedes_an_own_one_also_after_a_renaming() {
    let mut site = Site::new();
    site.certificate("shop.test");
    std::fs::rename(site.home.path().join("shop.test.pem"), site.home.path().join("ordered.pem"))
        .unwrap();
    site.certificate("shop.test");
    site.variables = certificate_variables("former", &["shop.test".into()])
        .map(|name| (name, "ordered.pem".into()))
        .into();
    site.start(&format!(
        "acme = [\"shop.test\"]\ncertificates = [\"shop.test.pem\"]\n{}{ACME}",
        route("", "a")
    ));
    assert_eq!(site.answered_by("https://shop.test/", &["--cacert", "ordered.pem"]), "a");
}
