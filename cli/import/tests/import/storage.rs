//! DRBD and file systems become volumes, and what was tied together stays together.

use kodo_config::cluster::Member;

use super::{
    Files, assert_contains, assert_lacks, cluster_of, fault_of, notes_of, text_of,
    text_without_notes,
};

const HA_CF: (&str, &str) = ("ha.cf", include_str!("../../samples/made-drbd-heartbeat/ha.cf"));
const LINE: &str = include_str!("../../samples/made-drbd-heartbeat/haresources");
const RES: &str = include_str!("../../samples/made-drbd-heartbeat/data.res");
pub(super) const CRM: &str = include_str!("../../samples/made-drbd-pacemaker/crm.txt");

const BASE: &str = "node ash\nnode fir\nprimitive web nginx\n\
                    primitive ip IPaddr2 params ip=10.1.0.50 cidr_netmask=24\n";
const MIRROR: &str = "primitive blocks ocf:linbit:drbd params drbd_resource=r0\nms mirror blocks\n\
                      primitive fs Filesystem params device=/dev/drbd0 directory=/srv/www fstype=ext4\n";

/// The names of the members of each group, as the checker reads them.
fn groups(files: Files<'_>) -> Vec<String> {
    let cluster = cluster_of(files);
    let name = |member: &Member| match *member {
        Member::Volume(at) => cluster.volumes[at].name.as_str(),
        Member::Service(at) => cluster.services[at].name.as_str(),
        Member::Vip(at) => cluster.vips[at].name.as_str(),
    };
    let names = |members: &[Member]| members.iter().map(name).collect::<Vec<_>>().join(" ");
    cluster.groups.iter().map(|group| names(&group.members)).collect()
}

#[test]
fn drbddisk_and_filesystem_become_the_first_member() {
    let line = "ash 10.1.0.50/24 drbddisk::r0 Filesystem::/dev/drbd0::/srv/www::ext4 apache2\n";
    let files = [HA_CF, ("haresources", line)];
    assert_eq!(groups(&files), ["www-volume apache2 vip"]);
    assert_contains(
        &text_without_notes(&files),
        &[
            "partition = \"www-volume\"   # REPLACE",
            "mount = \"/srv/www\"\nfile_system = \"ext4\"",
            "split_brain = \"witness\"   # REPLACE",
            "deadtime = \"8s\"",
        ],
    );
    assert!(cluster_of(&files).volumes[0].is_mirrored());
    assert_contains(&notes_of(&files)[0], &["the data in /srv/www", "copy the data"]);
}

#[test]
fn a_res_file_gives_disks_and_crossover_addresses() {
    let version_9 = "resource \"shop\" {\n volume 0 { device minor 3; disk /dev/sdb1; }\n\
        on ash { node-id 0; }\n on fir { node-id 1; volume 0 { disk /dev/sdd1; } }\n connection {\n\
        host ash address 172.20.0.1:7790;\n host fir address 172.20.0.2:7790;\n }\n}\n";
    let common = ("global_common.conf", "global { usage-count no; }\ncommon { net { } }\n");
    let main = ("drbd.conf", "include \"drbd.d/*.res\";\n");
    for res in [RES, version_9] {
        let files = [HA_CF, ("haresources", LINE), ("shop.res", res), common, main];
        let cluster = cluster_of(&files);
        let link = cluster
            .replications(0, 0)
            .next()
            .and_then(|replication| replication.crossover)
            .expect("a link");
        assert_eq!(
            [link.own, link.peer].map(|address| address.to_string()),
            ["172.20.0.1", "172.20.0.2"]
        );
        let text = text_of(&files);
        assert_contains(&text, &["the data was on /dev/sdb1 and /dev/sdd1", "ext3 becomes ext4"]);
        assert_contains(
            &text,
            &["recipe = \"postgresql-volume\"", "port = 5432", "mount = \"/data\""],
        );
        assert_lacks(&text, &["two;", "words", "raw block device"]);
    }
}

#[test]
fn mysql_on_a_volume_becomes_mariadb() {
    for script in ["mysql", "mysqld", "mariadb"] {
        let line = LINE.replace("postgresql", script);
        let files = [HA_CF, ("haresources", &line), ("shop.res", RES)];
        assert_eq!(cluster_of(&files).services.len(), 1);
        let words = [
            "recipe = \"mariadb-volume\"",
            "port = 3306",
            "mount = \"/data\"",
            "MARIADB_ROOT_PASSWORD",
        ];
        assert_contains(&text_of(&files), &words);
    }
}

#[test]
fn drbd_addresses_on_the_lan_are_the_nodes_own() {
    let res = RES.replace("172.20.0.", "10.1.0.1");
    let text = text_without_notes(&[("haresources", LINE), ("shop.res", &res)]);
    assert_contains(
        &text,
        &["name = \"fir\"", "address = [\"10.1.0.11/24\"]\n", "address = [\"10.1.0.12/24\"]\n"],
    );
    assert_lacks(&text, &["crossover"]);
}

#[test]
fn a_damaged_res_file_is_refused_with_its_line_and_without_its_secret() {
    let fault = fault_of(&[HA_CF, ("shop.res", RES.trim_end().trim_end_matches('}'))]);
    assert_eq!(fault, "shop.res:1: unmatched brace; check the file with `drbdadm dump`");
}

#[test]
fn a_pacemaker_database_keeps_its_volume_timeouts_and_preference() {
    let files = [("crm.txt", CRM)];
    assert_eq!(groups(&files), ["files db db-ip"]);
    assert_contains(
        &text_without_notes(&files),
        &[
            "file_system = \"xfs\"",
            "port = 5433",
            "start_timeout = \"200s\"\nstop_timeout = \"70s\"",
            "group = \"shop\"\nnode = \"fir\"\nscore = 50",
        ],
    );
    assert_lacks(&text_of(&files), &["on-primary", "promote-first", "(DRBD)"]);
    assert_contains(&notes_of(&files).join("\n"), &["rsc_location not-on-ash: not needed"]);
    // A recovery may take longer than failures are remembered by default.
    assert_contains(
        &text_without_notes(&[("crm.txt", &CRM.replace("200s", "1h"))]),
        &["failure_timeout = \"180min\""],
    );
}

#[test]
fn resources_colocated_with_a_volume_join_its_group() {
    for rules in [
        "colocation a inf: fs mirror:Master\ncolocation b inf: web fs\ncolocation c inf: ip fs\n",
        "colocation a inf: fs mirror:Promoted\ncolocation b inf: web mirror:Promoted\ncolocation c inf: ip web\n",
        "colocation a inf: ip web fs mirror:Master\norder o Mandatory: mirror:promote fs:start web ip\n",
    ] {
        let files = [("crm.txt", &*format!("{BASE}{MIRROR}{rules}"))];
        assert_eq!(groups(&files), ["fs web ip"], "{rules}");
        assert_lacks(&text_of(&files), &["rsc_colocation", "rsc_order"]);
    }
}

#[test]
fn resources_tied_through_a_dropped_one_stay_together() {
    let with = |rules: &str| groups(&[("crm.txt", &format!("{BASE}primitive x tomcat\n{rules}"))]);
    assert_eq!(with("colocation a inf: web x\ncolocation b inf: ip x\n"), ["web ip"]);
    assert_eq!(with("colocation a inf: web x\ncolocation b inf: x ip\n"), ["web ip"]);
    assert_eq!(
        with("ms m x\ncolocation a inf: web m:Master\ncolocation b inf: ip m:Master\n"),
        ["web ip"]
    );
    // Neither a preference nor a clone on all nodes ties anything.
    assert_eq!(with("colocation a inf: web x\ncolocation b 10: ip x\n"), ["web", "ip"]);
    assert_eq!(with("clone c x\ncolocation a inf: web c\ncolocation b inf: ip c\n"), ["web", "ip"]);
    let ordered =
        "primitive lb haproxy\ncolocation a inf: web x lb\norder o inf: lb x\norder p inf: x web\n";
    assert_eq!(with(ordered), ["ip", "lb web"]);
}

#[test]
fn lvm_a_second_file_system_and_nfs_are_named_as_unsupported() {
    let crm = format!(
        "{BASE}primitive blocks ocf:linbit:drbd\nms mirror blocks\nprimitive vg LVM\n\
         primitive one Filesystem params device=/dev/vg/a directory=/export/a fstype=xfs\n\
         primitive two Filesystem params device=/dev/vg/b directory=/export/b fstype=xfs\n\
         primitive nfs lsb:nfs-kernel-server\ngroup g vg one two nfs ip\ncolocation c inf: g mirror:Master\n"
    );
    let files = [("crm.txt", &*crm), ("init.d/nfs-kernel-server", "#!/bin/sh\n")];
    for files in [&files[..1], &files] {
        assert_eq!(groups(files), ["web", "one ip"]);
        assert!(cluster_of(files).volumes[0].is_mirrored());
        let notes = notes_of(files).join("\n");
        assert_contains(
            &notes,
            &[
                "/export/a",
                "/export/b: a group has one volume",
                "no LVM",
                "cannot be an NFS server",
            ],
        );
        assert_lacks(&notes, &["pass its script", "no resource in the other files"]);
    }
}

#[test]
fn other_file_systems_are_shared_volumes_or_reported_as_lost() {
    let with = |resources: &str| {
        text_of(&[HA_CF, ("haresources", &format!("ash 10.1.0.50 {resources}\n"))])
    };
    assert_contains(
        &with("Filesystem::/dev/sdb1::/srv::xfs nginx"),
        &["shared = true   # REPLACE"],
    );
    for (resources, why) in [
        ("Filesystem:://nas/a::/srv::cifs::password=SECRET", "network file systems"),
        ("Filesystem::/dev/drbd0::/etc::ext4", "`kodo check` refuses it"),
        ("drbddisk::r0", "not a raw block device"),
        ("postgresql", "keeps its data on a volume"),
    ] {
        let text = with(resources);
        assert_contains(&text, &[why]);
        assert_lacks(&text, &["[[volume]]", "[[service]]", "SECRET"]);
    }
}

#[test]
fn a_volume_is_on_two_of_three_nodes() {
    let crm = format!(
        "{BASE}node oak\n{MIRROR}colocation a inf: web fs mirror:Master\nlocation l mirror -inf: ash\n"
    );
    assert_contains(
        &text_without_notes(&[("crm.txt", &crm)]),
        &["prefer = [\"fir\", \"oak\"]   # REPLACE", "\"quorum\""],
    );
}

#[test]
fn a_deadtime_too_long_for_a_volume_is_shortened_and_not_dropped() {
    let files = [("ha.cf", "node ash fir\ndeadtime 60\n"), ("haresources", LINE)];
    let deadtime = cluster_of(&files).timing.deadtime.as_secs();
    assert!((5..60).contains(&deadtime), "{deadtime}");
    assert_contains(
        &notes_of(&files).join("\n"),
        &[&format!("the deadtime is {deadtime}s instead")],
    );
}

/// The cluster file of a pair with a volume whose primitive ends with `ops`.
fn with_volume(ops: &str, more: &str) -> String {
    let crm = format!(
        "node 1: ash\nnode 2: fir\nprimitive blocks ocf:linbit:drbd params drbd_resource=r0\nms both blocks\n\
         primitive disk Filesystem params device=/dev/drbd0 directory=/srv fstype=ext4 {ops}\n\
         primitive door IPaddr2 params ip=10.7.0.9\ngroup site disk door\n\
         colocation on inf: site both:Master\n{more}\n"
    );
    text_of(&[("crm.txt", &crm)])
}

#[test]
fn a_volume_keeps_its_timeouts_within_its_limits() {
    let keys = "start_timeout = \"12min\"\nstop_timeout = \"1min\"";
    assert_contains(
        &with_volume("op start timeout=720 op stop timeout=1min", ""),
        &[keys, "failure_timeout"],
    );
    assert_contains(
        &with_volume("", "op_defaults timeout=720s"),
        &[keys, "disk: the timeout of 12min", "`stop_timeout` is at most 1min"],
    );
    assert_contains(
        &with_volume("op start timeout=30s", ""),
        &["disk: the timeout of 30s", "it stays 1min"],
    );
    assert_lacks(&with_volume("", ""), &["start_timeout", "stop_timeout"]);
}

#[test]
fn links_into_a_volume_get_a_note_on_persistent() {
    for (resource, key) in [
        ("symlink params link=/var/mail target=/srv/mail", "\"/var/mail\" ="),
        (
            "Filesystem params device=/srv/mail directory=/var/mail fstype=none options=bind",
            "\"/var/mail\" =",
        ),
        ("ocf:tummy:drbdlinks", "in `persistent`"),
    ] {
        let text = with_volume("", &format!("primitive mail {resource}")).replace("\n# ", " ");
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_contains(&text, &["persistent", key]);
    }
}
