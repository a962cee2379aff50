//! Which changes need a new image, and what `kodo check` says of gateways with services.

use kodo_config::{ChangeCost, Cluster};

const GATEWAY: &str = include_str!("../../../../image/examples/gateway.toml");
const DATABASE: &str = include_str!("../../../../image/examples/database.toml");
const PROXY: &str = "[[proxy]]\nname = \"shop\"\nvip = \"outside\"\nroute = [{ server = [{ address = \"192.168.20.5:80\" }] }]\n";
const BALANCER: &str = "[[balancer]]\nname = \"mail\"\nvip = \"outside\"\nport = 25\nserver = [{ address = \"192.168.20.5\" }]\n";
const NGINX: &str = "[[service]]\nname = \"pages\"\nrecipe = \"nginx\"\nport = 81\n[[group]]\nname = \"docs\"\nmembers = [\"pages\"]\n";

fn parse(text: &str) -> Result<Cluster, String> {
    Cluster::parse("", text, &kodo_config::no_files)
        .map_err(|all| all.iter().map(ToString::to_string).collect())
}

fn gateway(more: &str) -> Cluster {
    let resolves = "[cluster]\ndns = [\"10.0.0.1\"]\nntp = [\"10.0.0.1\"]\n";
    parse(&(GATEWAY.replace("[cluster]\n", resolves) + more)).unwrap()
}

/// The places of the changes to `new` that need another image than that of `image`.
fn changes_needing_image([image, old, new]: [&Cluster; 3]) -> Vec<String> {
    let changes = new.changes_on(image, old).into_iter();
    changes
        .filter(|change| change.takes == ChangeCost::Images)
        .map(|change| change.place.to_string())
        .collect()
}

#[test]
fn whatever_the_image_has_can_be_removed_and_added_again() {
    let acme = PROXY.replace("route", "acme = [\"shop.example.org\"]\nroute");
    let no_volume = DATABASE.split("[[volume]]").next().unwrap();
    let pages = "[[service]]\nname = \"web\"\nkind = \"builtin\"\n[[group]]\nname = \"www\"\nmembers = [\"web\"]\n";
    let mut pairs = vec![(
        "volume data",
        parse(&format!("{no_volume}{pages}")).unwrap(),
        parse(DATABASE).unwrap(),
    )];
    for (place, without, with) in [
        ("acme", PROXY, &acme[..]),
        ("service router-proxy", "", PROXY),
        ("service pages", "", NGINX),
        ("program", "", "[[syslog]]\nhost = \"10.0.0.5\"\n"),
        ("kernel modules", "", BALANCER),
        ("kernel modules", BALANCER, &BALANCER.replace("25", "[25, 587]")),
        ("kernel modules", BALANCER, &BALANCER.replace("25", "21\nprotocol = \"ftp\"")),
    ] {
        pairs.push((place, gateway(without), gateway(with)));
    }
    for (place, without, with) in &pairs {
        assert!(
            changes_needing_image([without, without, with]).contains(&(*place).to_owned()),
            "first use of {place}"
        );
        assert_eq!(changes_needing_image([with, with, without]), [""; 0], "removal of {place}");
        assert_eq!(changes_needing_image([with, without, with]), [""; 0], "second use of {place}");
        assert!(!with.changes_on(with, without).is_empty());
    }
}

#[test]
fn service_that_returns_with_another_origin_needs_no_image() {
    let other = gateway(&NGINX.replace("nginx", "apache"));
    assert_eq!(changes_needing_image([&gateway(NGINX), &gateway(""), &other]), [""; 0]);
}

#[test]
fn suite_is_compared_with_the_image_and_not_with_the_applied_file() {
    let [trixie, bookworm] =
        ["trixie", "bookworm"].map(|suite| parse(&GATEWAY.replace("trixie", suite)).unwrap());
    assert_eq!(bookworm.changes_on(&bookworm, &trixie), []);
    assert_eq!(changes_needing_image([&bookworm, &trixie, &trixie]), ["cluster: suite"]);
}

#[test]
fn gateway_that_depends_on_a_service_gets_a_warning() {
    let warning = |text: &str| {
        let notes = parse(text).unwrap().notes.into_iter();
        notes.map(|note| note.to_string()).find(|note| note.contains("all forwarding stops"))
    };
    let optional = |text: &str| text.replace("\nprefer =", "\nrequires_services = false\nprefer =");
    assert_eq!(warning(GATEWAY), None);
    let proxied = GATEWAY.to_owned() + PROXY;
    assert!(warning(&proxied).unwrap().contains("`requires_services = false`"));
    assert_eq!(warning(&optional(&proxied)), None);
    let [required, separate] = [&proxied, &optional(&proxied)].map(|text| parse(text).unwrap());
    assert_ne!(required.file_hash(), separate.file_hash());
    assert_eq!((separate.groups[0].promotes, separate.groups[0].optional_clone), (None, Some(1)));

    // Each of the two remedies for a service ends the warning.
    let service = "[[service]]\nname = \"web\"\nkind = \"builtin\"\n";
    let member = GATEWAY.replace("members = [", "members = [\"web\", ") + service;
    assert!(warning(&member).unwrap().contains("the service `web`"));
    assert!(parse(&optional(&member)).unwrap_err().contains("cannot run without `web`"));
    assert_eq!(warning(&(optional(&member) + "mode = \"everywhere\"\n")), None);
    let follows = "[[group]]\nname = \"www\"\nmembers = [\"web\"]\n[[colocation]]\ngroup = \"www\"\nwith = \"router\"\nscore = \"must\"\n";
    assert_eq!(warning(&[GATEWAY, service, follows].concat()), None);
}
