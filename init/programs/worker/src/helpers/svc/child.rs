//! One of the node's own processes that the svc helper starts.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::time::Duration;

use kodo_processes::{Process, spawn};
use kodo_sys::threads::{self, ThreadActivity};
use kodo_sys::{Result, process};

use super::cgroup::{Cgroup, CgroupTree, read_number};

/// Processor time in which any child answers, unless it spins.
const ANSWER: Duration = Duration::from_secs(2);

/// One of the node's own children.
pub(super) struct OwnChild {
    which: Process,
    main: Option<process::Child>,
    cgroup: Option<Cgroup>,
    /// Its processor time when its answer first was overdue.
    used_when_late: Duration,
}

impl OwnChild {
    pub(super) fn new(which: Process) -> OwnChild {
        OwnChild { which, main: None, cgroup: None, used_when_late: Duration::ZERO }
    }

    /// Whether a child whose answer is overdue only lacks processor time: it is runnable, and has
    /// used less than [`ANSWER`] since it became late. `first` is true for the first overdue answer
    /// in a row, and starts that measurement.
    pub(super) fn is_starved(&mut self, first: bool) -> bool {
        let Some(cgroup) = &self.cgroup else { return false };
        let used =
            Duration::from_micros(read_number(&cgroup.path, "cpu.stat", "usage_usec").unwrap_or(0));
        if first {
            self.used_when_late = used;
        }
        used < self.used_when_late + ANSWER
            && threads::of(&cgroup.path).contains(&ThreadActivity::Runs)
    }

    pub(super) fn is_main(&self, pid: i32) -> bool {
        self.main.as_ref().is_some_and(|main| main.pid == pid)
    }

    /// Signals the end of its main process.
    pub(super) fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.main.as_ref().map(|main| main.pidfd.as_fd())
    }

    /// Handles the exit of the child's main process by killing its other processes. Returns which
    /// child it is.
    pub(super) fn handle_exit(&mut self) -> Process {
        self.main = None;
        self.kill();
        self.which
    }

    /// Kills all its processes.
    pub(super) fn kill(&mut self) {
        if let Some(cgroup) = &self.cgroup {
            // This file exists as long as the cgroup, which nobody removes.
            let _ = cgroup.kill();
        }
    }

    pub(super) fn start(&mut self, tree: &CgroupTree, channel: &OwnedFd) -> Result<()> {
        self.cgroup = tree.make_for_child(self.which).transpose()?;
        let cgroup = self.cgroup.as_ref().map(|cgroup| cgroup.directory.as_fd());
        let place = spawn::SpawnContext { cgroup, ..spawn::SpawnContext::default() };
        self.main = Some(spawn::start(self.which, channel, place)?);
        Ok(())
    }
}
