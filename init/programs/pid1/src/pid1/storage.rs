//! The node's disks. Only helpers touch them.

mod disks;
mod image;
mod state_partition;
mod volume;

use kodo_processes::Process;
use kodo_processes::plan::Plan;

use self::disks::Disks;
use self::image::RunningImage;
use self::state_partition::StatePartition;
use self::volume::Volumes;
use super::Processes;

pub(super) struct Storage {
    pub(super) partition: StatePartition,
    image: RunningImage,
    volumes: Option<Volumes>,
    disks: Disks,
}

impl Storage {
    /// The running image's name is in `booted` if it is from a disk, and in `served` if it is from
    /// the network.
    pub(super) fn new(
        plan: &Plan,
        processes: &Processes,
        booted: Option<String>,
        served: Option<String>,
    ) -> Storage {
        Storage {
            partition: StatePartition::new(plan),
            image: RunningImage::new(booted, served),
            volumes: processes.runs(Process::Volume).then(Volumes::default),
            disks: Disks::default(),
        }
    }

    pub(super) fn has_volumes(&self) -> bool {
        self.volumes.is_some()
    }

    /// Keeps the last lines that services printed, for the reason of a rollback.
    pub(super) fn record_output(&mut self, lines: Vec<String>) {
        if let Some(disk) = &mut self.image.disk {
            disk.output = lines;
        }
    }
}
