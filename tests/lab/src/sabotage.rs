//! Lets a scenario stop a real server by a signal, or make it spin: see `sabotage.c`.

use std::process::Command;

use kodo_image::archive::Tree;
use kodo_qemu::Boot;

use crate::image::{Cluster, boot_json, workspace};

/// A connection from this address stops the service.
pub const STOPS: &str = "192.168.0.66";
/// A connection from this address makes it spin.
pub const SPINS: &str = "192.168.0.67";

/// The cluster's image, with the library added to the root of one service.
pub fn boot(cluster: Cluster, service: &str) -> Boot {
    let json = boot_json(cluster);
    let library = json.with_file_name("sabotage.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-o"]).arg(&library);
    assert!(cc.arg(workspace().join("tests/lab/src/sabotage.c")).status().expect("cc").success());
    let mut tree = Tree::default();
    let library = std::fs::read(library).expect("the library");
    tree.file(&format!("srv/{service}/sabotage.so"), 0o755, library, "the lab");
    tree.file(
        &format!("srv/{service}/etc/ld.so.preload"),
        0o644,
        b"/sabotage.so\n".into(),
        "the lab",
    );
    let added = tree.to_cpio().unwrap_or_else(|error| panic!("{error}"));
    let mut boot = Boot::read(&json).expect("a boot.json");
    for (name, node) in &mut boot.nodes {
        let initrd = &mut node.pvh.as_mut().expect("a plain form").initrd;
        let both = [std::fs::read(&initrd).expect("the archive"), added.clone()].concat();
        initrd.set_file_name(format!("{name}-sabotaged.cpio"));
        std::fs::write(initrd, both).expect("written");
    }
    boot
}
