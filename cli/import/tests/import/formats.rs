//! Each file is detected by its content. Unsupported files are refused, and the error names the
//! right command.

use super::{assert_contains, assert_lacks, fault_of, text_of, text_without_notes};

const CRM: &str = "node 1: ash \\\n\tattributes standby=off\nnode 2: fir\n\
    primitive power stonith:fence_ipmilan \\\n\tparams ip=10.1.0.9 passwd=SECRET\n\
    primitive mail-ip IPaddr2 \\\n\tparams ip=10.1.0.50 cidr_netmask=24 \\\n\top monitor interval=10s\n\
    primitive web nginx\ngroup mail mail-ip web\nlocation home mail 100: ash\n\
    property cib-bootstrap-options: \\\n\tstonith-enabled=false cluster-name=post\n\
    rsc_defaults rsc-options: \\\n\tmigration-threshold=5\n";

#[test]
fn the_text_of_crm_configure_is_a_cib() {
    // Whatever its name.
    for name in ["crm.txt", "cib.xml", "ha.cf", "notes"] {
        let text = text_of(&[(name, CRM)]);
        assert_contains(
            &text,
            &[
                "name = \"post\"",
                "name = \"ash\"",
                "name = \"fir\"",
                "address = \"10.1.0.50/24\"",
                "recipe = \"nginx\"",
                "name = \"mail\"\nmembers = [\"web\", \"mail-ip\"]",
                "group = \"mail\"\nnode = \"ash\"\nscore = 100",
                "migration_threshold = 5",
                &format!("{name}:4: power (stonith:fence_ipmilan)"),
            ],
        );
        assert_lacks(&text, &["SECRET"]);
    }
}

#[test]
fn xml_and_crm_text_give_the_same_cluster_file() {
    let xml = r##"<cib><configuration><crm_config><cluster_property_set id="o">
        <nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
        <nodes><node id="1" uname="ash"/><node id="2" uname="fir"/></nodes><resources>
        <template id="t" class="ocf" provider="heartbeat" type="IPaddr2"/>
        <primitive id="ip" template="t"><instance_attributes id="a"><nvpair id="a1" name="ip" value="10.1.0.5"/>
        </instance_attributes></primitive>
        <primitive id="ip2" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="b">
        <nvpair id="b1" name="ip" value="10.1.0.6"/></instance_attributes></primitive>
        <master id="ms"><primitive id="db" class="ocf" provider="pacemaker" type="Stateful"/></master></resources>
        <constraints><rsc_colocation id="c" rsc="ip" with-rsc="ms" with-rsc-role="Master" score="INFINITY"/>
        <rsc_order id="o2" first="ms" first-action="promote" then="ip" then-action="start" kind="Mandatory"/>
        <rsc_location id="l" rsc="ip2"><rule id="r" score="-INFINITY"><expression id="e" attribute="#uname"
        operation="ne" value="ash"/></rule></rsc_location></constraints></configuration></cib>"##;
    let crm = "property stonith-enabled=false\nnode ash\nnode fir\nrsc_template t ocf:heartbeat:IPaddr2\n\
        primitive ip @t params ip=10.1.0.5\nprimitive ip2 IPaddr2 params ip=\"10.1.0.6\"\n\
        primitive db ocf:pacemaker:Stateful\nms ms db\ncolocation c inf: ip ms:Master\n\
        order o2 Mandatory: ms:promote ip:start\nlocation l ip2 rule -inf: #uname ne ash\n";
    let plain = |text: String| -> String {
        // Without the line numbers of the settings.
        let lines = text.lines().map(|line| line.split("   # ").next().unwrap_or(""));
        lines.collect::<Vec<_>>().join("\n")
    };
    let xml = plain(text_without_notes(&[("cib.xml", xml)]));
    assert_eq!(xml, plain(text_without_notes(&[("crm.txt", crm)])));
    assert_contains(
        &xml,
        &["node = \"fir\"\nscore = \"never\"", "with = \"ms-promoted\"", "kind = \"must\""],
    );
}

#[test]
fn unsupported_files_are_refused_with_the_right_command() {
    for (text, what, next) in [
        (
            "Cluster Name: x\nCorosync Nodes:\n a b\nResources:\n",
            "`pcs config`",
            "pcs cluster cib > cib.xml",
        ),
        (
            "  Resource: ip (class=ocf provider=heartbeat type=IPaddr2)\n",
            "`pcs config`",
            "pcs cluster cib",
        ),
        (
            "totem {\n version: 2\n}\nnodelist {\n node {\n ring0_addr: 10.0.0.1\n }\n}\n",
            "corosync.conf",
            "cibadmin -Q",
        ),
        ("Cluster Summary:\n  * Stack: corosync\n", "status", "cibadmin -Q"),
        (
            "<crm_mon version=\"2.1.5\"><nodes><node name=\"a\"/></nodes></crm_mon>",
            "status",
            "cibadmin -Q",
        ),
        ("<cluster name=\"x\"><clusternodes/></cluster>", "cman", "cibadmin -Q"),
        ("<html/>", "not a CIB", "cibadmin -Q"),
        ("IP Virtual Server version 1.2.1 (size=4096)\n", "ipvsadm -L", "--save -n"),
        ("schema = 1\n[cluster]\nname = \"x\"\n", "already a cluster file", "kodo check"),
        ("127.0.0.1 localhost\n10.0.0.1 ash\n", "not recognised", "ha.cf"),
        ("hello\n", "not recognised", "ha.cf"),
        ("pcs resource create ip IPaddr2 ip=10.0.0.9\n", "commands", "cibadmin -Q"),
        ("crm(live)configure# show\nnode a\n", "commands", "cibadmin -Q"),
        ("Location Constraints:\n  a\n", "`pcs config`", "pcs cluster cib"),
        ("Node List:\n  * Online: [ a b ]\n", "status", "cibadmin -Q"),
        ("", "has no settings", "in use"),
    ] {
        for name in ["notes", "cib.txt", "keepalived.conf"] {
            let fault = fault_of(&[(name, text)]);
            assert_contains(&fault, &[what, next, &format!("{name}:")]);
        }
    }
    // Also together with supported files.
    let fault = fault_of(&[("ha.cf", "node a b\n"), ("old", "hello\n")]);
    assert!(fault.starts_with("old:1: "), "{fault}");
}

#[test]
fn invalid_crm_text_is_refused_with_its_line() {
    let fault = fault_of(&[("crm.txt", "primitive a IPaddr2\ngroup g a \\\n b\n")]);
    assert_contains(&fault, &["crm.txt:3: `b` is not defined", "crm configure show"]);
    let fault = fault_of(&[("crm.txt", "primitive a IPaddr2\nhelp me\n")]);
    assert_contains(&fault, &["crm.txt:2: `help` is not a keyword"]);
    // A line that has lost its trailing backslash.
    let fault = fault_of(&[("crm.txt", "primitive a IPaddr2\npasswd=open x=y\n")]);
    assert_contains(&fault, &["crm.txt:2: `passwd` is not a keyword"]);
}

#[test]
fn two_cibs_must_agree() {
    let one = "<cib epoch=\"1\"><resources/><nodes><node uname=\"a\"/><node uname=\"b\"/></nodes><status/></cib>";
    let later =
        one.replace("epoch=\"1\"", "epoch=\"2\"").replace("<status/>", "<status><x/></status>");
    assert_eq!(text_of(&[("a.xml", one), ("b.xml", &later)]), text_of(&[("a.xml", one)]));
    let other = one.replace("uname=\"b\"", "uname=\"c\"");
    let fault = fault_of(&[("a/cib.xml", one), ("b/cib.xml", &other)]);
    assert_contains(&fault, &["b/cib.xml:1: ", "a/cib.xml differs", "the newer one"]);
}

#[test]
fn crm_text_without_nodes_takes_them_from_constraints() {
    let text = "primitive a IPaddr2 params ip=10.1.0.9\nlocation home a 100: Ash\n";
    assert_contains(
        &text_of(&[("crm.txt", text)]),
        &[
            "name = \"ash\"\n",
            "name = \"node2\"   # REPLACE: the old files do not name this machine",
            "node = \"ash\"\nscore = 100",
        ],
    );
}
