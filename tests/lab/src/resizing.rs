//! A cluster on disks whose last machine is added or removed by `kodo resize`.

use std::process::Command;
use std::time::Duration;

use kodo_qemu::{BootDescription, Options};

use crate::hosts::Daemon;
use crate::image::{Cluster, boot_json, cluster_file, command, disk};
use crate::story::{Scenario, TOKEN};

const RESIZE_TIMEOUT: Duration = Duration::from_secs(600);

/// The smaller cluster, on the machines of the larger one.
pub struct ResizableCluster {
    /// The machines.
    pub scenario: Scenario,
    small: Cluster,
    large: Cluster,
    out: tempfile::TempDir,
}

impl ResizableCluster {
    /// Switches all machines on but the last. `name` is that of their image.
    pub fn start(
        [small, large]: [Cluster; 2],
        name: &'static str,
        wiring: fn(BootDescription) -> BootDescription,
        hardware: fn(&mut Options),
    ) -> ResizableCluster {
        let boot = wiring(BootDescription::read(&boot_json(large)).expect("a boot.json"));
        let image = disk(small, name);
        let scenario = Scenario::powered_off_from(large, boot, |options| {
            options.disk_image = Some(image);
            options.memory_mb = 256;
            hardware(options);
        });
        scenario
            .nodes()
            .iter()
            .rev()
            .skip(1)
            .for_each(|node| scenario.lab.power_on(node).expect("power"));
        ResizableCluster { scenario, small, large, out: tempfile::tempdir().expect("a directory") }
    }

    /// Waits until so many nodes are the whole cluster, and it is healthy.
    pub fn wait_healthy(&self, count: usize) {
        for node in &self.scenario.nodes()[..count] {
            self.scenario.wait_status(node, "a healthy cluster", RESIZE_TIMEOUT / 4, |status| {
                (status["health"] == "healthy"
                    && status["view"]["members"].as_array()?.len() == count)
                    .then_some(())
            });
        }
    }

    /// Starts `kodo resize`, to the larger cluster if `grows`, else to the smaller one.
    pub fn start_resize(&self, grows: bool) -> Daemon {
        let files = if grows { [self.small, self.large] } else { [self.large, self.small] };
        let places: Vec<_> = self
            .scenario
            .nodes()
            .iter()
            .map(|node| self.scenario.admin(node).address().to_string())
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

    /// Runs `kodo resize` to its end. A new node boots while the last of the others has the image
    /// on trial.
    pub fn run_resize(&self, grows: bool) {
        let scenario = &self.scenario;
        let before = self.scenario.now();
        let mut kodo = self.start_resize(grows);
        let mut nodes = self.scenario.nodes();
        let mut new = nodes.pop().filter(|_| grows);
        let ended = scenario.wait_for("kodo resize", RESIZE_TIMEOUT, |lab| {
            if let Some(new) =
                new.take_if(|_| scenario.has_logged(&nodes[nodes.len() - 1], "is on trial", before))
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
        self.wait_healthy(nodes.len() + usize::from(grows));
    }
}
