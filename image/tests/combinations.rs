//! Cluster files with random features, until each pair of features has met on each suite. A file
//! passes the test with the image's own programs, or is refused with a remedy. `KODO_SEED` gives
//! other files.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use fastrand::Rng;
use kodo_image::apt::Repository;
use kodo_image::cache::Cache;
use kodo_image::kernel::Source;
use kodo_image::program::Programs;
use kodo_image::progress::NoProgress;
use kodo_image::{BuildRequest, UserlandFiles, plan};

use self::Feature::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Feature {
    Filter,
    Nat,
    Bgp,
    Clones,
    Balancer,
    HttpProxy,
    TcpProxy,
    Acme,
    Ipv6,
    Vlan,
    Bond,
    Volume,
    TunedKernel,
}

const FEATURES: [Feature; 13] = [
    Filter,
    Nat,
    Bgp,
    Clones,
    Balancer,
    HttpProxy,
    TcpProxy,
    Acme,
    Ipv6,
    Vlan,
    Bond,
    Volume,
    TunedKernel,
];
/// These pairs meet in a refusal. All others must meet in a file that passes.
const IMPOSSIBLE: [(Feature, Feature); 4] =
    [(Filter, TunedKernel), (Nat, TunedKernel), (Balancer, TunedKernel), (Volume, TunedKernel)];
/// This host cannot test with these.
const HOST_LIMITATIONS: [&str; 2] = ["user namespace", "this host's kernel"];
/// Far more than a suite needs.
const ATTEMPTS: usize = 5000;

/// Writes one cluster file.
struct Generator<'a> {
    features: &'a BTreeSet<Feature>,
    rng: &'a mut Rng,
    text: String,
}

macro_rules! put {
    ($generator:expr, $($text:tt)+) => {{
        let line = format!($($text)+);
        writeln!($generator.text, "{line}").unwrap();
    }};
}

impl Generator<'_> {
    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    fn pick<'t>(&mut self, all: &[&'t str]) -> &'t str {
        all[self.rng.usize(..all.len())]
    }

    /// A list with the first address, and with IPv6 the second one too.
    fn address_list(&self, ipv4: &str, ipv6: &str) -> String {
        format!("{:?}", &[ipv4, ipv6][..=usize::from(self.has(Ipv6))])
    }

    fn file(mut self, suite: &str) -> String {
        let example = include_str!("../examples/database.toml").split("[[node]]").next().unwrap();
        let cluster = "[cluster]\ndns = [\"192.168.0.1\"]\nntp = [\"192.168.0.1\"]\n";
        self.text = example.replace("trixie", suite).replace("[cluster]\n", cluster);
        let password = self.pick(&["", ", password_file = \"bgp.key\""]);
        (1..=2).for_each(|node| self.node(node, password));
        self.groups();
        self.listeners();
        self.rules();
        self.text
    }

    fn node(&mut self, n: u8, password: &str) {
        put!(self, "[[node]]\nname = \"node{n}\"");
        if self.has(Bgp) {
            let peer = |address| format!("{{ peer = \"{address}\", asn = 65000{password} }}");
            let ipv6 = if self.has(Ipv6) { peer("fd00::1") } else { String::new() };
            put!(self, "bgp = [{}, {ipv6}]", peer("192.168.0.1"));
        }
        let forward = self.has(Nat) || self.has(Balancer);
        let mac = format!("52:54:00:00:0{n}");
        let outside = self.address_list(&format!("192.168.0.1{n}/24"), &format!("fd00::1{n}/64"));
        let gateway = self.address_list("192.168.0.1", "fd00::1");
        put!(
            self,
            "[[node.nic]]\nrole = \"lan\"\naddress = {outside}\ngateway = {gateway}\nforward = {forward}"
        );
        if self.has(Bond) {
            put!(self, "bond = [\"{mac}:01\", \"{mac}:04\"]");
        } else {
            put!(self, "mac = \"{mac}:01\"");
        }
        let inside = self.address_list(&format!("10.1.0.1{n}/24"), &format!("fd01::1{n}/64"));
        put!(
            self,
            "[[node.nic]]\nrole = \"lan\"\nmac = \"{mac}:02\"\naddress = {inside}\nforward = {forward}"
        );
        if self.has(Vlan) {
            put!(self, "vlan = 20");
        }
        put!(
            self,
            "[[node.nic]]\nrole = \"crossover\"\nmac = \"{mac}:03\"\naddress = [\"10.9.8.{n}/24\"]"
        );
    }

    fn groups(&mut self) {
        put!(
            self,
            "[[vip]]\nname = \"outside\"\naddress = {}",
            self.address_list("192.168.0.33/24", "fd00::33/64")
        );
        put!(
            self,
            "[[vip]]\nname = \"inside\"\naddress = {}",
            self.address_list("10.1.0.1/24", "fd01::1/64")
        );
        let recipe = self.pick(&["nginx", "apache", "haproxy", "unbound"]);
        put!(self, "[[service]]\nname = \"own\"\nrecipe = \"{recipe}\"\nport = 8053");
        let mut members = vec!["own", "outside", "inside"];
        if self.has(Volume) {
            put!(self, "[[volume]]\nname = \"data\"\npartition = \"data\"\nmount = \"/data\"");
            members.insert(0, "data");
        }
        put!(
            self,
            "[[group]]\nname = \"main\"\nmembers = {members:?}\nprefer = [\"node1\", \"node2\"]"
        );
        put!(self, "[[service]]\nname = \"web\"\nkind = \"builtin\"\nport = 8080");
        let mut members = vec!["web"];
        if self.has(Bgp) {
            put!(self, "[bgp]\nasn = {}", self.pick(&["65000", "65001", "4200000001"]));
            let address = self.address_list("203.0.113.80/32", "2001:db8::80/128");
            put!(self, "[[vip]]\nname = \"front\"\naddress = {address}\nrouted = true");
            members.push("front");
        }
        put!(self, "[[group]]\nname = \"second\"\nmembers = {members:?}");
        if self.has(Clones) {
            put!(self, "clones = \"all\"");
        }
    }

    fn listener(&mut self, table: &str, name: &str) {
        let vip = if self.has(Bgp) { self.pick(&["outside", "front"]) } else { "outside" };
        put!(self, "[[{table}]]\nname = \"{name}\"\nvip = \"{vip}\"");
    }

    /// No TLS, an own certificate, one by ACME, or both.
    fn tls(&mut self, name: &str, acme: bool) {
        put!(self, "{}", self.pick(&["", "certificates = [\"own.pem\"]"]));
        if acme {
            put!(self, "acme = [\"{name}.example.org\", \"www.{name}.example.org\"]");
        }
    }

    fn listeners(&mut self) {
        let server = if self.has(Ipv6) { "[fd01::21]" } else { "10.1.0.22" };
        if self.has(HttpProxy) {
            self.listener("proxy", "site");
            self.tls("site", self.has(Acme));
            put!(
                self,
                "{}",
                self.pick(&[
                    "",
                    "max_body = \"1M\"\nmax_url = 900",
                    "accept_proxy = [\"10.1.0.0/24\"]",
                    "methods = [\"GET\"]\nset_headers = { X-Site = \"a %b $c\" }"
                ])
            );
            put!(
                self,
                "[[proxy.route]]\nhost = \"old.example.org\"\nredirect = \"https://example.org\""
            );
            put!(
                self,
                "[[proxy.route]]\nserver = [{{ address = \"10.1.0.21:80\" }}, {{ address = \"{server}:443\", tls = true }}]"
            );
            put!(
                self,
                "{}",
                self.pick(&[
                    "",
                    "sticky = \"5min\"",
                    "sticky = \"5min\"\nsticky_by = \"cookie ID\"",
                    "emergency = \"10.1.0.29:80\"",
                    "path_regex = \"^/a|b$\"\nprobe = { kind = \"https\", path = \"/up\" }"
                ])
            );
        }
        if self.has(TcpProxy) || (self.has(Acme) && !self.has(HttpProxy)) {
            self.listener("proxy", "mail");
            put!(self, "protocol = \"tcp\"\nport = 993");
            self.tls("mail", self.has(Acme));
            put!(
                self,
                "[[proxy.route]]\nserver = [{{ address = \"10.1.0.21:143\" }}, {{ address = \"{server}:143\", backup = true }}]"
            );
            put!(
                self,
                "{}",
                self.pick(&[
                    "",
                    "host = \"mail.example.org\"",
                    "send_proxy = \"v2\"",
                    "sticky = \"5min\"",
                    "probe = { kind = \"http\", port = 9200 }"
                ])
            );
        }
        if self.has(Balancer) {
            self.listener("balancer", "lvs");
            put!(
                self,
                "{}",
                self.pick(&[
                    "port = 7000",
                    "port = [7000, 7001]",
                    "port = 123\nprotocol = \"udp\"",
                    "port = 21\nprotocol = \"ftp\""
                ])
            );
            put!(
                self,
                "forward = \"{}\"\nschedule = \"mh\"",
                self.pick(&["nat", "direct", "tunnel"])
            );
            let (address, servers) =
                if self.has(Ipv6) && self.rng.bool() { (1, "fd01::2") } else { (0, "10.1.0.2") };
            let is_routed = self.text.rsplit("[[balancer]]").next().unwrap().contains("front");
            let vips = [["192.168.0.33", "fd00::33"], ["203.0.113.80", "2001:db8::80"]];
            put!(self, "address = \"{}\"", vips[usize::from(is_routed)][address]);
            put!(self, "server = [{{ address = \"{servers}1\" }}, {{ address = \"{servers}2\" }}]");
        }
    }

    fn rules(&mut self) {
        if self.has(Filter) {
            put!(
                self,
                "[filter]\nadmin_from = {}",
                self.address_list("192.168.0.0/28", "fd00::/120")
            );
            put!(
                self,
                "[[filter.allow]]\nfrom = {}\nudp = [53, \"50-60\"]\nprotocols = [\"esp\", 47]",
                self.address_list("10.0.0.0/8", "::/0")
            );
        }
        if self.has(Filter) && self.has(Nat) {
            put!(self, "[[filter.allow]]\nforward = true\nfrom_lan = 2");
        }
        let networks = [("10.1.0.0/24", "10.1.0.21:22"), ("fd01::/64", "[fd01::21]:22")];
        let count = usize::from(self.has(Nat)) * (1 + usize::from(self.has(Ipv6)));
        for (from, to) in &networks[..count] {
            put!(self, "[[nat]]\nvip = \"outside\"\nfrom = \"{from}\"");
            put!(self, "[[nat]]\nvip = \"outside\"\ntcp = [2222]\nudp = [2222]\nto = \"{to}\"");
        }
    }
}

/// All pairs of these features.
fn pairs(features: &BTreeSet<Feature>) -> BTreeSet<(Feature, Feature)> {
    let with = |one: Feature| features.range(one..).skip(1).map(move |other| (one, *other));
    features.iter().copied().flat_map(with).collect()
}

/// What is untested in a file that passes, or the refusal.
fn verdict(home: &Path, text: &str, is_tuned: bool) -> Result<Vec<String>, String> {
    let test = || {
        let (plan, _) = plan::load_text(&home.join("cluster.toml"), text.to_owned())?;
        let repository = Repository::new(&Cache::user()?, plan.image.suite, None);
        let request = BuildRequest::new(Programs::Carried([b""; _]), plan, home);
        let kernel = if is_tuned { Source::Tuned } else { Source::Apt };
        UserlandFiles::build(&BuildRequest { kernel, ..request }, &repository, &mut NoProgress)
    };
    test().map(|userland| userland.untested).map_err(|error| error.to_string())
}

/// Tests random cluster files until each possible pair of features has been in one that passes.
fn check_all_pairs(suite: &str) {
    let home = tempfile::tempdir().unwrap();
    let own = rcgen::generate_simple_self_signed(["example.org".to_owned()]).unwrap();
    std::fs::write(home.path().join("own.pem"), own.cert.pem() + &own.signing_key.serialize_pem())
        .unwrap();
    std::fs::write(home.path().join("bgp.key"), "a #;} /* password\n").unwrap();
    let seed = std::env::var("KODO_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = Rng::with_seed(seed);
    let mut unmet = pairs(&FEATURES.into());
    let mut passed = 0;
    let mut refusals = Vec::new();
    for _ in 0..ATTEMPTS {
        let features: BTreeSet<_> = FEATURES.into_iter().filter(|_| rng.bool()).collect();
        let met = pairs(&features);
        if met.is_disjoint(&unmet) {
            continue;
        }
        let text =
            Generator { features: &features, rng: &mut rng, text: String::new() }.file(suite);
        match verdict(home.path(), &text, features.contains(&TunedKernel)) {
            Ok(untested)
                if untested
                    .iter()
                    .any(|why| HOST_LIMITATIONS.iter().any(|words| why.contains(words))) =>
            {
                return kodo_tests_support::skip::skip(&untested[0]);
            }
            Ok(untested) => {
                assert_eq!(untested, [""; 0], "{text}");
                assert!(!IMPOSSIBLE.iter().any(|pair| met.contains(pair)), "accepted:\n{text}");
                unmet.retain(|pair| !met.contains(pair));
                passed += 1;
            }
            Err(why) if why.starts_with("the tuned kernel") => {
                unmet.retain(|pair| !met.contains(pair) || !IMPOSSIBLE.contains(pair));
                refusals.push(why);
            }
            Err(why) => {
                assert!(
                    why.contains("cluster.toml is refused") && why.contains("help: "),
                    "{why}\n{text}"
                );
                refusals
                    .push(why.split("error: ").nth(1).unwrap().lines().next().unwrap().to_owned());
            }
        }
    }
    println!(
        "{suite}: {passed} files passed, {} were refused: {:#?}",
        refusals.len(),
        refusals.iter().collect::<BTreeSet<_>>()
    );
    assert_eq!(unmet, BTreeSet::new(), "these pairs met in no file that passes");
}

#[test]
#[ignore = "long, on Debian 12"]
fn all_pairs_of_features_start_on_bookworm() {
    check_all_pairs("bookworm");
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn all_pairs_of_features_start_on_trixie() {
    check_all_pairs("trixie");
}
