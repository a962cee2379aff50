//! cgroup v2: one directory for each service and child, with common limits and a common kill.
//!
//! Owns the layout `/sys/fs/cgroup/[services/|children/|listeners/]NAME` and the limits. PID 1 and
//! the helpers stay in the root, which has no limits.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use kodo_processes::Process;
use kodo_processes::spec::ResourceShare;
use kodo_settings::service::ResourceLimits;
use kodo_sys::{Result, processors};

use super::share::NodeCapacity;
use crate::helpers::children;

/// Bytes that services leave to PID 1, its helpers and the kernel. On a large machine it is a part
/// of the memory, because the kernel's tables and the NICs' rings grow with it.
const RESERVE: u64 = 96 << 20;
const RESERVED_PART: u64 = 16;
/// A service's `pids` applies for so many processors, because servers start workers for each.
const PROCESSORS: usize = 32;

/// The branches below the root of the hierarchy.
#[derive(Clone, Debug)]
pub(super) struct CgroupTree {
    root: PathBuf,
}

/// The period of `cpu.max` in microseconds, the kernel's own default.
const CPU_PERIOD: u64 = 100_000;

impl CgroupTree {
    /// The hierarchy that PID 1 mounts.
    pub(super) fn standard() -> CgroupTree {
        CgroupTree { root: "/sys/fs/cgroup".into() }
    }

    /// A hierarchy at another place.
    #[cfg(test)]
    pub(super) fn at(root: PathBuf) -> CgroupTree {
        CgroupTree { root }
    }

    /// The parent cgroup of all services.
    pub(super) fn services(&self) -> PathBuf {
        self.root.join("services")
    }

    fn children(&self) -> PathBuf {
        self.root.join("children")
    }

    /// The cgroup of the process that runs health checks.
    pub(super) fn checks(&self) -> PathBuf {
        self.children().join(Process::Probe.name())
    }

    /// For the children that requests from the network keep busy.
    fn listeners(&self) -> PathBuf {
        self.root.join("listeners")
    }

    /// Makes the branches and enables the controllers that the kernel has.
    pub(super) fn prepare(&self) -> Result<()> {
        let mut missing = None;
        for directory in [self.root.clone(), self.services(), self.children(), self.listeners()] {
            fs::create_dir_all(&directory)?;
            for controller in ["+cpu", "+memory", "+pids"] {
                if let Err(error) = fs::write(directory.join("cgroup.subtree_control"), controller)
                {
                    missing = Some(error);
                }
            }
        }
        if processors::listed("/sys/devices/system/node/online").len() > 1 {
            for directory in [self.root.clone(), self.services()] {
                missing = fs::write(directory.join("cgroup.subtree_control"), "+cpuset")
                    .err()
                    .or(missing);
            }
        }
        // The kernel would update these figures at each task switch. Only the leaves' are read.
        for branch in [self.services(), self.children(), self.listeners()] {
            write_setting(&branch, "cgroup.pressure", 0)?;
        }
        write_setting(&self.services(), "memory.max", memory_limit())?;
        // On a busy processor, services get the smaller share: else the log would lag by seconds.
        // `nice` has no effect between cgroups.
        write_setting(&self.children(), "cpu.weight", 400)?;
        // A flood of requests must not make a service miss its health checks. Services have 100.
        write_setting(&self.listeners(), "cpu.weight", 25)?;
        missing.map_or(Ok(()), Err)
    }

    /// What services can use beside the image's files and the deployed ones, which stay in memory.
    pub(super) fn available_resources(&self) -> NodeCapacity {
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let line = meminfo.lines().find_map(|line| line.strip_prefix("Shmem:"));
        let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        let of_services = read_number(&self.services(), "memory.stat", "shmem ").unwrap_or(0);
        let files = (kilobytes.unwrap_or(0) << 10).saturating_sub(of_services);
        NodeCapacity {
            memory: memory_limit().saturating_sub(files),
            processors: processors::online().len() as u64,
        }
    }

    /// Makes the cgroup of a service.
    pub(super) fn make(&self, name: &str, bounds: ResourceLimits) -> Result<Cgroup> {
        Cgroup::make(self.services().join(name), bounds)
    }

    /// Creates the cgroup for a service's commands and jobs. In this cgroup, the OOM killer kills
    /// single processes instead of all of them.
    pub(super) fn make_for_runs(&self, service: &str, bounds: ResourceLimits) -> Result<Cgroup> {
        let cgroup = self.make(&format!("{service}.run"), bounds)?;
        write_setting(&cgroup.path, "memory.oom.group", 0).map(|()| cgroup)
    }

    /// Makes the cgroup of one of the node's own processes. Returns `None` if the table of
    /// processes sets no limits for it.
    pub(super) fn make_for_child(&self, process: Process) -> Option<Result<Cgroup>> {
        let spec = process.spec();
        let limits = process.spec().limits()?;
        let branch = match spec.share {
            ResourceShare::Restrained(_) => self.listeners(),
            ResourceShare::Equal(_) => self.root.clone(),
            _ => self.children(),
        };
        let bounds =
            ResourceLimits { memory: Some(limits.memory), pids: limits.threads, cpu: None };
        Some(Cgroup::make(branch.join(spec.name), bounds))
    }
}

/// The limit of all services together, in bytes.
fn memory_limit() -> u64 {
    let total = kodo_sys::memory::total();
    (total / 2).max(total.saturating_sub(RESERVE.max(total / RESERVED_PART)))
}

/// Writes a cgroup's file, if it exists. If its controller is missing, `prepare` has already
/// reported that.
fn write_setting(directory: &Path, file: &str, value: impl Display) -> Result<()> {
    let path = directory.join(file);
    if path.exists() { fs::write(path, value.to_string()) } else { Ok(()) }
}

/// Reads a number from a file of a cgroup: the last field of the first line that begins with `key`.
/// An empty key selects the first line. Returns `None` if there is no such number, as for `max`.
pub(super) fn read_number(cgroup: &Path, file: &str, key: &str) -> Option<u64> {
    let text = fs::read_to_string(cgroup.join(file)).ok()?;
    let line = text.lines().find(|line| line.starts_with(key))?;
    line.rsplit([' ', '=']).next()?.parse().ok()
}

#[derive(Debug)]
pub(super) struct Cgroup {
    /// Its directory, used to start a process in it.
    pub(super) directory: File,
    /// Signals a priority event when the cgroup becomes empty or populated.
    pub(super) events: File,
    pub(super) path: PathBuf,
}

impl Cgroup {
    /// Creates or reopens the cgroup at `path`, and sets its limits.
    fn make(path: PathBuf, bounds: ResourceLimits) -> Result<Cgroup> {
        fs::create_dir_all(&path)?;
        // Half a service is worse than none, so the kernel kills all of it, and the supervisor
        // restarts it.
        write_setting(&path, "memory.oom.group", 1)?;
        let directory = File::open(&path)?;
        let events = File::open(path.join("cgroup.events"))?;
        let cgroup = Cgroup { directory, events, path };
        cgroup.set_limits(bounds)?;
        Ok(cgroup)
    }

    /// Sets the limits. If it uses more memory than that, its processes are killed.
    pub(super) fn set_limits(&self, bounds: ResourceLimits) -> Result<()> {
        let most =
            |value: Option<u64>| value.map_or_else(|| "max".into(), |value| value.to_string());
        let shares = processors::online().len().div_ceil(PROCESSORS).max(1);
        write_setting(&self.path, "pids.max", bounds.pids as usize * shares)?;
        write_setting(&self.path, "memory.max", most(bounds.memory))?;
        let quota = bounds.cpu.map(|cpu| u64::from(cpu) * CPU_PERIOD / 100);
        write_setting(&self.path, "cpu.max", format_args!("{} {CPU_PERIOD}", most(quota)))
    }

    /// With `near_nic`, restricts the cgroup to the processors of the NUMA node of the first LAN's
    /// NIC. Otherwise, or on a machine with one NUMA node, allows all processors.
    pub(super) fn set_cpuset(&self, near_nic: bool) -> Result<()> {
        let near = near_nic
            .then(|| processors::near(&first_lan_nic(Path::new("/sys/class/net"))?))
            .flatten();
        write_setting(&self.path, "cpuset.cpus", processors::list(&near.unwrap_or_default()) + "\n")
    }

    /// Gives it a fifth of a service's share of a busy processor.
    pub(super) fn yield_to_services(&self) -> Result<()> {
        write_setting(&self.path, "cpu.weight", 20)
    }

    /// Kills every process in it, including those that are being forked.
    pub(super) fn kill(&self) -> Result<()> {
        fs::write(self.path.join("cgroup.kill"), "1")
    }

    pub(super) fn is_empty(&self) -> bool {
        let mut text = String::new();
        let mut events = &self.events;
        events.seek(SeekFrom::Start(0)).is_ok()
            && events.read_to_string(&mut text).is_ok()
            && text.lines().any(|line| line == "populated 0")
    }
}

/// Finds the name of the physical NIC of the port `lan`, by descending through any VLAN and bond.
/// `links` is the sysfs directory of network interfaces.
fn first_lan_nic(links: &Path) -> Option<String> {
    let is_lan = |link: &PathBuf| {
        fs::read_to_string(link.join("ifalias")).is_ok_and(|alias| alias.trim() == "lan")
    };
    let name = |path: PathBuf| Some(path.file_name()?.to_str()?.to_owned());
    let below = |link: &String| {
        let entries = children(&links.join(link)).into_iter().filter_map(name);
        entries.filter_map(|entry| Some(entry.strip_prefix("lower_")?.to_owned())).min()
    };
    std::iter::successors(children(links).into_iter().find(is_lan).and_then(name), below).last()
}
#[cfg(test)]
mod tests {
    use super::*;

    /// Uses plain files instead of the kernel's. So the test can read what was written, and needs
    /// no kernel with all controllers.
    #[test]
    fn limits_are_set_and_removed() {
        let root = std::env::temp_dir().join(format!("kodo-bounds-{}", std::process::id()));
        let service = root.join("services/web");
        fs::create_dir_all(&service).unwrap();
        let files = ["pids.max", "memory.max", "cpu.max", "memory.oom.group"];
        for file in files.into_iter().chain(["cgroup.events"]) {
            fs::write(service.join(file), "").unwrap();
        }
        let written = || files.map(|file| fs::read_to_string(service.join(file)).unwrap());
        let mut bounds = ResourceLimits { memory: Some(64 << 20), pids: 100, cpu: Some(150) };
        let tree = CgroupTree::at(root.clone());
        let cgroup = tree.make("web", bounds).unwrap();
        assert_eq!(written(), ["100", "67108864", "150000 100000", "1"]);
        bounds.memory = None;
        bounds.cpu = None;
        cgroup.set_limits(bounds).unwrap();
        assert_eq!(written(), ["100", "max", "max 100000", "1"]);
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn first_lan_nic_is_found_below_its_vlan_and_bond() {
        let links = tempfile::tempdir().unwrap();
        for path in
            ["bond0/lower_eth0", "bond1/lower_eth2", "bond1/lower_eth3", "vlan0/lower_bond1"]
        {
            fs::create_dir_all(links.path().join(path)).unwrap();
        }
        fs::write(links.path().join("bond0/ifalias"), "crossover\n").unwrap();
        fs::write(links.path().join("vlan0/ifalias"), "lan\n").unwrap();
        assert_eq!(first_lan_nic(links.path()).as_deref(), Some("eth2"));
    }
}
