//! A site that could fail over still does, or the report begins with the reason.

use kodo_config::cluster::SplitBrain;
use kodo_import::OperatorAdditions;

use super::{
    Files, assert_contains, assert_lacks, cluster_of, import_and_check, sources, text_of,
    text_without_notes,
};

/// The notes under the first heading, if that is the one about failover.
fn warnings(files: Files<'_>) -> String {
    let (made, _) =
        import_and_check(&sources(files), &OperatorAdditions::default()).expect("a cluster file");
    let notes = made.notes.iter().take_while(|note| note.heading() == "What would not fail over");
    notes.map(|note| format!("{note}\n")).collect()
}

/// A VRRP instance with unicast peers, each given as the last byte of its address.
fn instance(priority: u8, peers: &[u8], more: &str) -> String {
    let peers: Vec<String> = peers.iter().map(|last| format!("10.7.0.{last}")).collect();
    format!(
        "vrrp_instance edge {{\n interface eth0\n priority {priority}\n {more}\n unicast_peer {{\n{}\n}}\n \
         virtual_ipaddress {{\n 10.7.0.9/24\n }}\n}}\n",
        peers.join("\n")
    )
}

#[test]
fn unicast_peer_may_list_the_nodes_own_address() {
    let own = "unicast_src_ip 10.7.0.2";
    for (one, more, two, count) in [
        (&[2, 3][..], "", &[2, 3][..], 2),
        (&[3], "", &[2], 2),
        (&[3], "", &[3, 2], 2),
        (&[2, 3], own, &[2, 3], 2),
        (&[3], own, &[2, 3], 2),
        (&[3, 4], "", &[2, 4], 3),
        (&[2, 3, 4], "", &[2, 3, 4], 3),
    ] {
        let one = instance(120, one, more);
        let two = instance(110, two, "");
        let files = [("a.conf", &*one), ("b.conf", &*two)];
        let cluster = cluster_of(&files);
        assert_eq!(cluster.nodes.len(), count, "{one}{two}");
        assert_eq!(cluster.split_brain == SplitBrain::Quorum, count == 3);
        assert_contains(&text_without_notes(&files), &["\"10.7.0.2/24\"", "\"10.7.0.3/24\""]);
        assert_eq!(warnings(&files).is_empty(), count == 2, "{}", warnings(&files));
    }
}

#[test]
fn a_guessed_node_that_a_failover_needs_is_reported() {
    let one = instance(120, &[3, 4], "");
    let two = instance(110, &[2, 4], "");
    assert_contains(
        &warnings(&[("a.conf", &one), ("b.conf", &two)]),
        &["the group edge: without node3, it runs nowhere after node1 has failed", "no quorum"],
    );
    assert_contains(&warnings(&[("a.conf", &one)]), &["if `unicast_peer` lists this machine too"]);

    let one = instance(120, &[3, 4, 5], "");
    let two = instance(110, &[2, 4, 5], "");
    assert_contains(
        &warnings(&[("a.conf", &one), ("b.conf", &two)]),
        &["node3 and node4, it does not start"],
    );

    // A part that no file includes counts as a machine.
    let one = instance(120, &[3], "");
    let two = instance(110, &[2], "");
    let part = "global_defs {\n script_user root\n}\n";
    assert_contains(
        &warnings(&[("a.conf", &one), ("b.conf", &two), ("c.conf", part)]),
        &["without node3"],
    );
}

#[test]
fn node_in_the_cib_but_not_in_corosync_is_reported() {
    let crm = "node 1: ash\nnode 2: fir\nnode 3: gone\nprimitive one IPaddr2 params ip=10.7.0.8\n";
    let corosync = "nodelist {\n node {\n ring0_addr: ash\n }\n node {\n ring0_addr: fir\n }\n}\n";
    assert_eq!(warnings(&[("crm.txt", crm)]), "");
    assert_contains(
        &warnings(&[("crm.txt", crm), ("corosync.conf", corosync)]),
        &["without gone, it runs nowhere"],
    );
}

#[test]
fn constraints_that_leave_a_group_no_node_are_reported() {
    let site = "node 1: ash\nnode 2: fir\nprimitive one IPaddr2 params ip=10.7.0.8\n\
        primitive two IPaddr2 params ip=10.7.0.9\n";
    assert_eq!(warnings(&[("crm.txt", site)]), "");
    for (rules, why) in [
        ("location l one -inf: fir", "one-group: it runs nowhere after ash has failed: fir: "),
        ("colocation c -inf: one two", "it runs nowhere after"),
    ] {
        assert_contains(&warnings(&[("crm.txt", &format!("{site}{rules}\n"))]), &[why]);
    }
}

#[test]
fn virtual_server_for_the_local_machine_is_not_imported() {
    let file = |last: u8| {
        let check = format!("real_server 10.7.0.{last} 3306 {{\n TCP_CHECK {{\n }}\n }}");
        let server =
            format!("virtual_server 10.7.0.9 3306 {{\n lb_kind DR\n protocol TCP\n {check}\n}}\n");
        instance(100 + last, &[], "") + &server
    };
    let texts = [file(2), file(3), file(4)];
    let files = [("a.conf", &*texts[0]), ("b.conf", &*texts[1]), ("c.conf", &*texts[2])];
    for files in [&files[..2], &files] {
        assert_eq!(warnings(files).matches("the machine itself").count(), files.len());
        assert_lacks(&text_without_notes(files), &["[[balancer]]"]);
    }
    let same = [files[0], ("b.conf", &texts[0])];
    assert_contains(&text_of(&same), &["[[balancer]]"]);
    assert_eq!(warnings(&same), "");
    assert_contains(&warnings(&files[..1]), &["if this only server is the old machine itself"]);
}
