//! keepalived: the file of one node, the files of all nodes, and one file for all nodes.

use super::{assert_contains, assert_lacks, fault_of, notes_of, text_of, text_without_notes};

/// An instance with one address and these lines.
fn instance(lines: &str) -> String {
    format!(
        "vrrp_instance WEB {{\n interface eth0\n virtual_router_id 7\n {lines}\n virtual_ipaddress {{\n 10.2.0.50/24\n }}\n}}\n"
    )
}

/// `prefer` and `failback` for two nodes with these lines.
fn pair(one: &str, two: &str) -> String {
    let one = instance(one);
    let two = instance(two);
    let text = text_without_notes(&[("a.conf", &one), ("b.conf", &two)]);
    let other = text_without_notes(&[("b.conf", &two), ("a.conf", &one)]);
    assert_eq!(text, other, "the order of the files");
    let lines =
        text.lines().filter(|line| line.starts_with("prefer") || line.starts_with("failback"));
    let lines = lines.map(|line| line.split("   # ").next().unwrap_or(""));
    lines.collect::<Vec<_>>().join(" ")
}

#[test]
fn priority_and_preemption_set_prefer_and_failback() {
    let first = "prefer = [\"node1\", \"node2\"] failback = ";
    let second = "prefer = [\"node2\", \"node1\"] failback = ";
    for (one, two, order, returns) in [
        ("priority 150", "priority 100", first, "\"auto\""),
        ("priority 100", "priority 150", second, "\"auto\""),
        ("state MASTER", "state BACKUP\n priority 200", first, "\"auto\""),
        ("priority 150\n nopreempt", "priority 100", first, "\"manual\""),
        ("priority 100\n nopreempt", "priority 150", second, "\"auto\""),
        (
            "priority 150\n preempt_delay 90",
            "priority 100",
            first,
            "\"delayed\" failback_delay = \"90s\"",
        ),
        ("priority 150\n preempt_delay 90\n nopreempt", "priority 100", first, "\"manual\""),
        ("priority 150\n nopreempt\n preempt_delay 90", "priority 100", first, "\"manual\""),
        ("state MASTER\n priority 150\n nopreempt", "priority 100", first, "\"auto\""),
        ("priority 100", "priority 100", first, "\"manual\""),
    ] {
        assert_eq!(pair(one, two), format!("{order}{returns}"), "{one} / {two}");
    }
}

#[test]
fn three_nodes_are_ordered_by_priority() {
    let files = [150, 50, 100].map(|priority| instance(&format!("priority {priority}")));
    let named = [("a.conf", &*files[0]), ("b.conf", &*files[1]), ("c.conf", &*files[2])];
    assert_contains(&text_of(&named), &["prefer = [\"node1\", \"node3\", \"node2\"]"]);
}

#[test]
fn differences_between_the_nodes_files_are_reported() {
    let one = instance("priority 150").replace("10.2.0.50/24", "10.2.0.50/24\n10.2.0.51/24");
    let extra = "vrrp_instance MORE {\n virtual_ipaddress {\n 10.2.0.60/24\n }\n}\n";
    let two = instance("priority 100\n nopreempt").replace("50/24", "50/25") + extra;
    let files = [("a.conf", &*one), ("b.conf", &*two)];
    assert_contains(&text_without_notes(&files), &["10.2.0.50/24", "10.2.0.51/24", "10.2.0.60/24"]);
    assert_contains(
        &notes_of(&files).join("\n"),
        &[
            "b.conf:7: 10.2.0.50: a.conf:6 has a different prefix length",
            "a.conf:7: 10.2.0.51: b.conf does not have this address",
            "b.conf:10: vrrp_instance MORE: a.conf does not have it",
            "the preemption of WEB in b.conf: a.conf differs and is used",
        ],
    );
}

#[test]
fn missing_file_of_a_peer_is_reported() {
    for (lines, order) in [
        ("state BACKUP\n priority 50", "prefer = [\"node2\", \"node1\"]   # REPLACE: "),
        ("state MASTER\n priority 100", "prefer = [\"node1\", \"node2\"]   # REPLACE: "),
        ("priority 120", "prefer = [\"node1\", \"node2\"]   # REPLACE: "),
    ] {
        let text = text_of(&[("keepalived.conf", &instance(lines))]);
        assert_contains(
            &text,
            &[order, "name = \"node2\"   # REPLACE: the machine whose file was not given"],
        );
        assert_contains(&text, &["keepalived.conf:1: node2"]);
    }
    // The list of peers gives their number and addresses.
    let lines = "unicast_src_ip 10.2.0.11\n unicast_peer {\n 10.2.0.12\n 10.2.0.13\n }";
    let text = text_of(&[("keepalived.conf", &instance(lines))]);
    assert_contains(
        &text,
        &["[\"10.2.0.11/24\"]\n", "[\"10.2.0.12/24\"]\n", "[\"10.2.0.13/24\"]\n", "\"quorum\""],
    );
}

#[test]
fn definitions_quotes_and_comments_are_parsed() {
    let conf = "$NET=10.2.0\n$PRIO=120\nvrrp_script alive {\n script \"/bin/sh -c 'awk \\\"{n++} END {exit !n}\\\" # }'\"\n}\n\
        vrrp_instance WEB\n{\n priority $PRIO ! a comment }\n notify_master \"/bin/logger it's {mine! #1 SECRET\"\n\
        virtual_ipaddress { ${NET}.50 }\n virtual_ipaddress_excluded {\n $NET.51\n fd00:2::50/64\n }\n}\n";
    let text = text_of(&[("keepalived.conf", conf)]);
    assert_contains(
        &text,
        &[
            "\"10.2.0.50/24\"",
            "\"10.2.0.51/24\"",
            "\"fd00:2::50/64\"",
            "prefer = [\"node1\"",
            "/bin/logger ...",
        ],
    );
    assert_contains(&text, &["address = [\"10.2.0.2/24\", \"fd00:2::2/64\"]   # REPLACE"]);
    assert_lacks(&text, &["SECRET", "awk"]);
}

#[test]
fn conditional_lines_describe_several_nodes() {
    let conf = instance(
        "@ash priority 100\n @fir priority 150\n@ash unicast_src_ip 10.2.0.11\n @^ash unicast_src_ip 10.2.0.12",
    );
    for files in [&[("x.conf", &*conf)][..], &[("x.conf", &*conf), ("y.conf", &*conf)]] {
        let text = text_of(files);
        assert_contains(
            &text,
            &["name = \"ash\"\n", "name = \"fir\"\n", "prefer = [\"fir\", \"ash\"]\n"],
        );
        assert_contains(&text, &["[\"10.2.0.11/24\"]", "[\"10.2.0.12/24\"]"]);
        assert_lacks(&text, &["node2"]);
    }
}

#[test]
fn includes_are_expanded_in_place() {
    let conf = "include common/*.conf\nvrrp_instance WEB {\n priority $PRIO\n virtual_ipaddress {\n include vips\n }\n}\n";
    let files = [
        ("etc/keepalived.conf", conf),
        ("etc/common/one.conf", "$PRIO=120\n"),
        ("etc/vips", "10.2.0.50/24\n"),
    ];
    let text = text_of(&files);
    assert_contains(
        &text,
        &["[[vip]]   # vips:1", "10.2.0.50/24", "prefer = [\"node1\", \"node2\"]"],
    );
    let notes = notes_of(&[("keepalived.conf", &format!("{conf}{}", instance("")))]);
    assert_contains(
        &notes[0],
        &["keepalived.conf:1: include common/*.conf: this file was not given: pass it too"],
    );
    assert_contains(&notes[1], &["the group WEB: none of its members"]);
    assert_contains(&notes[2], &["keepalived.conf:5: include vips"]);
}

#[test]
fn deadtime_is_four_advert_intervals() {
    for (line, keepalive, deadtime) in
        [("", "1s", "4s"), ("advert_int 0.5", "500ms", "2s"), ("advert_int 3", "3s", "12s")]
    {
        let text = text_of(&[("keepalived.conf", &instance(line))]);
        assert_contains(
            &text,
            &[&format!("keepalive = \"{keepalive}\"\ndeadtime = \"{deadtime}\"")],
        );
    }
    // The longest advert interval exceeds the limit of a cluster file.
    let notes = notes_of(&[("keepalived.conf", &instance("advert_int 255"))]);
    assert_contains(
        &notes[0],
        &["keepalived.conf:4: a node was declared dead after 17min: the maximum is 10min"],
    );
}

#[test]
fn lvs_timeouts_are_kept() {
    let conf = "global_defs {\n lvs_timeouts tcp 7200 udp 10\n}\n".to_owned() + &instance("");
    let text = text_of(&[("k.conf", &conf), ("l.conf", &conf)]);
    assert_contains(&text, &["[balancing]", "tcp_timeout = \"7200s\"\nudp_timeout = \"10s\"\n"]);
    assert_lacks(&text, &["[[mail]]"]);
}

#[test]
fn unique_router_id_names_its_node() {
    let conf = "global_defs {\n router_id LVS_DEVEL\n}\n".to_owned() + &instance("");
    assert_contains(
        &text_of(&[("k.conf", &conf)]),
        &["name = \"lvs_devel\"   # the machine of k.conf, by its router_id\n"],
    );
    // A copied `router_id` identifies no node.
    let both = text_of(&[("k.conf", &conf), ("l.conf", &conf)]);
    assert_contains(&both, &["\"node1\"", "\"node2\""]);
    assert_lacks(&both, &["lvs_devel"]);
}

#[test]
fn a_sync_group_is_one_group() {
    let conf = "vrrp_sync_group DOOR {\n group {\n OUT\n IN\n }\n}\n".to_owned()
        + &instance("priority 120").replace("WEB", "OUT")
        + &instance("priority 120").replace("WEB", "IN").replace(".50", ".51");
    assert_contains(
        &text_of(&[("keepalived.conf", &conf)]),
        &["name = \"DOOR\"\nmembers = [\"vip\"]", "[\"10.2.0.50/24\", \"10.2.0.51/24\"]"],
    );
}

#[test]
fn command_arguments_and_passwords_are_redacted() {
    let conf = "vrrp_script db {\n script \"/usr/bin/mysqladmin -uroot -pSECRET ping\"\n}\n\
        vrrp_script two {\n script mysqladmin -pSECRET\n}\n\
        vrrp_track_process p {\n process mysqld -pSECRET\n}\n\
        virtual_server 10.2.0.9 80 {\n real_server 10.2.0.8 80 {\n MISC_CHECK {\n misc_path \"/x SECRET\"\n }\n\
        HTTP_GET {\n url {\n path /?token=SECRET\n }\n }\n }\n}\n"
        .to_owned()
        + &instance("authentication {\n auth_type PASS\n auth_pass SECRET\n }\n notify /x SECRET\n smtp_helo \"SECRET it\"");
    let text = text_of(&[("keepalived.conf", &conf)]);
    assert_lacks(&text, &["SECRET"]);
    assert_contains(&text, &["/usr/bin/mysqladmin ...", "auth_pass ..."]);
}

#[test]
fn unsupported_block_is_reported_with_all_its_lines() {
    let conf =
        "virtual_server fwmark 7 {\n lb_algo rr\n real_server 10.0.0.8 80 {\n weight 7\n }\n}\n"
            .to_owned()
            + &instance("track_script {\n chk_it\n }");
    assert_contains(
        &notes_of(&[("keepalived.conf", &conf)]).join("\n"),
        &[
            "keepalived.conf:1: virtual_server fwmark 7: lb_algo rr; real_server 10.0.0.8 80 { weight 7; }",
            "keepalived.conf:11: the check chk_it: its `vrrp_script`",
        ],
    );
}

#[test]
fn unbalanced_braces_are_refused_with_their_line() {
    assert_contains(
        &fault_of(&[("keepalived.conf", "! mine\nvrrp_instance V {\n")]),
        &[":2: the block `vrrp_instance` is not closed; close it"],
    );
    assert_contains(
        &fault_of(&[("keepalived.conf", "vrrp_instance V {\n}\n}\n")]),
        &[":3: unmatched closing brace"],
    );
}

#[test]
fn a_backslash_never_continues_a_comment() {
    // The last byte of this character in Shift-JIS is that of a backslash.
    for comment in [&b"# \x95\x5c"[..], b"! C:\\", b"10.2.0.49/24 # \\", b"$A=1 # \\"] {
        let conf = instance("").replace("10.2.0.50/24", "|\n10.2.0.50/24");
        let (before, after) = conf.split_once('|').expect("the mark");
        let bytes = [before.as_bytes(), comment, after.as_bytes()].concat();
        let file = kodo_import::SourceFile { path: "keepalived.conf".to_owned(), bytes };
        let made = kodo_import::import(&[file], &Default::default()).expect("a cluster file");
        assert_contains(&made.text, &["\"10.2.0.50/24\""]);
    }
}
