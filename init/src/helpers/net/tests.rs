//! Tests of the net helper in networks of their own: its answers, and the frames on a cable.

use super::*;
use kodo_node::io::{Port, Token};
use kodo_sys::gate::Slots;
use kodo_sys::veth::VethPair;
use std::net::UdpSocket;

mod redirects;

/// Runs `test` in a new network namespace, so that the machine's own network is not changed.
fn in_new_network(test: fn(&mut Route)) {
    if !kodo_tests_skip::require_root() {
        return;
    }
    kodo_tests_skip::in_thread(move || {
        kodo_sys::process::new_network().unwrap();
        test(&mut Route::open(PATIENCE).unwrap());
    });
}

fn lo(addresses: &[(&str, u8)], gateways: &[&str]) -> PortSetup {
    nic(LOOPBACK, "lo", addresses, gateways)
}

fn nic(index: u32, name: &str, addresses: &[(&str, u8)], gateways: &[&str]) -> PortSetup {
    let address = |(address, prefix): &(&str, u8)| (address.parse().unwrap(), *prefix);
    PortSetup {
        port: Port(0),
        index,
        name: name.into(),
        public: true,
        addresses: addresses.iter().map(address).collect(),
        gateways: gateways.iter().map(|gateway| gateway.parse().unwrap()).collect(),
    }
}

fn bound(address: &str) -> bool {
    UdpSocket::bind((address.parse::<IpAddr>().unwrap(), 0)).is_ok()
}

#[test]
fn a_port_gets_its_settings_addresses_and_routes() {
    in_new_network(|route| {
        // The loopback accepts no IPv6 gateway, a real NIC does.
        let setup = lo(&[("192.168.0.18", 24), ("fd00::18", 64)], &["192.168.0.1"]);
        let (_socket, _mac, detail) = set_up(route, &setup).unwrap();
        assert_eq!(detail, None);
        assert!(bound("192.168.0.18") && bound("fd00::18"));
        assert!(carrier(route, LOOPBACK).unwrap());
        let setting =
            |path: &str| std::fs::read_to_string(format!("/proc/sys/net/{path}")).unwrap();
        assert_eq!(setting("ipv4/conf/lo/arp_ignore").trim(), "1");
        assert_eq!(setting("ipv4/conf/lo/arp_announce").trim(), "2");
        // Once more, as after a driver's reset.
        assert_eq!(set_up(route, &setup).unwrap().2, None);
    });
}

#[test]
fn what_does_not_work_is_told_and_the_rest_is_done() {
    in_new_network(|route| {
        let setup = lo(&[("192.168.0.18", 24)], &["10.9.9.9"]);
        let (_, _, detail) = set_up(route, &setup).unwrap();
        assert!(detail.unwrap().starts_with("default route through 10.9.9.9: "));
        assert!(bound("192.168.0.18"));
    });
}

#[test]
fn vips_come_and_go_as_often_as_asked() {
    in_new_network(|route| {
        link_up(route, LOOPBACK).unwrap();
        for vip in ["192.168.0.33", "fd00::33"] {
            let address: IpAddr = vip.parse().unwrap();
            for _ in 0..2 {
                add_address(route, LOOPBACK, (address, host_prefix(address)), true).unwrap();
                assert!(bound(vip), "{vip}");
            }
            for _ in 0..2 {
                del_address(route, LOOPBACK, address).unwrap();
                assert!(!bound(vip), "{vip}");
            }
        }
    });
}

#[test]
fn the_nodes_own_connections_do_not_come_from_a_vip() {
    in_new_network(|route| {
        let wire = VethPair::new(&[]).unwrap();
        let own = [("192.168.0.18", 24), ("fd00::18", 64)];
        set_up(route, &nic(wire.nic(), "port", &own, &[])).unwrap();
        // Of two preferred addresses, IPv6 uses the one that shares more bits with the destination.
        for ((own, _), vip, to) in
            [(own[0], "192.168.0.33", "192.168.0.32"), (own[1], "fd00::33", "fd00::32")]
        {
            let vip: IpAddr = vip.parse().unwrap();
            let to: IpAddr = to.parse().unwrap();
            add_address(route, wire.nic(), (vip, host_prefix(vip)), true).unwrap();
            let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
            let socket = UdpSocket::bind(any).unwrap();
            socket.connect((to, 9)).unwrap();
            assert_eq!(socket.local_addr().unwrap().ip().to_string(), own);
        }
    });
}

#[test]
fn a_nic_that_is_gone_takes_no_address_and_carries_none() {
    in_new_network(|route| {
        let vip: IpAddr = "192.168.0.33".parse().unwrap();
        let error = add_address(route, 99, (vip, 32), true).unwrap_err();
        assert_eq!(act_error(&error), ActError::Absent);
        del_address(route, 99, vip).unwrap();
        let setup = PortSetup { index: 99, ..lo(&[], &[]) };
        assert!(set_up(route, &setup).is_err());
    });
}

#[test]
fn every_request_is_answered() {
    in_new_network(|route| {
        let (ours, theirs) = kodo_sys::seqpacket::pair().unwrap();
        let (mut helper, mut pid1) = (Link::new(theirs), Link::new(ours));
        let mut gates = Gates::default();
        let vip = "192.168.0.33".parse().unwrap();
        for request in [
            ToNet::Port(lo(&[], &[])),
            ToNet::AddAddress(Token(1), LOOPBACK, vip),
            ToNet::DelAddress(Token(2), LOOPBACK, vip),
            ToNet::Carrier(99),
            ToNet::Ungate,
            ToNet::Gate(vec![vip]),
        ] {
            serve(route, &mut gates, &mut helper, request).unwrap();
        }
        let mut next = || pid1.receive::<FromNet>().unwrap().unwrap();
        assert!(matches!(next(), (FromNet::Ready { carrier: true, .. }, Some(_))));
        assert!(matches!(next(), (FromNet::Done(Token(1), Ok(())), None)));
        assert!(matches!(next(), (FromNet::Done(Token(2), Ok(())), None)));
        assert!(matches!(next(), (FromNet::Carrier(99, None), None)));
        assert!(matches!(next(), (FromNet::Gate, Some(_)) | (FromNet::NoGate(_), None)));
    });
}

#[test]
fn a_public_port_has_its_gate_before_its_addresses() {
    in_new_network(|route| {
        if let Err(error) = kodo_sys::gate::kernel_support() {
            return kodo_tests_skip::skip(&format!(
                "this kernel has no BPF hooks on NICs (tcx): {error}"
            ));
        }
        let (ours, theirs) = kodo_sys::seqpacket::pair().unwrap();
        let (mut helper, mut pid1) = (Link::new(theirs), Link::new(ours));
        let mut gates = Gates::default();
        let vip: IpAddr = "192.168.0.33".parse().unwrap();
        let mut ask = |request| serve(route, &mut gates, &mut helper, request).unwrap();
        let mut hear = || pid1.receive::<FromNet>().unwrap().unwrap();
        ask(ToNet::Gate(vec![vip]));
        let (FromNet::Gate, Some(deadlines)) = hear() else {
            panic!("the gate does not load");
        };
        let deadlines = Slots::map(deadlines.as_fd()).unwrap();
        // The loopback stands for the port. Packets to itself pass the gate too.
        let passes = |should: bool| {
            let socket = UdpSocket::bind((vip, 0)).unwrap();
            let patience = Duration::from_millis(50);
            socket.set_read_timeout(Some(patience)).unwrap();
            let arrives = || {
                let _ = socket.send_to(b"hello", socket.local_addr().unwrap());
                socket.recv(&mut [0; 8]).is_ok()
            };
            // the kernel detaches a program with some delay
            match should {
                true => (0..200).any(|_| arrives()),
                false => !arrives(),
            }
        };
        for (set_up, gate) in [(true, true), (true, true), (false, false)] {
            if set_up {
                ask(ToNet::Port(lo(&[("192.168.0.33", 32)], &[])));
                let (answer, _) = hear();
                assert!(!matches!(answer, FromNet::NoGate(_)), "{answer:?}");
            } else {
                ask(ToNet::Ungate);
            }
            deadlines.set(0, Duration::ZERO);
            assert!(passes(!gate), "closed");
            deadlines.set(0, Duration::MAX);
            assert!(passes(true), "open");
        }
    });
}
