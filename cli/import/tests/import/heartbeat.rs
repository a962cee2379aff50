//! Heartbeat's `ha.cf`, `haresources` and `authkeys`.

use super::{fault_of, has, lacks, nodes_of, notes_of, text_of, words_of};

const LINE: &str = "ash 10.1.0.50/24 apache2\n";

fn failback(line: &str) -> String {
    let text = words_of(&[("ha.cf", &format!("node ash fir\n{line}\n")), ("haresources", LINE)]);
    let line = text.lines().find(|line| line.starts_with("failback"));
    line.expect("always written").to_owned()
}

#[test]
fn groups_return_as_auto_failback_says() {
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
fn machines_are_known_by_any_way_to_write_their_name() {
    for name in ["ash", "Ash", "ASH", "ash.wood.example", "Ash.Wood.Example"] {
        let files =
            [("ha.cf", "node Ash\nnode fir\n"), ("haresources", &LINE.replace("ash", name))];
        let files = files.map(|(name, text)| (name, text));
        let text = text_of(&[(files[0].0, files[0].1), (files[1].0, files[1].1)]);
        has(&text, &["prefer = [\"ash\", \"fir\"]", "split_brain = \"ping\""]);
        assert_eq!(nodes_of(&[(files[0].0, files[0].1), (files[1].0, files[1].1)]), ["ash", "fir"]);
    }
}

#[test]
fn a_machine_that_the_list_lacks_is_an_error() {
    let fault = fault_of(&[("x/ha.cf", "node ash fir\n"), ("haresources", "\noak 10.1.0.9\n")]);
    has(&fault, &["haresources:2: `oak` is not among the nodes of x/ha.cf: ash, fir", "uname -n"]);
    // Without a list of nodes, the resources name them.
    assert_eq!(nodes_of(&[("haresources", "oak 10.1.0.9\nelm 10.1.0.8\n")]), ["oak", "elm"]);
}

#[test]
fn what_is_pinged_has_no_vote() {
    let text = text_of(&[
        ("ha.cf", "node ash fir\nping 10.1.0.1\nping_group g 10.1.0.2 10.1.0.3\n"),
        ("haresources", LINE),
    ]);
    has(&text, &["split_brain = \"ping\"\nping = [\"10.1.0.1\", \"10.1.0.2\", \"10.1.0.3\"]"]);
}

#[test]
fn a_program_without_a_recipe_is_named_and_nothing_else_runs() {
    let files = [
        ("ha.cf", "node ash fir\n"),
        ("haresources", "ash 10.1.0.9/24 varnish tomcat lighttpd db2::SECRET\n"),
    ];
    let text = text_of(&files);
    lacks(&text, &["SECRET", "builtin"]);
    lacks(&words_of(&files), &["[[service]]"]);
    let notes = notes_of(&files);
    for (note, program) in notes.iter().zip(["varnish", "tomcat", "lighttpd", "db2"]) {
        has(note, &[&format!("haresources:1: {program}: no recipe runs this program")]);
    }
    has(
        &text,
        &[
            "\n# What the new cluster would no longer do, by reason:\n#\n# no recipe runs this program",
        ],
    );
}

#[test]
fn times_are_no_quicker_than_they_were() {
    let timing = |cf: &str| {
        let text = words_of(&[("ha.cf", &format!("node ash fir\n{cf}")), ("haresources", LINE)]);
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
    has(
        &notes_of(&slow)[0],
        &["ha.cf:2: a node was declared dead after 60min: the maximum is 10min"],
    );
    let text = text_of(&[("haresources", LINE)]);
    has(
        &text,
        &[
            "stop_timeout = \"1min\"   # Heartbeat had no timeout",
            "[timing]   # REPLACE: ha.cf was not given",
            "deadtime = \"30s\"",
        ],
    );
}

#[test]
fn a_difference_between_two_nodes_files_is_named() {
    let files = [
        ("a/ha.cf", "node ash fir\ndeadtime 10\nauto_failback on\n"),
        ("b/ha.cf", "node fir ash\ndeadtime 20\nauto_failback off\n"),
        ("c/ha.cf", "node fir oak\ndeadtime 20\n"),
        ("a/haresources", "ash 10.1.0.50/24 apache2\n"),
        ("b/haresources", "ash  10.1.0.50/24\tapache2 # the same\nfir 10.1.0.51/24\n"),
    ];
    let text = text_of(&files);
    has(&text, &["deadtime = \"20s\"", "failback = \"manual\"", "10.1.0.51/24"]);
    let notes = notes_of(&files).join("\n");
    has(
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
fn haresources_is_not_read_where_heartbeat_did_not() {
    let files = [("ha.cf", "node ash fir\ncrm yes\n"), ("haresources", LINE)];
    has(&fault_of(&files), &["ha.cf:2: ", "cibadmin -Q > cib.xml"]);
    let cib = "<cib><resources><primitive id=\"ip\" class=\"ocf\" type=\"IPaddr\"><instance_attributes>\
        <nvpair name=\"ip\" value=\"10.1.0.7\"/></instance_attributes></primitive></resources></cib>";
    let text = text_of(&[files[0], files[1], ("cib.xml", cib)]);
    has(&text, &["10.1.0.7", "haresources:1: haresources"]);
    lacks(&text, &["10.1.0.50"]);
}

#[test]
fn what_cannot_be_pinged_is_named() {
    let pings =
        (1..=9).map(|n| format!("ping 10.0.0.{n}0\n")).collect::<String>() + "ping fd00::1 gate\n";
    let text =
        text_of(&[("ha.cf", &format!("node a b\n{pings}")), ("haresources", "a 10.0.0.9\n")]);
    has(&text, &["ha.cf:10: ping 10.0.0.90", "ha.cf:11: ping fd00::1", "gate"]);
}

#[test]
fn addresses_come_after_the_services_that_they_lead_to() {
    let text = text_of(&[("ha.cf", "node a b\n"), ("haresources", "a 10.0.0.9 httpd\n")]);
    has(&text, &["members = [\"httpd\", \"vip\"]", "the order in group-a"]);
}

#[test]
fn a_port_with_two_names_is_one_port() {
    let files = [
        ("a/ha.cf", "node ash fir\nbcast eth0\n"),
        ("b/ha.cf", "node ash fir\nucast ens3 10.1.0.2\n"),
        ("haresources", LINE),
    ];
    lacks(&text_of(&files), &["crossover"]);
    let two = [("ha.cf", "node ash fir\nbcast eth0 eth1\n"), ("haresources", LINE)];
    has(&text_of(&two), &["role = \"crossover\""]);
}

#[test]
fn parameters_that_have_no_place_are_named() {
    let line = "ash 10.1.0.9/24 apache::/etc/httpd/shop.conf nginx::SECRET\n";
    let notes = notes_of(&[("haresources", line)]).join("\n");
    has(&notes, &["apache=/etc/httpd/shop.conf: a parameter of the old script", "nginx=...: "]);
    lacks(&notes, &["SECRET"]);
}

#[test]
fn only_its_agents_take_ipv6_addresses() {
    let line = "ash IPv6addr::fd00::5/64/eth0 IPv6addr::fd00:0:0:0:0:0:0:6/64 db::/srv cafe::7\n";
    let text = text_of(&[("haresources", line)]);
    has(&text, &["\"fd00::5/64\"", "\"fd00::6/64\"", ":1: db\n", ":1: cafe\n"]);
    assert_eq!(text.matches("[[vip]]").count(), 1, "{text}");
}

#[test]
fn one_file_of_two_says_which_is_missing() {
    has(
        &notes_of(&[("ha.cf", "node ash fir\n")])[0],
        &["ha.cf:1: haresources: this file was not given"],
    );
    has(
        &notes_of(&[("haresources", "ash 10.1.0.9/24\n")])[0],
        &["haresources:1: ha.cf: this file was not given"],
    );
    // An empty file, as after a failed copy.
    let cf = ("ha.cf", "node ash fir\n");
    let resources = ("haresources", "# none\n");
    has(
        &notes_of(&[cf, resources])[0],
        &["haresources:1: haresources: the file defines no resource"],
    );
    has(
        &fault_of(&[("ha.cf", "\n"), ("haresources", LINE)]),
        &["ha.cf:1: the file has no settings"],
    );
}

#[test]
fn a_comma_in_ha_cf_separates_like_a_space() {
    let with = |cf: &str| words_of(&[("ha.cf", cf), ("haresources", LINE)]);
    let spaces = with("bcast eth0 eth1\nping 10.1.0.1 10.1.0.2\nnode ash fir\n");
    has(&spaces, &["role = \"crossover\"", "ping = [\"10.1.0.1\", \"10.1.0.2\"]"]);
    assert_eq!(with("bcast eth0,eth1\nping 10.1.0.1, 10.1.0.2\nnode ash,fir\n"), spaces);
    // A decimal comma must not shorten a time.
    let notes = notes_of(&[("ha.cf", "node ash fir\ndeadtime 2,5\n"), ("haresources", LINE)]);
    has(&notes.join("\n"), &["deadtime 2,5: not a positive duration"]);
}

#[test]
fn a_heartbeat_interface_other_than_the_vips_is_a_crossover() {
    let with = |cf| words_of(&[("ha.cf", cf), ("haresources", "ash 10.1.0.50/24/eth0\n")]);
    has(&with("node ash fir\nbcast eth1\n"), &["role = \"crossover\""]);
    lacks(&with("node ash fir\nbcast eth0\n"), &["crossover"]);
}
