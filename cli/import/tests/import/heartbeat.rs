//! Heartbeat's `ha.cf`, `haresources` and `authkeys`.

use super::{
    assert_contains, assert_lacks, fault_of, nodes_of, notes_of, text_of, text_without_notes,
};

const LINE: &str = "ash 10.1.0.50/24 apache2\n";

/// The `failback` line that results from this line of `ha.cf`.
fn failback(line: &str) -> String {
    let text =
        text_without_notes(&[("ha.cf", &format!("node ash fir\n{line}\n")), ("haresources", LINE)]);
    let line = text.lines().find(|line| line.starts_with("failback"));
    line.expect("always written").to_owned()
}

#[test]
fn auto_failback_sets_failback() {
    for on in [
        "",
        "auto_failback on",
        "auto_failback ON",
        "auto_failback y",
        "auto_failback 1",
        "auto_failback legacy",
        "nice_failback off",
        "auto_failback True",
    ] {
        assert_eq!(failback(on), "failback = \"auto\"", "{on}");
    }
    for off in ["auto_failback off", "auto_failback No", "auto_failback 0", "nice_failback on"] {
        assert_eq!(failback(off), "failback = \"manual\"", "{off}");
    }
}

#[test]
fn node_names_match_in_any_case_and_with_a_domain() {
    for name in ["ash", "Ash", "ASH", "ash.wood.example", "Ash.Wood.Example"] {
        let files =
            [("ha.cf", "node Ash\nnode fir\n"), ("haresources", &LINE.replace("ash", name))];
        let files = files.map(|(name, text)| (name, text));
        let text = text_of(&[(files[0].0, files[0].1), (files[1].0, files[1].1)]);
        assert_contains(&text, &["prefer = [\"ash\", \"fir\"]", "split_brain = \"ping\""]);
        assert_eq!(nodes_of(&[(files[0].0, files[0].1), (files[1].0, files[1].1)]), ["ash", "fir"]);
    }
}

#[test]
fn node_missing_from_ha_cf_is_an_error() {
    let fault = fault_of(&[("x/ha.cf", "node ash fir\n"), ("haresources", "\noak 10.1.0.9\n")]);
    assert_contains(
        &fault,
        &["haresources:2: `oak` is not among the nodes of x/ha.cf: ash, fir", "uname -n"],
    );
    // Without a list of nodes, the resources name them.
    assert_eq!(nodes_of(&[("haresources", "oak 10.1.0.9\nelm 10.1.0.8\n")]), ["oak", "elm"]);
}

#[test]
fn ping_nodes_become_ping_targets() {
    let text = text_of(&[
        ("ha.cf", "node ash fir\nping 10.1.0.1\nping_group g 10.1.0.2 10.1.0.3\n"),
        ("haresources", LINE),
    ]);
    assert_contains(
        &text,
        &["split_brain = \"ping\"\nping = [\"10.1.0.1\", \"10.1.0.2\", \"10.1.0.3\"]"],
    );
}

#[test]
fn program_without_a_recipe_is_reported_and_not_replaced() {
    let files = [
        ("ha.cf", "node ash fir\n"),
        ("haresources", "ash 10.1.0.9/24 varnish tomcat lighttpd db2::SECRET\n"),
    ];
    let text = text_of(&files);
    assert_lacks(&text, &["SECRET", "builtin"]);
    assert_lacks(&text_without_notes(&files), &["[[service]]"]);
    let notes = notes_of(&files);
    for (note, program) in notes.iter().zip(["varnish", "tomcat", "lighttpd", "db2"]) {
        assert_contains(note, &[&format!("haresources:1: {program}: no recipe runs this program")]);
    }
    assert_contains(
        &text,
        &[
            "\n# What the new cluster would no longer do, by reason:\n#\n# no recipe runs this program",
        ],
    );
}

#[test]
fn timing_keeps_the_old_deadtime_within_the_limits() {
    let timing = |cf: &str| {
        let text =
            text_without_notes(&[("ha.cf", &format!("node ash fir\n{cf}")), ("haresources", LINE)]);
        let begin = text.find("[timing]").expect("always written");
        text[begin..]
            .lines()
            .skip(1)
            .take_while(|line| !line.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(timing(""), "keepalive = \"1s\" deadtime = \"30s\"");
    assert_eq!(
        timing("keepalive 0.5\ndeadtime 2500ms\n"),
        "keepalive = \"500ms\" deadtime = \"2.5s\""
    );
    assert_eq!(timing("keepalive 2\nDeadtime 3\n"), "keepalive = \"750ms\" deadtime = \"3s\"");
    // The limits of a watchdog must not change the other times.
    assert_eq!(
        timing("keepalive 60\ndeadtime 3600\nwatchdog /dev/watchdog\n"),
        "keepalive = \"10s\" deadtime = \"10min\""
    );
    let slow = [("ha.cf", "node ash fir\ndeadtime 3600\n"), ("haresources", LINE)];
    assert_contains(
        &notes_of(&slow)[0],
        &["ha.cf:2: a node was declared dead after 60min: the maximum is 10min"],
    );
    let text = text_of(&[("haresources", LINE)]);
    assert_contains(
        &text,
        &[
            "stop_timeout = \"1min\"   # Heartbeat had no timeout",
            "[timing]   # REPLACE: ha.cf was not given",
            "deadtime = \"30s\"",
        ],
    );
}

#[test]
fn differences_between_the_nodes_files_are_reported() {
    let files = [
        ("a/ha.cf", "node ash fir\ndeadtime 10\nauto_failback on\n"),
        ("b/ha.cf", "node fir ash\ndeadtime 20\nauto_failback off\n"),
        ("c/ha.cf", "node fir oak\ndeadtime 20\n"),
        ("a/haresources", "ash 10.1.0.50/24 apache2\n"),
        ("b/haresources", "ash  10.1.0.50/24\tapache2 # the same\nfir 10.1.0.51/24\n"),
    ];
    let text = text_of(&files);
    assert_contains(&text, &["deadtime = \"20s\"", "failback = \"manual\"", "10.1.0.51/24"]);
    let notes = notes_of(&files).join("\n");
    assert_contains(
        &notes,
        &[
            "c/ha.cf:1: its nodes: a/ha.cf lists different nodes: the cluster file has all of them",
            "b/ha.cf:2: deadtime 20s: a/ha.cf:2 sets 10s: the longer time is imported",
            "b/ha.cf:3: auto_failback off: a/ha.cf:3 differs",
            "b/haresources:2: the resources of fir: the other file has no such line",
        ],
    );
}

#[test]
fn haresources_is_ignored_with_crm_yes() {
    let files = [("ha.cf", "node ash fir\ncrm yes\n"), ("haresources", LINE)];
    assert_contains(&fault_of(&files), &["ha.cf:2: ", "cibadmin -Q > cib.xml"]);
    let cib = "<cib><resources><primitive id=\"ip\" class=\"ocf\" type=\"IPaddr\"><instance_attributes>\
        <nvpair name=\"ip\" value=\"10.1.0.7\"/></instance_attributes></primitive></resources></cib>";
    let text = text_of(&[files[0], files[1], ("cib.xml", cib)]);
    assert_contains(&text, &["10.1.0.7", "haresources:1: haresources"]);
    assert_lacks(&text, &["10.1.0.50"]);
}

#[test]
fn unusable_ping_targets_are_reported() {
    let pings =
        (1..=9).map(|n| format!("ping 10.0.0.{n}0\n")).collect::<String>() + "ping fd00::1 gate\n";
    let text =
        text_of(&[("ha.cf", &format!("node a b\n{pings}")), ("haresources", "a 10.0.0.9\n")]);
    assert_contains(&text, &["ha.cf:10: ping 10.0.0.90", "ha.cf:11: ping fd00::1", "gate"]);
}

#[test]
fn vips_start_after_services() {
    let text = text_of(&[("ha.cf", "node a b\n"), ("haresources", "a 10.0.0.9 httpd\n")]);
    assert_contains(&text, &["members = [\"httpd\", \"vip\"]", "the order in group-a"]);
}

#[test]
fn interface_named_differently_on_each_node_is_one_port() {
    let files = [
        ("a/ha.cf", "node ash fir\nbcast eth0\n"),
        ("b/ha.cf", "node ash fir\nucast ens3 10.1.0.2\n"),
        ("haresources", LINE),
    ];
    assert_lacks(&text_of(&files), &["crossover"]);
    let two = [("ha.cf", "node ash fir\nbcast eth0 eth1\n"), ("haresources", LINE)];
    assert_contains(&text_of(&two), &["role = \"crossover\""]);
}

#[test]
fn unused_script_parameters_are_reported() {
    let line = "ash 10.1.0.9/24 apache::/etc/httpd/shop.conf nginx::SECRET\n";
    let notes = notes_of(&[("haresources", line)]).join("\n");
    assert_contains(
        &notes,
        &["apache=/etc/httpd/shop.conf: a parameter of the old script", "nginx=...: "],
    );
    assert_lacks(&notes, &["SECRET"]);
}

#[test]
fn ipv6_address_needs_an_explicit_agent() {
    let line = "ash IPv6addr::fd00::5/64/eth0 IPv6addr::fd00:0:0:0:0:0:0:6/64 db::/srv cafe::7\n";
    let text = text_of(&[("haresources", line)]);
    assert_contains(&text, &["\"fd00::5/64\"", "\"fd00::6/64\"", ":1: db\n", ":1: cafe\n"]);
    assert_eq!(text.matches("[[vip]]").count(), 1, "{text}");
}

#[test]
fn missing_ha_cf_or_haresources_is_reported() {
    assert_contains(
        &notes_of(&[("ha.cf", "node ash fir\n")])[0],
        &["ha.cf:1: haresources: this file was not given"],
    );
    assert_contains(
        &notes_of(&[("haresources", "ash 10.1.0.9/24\n")])[0],
        &["haresources:1: ha.cf: this file was not given"],
    );
    // An empty file, as after a failed copy.
    let cf = ("ha.cf", "node ash fir\n");
    let resources = ("haresources", "# none\n");
    assert_contains(
        &notes_of(&[cf, resources])[0],
        &["haresources:1: haresources: the file defines no resource"],
    );
    assert_contains(
        &fault_of(&[("ha.cf", "\n"), ("haresources", LINE)]),
        &["ha.cf:1: the file has no settings"],
    );
}

#[test]
fn a_comma_in_ha_cf_separates_like_a_space() {
    let with = |cf: &str| text_without_notes(&[("ha.cf", cf), ("haresources", LINE)]);
    let spaces = with("bcast eth0 eth1\nping 10.1.0.1 10.1.0.2\nnode ash fir\n");
    assert_contains(&spaces, &["role = \"crossover\"", "ping = [\"10.1.0.1\", \"10.1.0.2\"]"]);
    assert_eq!(with("bcast eth0,eth1\nping 10.1.0.1, 10.1.0.2\nnode ash,fir\n"), spaces);
    // A decimal comma must not shorten a time.
    let notes = notes_of(&[("ha.cf", "node ash fir\ndeadtime 2,5\n"), ("haresources", LINE)]);
    assert_contains(&notes.join("\n"), &["deadtime 2,5: not a positive duration"]);
}

#[test]
fn a_heartbeat_interface_other_than_the_vips_is_a_crossover() {
    let with =
        |cf| text_without_notes(&[("ha.cf", cf), ("haresources", "ash 10.1.0.50/24/eth0\n")]);
    assert_contains(&with("node ash fir\nbcast eth1\n"), &["role = \"crossover\""]);
    assert_lacks(&with("node ash fir\nbcast eth0\n"), &["crossover"]);
}
