//! Whether clients still get an answer from the imported cluster, or the report says why not.

use kodo_config::filter::packet::{Packet, follow};
use kodo_import::{OperatorAdditions, PathKind, import_with};

use crate::{Files, assert_contains, assert_lacks, cluster_of, import_and_check, sources, text_of};

const RULES: &str = "*filter\n:FORWARD DROP [0:0]\n-A FORWARD -m state --state ESTABLISHED -j ACCEPT\n-A FORWARD -i ens4 -o ens3 -p tcp --dport 993 -j ACCEPT\n\
    COMMIT\n*nat\n:POSTROUTING ACCEPT [0:0]\n-A POSTROUTING -o ens3 -j MASQUERADE\nCOMMIT\n";

fn instance(interface: &str, address: &str, more: &str) -> String {
    format!(
        "vrrp_instance on_{interface} {{\n interface {interface}\n virtual_ipaddress {{\n {address}/24\n }}\n{more}}}\n"
    )
}

fn haproxy(servers: &str) -> String {
    format!("defaults\n mode tcp\nlisten queue\n bind 10.4.0.9:5672\n{servers}")
}

/// The report's section on what is lost.
fn losses(files: Files<'_>) -> String {
    let notes = import_and_check(&sources(files), &OperatorAdditions::default())
        .expect("a cluster file")
        .0
        .notes;
    notes
        .iter()
        .filter(|note| note.heading().ends_with("no longer do"))
        .map(|note| note.to_string() + "\n")
        .collect()
}

/// What the imported cluster does with a TCP packet, as `kodo explain packet` prints it.
fn trace_packet(files: Files<'_>, from: &str, to: &str) -> String {
    let cluster = cluster_of(files);
    let [from, to] = [from, to].map(|end| end.parse().expect("an address"));
    follow(&cluster, &cluster.nodes[0], Packet { protocol: 6, from, to }, None)
        .expect("a route")
        .text
}

#[test]
fn gateway_without_a_sync_group_forwards_on_one_node() {
    let both = instance("ens4", "10.5.0.1", "") + &instance("ens3", "10.4.0.9", "");
    let files = [("keepalived.conf", &*both), ("rules.v4", RULES)];
    assert_contains(
        &trace_packet(&files, "10.5.0.70:4000", "203.0.113.5:993"),
        &["forwarded", "source 10.4.0.9"],
    );
    assert_contains(&trace_packet(&files, "10.5.0.70:4000", "203.0.113.5:25"), &["dropped"]);
    assert_eq!(cluster_of(&files).groups.len(), 1);
    assert_lacks(&losses(&files), &["FORWARD", "POSTROUTING"]);
    // The rules of a container engine make no router.
    let containers = RULES.replace("ens3", "docker0");
    assert_eq!(cluster_of(&[files[0], ("rules.v4", &containers)]).groups.len(), 2);
}

#[test]
fn uplink_and_dmz_without_a_vip_become_lans() {
    let rules = RULES.replacen(
        "COMMIT",
        "-A FORWARD -o ens5 -d 10.6.0.25 -p tcp --dport 25 -j ACCEPT\nCOMMIT",
        1,
    );
    let files = [("keepalived.conf", &*instance("ens4", "10.5.0.1", "")), ("rules.v4", &rules)];
    assert_contains(
        &trace_packet(&files, "10.5.0.70:4000", "203.0.113.5:993"),
        &["forwarded", "source 192.0.2.2"],
    );
    assert_contains(
        &trace_packet(&files, "10.5.0.70:4000", "10.6.0.25:25"),
        &["forwarded on lan3", "source 10.5.0.70"],
    );
    assert_contains(&text_of(&files), &["REPLACE: a free address on the uplink", "10.6.0.1/24"]);
}

#[test]
fn program_on_loopback_only_answers_no_client() {
    let vip = instance("ens3", "10.4.0.9", "");
    for resolver in ["server:\n interface: ::1@5353\n", "server:\n verbosity: 1\n"] {
        assert_contains(
            &losses(&[("keepalived.conf", &vip), ("unbound.conf", resolver)]),
            &["nothing answers at 10.4.0.9: unbound listens only on loopback"],
        );
    }
    let front = haproxy(" server near 127.0.0.1:53\n");
    assert_eq!(
        losses(&[
            ("keepalived.conf", &vip),
            ("unbound.conf", "server:\n verbosity: 1\n"),
            ("haproxy.cfg", &front)
        ]),
        ""
    );
}

#[test]
fn servers_on_the_old_machines_are_reported() {
    let keepalived = "global_defs {\n router_id mill\n}\n".to_owned()
        + &instance(
            "ens3",
            "10.4.0.9",
            " unicast_src_ip 10.4.0.11\n unicast_peer {\n 10.4.0.12\n }\n",
        );
    let proxy = haproxy(
        " server a MILL.example.org:5673\n server b barn:5673\n server c localhost:5672\n server d shed:5673\n",
    );
    let found = losses(&[
        ("keepalived.conf", &keepalived),
        ("haproxy.cfg", &proxy),
        ("hosts", "10.4.0.12 barn\n10.4.0.40 shed\n"),
    ]);
    assert_contains(
        &found,
        &[
            "server MILL.example.org:5673: it ran",
            "server barn:5673: it ran",
            "server localhost:5672: it ran",
        ],
    );
    assert_lacks(&found, &["shed"]);
}

#[test]
fn service_without_its_files_would_show_a_sample_page() {
    for program in ["haproxy", "nginx", "apache2"] {
        assert_contains(
            &losses(&[("haresources", &format!("mill 10.4.0.9 {program}\n"))]),
            &["sample page"],
        );
    }
    assert_lacks(
        &losses(&[("haresources", "mill 10.4.0.9 haproxy\n"), ("haproxy.cfg", &haproxy(""))]),
        &["sample page"],
    );
}

#[test]
fn other_checks_and_interfaces_are_no_longer_tracked() {
    let scripts = "vrrp_script power {\n script /opt/ups\n interval 30\n}\nvrrp_script alive {\n script \"pidof haproxy\"\n interval 3\n}\n";
    let keepalived = scripts.to_owned()
        + &instance(
            "ens3",
            "10.4.0.9",
            " track_script {\n power\n alive\n }\n track_interface {\n ens3\n ens7\n }\n",
        );
    let files = [("keepalived.conf", &*keepalived), ("haproxy.cfg", &haproxy(""))];
    assert_eq!(cluster_of(&files).services[0].probe.interval.as_secs(), 3);
    assert_contains(&losses(&files), &["vrrp_script power", "track_interface ens7"]);
    assert_lacks(&losses(&files), &["script alive", "ens3"]);
}

#[test]
fn script_may_have_any_name() {
    for name in ["door_bell", "Door.Bell_2.sh", "q", "_bell"] {
        let files = [
            ("haresources", &*format!("mill 10.4.0.9 {name}\n")),
            (name, "#!/bin/sh\ncase $1 in start) ring;; esac\n"),
        ];
        assert_eq!(cluster_of(&files).services.len(), 1, "{name}");
    }
}

#[test]
fn files_are_found_below_a_copied_root() {
    const SERVER: &str = "server {\n listen 81;\n root pages;\n include /srv/limits;\n}\n";
    for (main, text, pages) in [
        (
            "copy/opt/nginx/conf/nginx.conf",
            &*format!("events {{}}\nhttp {{\n{SERVER}}}\n"),
            "copy/opt/nginx/pages",
        ),
        ("copy/etc/nginx/conf.d/shop.conf", SERVER, "copy/usr/share/nginx/pages"),
    ] {
        let all = [format!("{pages}/a.html"), "copy/srv/limits".to_owned()];
        let find = |pattern: &str| {
            Ok(all
                .iter()
                .filter(|path| path.starts_with(pattern))
                .map(|path| (path.clone(), PathKind::File(Vec::new())))
                .collect())
        };
        let files = import_with(&sources(&[(main, text)]), &OperatorAdditions::default(), &find)
            .expect("a cluster file")
            .files;
        assert_contains(
            &files.into_iter().map(|file| file.path).collect::<String>(),
            &["nginx-files/usr/share/nginx/pages/a.html", "nginx-files/srv/limits"],
        );
    }
}

/// The model imports neither of the other folders, and they do not import each other.
#[test]
fn folders_import_one_way() {
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/src/");
    let files: Vec<_> = glob::glob(&format!("{sources}**/*.rs")).unwrap().flatten().collect();
    assert!(files.len() > 1);
    for file in files.iter().filter(|file| !file.ends_with("src/lib.rs")) {
        let text = std::fs::read_to_string(file).unwrap();
        let path = file.strip_prefix(sources).unwrap().to_str().unwrap();
        assert_lacks(&text, &["super::super"]);
        for folder in ["read", "write"].into_iter().filter(|folder| !path.starts_with(folder)) {
            assert!(!text.contains(&format!("crate::{folder}")), "{path} imports {folder}");
        }
    }
}

#[test]
fn source_nat_works_with_few_named_interfaces() {
    let inside = instance("ens4", "10.5.0.1", "");
    let outside = instance("ens3", "10.4.0.9", "");
    let synced = format!(
        "vrrp_sync_group both {{\n group {{\n on_ens4\n on_ens3\n }}\n}}\n{inside}{outside}"
    );
    for (keepalived, rule, source) in [
        (
            &synced,
            "-d 10.5.0.8 -o ens4 -j MASQUERADE\n-A POSTROUTING -o ens3 -j MASQUERADE",
            "source 10.4.0.9",
        ),
        (&inside, "-s 10.5.0.0/24 -j SNAT --to-source 10.4.0.9", "source 10.4.0.9"),
        (&inside, "-s 10.5.0.0/24 -j MASQUERADE", "source 192.0.2.2"),
        (&outside, "-s 10.5.0.0/24 -o ens3 -j MASQUERADE", "source 10.4.0.9"),
    ] {
        let rules = format!("*nat\n:POSTROUTING ACCEPT [0:0]\n-A POSTROUTING {rule}\nCOMMIT\n");
        let files = [("keepalived.conf", &**keepalived), ("rules.v4", &rules)];
        assert_contains(
            &trace_packet(&files, "10.5.0.70:4000", "203.0.113.5:993"),
            &["forwarded", source],
        );
    }
}

#[test]
fn dmz_is_found_by_a_drop_rule_or_by_its_network() {
    let keepalived = instance("ens4", "10.5.0.1", "");
    for (rule, found) in [
        ("-i ens5 -o ens4 -j DROP", "the interface ens5"),
        ("-d 10.6.0.0/24 -j ACCEPT", "the network 10.6.0.0/24"),
    ] {
        let rules = RULES.replace("DROP", "ACCEPT").replacen(
            "COMMIT",
            &format!("-A FORWARD {rule}\nCOMMIT"),
            1,
        );
        assert_contains(
            &text_of(&[("keepalived.conf", &keepalived), ("rules.v4", &rules)]),
            &[found],
        );
    }
}

#[test]
fn implicit_addresses_are_understood() {
    let vip = instance("ens3", "10.4.0.9", "");
    let of = |name: &str, text: &str| losses(&[("keepalived.conf", &vip), (name, text)]);
    let nginx = |more: &str| {
        of(
            "nginx.conf",
            &format!("events {{}}\nhttp {{\n server {{ listen localhost:81; }}\n{more}}}\n"),
        )
    };
    assert_contains(&nginx(""), &["only on loopback"]);
    assert_eq!(nginx(" server { return 204; }\n"), "");
    assert_contains(
        &of("haproxy.cfg", &haproxy(" server same :5673\n")),
        &["the old machine itself"],
    );
    assert_eq!(
        of("haproxy.cfg", &haproxy(" server own /run/a/s\nlisten second\n bind /run/a/s\n")),
        ""
    );
}
