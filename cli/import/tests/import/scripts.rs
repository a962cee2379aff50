//! Init scripts and resource scripts, given with the files that name them.

use super::{assert_contains, assert_lacks, notes_of, text_of, text_without_notes};

const INIT: &str = "#!/bin/sh\n### BEGIN INIT INFO\n# Provides: tomcat\n### END INIT INFO\nDAEMON=/usr/sbin/tomcat\n\
    case \"$1\" in start) $DAEMON -pSECRET;; esac\n";
const RESOURCE: &str = "#!/bin/sh\ncase \"$2\" in start) ;; esac\n";

#[test]
fn a_script_that_was_given_becomes_a_service() {
    let line = "ash 10.1.0.9/24 tomcat Wait::1::5 db::/srv/db::SECRET varnish\n";
    let files = [
        ("ha.cf", "node ash fir\n"),
        ("haresources", line),
        ("init.d/tomcat", INIT),
        ("resource.d/Wait", RESOURCE),
        ("resource.d/db", RESOURCE),
    ];
    let text = text_of(&files);
    assert_contains(
        &text,
        &[
            "recipe = \"lsb\"",
            "\nlsb = \"tomcat\"\ndebian = [\"tomcat\"]   # REPLACE",
            "keep = [\"/usr/sbin/tomcat\"]   # REPLACE",
            "\nresource_d = \"Wait\"\narguments = [\"1\", \"5\"]\n",
            "\nresource_d = \"db\"\narguments = [\"/srv/db\", \"...\"]   # REPLACE",
            "members = [\"tomcat\", \"Wait\", \"db\", \"vip\"]",
            "haresources:1: varnish",
        ],
    );
    assert_lacks(&text, &["SECRET"]);
    // Without the scripts, a note names each program and says that its script would carry it over.
    let notes = notes_of(&files[..2]);
    for (note, name) in notes.iter().zip(["tomcat", "Wait", "db", "varnish"]) {
        assert_contains(note, &[&format!("haresources:1: {name}: "), "pass its script too"]);
    }
}

#[test]
fn cib_resources_use_given_scripts() {
    let cib = r#"<cib><nodes><node uname="ash"/><node uname="fir"/></nodes><resources>
        <primitive id="shop" class="lsb" type="tomcat"><operations><op id="o" name="monitor" interval="20s"/>
        <op id="p" name="start" interval="0" timeout="90s"/></operations></primitive>
        <primitive id="later" class="heartbeat" type="Wait"><instance_attributes id="i"><nvpair id="i2" name="2" value="5"/>
        <nvpair id="i1" name="1" value="7"/></instance_attributes></primitive></resources></cib>"#;
    let files = [("cib.xml", cib), ("x/Wait", RESOURCE), ("x/tomcat", INIT), ("x/idle", INIT)];
    assert_contains(
        &text_without_notes(&files),
        &[
            "name = \"shop\"\nrecipe = \"lsb\"",
            "\nlsb = \"tomcat\"\n",
            "start_timeout = \"90s\"\n[service.probe]\ninterval = \"20s\"",
            "\nresource_d = \"Wait\"\narguments = [\"7\", \"5\"]\n",
        ],
    );
    assert_contains(
        &notes_of(&files).join("\n"),
        &["x/idle:1: idle: no resource in the other files starts this script"],
    );
}

#[test]
fn script_without_a_header_fits_any_resource_class() {
    let cib = r#"<cib><nodes><node uname="ash"/><node uname="fir"/></nodes><resources>
        <primitive id="one" class="lsb" type="shop"/><primitive id="two" class="heartbeat" type="shop"/></resources></cib>"#;
    let lsb = "\nlsb = \"shop\"\n";
    let resource = "\nresource_d = \"shop\"\n";
    assert_contains(&text_without_notes(&[("cib.xml", cib), ("shop", RESOURCE)]), &[lsb, resource]);
    let both = [("cib.xml", cib), ("init.d/shop", INIT), ("resource.d/shop", RESOURCE)];
    assert_contains(&text_without_notes(&both), &[lsb, resource]);
    // Heartbeat's own script is not in /etc/init.d.
    let text = text_of(&[both[0], both[2]]);
    assert_contains(&text, &[resource, "cib.xml:2: one (lsb:shop)"]);
    assert_lacks(&text, &[lsb]);
}

#[test]
fn scripts_that_differ_between_nodes_are_reported() {
    let other = INIT.replace("SECRET", "x");
    let files = [
        ("haresources", "ash 10.1.0.9/24 tomcat\n"),
        ("a/init.d/tomcat", INIT),
        ("b/init.d/tomcat", INIT),
        ("c/init.d/tomcat", &other),
    ];
    let notes = notes_of(&files).join("\n");
    assert_contains(&notes, &["c/init.d/tomcat:1: tomcat: a/init.d/tomcat differs"]);
    assert_lacks(&notes, &["b/init.d", "no resource"]);
}
