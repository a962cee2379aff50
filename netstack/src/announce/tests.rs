//! Tests of one VIP: which packets it sends, and when.

use super::*;
use crate::packet::{Packet, parse};
use std::vec::Vec;

const OWN: Mac = Mac([0x52, 0x54, 0, 0, 1, 1]);
const PEER: ArpSender = ArpSender::Member(Mac([0x52, 0x54, 0, 0, 2, 1]));
const FOREIGN: Mac = Mac([0x52, 0x54, 0, 0, 9, 9]);
const OTHER_FOREIGN: Mac = Mac([0x52, 0x54, 0, 0, 9, 8]);

/// The meaning of a frame for other machines on the LAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SentFrame {
    /// The VIP is at our hardware address.
    Announcement,
    /// Is the VIP free?
    Probe,
    /// Where is the VIP? Sent from our own address.
    Solicitation,
}

/// One VIP with a usable link, and all its packets and results, with times in milliseconds.
struct Fixture {
    address: IpAddr,
    vip: Vip,
    jitter: Jitter,
    now: u64,
    sent: Vec<(u64, SentFrame)>,
    verdicts: Vec<(u64, ProbeVerdict)>,
    conflicts: Vec<u64>,
}

impl Fixture {
    fn new(address: &str, seed: u64) -> Fixture {
        Fixture::with_standing(address, seed, false)
    }

    /// A VIP that may come to this node, so that it is searched for in advance.
    fn standing(address: &str, seed: u64) -> Fixture {
        Fixture::with_standing(address, seed, true)
    }

    fn with_standing(address: &str, seed: u64, standing: bool) -> Fixture {
        let mut fixture = Fixture {
            address: address.parse().unwrap(),
            vip: Vip::new(1, standing),
            jitter: Jitter::new(seed),
            now: 0,
            sent: Vec::new(),
            verdicts: Vec::new(),
            conflicts: Vec::new(),
        };
        fixture.handle_link(true);
        fixture
    }

    fn at(&self) -> Now {
        Now::from_millis(self.now)
    }

    /// Records the frames, results and conflicts that are due.
    fn drain(&mut self) {
        let by = PortIdentity { mac: OWN, own: "fd00::18".parse().ok(), router: false };
        while let Some(frame) = self.vip.poll_transmit(self.at(), &[self.address], by) {
            let sent = match parse(&frame).expect("we send nothing malformed").packet {
                Packet::Claim { address, mac: OWN, replaces: true } => {
                    assert_eq!(address, self.address);
                    SentFrame::Announcement
                }
                Packet::Query { address, mac: OWN } => {
                    assert_eq!(address, self.address);
                    SentFrame::Probe
                }
                Packet::Other => SentFrame::Solicitation,
                packet => panic!("{packet:?}"),
            };
            self.sent.push((self.now, sent));
        }
        let verdict = self.vip.poll_verdict();
        self.verdicts.extend(verdict.map(|verdict| (self.now, verdict)));
        let conflict = self.vip.poll_conflict();
        self.conflicts.extend(conflict.map(|_| self.now));
    }

    /// Runs all timers up to the millisecond `until`.
    fn run(&mut self, until: u64) {
        while let Some(due) = self.vip.due().filter(|due| *due <= Now::from_millis(until)) {
            // Like a timer with millisecond resolution: never early.
            self.now = u64::try_from(due.as_micros().div_ceil(1000)).unwrap().max(self.now);
            self.vip.handle_timer(self.at(), &mut self.jitter);
            self.drain();
        }
        self.now = until;
    }

    fn probe(&mut self) {
        self.vip.probe(self.at(), &mut self.jitter);
        self.drain();
    }

    fn announce(&mut self) {
        self.vip.announce(self.at(), &mut self.jitter);
        self.drain();
    }

    fn handle_link(&mut self, up: bool) {
        self.vip.handle_link(Now::from_millis(self.now), up, false, &mut self.jitter);
        self.drain();
    }

    fn handle_claim(&mut self, by: ArpSender) {
        self.vip.handle_claim(Now::from_millis(self.now), 0, by, &mut self.jitter);
        self.drain();
    }

    fn handle_query(&mut self, by: ArpSender) {
        self.vip.handle_query(Now::from_millis(self.now), 0, by, &mut self.jitter);
        self.drain();
    }

    fn count(&self, sent: SentFrame) -> usize {
        self.sent.iter().filter(|(_, what)| *what == sent).count()
    }

    /// The times of the announcements. The two forms of one count once.
    fn announcement_times(&self) -> Vec<u64> {
        let mut times: Vec<u64> = self
            .sent
            .iter()
            .filter(|(_, what)| *what == SentFrame::Announcement)
            .map(|(at, _)| *at)
            .collect();
        times.dedup();
        times
    }
}

const FAMILIES: [&str; 2] = ["192.168.0.33", "fd00::33"];

#[test]
fn a_search_asks_three_times_and_ends_within_its_bound() {
    for address in FAMILIES {
        for seed in 0..50 {
            let mut fixture = Fixture::new(address, seed);
            fixture.probe();
            fixture.run(1000);
            assert_eq!(fixture.count(SentFrame::Probe), 3);
            assert_eq!(fixture.sent.len(), 3, "nothing else is sent");
            assert_eq!(fixture.sent[0].0, 0, "the first at once");
            let [(at, ProbeVerdict::Free)] = fixture.verdicts[..] else {
                panic!("{:?}", fixture.verdicts)
            };
            assert!(at <= 100);
            assert!(at - fixture.sent[2].0 >= 25, "the last leaves time for an answer");
        }
    }
}

#[test]
fn early_search_makes_a_takeover_immediate_until_its_result_expires() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.run(10_000);
    fixture.probe();
    fixture.run(12_000);
    assert_eq!(fixture.verdicts.last(), Some(&(10_001, ProbeVerdict::Free)));
    assert_eq!(fixture.sent.len(), 4, "one last question");
    fixture.probe();
    assert_eq!(fixture.sent.len(), 5, "lapsed: asked again");
    fixture.run(13_000);
    assert_eq!(fixture.verdicts.len(), 3);
}

#[test]
fn standing_search_always_has_a_valid_result() {
    for address in FAMILIES {
        let mut fixture = Fixture::standing(address, 1);
        for at in [100, 5_000, 10_050, 60_000] {
            fixture.run(at);
            fixture.probe();
            fixture.run(at + 1);
            assert_eq!(fixture.verdicts.last(), Some(&(at + 1, ProbeVerdict::Free)), "{address}");
        }
        assert_eq!(fixture.verdicts.len(), 4, "only requested results are reported");
        let searches = (fixture.sent.len() - fixture.verdicts.len()) / 3;
        assert!((5..=7).contains(&searches), "{searches} in a minute");
    }
}

#[test]
fn a_takeover_asks_once_more_and_only_this_node_gets_the_answer() {
    for (address, question) in FAMILIES.into_iter().zip([SentFrame::Probe, SentFrame::Solicitation])
    {
        let mut fixture = Fixture::standing(address, 1);
        fixture.run(2_000);
        fixture.probe();
        assert_eq!(fixture.sent[3..], [(2_000, question)]);
    }
}

#[test]
fn conflict_at_the_last_question_prevents_the_takeover() {
    for address in FAMILIES {
        let mut fixture = Fixture::standing(address, 1);
        fixture.run(2_000);
        fixture.probe();
        fixture.handle_claim(ArpSender::Foreign(FOREIGN));
        fixture.run(3_000);
        assert_eq!(fixture.verdicts, [(2_000, ProbeVerdict::Taken(0, FOREIGN))]);
    }
}

#[test]
fn a_link_that_changes_during_the_last_question_is_searched_anew() {
    for standing in [false, true] {
        let mut fixture = Fixture::with_standing(FAMILIES[0], 1, standing);
        fixture.probe();
        fixture.run(2_000);
        fixture.probe();
        fixture.handle_link(false);
        fixture.handle_link(true);
        fixture.run(3_000);
        assert_eq!(fixture.verdicts, [(90, ProbeVerdict::Free), (2_090, ProbeVerdict::Free)]);
    }
}

#[test]
fn conflict_is_reported_without_a_probe_and_invalidates_the_result() {
    let mut fixture = Fixture::standing(FAMILIES[0], 1);
    fixture.run(2_000);
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    assert_eq!(fixture.verdicts, [(2_000, ProbeVerdict::Taken(0, FOREIGN))]);
    fixture.probe();
    assert_eq!(fixture.verdicts.len(), 2, "a probe reports the conflict again");
    fixture.run(8_000);
    assert_eq!(fixture.verdicts.last().map(|(_, verdict)| *verdict), Some(ProbeVerdict::Free));
}

#[test]
fn link_loss_invalidates_the_result() {
    let mut fixture = Fixture::standing(FAMILIES[0], 1);
    fixture.run(2_000);
    fixture.handle_link(false);
    fixture.handle_link(true);
    fixture.probe();
    assert!(fixture.verdicts.is_empty(), "{:?}", fixture.verdicts);
    fixture.run(2_100);
    assert_eq!(fixture.verdicts.len(), 1);
}

#[test]
fn withdrawn_vip_can_return_without_a_full_search() {
    let mut fixture = Fixture::standing(FAMILIES[0], 1);
    fixture.announce();
    fixture.run(30_000);
    let asked = fixture.count(SentFrame::Probe);
    fixture.vip.withdraw(fixture.at());
    fixture.probe();
    fixture.run(30_001);
    assert_eq!(fixture.verdicts, [(30_001, ProbeVerdict::Free)]);
    assert_eq!(fixture.count(SentFrame::Probe), asked + 1);
    fixture.run(41_000);
    assert!(fixture.count(SentFrame::Probe) > asked + 1, "the search goes on");
}

#[test]
fn probe_during_a_search_starts_no_second_one() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.run(40);
    fixture.probe();
    fixture.run(1000);
    assert_eq!((fixture.sent.len(), fixture.verdicts.len()), (3, 1));
}

#[test]
fn foreign_host_blocks_the_vip_until_it_is_gone() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.run(1);
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    assert_eq!(fixture.verdicts, [(1, ProbeVerdict::Taken(0, FOREIGN))]);
    // The machine answers the next search too, which is not reported again.
    fixture.run(3000);
    assert_eq!(fixture.sent.len(), 1, "quiet between searches");
    fixture.run(3101);
    assert!(fixture.sent.len() > 1, "asked again after about three seconds");
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    assert_eq!(fixture.verdicts.len(), 1);
    // It is gone at the search after that.
    fixture.run(8000);
    let (at, verdict) = fixture.verdicts[1];
    assert_eq!(verdict, ProbeVerdict::Free);
    assert!((7000..7400).contains(&at), "{at}");
    assert_eq!(fixture.verdicts.len(), 2);
}

#[test]
fn probe_repeats_a_known_conflict_without_sending() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    fixture.run(500);
    fixture.probe();
    assert_eq!(
        fixture.verdicts,
        [(0, ProbeVerdict::Taken(0, FOREIGN)), (500, ProbeVerdict::Taken(0, FOREIGN))]
    );
    assert_eq!(fixture.sent.len(), 1, "without asking the LAN");
}

#[test]
fn second_foreign_host_is_reported_too() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    fixture.run(3101);
    fixture.handle_claim(ArpSender::Foreign(OTHER_FOREIGN));
    assert_eq!(fixture.verdicts.last(), Some(&(3101, ProbeVerdict::Taken(0, OTHER_FOREIGN))));
}

#[test]
fn probe_of_a_foreign_host_counts_as_a_conflict() {
    let mut fixture = Fixture::new(FAMILIES[1], 1);
    fixture.probe();
    fixture.handle_query(ArpSender::Foreign(FOREIGN));
    assert_eq!(fixture.verdicts, [(0, ProbeVerdict::Taken(0, FOREIGN))]);
}

#[test]
fn conflict_after_the_search_revokes_its_result() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.run(1000);
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    assert_eq!(fixture.verdicts.last(), Some(&(1000, ProbeVerdict::Taken(0, FOREIGN))));
    fixture.run(2000);
    fixture.probe();
    assert_eq!(fixture.verdicts.last(), Some(&(2000, ProbeVerdict::Taken(0, FOREIGN))));
}

#[test]
fn claim_of_a_member_is_not_a_conflict_during_a_search() {
    let mut fixture = Fixture::new(FAMILIES[0], 1);
    fixture.probe();
    fixture.handle_claim(PEER);
    fixture.handle_query(PEER);
    fixture.run(1000);
    assert_eq!(fixture.verdicts.len(), 1);
    assert_eq!(fixture.verdicts[0].1, ProbeVerdict::Free);
}

#[test]
fn announcements_are_two_bursts_and_then_slow_refreshes() {
    for (address, forms) in FAMILIES.into_iter().zip([2, 1]) {
        let mut fixture = Fixture::new(address, 3);
        fixture.announce();
        fixture.run(100_000);
        let times = fixture.announcement_times();
        assert_eq!(times[..6], [0, 40, 80, 5080, 5120, 5160]);
        for pair in times[5..].windows(2) {
            let gap = pair[1] - pair[0];
            assert!((9_000..=10_001).contains(&gap), "{gap}");
        }
        assert_eq!(fixture.count(SentFrame::Announcement), times.len() * forms);
        assert_eq!(fixture.verdicts, []);
    }
}

#[test]
fn a_bound_address_is_asked_for_with_each_burst_and_refresh() {
    for (address, question) in FAMILIES.into_iter().zip([SentFrame::Probe, SentFrame::Solicitation])
    {
        let mut fixture = Fixture::new(address, 3);
        fixture.announce();
        fixture.run(26_000);
        // Two bursts and two refreshes. For IPv6 never without a source address, because the answer
        // would go to everybody.
        assert_eq!(fixture.count(question), 4, "{:?}", fixture.sent);
        assert_eq!(fixture.sent.len() - fixture.count(SentFrame::Announcement), 4);
    }
}

#[test]
fn second_announce_restarts_the_schedule_and_keeps_the_spacing() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.announce();
    fixture.run(10);
    fixture.announce();
    fixture.run(200);
    assert_eq!(fixture.announcement_times(), [0, 40, 80, 120]);
    fixture.run(3000);
    fixture.announce();
    fixture.run(4000);
    assert_eq!(fixture.announcement_times()[4..], [3000, 3040, 3080]);
}

#[test]
fn withdrawal_cancels_queued_frames() {
    for address in FAMILIES {
        let mut fixture = Fixture::new(address, 3);
        fixture.vip.defend(true);
        fixture.vip.announce(fixture.at(), &mut fixture.jitter);
        fixture.vip.handle_claim(Now::ZERO, 0, PEER, &mut fixture.jitter);
        fixture.vip.withdraw(fixture.at());
        fixture.drain();
        fixture.handle_claim(PEER);
        fixture.run(100_000);
        assert_eq!(fixture.sent, [], "not even what was waiting");
        assert_eq!(fixture.conflicts, []);
    }
}

#[test]
fn conflict_is_reported_once_a_second_and_defended_if_allowed() {
    for allowed in [false, true] {
        let mut fixture = Fixture::new(FAMILIES[0], 3);
        fixture.announce();
        fixture.run(6_000);
        let before = fixture.announcement_times().len();
        fixture.vip.defend(allowed);
        for at in (6_000..11_000).step_by(10) {
            fixture.run(at);
            fixture.handle_claim(PEER);
        }
        assert_eq!(fixture.conflicts, [6_000, 7_000, 8_000, 9_000, 10_000]);
        let defences = if allowed { 5 } else { 0 };
        assert_eq!(fixture.announcement_times().len() - before, defences);
    }
}

#[test]
fn withdrawal_turns_defence_off() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.announce();
    fixture.vip.defend(true);
    fixture.vip.withdraw(fixture.at());
    fixture.announce();
    fixture.run(10_000);
    let before = fixture.sent.len();
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    assert_eq!(fixture.sent.len(), before);
}

#[test]
fn conflict_on_a_bound_vip_is_reported_at_its_start_and_end() {
    for address in FAMILIES {
        let mut fixture = Fixture::new(address, 3);
        fixture.announce();
        fixture.vip.defend(true);
        fixture.run(6_000);
        fixture.handle_claim(ArpSender::Foreign(FOREIGN));
        let before = fixture.announcement_times().len();
        let questions =
            |fixture: &Fixture| fixture.sent.len() - fixture.count(SentFrame::Announcement);
        let mut asked = questions(&fixture);
        for at in (6_000..12_500).step_by(10) {
            fixture.run(at);
            if questions(&fixture) > asked {
                fixture.handle_claim(ArpSender::Foreign(FOREIGN));
                asked = questions(&fixture);
            }
            assert_eq!(fixture.vip.foreign_host(), Some((0, FOREIGN)));
        }
        assert_eq!(fixture.verdicts, [(6_000, ProbeVerdict::Taken(0, FOREIGN))], "once");
        assert_eq!(fixture.announcement_times().len() - before, 2, "each answer is countered");
        fixture.run(17_000);
        let (at, verdict) = fixture.verdicts[1];
        assert_eq!(verdict, ProbeVerdict::Free);
        assert!((16_000..16_600).contains(&at), "{at}");
        assert_eq!((fixture.vip.foreign_host(), fixture.verdicts.len()), (None, 2));
    }
}

#[test]
fn end_of_a_conflict_is_reported_after_the_withdrawal() {
    for bound in [false, true] {
        let mut fixture = Fixture::new(FAMILIES[1], 3);
        if bound {
            fixture.announce();
        } else {
            fixture.probe();
        }
        fixture.handle_claim(ArpSender::Foreign(FOREIGN));
        fixture.vip.withdraw(fixture.at());
        fixture.sent.clear();
        assert_eq!(fixture.vip.foreign_host(), Some((0, FOREIGN)));
        fixture.run(7_000);
        assert_eq!(fixture.verdicts.len(), 2);
        assert_eq!(fixture.verdicts[1].1, ProbeVerdict::Free);
        assert_eq!(fixture.sent.len(), 3, "{:?}", fixture.sent);
        // The node that serves it would answer a question without a source address to all nodes.
        assert_eq!(fixture.count(SentFrame::Solicitation), 3);
        fixture.run(20_000);
        assert!(fixture.vip.search.is_idle() && fixture.vip.due().is_none());
    }
}

#[test]
fn query_for_a_bound_address_is_left_to_the_kernel() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.announce();
    fixture.run(10_000);
    let before = fixture.sent.len();
    fixture.handle_query(ArpSender::Foreign(FOREIGN));
    assert_eq!((fixture.sent.len(), fixture.conflicts.len()), (before, 0));
}

#[test]
fn search_without_a_link_sends_nothing_and_reports_free() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.handle_link(false);
    fixture.probe();
    fixture.run(1000);
    assert_eq!(fixture.sent, []);
    assert_eq!(fixture.verdicts, [(90, ProbeVerdict::Free)]);
    // The result on a dead link is dropped when the link comes up.
    fixture.handle_link(true);
    fixture.probe();
    fixture.run(2000);
    assert_eq!(fixture.sent.len(), 3);
}

#[test]
fn carrier_that_comes_during_a_search_starts_it_over() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.handle_link(false);
    fixture.probe();
    fixture.run(50);
    fixture.handle_link(true);
    fixture.run(1000);
    assert_eq!(fixture.sent.len(), 3);
    assert_eq!(fixture.verdicts, [(140, ProbeVerdict::Free)]);
}

#[test]
fn conflict_survives_the_loss_of_carrier() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.probe();
    fixture.handle_claim(ArpSender::Foreign(FOREIGN));
    fixture.handle_link(false);
    fixture.run(20_000);
    assert_eq!(fixture.verdicts.len(), 1);
    fixture.handle_link(true);
    fixture.run(20_010);
    // The machine does not count as gone if the link goes down during the search either.
    fixture.handle_link(false);
    fixture.run(40_000);
    assert_eq!(fixture.verdicts.len(), 1);
    fixture.handle_link(true);
    fixture.run(41_000);
    assert_eq!(fixture.verdicts.last(), Some(&(41_000, ProbeVerdict::Free)));
}

#[test]
fn a_bound_address_is_announced_when_the_carrier_returns() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.announce();
    fixture.run(1000);
    fixture.handle_link(false);
    assert_eq!(fixture.vip.due(), None);
    fixture.handle_claim(PEER);
    fixture.vip.defend(true);
    fixture.run(60_000);
    fixture.handle_claim(PEER);
    let before = fixture.announcement_times().len();
    assert_eq!(before, 3, "silent without carrier");
    fixture.handle_link(true);
    fixture.run(61_000);
    assert_eq!(fixture.announcement_times()[before..], [60_000, 60_040, 60_080]);
}

#[test]
fn late_timer_does_not_send_the_missed_announcements() {
    let mut fixture = Fixture::new(FAMILIES[0], 3);
    fixture.announce();
    fixture.now = 600_000;
    fixture.vip.handle_timer(fixture.at(), &mut fixture.jitter);
    fixture.drain();
    assert_eq!(fixture.announcement_times(), [0, 600_000]);
}

#[test]
fn unbound_vip_is_announced_once_unless_it_is_in_conflict() {
    for (address, frames) in [("192.168.0.33", 2), ("fd00::33", 1)] {
        let mut fixture = Fixture::new(address, 1);
        fixture.vip.announce_unbound(fixture.at());
        fixture.drain();
        fixture.run(60_000);
        assert_eq!(fixture.sent, [(0, SentFrame::Announcement)].repeat(frames));
        fixture.probe();
        fixture.handle_claim(ArpSender::Foreign(FOREIGN));
        fixture.sent.clear();
        fixture.vip.announce_unbound(fixture.at());
        fixture.drain();
        assert_eq!(fixture.sent, []);
    }
}
