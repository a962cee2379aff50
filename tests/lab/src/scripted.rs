//! A machine with a node's kernel and files, whose PID 1 is a shell script: a storage server, say.

use std::time::Duration;

use kodo_image::apt::Repository;
use kodo_image::archive::Tree;
use kodo_image::progress::NoProgress;
use kodo_image::root::{Patterns, debian};
use kodo_qemu::{BootDescription, JournalMark, Lab, Options};

use crate::Cluster;
use crate::image::{build_image, cluster_text, programs};

const NAME: &str = "scripted";
const SOON: Duration = Duration::from_secs(180);

/// The running machines. Each has a node's disk.
pub struct ScriptedMachines(Lab);

impl ScriptedMachines {
    /// Boots one machine without cables, with these modules loaded, and waits for the end of the
    /// script.
    pub fn start(
        cluster: Cluster,
        modules: &str,
        script: &str,
        qemu_args: Vec<String>,
    ) -> ScriptedMachines {
        let mut boot = ScriptedMachines::image(cluster, modules, script);
        let (_, mut node) = boot.nodes.pop_first().expect("a node");
        node.nics.clear();
        boot.nodes = [(NAME.to_owned(), node)].into();
        ScriptedMachines::boot(boot, qemu_args)
    }

    /// Like [`ScriptedMachines::start`], with all machines and cables of the cluster.
    pub fn start_all(cluster: Cluster, modules: &str, script: &str) -> ScriptedMachines {
        ScriptedMachines::boot(ScriptedMachines::image(cluster, modules, script), Vec::new())
    }

    /// The cluster's machines with a script as their PID 1.
    pub fn image(cluster: Cluster, modules: &str, script: &str) -> BootDescription {
        let image = build_image(programs(), NAME, &cluster_text(cluster), |request| {
            request.plan.modules.extend(modules.split(' ').map(str::to_owned));
        });
        let mut boot = BootDescription::read(&image).expect("a boot.json");
        let init =
            include_str!("scripted.sh").replace("@MODULES@", modules).replace("@SCRIPT@", script);
        let mut own = Tree::default();
        own.file(NAME, 0o755, init.into_bytes(), NAME);
        let shell = || -> kodo_image::Result<Vec<u8>> {
            let packages = &["busybox-static".to_owned()];
            let keep = &Patterns::new(&[])?;
            let wanted = debian::DebianRootRequest {
                suite: None,
                whole: &[],
                packages,
                keep,
                command: "/usr/bin/busybox",
                overlay: &own,
            };
            let (root, _) = debian::root(&wanted, &Repository::user()?, &mut NoProgress)?;
            Ok([root.to_cpio()?, own.to_cpio()?].concat())
        };
        let shell = shell().expect("busybox");
        for node in boot.nodes.values_mut() {
            let form = node.pvh.as_mut().expect("a kernel in plain form");
            let image = std::fs::read(&form.initrd).expect("an image");
            form.initrd.set_file_name("scripted.cpio");
            std::fs::write(&form.initrd, [&image[..], &shell].concat()).expect("written");
            node.append += &format!(" rdinit=/{NAME}");
            node.watchdog = false;
            node.serial.truncate(1);
        }
        boot
    }

    fn boot(boot: BootDescription, qemu_args: Vec<String>) -> ScriptedMachines {
        let lab = Lab::with(boot, Options { memory_mb: 256, qemu_args, ..Options::default() });
        let machines = ScriptedMachines(lab.expect("a lab"));
        machines.0.power_on_all().expect("power");
        machines
            .0
            .nodes()
            .for_each(|node| drop(machines.wait_answer(node, JournalMark::default())));
        machines
    }

    /// Runs a command on the first machine, and returns its output in one line.
    pub fn run(&self, command: &str) -> String {
        let node = self.0.nodes().next().expect("a machine");
        let before = self.0.mark();
        self.0.type_in(node, format!("{command}\n").as_bytes()).expect("a console");
        self.wait_answer(node, before)
    }

    /// Waits for the console line with which a script or a command ends.
    fn wait_answer(&self, node: &str, since: JournalMark) -> String {
        let line = self.0.wait_line(node, "answer:", since, SOON);
        line.unwrap_or_else(|error| panic!("{error}")).1
    }
}
