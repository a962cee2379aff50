//! A cluster on disks whose last machine is added or removed by `kodo resize`.

use std::process::Command;
use std::time::Duration;

use kodo_qemu::{Boot, Options};

use crate::hosts::Daemon;
use crate::image::{Cluster, boot_json, cluster_file, command, disk};
use crate::story::{Story, TOKEN};

const STEP: Duration = Duration::from_secs(600);

/// The smaller cluster, on the machines of the larger one.
pub struct Resizing {
    /// The machines.
    pub story: Story,
    small: Cluster,
    large: Cluster,
    out: tempfile::TempDir,
}

impl Resizing {
    /// Switches all machines on but the last. `name` is that of their image.
    pub fn start(
        [small, large]: [Cluster; 2],
        name: &'static str,
        wiring: fn(Boot) -> Boot,
        hardware: fn(&mut Options),
    ) -> Resizing {
        let boot = wiring(Boot::read(&boot_json(large)).expect("a boot.json"));
        let image = disk(small, name);
        let story = Story::dark_from(large, boot, |options| {
            options.disk_image = Some(image);
            options.memory_mb = 256;
            hardware(options);
        });
        story
            .nodes()
            .iter()
            .rev()
            .skip(1)
            .for_each(|node| story.lab.power_on(node).expect("power"));
        Resizing { story, small, large, out: tempfile::tempdir().expect("a directory") }
    }

    /// Waits until so many nodes are the whole cluster, and it is healthy.
    pub fn healthy(&self, count: usize) {
        for node in &self.story.nodes()[..count] {
            self.story.status(node, "a healthy cluster", STEP / 4, |status| {
                (status["health"] == "healthy"
                    && status["view"]["members"].as_array()?.len() == count)
                    .then_some(())
            });
        }
    }

    /// Starts the command.
    pub fn begin(&self, grows: bool) -> Daemon {
        let files = if grows { [self.small, self.large] } else { [self.large, self.small] };
        let places: Vec<_> = self
            .story
            .nodes()
            .iter()
            .map(|node| self.story.admin(node).address().to_string())
            .collect();
        let mut kodo = Command::new(command());
        kodo.args(["resize", "--yes", "--out"]).arg(self.out.path()).args(files.map(cluster_file));
        Daemon(
            kodo.env("KODO_NODE", places.join(","))
                .env("KODO_TOKEN", TOKEN)
                .spawn()
                .expect("kodo runs"),
        )
    }

    /// Runs it to its end. A new node boots while the last of the others has the image on trial.
    pub fn finish(&self, grows: bool) {
        let story = &self.story;
        let before = self.story.now();
        let mut kodo = self.begin(grows);
        let mut nodes = self.story.nodes();
        let mut new = nodes.pop().filter(|_| grows);
        let ended = story.waits("kodo resize", STEP, |lab| {
            if let Some(new) =
                new.take_if(|_| story.said(&nodes[nodes.len() - 1], "is on trial", before))
            {
                // The image is sparse.
                assert!(
                    Command::new("cp")
                        .arg(self.out.path().join("kodo.img"))
                        .args(lab.disk(&new))
                        .status()
                        .expect("cp")
                        .success()
                );
                lab.power_on(&new).expect("power");
            }
            kodo.0.try_wait().expect("its status")
        });
        assert!(ended.success());
        self.healthy(nodes.len() + usize::from(grows));
    }
}
