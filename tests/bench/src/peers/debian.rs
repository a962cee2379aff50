//! A pair of Debian machines with systemd, on the kernel and the hardware of kodo's nodes. Their root
//! disk forgets its changes at each power-off.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kodo_image::archive::Tree;
use kodo_qemu::{Lab, Mark, Options};
use kodo_tests_lab::sabotage::extended;
use kodo_tests_lab::scripted::Scripted;
use kodo_tests_lab::{PAIR, Variant};

use super::{Result, profile};

pub(super) const SLOW: Duration = Duration::from_secs(300);
const MODULES: &str = "virtio_pci virtio_blk virtio_net crc32c_generic ext4 drbd af_packet";
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/debian");

pub(super) struct Debian(pub(super) Lab);

impl Debian {
    /// The machines, switched off. `side` selects their configuration, and `files` are added to it.
    /// The first call installs Debian below `target`.
    pub(super) fn new(
        side: &str,
        files: Variant,
        target: &Path,
        mut options: Options,
    ) -> Result<Debian> {
        let (sources, disk) = (Path::new(SOURCES), target.join("debian.img"));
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
        let boot = Scripted::image(PAIR, MODULES, &std::fs::read_to_string(sources.join("boot"))?);
        let mut boot = profile::with_layout(extended(boot, &overlay), "scripted");
        for node in boot.nodes.values_mut() {
            node.volumes = vec!["data".into()];
            node.append += &format!(" side={side} net.ifnames=0 systemd.show_status=0");
        }
        options.qemu_args.extend([
            "-drive".into(),
            format!("file={},if=virtio,format=raw,snapshot=on", disk.display()),
        ]);
        Ok(Debian(Lab::with(boot, options)?))
    }

    /// Runs a command on a node's console.
    pub(super) fn run(&self, node: &str, command: &str) -> Result<()> {
        let before = self.0.mark();
        self.0.type_in(node, format!("{command}\n").as_bytes())?;
        self.answered(node, before)
    }

    /// Waits for the end of a boot or a command.
    pub(super) fn answered(&self, node: &str, since: Mark) -> Result<()> {
        match self.0.wait_line(node, "exit status ", since, SLOW)?.1.contains("status 0.") {
            true => Ok(()),
            false => {
                Err(format!("a command has failed on {node}: {:#?}", self.0.console(node, since))
                    .into())
            }
        }
    }
}
