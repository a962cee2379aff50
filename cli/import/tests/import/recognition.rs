//! A format is recognised by positive evidence only: no reader takes a file of another format, or an
//! ordinary file from `/etc`.

use kodo_import::{Known, Source, import};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::samples::{ours, sources};
use super::{fault_of, has, made, nodes_of};

const POUND: &str = "Alive 30\nListenHTTP\n Address 10.1.0.9\n Port 80\n Service\n  BackEnd\n   \
                     Address 10.1.0.21\n   Port 8080\n  End\n End\nEnd\n";

/// Files of other programs. Many have lines that are valid in a supported format.
const FOREIGN: &[&str] = &[
    POUND,
    "User \"proxy\"\nGroup \"proxy\"\nService\nBackEnd\nAddress 10.1.0.21\nPort 81\nEnd\nEnd\n",
    "nameserver 10.1.0.1\nnameserver fd00::1\nsearch example.org\n",
    "server 10.1.0.1 iburst\nallow 10.1.0.0/24\nrestrict ::1\n",
    "127.0.0.1 localhost\n::1 ip6-localhost\n10.1.0.11 ash\n",
    "auto eth0\niface eth0 inet static\n address 10.1.0.11/24\n gateway 10.1.0.1\n",
    "Port 22\nListenAddress 10.1.0.11\nListenAddress ::\n",
    "uid = nobody\ngid = nogroup\nlogfile /var/log/x\ndebug 1\n",
    "user www-data;\nhttp {\nserver {\nlocation / {\nroot /var/www;\n}\n}\n}\n",
    "global\n user haproxy\n group haproxy\nbackend b\n server a 10.1.0.21:80\n",
    "service {\n name = imap\n}\nglobal {\n locking_type = 1\n}\n",
    "order hosts,bind\nmulti on\n",
    "/dev/sda1 / ext4 defaults 0 1\n/srv 10.1.0.0/24(rw)\n",
    "root:x:0:0::/root:/bin/sh\ndaemon:*:19000:0:99999:7:::\n",
    "<configuration><appender name=\"a\"/></configuration>\n",
    "serial_no = 4\nprimary = 10.1.0.11\nvirtual web {\n address = 10.1.0.9 eth0:1\n}\n",
    "-A -t 10.1.0.9:80 -s rr\n-a -t 10.1.0.9:80 -r 10.1.0.21:80 -g\n",
];

/// A complete configuration, to which the foreign file is added.
const PAIR: [(&str, &str); 2] =
    [("ha.cf", "node ash fir\n"), ("haresources", "ash 10.1.0.50/24\n")];

/// Whether the file is refused itself, alone and beside a complete configuration.
fn is_refused(name: &str, bytes: &[u8]) -> bool {
    [&[][..], &PAIR].into_iter().all(|others| {
        let mut files = super::sources(others);
        files.push(Source { path: name.to_owned(), bytes: bytes.to_vec() });
        let fault = import(&files, &Known::default()).err();
        fault.is_some_and(|fault| fault.to_string().starts_with(&format!("{name}:")))
    })
}

#[test]
fn load_balancers_are_refused_by_their_name() {
    for name in ["pound.cfg", "haresources", "ha.cf"] {
        has(&fault_of(&[(name, POUND)]), &[":2: this is Pound's configuration"]);
    }
    has(&fault_of(&[("lvs.cf", FOREIGN[15])]), &["Piranha"]);
    has(&fault_of(&[("rules", FOREIGN[16])]), &["ipvsadm"]);
}

#[test]
fn haresources_under_another_name_needs_evidence() {
    assert_eq!(nodes_of(&[("old", "oak IPaddr::10.1.0.9\n")])[0], "oak");
    assert_eq!(nodes_of(&[("old", "oak 10.1.0.9/24/eth0\n")])[0], "oak");
    assert_eq!(nodes_of(&[("old", "fir 10.1.0.9\n"), ("cf", "node ash fir\n")]), ["ash", "fir"]);
    has(&fault_of(&[("old", "oak 10.1.0.9\n")]), &["not recognised", "under these names"]);
    has(&fault_of(&[("haresources", "Address 10.1.0.9\nEnd\n")]), &["haresources:2: "]);
}

#[test]
fn the_files_in_etc_of_this_host_are_refused() {
    let entries = std::fs::read_dir("/etc").expect("/etc").flatten();
    let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    let mut count = 0;
    for entry in files {
        let name = entry.file_name().to_string_lossy().into_owned();
        // A script is recognised, and then reported as unused.
        let bytes = std::fs::read(entry.path()).ok().filter(|bytes| !bytes.starts_with(b"#!"));
        if let Some(bytes) = bytes.filter(|_| name != "drbd.conf") {
            assert!(is_refused(&name, &bytes), "/etc/{name}");
            count += 1;
        }
    }
    assert!(count > 0);
}

#[test]
fn the_name_of_another_format_does_not_change_how_a_file_is_read() {
    for case in ours() {
        let files = sources(&case);
        let hash = |files: &[Source]| made(files, &Known::default()).map(|it| it.1.file_hash());
        let expected = hash(&files);
        for name in ["ha.cf", "haresources", "authkeys", "keepalived.conf", "a.res", "cib.xml"] {
            let mut renamed = files.clone();
            renamed.iter_mut().zip(1..).for_each(|(file, at)| file.path = format!("{at}/{name}"));
            assert_eq!(hash(&renamed), expected, "{} as {name}", case.display());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_selection_of_a_foreign_files_lines_is_imported(
        text in select(FOREIGN),
        picks in vec(any::<Index>(), 0..12),
    ) {
        let lines: Vec<&str> = text.lines().collect();
        let picked: Vec<&str> = picks.iter().map(|pick| *pick.get(&lines)).collect();
        prop_assert!(is_refused("other.conf", text.as_bytes()));
        prop_assert!(is_refused("other.conf", picked.join("\n").as_bytes()));
    }
}
