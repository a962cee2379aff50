//! Init scripts and resource scripts, given with the files that name them.

use super::{has, lacks, notes_of, text_of, words_of};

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
    has(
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
    lacks(&text, &["SECRET"]);
    // Without the scripts, a note names each program and says that its script would carry it over.
    let notes = notes_of(&files[..2]);
    for (note, name) in notes.iter().zip(["tomcat", "Wait", "db", "varnish"]) {
        has(note, &[&format!("haresources:1: {name}: "), "pass its script too"]);
    }
}

#[test]
fn a_cib_names_scripts_too() {
    let cib = r#"<cib><nodes><node uname="ash"/><node uname="fir"/></nodes><resources>
        <primitive id="shop" class="lsb" type="tomcat"><operations><op id="o" name="monitor" interval="20s"/>
        <op id="p" name="start" interval="0" timeout="90s"/></operations></primitive>
        <primitive id="later" class="heartbeat" type="Wait"><instance_attributes id="i"><nvpair id="i2" name="2" value="5"/>
        <nvpair id="i1" name="1" value="7"/></instance_attributes></primitive></resources></cib>"#;
    let files = [("cib.xml", cib), ("x/Wait", RESOURCE), ("x/tomcat", INIT), ("x/idle", INIT)];
    has(
        &words_of(&files),
        &[
            "name = \"shop\"\nrecipe = \"lsb\"",
            "\nlsb = \"tomcat\"\n",
            "start_timeout = \"90s\"\n[service.probe]\ninterval = \"20s\"",
            "\nresource_d = \"Wait\"\narguments = [\"7\", \"5\"]\n",
        ],
    );
    has(
        &notes_of(&files).join("\n"),
        &["x/idle:1: idle: no resource in the other files starts this script"],
    );
}

#[test]
fn a_script_without_a_header_is_what_its_resource_wants() {
    let cib = r#"<cib><nodes><node uname="ash"/><node uname="fir"/></nodes><resources>
        <primitive id="one" class="lsb" type="shop"/><primitive id="two" class="heartbeat" type="shop"/></resources></cib>"#;
    let lsb = "\nlsb = \"shop\"\n";
    let resource = "\nresource_d = \"shop\"\n";
    has(&words_of(&[("cib.xml", cib), ("shop", RESOURCE)]), &[lsb, resource]);
    let both = [("cib.xml", cib), ("init.d/shop", INIT), ("resource.d/shop", RESOURCE)];
    has(&words_of(&both), &[lsb, resource]);
    // Heartbeat's own script is not in /etc/init.d.
    let text = text_of(&[both[0], both[2]]);
    has(&text, &[resource, "cib.xml:2: one (lsb:shop)"]);
    lacks(&text, &[lsb]);
}

#[test]
fn two_nodes_scripts_that_differ_are_named() {
    let other = INIT.replace("SECRET", "x");
    let files = [
        ("haresources", "ash 10.1.0.9/24 tomcat\n"),
        ("a/init.d/tomcat", INIT),
        ("b/init.d/tomcat", INIT),
        ("c/init.d/tomcat", &other),
    ];
    let notes = notes_of(&files).join("\n");
    has(&notes, &["c/init.d/tomcat:1: tomcat: a/init.d/tomcat differs"]);
    lacks(&notes, &["b/init.d", "no resource"]);
}
