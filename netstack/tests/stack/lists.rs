//! VIPs with many addresses.

use core::net::IpAddr;
use core::time::Duration;

use kodo_netstack::packet::{Packet, parse};
use kodo_netstack::{AddressSubset, Config, Event, VipIndex, limits};

use crate::lan::{Lan, config, mac, ms};
use crate::{VIP, ip};

/// A node with this many VIPs of 256 addresses each.
fn config_with_vips(vips: u8, rate: u32) -> Config {
    let list = |vip| (0..=255).map(|n| format!("10.0.{vip}.{n}")).collect::<Vec<_>>().join(" ");
    let lists: Vec<_> = (1..=vips).map(list).collect();
    let lists: Vec<_> = lists.iter().map(String::as_str).collect();
    Config { announce_rate: rate, ..config(&["10.0.0.18/16"], &[], &lists, &[]) }
}

/// The announcements on the LAN, in order.
fn claims(lan: &Lan) -> Vec<(Duration, IpAddr)> {
    let claim = |(at, _, frame): &(Duration, usize, Vec<u8>)| match parse(frame).ok()?.packet {
        Packet::Claim { address, .. } => Some((*at, address)),
        _ => None,
    };
    lan.frames.iter().filter_map(claim).collect()
}

#[test]
fn announcements_keep_their_rate_and_each_address_has_its_first_before_any_second() {
    for (rate, batch, period) in [(limits::ANNOUNCE_RATE, 64, ms(10)), (10, 1, ms(100))] {
        let mut lan = Lan::new();
        let node = lan.node(18, config_with_vips(4, rate));
        let start = lan.now;
        (0..4).for_each(|vip| lan.stack(node).announce(start, VipIndex(vip)));
        lan.run(period * 1100);
        let mut first = claims(&lan)[..1024].to_vec();
        assert_eq!(first[1023].0, start + period * u32::try_from(1023 / batch).unwrap());
        first.dedup_by_key(|(_, address)| *address);
        assert_eq!(first.len(), 1024);
        assert!(
            lan.frames.windows(batch + 1).all(|frames| frames[batch].0 >= frames[0].0 + period)
        );
    }
}

#[test]
fn a_slow_search_waits_for_its_last_question() {
    let mut lan = Lan::new();
    let node = lan.node(18, config_with_vips(1, 100));
    let start = lan.now;
    lan.stack(node).probe(start, VIP);
    lan.run(ms(10_000));
    assert_eq!(lan.frames_sent_by(node), 3 * 256);
    let [(ended, _, Event::AddressFree(_))] = lan.events[..] else { panic!("{:?}", lan.events) };
    assert!(ended >= lan.frames.last().unwrap().0 + ms(25));
}

#[test]
fn an_address_that_another_host_has_is_left_out_until_it_is_free() {
    let mut lan = Lan::new();
    let node = lan.node(18, config_with_vips(1, limits::ANNOUNCE_RATE));
    let now = lan.now;
    lan.stack(node).probe(now, VIP);
    let claim = kodo_netstack::packet::announce_request(mac(9), "10.0.1.200".parse().unwrap());
    lan.deliver(node, &claim);
    lan.run(ms(500));
    let taken = Event::AddressTaken(VIP, ip("10.0.1.200"), mac(9));
    assert_eq!(lan.events_of(node), [taken, Event::AddressFree(VIP)]);
    assert!(!lan.stack(node).is_blocked(VIP));
    assert_eq!(lan.stack(node).hold(VIP), (0..256).filter(|at| *at != 200).collect());
    let now = lan.now;
    lan.stack(node).announce(now, VIP);
    lan.run(ms(1_000));
    assert!(claims(&lan).iter().all(|(_, address)| *address != ip("10.0.1.200")));
    assert!(!lan.stack(node).is_stale(VIP));
    lan.run(ms(5_000));
    assert!(lan.stack(node).is_stale(VIP));
    assert_eq!(lan.stack(node).hold(VIP), AddressSubset::first(256));
}
