//! Heartbeats over UDP.

use kodo_netstack::packet::{Packet, parse};
use kodo_netstack::{Config, PathEndpoint, limits};
use smoltcp::wire::{Ipv4Packet, Ipv6Packet};

use crate::ip;
use crate::lan::{LAN, Lan, config, mac, ms};

fn node(own: &str, gateways: &[&str], peer: &str) -> Config {
    Config { peers: [(LAN, ip(peer))].into(), ..config(&[own], gateways, &[], &[]) }
}

fn send_heartbeat(lan: &mut Lan, node: usize, payload: &[u8]) {
    let now = lan.now;
    assert!(lan.stack(node).send(now, PathEndpoint::Port(LAN), payload));
    lan.run(ms(100));
}

#[test]
fn heartbeats_of_every_length_arrive_in_small_marked_datagrams() {
    for [one, other] in [["10.0.0.1/24", "10.0.0.2/24"], ["fd00::1/64", "fd00::2/64"]] {
        let address = |own: &'static str| own.split('/').next().unwrap();
        let mut lan = Lan::new();
        // The second node's kernel answers for its address.
        let kernel = lan.host(2, &[other]);
        let a = lan.node(1, node(one, &[], address(other)));
        let b = lan.node(2, node(other, &[], address(one)));
        send_heartbeat(&mut lan, a, b"lost: the next hop is unknown");
        lan.unplugged.push(kernel);
        for len in [1, limits::PART, limits::PART + 1, limits::HEARTBEAT] {
            let payload: Vec<u8> = (0..=250).cycle().take(len).collect();
            send_heartbeat(&mut lan, a, &payload);
            assert_eq!(core::mem::take(&mut lan.heartbeats), [(b, Some(mac(1)), payload)]);
        }
        send_heartbeat(&mut lan, b, b"the way back is known");
        assert_eq!(lan.heartbeats.len(), 1);
        for (.., frame) in &lan.frames {
            if let Packet::Datagram(_) = parse(frame).unwrap().packet {
                let ip = &frame[14..];
                let v4 = Ipv4Packet::new_unchecked(ip);
                let v6 = Ipv6Packet::new_unchecked(ip);
                let dscp = if v4.version() == 4 { v4.dscp() } else { v6.traffic_class() >> 2 };
                // Network control (CS6), and within the smallest MTU of IPv6.
                assert!(dscp == 48 && ip.len() <= 1280);
            }
        }
    }
}

#[test]
fn a_router_is_not_taken_for_the_peer() {
    let mut lan = Lan::new();
    lan.host(9, &["10.1.0.1/24"]);
    let a = lan.node(1, node("10.1.0.5/24", &["10.1.0.1"], "10.2.0.5"));
    let b = lan.node(2, node("10.2.0.5/24", &["10.2.0.1"], "10.1.0.5"));
    (0..2).for_each(|_| send_heartbeat(&mut lan, a, b"beat"));
    // The hub shows it to everybody.
    assert_eq!(lan.heartbeats, [(b, None, b"beat".to_vec())]);
    assert_eq!(lan.frames.iter().rfind(|frame| frame.1 == a).unwrap().2[..6], mac(9).0);
}

#[test]
fn unknown_next_hop_is_resolved_with_every_heartbeat_and_later_once_a_second() {
    let mut lan = Lan::new();
    let a = lan.node(1, node("10.0.0.1/24", &[], "10.0.0.2"));
    (0..30).for_each(|_| send_heartbeat(&mut lan, a, b"beat"));
    assert_eq!(lan.frames_sent_by(a), 30);
    (0..102).for_each(|_| send_heartbeat(&mut lan, a, b"beat"));
    assert_eq!(lan.frames_sent_by(a), 42);
}
