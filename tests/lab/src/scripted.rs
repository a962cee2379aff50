//! A machine with a node's kernel and files, whose PID 1 is a shell script: a storage server, say.

use std::time::Duration;

use kodo_image::apt::Repository;
use kodo_image::archive::Tree;
use kodo_image::progress::Silent;
use kodo_image::root::{Patterns, debian};
use kodo_qemu::{Boot, Lab, Mark, Options};

use crate::Cluster;
use crate::image::{make, programs, text};

const NAME: &str = "scripted";
const SOON: Duration = Duration::from_secs(90);

/// The running machine. It has a node's disk, and no cables.
pub struct Scripted(Lab);

impl Scripted {
    /// Boots it with these modules loaded, and waits for the end of the script.
    pub fn start(
        cluster: Cluster,
        modules: &str,
        script: &str,
        qemu_args: Vec<String>,
    ) -> Scripted {
        let image = make(programs(), NAME, &text(cluster), |request| {
            request.plan.modules.extend(modules.split(' ').map(str::to_owned));
        });
        let mut boot = Boot::read(&image).expect("a boot.json");
        let (_, mut node) = boot.nodes.pop_first().expect("a node");
        let init =
            include_str!("scripted.sh").replace("@MODULES@", modules).replace("@SCRIPT@", script);
        let mut own = Tree::default();
        own.file(NAME, 0o755, init.into_bytes(), NAME);
        let shell = || -> kodo_image::Result<Vec<u8>> {
            let (packages, keep) = (&["busybox-static".to_owned()], &Patterns::new(&[])?);
            let wanted =
                debian::Wanted { packages, keep, command: "/usr/bin/busybox", overlay: &own };
            let (root, _) = debian::root(&wanted, &Repository::user()?, &mut Silent)?;
            Ok([root.to_cpio()?, own.to_cpio()?].concat())
        };
        let form = node.pvh.as_mut().expect("a kernel in plain form");
        let whole = [std::fs::read(&form.initrd).expect("an image"), shell().expect("busybox")];
        form.initrd.set_file_name("scripted.cpio");
        std::fs::write(&form.initrd, whole.concat()).expect("written");
        node.append += &format!(" rdinit=/{NAME}");
        (node.watchdog, node.nics) = (false, Vec::new());
        node.serial.truncate(1);
        boot.nodes = [(NAME.to_owned(), node)].into();
        let lab = Lab::with(boot, Options { memory_mb: 256, qemu_args, ..Options::default() });
        let machine = Scripted(lab.expect("a lab"));
        machine.0.power_on_all().expect("power");
        machine.answer(Mark::default());
        machine
    }

    /// Runs a command there, and returns its output in one line.
    pub fn run(&self, command: &str) -> String {
        let before = self.0.mark();
        self.0.type_in(NAME, format!("{command}\n").as_bytes()).expect("a console");
        self.answer(before)
    }

    fn answer(&self, since: Mark) -> String {
        let line = self.0.wait_line(NAME, "answer:", since, SOON);
        line.unwrap_or_else(|error| panic!("{error}")).1
    }
}
