//! Netstacks on a LAN with each other and with hosts that run smoltcp.

#[cfg(test)]
#[allow(unreachable_pub, reason = "a module of this test only")]
mod lan;
#[cfg(test)]
mod lists;
#[cfg(test)]
mod udp;

use kodo_netstack::{Event, Line, Mac, PathEndpoint, Transmit, VipIndex, limits};
use lan::{ECHO, LAN, Lan, config, mac, ms, with_witness};

const VIP: VipIndex = VipIndex(0);

fn ip(text: &str) -> core::net::IpAddr {
    text.parse().expect("an address")
}

/// A node that holds or wants both VIPs and has no targets.
fn pair_node() -> kodo_netstack::Config {
    config(&["192.168.0.18/24", "fd00::18/64"], &[], &["192.168.0.33", "fd00::33"], &[])
}

#[test]
fn pings_reach_targets_directly_and_through_gateways() {
    // Our addresses and gateways, the target, and what the other machine has.
    let none: &[&str] = &[];
    let v4 = &["192.168.0.18/24"][..];
    let v6 = &["fd00::18/64"][..];
    let two = &["10.0.0.1/8", "192.168.0.18/24"][..];
    for (addresses, gateways, target, host) in [
        (v4, none, "192.168.0.1", &["192.168.0.1/24"][..]),
        (v6, none, "fd00::1", &["fd00::1/64"]),
        (v6, none, "fe80::1", &["fe80::1/64", "fd00::1/64"]),
        (two, &["10.0.0.2"], "192.168.0.1", &["192.168.0.1/24"]),
        (v4, &["fd00::1", "192.168.0.1"], "8.8.8.8", &["8.8.8.8/0", "192.168.0.1/24"]),
    ] {
        let mut lan = Lan::new();
        lan.host(1, host);
        let node = lan.node(18, config(addresses, gateways, &[], &[target]));
        let start = lan.now;
        lan.run(ms(1000));
        let answers = lan.answered_pings(node);
        assert_eq!(answers.len(), 11, "{target}: {:?}", lan.events);
        assert!(answers.iter().zip(0..).all(|(sent, n)| *sent == start + ms(100) * n));
        assert_eq!(lan.frames_sent_by(node), 12, "one question, then pings only");
    }
}

#[test]
fn target_without_a_route_causes_no_frames() {
    let none: &[&str] = &[];
    for (gateways, target) in
        [(none, "10.0.0.1"), (&["10.0.0.254"], "10.0.0.1"), (&["192.168.0.1"], "fd00::1")]
    {
        let addresses = &["192.168.0.18/24"];
        let mut lan = Lan::new();
        let node = lan.node(18, config(addresses, gateways, &[], &[target]));
        lan.run(ms(10_000));
        assert_eq!(lan.frames_sent_by(node), 0);
        assert_eq!(lan.stack(node).poll_deadline(), None);
    }
}

#[test]
fn silent_target_is_resolved_once_a_second_until_it_appears() {
    let mut lan = Lan::new();
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(9_950));
    assert_eq!(lan.frames_sent_by(node), 10);
    lan.host(1, &["192.168.0.1/24"]);
    lan.run(ms(100));
    let [sent] = lan.answered_pings(node)[..] else { panic!("{:?}", lan.events) };
    assert_eq!(sent, ms(20_000), "the ping went with the answer to the question");
}

#[test]
fn a_gateway_that_is_replaced_is_found_again() {
    let mut lan = Lan::new();
    let old = lan.host(1, &["192.168.0.1/24"]);
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(5_000));
    lan.unplugged.push(old);
    lan.host(2, &["192.168.0.1/24"]);
    let change = lan.now;
    lan.run(ms(3_000));
    let back = lan.answered_pings(node).into_iter().find(|sent| *sent > change);
    assert!(back.is_some_and(|sent| sent <= change + ms(1_200)), "{back:?}");
}

#[test]
fn a_ping_lost_on_the_way_is_not_answered_by_the_next_one() {
    let mut lan = Lan::new();
    let host = lan.host(1, &["192.168.0.1/24"]);
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(250));
    lan.unplugged.push(host);
    lan.run(ms(300));
    lan.unplugged.clear();
    lan.run(ms(300));
    let times: Vec<_> =
        lan.answered_pings(node).iter().map(std::time::Duration::as_millis).collect();
    assert_eq!(times, [10_000, 10_100, 10_200, 10_600, 10_700, 10_800]);
}

#[test]
fn answer_that_is_twenty_seconds_late_is_reported_and_dated_to_the_boot() {
    let mut lan = Lan::new();
    let host = lan.host(1, &["192.168.0.1/24"]);
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(50));
    let mut late = lan.frames.iter().rfind(|(_, from, _)| *from == host).unwrap().2.clone();
    lan.unplugged.push(host);
    lan.run(ms(30_000));
    // The answer to the request that left ten seconds after the first.
    // Byte 41 is the low byte of the sequence number.
    late[41] += 100;
    fix_checksums(&mut late);
    lan.deliver(node, &late);
    lan.settle();
    assert_eq!(lan.answered_pings(node), [ms(10_000), ms(0)]);
}

#[test]
fn duplicate_and_foreign_echo_replies_are_ignored() {
    let mut lan = Lan::new();
    let host = lan.host(1, &["192.168.0.1/24"]);
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(50));
    let reply = lan.frames.iter().rfind(|(_, from, _)| *from == host).unwrap().2.clone();
    assert_eq!(lan.answered_pings(node).len(), 1);
    // Again, as a duplicating or replaying network would.
    lan.deliver(node, &reply);
    lan.settle();
    assert_eq!(lan.answered_pings(node).len(), 1);
    // Each field that makes it ours, with both checksums corrected for the change.
    // The offsets are those of source, destination, identifier, sequence number and data.
    for at in [26, 30, 38, 40, 42] {
        lan.run(ms(100));
        let mut forged = lan.frames.iter().rfind(|(_, from, _)| *from == host).unwrap().2.clone();
        lan.unplugged.push(host);
        lan.run(ms(100));
        lan.unplugged.clear();
        // What the lost answer would have looked like, but for one word.
        forged[41] += 1;
        forged[at + 1] ^= 4;
        fix_checksums(&mut forged);
        let before = lan.answered_pings(node).len();
        lan.deliver(node, &forged);
        lan.settle();
        assert_eq!(lan.answered_pings(node).len(), before, "byte {at}");
        forged[at + 1] ^= 4;
        fix_checksums(&mut forged);
        lan.deliver(node, &forged);
        lan.settle();
        let answers = lan.answered_pings(node);
        assert_eq!(answers.len(), before + 1, "and without the change it counts");
        let asked = lan.now - ms(50);
        assert_eq!(answers.last(), Some(&asked), "as of when it was asked");
    }
    assert_eq!(lan.stack(node).counters().malformed, 0, "checksums held throughout");
}

/// Makes both checksums of an ICMPv4 frame fit.
fn fix_checksums(frame: &mut [u8]) {
    use smoltcp::wire::{Icmpv4Packet, Ipv4Packet};
    Ipv4Packet::new_unchecked(&mut frame[14..34]).fill_checksum();
    Icmpv4Packet::new_unchecked(&mut frame[34..50]).fill_checksum();
}

#[test]
fn pings_pause_without_carrier_and_resume_at_once() {
    let mut lan = Lan::new();
    lan.host(1, &["192.168.0.1/24"]);
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(1_000));
    let now = lan.now;
    lan.stack(node).handle_carrier(now, LAN, false);
    let before = lan.frames_sent_by(node);
    lan.run(ms(10_000));
    assert_eq!(lan.frames_sent_by(node), before);
    let now = lan.now;
    lan.stack(node).handle_carrier(now, LAN, true);
    lan.settle();
    assert_eq!(lan.answered_pings(node).last(), Some(&now));
}

#[test]
fn a_gateway_replaced_while_the_cable_was_out_is_found_at_once() {
    let mut lan = Lan::new();
    let old = lan.host(1, &["192.168.0.1/24"]);
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.run(ms(1_000));
    let now = lan.now;
    lan.stack(node).handle_carrier(now, LAN, false);
    lan.unplugged.push(old);
    lan.host(2, &["192.168.0.1/24"]);
    lan.run(ms(10));
    let now = lan.now;
    lan.stack(node).handle_carrier(now, LAN, true);
    lan.settle();
    assert_eq!(lan.answered_pings(node).last(), Some(&now));
}

#[test]
fn new_device_is_unusable_until_it_reports_carrier() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let now = lan.now;
    lan.stack(a).handle_port(now, LAN, None);
    lan.stack(a).handle_port(now, LAN, Some(mac(77)));
    assert!(!lan.stack(a).send(ms(0), PathEndpoint::Port(LAN), b"beat"));
    lan.stack(a).handle_carrier(now, LAN, true);
    assert!(lan.stack(a).send(ms(0), PathEndpoint::Port(LAN), b"beat"));
}

#[test]
fn heartbeats_cross_the_lan_whatever_their_length() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let b = lan.node(19, pair_node());
    for len in [1, 41, 42, 43, limits::FRAME, limits::FRAME + 1, limits::HEARTBEAT] {
        let payload = vec![0xab; len];
        assert!(lan.stack(a).send(ms(0), PathEndpoint::Port(LAN), &payload));
        lan.settle();
        assert_eq!(lan.heartbeats.pop(), Some((b, Some(mac(18)), payload)));
    }
    assert!(lan.frames.iter().all(|(_, _, frame)| frame.len() >= 60), "no runts");
}

#[test]
fn a_heartbeat_that_cannot_leave_is_refused_and_counted() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let now = lan.now;
    let stack = lan.stack(a);
    assert!(!stack.send(ms(0), PathEndpoint::Port(LAN), &[]));
    assert!(!stack.send(ms(0), PathEndpoint::Port(LAN), &[0; limits::HEARTBEAT + 1]));
    assert!(stack.send(ms(0), PathEndpoint::Port(LAN), b"the link goes before it leaves"));
    stack.handle_carrier(now, LAN, false);
    assert_eq!(stack.poll_transmit(), None);
    assert!(!stack.send(ms(0), PathEndpoint::Port(LAN), b"beat"));
    stack.handle_port(now, LAN, None);
    stack.handle_carrier(now, LAN, true);
    assert!(!stack.send(ms(0), PathEndpoint::Port(LAN), b"beat"));
    assert_eq!(stack.counters().unsent, 5);
}

#[test]
fn full_heartbeat_queue_drops_the_oldest() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let count = u8::try_from(limits::HEARTBEATS).unwrap() + 3;
    for beat in 0..count {
        assert!(lan.stack(a).send(ms(0), PathEndpoint::Line(Line(0)), &[beat]));
    }
    assert_eq!(lan.stack(a).counters().unsent, 3);
    for beat in 3..count {
        let Some(Transmit::Line(Line(0), line)) = lan.stack(a).poll_transmit() else {
            panic!("fewer than were kept");
        };
        let mut bytes = &line[..];
        assert_eq!(lan.stack(a).handle_serial(Line(0), &mut bytes), Some(&[beat][..]));
    }
    assert_eq!(lan.stack(a).poll_transmit(), None);
}

#[test]
fn noise_on_a_line_is_counted_by_line() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let mut bytes = &[1, 2, 3, 0, 9, 9, 0][..];
    assert_eq!(lan.stack(a).handle_serial(Line(0), &mut bytes), None);
    let counters = lan.stack(a).counters();
    assert_eq!((counters.noise, counters.broken), (5, 2));
}

#[test]
fn ipv6_conflict_with_an_ordinary_host_is_detected() {
    // smoltcp answers solicitations only when they come from an address, so this is the
    // question of a node that already announced.
    let mut lan = Lan::new();
    let node = lan.node(18, pair_node());
    lan.host(9, &["fd00::33/64"]);
    let now = lan.now;
    lan.stack(node).announce(now, VipIndex(1));
    lan.run(ms(100));
    assert_eq!(lan.events_of(node), [Event::AddressTaken(VipIndex(1), ip("fd00::33"), mac(9))]);
    assert_eq!(lan.stack(node).foreign_host(VipIndex(1)), Some((ip("fd00::33"), mac(9))));
}

#[test]
fn two_nodes_that_announce_one_vip_detect_the_conflict() {
    for vip in [VIP, VipIndex(1)] {
        let address = pair_node().vips.addresses(vip)[0];
        let mut lan = Lan::new();
        let a = lan.node(18, pair_node());
        let b = lan.node(19, pair_node());
        let now = lan.now;
        lan.stack(a).learn_member(mac(19));
        lan.stack(a).announce(now, vip);
        lan.run(ms(1_000));
        let now = lan.now;
        lan.stack(b).announce(now, vip);
        lan.settle();
        assert_eq!(lan.events_of(a), [Event::Conflict(vip, address, mac(19))]);
        assert!(lan.stack(a).is_member(mac(19)));
        assert_eq!(lan.events_of(b), [], "a may not defend the VIP yet");
        lan.run(ms(1_000));
        // Now it may.
        lan.stack(a).defend(vip, true);
        let now = lan.now;
        lan.stack(b).announce(now, vip);
        lan.run(ms(1));
        assert_eq!(
            lan.events_of(b),
            [Event::AddressTaken(vip, address, mac(18))],
            "b does not know that a is a member"
        );
    }
}

#[test]
fn simultaneous_searches_of_members_both_report_free() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let b = lan.node(19, pair_node());
    for (node, other) in [(a, 19), (b, 18)] {
        let now = lan.now;
        lan.stack(node).learn_member(mac(other));
        lan.stack(node).probe(now, VIP);
    }
    lan.run(ms(1_000));
    assert_eq!(
        (lan.events_of(a), lan.events_of(b)),
        (vec![Event::AddressFree(VIP)], vec![Event::AddressFree(VIP)])
    );
}

#[test]
fn probe_of_a_foreign_host_counts_as_a_claim() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let foreign_host = lan.node(19, pair_node());
    let now = lan.now;
    lan.stack(a).probe(now, VIP);
    lan.settle();
    lan.stack(foreign_host).probe(now, VIP);
    lan.settle();
    assert_eq!(lan.events_of(a), [Event::AddressTaken(VIP, ip("192.168.0.33"), mac(19))]);
}

#[test]
fn own_reflected_frames_are_not_claims() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let now = lan.now;
    lan.stack(a).probe(now, VIP);
    lan.run(ms(1));
    lan.stack(a).announce(now, VIP);
    lan.run(ms(10_000));
    for (_, _, frame) in lan.frames.clone() {
        lan.deliver(a, &frame);
    }
    let now = lan.now;
    lan.stack(a).withdraw(now, VIP);
    lan.stack(a).probe(now, VIP);
    for (_, _, frame) in lan.frames.clone() {
        lan.deliver(a, &frame);
    }
    lan.run(ms(1_000));
    assert_eq!(lan.events_of(a), [Event::AddressFree(VIP)]);
}

#[test]
fn address_probe_ignores_claims_for_other_vips_and_on_other_ports() {
    let mut lan = Lan::new();
    let mut with_two_ports = pair_node();
    with_two_ports.ports.push(with_two_ports.ports[0].clone()).unwrap();
    let a = lan.node(18, with_two_ports);
    let other = kodo_netstack::Port(1);
    let claim = kodo_netstack::packet::announce_request(mac(9), "192.168.0.33".parse().unwrap());
    let now = lan.now;
    lan.stack(a).handle_port(now, other, Some(mac(20)));
    lan.stack(a).handle_carrier(now, other, true);
    lan.stack(a).probe(now, VIP);
    lan.stack(a).probe(now, VipIndex(1));
    lan.stack(a).handle_packet(now, other, &claim);
    lan.settle();
    assert_eq!(lan.events_of(a), []);
    lan.deliver(a, &claim);
    lan.run(ms(1_000));
    assert_eq!(
        lan.events_of(a),
        [Event::AddressTaken(VIP, ip("192.168.0.33"), mac(9)), Event::AddressFree(VipIndex(1))]
    );
}

#[test]
fn a_new_device_in_a_port_is_announced_with_its_own_address() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let now = lan.now;
    lan.stack(a).announce(now, VIP);
    lan.run(ms(60_000));
    lan.frames.clear();
    let now = lan.now;
    lan.stack(a).handle_port(now, LAN, Some(mac(77)));
    lan.settle();
    assert!(lan.frames.len() >= 2);
    assert!(lan.frames.iter().all(|(_, _, frame)| frame[6..12] == mac(77).0));
}

#[test]
fn an_idle_stack_wants_no_timer() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    assert_eq!(lan.stack(a).poll_deadline(), None);
    let now = lan.now;
    lan.stack(a).probe(now, VIP);
    assert!(lan.stack(a).poll_deadline().is_some());
    lan.run(ms(12_000));
    assert_eq!(lan.stack(a).poll_deadline(), None);
}

#[test]
fn full_member_table_drops_the_oldest() {
    let mut lan = Lan::new();
    let a = lan.node(18, pair_node());
    let numbered = |n: usize| Mac([2, 0, 0, 0, 1, u8::try_from(n).unwrap()]);
    for n in 0..=limits::MEMBERS {
        lan.stack(a).learn_member(numbered(n));
        lan.stack(a).learn_member(numbered(n));
    }
    assert!(!lan.stack(a).is_member(numbered(0)));
    assert!(lan.stack(a).is_member(numbered(1)));
    assert!(lan.stack(a).is_member(numbered(limits::MEMBERS)));
}

#[test]
fn one_target_that_answers_is_enough() {
    let mut lan = Lan::new();
    lan.host(2, &["192.168.0.2/24"]);
    let targets = &["192.168.0.1", "192.168.0.2"];
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], targets));
    lan.run(ms(500));
    assert!(!lan.events_of(node).is_empty());
}

#[test]
fn witness_is_reached_directly_and_through_a_gateway() {
    let none: &[&str] = &[];
    let v4 = &["192.168.0.18/24"][..];
    let v6 = &["fd00::18/64"][..];
    for (addresses, gateways, witness, host) in [
        (v4, none, "192.168.0.5", &["192.168.0.5/24"][..]),
        (v6, none, "fd00::5", &["fd00::5/64"]),
        (v4, &["192.168.0.1"], "8.8.8.8", &["8.8.8.8/0", "192.168.0.1/24"]),
    ] {
        let mut lan = Lan::new();
        lan.host(5, host);
        let node = lan.node(18, with_witness(addresses, gateways, witness));
        for question in [&b"one"[..], b"two", &[3; limits::DATAGRAM]] {
            let now = lan.now;
            assert!(lan.stack(node).send_witness(now, question));
            lan.run(ms(100));
            assert_eq!(lan.witness_answers.pop(), Some((node, question.to_vec())), "{witness}");
        }
        assert_eq!(lan.frames_sent_by(node), 4, "one question for its address, then three");
        assert_eq!(lan.stack(node).counters().unsent, 0);
    }
}

#[test]
fn only_the_newest_question_waits_for_an_unresolved_witness() {
    let mut lan = Lan::new();
    let node = lan.node(18, with_witness(&["192.168.0.18/24"], &[], "192.168.0.5"));
    for question in [b"one", b"two"] {
        let now = lan.now;
        assert!(lan.stack(node).send_witness(now, question));
        lan.run(ms(1_000));
    }
    assert_eq!(lan.frames_sent_by(node), 2, "only unanswered ARP requests");
    assert_eq!(lan.stack(node).counters().unsent, 1);
    lan.host(5, &["192.168.0.5/24"]);
    let now = lan.now;
    assert!(lan.stack(node).send_witness(now, b"three"));
    lan.run(ms(1));
    assert_eq!(lan.witness_answers, [(node, b"three".to_vec())]);
}

#[test]
fn a_question_that_cannot_leave_is_refused_and_not_kept() {
    let mut lan = Lan::new();
    lan.host(5, &["192.168.0.5/24"]);
    let near = lan.node(18, with_witness(&["192.168.0.18/24"], &[], "192.168.0.5"));
    let far = lan.node(19, with_witness(&["192.168.0.19/24"], &[], "10.0.0.5"));
    let none = lan.node(20, pair_node());
    let now = lan.now;
    let long = [1; limits::DATAGRAM + 1];
    for (node, question) in [(near, &b""[..]), (near, &long), (far, b"one"), (none, b"one")] {
        assert!(!lan.stack(node).send_witness(now, question));
    }
    lan.stack(near).handle_carrier(now, LAN, false);
    assert!(!lan.stack(near).send_witness(now, b"one"));
    lan.stack(near).handle_carrier(now, LAN, true);
    lan.run(ms(1_000));
    assert_eq!(lan.frames_sent_by(near), 0);
    assert!(lan.witness_answers.is_empty());
}

#[test]
fn witness_answer_needs_the_right_addresses_and_ports() {
    use kodo_netstack::packet::datagram;
    let mut lan = Lan::new();
    let node = lan.node(18, with_witness(&["192.168.0.18/24"], &[], "192.168.0.5"));
    let ip = |text: &str| text.parse().unwrap();
    let ours = limits::WITNESS_PORT;
    let right = ("192.168.0.5", "192.168.0.18", (ECHO, ours));
    let wrong = [
        ("192.168.0.6", right.1, right.2),
        (right.0, "192.168.0.19", right.2),
        (right.0, right.1, (ECHO + 1, ours)),
        (right.0, right.1, (ECHO, ours + 1)),
    ];
    for (from, to, ports) in wrong.into_iter().chain([right]) {
        let macs = (mac(5), mac(18));
        let frame = datagram(macs, (ip(from), ip(to)), ports, b"yes").unwrap();
        lan.deliver(node, &frame);
    }
    assert_eq!(lan.witness_answers, [(node, b"yes".to_vec())]);
}

#[test]
fn new_configuration_keeps_unchanged_vips_and_drops_old_addresses() {
    let addresses = &["192.168.0.18/24"][..];
    let mut lan = Lan::new();
    let node = lan.node(18, config(addresses, &[], &["192.168.0.33"], &[]));
    let now = lan.now;
    lan.stack(node).announce(now, VIP);
    lan.run(ms(300));
    let before = lan.frames_sent_by(node);
    // the first goes on as it is, the second is new: on a live port it can be searched for
    let both = config(addresses, &[], &["192.168.0.33", "192.168.0.34"], &[]);
    let now = lan.now;
    lan.stack(node).adopt(now, &both);
    lan.run(ms(300));
    assert_eq!(lan.frames_sent_by(node), before, "nothing is announced anew");
    let now = lan.now;
    lan.stack(node).probe(now, VipIndex(1));
    lan.run(ms(300));
    assert!(lan.events_of(node).contains(&Event::AddressFree(VipIndex(1))));
    // the first has another address now: the old one is no longer announced
    let moved = config(addresses, &[], &["192.168.0.35", "192.168.0.34"], &[]);
    let now = lan.now;
    let before = lan.frames.len();
    lan.stack(node).adopt(now, &moved);
    lan.run(ms(40_000));
    let old = "192.168.0.33".parse::<std::net::Ipv4Addr>().unwrap().octets();
    let names_it = |frame: &[u8]| frame.windows(4).any(|bytes| bytes == old);
    assert!(!lan.frames[before..].iter().any(|(_, _, frame)| names_it(frame)));
    assert!(lan.stack(node).is_stale(VIP), "the new address is free, and waits to be bound");
}

#[test]
fn pings_are_rarer_until_their_answers_count_for_the_lease() {
    let mut lan = Lan::new();
    let node = lan.node(18, config(&["192.168.0.18/24"], &[], &[], &["192.168.0.1"]));
    lan.host(1, &["192.168.0.1/24"]);
    lan.run(ms(50));
    let first = lan.answered_pings(node)[0];
    lan.stack(node).slow_down_pings(first + ms(430), ms(200));
    lan.run(ms(600));
    let sent: Vec<_> =
        lan.answered_pings(node).iter().map(|sent| sent.saturating_sub(first)).collect();
    assert_eq!(sent, [0, 200, 400, 430, 530, 630].map(ms));
}
