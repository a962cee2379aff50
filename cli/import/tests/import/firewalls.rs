//! A gateway pair with its rules of iptables or nftables.

use crate::{fault_of, has, lacks, notes_of, tables, text_of};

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
        has(
            &tables(&text, "nat").concat(),
            &[
                "address=203.0.113.9 tcp=[25, 2525-2526] to=10.6.0.25:25",
                "address=203.0.113.9 from=[10.6.0.0/24]",
            ],
        );
        lacks(&text, &["# What the new"]);
    }
}

fn with(rule: &str) -> String {
    match rule.starts_with(['-', '!']) {
        true => IPTABLES.replace("-A FORWARD -j", &format!("-A FORWARD {rule}\n-A FORWARD -j")),
        false => NFT.replace("iifname", &format!("{rule}\niifname")),
    }
}

#[test]
fn a_rule_that_may_drop_is_reported_first() {
    for rule in [
        "-s 10.6.0.7/32 -j DROP",
        "-p udp -j office",
        "-m set --match-set bad dst -j REJECT",
        "ip daddr @bad drop",
        "tcp dport vmap { 1 : drop, 2 : accept }",
    ] {
        let files = [PAIR, ("rules", &with(rule))];
        has(&notes_of(&files)[0], &[rule, "a later rule may allow what it dropped"]);
    }
}

#[test]
fn a_rule_is_never_imported_without_one_of_its_conditions() {
    for rule in [
        "! -s 10.6.0.7/32 -j ACCEPT",
        "-p udp --sport 53 -j ACCEPT",
        "-i tun+ -j ACCEPT",
        "-m limit --limit 1/sec -j ACCEPT",
        "ip saddr != 10.6.0.7 accept",
        "ip saddr @admins accept",
        "th dport 53 accept",
        "tcp dport 22 limit rate 1/second accept",
    ] {
        let files = [PAIR, ("rules", &with(rule))];
        assert_eq!(tables(&text_of(&files), "filter").len(), 3, "{rule}");
        has(&notes_of(&files)[0], &[rule]);
    }
}

#[test]
fn half_a_ruleset_is_refused() {
    for rules in [IPTABLES, NFT] {
        has(&fault_of(&[PAIR, ("rules", &rules[..150])]), &["incomplete"]);
    }
}
