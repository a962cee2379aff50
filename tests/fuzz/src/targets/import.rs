//! The files of other programs that `kodo import` reads.

use std::path::Path;

use kodo_config::{Cluster, FileKind};
use kodo_import::{OperatorAdditions, SourceFile, import};

use super::Target;

/// One file of any supported kind. The first byte selects its name.
pub const OLD: Target = Target {
    name: "import",
    run,
    examples: samples,
    words: &[
        b"\\\n",
        b"::",
        b"/24/eth0",
        b"vrrp_instance V {",
        b"$A=",
        b"$A",
        b"@a ",
        b"include keepalived.conf",
        b"primitive a IPaddr2 params ip=10.0.0.9",
        b"group g a",
        b"rule -inf: #uname ne a",
        b"virtual_ipaddress {",
        b"}",
        b"virtual_server 10.0.0.9 80 {",
        b"\n\treal=10.0.0.1->10.0.0.4:81 masq 0\n",
        b"\n-a -t 10.0.0.9:80 -r [fd00::1]:80 -i\n",
        b"\nService\n",
        b"\nEnd\n",
        b"\nURL \"(\"\n",
        b"\nInclude \"pound.cfg\"\n",
        b" drbddisk Filesystem::/dev/drbd0::/srv ",
        b"stonith_host * external/ipmi a 10.0.0.8 u p lan",
        b"<primitive id=\"\" class=\"ocf\" type=\"IPaddr2\">",
        b"<rsc_location id=\"\" rsc=\"\" score=\"INFINITY\"/>",
        b"<!DOCTYPE x [<!ENTITY y \"z\">]>",
        b"&y;",
        b"-INFINITY",
        b"99999999999999999999",
        b"255.0.255.0",
        "\u{e9}\u{1f493}\u{202e}".as_bytes(),
        b"\0",
    ],
    longest: 16 * 1024,
    inputs: 400,
};

const NAMES: [&str; 11] = [
    "authkeys",
    "cib.xml",
    "ha.cf",
    "haresources",
    "keepalived.conf",
    "crm.txt",
    "data.res",
    "ldirectord.cf",
    "ipvsadm.rules",
    "lvs.cf",
    "pound.cfg",
];

/// An imported cluster file must pass the checker, and an error must contain a remedy.
fn run(bytes: &[u8]) {
    let (which, bytes) = bytes.split_first().unwrap_or((&0, &[]));
    let name = NAMES[usize::from(*which) % NAMES.len()];
    let file = SourceFile { path: name.to_owned(), bytes: bytes.to_vec() };
    let text = match import(&[file], &OperatorAdditions::default()) {
        Ok(made) => made.text,
        Err(fault) => {
            let fault = fault.to_string();
            assert!(fault.contains("; "), "no remedy: {fault}");
            assert!(!fault.contains("not be a valid cluster file"), "{fault}");
            return;
        }
    };
    let passwords = |secret, name: &str| match secret {
        FileKind::Password => Ok("secret".to_owned()),
        _ => Err(format!("{name} is not read").into()),
    };
    if let Err(items) = Cluster::parse("cluster.toml", &text, &passwords) {
        panic!("the checker refuses what was written: {items:#?}\n{text}");
    }
}

/// The samples of the crate's own tests.
fn samples() -> Vec<Vec<u8>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cli/import/samples");
    let mut cases: Vec<_> = std::fs::read_dir(root)
        .expect("the samples")
        .map(|case| case.expect("a directory that can be read").path())
        .collect();
    cases.sort();
    let mut samples = Vec::new();
    for case in cases {
        // The README beside them is not a sample.
        let files = std::fs::read_dir(case).into_iter().flatten();
        let mut files: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
        files.sort();
        for file in files {
            let is_name = |name: &str| file.display().to_string().contains(&format!("/{name}"));
            let which = NAMES.iter().position(|name| is_name(name));
            if let Some(which) = which.and_then(|which| u8::try_from(which).ok()) {
                let mut bytes = std::fs::read(&file).expect("its bytes");
                bytes.insert(0, which);
                samples.push(bytes);
            }
        }
    }
    samples
}
