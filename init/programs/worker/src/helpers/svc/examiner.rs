//! A thread that examines services, and measures how near they are to their limits.
//!
//! Reading thousands of sockets takes long, so it has normal priority, and no start or kill waits
//! for it.

use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use kodo_api::{Limit, LimitKind};
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{ProbeSymptom, ServiceDiagnosis, ServiceId};
use kodo_processes::channel::Link;
use kodo_processes::svc::FromSvc;
use kodo_sys::threads::{self, ThreadActivity};
use kodo_sys::{Result, clock};

use super::cgroup::{CgroupTree, read_number};
use super::evidence::{CounterSample, diagnose, has_replaced_clients};
use crate::helpers::ModuleIndex;

/// The shortest time between the two samples of an examination.
const WINDOW: Duration = Duration::from_millis(250);
/// An older sample is from before the present trouble, if the health check runs as often as usual.
const RECENT: Duration = Duration::from_secs(4);
/// A sample is kept for this long, because slow requests may not end within [`WINDOW`].
const SAMPLE_LIFETIME: Duration = Duration::from_secs(120);
/// A `Serving` finding is cached for this long per socket of the service, up to `VALID_AT_MOST`.
/// Listing the sockets after each failed check would take processor time from a busy service, and
/// so make further checks fail.
const VALID_PER_SOCKET: Duration = Duration::from_millis(1);
const VALID_AT_MOST: Duration = Duration::from_secs(3);
/// Interval of the measurements.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// What the thread knows of a service.
#[derive(Clone, Debug)]
pub(super) struct ExaminedService {
    pub(super) name: String,
    pub(super) cgroup: PathBuf,
    pub(super) user: u32,
    pub(super) open_files: u64,
    /// Whether it is the built-in web server.
    pub(super) is_built_in: bool,
}

pub(super) enum Task {
    /// Where the measurements go from now on.
    Admin(Option<Link>),
    /// All services, by their ids.
    Setup(Vec<ExaminedService>),
    Examine(ServiceId, ProbeSymptom),
}

/// Starts the thread, which sends its results to PID 1.
pub(super) fn start(pid1: Link, tree: CgroupTree) -> Result<Sender<Task>> {
    let (sender, tasks) = mpsc::channel();
    let mut examiner = Examiner { pid1, tree, subjects: Vec::new(), last: Vec::new() };
    std::thread::Builder::new().spawn(move || examiner.serve(&tasks))?;
    Ok(sender)
}

struct Examiner {
    pid1: Link,
    tree: CgroupTree,
    subjects: Vec<ExaminedService>,
    /// The newest examination of each service.
    last: Vec<Examination>,
}

struct Examination {
    id: ServiceId,
    sample: CounterSample,
    /// The service's processor time when it last served a client.
    served: Duration,
    finding: ServiceDiagnosis,
}

impl Examiner {
    /// Handles tasks until their channel is closed. Sends the result of each examination to PID 1,
    /// and the use of limits to the admin process every [`MEASURE_INTERVAL`].
    fn serve(&mut self, tasks: &Receiver<Task>) -> Result<()> {
        let mut due = clock::boottime() + MEASURE_INTERVAL;
        let mut is_loaded = false;
        let mut admin = None;
        loop {
            let first = match tasks.recv_timeout(due.saturating_sub(clock::boottime())) {
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
                first => first.ok(),
            };
            // Of several requests for one service, only the newest counts.
            let mut wanted = Vec::new();
            for task in first.into_iter().chain(tasks.try_iter()) {
                match task {
                    Task::Admin(link) => admin = link,
                    Task::Setup(subjects) => self.subjects = subjects,
                    Task::Examine(id, symptom) => {
                        wanted.retain(|(other, _)| *other != id);
                        wanted.push((id, symptom));
                    }
                }
            }
            let now = clock::boottime();
            // Load the module after the boot, but before the node is busy. A failure shows in the
            // examination.
            if !is_loaded && (now >= due || !wanted.is_empty()) {
                is_loaded = true;
                let _ = ModuleIndex::of_this_kernel().load_with_dependencies("tcp_diag");
            }
            self.last.retain(|last| now < last.sample.at + SAMPLE_LIFETIME);
            // If the process that runs the checks is stopped, their failures prove nothing about
            // the services. PID 1 restarts that process.
            wanted.retain(|_| !threads::of(&self.tree.checks()).contains(&ThreadActivity::Stopped));
            for (id, symptom) in wanted {
                let message = match self.examine(id, symptom) {
                    Ok(finding) => FromSvc::Examined(id, finding),
                    Err(error) => FromSvc::Log(
                        LogClass::alert(EventKind::InternalError, "svc"),
                        format!("a service cannot be examined: {error}"),
                    ),
                };
                self.pid1.send(&message)?;
            }
            if now >= due {
                due = now + MEASURE_INTERVAL;
                if let Some(admin) = &mut admin {
                    admin.offer(&kodo_processes::admin::FromNode::Limits(self.limits()), None);
                }
            }
        }
    }

    /// Judges a service by two samples that are at least [`WINDOW`] apart, and sleeps if necessary.
    /// The last sample of a recent examination serves as the first one.
    fn examine(&mut self, id: ServiceId, symptom: ProbeSymptom) -> Result<ServiceDiagnosis> {
        let subject = self.subjects.get(usize::from(id.0)).ok_or(std::io::ErrorKind::NotFound)?;
        let sample = || CounterSample::take(&subject.cgroup, &self.tree.checks(), subject.user);
        let last = self.last.iter().position(|last| last.id == id);
        if let Some(Examination {
            sample, finding: finding @ ServiceDiagnosis::Serving { .. }, ..
        }) = last.map(|at| &self.last[at])
            && clock::boottime()
                < sample.at + (VALID_PER_SOCKET * sample.sockets()).min(VALID_AT_MOST)
        {
            return Ok(*finding);
        }
        let last = last.map(|at| self.last.swap_remove(at));
        let (before, served, earlier) = match last {
            Some(Examination { sample, served, .. }) if clock::boottime() < sample.at + RECENT => {
                (sample, served, None)
            }
            earlier => {
                let first = sample()?;
                let used = first.used;
                (first, used, earlier.map(|earlier| earlier.sample))
            }
        };
        clock::sleep((before.at + WINDOW).saturating_sub(clock::boottime()));
        let after = sample()?;
        let finding = match diagnose(symptom, &before, &after, after.used.saturating_sub(served)) {
            ServiceDiagnosis::Spinning
                if earlier.is_some_and(|earlier| has_replaced_clients(&earlier, &after)) =>
            {
                ServiceDiagnosis::Serving { connections: after.accepted_count() }
            }
            finding => finding,
        };
        let is_fruitless =
            matches!(finding, ServiceDiagnosis::Starved | ServiceDiagnosis::Spinning);
        let served = if is_fruitless { served } else { after.used };
        self.last.push(Examination { id, sample: after, served, finding });
        Ok(finding)
    }

    /// Measures how much of its limits on open files, processes and memory each running service
    /// uses, and the memory of all services together.
    fn limits(&self) -> Vec<Limit> {
        let mut all: Vec<_> = memory_use(&self.tree.services(), "").into_iter().collect();
        for ExaminedService { name, cgroup, open_files, user, is_built_in } in &self.subjects {
            let processes = fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default();
            // The size of that directory is the number of open files.
            let open = |pid| Some(fs::metadata(format!("/proc/{pid}/fd")).ok()?.len());
            let Some(open) = processes.lines().filter_map(open).max() else { continue };
            all.push(Limit::new(LimitKind::OpenFiles, name, open, *open_files));
            let most = kodo_web_server::CONNECTIONS as u64;
            // Listing the sockets is not worth its cost below half of the connection limit.
            if *is_built_in && open >= most / 2 {
                let _ = ModuleIndex::of_this_kernel().load_with_dependencies("tcp_diag");
                let used =
                    super::evidence::open_requests(|listener| listener.user == Some(*user)).ok();
                all.extend(used.map(|used| Limit::new(LimitKind::Requests, name, used, most)));
            }
            let pids =
                read_number(cgroup, "pids.current", "").zip(read_number(cgroup, "pids.max", ""));
            all.extend(pids.map(|(used, most)| Limit::new(LimitKind::Processes, name, used, most)));
            all.extend(memory_use(cgroup, name));
        }
        all
    }
}

/// Measures a cgroup's memory against its limit, without the cache that the kernel can drop.
/// Returns `None` if it has no limit.
fn memory_use(cgroup: &std::path::Path, service: &str) -> Option<Limit> {
    let most = read_number(cgroup, "memory.max", "")?;
    let cache = ["active_file", "inactive_file", "slab_reclaimable"];
    let cache: u64 = cache.iter().filter_map(|key| read_number(cgroup, "memory.stat", key)).sum();
    let used = read_number(cgroup, "memory.current", "")?.saturating_sub(cache);
    Some(Limit::new(LimitKind::Memory, service, used, most))
}
