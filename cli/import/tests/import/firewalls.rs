//! A gateway pair with its rules of iptables or nftables.

use crate::{
    assert_contains, assert_lacks, fault_of, notes_of, tables, text_of, text_without_notes,
};

const PAIR: (&str, &str) = (
    "keepalived.conf",
    "vrrp_instance gate {\n interface wan0\n virtual_ipaddress {\n 203.0.113.9/28\n 10.6.0.1/24 dev lan0\n }\n}\n",
);
const IPTABLES: &str = "*filter
:FORWARD DROP [0:0]
:office - [0:0]
-A FORWARD -m state --state RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -d 10.6.0.25/32 -p tcp -m tcp --dport 25 -j ACCEPT
-A FORWARD -j office
-A office -s 10.6.0.0/24 -i lan0 -o wan0 -m comment --comment \"-j DROP #4\" -j ACCEPT
COMMIT
*nat
:PREROUTING ACCEPT [0:0]
:POSTROUTING ACCEPT [0:0]
-A PREROUTING -d 203.0.113.9/32 -p tcp -m multiport --dports 25,2525:2526 -j DNAT --to-destination 10.6.0.25:25
-A POSTROUTING -s 10.6.0.0/24 -o wan0 -j SNAT --to-source 203.0.113.9
COMMIT
";
const NFT: &str = "table ip gate {
chain through {
type filter hook forward priority filter; policy drop;
ct state established,related accept
ip daddr 10.6.0.25 tcp dport 25 counter packets 3 bytes 180 accept
iifname \"lan0\" oifname \"wan0\" ip saddr 10.6.0.0/24 accept comment \"drop\"
}
chain before {
type nat hook prerouting priority dstnat; policy accept;
ip daddr 203.0.113.9 tcp dport { 25, 2525-2526 } dnat to 10.6.0.25:25
}
chain after {
type nat hook postrouting priority srcnat; policy accept;
ip saddr 10.6.0.0/24 oifname \"wan0\" masquerade
}
}
";

#[test]
fn hosts_reach_the_outside_as_the_vip_and_nothing_else_is_forwarded() {
    for rules in [IPTABLES, NFT] {
        let text = text_of(&[PAIR, ("rules", rules)]);
        assert_eq!(
            tables(&text, "filter"),
            [
                "filter:",
                "allow: forward=true to=[10.6.0.25] tcp=[25]",
                "allow: forward=true from_lan=2 to_lan=1 from=[10.6.0.0/24]"
            ],
            "{text}"
        );
        assert_contains(
            &tables(&text, "nat").concat(),
            &[
                "address=203.0.113.9 tcp=[25, 2525-2526] to=10.6.0.25:25",
                "address=203.0.113.9 from=[10.6.0.0/24]",
            ],
        );
        assert_lacks(&text, &["# What the new"]);
    }
}

/// The sample ruleset with one more forwarding rule: that of iptables if the rule has its syntax,
/// else that of nftables.
fn ruleset_with(rule: &str) -> String {
    if rule.starts_with(['-', '!']) {
        IPTABLES.replace("-A FORWARD -j", &format!("-A FORWARD {rule}\n-A FORWARD -j"))
    } else {
        NFT.replace("iifname", &format!("{rule}\niifname"))
    }
}

/// The tables that one more rule gives.
fn tables_of(rule: &str) -> Vec<String> {
    let before = tables(&text_of(&[PAIR, ("rules", NFT)]), "filter");
    let after = text_of(&[PAIR, ("rules", &ruleset_with(rule))]);
    assert_lacks(&after, &["# What the new"]);
    tables(&after, "filter").into_iter().filter(|table| !before.contains(table)).collect()
}

#[test]
fn rules_as_people_write_them_are_converted() {
    for (rule, expected) in [
        ("-s 10.6.0.7/32 -j DROP", &["deny: forward=true from=[10.6.0.7]"][..]),
        (
            "! -s 128.0.0.0/1 -p udp -m udp --dport 1024: -j ACCEPT",
            &["allow: forward=true from=[0.0.0.0/1] udp=[1024-65535]"],
        ),
        (
            "-p udp -j office",
            &["allow: forward=true from_lan=2 to_lan=1 from=[10.6.0.0/24] protocols=[udp]"],
        ),
        (
            "-p tcp --tcp-flags SYN,RST SYN -j TCPMSS --clamp-mss-to-pmtu",
            &["filter: clamp_mss=mtu"],
        ),
        ("tcp flags & (fin|syn) == fin|syn drop", &[]),
        ("tcp flags != syn / fin,syn,rst,ack ct state new drop", &[]),
        ("ct state vmap { established : accept, invalid: drop }", &[]),
        (
            "iif { wan0 } tcp dport { ssh, http-alt } log prefix \"a; }\" level info accept",
            &["allow: forward=true from_lan=1 from=[0.0.0.0/0] tcp=[22, 8080]"],
        ),
        (
            "tcp dport vmap { 1 : drop, 2:accept }",
            &[
                "deny: forward=true from=[0.0.0.0/0] tcp=[1]",
                "allow: forward=true from=[0.0.0.0/0] tcp=[2]",
            ],
        ),
        (
            "ip daddr . udp dport { 10.6.0.3 . 53, 10.6.0.4 . ntp } accept",
            &[
                "allow: forward=true to=[10.6.0.3] udp=[53]",
                "allow: forward=true to=[10.6.0.4] udp=[123]",
            ],
        ),
    ] {
        assert_eq!(tables_of(rule), expected, "{rule}");
    }
}

#[test]
fn a_rule_that_may_drop_is_reported_first() {
    for rule in [
        "-m set --match-set bad dst -j REJECT",
        "-j NFQUEUE",
        "counter xt target \"REJECT\"",
        "icmp type timestamp-request drop",
        "ip daddr @bad drop",
        "meta mark 1 drop",
        "ip saddr $nowhere drop",
    ] {
        let files = [PAIR, ("rules", &ruleset_with(rule))];
        assert_contains(&notes_of(&files)[0], &[rule, "a later rule may allow what it dropped"]);
    }
}

#[test]
fn a_rule_is_never_imported_without_one_of_its_conditions() {
    for rule in [
        "-p udp --sport 53 -j ACCEPT",
        "-i tun+ -j ACCEPT",
        "-m limit --limit 1/sec -j ACCEPT",
        "ip saddr @admins accept",
        "th dport 53 accept",
        "tcp dport 22 limit rate 1/second accept",
    ] {
        let files = [PAIR, ("rules", &ruleset_with(rule))];
        assert_eq!(tables(&text_of(&files), "filter").len(), 3, "{rule}");
        assert_contains(&notes_of(&files)[0], &[rule]);
    }
}

#[test]
fn nft_shebang_and_flush_change_nothing() {
    let text =
        text_of(&[PAIR, ("nftables.conf", &format!("#!/usr/sbin/nft -f\nflush ruleset\n{NFT}"))]);
    let plain = text_of(&[PAIR, ("nftables.conf", NFT)]);
    for kind in ["filter", "nat"] {
        assert_eq!(tables(&text, kind), tables(&plain, kind));
    }
    assert_contains(&text, &["[[nat]]", "forward = true   #"]);
}

#[test]
fn sets_variables_and_includes_are_resolved() {
    let main = "include \"/etc/nftables.d/*.nft\"\nadd table inet f\n\
                add chain inet f through { type filter hook forward priority 0; policy drop; }\n\
                add set inet f relays { type ipv4_addr; }\nadd element inet f relays { $first, 10.6.0.26 }\n\
                add rule inet f through ip saddr @relays tcp dport 25 accept\n\
                insert rule inet f through iifname $both oifname wan0 udp dport 53 accept\n";
    let three = ("keepalived.conf", &*PAIR.1.replace(" }\n}", " 10.7.0.1/24 dev guest0\n }\n}"));
    let names = ("names.nft", "define first = 10.6.0.25\ndefine both = { lan0, \"guest0\" }\n");
    assert_eq!(
        tables(&text_of(&[three, ("nftables.conf", main), names]), "filter")[1..],
        [
            "allow: forward=true from_lan=2 to_lan=1 udp=[53]",
            "allow: forward=true from_lan=3 to_lan=1 udp=[53]",
            "allow: forward=true from=[10.6.0.25, 10.6.0.26] tcp=[25]",
        ]
    );
    assert_contains(
        &notes_of(&[three, ("nftables.conf", main)])[0],
        &["nftables.d/*.nft: it was not found"],
    );
}

#[test]
fn vmac_interfaces_map_to_their_lans() {
    let instance = |name, id, vmac, vip| {
        format!(
            "vrrp_instance {name} {{\n interface {name}\n virtual_router_id {id}\n use_vmac {vmac}\n virtual_ipaddress {{\n {vip}\n }}\n}}\n"
        )
    };
    let pair = "vrrp_sync_group gate {\n group {\n wan0\n lan0\n }\n}\n".to_owned()
        + &instance("wan0", 7, "front", "203.0.113.9/28")
        + &instance("lan0", 8, "", "10.6.0.1/24");
    let text = text_of(&[
        ("keepalived.conf", &pair),
        ("rules", &NFT.replace("wan0", "front").replace("lan0", "vrrp.8")),
    ]);
    assert_contains(&tables(&text, "filter").concat(), &["from_lan=2 to_lan=1"]);
    assert_contains(&tables(&text, "nat").concat(), &["address=203.0.113.9 from=[10.6.0.0/24]"]);
    assert_lacks(&text, &["# What the new"]);
}

#[test]
fn negated_unknown_interface_keeps_a_rule_with_another_unknown_condition() {
    let rules = "*filter\n:INPUT ACCEPT [0:0]\n-A INPUT ! -i eth7 -p tcp --dport 22 -m recent --rcheck -j DROP\nCOMMIT\n";
    let text = text_of(&[
        ("ha.cf", "node a\nnode b\n"),
        ("haresources", "a 192.0.2.9/24\n"),
        ("rules", rules),
    ]);
    assert_contains(
        &text,
        &["# What the new cluster would allow beyond the old firewall", "rules:3"],
    );
}

#[test]
fn masquerading_needs_no_interface() {
    let text =
        text_of(&[PAIR, ("rules", &NFT.replace("oifname \"wan0\" masquerade", "masquerade"))]);
    assert_eq!(tables(&text, "nat"), tables(&text_of(&[PAIR, ("rules", NFT)]), "nat"));
}

#[test]
fn firewall_script_is_reported_first() {
    let commands = "iptables -P FORWARD DROP\niptables -A FORWARD -i lan0 -j ACCEPT\n";
    for script in [
        format!("#!/bin/sh\n{commands}"),
        commands.to_owned(),
        format!("#!/bin/bash\nIPT=/sbin/{}", commands.replace("iptables -", "iptables\n$IPT -")),
    ] {
        assert_contains(
            &notes_of(&[PAIR, ("wall", &script)])[0],
            &["wall:1: ", "`iptables-save > rules.v4`"],
        );
    }
    assert_contains(
        &fault_of(&[PAIR, ("wall", "-P INPUT ACCEPT\n-P FORWARD DROP\n")]),
        &["`iptables-save > rules.v4`"],
    );
}

#[test]
fn conntrackds_link_becomes_the_crossover() {
    let conntrackd = "Sync {\n Mode NOTRACK {\n }\n UDP Default {\n IPv4_address 172.31.9.1\n IPv4_Destination_Address 172.31.9.2\n Interface sync0\n }\n}\n\
                      General {\n Filter From Userspace {\n Address Ignore {\n IPv4_address 10.6.0.8\n }\n }\n}\n";
    let text = text_without_notes(&[PAIR, ("rules", NFT), ("conntrackd.conf", conntrackd)]);
    assert_contains(&text, &["role = \"crossover\"", "172.31.9.1/", "172.31.9.2/"]);
    assert_lacks(&text, &["10.6.0.8"]);
}

#[test]
#[ignore = "computes for minutes"]
fn all_rules_are_kept_that_a_node_has_room_for() {
    let rules = |count: u16| {
        let lines = (0..count).map(|number| {
            format!("ip daddr 10.6.0.{} tcp dport {} accept", number % 200 + 20, 1000 + number)
        });
        ruleset_with(&lines.collect::<Vec<_>>().join("\n"))
    };
    assert_eq!(tables(&text_of(&[PAIR, ("rules", &rules(550))]), "filter").len(), 553);
    let many = rules(1500);
    let text = text_of(&[PAIR, ("rules", &many)]);
    assert_contains(&text, &["[[nat]]", "no room for more rules", "tcp dport 2499 accept"]);
}

#[test]
fn truncated_ruleset_is_refused() {
    for rules in [IPTABLES, NFT] {
        assert_contains(&fault_of(&[PAIR, ("rules", &rules[..150])]), &["incomplete"]);
    }
}
