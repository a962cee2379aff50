//! Starts a process with the privileges and the share that the table gives it.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::fd::OwnedFd;
use std::path::Path;

use crate::channel::{CHANNEL, Link};
use kodo_settings::image::{BOOT, COMMON_FILTER, WORKER};
use kodo_sys::confine::{self, Confinement, FileAccessRights, FileScope, Identity};
use kodo_sys::process::{self, Child, InheritedFd, Spawn};
use kodo_sys::root::{ChildRoot, Root};
use kodo_sys::seccomp::Filter;
use kodo_sys::{AsFd, BorrowedFd, Result, kmsg, mount, schedule, tty};

use crate::Process;
use crate::spec::{FileAccess, HangDetection, NetworkAccess, Privileges, ResourceShare};

/// The descriptor number of a process's device.
pub const DEVICE: i32 = 4;
/// The initramfs from which this node booted. The kernel keeps it only if it contains no keys.
pub const BOOTED: &str = "/sys/firmware/initrd";
/// The user and group of the table's first row.
const FIRST_ID: u32 = kodo_settings::service::ID_MAX + 100;
/// The user of jailed processes.
const NOBODY: u32 = 65534;

/// The user and group of a process that has its own.
#[must_use]
pub fn user(process: Process) -> u32 {
    FIRST_ID + process as u32
}

/// What only the parent knows of a process.
#[derive(Debug, Default)]
pub struct SpawnContext<'a> {
    /// Its cgroup, if the table gives it one.
    pub cgroup: Option<BorrowedFd<'a>>,
    /// Its working directory.
    pub directory: Option<&'a Path>,
    /// Becomes its descriptor [`DEVICE`].
    pub device: Option<BorrowedFd<'a>>,
    /// The root and the user for [`Privileges::Owner`].
    pub owner: Option<(&'a Root, Identity)>,
}

/// Starts a process, confined as its row of the table declares. It inherits `channel` as its end of
/// the channel to its parent.
pub fn start(process: Process, channel: &impl AsFd, place: SpawnContext<'_>) -> Result<Child> {
    let spec = process.spec();
    // Its standard error is the kernel's log.
    let kernel_log = File::options().write(true).open("/dev/kmsg");
    let mut descriptors: Vec<_> = kernel_log.map(|log| (2, log.into())).into_iter().collect();
    let mut home = ChildRoot::Ours;
    let mut program = Path::new(spec.program);
    if let Privileges::User(NetworkAccess::Echo, _) = spec.privileges {
        fs::write("/proc/sys/net/ipv4/ping_group_range", format!("{0} {0}", user(process)))?;
    }
    let confinement = match (spec.privileges, spec.limits(), place.owner) {
        (Privileges::Root | Privileges::Jailed, ..) => None,
        (Privileges::User(network, reads), Some(limits), _) => Some(Confinement {
            identity: Identity::alone(user(process)),
            low_ports: network == NetworkAccess::LowPorts,
            network_admin: network == NetworkAccess::Admin,
            foreign_files: false,
            reach: prepare_readable(reads, &mut descriptors)?,
            network: network != NetworkAccess::None,
            files: limits.files,
            processes: Some(limits.threads.into()),
            filter: Some(filter(COMMON_FILTER)?),
        }),
        (Privileges::Owner, _, Some((root, identity))) => {
            home = ChildRoot::Own(root);
            program = root.own_program.as_deref().unwrap_or(program);
            Some(Confinement {
                identity,
                low_ports: false,
                network_admin: false,
                foreign_files: false,
                reach: FileScope::All,
                network: true,
                files: 4096,
                // The service's processes count too, because it has the same user.
                processes: None,
                filter: Some(filter(COMMON_FILTER)?),
            })
        }
        (Privileges::User(..) | Privileges::Owner, ..) => {
            return Err(ErrorKind::InvalidInput.into());
        }
    };
    let mut inherited = vec![give(CHANNEL, channel)];
    inherited.extend(descriptors.iter().map(|(number, descriptor)| give(*number, descriptor)));
    inherited.extend(place.device.iter().map(|device| give(DEVICE, device)));
    // The OOM killer never picks a helper, and picks a process of low priority first.
    let oom_score = match (spec.privileges, spec.share) {
        (Privileges::Root, _) => -1000,
        (_, ResourceShare::Low) => 1000,
        _ => 200,
    };
    let arguments = ["worker", spec.name].map(str::to_owned);
    let cgroup = place.cgroup;
    let directory = place.directory.unwrap_or(Path::new("/"));
    Spawn {
        program,
        directory,
        home,
        cgroup,
        confinement,
        oom_score,
        ..privileged(&arguments, &inherited)
    }
    .start()
}

/// Waits for the next message from a process that the caller has started. Fails if the process
/// hangs: it does not answer a ping, or misses its deadline.
pub fn answer<T: serde::de::DeserializeOwned>(process: Process, link: &mut Link) -> Result<T> {
    loop {
        let has_answered = match process.spec().hang {
            HangDetection::Ping { silence, answer_timeout } => {
                link.is_readable_within(Some(silence))?
                    || link.ping().and_then(|()| link.is_readable_within(Some(answer_timeout)))?
            }
            _ => link.is_readable_within(process.spec().deadline())?,
        };
        if !has_answered {
            return Err(std::io::Error::other("it hangs"));
        }
        if let Some(answer) = link.take()? {
            return Ok(answer);
        }
    }
}

/// Prepares what an unprivileged process may read. Adds its open devices to `devices`, each with
/// the descriptor number that it gets in the process, and returns the files that it may access.
fn prepare_readable(reads: FileAccess, devices: &mut Vec<(i32, OwnedFd)>) -> Result<FileScope> {
    let below = |directory| process::open_directory(directory).map(FileScope::Below);
    match reads {
        FileAccess::Nothing => Ok(FileScope::Nothing),
        FileAccess::Etc => below("/etc"),
        FileAccess::Kernel => {
            devices.extend(kmsg::reader().map(|log| (DEVICE, log.into())));
            below("/proc")
        }
        FileAccess::Proc => below("/proc"),
        FileAccess::Packets => {
            devices.push((DEVICE, kodo_sys::capture::socket()?));
            Ok(FileScope::Nothing)
        }
        FileAccess::BootFiles => {
            mount::show(Path::new(BOOTED), &Path::new(BOOT).join("initrd"))?;
            below(BOOT)
        }
        FileAccess::Consoles => {
            devices.push((1, tty::open_text(Path::new("/dev/console"))?));
            devices.extend(tty::open_text(Path::new("/dev/tty1")).map(|screen| (0, screen)));
            Ok(FileScope::Nothing)
        }
    }
}

/// Initializes a newly started process, which must call this first: sets its name, panic hook and
/// priority, and returns the inherited channel.
pub fn enter(process: Process) -> Result<Link> {
    process::set_name(&format!("kodo-{}", process.name()));
    // A panic in any thread ends the whole process.
    std::panic::set_hook(Box::new(move |panic| {
        report(process.name(), panic);
        std::process::abort();
    }));
    match process.spec().share {
        ResourceShare::RealTime(priority) => schedule::set_real_time(priority)?,
        ResourceShare::High => schedule::raise_priority()?,
        ResourceShare::Low => schedule::yield_to_others()?,
        ResourceShare::Normal
        | ResourceShare::Favoured(_)
        | ResourceShare::Equal(_)
        | ResourceShare::Restrained(_) => {}
    }
    // A flood on another processor would delay a takeover, or the watchdog's feeding.
    if matches!(process, Process::Net | Process::Feeder) {
        kodo_sys::processors::stay_on_reserved()?;
    }
    Ok(process::inherited(CHANNEL)?.into())
}

/// Writes why a process fails to its standard error, which is the kernel's log. The kernel treats
/// each write as one line, and the priority `<3>` makes the line appear on the console.
pub fn report(name: &str, why: &dyn std::fmt::Display) {
    let line = format!("<3>kodo: {name}: {why}\n").replace(":\n", ": ");
    // If this fails, there is no other place to report it.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Confines a process with [`Privileges::Jailed`] to its working directory.
pub fn jail(access: FileAccessRights) -> Result<()> {
    confine::jail(NOBODY, access, &filter(COMMON_FILTER)?)
}

/// Reads a seccomp filter from the image.
pub fn filter(path: &str) -> Result<Filter> {
    Filter::from_bytes(&fs::read(path)?)
}

/// Describes an unconfined process of the worker program, with only these arguments and
/// descriptors.
pub fn privileged<'a>(arguments: &'a [String], give: &'a [InheritedFd<'a>]) -> Spawn<'a> {
    Spawn {
        program: Path::new(WORKER),
        arguments,
        environment: &[],
        directory: Path::new("/"),
        home: ChildRoot::Ours,
        give,
        cgroup: None,
        confinement: None,
        oom_score: -1000,
        die_with_parent: true,
    }
}

/// Describes a descriptor that a child inherits as descriptor `number`.
pub fn give(number: i32, descriptor: &impl AsFd) -> InheritedFd<'_> {
    let descriptor = descriptor.as_fd();
    InheritedFd { number, descriptor }
}
