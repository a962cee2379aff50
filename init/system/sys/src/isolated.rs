//! Runs a program of an image on the build host, without privileges.
//!
//! The program gets namespaces of its own, in which it sees what a service sees on a node
//! ([`crate::root`]): a read-only root, writable directories in memory, a small `/dev`, and its own
//! processes. Its root exists only in memory, and its network namespace has no interface. So it can
//! neither read nor write the host's files, nor send a packet.

use std::ffi::{CStr, CString};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount_remount};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::thread::CapabilitySet;

use crate::process::{self, InheritedFd, ProcessExit, Spawn};
use crate::root::{self, ChildRoot};
use crate::seccomp::Filter;
use crate::{Result, confine, ignore_errno, open};

/// The directory of the host over which the root is mounted, in the child's namespace only.
const MOUNT_POINT: &CStr = c"/tmp";
/// As on a node, a program may bind an address that the machine does not have yet.
const NONLOCAL_BIND: [&CStr; 2] =
    [c"proc/sys/net/ipv4/ip_nonlocal_bind", c"proc/sys/net/ipv6/ip_nonlocal_bind"];

/// What an entry of the root is.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    /// A directory.
    Directory,
    /// A regular file with these bytes.
    File(&'a [u8]),
    /// A symbolic link with this target.
    Link(&'a str),
}

/// One entry of the root. It belongs to the program's user.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// Its path, without a leading slash. Its parent must be an earlier directory, not a link.
    pub path: &'a str,
    /// Its permissions.
    pub mode: u32,
    /// Its kind and content.
    pub content: Content<'a>,
}

/// A program to run, and its surroundings.
#[derive(Debug)]
pub struct IsolatedCommand<'a> {
    /// The root. It must have the directories `dev` and `proc`.
    pub entries: &'a [Entry<'a>],
    /// Absolute paths of directories in the root, without links, that are empty and writable.
    pub writable: &'a [String],
    /// The program's path in the root, and its arguments.
    pub command: &'a [String],
    /// Its whole environment, `NAME=value`.
    pub environment: &'a [String],
    /// Its working directory.
    pub directory: &'a str,
    /// The name of its machine.
    pub host_name: &'a str,
    /// The user and group that it appears to have. Neither may be 0.
    pub identity: (u32, u32),
    /// It may bind ports below 1024 in its own network.
    pub low_ports: bool,
    /// It may configure its own network.
    pub network_admin: bool,
    /// Its allowed system calls.
    pub filter: &'a Filter,
    /// It is killed after this time.
    pub time_limit: Duration,
    /// Bytes at the end of its output that are kept.
    pub output_limit: usize,
}

/// How a program ended.
#[derive(Debug)]
pub struct Outcome {
    /// `None` if it was killed at its time limit.
    pub ended: Option<ProcessExit>,
    /// The end of its standard output and error.
    pub output: String,
}

/// Everything that must be allocated before `clone`.
struct PreparedCommand {
    /// The path of each entry, and the target of a link.
    entries: Vec<(CString, CString)>,
    writable: Vec<CString>,
    user_map: String,
    group_map: String,
    /// The path of each device on the host, and in the root.
    devices: Vec<(CString, CString)>,
}

impl IsolatedCommand<'_> {
    /// Runs the program to its end.
    ///
    /// # Errors
    /// If it could not be started, for example because the host forbids user namespaces.
    pub fn run(&self) -> Result<Outcome> {
        let prepared = self.prepare()?;
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
        let namespaces =
            root::NAMESPACES | libc::CLONE_NEWUSER | libc::CLONE_NEWNET | libc::CLONE_NEWPID;
        let child = Spawn {
            program: Path::new(self.command.first().ok_or(Errno::INVAL)?),
            arguments: self.command,
            environment: self.environment,
            directory: Path::new(self.directory),
            home: ChildRoot::Ours,
            give: &[1, 2].map(|number| InheritedFd { number, descriptor: writer.as_fd() }),
            cgroup: None,
            confinement: None,
            oom_score: 1000,
            die_with_parent: true,
        }
        .start_in(namespaces, &|| self.enter(&prepared))?;
        drop(writer);
        let mut output = Vec::new();
        let finished =
            read_until(&reader, Instant::now() + self.time_limit, self.output_limit, &mut output);
        let has_exited = matches!(finished, Ok(true))
            && is_readable(&child.pidfd, Instant::now() + self.time_limit).unwrap_or(false);
        // It is the first process of its namespace, so all others end with it.
        process::signal(&child.pidfd, process::Send::Kill)?;
        let ended = process::reap(child.pid).filter(|_| has_exited).map(|(_, ended)| ended);
        finished?;
        Ok(Outcome { ended, output: String::from_utf8_lossy(&output).into_owned() })
    }

    /// Allocates all strings that [`Self::enter`] needs, because the child must not allocate. Fails
    /// with `EINVAL` if the user or the group is 0.
    fn prepare(&self) -> Result<PreparedCommand> {
        let (user, group) = self.identity;
        if user == 0 || group == 0 {
            return Err(Errno::INVAL.into());
        }
        let paths = |entry: &Entry<'_>| {
            let target = if let Content::Link(target) = entry.content { target } else { "" };
            Ok((CString::new(entry.path)?, CString::new(target)?))
        };
        let device = |(name, ..): &(&CStr, u32, u32)| {
            let path = format!("dev/{}", name.to_string_lossy());
            Ok((CString::new(format!("/{path}"))?, CString::new(path)?))
        };
        let relative = |path: &String| Ok(CString::new(path.trim_start_matches('/'))?);
        Ok(PreparedCommand {
            entries: self.entries.iter().map(paths).collect::<Result<_>>()?,
            writable: self.writable.iter().map(relative).collect::<Result<_>>()?,
            user_map: format!("{user} {} 1", rustix::process::geteuid().as_raw()),
            group_map: format!("{group} {} 1", rustix::process::getegid().as_raw()),
            devices: root::DEVICES.iter().map(device).collect::<Result<_>>()?,
        })
    }

    /// Builds the root in memory, switches to it, and drops privileges. Runs in the child, which
    /// has all capabilities in its new namespaces, and must not allocate.
    fn enter(&self, prepared: &PreparedCommand) -> Result<()> {
        write(c"/proc/self/setgroups", b"deny")?;
        write(c"/proc/self/uid_map", prepared.user_map.as_bytes())?;
        write(c"/proc/self/gid_map", prepared.group_map.as_bytes())?;
        rustix::process::umask(Mode::empty());
        let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
        rustix::mount::mount_change(c"/", private)?;
        mount(c"tmpfs", MOUNT_POINT, MountFlags::empty())?;
        rustix::process::chdir(MOUNT_POINT)?;
        for (entry, (path, target)) in self.entries.iter().zip(&prepared.entries) {
            let mode = Mode::from_raw_mode(entry.mode);
            match entry.content {
                Content::Directory => rustix::fs::mkdir(path, mode)?,
                Content::File(bytes) => create_file(path, mode, bytes)?,
                Content::Link(_) => rustix::fs::symlink(target, path)?,
            }
        }
        for directory in &prepared.writable {
            mount(c"tmpfs", directory, MountFlags::NOEXEC)?;
        }
        mount_devices(&prepared.devices)?;
        mount(c"proc", c"proc", MountFlags::NOEXEC)?;
        for setting in NONLOCAL_BIND {
            // The host's kernel may lack IPv6.
            let written = write(setting, b"1");
            ignore_errno(Errno::NOENT, written)?;
        }
        // The host's root would keep its right to the kernel's settings in /proc.
        let read_only =
            MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
        mount_remount(c"proc", read_only | MountFlags::NOEXEC, c"")?;
        mount_remount(c".", read_only, c"")?;
        rustix::process::pivot_root(c".", c".")?;
        rustix::mount::unmount(c".", UnmountFlags::DETACH)?;
        rustix::system::sethostname(self.host_name.as_bytes())?;
        rustix::process::umask(Mode::from_raw_mode(0o022));
        let mut kept = CapabilitySet::empty();
        kept.set(CapabilitySet::NET_BIND_SERVICE, self.low_ports);
        kept.set(CapabilitySet::NET_ADMIN, self.network_admin);
        confine::keep_only(kept)?;
        self.filter.install()
    }
}

/// Mounts and fills `dev` in the working directory. A user namespace cannot create devices, so
/// those of the host are bind-mounted.
fn mount_devices(devices: &[(CString, CString)]) -> Result<()> {
    mount(c"tmpfs", c"dev", MountFlags::NOEXEC)?;
    for (host, own) in devices {
        create_file(own, Mode::empty(), b"")?;
        rustix::mount::mount_bind(host, own)?;
        // Otherwise the host's root could change the owner and mode of the host's device.
        let kept = rustix::fs::statvfs(own)?.f_flag.bits();
        let locked = MountFlags::NOSUID | MountFlags::NOEXEC;
        let flags = MountFlags::from_bits_retain(u32::try_from(kept).unwrap_or(0)) & locked;
        mount_remount(own, flags | MountFlags::BIND | MountFlags::RDONLY, c"")?;
    }
    let directory = open(c"dev", OFlags::DIRECTORY)?;
    for (name, target) in root::LINKS {
        rustix::fs::symlinkat(target, &directory, name)?;
    }
    Ok(rustix::fs::mkdir(c"dev/shm", Mode::from_raw_mode(0o1777))?)
}

/// Mounts a new file system of type `kind`, always with `nosuid` and `nodev`.
fn mount(kind: &CStr, at: &CStr, flags: MountFlags) -> Result<()> {
    let flags = flags | MountFlags::NOSUID | MountFlags::NODEV;
    Ok(rustix::mount::mount(kind, at, kind, flags, None)?)
}

/// Writes to an existing file in a single call, as files in `/proc` require.
fn write(path: &CStr, bytes: &[u8]) -> rustix::io::Result<()> {
    let file = rustix::fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
    rustix::io::write(file, bytes).map(drop)
}

fn create_file(path: &CStr, mode: Mode, mut bytes: &[u8]) -> Result<()> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = rustix::fs::open(path, flags, mode)?;
    while !bytes.is_empty() {
        bytes = &bytes[rustix::io::write(&file, bytes)?..];
    }
    Ok(())
}

/// Whether a descriptor becomes readable before the deadline.
fn is_readable(source: &crate::OwnedFd, deadline: Instant) -> Result<bool> {
    let Some(left) = deadline.checked_duration_since(Instant::now()) else { return Ok(false) };
    let left = Timespec::try_from(left).map_err(|_| Errno::INVAL)?;
    Ok(retry_on_intr(|| poll(&mut [PollFd::new(source, PollFlags::IN)], Some(&left)))? > 0)
}

/// Reads a pipe into `output`, which keeps only the last `limit` bytes. Returns true at the end
/// of the pipe, and false if the deadline comes first.
fn read_until(
    pipe: &crate::OwnedFd,
    deadline: Instant,
    limit: usize,
    output: &mut Vec<u8>,
) -> Result<bool> {
    let mut buffer = [0; 4096];
    while is_readable(pipe, deadline)? {
        match retry_on_intr(|| rustix::io::read(pipe, &mut buffer))? {
            0 => return Ok(true),
            length => output.extend_from_slice(&buffer[..length]),
        }
        output.drain(..output.len().saturating_sub(limit));
    }
    Ok(false)
}
