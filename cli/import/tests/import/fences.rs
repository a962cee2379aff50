//! Fence devices become `[[node.fence]]` tables of the node that they power off, without passwords.

use super::storage::CRM;
use super::{
    Files, assert_contains, assert_lacks, cluster_of, fault_of, notes_of, text_of,
    text_without_notes,
};

const LINE: (&str, &str) = ("haresources", "ash 10.1.0.50/24 nginx\n");

/// Each node with its BMCs, as the checker reads them.
fn devices(files: Files<'_>) -> Vec<String> {
    let cluster = cluster_of(files);
    let all =
        cluster.nodes.iter().flat_map(|node| node.fences.iter().map(move |fence| (node, fence)));
    all.map(|(node, fence)| {
        format!("{} {}@{}:{}", node.name, fence.user, fence.address, fence.port)
    })
    .collect()
}

/// The cluster file and all notes.
fn output(files: Files<'_>) -> String {
    text_of(files) + &notes_of(files).join("\n")
}

#[test]
fn stonith_host_belongs_to_the_node_that_it_powers_off() {
    let cf = "stonith_host ash external/ipmi fir 10.1.9.2 power SECRET,1 lanplus\n\
              stonith_host fir ipmilan ash 10.1.9.1 6230 md5 admin power SECRET\nnode ash fir\n";
    let files = [("a/ha.cf", cf), ("b/ha.cf", cf), LINE];
    assert_eq!(devices(&files), ["ash power@10.1.9.1:6230", "fir power@10.1.9.2:623"]);
    assert_contains(
        &text_without_notes(&files),
        &["split_brain = \"fence\"", "password_file = \"ash.password\"   # REPLACE"],
    );
    assert_lacks(&output(&files), &["SECRET"]);
}

#[test]
fn fence_agents_accept_old_and_new_parameter_names() {
    let files = [("crm.txt", CRM)];
    assert_eq!(devices(&files), ["ash power@10.1.9.1:623", "fir power@10.1.9.2:8443"]);
    assert_contains(
        &text_without_notes(&files),
        &["split_brain = \"fence\"", "kind = \"redfish\"", "system = \"Self\""],
    );
    assert_lacks(&output(&files), &["first-secret", "second ", "<secret"]);
    // The old cluster did not rely on its devices.
    let unused = CRM.replace("stonith-enabled=true", "stonith-enabled=false");
    assert_contains(
        &text_without_notes(&[("crm.txt", &unused)]),
        &["split_brain = \"witness\"", "[[node.fence]]"],
    );
}

#[test]
fn external_ipmi_in_xml_is_imported_and_its_password_is_in_no_error() {
    let cib = r#"<cib><nodes><node uname="ash"/><node uname="fir"/></nodes><resources>
        <primitive id="off" class="stonith" type="external/ipmi"><instance_attributes>
        <nvpair name="hostname" value="fir"/><nvpair name="ipaddr" value="10.1.9.2"/>
        <nvpair name="userid" value="power"/><nvpair name="passwd" value="SECRET"/>
        </instance_attributes></primitive></resources></cib>"#;
    let files = [("cib.xml", cib)];
    assert_eq!(devices(&files), ["fir power@10.1.9.2:623"]);
    // One BMC cannot decide for both nodes.
    assert_contains(&text_without_notes(&files), &["split_brain = \"ping\""]);
    assert_lacks(&output(&files), &["SECRET"]);
    assert_lacks(&fault_of(&[("cib.xml", &cib.replace("SECRET", "a&SECRET;"))]), &["SECRET"]);
}

#[test]
fn no_password_is_shown_in_the_place_of_another_value() {
    for values in [
        "external/ipmi fir 10.1.9.2 SECRET SECRET lanplus",
        "external/ipmi fir 10.1.9.2 SECRET lanplus",
        "external/ipmi fir power SECRET",
        "external/ipmi 10.1.9.2 power SECRET lanplus",
        "baytech 10.1.9.2 power SECRET",
        "SECRET",
    ] {
        let cf = format!("node ash fir\nstonith_host * {values}\n");
        assert_lacks(&output(&[("ha.cf", &cf), LINE]), &["SECRET"]);
    }
}

#[test]
fn the_node_of_a_device_is_never_guessed() {
    for target in ["", "pcmk_host_list=\"ash fir\"", "pcmk_host_list=oak"] {
        let crm = CRM.replace("pcmk_host_list=ash", target);
        let files = [("crm.txt", &*crm)];
        assert_eq!(devices(&files), ["fir power@10.1.9.2:8443"]);
        assert_contains(&notes_of(&files)[0], &["bmc-ash", "exactly one node"]);
    }
}

#[test]
fn a_host_name_of_a_bmc_becomes_an_unrouted_placeholder() {
    let crm = CRM.replace("10.1.9.1", "ash-bmc.example");
    let line = "address = \"198.51.100.1\"   # REPLACE: the numeric address of ash-bmc.example";
    assert_contains(&text_without_notes(&[("crm.txt", &crm)]), &[line]);
}
