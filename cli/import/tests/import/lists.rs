//! Many addresses: lists, ranges, and the notes beyond the limits.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use super::networks::{instance, vips};
use super::{
    Files, assert_contains, assert_lacks, cluster_of, notes_of, text_of, text_without_notes,
};

fn lines(addresses: &[IpAddr], prefix: u8) -> String {
    addresses.iter().map(|address| format!("{address}/{prefix} label x\n")).collect()
}

/// Consecutive addresses from 10.6.0.1 on.
fn ipv4_addresses(count: u32) -> Vec<IpAddr> {
    (0..count).map(|n| Ipv4Addr::from_bits(0x0a06_0001 + n).into()).collect()
}

/// Checks that each address is either in the cluster or listed as not imported, and that no other
/// note names a missing one. Returns the number in the cluster.
#[track_caller]
fn count_imported(files: Files<'_>, addresses: &[IpAddr]) -> usize {
    let (made, cluster) =
        super::import_and_check(&super::sources(files), &Default::default()).expect("a file");
    let kept = cluster.vips.iter().flat_map(|vip| &vip.addresses).map(|address| address.address);
    let kept: BTreeSet<IpAddr> = kept.collect();
    let named = |title: &str| -> BTreeSet<IpAddr> {
        let part = made.text.split("\n\n").find(|part| part.starts_with(title)).unwrap_or("");
        part.lines().filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect()
    };
    let missing = addresses.iter().copied().filter(|address| !kept.contains(address));
    let missing: BTreeSet<IpAddr> = missing.collect();
    assert_eq!(named("# What the new cluster would no longer do"), missing);
    assert!(
        named("# Not needed").is_disjoint(&missing) && named("# Guessed").is_disjoint(&missing)
    );
    kept.len()
}

#[test]
fn excluded_addresses_join_the_range_of_their_instance() {
    let line = |last| format!("203.0.113.{last}/26 brd 203.0.113.191 dev eth4\n");
    let excluded: String = (141..164).map(line).collect();
    let conf =
        instance("A", "eth4", &format!("virtual_ipaddress_excluded {{\n{excluded}}}"), &line(140));
    let files = [("keepalived.conf", &*conf)];
    assert_contains(
        &text_without_notes(&files),
        &["address = [\"203.0.113.140-203.0.113.163/26\"]\n"],
    );
    assert_lacks(&text_of(&files), &["Not imported"]);
    let cluster = cluster_of(&files);
    assert_eq!((cluster.groups.len(), cluster.vips[0].addresses.len()), (1, 24));
}

#[test]
fn a_range_ends_at_a_gap_or_another_network() {
    let line =
        "ash 10.6.0.9/24 10.6.0.7/24 10.6.0.8/24 10.6.0.11/24 10.6.0.12/24 IPv6addr::fd00::9/64\n";
    assert_contains(
        &text_without_notes(&[("haresources", line)]),
        &[
            "[\n    \"10.6.0.7-10.6.0.9/24\", \"10.6.0.11/24\", \"10.6.0.12/24\",\n    \"fd00::9/64\",\n]",
        ],
    );
}

/// One VRRP instance for each address. `port` gives the interface of the n-th one.
fn instances(addresses: &[IpAddr], port: impl Fn(usize) -> String, prefix: u8) -> String {
    let one = |(n, address)| instance(&format!("I{n}"), &port(n), "", &lines(&[address], prefix));
    addresses.iter().copied().enumerate().map(one).collect()
}

#[test]
fn each_instance_is_a_group_up_to_the_limit() {
    for (count, groups) in [(12, 12), (64, 64), (300, 64)] {
        let addresses = ipv4_addresses(count);
        let conf = instances(&addresses, |_| "eth0".to_owned(), 16);
        let files = [("keepalived.conf", &*conf)];
        assert_eq!(count_imported(&files, &addresses), groups);
        let cluster = cluster_of(&files);
        assert_eq!(cluster.groups.len(), groups);
        assert_eq!(vips(&cluster)[11], "1: 10.6.0.12/16");
    }
}

#[test]
fn addresses_beyond_the_limits_are_reported() {
    let addresses = ipv4_addresses(1030);
    let conf = instance("A", "eth0", "", &lines(&addresses, 16));
    assert_eq!(count_imported(&[("keepalived.conf", &conf)], &addresses), 1024);

    let address = |n| format!("fd00::1:{n:x}").parse().expect("an address");
    let addresses: Vec<IpAddr> = (0..260).map(address).collect();
    let conf = instance("A", "eth0", "", &lines(&addresses, 64));
    assert_eq!(count_imported(&[("keepalived.conf", &conf)], &addresses), 256);
}

#[test]
fn addresses_beyond_the_limits_of_ports_are_reported() {
    let addresses: Vec<IpAddr> = (1..=40).map(|n| Ipv4Addr::new(10, n, 0, 9).into()).collect();
    let vlans = instances(&addresses, |n| format!("bond0.{}", n + 1), 24);
    assert_eq!(count_imported(&[("keepalived.conf", &vlans)], &addresses), 32);
    let nics = instances(&addresses, |n| format!("eth{n}"), 24);
    assert_eq!(count_imported(&[("keepalived.conf", &nics)], &addresses), 8);
}

#[test]
fn lists_beyond_the_limit_are_reported() {
    let address = |lan, n| IpAddr::from(Ipv4Addr::new(10, lan, 0, n));
    let line = |n| format!("ash {}/24/eth0 {}/24/eth1\n", address(1, n), address(2, n));
    let resources: String = (10..50).map(line).collect();
    let addresses: Vec<IpAddr> = (10..50).flat_map(|n| [address(1, n), address(2, n)]).collect();
    assert_eq!(count_imported(&[("haresources", &resources)], &addresses), 64);
}

#[test]
fn a_duplicate_is_reported_as_imported_only_if_it_is() {
    let files = [("haresources", "ash 10.6.0.9/24 10.6.0.9/24 10.6.0.255/24 10.6.0.255/24\n")];
    let addresses = ["10.6.0.9", "10.6.0.255"].map(|text| text.parse().expect("an address"));
    assert_eq!(count_imported(&files, &addresses), 1);
    assert_contains(
        &notes_of(&files).join("\n"),
        &["10.6.0.9: duplicate of haresources:1: imported once"],
    );
}
