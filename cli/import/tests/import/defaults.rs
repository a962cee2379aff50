//! What the old files leave unsaid: their products' defaults, and what follows from their
//! addresses.

use crate::{assert_contains, assert_lacks, cluster_of, notes_of, tables, text_of};

fn instance(address: &str, more: &str) -> String {
    format!(
        "vrrp_instance edge {{\n interface eth0\n virtual_ipaddress {{\n {address}\n }}\n{more}}}\n"
    )
}

#[test]
fn keepalived_defaults_to_one_minute_and_status_2xx() {
    let text = instance("10.4.0.9/24", "")
        + "virtual_server 10.4.0.9 80 {\n lb_kind DR\n protocol TCP\n real_server 10.4.0.21 80 {\n HTTP_GET {\n url {\n path /up\n }\n }\n }\n}\n";
    assert_contains(
        &tables(&text_of(&[("keepalived.conf", &text)]), "balancer").concat(),
        &["status=2xx", "interval=1min"],
    );
}

#[test]
fn ldirectord_checks_every_ten_seconds_and_allows_no_failure() {
    let text = text_of(&[(
        "ldirectord.cf",
        "virtual=10.4.0.9:80\n\treal=10.4.0.21:80 gate\n\trequest=\"up\"\n",
    )]);
    assert_contains(&tables(&text, "balancer").concat(), &["interval=10s", "fall=1"]);
}

#[test]
fn a_setting_with_an_effect_is_never_called_unneeded() {
    let text = instance("10.4.0.9/24", " authentication {\n auth_type PASS\n }\n")
        + "global_defs {\n lvs_timeouts tcp 7200\nsmtp_server 10.4.0.5\n}\n";
    let text = text_of(&[("keepalived.conf", &text)]);
    let (before, unneeded) = text.split_once("# Not needed").expect("the password");
    assert_contains(before, &["tcp_timeout = \"7200s\"", "smtp_server"]);
    assert_lacks(unneeded, &["lvs_timeouts"]);
}

#[test]
fn a_vip_far_from_the_nodes_is_a_host_address() {
    let text = text_of(&[(
        "keepalived.conf",
        &instance("10.4.7.9", " unicast_src_ip 10.4.90.2\n unicast_peer {\n 10.4.90.3\n }\n"),
    )]);
    assert_contains(&tables(&text, "vip").concat(), &["10.4.7.9/32", "lan=1"]);
}

#[test]
fn a_colocation_of_three_is_one_group() {
    let addresses = ["a", "b", "c"].map(|name| {
        format!(
            "primitive {name} IPaddr2 params ip=10.4.0.{} cidr_netmask=24\n",
            name.as_bytes()[0]
        )
    });
    let cluster = cluster_of(&[(
        "crm.txt",
        &format!("node left\nnode right\n{}colocation all inf: a b c\n", addresses.concat()),
    )]);
    assert_eq!(cluster.groups.len(), 1);
}

#[test]
fn drbd_may_know_the_nodes_by_shorter_names() {
    let crm = "node left-hb\nnode right-hb\nprimitive disk ocf:linbit:drbd params drbd_resource=pg\nms disks disk\nprimitive fs Filesystem params device=/dev/drbd1 directory=/srv fstype=ext4\nprimitive pg pgsql\nprimitive ip IPaddr2 params ip=10.4.0.9 cidr_netmask=24\ngroup all fs pg ip\ncolocation c inf: all disks:Master\n";
    let drbd = "resource pg {\n device /dev/drbd1;\n disk /dev/vdb;\n on left { address 10.5.0.1:7789; }\n on right { address 10.5.0.2:7789; }\n}\n";
    let files = [("crm.txt", crm), ("pg.res", drbd)];
    assert_contains(
        &tables(&text_of(&files), "node").concat(),
        &["role=crossover", "10.5.0.1/", "10.5.0.2/"],
    );
    assert_contains(&notes_of(&files).concat(), &["assumed to be the node left-hb"]);
}

#[test]
fn a_server_on_pounds_own_address_must_become_a_service() {
    let pound = "ListenHTTP\n Address 10.4.0.9\n Port 80\n Service\n BackEnd\n Address 10.4.0.9\n Port 3000\n End\n End\nEnd\n";
    assert_contains(
        &notes_of(&[("pound.cfg", pound)])[0],
        &["it ran on the old machine itself", "[[service]]"],
    );
}
