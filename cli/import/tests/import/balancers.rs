//! The files of LVS directors: ldirectord, keepalived, ipvsadm and Piranha.

use super::samples::import_sample;
use super::{assert_contains, assert_lacks, cluster_of, fault_of, notes_of, tables, text_of};

const INSTANCE: &str =
    "vrrp_instance A {\n interface eth0\n virtual_ipaddress {\n 172.26.0.9/24\n }\n}\n";

/// A keepalived.conf with one virtual server at its VIP. `lines` begin at line 8.
fn keepalived(port: u16, lines: &str) -> String {
    format!("{INSTANCE}virtual_server 172.26.0.9 {port} {{\n{lines}\n}}\n")
}

#[test]
fn ldirectord_beside_heartbeat() {
    let (text, notes) = import_sample("made-ldirectord-heartbeat");
    assert_eq!(
        tables(&text, "balancer"),
        [
            "balancer: name=tcp-80 vip=vip port=80 forward=direct schedule=wlc sticky=15min",
            "probe: kind=http path=/status/ping.html body=desk #1 is open \
             host=tickets.example.net interval=3s timeout=7s fall=1",
            "server: address=172.20.4.2 weight=5",
            "server: address=172.20.4.4 weight=2",
        ]
    );
    assert_contains(
        &notes,
        &["ldirectord.cf:12: the emergency server 127.0.0.1:80: it ran on the director"],
    );
    assert_contains(&notes, &["ldirectord: built in", "LVSSyncDaemonSwap: built in"]);
    assert_lacks(&notes, &["recipe"]);
    // A placeholder for a node is never a server's address.
    assert_lacks(&text, &["172.20.4.2/24", "172.20.4.4/24"]);
}

#[test]
fn balancer_resource_without_its_configuration_is_reported() {
    let notes = notes_of(&[("haresources", "ash 10.1.0.9/24 ldirectord pound\n")]).join("\n");
    assert_contains(&notes, &["pass ldirectord.cf too", "pass pound.cfg too"]);
    let crm = "node ash\nnode fir\nprimitive ip IPaddr2 params ip=10.1.0.9\n\
               primitive lb ocf:heartbeat:ldirectord\ngroup g ip lb\n";
    let text = text_of(&[("crm.txt", crm), ("lb", "virtual=10.1.0.9:80\n real=10.1.0.21 gate\n")]);
    assert_contains(&text, &["vip = \"ip\"", "crm.txt:4: ldirectord"]);
    assert_lacks(&text, &["# What the new cluster would no longer do"]);
}

#[test]
fn ldirectord_alone_with_many_services() {
    let mut file =
        "virtual=172.27.1.1:mysql\n real=172.27.20.1:mysql gate\n fallback=172.27.20.2:mysql\n \
                    login=\"monitor\"\n passwd=\"plum-Anvil7\"\n"
            .to_owned();
    for protocol in ["", " protocol=tcp\n"] {
        file += "virtual=172.27.1.2:domain\n real=172.27.21.1:domain gate\n request=\"ns.example.net\"\n";
        file += protocol;
    }
    for last in 3..=70 {
        file += &format!(
            "virtual=172.27.1.{last}:www\n real=172.27.22.1->172.27.22.3 gate -w 8\n scheduler=sed\n"
        );
    }
    let text = text_of(&[("ldirectord.cf", &file)]);
    let all = tables(&text, "balancer");
    assert_eq!(all.iter().filter(|table| table.starts_with("balancer:")).count(), 71);
    assert_eq!(all.iter().filter(|table| table.ends_with("weight=8")).count(), 3 * 68);
    assert_contains(
        &all.join("\n"),
        &[
            "address=172.27.1.1 port=3306 forward=direct schedule=wrr emergency=172.27.20.2\nprobe: kind=tcp",
            "address=172.27.1.2 port=53 protocol=udp forward=direct schedule=wrr\nprobe: kind=dns host=ns.example.net",
            "address=172.27.1.2 port=53 forward=direct",
            "address=172.27.1.70 port=80 forward=direct schedule=sed",
        ],
    );
    // The guessed network contains the servers, as direct routing requires.
    assert_contains(
        &text,
        &["172.27.1.1-172.27.1.70/19", "ldirectord.cf:1: the check by mysql", "passwd=..."],
    );
    assert_lacks(&text, &["plum-Anvil7", "monitor\""]);
}

#[test]
fn direct_routing_to_servers_far_from_the_vip() {
    let file =
        "virtual=198.51.100.9:80\n real=10.1.0.21 gate\n real=10.1.3.21 gate\n virtualhost=a:81\n";
    let text = text_of(&[("ldirectord.cf", file)]);
    assert_contains(&text, &["[\"10.1.0.2/22\"]   # REPLACE", "address = \"10.1.3.21\""]);
    // The checker refuses one key, and the rest of the health check stays.
    assert_contains(&text, &["kind = \"http\"", "ldirectord.cf:1: `host` of the TCP service"]);
}

#[test]
fn unsupported_ldirectord_settings_are_reported() {
    let file = "virtual=7\n real=10.1.0.21:0 gate\n\
                virtual=10.1.0.9:80\n real=10.1.0.21:81 gate\n real=10.1.0.22 masq\n real=web3 gate\n \
                real=127.0.0.1 gate\n receive=\"up|ok\"\n request=\"/s?token=SECRET\"\n scheduler=best\n\
                virtual=10.1.0.9:80\n real=10.1.0.23 gate\nstray words\n";
    let files = [("ldirectord.cf", file)];
    assert_contains(
        &notes_of(&files).join("\n"),
        &[
            ":1: virtual=7: the packet filter",
            ":4: the server 10.1.0.21:81: only NAT changes the port",
            ":5: the server 10.1.0.22: all servers of a balancer use one",
            ":6: real=web3: not a numeric address",
            ":7: the server 127.0.0.1: a node cannot",
            ":8: the answer that the health check expects",
            ":9: the query",
            ":10: the scheduler best",
            ":11: the TCP service 10.1.0.9:80: ldirectord.cf:3 differs",
            ":13: this line",
        ],
    );
    let text = text_of(&files);
    assert_contains(&tables(&text, "balancer").join("\n"), &["kind=http port=81 path=/s "]);
    assert_lacks(&text, &["SECRET"]);
    assert_contains(
        &fault_of(&[("l", "virtual=7\n real=10.1.0.21 gate\n")]),
        &["l:1: nothing can be imported"],
    );
}

#[test]
fn keepalived_with_direct_routing() {
    assert_eq!(
        tables(&import_sample("made-keepalived-lvs").0, "balancer"),
        [
            "balancer: name=tcp-8000 vip=vip port=8000 forward=direct schedule=wrr sticky=20s \
             emergency=172.23.9.99",
            "probe: interval=7s timeout=3s",
            "server: address=172.23.9.1 weight=5",
            "probe: kind=http path=/live status=204",
            "server: address=172.23.9.2",
            "probe: kind=tcp fall=4",
        ]
    );
}

#[test]
fn keepalived_with_nat_between_two_networks() {
    let inside =
        INSTANCE.replace(" A ", " B ").replace("eth0", "eth3").replace("26.0.9", "28.5.254");
    let server = |last| {
        format!("real_server 172.28.5.{last} 9443 {{\nweight 12000\nTCP_CHECK\n{{\n}}\n}}\n")
    };
    let service = format!(
        "virtual_server 172.26.0.9 443 {{\nlb_algo sh\nlb_kind NAT\n{}{}}}\n",
        server(1),
        server(2)
    );
    let files = [
        (
            "keepalived.conf",
            "include /etc/keepalived/d/*\nvrrp_sync_group G {\ngroup {\nA\nB\n}\n}\n",
        ),
        ("d/instances", &(inside + INSTANCE)),
        ("d/service", &service),
    ];
    let cluster = cluster_of(&files);
    assert_eq!((cluster.groups.len(), cluster.groups[0].members.len()), (1, 2));
    assert!(cluster.nodes.iter().all(|node| node.nics.len() == 2 && node.nics[0].forward));
    assert_contains(
        &tables(&text_of(&files), "balancer").join("\n"),
        &[
            "vip=vip-2 port=443 forward=nat schedule=sh",
            "172.28.5.1:9443 weight=12000",
            "172.28.5.2:9443 weight=12000",
        ],
    );
}

#[test]
fn keepalived_with_udp_and_a_script() {
    let conf = keepalived(
        123,
        "protocol UDP\nlb_kind DR\npersistence_timeout 0\n\
         real_server 172.26.0.31 123 {\nMISC_CHECK {\nmisc_path \"/opt/clock SECRET\"\n}\n}\n\
         real_server 172.26.0.32 123 {\nTCP_CHECK {\nconnect_port 22\n}\n}",
    );
    let text = text_of(&[("keepalived.conf", &conf)]);
    assert_eq!(
        tables(&text, "balancer"),
        [
            "balancer: name=udp-123 vip=vip port=123 protocol=udp forward=direct schedule=wlc",
            "probe: interval=1min timeout=5s",
            "server: address=172.26.0.31",
            "probe: kind=udp",
            "server: address=172.26.0.32",
            "probe: kind=tcp port=22",
        ]
    );
    assert_contains(
        &text,
        &["kind = \"udp\"   # REPLACE", "keepalived.conf:12: MISC_CHECK: misc_path /opt/clock ..."],
    );
    assert_lacks(&text, &["SECRET"]);
}

#[test]
fn keepalived_server_groups_in_identical_files() {
    let server = "lb_kind DR\nreal_server 172.26.0.31 {\n}\n";
    let conf = format!(
        "{INSTANCE}virtual_server_group web {{\n172.26.0.9 80\n172.26.0.9-10 443\nfwmark 1\n}}\n\
         virtual_server group web {{\n{server}}}\nvirtual_server 172.26.0.9 {{\n{server}}}\n"
    );
    let files = [("a/keepalived.conf", conf.as_str()), ("b/keepalived.conf", &conf)];
    let all = tables(&text_of(&files), "balancer").join("\n");
    assert_contains(
        &all,
        &["name=web vip=vip port=80 ", "name=web-2 vip=vip port=443 ", "kind=none"],
    );
    assert_lacks(&all, &["web-3"]);
    let notes = notes_of(&files).join("\n");
    assert_contains(
        &notes,
        &[":9: the TCP service 172.26.0.10:443: no VIP", ":10: fwmark 1", "needs its ports"],
    );
    assert_lacks(&notes, &["differs"]);
}

#[test]
fn saved_rules_of_ipvsadm() {
    let (text, _) = import_sample("made-ipvsadm");
    assert_eq!(
        tables(&text, "balancer"),
        [
            "balancer: name=udp-1812 vip=vip address=172.21.0.30 port=1812 protocol=udp \
             forward=nat schedule=rr",
            "probe: kind=udp",
            "server: address=172.21.64.11:11812",
            "server: address=172.21.64.12:11812",
            "balancer: name=tcp-993 vip=vip address=172.21.0.31 port=993 forward=direct \
             schedule=wlc sticky=30min",
            "probe: kind=tcp",
            "server: address=172.21.0.71 weight=0",
            "server: address=172.21.0.72 weight=6",
        ]
    );
    assert_contains(
        &text,
        &["\"node1\"   # REPLACE", "\"tcp\"   # REPLACE", "\"172.21.64.1/24\"   # REPLACE"],
    );
    let rules = "-A -t [fd00:1::9]:21 -s rr\n-a -t [fd00:1::9]:21 -r [fd00:1::21]:21 -i -x 9\n\
                 -A -t shop:http\n-a -t shop:http -r 10.1.0.21\n";
    let files = [("rules", rules)];
    assert_contains(&text_of(&files), &["forward = \"tunnel\"", "address = \"fd00:1::21\""]);
    assert_contains(
        &notes_of(&files).join("\n"),
        &[":2: -x: servers have no", ":3: -t shop:http: not numeric", ":4: the server"],
    );
}

#[test]
fn piranha_gives_nodes_and_active_servers() {
    let (text, notes) = import_sample("made-piranha");
    assert_eq!(
        tables(&text, "balancer"),
        [
            "balancer: name=wiki vip=vip port=8080 forward=direct schedule=lc",
            "probe: kind=http path=/ping timeout=4s",
            "server: address=172.22.9.32 weight=3",
        ]
    );
    assert_contains(
        &text,
        &["[\"172.22.9.11/24\"]", "[\"172.22.9.12/24\"]", "\"172.22.9.200/24\""],
    );
    assert_contains(&notes, &["lvs.cf:18: server retired: `active = 0`"]);
}

#[test]
fn piranha_with_nat_has_its_router_as_a_vip() {
    let file = "primary = 10.1.0.11\nbackup = 10.1.0.12\nprimary_private = 10.2.0.11\n\
                backup_private = 10.2.0.12\nnetwork = nat\nnat_router = 10.2.0.254 eth1:1\n\
                virtual files {\naddress = 10.1.0.9 eth0:1\nport = 21\n\
                server a {\naddress = 10.2.0.21\n}\n}\n";
    let text = text_of(&[("lvs.cf", file)]);
    assert_contains(
        &text,
        &["protocol = \"ftp\"", "\"10.2.0.254/24\"", "[\"10.2.0.12/24\"]", "forward = true"],
    );
    assert_lacks(&text, &["name = \"gateway\""]);
    assert_contains(
        &fault_of(&[("lvs.cf", file.trim_end_matches("}\n"))]),
        &["lvs.cf:10: ", "not closed"],
    );
}
