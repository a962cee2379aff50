//! The generated configuration in Debian's BIRD, against another BIRD as the router; and trials of
//! peers.

use std::process::{Child, Command, Stdio};
use std::time::Instant;

use kodo_generators::bird::configuration;
use kodo_node::trial::TrialEvidence;
use kodo_settings::bgp::{Announcement, Community, Peer, Session};

use super::*;
use crate::namespaces::{self, Namespace};

const BIRD: &str = "/usr/sbin/bird";
const PUBLIC: [u8; 4] = [203, 0, 113, 1];
const INTERNAL: [u8; 4] = [203, 0, 113, 2];

fn peer(address: [u8; 4], asn: u32, session: Session) -> Peer {
    Peer { address: address.into(), local: [10, 0, 0, 1].into(), asn, password: None, session }
}

fn speaker(peers: Vec<Peer>) -> Speaker {
    let vips = vec![(vec![PUBLIC.into()], Announcement::default())];
    Speaker { id: [10, 0, 0, 1].into(), asn: 65001, bfd: Duration::from_millis(300), peers, vips }
}

struct TestBird(Child, tempfile::TempDir);

impl TestBird {
    fn start(host: &Namespace, text: &str) -> TestBird {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("conf"), text).unwrap();
        let mut bird = Command::new(BIRD);
        bird.args(["-f", "-c", "conf", "-s", "control"]).current_dir(&home).stdout(Stdio::null());
        TestBird(host.enter(|| bird.spawn()).unwrap(), home)
    }

    fn ask(&self, command: &str) -> String {
        let mut client = Command::new("/usr/sbin/birdc");
        String::from_utf8(
            client.args(["-s", "control", command]).current_dir(&self.1).output().unwrap().stdout,
        )
        .unwrap()
    }
}

impl Drop for TestBird {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

#[test]
#[ignore = "needs root and BIRD"]
fn bird_as_the_router_gets_the_chosen_routes_with_each_kind_of_session() {
    if !std::path::Path::new(BIRD).exists() {
        return kodo_tests_support::skip::skip("bird2 is not installed");
    }
    let hardened = Session {
        bfd: false,
        hold_time: Duration::from_secs(30),
        ttl_security: true,
        multihop: None,
    };
    let distant = Session { multihop: Some(2), ttl_security: true, ..Session::default() };
    for (peer, router, leaving) in [
        (
            peer([10, 0, 0, 2], 65000, hardened),
            "direct; ttl security on;",
            "as_path: 65001 65001 65001 65001",
        ),
        (peer([10, 0, 0, 2], 65001, Session::default()), "direct; bfd on;", "local_pref: 0"),
        (peer([10, 7, 7, 7], 65000, distant), "multihop 2; ttl security on; bfd on;", "(65535,0)"),
    ] {
        let Some([node, far]) = namespaces::several() else { return };
        node.join(&far, "lan", "10.0.0");
        node.ip("route add default via 10.0.0.2");
        far.ip("address add 10.7.7.7/32 dev lo");
        let Peer { address, asn, .. } = peer;
        let router = TestBird::start(
            &far,
            &format!(
                "router id 10.0.0.2; protocol device {{ }} protocol bfd {{ }} protocol bgp {{ local {address} as {asn}; \
             neighbor 10.0.0.1 as 65001; {router} ipv4 {{ import all; export none; }}; }}"
            ),
        );
        let mut speaker = speaker(vec![peer]);
        speaker.vips[0].1.communities =
            vec![Community::Standard(65000, 100), Community::Large(4_200_000_000, 1, 2)];
        speaker.vips.push((
            vec![INTERNAL.into()],
            Announcement { peers: vec![[10, 9, 9, 9].into()], ..Announcement::default() },
        ));
        let routes = [
            (INTERNAL.into(), RoutePreference::Tenure(1)),
            (PUBLIC.into(), RoutePreference::Leaving),
        ];
        let own = TestBird::start(&node, &configuration(&speaker, &routes));
        let began = Instant::now();
        let table = loop {
            let peerings =
                text::peerings(&speaker, &own.ask("show protocols"), &own.ask("show bfd sessions"));
            let table = router.ask("show route all");
            if peerings[0].problem().is_none() && table.contains("203.0.113.1/32") {
                break table;
            }
            assert!(began.elapsed() < Duration::from_secs(30), "{peerings:?}\n{table}");
            std::thread::sleep(TICK / 5);
        };
        assert!(
            [leaving, "(65000,100)", "(4200000000, 1, 2)"].iter().all(|text| table.contains(text)),
            "{table}"
        );
        assert!(!table.contains("203.0.113.2"), "{table}");
        assert!(
            router
                .ask("show protocols all")
                .contains(&format!("/{}\n", speaker.peers[0].session.hold_time.as_secs()))
        );
    }
}

#[test]
fn peers_on_trial_are_worse_only_if_something_that_worked_fails() {
    let address = |last: &u8| IpAddr::from([10, 0, 0, *last]);
    let of = |lasts: &[u8]| {
        speaker(
            lasts.iter().map(|last| peer([10, 0, 0, *last], 65000, Session::default())).collect(),
        )
    };
    // The staged peers, the sessions before and during the trial, and the result. The active peers
    // are 2 and 3.
    for (staged, before, during, state) in [
        (&[9][..], &[2, 3][..], &[2, 3][..], TrialEvidence::Worse),
        (&[2, 3], &[2, 3], &[3], TrialEvidence::Worse),
        (&[2, 3, 9], &[2, 3], &[2, 3], TrialEvidence::Tolerable),
        (&[9], &[2], &[2, 9], TrialEvidence::Good),
        (&[9], &[], &[], TrialEvidence::Tolerable),
    ] {
        let active = of(&[2, 3]);
        let trial = Trial { staged: of(staged), had_session: before.iter().map(address).collect() };
        let mut peerings = text::peerings(&trial.speaker(&active), "", "");
        for peering in &mut peerings {
            peering.established = during.iter().any(|last| address(last) == peering.peer);
        }
        assert_eq!(
            established_peers(&peerings).len(),
            during.len(),
            "removed peers stay meanwhile"
        );
        assert_eq!(trial.evaluate(&active, &peerings).0, state, "{staged:?}");
    }
}
