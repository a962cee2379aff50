//! Lets a scenario stop a real server or make it spin (`sabotage.c`), and send signals to a node's
//! own processes (`signaller.c`).

use std::process::Command;

use kodo_image::archive::Tree;
use kodo_qemu::BootDescription;

use crate::image::{Cluster, boot_json, workspace};

/// A connection from this address stops the service.
pub const STOP_TRIGGER: &str = "192.168.0.66";
/// A connection from this address makes it spin.
pub const SPIN_TRIGGER: &str = "192.168.0.67";

/// The cluster's image, with the library added to the root of one service.
pub fn with_library(cluster: Cluster, service: &str) -> BootDescription {
    let mut tree = Tree::default();
    let library = compile_c("tests/lab/src/sabotage.c", &["-shared"]);
    tree.file(&format!("srv/{service}/sabotage.so"), 0o755, library, "the lab");
    tree.file(
        &format!("srv/{service}/etc/ld.so.preload"),
        0o644,
        b"/sabotage.so\n".into(),
        "the lab",
    );
    with_files(BootDescription::read(&boot_json(cluster)).expect("a boot.json"), &tree)
}

/// The cluster's image, with the signaller beside PID 1.
pub fn with_signaller(cluster: Cluster) -> BootDescription {
    let mut tree = Tree::default();
    tree.file("signaller", 0o755, compile_c("tests/lab/src/signaller.c", &["-static"]), "the lab");
    let mut boot =
        with_files(BootDescription::read(&boot_json(cluster)).expect("a boot.json"), &tree);
    boot.nodes.values_mut().for_each(|node| node.append += " rdinit=/signaller");
    boot
}

/// Compiles a C file of the source tree.
pub fn compile_c(source: &str, options: &[&str]) -> Vec<u8> {
    let home = tempfile::tempdir().expect("a directory");
    let mut cc = Command::new("cc");
    cc.args(options).args(["-fPIC", "-Wall", "-Wextra", "-Werror"]).current_dir(&home);
    assert!(cc.arg(workspace().join(source)).status().expect("cc").success());
    std::fs::read(home.path().join("a.out")).expect("the result")
}

/// The same machines with further files in their initramfs.
pub fn with_files(mut boot: BootDescription, tree: &Tree) -> BootDescription {
    let added = tree.to_cpio().unwrap_or_else(|error| panic!("{error}"));
    for (name, node) in &mut boot.nodes {
        let initrd = &mut node.pvh.as_mut().expect("a plain form").initrd;
        let both = [std::fs::read(&initrd).expect("the archive"), added.clone()].concat();
        initrd.set_file_name(format!("{name}-sabotaged.cpio"));
        std::fs::write(initrd, both).expect("written");
    }
    boot
}
