//! The judge with invented sightings: tenures, handovers and overlaps.

use super::*;
use crate::network::mac::Mac;

/// One node's frames at the interval of the census, as lines of milliseconds, node and kind.
fn run(node: &str, first: &str, from: u64, until: u64) -> String {
    let mut text = format!("{from} {node} {first}\n");
    for at in (from + 100..=until).step_by(100) {
        text += &format!("{at} {node} arp\n");
    }
    text
}

/// Parses lines of `MILLISECONDS NODE KIND [released]`, and sorts them by time.
fn parse_claims(runs: &[String]) -> Vec<VipClaim> {
    let sighting = |line: &str| {
        let fields: Vec<&str> = line.split(' ').collect();
        VipClaim {
            at: Duration::from_millis(fields[0].parse().unwrap()),
            vip: [192, 168, 0, 33].into(),
            node: fields[1].into(),
            kind: match fields[2] {
                "ann" => ClaimKind::Announcement,
                "arp" => ClaimKind::ArpReply,
                "ip" => ClaimKind::Ip,
                other => panic!("{other}"),
            },
            mac: Mac([0; 6]),
            released: fields.get(3) == Some(&"released"),
        }
    };
    let mut frames: Vec<VipClaim> = runs.concat().lines().map(sighting).collect();
    frames.sort_by_key(|frame| frame.at);
    frames
}

#[test]
fn only_two_owners_at_once_overlap() {
    let a = |from, until| run("a", "ann", from, until);
    let b = |from, until| run("b", "ann", from, until);
    let frames = str::to_owned;
    let moved = |last: &str| format!("0 a ann\n900 a arp\n1000 b ann\n{last}\n1100 b arp\n");
    // The times of a capture: `b` passes a connection back at 1028, which `a` accepts.
    let reversed = |mark: &str| {
        format!(
            "0 a ann\n993 a ip{mark}\n1000 b ann\n1018 b ip\n1030 a ip{mark}\n1037 a ann{mark}\n"
        )
    };
    // Old owner, new owner, start and end.
    type Found = &'static [(&'static str, &'static str, u128, u128)];
    let cases: [(&str, Vec<String>, Found); 24] = [
        ("nobody", vec![], &[]),
        ("one owner", vec![a(0, 60_000)], &[]),
        ("a reboot of the only one", vec![a(0, 1000), a(15_000, 16_000)], &[]),
        ("a takeover", vec![a(0, 5000), b(7000, 20_000)], &[]),
        ("there and back", vec![a(0, 5000), b(5050, 8000), a(8060, 9000)], &[]),
        (
            "back, and the kernel answers before the announcement",
            vec![a(0, 5000), b(5050, 8000), run("a", "arp", 8060, 9000)],
            &[],
        ),
        (
            "the same in less than a second",
            vec![a(0, 1800), b(1986, 2386), frames("2546 a arp\n2547 a ann\n")],
            &[],
        ),
        (
            "it answered long before",
            vec![a(0, 1800), b(1986, 2386), frames("2546 a arp\n2700 a ann\n")],
            &[("a", "b", 1986, 2386)],
        ),
        (
            "a stuck one, whose kernel answers until its reset",
            vec![a(0, 9000), b(7050, 20_000)],
            &[("a", "b", 7050, 9000)],
        ),
        (
            "a resumed one is measured from its return",
            vec![a(0, 1000), b(3000, 20_000), frames("9000 a ip\n9040 a arp\n")],
            &[("b", "a", 9000, 9040)],
        ),
        (
            "also when it announces",
            vec![a(0, 1000), b(3000, 20_000), frames("9000 a ann\n9040 a ip\n")],
            &[("b", "a", 9000, 9040)],
        ),
        (
            "two returns are two windows",
            vec![
                a(0, 1000),
                b(3000, 30_000),
                frames("9000 a ip\n9040 a ip\n20000 a ip\n20010 a ip\n"),
            ],
            &[("b", "a", 9000, 9040), ("b", "a", 20_000, 20_010)],
        ),
        (
            "one late frame is enough",
            vec![a(0, 1000), b(1100, 3000), frames("1150 a ip\n")],
            &[("a", "b", 1100, 1150)],
        ),
        (
            "so is one stray claim",
            vec![a(0, 10_000), frames("5050 b ann\n")],
            &[("a", "b", 5050, 5050)],
        ),
        (
            "a split brain is one long window",
            vec![a(0, 30_000), b(2050, 29_000)],
            &[("a", "b", 2050, 28_950)],
        ),
        (
            "announcements that alternate",
            vec![frames("0 a ann\n50 b ann\n200 a ann\n250 b ann\n")],
            &[("a", "b", 50, 200)],
        ),
        ("the last connection of a planned move", vec![moved("1001 a ip")], &[]),
        (
            "it must not say that it has the address",
            vec![moved("1001 a arp")],
            &[("a", "b", 1000, 1001)],
        ),
        ("nor accept for longer", vec![moved("1060 a ip")], &[("a", "b", 1000, 1060)]),
        ("not even after a release", vec![moved("1060 a ip released")], &[("a", "b", 1000, 1060)]),
        ("a move that is reversed at once", vec![reversed(" released")], &[]),
        ("the same frames without a release", vec![reversed("")], &[("a", "b", 1000, 1018)]),
        (
            "the other node must be silent after the return",
            vec![reversed(" released"), frames("1040 b arp\n1100 a arp\n")],
            &[("b", "a", 1030, 1040)],
        ),
        (
            "the last connection of a move that is reversed",
            vec![frames(
                "900 a ann\n1000 b ann\n1001 a ip released\n1040 b ann\n1080 a ann released\n",
            )],
            &[],
        ),
    ];
    for (what, runs, expected) in cases {
        let found = overlaps(&parse_claims(&runs));
        let found = found.iter().map(|one| {
            let from = one.from.as_millis();
            let until = one.until.as_millis();
            (&*one.old, &*one.new, from, until)
        });
        assert_eq!(found.collect::<Vec<_>>(), expected, "{what}");
    }
}

#[test]
fn each_return_is_a_tenure() {
    let runs = [("a", 0, 5000), ("b", 5050, 8000), ("a", 8060, 9000)];
    let tenures =
        tenures(&parse_claims(&runs.map(|(node, from, until)| run(node, "ann", from, until))));
    let nodes: Vec<&str> = tenures.iter().map(|tenure| &*tenure.node).collect();
    assert_eq!(nodes, ["a", "b", "a"]);
}

#[test]
fn overlap_report_has_nodes_time_and_evidence() {
    let frames = parse_claims(&[run("a", "ann", 0, 9000), run("b", "ann", 7050, 20_000)]);
    let overlap = &overlaps(&frames)[0];
    let report = overlap.to_string();
    let head = "192.168.0.33: a and b both answered for 1950 ms from 7.050";
    assert!(report.starts_with(head), "{report}");
    assert!(report.contains("7.050 b announcement"), "{report}");
    // The last frame before the overlap is evidence.
    assert_eq!(overlap.evidence[0].at.as_millis(), 7000);
    assert!(overlap.evidence.len() <= EVIDENCE_MAX);
}
