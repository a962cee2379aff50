//! A format is recognised by positive evidence only: no reader takes a file of another format, or
//! an ordinary file from `/etc`.

use kodo_import::{OperatorAdditions, SourceFile, import};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::samples::{own_samples, sources};
use super::{assert_contains, fault_of, import_and_check, nodes_of, tables};

/// Files of other programs. Many have lines that are valid in a supported format.
const FOREIGN: &[&str] = &[
    "User \"proxy\"\nGroup \"proxy\"\nService\nBackEnd\nAddress 10.1.0.21\nPort 81\nEnd\nEnd\n",
    "nameserver 10.1.0.1\nnameserver fd00::1\nsearch example.org\n",
    "server 10.1.0.1 iburst\nallow 10.1.0.0/24\nrestrict ::1\n",
    "127.0.0.1 localhost\n::1 ip6-localhost\n10.1.0.11 ash\n",
    "auto eth0\niface eth0 inet static\n address 10.1.0.11/24\n gateway 10.1.0.1\n",
    "Port 22\nListenAddress 10.1.0.11\nListenAddress ::\n",
    "uid = nobody\ngid = nogroup\nlogfile /var/log/x\ndebug 1\n",
    "options {\ndirectory \"/var/cache/bind\";\n};\nserver 10.1.0.2 {\nbogus yes;\n};\n",
    "global\n user haproxy\n group haproxy\nbackend b\n server a 10.1.0.21:80\n",
    "service {\n name = imap\n}\nglobal {\n locking_type = 1\n}\n",
    "order hosts,bind\nmulti on\n",
    "/dev/sda1 / ext4 defaults 0 1\n/srv 10.1.0.0/24(rw)\n",
    "root:x:0:0::/root:/bin/sh\ndaemon:*:19000:0:99999:7:::\n",
    "<configuration><appender name=\"a\"/></configuration>\n",
    "-A INPUT -p tcp -j ACCEPT\n-A OUTPUT -t nat -j DROP\nCOMMIT\n",
    "virtual = hash:/etc/postfix/virtual\nrelayhost = 10.1.0.1\n",
    "primary = 10.1.0.11\nbackup = 10.1.0.12\nservice = ldap\n",
    "Listen 80\nInclude ports.conf\n<VirtualHost *:80>\n</VirtualHost>\n",
    "HTTPListeners:\n  - Address: 10.1.0.9\n    Port: 80\n",
];

/// The usual file name of each format.
const NAMES: &str = "ha.cf haresources authkeys keepalived.conf a.res cib.xml ldirectord.cf lvs.cf \
                     pound.cfg ipvsadm.rules";

/// The files of balancers among the samples, with the beginning of their virtual addresses.
const BALANCERS: [(&str, &str); 5] = [
    ("made-ldirectord-heartbeat/ldirectord.cf", "172.20.4.100/"),
    ("made-ipvsadm/ipvsadm.rules", "172.21.0.3"),
    ("made-piranha/lvs.cf", "172.22.9.200/"),
    ("made-pound-2/pound.cfg", "172.24.1.20/"),
    ("made-pound-4/pound.cfg", "172.25.2.40/"),
];

/// A complete configuration, to which the foreign file is added.
const PAIR: [(&str, &str); 2] =
    [("ha.cf", "node ash fir\n"), ("haresources", "ash 10.1.0.50/24\n")];

/// Whether the file is refused itself, alone and beside a complete configuration.
fn is_refused(name: &str, bytes: &[u8]) -> bool {
    [&[][..], &PAIR].into_iter().all(|others| {
        let mut files = super::sources(others);
        files.push(SourceFile { path: name.to_owned(), bytes: bytes.to_vec() });
        let fault = import(&files, &OperatorAdditions::default()).err();
        fault.is_some_and(|fault| fault.to_string().starts_with(&format!("{name}:")))
    })
}

#[test]
fn haresources_under_another_name_needs_evidence() {
    assert_eq!(nodes_of(&[("old", "oak IPaddr::10.1.0.9\n")])[0], "oak");
    assert_eq!(nodes_of(&[("old", "oak 10.1.0.9/24/eth0\n")])[0], "oak");
    assert_eq!(nodes_of(&[("old", "fir 10.1.0.9\n"), ("cf", "node ash fir\n")]), ["ash", "fir"]);
    assert_contains(
        &fault_of(&[("old", "oak 10.1.0.9\n")]),
        &["not recognised", "under these names"],
    );
    assert_contains(&fault_of(&[("haresources", "Address 10.1.0.9\nEnd\n")]), &["haresources:2: "]);
}

#[test]
fn the_first_line_does_not_decide_the_format() {
    for first in ["#!/usr/sbin/keepalived -f", "#! managed by hand", "#!/bin/sh"] {
        let text =
            format!("{first}\nvrrp_instance a {{\n virtual_ipaddress {{\n 10.1.0.9/24\n }}\n}}\n");
        assert_contains(&super::text_without_notes(&[("old", &text)]), &["10.1.0.9/24"]);
    }
}

#[test]
fn file_without_effect_is_reported_first() {
    for file in [
        ("idle", "#!/bin/sh\nip address add 10.1.0.9/24 dev eth0\n"),
        ("idle", "global_defs {\n router_id a\n}\n"),
        ("idle", "flush ruleset\n"),
    ] {
        let notes = super::notes_of(&[PAIR[0], PAIR[1], file]);
        // keepalived's file counts as a third machine, and failover is reported first.
        let first = notes.iter().find(|note| {
            !note.starts_with("haresources:1: the group") && !note.contains("3 nodes")
        });
        assert_contains(first.expect("a note"), &["idle:1: "]);
    }
}

#[test]
fn the_files_in_etc_of_this_host_are_refused() {
    let entries = std::fs::read_dir("/etc").expect("/etc").flatten();
    let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    let mut count = 0;
    for entry in files {
        let name = entry.file_name().to_string_lossy().into_owned();
        // A script is recognised, and then reported as unused.
        let bytes = std::fs::read(entry.path()).ok().filter(|bytes| !bytes.starts_with(b"#!"));
        if let Some(bytes) = bytes.filter(|_| name != "drbd.conf") {
            for given in [&name, "ldirectord.cf", "lvs.cf", "pound.cfg", "ipvsadm.rules"] {
                assert!(is_refused(given, &bytes), "/etc/{name} as {given}");
            }
            count += 1;
        }
    }
    assert!(count > 0);
}

#[test]
fn the_name_of_another_format_does_not_change_how_a_file_is_read() {
    for case in own_samples() {
        let files = sources(&case);
        let hash = |files: &[SourceFile]| {
            import_and_check(files, &OperatorAdditions::default()).map(|made| made.1.file_hash())
        };
        let expected = hash(&files);
        for name in NAMES.split(' ') {
            let mut renamed = files.clone();
            renamed.iter_mut().zip(1..).for_each(|(file, at)| file.path = format!("{at}/{name}"));
            assert_eq!(hash(&renamed), expected, "{} as {name}", case.display());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_selection_of_a_foreign_files_lines_is_imported(
        text in select(FOREIGN),
        picks in vec(any::<Index>(), 0..12),
    ) {
        let lines: Vec<&str> = text.lines().collect();
        let picked: Vec<&str> = picks.iter().map(|pick| *pick.get(&lines)).collect();
        prop_assert!(is_refused("other.conf", text.as_bytes()));
        prop_assert!(is_refused("other.conf", picked.join("\n").as_bytes()));
    }

    /// Any part of a balancer's file is read as that format or refused: no word of it becomes a
    /// node, and no server a VIP.
    #[test]
    fn no_other_reader_takes_a_part_of_a_balancers_file(
        (case, vips) in select(&BALANCERS[..]),
        name in select(&["other.conf", "ldirectord.cf", "lvs.cf", "pound.cfg", "ha.cf", "a.res"][..]),
        kept in vec(prop::bool::weighted(0.8), 64),
    ) {
        let path = format!("{}/samples/{case}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).expect("a sample");
        // Without the line that opens its block, a server's address is that of the outer block.
        let opens = |line: &str| line.contains("server ") || line.to_lowercase().contains("backend");
        let lines = text.lines().zip(kept).filter(|(line, is_kept)| *is_kept || opens(line));
        let lines = lines.map(|(line, _)| line);
        let text = lines.collect::<Vec<_>>().join("\n");
        if let Ok((made, cluster)) = import_and_check(&super::sources(&[(name, &text)]), &OperatorAdditions::default()) {
            let nodes: Vec<_> = cluster.nodes.iter().map(|node| node.name.as_str()).collect();
            prop_assert_eq!(nodes, ["node1", "node2"]);
            for vip in tables(&made.text, "vip") {
                let is_placeholder = vip.contains("name=gateway") || vip.contains("192.0.2.100/");
                prop_assert!(is_placeholder || vip.contains(vips), "{vip} from\n{text}");
            }
        }
    }
}
