//! Random firewalls and their imports get the same packets in this kernel. Each difference must be
//! one that the import's report names. `KODO_SEEDS=FIRST..END` selects other rule sets.

mod rules;

use std::net::{Ipv4Addr, SocketAddrV4};

use fastrand::Rng;
use kodo_config::Cluster;
use kodo_import::{OperatorAdditions, SourceFile};
use kodo_tests_lab::firewall::{Arrival, ICMP, Probe, RouterFixture, TCP, UDP};
use kodo_tests_lab::hosts;
use rules::{Field, PORTS, Rule, RuleGenerator};

const KEEPALIVED: &str = "vrrp_instance gate {\n interface eth0\n virtual_ipaddress {\n 192.168.0.33/24\n 192.168.0.34/24\n\
                          10.1.0.1/24 dev eth1\n 10.2.0.1/24 dev eth2\n }\n}\n";
/// The addresses of the router and of the host on each LAN.
const LANS: [(&[&str], &[&str]); 3] = [
    (&["192.168.0.33", "192.168.0.34"], &["192.168.0.50"]),
    (&["10.1.0.1"], &["10.1.0.21", "10.1.0.70"]),
    (&["10.2.0.1"], &["10.2.0.21", "10.2.0.70"]),
];
/// A host behind the first LAN's gateway.
const REMOTE: &str = "198.51.100.7";
const PROBES: usize = 400;

fn random_probe(random: &mut Rng) -> Probe {
    let hosts = |lan: usize| LANS[lan].1.iter().copied().chain((lan == 0).then_some(REMOTE));
    let lan = random.usize(..LANS.len());
    let others = (0..LANS.len())
        .filter(|other| *other != lan)
        .flat_map(hosts)
        .chain(LANS[0].0.iter().copied());
    let [from, to]: [Ipv4Addr; 2] = [hosts(lan).collect(), others.collect::<Vec<_>>()]
        .map(|all| all[random.usize(..all.len())].parse().expect("a known value"));
    // A node answers every ping, and the report says so for each input chain.
    let protocol = [TCP, TCP, UDP, if is_vip(to) { UDP } else { ICMP }][random.usize(..4)];
    let port = if protocol == ICMP { 0 } else { PORTS[random.usize(..PORTS.len())] };
    Probe {
        lan,
        from,
        to: SocketAddrV4::new(to, port),
        protocol,
        dscp: if random.u8(..5) == 0 { 10 } else { 0 },
    }
}

fn is_vip(address: Ipv4Addr) -> bool {
    LANS[0].0.contains(&&*address.to_string())
}

/// A note of the report on one rule.
struct RuleNote<'a> {
    rule: &'a Rule,
    is_filter: bool,
    /// It is in one of the report's first sections.
    is_serious: bool,
    text: String,
}

impl RuleNote<'_> {
    /// Whether the note describes this difference.
    fn explains(&self, probe: &Probe, old: Option<&Arrival>, new: Option<&Arrival>) -> bool {
        let matches_except = |except: &[Field]| {
            self.rule
                .conditions
                .iter()
                .all(|condition| except.contains(&condition.field) || condition.admits(probe))
        };
        let is_translated = is_vip(*probe.to.ip());
        let forwards = self.rule.action.starts_with("dnat");
        let meets_later = !forwards
            && matches_except(if is_translated { &[Field::To, Field::Port] } else { &[] });
        let is_host = |address: &Ipv4Addr| {
            self.rule.action.split([' ', ':']).any(|word| word == address.to_string())
        };
        let only_source_differs =
            old.zip(new).is_some_and(|(old, new)| (old.host, old.to) == (new.host, new.to));
        let mentions = |words| self.text.contains(words);
        match () {
            () if mentions("reach the host at its own address") => {
                is_host(probe.to.ip()) || new.is_some_and(|new| is_host(new.to.ip()))
            }
            () if mentions("now forwarded on every LAN") => {
                matches_except(&[Field::In])
                    && new.map_or(!matches_except(&[]), |new| is_host(new.to.ip()))
            }
            () if mentions("appear to it as the VIP")
                || mentions("works from its host's network") =>
            {
                only_source_differs && new.is_some_and(|new| new.host == probe.lan)
            }
            () if mentions("with `one_to_one`") => only_source_differs && is_host(&probe.from),
            () if mentions("on the VIP's own LAN") => {
                only_source_differs && meets_later && new.is_some_and(|new| new.host != 0)
            }
            () if forwards => self.is_serious && matches_except(&[Field::In]),
            () => {
                self.is_serious
                    && meets_later
                    && (self.is_filter || only_source_differs || is_translated)
            }
        }
    }
}

#[test]
#[ignore = "needs root, nftables and iptables"]
fn every_difference_in_the_kernel_is_in_the_report() {
    let has_tools = ["nft", "iptables-restore"]
        .iter()
        .all(|tool| std::path::Path::new("/usr/sbin").join(tool).exists());
    if let Some(reason) =
        hosts::skip_reason().or((!has_tools).then_some("needs nftables and iptables"))
    {
        return kodo_tests_support::skip::skip(reason);
    }
    let seeds = std::env::var("KODO_SEEDS").unwrap_or_else(|_| "0..100".to_owned());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let fixture = RouterFixture::new(&LANS);
    let mut tally = Tally::default();
    (first.parse().expect("a known value")..end.parse().unwrap())
        .for_each(|seed| compare(&fixture, seed, &mut tally));
    println!("{tally:?}");
    let Tally { dropped, delivered, forwarded, source_nat, forwarded_ports, explained } = tally;
    assert!(
        [dropped, delivered, forwarded, source_nat, forwarded_ports].iter().all(|count| *count > 0)
    );
    assert!(10 * explained < dropped + delivered + forwarded, "the report excuses too much");
}

/// Packets, by what both firewalls did with them.
#[derive(Debug, Default)]
struct Tally {
    dropped: usize,
    delivered: usize,
    forwarded: usize,
    source_nat: usize,
    forwarded_ports: usize,
    /// They differ, and the report says so.
    explained: usize,
}

/// Generates the rule set of a seed and imports it. Sends the same packets through both, and counts
/// the results.
fn compare(fixture: &RouterFixture, seed: u64, tally: &mut Tally) {
    let mut generator = RuleGenerator {
        random: Rng::with_seed(seed),
        is_nft: seed.is_multiple_of(2),
        has_unknown: seed.is_multiple_of(3),
    };
    let mut chains = generator.chains();
    let (command, text) = if generator.is_nft {
        ("nft -f -", generator.nft(&mut chains))
    } else {
        ("iptables-restore", rules::iptables(&mut chains))
    };
    let files = [("keepalived.conf", KEEPALIVED), ("rules", &text)]
        .map(|(path, text)| SourceFile { path: path.to_owned(), bytes: text.into() });
    let imported = kodo_import::import(&files, &OperatorAdditions::default())
        .unwrap_or_else(|fault| panic!("seed {seed}: {fault}\n{text}"));
    let context = format!(
        "seed {seed}\n{text}\n{}",
        &imported.text[imported.text.find("\n[filter]").unwrap_or(0)..]
    );
    let mut notes = Vec::new();
    for (chain, rule) in
        chains.iter().flat_map(|chain| chain.rules.iter().map(move |rule| (chain, rule)))
    {
        for note in imported
            .notes
            .iter()
            .filter(|note| note.to_string().starts_with(&format!("rules:{}: ", rule.line)))
        {
            let is_filter = !chain.name.ends_with("ROUTING");
            let is_serious = note.heading().starts_with("What");
            let is_about_answers = note.to_string().contains("answers of allowed");
            assert!(
                generator.has_unknown || !is_filter || !is_serious || is_about_answers,
                "a rule that can be written is left out: {note}\n{context}"
            );
            notes.push(RuleNote {
                rule,
                is_filter,
                is_serious: is_serious && !is_about_answers,
                text: note.to_string(),
            });
        }
    }
    let cluster = Cluster::parse("cluster.toml", &imported.text, &kodo_config::no_files)
        .expect("a cluster file");
    if cluster.nodes[0].nics.iter().all(|nic| !nic.forward) {
        // No rule shows that the old machine was a router.
        return assert!(
            imported.notes.iter().any(|note| note.to_string().contains("it is off")),
            "{context}"
        );
    }
    let converted = kodo_generators::nftables::script(
        &cluster.ruleset(&cluster.nodes[0]).expect("a filter").rules,
    );
    let probes: Vec<_> = (0..PROBES).map(|_| random_probe(&mut generator.random)).collect();
    let old = fixture.try_rules(command, &text, &probes);
    let new = fixture.try_rules("nft -f -", &converted, &probes);
    for (number, probe) in probes.iter().enumerate() {
        let old = old.get(&number);
        let new = new.get(&number);
        match old {
            _ if old != new => {
                assert!(
                    notes.iter().any(|note| note.explains(probe, old, new)),
                    "{probe:?} was {old:?}, and is {new:?}\n{context}"
                );
                tally.explained += 1;
            }
            None => tally.dropped += 1,
            Some(arrival) if arrival.host == LANS.len() => tally.delivered += 1,
            Some(arrival) => {
                tally.forwarded += 1;
                tally.source_nat += usize::from(arrival.from != probe.from);
                tally.forwarded_ports += usize::from(arrival.to != probe.to);
            }
        }
    }
}
