//! A pair of Debian machines with systemd, on the kernel and the hardware of kodo's nodes. Their
//! root disk forgets its changes at each power-off.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kodo_image::archive::Tree;
use kodo_image::certificates;
use kodo_qemu::{JournalMark, Lab, Options};
use kodo_tests_lab::sabotage::with_files;
use kodo_tests_lab::scripted::ScriptedMachines;
use kodo_tests_lab::{FileEdits, PAIR};

use super::{Result, image, profile};

pub(super) const TIMEOUT: Duration = Duration::from_secs(300);
const MODULES: &str = "virtio_pci virtio_blk virtio_net crc32c_generic ext4 drbd af_packet";
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/debian");
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../image/examples");

pub(super) struct DebianPair(pub(super) Lab);

impl DebianPair {
    /// The machines, switched off. `side` selects their configuration, and `files` are added to it.
    /// The first call installs Debian below `target`.
    pub(super) fn new(
        side: &str,
        files: FileEdits,
        target: &Path,
        mut options: Options,
    ) -> Result<DebianPair> {
        let sources = Path::new(SOURCES);
        let disk = target.join("debian.img");
        if !disk.exists() && !Command::new(sources.join("install")).arg(&disk).status()?.success() {
            return Err("Debian could not be installed".into());
        }
        let mut overlay = Tree::default();
        for file in kodo_image::selection::read_all(&sources.join("overlay"))? {
            overlay.file(&format!("overlay/{}", file.path), file.mode, file.content, "the bench");
        }
        for (path, text) in files {
            overlay.file(&format!("overlay{path}"), 0o644, text.as_bytes().into(), "the bench");
        }
        for file in kodo_image::selection::read_all(Path::new(EXAMPLES))? {
            overlay.file(
                &format!("overlay/examples/{}", file.path),
                file.mode,
                file.content,
                "the bench",
            );
        }
        overlay.file(
            "overlay/examples/site.pem",
            0o644,
            certificates::self_signed()?.into(),
            "the bench",
        );
        let mut boot =
            ScriptedMachines::image(PAIR, MODULES, &std::fs::read_to_string(sources.join("boot"))?);
        for node in boot.nodes.values_mut() {
            node.volumes = vec!["data".into()];
            let common = image::debian_command_line(&node.append);
            node.append = format!("{common} side={side} net.ifnames=0 systemd.show_status=0");
        }
        let boot = profile::with_layout_server(with_files(boot, &overlay), "scripted");
        options.qemu_args.extend([
            "-drive".into(),
            format!("file={},if=virtio,format=raw,snapshot=on", disk.display()),
        ]);
        Ok(DebianPair(Lab::with(boot, options)?))
    }

    /// Boots a pair with plain DRBD and no cluster manager. node1 has the VIP, and runs this
    /// command.
    pub(super) fn start_serving(
        command: &str,
        target: &Path,
        options: Options,
    ) -> Result<DebianPair> {
        let debian = DebianPair::new("plain", &[], target, options)?;
        let booted = debian.0.mark();
        debian.0.power_on_all()?;
        for node in debian.0.nodes() {
            debian.wait_success(node, booted)?;
            debian.run(node, "create_replica")?;
        }
        debian.run("node1", &format!("become_active && {command} && sync"))?;
        Ok(debian)
    }

    /// Runs a command on a node's console.
    pub(super) fn run(&self, node: &str, command: &str) -> Result<()> {
        let before = self.0.mark();
        self.0.type_in(node, format!("{command}\n").as_bytes())?;
        self.wait_success(node, before)
    }

    /// Waits for the end of a boot or a command.
    pub(super) fn wait_success(&self, node: &str, since: JournalMark) -> Result<()> {
        if self.0.wait_line(node, "exit status ", since, TIMEOUT)?.1.contains("status 0.") {
            Ok(())
        } else {
            Err(format!("a command has failed on {node}: {:#?}", self.0.console(node, since))
                .into())
        }
    }
}
