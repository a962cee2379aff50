//! Tests of the gate: the verdict on each kind of frame, and the effect on a virtual cable.

use cable::Cable;

use super::*;
use crate::clock;

mod cable;
mod frames;

use frames::*;

/// The EtherType of heartbeats.
const HEARTBEAT_TYPE: u16 = 0x88b5;
/// The IP protocol number.
const TCP: u8 = 6;

/// A gate, or `None` with a message if this kernel supports none.
fn load_gate(vips: &[IpAddr]) -> Option<(Gate, Slots)> {
    if !kodo_tests_support::skip::require_root() {
        return None;
    }
    if let Err(error) = check_kernel_support() {
        kodo_tests_support::skip::skip(&format!(
            "this kernel has no BPF hooks on NICs (tcx): {error}"
        ));
        return None;
    }
    let gate = Gate::load(with_slots(vips)).unwrap();
    let deadlines = Slots::map(gate.slots()).unwrap();
    Some((gate, deadlines))
}

/// Each address in a slot of its own.
fn with_slots(vips: &[IpAddr]) -> Addresses {
    vips.iter().copied().zip(0..).collect()
}

fn vips() -> [IpAddr; 2] {
    [VIP4.into(), VIP6.into()]
}

/// `Gate::renew` adds and removes VIPs, and an unchanged VIP keeps its deadline.
#[test]
#[ignore = "needs root"]
fn other_vips_where_it_stands() {
    let Some((mut gate, deadlines)) = load_gate(&[VIP4.into()]) else {
        return;
    };
    let other = std::net::Ipv4Addr::new(192, 168, 0, 99);
    let passes = |gate: &Gate, vip| gate.try_frame(false, &arp(false, vip, CLIENT4), 1).unwrap().0;
    let until = clock::boottime() + Duration::from_secs(60);
    deadlines.set(0, until);
    assert!(passes(&gate, VIP4) && passes(&gate, other), "the other address is not a VIP yet");
    gate.renew(with_slots(&[VIP4.into(), other.into()])).unwrap();
    assert!(passes(&gate, VIP4), "it keeps its place and its deadline");
    assert!(!passes(&gate, other), "closed until its deadline is set");
    deadlines.set(1, until);
    assert!(passes(&gate, other));
    deadlines.set(0, Duration::ZERO);
    assert!(!passes(&gate, VIP4));
    gate.renew(with_slots(&[other.into()])).unwrap();
    assert!(passes(&gate, VIP4), "no longer a VIP");
}

/// Frames that belong to a VIP: whether incoming, the frame, and its name.
fn vip_frames() -> Vec<(bool, Vec<u8>, &'static str)> {
    let inward = true;
    let outward = false;
    vec![
        (inward, ipv4(CLIENT4, VIP4, TCP, &[0; 20]), "TCP to the VIP"),
        (inward, ipv4(CLIENT4, VIP4, 1, &[8; 8]), "ping of the VIP"),
        (inward, ipv6(CLIENT6, VIP6, TCP, &[0; 20]), "TCP to the VIP"),
        (outward, arp(false, VIP4, CLIENT4), "I have the VIP"),
        (outward, arp(true, VIP4, VIP4), "an announcement"),
        (outward, arp(true, VIP4, CLIENT4), "the VIP asks"),
        (outward, ipv4(VIP4, CLIENT4, TCP, &[0; 20]), "TCP of the VIP"),
        (outward, ipv6(VIP6, CLIENT6, TCP, &[0; 20]), "TCP of the VIP"),
        (outward, advertisement(STATIC6, VIP6), "the VIP lives here"),
        (outward, advertisement(VIP6, VIP6), "the VIP lives here"),
    ]
}

/// Frames that do not belong to a VIP, in either direction.
fn other_frames() -> Vec<(Vec<u8>, &'static str)> {
    let unspecified = "0.0.0.0".parse().unwrap();
    vec![
        (ethernet(HEARTBEAT_TYPE, b"heartbeat"), "a heartbeat"),
        (ethernet(0x0806, b"short"), "a short ARP packet"),
        (ethernet(0x8100, &[0, 5]), "a tag and nothing else"),
        (arp(true, CLIENT4, STATIC4), "who has the static address?"),
        (arp(false, STATIC4, CLIENT4), "I have the static address"),
        (arp(true, unspecified, STATIC4), "a probe"),
        (ipv4(CLIENT4, STATIC4, TCP, &[0; 20]), "TCP"),
        (ipv4(STATIC4, CLIENT4, TCP, &[0; 20]), "TCP"),
        (ipv6(CLIENT6, STATIC6, TCP, &[0; 20]), "TCP"),
        (ipv6(STATIC6, CLIENT6, 58, &[128; 32]), "a ping"),
        (solicitation(CLIENT6, STATIC6), "who has the static address?"),
        (advertisement(STATIC6, STATIC6), "it lives here"),
    ]
}

#[test]
#[ignore = "needs root"]
fn an_open_gate_passes_everything_and_a_closed_one_all_but_the_vip() {
    let Some((gate, deadlines)) = load_gate(&vips()) else {
        return;
    };
    let passes = |inward, frame: &[u8]| gate.try_frame(inward, frame, 1).unwrap().0;
    for (inward, frame, what) in vip_frames() {
        assert!(!passes(inward, &frame), "closed at first: {what}");
        for tags in [&[0x8100][..], &[0x88a8], &[0x8100, 0x8100]] {
            assert!(!passes(inward, &tagged(&frame, tags)), "{tags:x?}: {what}");
        }
    }
    // A node may always probe whether another machine has its VIP.
    let unspecified = "0.0.0.0".parse().unwrap();
    assert!(passes(false, &arp(true, unspecified, VIP4)));
    assert!(passes(false, &solicitation("::".parse().unwrap(), VIP6)));
    // PID 1 must see the claims and probes of other machines.
    assert!(passes(true, &arp(true, VIP4, VIP4)));
    assert!(passes(true, &solicitation("::".parse().unwrap(), VIP6)));
    assert!(passes(true, &advertisement(VIP6, VIP6)));
    for (frame, what) in other_frames() {
        assert!(passes(true, &frame) && passes(false, &frame), "{what}");
    }

    for slot in [0, 1] {
        deadlines.set(slot, clock::boottime() + Duration::from_secs(60));
    }
    for (inward, frame, what) in vip_frames() {
        assert!(passes(inward, &frame), "open: {what}");
        assert!(passes(inward, &tagged(&frame, &[0x8100])), "open: {what}");
    }
    // Each VIP has its own deadline.
    deadlines.set(1, clock::boottime());
    assert!(passes(true, &ipv4(CLIENT4, VIP4, TCP, &[0; 20])));
    assert!(!passes(true, &ipv6(CLIENT6, VIP6, TCP, &[0; 20])));
}

#[test]
#[ignore = "needs root"]
fn a_vip_that_is_only_announced_resolves_and_passes_nothing_else() {
    let Some((gate, deadlines)) = load_gate(&vips()) else {
        return;
    };
    let passing = |until| {
        deadlines.set_announced(0, until);
        deadlines.set_announced(1, until);
        let frames = vip_frames().into_iter();
        let passed =
            frames.filter(|(inward, frame, _)| gate.try_frame(*inward, frame, 1).unwrap().0);
        passed.map(|(_, _, what)| what).collect::<Vec<_>>()
    };
    let arp = ["I have the VIP", "an announcement", "the VIP asks"];
    let ndp = ["the VIP lives here"; 2];
    assert_eq!(passing(clock::boottime() + Duration::from_secs(60)), [&arp[..], &ndp].concat());
    assert_eq!(passing(clock::boottime()), [""; 0]);
}

/// A gate closes exactly at its deadline.
#[test]
#[ignore = "needs root"]
fn a_gate_closes_by_itself_and_not_before() {
    let Some((gate, deadlines)) = load_gate(&vips()) else {
        return;
    };
    let frame = ipv4(CLIENT4, VIP4, TCP, &[0; 20]);
    for _ in 0..20 {
        let until = clock::boottime() + Duration::from_millis(3);
        deadlines.set(0, until);
        loop {
            let before = clock::boottime();
            let passes = gate.try_frame(true, &frame, 1).unwrap().0;
            let after = clock::boottime();
            assert!(passes || after >= until, "closed before its time");
            assert!(!passes || before < until, "open after its time");
            if !passes {
                break;
            }
        }
    }
}

/// The programs return a verdict for a frame that is truncated at any length.
#[test]
#[ignore = "needs root"]
fn frames_of_every_length_are_judged() {
    let Some((gate, _deadlines)) = load_gate(&vips()) else {
        return;
    };
    for (inward, frame, what) in vip_frames() {
        for frame in [frame.clone(), tagged(&frame, &[0x8100, 0x88a8])] {
            let passes = |len: usize| match gate.try_frame(inward, &frame[..len], 1) {
                Ok((passes, _)) => passes,
                // The kernel refuses a test frame that is shorter than its network header. The
                // tests on a cable cover those.
                Err(error) if crate::errno(&error) == libc::EINVAL => true,
                Err(error) => panic!("{what}: {error}"),
            };
            assert!(!passes(frame.len()), "{what}");
            (14..frame.len()).for_each(|len| {
                passes(len);
            });
        }
    }
}

/// Truncated frames neither open a gate nor disturb the static addresses.
#[test]
#[ignore = "needs root"]
fn on_a_wire_short_frames_hurt_nobody() {
    with_cable(|gate, _deadlines, cable| {
        let _attached = gate.attach(cable.nic()).unwrap();
        for (_, frame, _) in vip_frames() {
            for frame in [frame.clone(), tagged(&frame, &[0x8100, 0x88a8])] {
                for len in 14..frame.len() {
                    cable.send(&frame[..len]);
                }
            }
        }
        assert!(answers(cable, VIP4, VIP6).is_empty());
        assert_eq!(answers(cable, STATIC4, STATIC6), ALL_ANSWERS);
    });
}

#[test]
#[ignore = "needs root"]
fn more_vips_than_slots_are_refused() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let many = (0..).map(|n| (std::net::Ipv4Addr::from_bits(n).into(), 0)).take(ADDRESSES + 1);
    let error = Gate::load(many.collect()).unwrap_err();
    assert_eq!(crate::errno(&error), libc::E2BIG);
}

/// Runs a test with a node's port, which has static addresses and the VIPs, and a client at the
/// other end of the cable.
fn with_cable(test: impl FnOnce(&Gate, &Slots, &Cable) + Send + 'static) {
    // In a thread, because the other tests need their network.
    kodo_tests_support::skip::in_thread(|| {
        let Some((gate, deadlines)) = load_gate(&vips()) else {
            return;
        };
        crate::process::unshare_network().unwrap();
        let Some(cable) = Cable::new() else {
            return;
        };
        test(&gate, &deadlines, &cable);
    });
}

/// Sends every kind of question about an address. Returns the kinds that were answered.
fn answers(cable: &Cable, v4: std::net::Ipv4Addr, v6: Ipv6Addr) -> Vec<&'static str> {
    let mut answered = Vec::new();
    for (what, question, answer) in questions(cable.mac(), v4, v6) {
        cable.send(&question);
        if cable.sees(|frame| answer(frame)) {
            answered.push(what);
        }
    }
    answered
}

const ALL_ANSWERS: [&str; 6] = ["ARP", "ping", "TCP", "ND", "ping6", "TCP6"];

#[test]
#[ignore = "needs root"]
fn on_a_wire_a_vip_is_silent_from_its_deadline_on() {
    with_cable(|gate, deadlines, cable| {
        // Fills the client's neighbour entry, and checks that the machine answers at all.
        assert_eq!(answers(cable, STATIC4, STATIC6), ALL_ANSWERS, "no gate");
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS, "no gate");
        let attached = gate.attach(cable.nic()).unwrap();
        assert!(answers(cable, VIP4, VIP6).is_empty(), "closed at first");
        let open = |time| {
            for slot in [0, 1] {
                deadlines.set(slot, clock::boottime() + Duration::from_millis(time));
            }
        };
        open(60_000);
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS, "open");
        open(0);
        assert!(answers(cable, VIP4, VIP6).is_empty(), "closed at once");
        open(30);
        cable.send(&arp(true, CLIENT4, VIP4));
        assert!(cable.sees(|frame| claims_address(frame, VIP4.into())));
        std::thread::sleep(Duration::from_millis(31));
        assert!(answers(cable, VIP4, VIP6).is_empty(), "closed by itself");
        assert_eq!(answers(cable, STATIC4, STATIC6), ALL_ANSWERS, "untouched");
        drop(attached);
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS, "taken off");
    });
}

#[test]
#[ignore = "needs root"]
fn on_a_wire_a_deferred_port_of_a_vip_answers_no_new_client() {
    with_cable(|gate, _, cable| {
        let defer =
            |port| gate.defer(&[DeferredPort { port, users: [0; 2] }], &[cable.nic()]).unwrap();
        assert_eq!(answers(cable, STATIC4, STATIC6), ALL_ANSWERS, "no deferral");
        let _other = defer(81);
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS, "another port");
        let deferral = defer(80);
        assert_eq!(answers(cable, VIP4, VIP6), ["ARP", "ping", "ND", "ping6"]);
        assert_eq!(answers(cable, STATIC4, STATIC6), ALL_ANSWERS, "no VIP");
        drop(deferral);
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS, "over");
    });
}

#[test]
#[ignore = "needs root"]
fn on_a_wire_nothing_leaves_from_a_closed_vip() {
    with_cable(|gate, deadlines, cable| {
        let _attached = gate.attach(cable.nic()).unwrap();
        // Frames that the machine sends unasked: from a service's socket and from PID 1's.
        let service = std::net::UdpSocket::bind((VIP4, 0)).unwrap();
        let pid1_socket = cable.pid1_socket();
        let send_all = || {
            cable.send(&arp(true, CLIENT4, STATIC4));
            service.send_to(b"news", (CLIENT4, 9)).unwrap();
            // While the gate is closed, sending fails as with a full queue.
            let announced = pid1_socket.send(&arp(true, VIP4, VIP4)).is_ok();
            pid1_socket.send(&arp(true, "0.0.0.0".parse().unwrap(), VIP4)).unwrap();
            pid1_socket.send(&ethernet(HEARTBEAT_TYPE, b"heartbeat")).unwrap();
            (announced, cable.take_frames())
        };
        let count_of_type = |frames: &[Vec<u8>], kind: u16| {
            let kind = kind.to_be_bytes();
            frames.iter().filter(|frame| frame[12..14] == kind).count()
        };
        let (announced, silent) = send_all();
        assert!(!announced);
        let claims = silent.iter().filter(|frame| claims_address(frame, VIP4.into()));
        assert_eq!(claims.count(), 0);
        assert_eq!(
            (count_of_type(&silent, HEARTBEAT_TYPE), count_of_type(&silent, 0x0806)),
            (1, 3),
            "{silent:x?}"
        );
        deadlines.set(0, clock::boottime() + Duration::from_secs(60));
        let (announced, open) = send_all();
        assert!(announced);
        let claims = open.iter().filter(|frame| claims_address(frame, VIP4.into()));
        assert!(claims.count() >= 2, "{open:x?}");
        assert_eq!(count_of_type(&open, HEARTBEAT_TYPE), 1);
    });
}

/// Another node.
const OTHER_NODE: [u8; 6] = [2, 0, 0, 0, 0, 2];

/// In a planned move, each TCP segment is answered here, forwarded to the other node, or dropped.
#[test]
#[ignore = "needs root"]
fn on_a_wire_a_vip_changes_hands() {
    with_cable(|gate, slots, cable| {
        let _attached = gate.attach(cable.nic()).unwrap();
        let later = clock::boottime() + Duration::from_secs(60);
        let set = |open: bool, neighbour, shared: bool| {
            let until = |yes| if yes { later } else { Duration::ZERO };
            for slot in [0, 1] {
                slots.share(slot, neighbour, until(shared));
                slots.set(slot, until(open));
            }
        };
        // Fills the client's neighbour entries, and starts two services.
        set(true, None, false);
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS);
        let _services = [IpAddr::from(VIP4), VIP6.into()]
            .map(|vip| std::net::TcpListener::bind((vip, 80)).unwrap());
        let mac = cable.mac();
        // The result for a segment: answered here, forwarded to the other node, or dropped.
        let handled_at = |from, port, flags| {
            let both = tcp(from, mac, port, flags).map(|segment| {
                cable.send(&segment);
                let vips = vips();
                let onward = [&OTHER_NODE[..], &mac, &segment[12..]].concat();
                let answered = |frame: &[u8]| vips.iter().any(|vip| claims_address(frame, *vip));
                let seen = cable.take_frames();
                let answer =
                    seen.iter().find(|frame| answered(frame) && !for_another_port(frame, port));
                match answer {
                    Some(_) => "here",
                    None if seen.contains(&onward) => "there",
                    None => "nowhere",
                }
            });
            assert_eq!(both[0], both[1], "IPv4 and IPv6");
            both[0]
        };
        assert_eq!(handled_at(MAC, 1, SYN), "here");

        // The VIP moves to the other node. The existing connection stays here.
        set(false, Some(OTHER_NODE), true);
        assert_eq!(handled_at(MAC, 1, SYN), "here", "the client repeats itself");
        assert_eq!(handled_at(MAC, 2, SYN), "there");
        assert_eq!(handled_at(MAC, 3, ACK), "there");
        assert_eq!(handled_at(OTHER_NODE, 2, SYN), "here", "the other one is not ready");
        assert!(answers(cable, VIP4, VIP6).is_empty(), "nothing else is answered");

        // The VIP comes from the other node. It is not open here yet; later it takes all new
        // connections.
        set(false, Some(OTHER_NODE), false);
        assert_eq!(handled_at(OTHER_NODE, 4, SYN), "there");
        assert_eq!(handled_at(MAC, 4, SYN), "nowhere");
        set(true, Some(OTHER_NODE), true);
        assert_eq!(handled_at(MAC, 4, SYN), "here");
        assert_eq!(handled_at(OTHER_NODE, 5, SYN), "here");
        assert_eq!(handled_at(MAC, 6, ACK), "there", "a connection of the other node");
        assert_eq!(handled_at(OTHER_NODE, 6, ACK), "here", "and not of that either");
        assert_eq!(answers(cable, VIP4, VIP6), ALL_ANSWERS);
        set(false, None, false);
        assert!(answers(cable, VIP4, VIP6).is_empty());
    });
}

/// ARP about a VIP reaches PID 1's socket while the gate is closed.
#[test]
#[ignore = "needs root"]
fn pid_1_hears_questions_about_a_closed_vip() {
    with_cable(|gate, _deadlines, cable| {
        let _attached = gate.attach(cable.nic()).unwrap();
        let pid1_socket = cable.pid1_socket();
        cable.send(&arp(true, CLIENT4, VIP4));
        cable.send(&arp(true, VIP4, VIP4));
        let mut buffer = [0; 2048];
        for _ in 0..2 {
            let end = clock::boottime() + Duration::from_secs(5);
            let len = loop {
                match pid1_socket.receive(&mut buffer) {
                    Ok(len) => break len,
                    Err(error) => assert!(clock::boottime() < end, "{error}"),
                }
            };
            assert_eq!(buffer[12..14], [0x08, 0x06]);
            assert!(len >= 42);
        }
    });
}

/// A gate can be attached to a NIC only once, and again to the NIC that replaces it.
#[test]
#[ignore = "needs root"]
fn a_port_that_goes_away_takes_its_gate_along() {
    with_cable(|gate, _deadlines, cable| {
        let Ok(first) = gate.attach(cable.nic()) else {
            return;
        };
        // Attached again while the first one still exists.
        let again = gate.attach(cable.nic()).unwrap_err();
        assert_eq!(crate::errno(&again), libc::EEXIST);
        assert!(answers(cable, VIP4, VIP6).is_empty());
        cable.unplug();
        let gone = gate.attach(cable.nic()).unwrap_err();
        assert_eq!(crate::errno(&gone), libc::ENODEV);
        drop(first);
        let again = Cable::new().unwrap();
        let _attached = gate.attach(again.nic()).unwrap();
        assert!(answers(&again, VIP4, VIP6).is_empty());
        assert_eq!(answers(&again, STATIC4, STATIC6), ALL_ANSWERS);
    });
}

#[test]
#[ignore = "needs root"]
fn own_bfd_leaves_from_a_high_port_until_the_deadline() {
    use std::net::UdpSocket;
    let Some((mut gate, deadlines)) = load_gate(&[]) else { return };
    crate::process::unshare_network().unwrap();
    let mut route = crate::netlink::RouteSocket::open(Duration::from_secs(5)).unwrap();
    route.request(crate::link::SET, 0, &crate::link::up(1)).unwrap();
    gate.guard_peerings().unwrap();
    let _attached = gate.attach(1).unwrap();
    deadlines.set(PEERINGS.into(), Duration::MAX);
    for address in ["127.0.0.1", "::1"] {
        let sender = UdpSocket::bind((address, 33_000)).unwrap();
        // BFD over one hop and over several gets a source port above 49151. BFD echo does not.
        for (port, source) in [(3784, 49_384), (4784, 49_384), (3785, 33_000)] {
            let router = UdpSocket::bind((address, port)).unwrap();
            router.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            sender.send_to(&[0; 24], (address, port)).unwrap();
            assert_eq!(router.recv_from(&mut [0; 24]).unwrap().1.port(), source);
        }
    }
    deadlines.set(PEERINGS.into(), Duration::ZERO);
    for port in [3784_u16, 4784] {
        // A UDP header with the length of BFD, 32 bytes, and its data.
        let datagram = [&[0xc0, 0][..], &port.to_be_bytes(), &[0, 32], &[0; 26]].concat();
        assert!(!gate.try_frame(false, &ipv4(STATIC4, CLIENT4, 17, &datagram), 1).unwrap().0);
    }
}
