//! Imports the sites of `tests/lab/sites` as their operators would.

use std::path::PathBuf;
use std::process::Command;

use crate::image::{Cluster, command, workspace};

/// Runs `kodo import` on a copy of a site, and fills in the MAC addresses and the token. Returns
/// the cluster, and the new place of the server's configuration.
pub fn import(program: &str, configuration: &str) -> (Cluster, PathBuf) {
    let home = workspace().join(format!("target/lab/site-{program}"));
    let _ = std::fs::remove_dir_all(&home);
    std::fs::create_dir_all(&home).expect("a directory");
    let run = |command: &mut Command| {
        assert!(command.current_dir(&home).status().expect("it runs").success(), "{command:?}");
    };
    run(Command::new("cp")
        .arg("-rT")
        .arg(workspace().join("tests/lab/sites").join(program))
        .arg("."));
    let pair =
        rcgen::generate_simple_self_signed(["shop.office.test".to_owned()]).expect("a certificate");
    for (name, text) in
        [("shop.crt", pair.cert.pem()), ("shop.key", pair.signing_key.serialize_pem())]
    {
        std::fs::write(home.join(name), text).expect("written");
    }
    let machines =
        [1, 2].map(|n| format!("--machine=node{n}=192.168.0.{}/24,52:54:00:00:0{n}:01", 17 + n));
    run(Command::new(command())
        .args(["import", "keepalived.conf", configuration, "-o", "cluster.toml"])
        .args(machines));
    let text = std::fs::read_to_string(home.join("cluster.toml")).expect("the result");
    let text = text.replace("\nfiles = \"", &format!("\nfiles = \"{}/", home.display()));
    (Cluster::written(text), home.join(format!("{program}-files/etc/{program}/{configuration}")))
}
