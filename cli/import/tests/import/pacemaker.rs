//! The CIB of Heartbeat 2 and Pacemaker: the combined meaning of its settings.

use super::{assert_contains, assert_lacks, nodes_of, notes_of, text_of, text_without_notes};

/// A CIB of two nodes with one address, and with these options and rules.
fn cib(options: &str, rules: &str) -> String {
    format!(
        r#"<cib><configuration>
        <crm_config><cluster_property_set id="p">{options}</cluster_property_set></crm_config>
        <nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
        <resources><primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="i"><nvpair id="n" name="ip" value="10.0.0.9"/></instance_attributes>
        </primitive></resources><constraints>{rules}</constraints></configuration></cib>"#
    )
}

fn import_cib(cib: &str) -> String {
    text_of(&[("cib.xml", cib)])
}

#[test]
fn infinite_location_scores_are_converted() {
    let rules = r#"<rsc_location id="l" rsc="ip" node="a" score="INFINITY"/>
        <rsc_location id="m" rsc="ip" node="b" score="-INFINITY"/>"#;
    let text = import_cib(&cib("", rules));
    assert_contains(&text, &["node = \"a\"\nscore = 1000000", "node = \"b\"\nscore = \"never\""]);
    assert_lacks(&text, &["prefer = "]);
    let opt_in = r#"<nvpair id="o" name="symmetric-cluster" value="false"/>"#;
    let text = import_cib(&cib(opt_in, rules));
    assert_contains(&text, &["prefer = [\"a\"]\n"]);
    assert_lacks(&text, &["[[location]]"]);
}

#[test]
fn constraints_left_by_a_manual_move_are_dropped() {
    for id in ["cli-ban-ip-on-a", "cli-prefer-ip", "cli-standby-ip"] {
        for rule in [
            format!(r#"<rsc_location id="{id}" rsc="ip" node="a" score="-INFINITY"/>"#),
            format!(
                r##"<rsc_location id="{id}" rsc="ip"><rule id="r" score="INFINITY"><expression id="e"
                attribute="#uname" operation="eq" value="a"/></rule></rsc_location>"##
            ),
        ] {
            let text = import_cib(&cib("", &rule));
            assert_lacks(&text, &["[[location]]", "prefer = "]);
            assert_contains(&text, &["left over from a manual move", id]);
        }
    }
}

#[test]
fn uname_rules_are_evaluated_for_every_node() {
    let rule = |score: &str, join: &str, tests: &[(&str, &str)]| {
        let tests = tests.iter().map(|(operation, value)| {
            format!(r##"<expression id="e" attribute="#uname" operation="{operation}" value="{value}"/>"##)
        });
        let tests: String = tests.collect();
        let text = text_without_notes(&[(
            "cib.xml",
            &cib(
                "",
                &format!(
                    r#"<rsc_location id="l" rsc="ip"><rule id="r" score="{score}" boolean-op="{join}">{tests}</rule></rsc_location>"#
                ),
            ),
        )]);
        let lines =
            text.lines().filter(|line| line.starts_with("node = ") || line.starts_with("score = "));
        lines.collect::<Vec<_>>().join(" ")
    };
    let a = "node = \"a\" score = 5";
    let b = "node = \"b\" score = 5";
    assert_eq!(rule("5", "and", &[("eq", "a")]), a);
    assert_eq!(rule("5", "and", &[("eq", "A")]), a);
    assert_eq!(rule("5", "or", &[("ne", "a")]), b);
    assert_eq!(rule("5", "or", &[("eq", "a"), ("eq", "b")]), format!("{a} {b}"));
    assert_eq!(rule("5", "and", &[("ne", "a"), ("ne", "b")]), "");
    assert_eq!(rule("-INFINITY", "and", &[("ne", "a")]), "node = \"b\" score = \"never\"");
}

#[test]
fn stopped_resources_are_not_imported() {
    let address = |id: &str, role: &str| {
        format!(
            r#"<primitive id="{id}" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a{id}">
            <nvpair id="b{id}" name="ip" value="10.0.0.{id}"/></instance_attributes><meta_attributes id="m{id}">
            <nvpair id="t{id}" name="target-role" value="{role}"/></meta_attributes></primitive>"#
        )
    };
    let with = |resources: &str| {
        import_cib(&cib("", "").replace("</resources>", &format!("{resources}</resources>")))
    };
    let text = with(&(address("21", "Stopped") + &address("22", "started")));
    assert_lacks(&text, &["\"10.0.0.21"]);
    assert_contains(
        &text,
        &["\"10.0.0.22/24\"", "21 (ocf:heartbeat:IPaddr2)", "target-role=Stopped"],
    );
    // A group starts in order.
    let group = format!(
        "<group id=\"g\">{}{}{}</group>",
        address("21", "Started"),
        address("22", "stopped"),
        address("23", "Started")
    );
    let text = with(&group);
    assert_contains(&text, &["\"10.0.0.21/24\"", "an earlier member of its group is disabled"]);
    assert_lacks(&text, &["\"10.0.0.22", "\"10.0.0.23"]);
    let all = cib("", "").replace(
        "<resources>",
        r#"<rsc_defaults><meta_attributes id="d"><nvpair id="d1" name="target-role" value="Stopped"/></meta_attributes>
        </rsc_defaults><resources>"#,
    );
    assert_lacks(&import_cib(&all), &["[[vip]]"]);
}

#[test]
fn group_stickiness_is_the_sum_over_its_members() {
    let member = |id: &str, own: &str| {
        format!(
            r#"<primitive id="{id}" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a{id}">
            <nvpair id="b{id}" name="ip" value="10.0.0.{id}"/></instance_attributes>{own}</primitive>"#
        )
    };
    let own = r#"<meta_attributes id="o"><nvpair id="o1" name="resource-stickiness" value="VALUE"/></meta_attributes>"#;
    let group = |value: &str| {
        let group = format!(
            "<group id=\"g\">{}{}{}</group>",
            member("21", ""),
            member("22", ""),
            member("23", &own.replace("VALUE", value))
        );
        let defaults = format!(
            "<rsc_defaults>{}</rsc_defaults><resources>{group}",
            own.replace("VALUE", "100")
        );
        import_cib(&cib("", "").replace("<resources>", &defaults))
    };
    assert_contains(&group("7"), &["stickiness = 207\n", "stickiness = 100\n"]);
    assert_contains(
        &group("INFINITY"),
        &["10.0.0.21-10.0.0.23/24", "members = [\"21\"]\nfailback = \"manual\""],
    );
}

#[test]
fn a_colocation_without_a_score_does_nothing() {
    let other = r#"<primitive id="web" class="lsb" type="nginx"/></resources>"#;
    for (score, is_there) in [("", false), ("score=\"0\"", false), ("score=\"INFINITY\"", true)] {
        let rule = format!("<rsc_colocation id=\"c\" rsc=\"ip\" with-rsc=\"web\" {score}/>");
        let text = import_cib(&cib("", &rule).replace("</resources>", other));
        assert_eq!(text.contains("[[colocation]]"), is_there, "{score}");
    }
    let text = import_cib(&cib("", r#"<rsc_location id="l" rsc="ip" node="a"/>"#));
    assert_lacks(&text, &["[[location]]"]);
}

#[test]
fn a_failed_stop_without_fencing_blocks() {
    let alone = r#"<nvpair id="f" name="stonith-enabled" value="false"/>"#;
    assert_contains(&import_cib(&cib(alone, "")), &["on_stop_failure = \"block\""]);
    assert_lacks(&import_cib(&cib("", "")), &["on_stop_failure"]);
}

#[test]
fn only_members_of_the_cluster_are_nodes() {
    let text = cib("", r#"<rsc_location id="l" rsc="ip" node="gone" score="5"/>"#).replace(
        "</nodes>",
        r#"<node id="3" uname="gate" type="ping"/><node id="4" uname="far" type="remote"/></nodes>"#,
    );
    let files = [("cib.xml", &*text)];
    assert_eq!(nodes_of(&files), ["a", "b"]);
    assert_contains(
        &notes_of(&files).join("\n"),
        &["ping node gate", "remote node far", "an unknown node"],
    );
}

#[test]
fn primitives_inherit_from_their_template() {
    let resources = r#"<template id="t" class="ocf" provider="heartbeat" type="apache"><operations id="o">
        <op id="o1" name="monitor" interval="30s"/><op id="o2" name="start" interval="0" timeout="50s"/></operations></template>
        <primitive id="web" template="t"><operations id="p"><op id="p2" name="start" interval="0" timeout="70s"/></operations></primitive>
        <primitive id="lost" template="none"/></resources>"#;
    let text = import_cib(&cib("", "").replace("</resources>", resources));
    assert_contains(
        &text,
        &[
            "recipe = \"ocf-apache\"",
            "start_timeout = \"70s\"",
            "interval = \"30s\"",
            "its template none is not in this file",
        ],
    );
}

/// A CIB with a promotable service, an address, and these rules.
fn promotable_cib(options: &str, rules: &str) -> String {
    let master = r#"<master id="ms"><meta_attributes id="m"><nvpair id="n1" name="master-max" value="1"/>
        </meta_attributes><primitive id="db" class="ocf" provider="pacemaker" type="Stateful"/></master>"#;
    cib(options, rules).replace("</resources>", &format!("{master}</resources>"))
}

#[test]
fn promoted_role_constraints_apply_to_the_promoting_group() {
    let rules = r##"<rsc_colocation id="c" rsc="ip" with-rsc="ms" with-rsc-role="Master" score="INFINITY"/>
        <rsc_order id="o" first="ms" first-action="promote" then="ip"/>
        <rsc_order id="p" first="ip" then="ms" then-action="promote" kind="Optional"/>
        <rsc_location id="l" rsc="ms"><rule id="r" role="Master" score="7">
        <expression id="e" attribute="#uname" operation="eq" value="a"/></rule></rsc_location>
        <rsc_location id="k" rsc="ms" node="b" score="5"/>
        <rsc_colocation id="s" rsc="ip" with-rsc="ms" with-rsc-role="Slave" score="9"/>"##;
    assert_contains(
        &import_cib(&promotable_cib("", rules)),
        &[
            "name = \"ms\"\nmembers = [\"db\"]\nclones = \"all\"",
            "name = \"ms-promoted\"\nmembers = []\npromotes = \"ms\"",
            "guarded = true",
            "group = \"ip-group\"\nwith = \"ms-promoted\"\nscore = \"must\"",
            "first = \"ms-promoted\"\nthen = \"ip-group\"\nkind = \"must\"",
            "group = \"ms-promoted\"\nnode = \"a\"\nscore = 7",
            "group = \"ms\"\nnode = \"b\"\nscore = 5",
            "rsc_colocation s",
        ],
    );
    // Without fencing, the group need not wait for a lost node.
    let alone = r#"<nvpair id="f" name="stonith-enabled" value="false"/>"#;
    assert_lacks(&import_cib(&promotable_cib(alone, "")), &["guarded = "]);
    assert_contains(
        &import_cib(&promotable_cib(alone, "")),
        &["profile = \"prompt\"", "release = \"50ms\""],
    );
    let idle = promotable_cib("", "")
        .replace("master-max", "target-role")
        .replace("value=\"1\"/>\n", "value=\"Slave\"/>\n");
    assert_contains(&import_cib(&idle), &["members = [\"db\"]"]);
    assert_lacks(&import_cib(&idle), &["promotes = "]);
}

#[test]
fn cluster_options_become_keys_of_each_group() {
    let options = r#"<nvpair id="x" name="node-health-strategy" value="only-green"/>
        <nvpair id="y" name="start-failure-is-fatal" value="false"/>"#;
    assert_contains(
        &import_cib(&cib(options, "")),
        &["health = \"only-green\"\n", "start_failure_is_fatal = false\n"],
    );
}

#[test]
fn refused_group_key_does_not_remove_the_others() {
    // Failures would expire before a start has finished.
    let slow = r#"<primitive id="web" class="lsb" type="nginx"><meta_attributes id="w">
        <nvpair id="w1" name="failure-timeout" value="10s"/><nvpair id="w2" name="priority" value="-3"/>
        </meta_attributes><operations><op id="w3" name="start" timeout="60s"/></operations></primitive></resources>"#;
    let text = import_cib(&cib("", "").replace("</resources>", slow));
    assert_contains(&text, &["priority = -3\n", "web-group: failure_timeout = \"10s\""]);
    assert_lacks(&text, &["\nfailure_timeout"]);
}

#[test]
fn no_secret_reaches_the_file() {
    let resources = r#"<primitive id="db" class="ocf" provider="pacemaker" type="Dummy"><instance_attributes id="s">
        <nvpair id="s1" name="passwd" value="SECRET"/><nvpair id="s2" name="state" value="/run/x -pSECRET"/>
        <nvpair id="s3" name="op_sleep" value="3"/></instance_attributes></primitive>
        <primitive id="sql" class="ocf" provider="heartbeat" type="mysql"><instance_attributes id="q">
        <nvpair id="q1" name="additional_parameters" value="-pSECRET"/></instance_attributes></primitive>
        <primitive id="ip2" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="r">
        <nvpair id="r1" name="ip" value="10.0.0.8"/><nvpair id="r2" name="run_arping" value="SECRET"/>
        </instance_attributes></primitive></resources>"#;
    let text = import_cib(
        &cib("<nvpair id=\"o\" name=\"my-token\" value=\"SECRET\"/>", "")
            .replace("</resources>", resources),
    );
    assert_lacks(&text, &["SECRET"]);
    assert_contains(&text, &["op_sleep = \"3\"", "db: passwd=..."]);
}

#[test]
fn default_action_timeouts_are_kept() {
    let web = r#"<primitive id="web" class="systemd" type="nginx"/></resources>"#;
    let with = |options: &str| import_cib(&cib(options, "").replace("</resources>", web));
    assert_contains(&with(""), &["start_timeout = \"20s\"\nstop_timeout = \"20s\""]);
    let all = r#"<nvpair id="t" name="default-action-timeout" value="90s"/>"#;
    assert_contains(&with(all), &["start_timeout = \"90s\"\nstop_timeout = \"90s\""]);
}

#[test]
fn default_deadtime_depends_on_the_cluster_stack() {
    assert_contains(&import_cib(&cib("", "")), &["`token`", "deadtime = \"6.6s\""]);
    let heartbeat = r#"<nvpair id="h" name="cluster-infrastructure" value="Heartbeat"/>"#;
    assert_contains(
        &import_cib(&cib(heartbeat, "")),
        &["# REPLACE: ha.cf was not given", "deadtime = \"30s\""],
    );
}

#[test]
fn resource_sets_and_patterns_are_reported() {
    for resources in ["{ ip }", "{ ip web }", "/ip.*/"] {
        let text = format!(
            "node a\nnode b\nprimitive ip IPaddr2 params ip=10.0.0.9\nprimitive web nginx op monitor interval=5s\nlocation l {resources} 100: a\n"
        );
        assert_contains(
            &notes_of(&[("crm.txt", &text)])[2],
            &["crm.txt:5: rsc_location l: resource sets and patterns are not supported"],
        );
    }
}

#[test]
fn deadtime_is_token_plus_consensus() {
    let cib = cib("", "");
    let timing = |totem: &str, nodes: usize| {
        let conf = format!(
            "totem {{\n version: 2\n {totem}\n}}\nnodelist {{\n{}}}\n",
            " node {\n }\n".repeat(nodes)
        );
        let text = text_of(&[("cib.xml", &cib), ("corosync.conf", &conf)]);
        let line = text.lines().find(|line| line.starts_with("deadtime"));
        line.map(str::to_owned)
    };
    for (totem, nodes, deadtime) in [
        ("", 2, "6.6s"),
        ("token: 10000", 2, "22s"),
        ("token: 10000\n consensus: 15000", 2, "25s"),
        ("token: 10000\n token_coefficient: 1000", 4, "26.4s"),
        ("# token: 10000", 2, "6.6s"),
    ] {
        let line = format!("deadtime = \"{deadtime}\"");
        assert_eq!(timing(totem, nodes), Some(line), "{totem}");
    }
}

#[test]
fn ping_targets_are_imported() {
    let site = "node a\nnode b\nprimitive ip IPaddr2 params ip=10.0.0.9\n\
        location reach ip rule -inf: not_defined pingd or pingd lte 0\n";
    let ping = "primitive gw ocf:pacemaker:ping params host_list=\"10.0.0.254 10.0.0.253\" dampen=33s\nclone all gw\n";
    assert_contains(
        &text_of(&[("crm.txt", &format!("{site}{ping}"))]),
        &[
            "ping = [\"10.0.0.254\", \"10.0.0.253\"]\n",
            "gw: dampen=33s",
            "built in: a node that reaches no",
        ],
    );
    assert_contains(&text_of(&[("crm.txt", site)]), &["no ping target was imported"]);
}

#[test]
fn colocation_with_an_unimported_promotable_is_reported() {
    let site = "node a\nnode b\nprimitive ip IPaddr2 params ip=10.0.0.9\nprimitive db pgsql\nms all db\n\
        colocation near inf: ip all:Master\n";
    assert_contains(
        &notes_of(&[("crm.txt", site)]).join("\n"),
        &["rsc_colocation near: its promotable"],
    );
}
