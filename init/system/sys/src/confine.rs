//! The restrictions of a child process: identity, capabilities, files, limits.
//!
//! Owns the steps between `clone` and `exec` that drop privileges. They run in the child, in this
//! order. If one fails, the child exits.

use std::os::fd::OwnedFd;

use rustix::process::{Resource, Rlimit};
use rustix::thread::{CapabilitySet, CapabilitySets};

use crate::seccomp::Filter;
use crate::{Result, sandbox};

/// The part of the file system that a child may open.
#[derive(Debug)]
pub enum FileScope {
    /// Everything that its user may open.
    All,
    /// Nothing.
    Nothing,
    /// Read access below this directory.
    Below(OwnedFd),
}

/// Most supplementary groups of a user.
const GROUPS: usize = 32;

/// A user and its groups; none may be 0.
#[derive(Clone, Debug)]
pub struct Identity {
    /// User.
    pub user: u32,
    /// Primary group.
    pub group: u32,
    /// Supplementary groups. Only the first 32 are used.
    pub groups: Vec<u32>,
}

impl Identity {
    /// A user with a group of its own, which has the same number.
    #[must_use]
    pub fn alone(user: u32) -> Identity {
        Identity { user, group: user, groups: Vec::new() }
    }

    /// Switches the calling process to this user for good. The process must be single-threaded.
    fn assume(&self) -> Result<()> {
        let gid = rustix::process::Gid::from_raw(self.group);
        let uid = rustix::process::Uid::from_raw(self.user);
        let mut groups = [gid; GROUPS];
        for (group, number) in groups.iter_mut().zip(&self.groups) {
            *group = rustix::process::Gid::from_raw(*number);
        }
        // The process has one thread, so the thread's identity is that of the process.
        rustix::thread::set_thread_groups(&groups[..self.groups.len().min(GROUPS)])?;
        rustix::thread::set_thread_res_gid(gid, gid, gid)?;
        rustix::thread::set_thread_res_uid(uid, uid, uid)?;
        Ok(())
    }
}

/// An unprivileged identity and its limits.
#[derive(Debug)]
pub struct Confinement {
    /// User and groups.
    pub identity: Identity,
    /// May bind ports below 1024 (`CAP_NET_BIND_SERVICE`).
    pub low_ports: bool,
    /// May configure the network (`CAP_NET_ADMIN`).
    pub network_admin: bool,
    /// Has [`FileAccessRights::Write`] to the files of all users. It needs a root of its own.
    pub foreign_files: bool,
    /// The part of the file system that it may open.
    pub reach: FileScope,
    /// Whether it shares the node's network. Otherwise it gets an empty network namespace, if the
    /// kernel supports that.
    pub network: bool,
    /// Limit of open files.
    pub files: u64,
    /// Limit of processes and threads of this user; `None` keeps that of this process.
    pub processes: Option<u64>,
    /// The allowed system calls; `None` allows all.
    pub filter: Option<Filter>,
}

/// Sets both the soft and the hard limit of a resource.
fn set_limit(resource: Resource, value: u64) -> Result<()> {
    let current = Some(value);
    let maximum = Some(value);
    let limit = Rlimit { current, maximum };
    Ok(rustix::process::setrlimit(resource, limit)?)
}

/// Switches the calling process to an unprivileged user for good. The process must be
/// single-threaded. Does nothing if it is unprivileged already. If this fails, the process must
/// exit.
pub fn drop_root(id: u32) -> Result<()> {
    if rustix::process::geteuid().is_root() {
        Identity::alone(id).assume()?;
    }
    rustix::thread::set_no_new_privs(true)?;
    Ok(())
}

/// What a process may do to files, whoever owns them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccessRights {
    /// Read them.
    Read,
    /// Also create, change and remove them, and set their owners and modes.
    Write,
}

/// The capabilities for [`FileAccessRights::Write`].
const WRITE: CapabilitySet = CapabilitySet::DAC_OVERRIDE
    .union(CapabilitySet::CHOWN)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID);

/// Confines the calling process to its working directory for good: that becomes its root. It loses
/// the network, and becomes an unprivileged user that keeps only the capabilities for `access`. The
/// filter must refuse `open_by_handle_at`. The process must be root and single-threaded, and must
/// exit if this fails.
pub fn jail(user: u32, access: FileAccessRights, filter: &Filter) -> Result<()> {
    leave_network()?;
    rustix::process::chroot(c".")?;
    let kept =
        if access == FileAccessRights::Write { WRITE } else { CapabilitySet::DAC_READ_SEARCH };
    drop_privileges(&Identity::alone(user), kept)?;
    filter.install()
}

/// Moves the calling process into an empty network namespace, if the kernel has those.
fn leave_network() -> Result<()> {
    match crate::process::unshare_network() {
        // The kernel has no network namespaces. User and capabilities still protect the network.
        Err(error) if matches!(crate::errno(&error), libc::EINVAL | libc::ENOSYS) => Ok(()),
        result => result,
    }
}

/// Switches to an identity with these capabilities only, also in the programs that it executes.
fn drop_privileges(identity: &Identity, kept: CapabilitySet) -> Result<()> {
    for capability in CapabilitySet::all().iter() {
        if !kept.contains(capability) {
            // An older kernel does not know the newest capabilities of this list.
            let _ = rustix::thread::remove_capability_from_bounding_set(capability);
        }
    }
    rustix::thread::set_keep_capabilities(!kept.is_empty())?;
    identity.assume()?;
    keep_only(kept)
}

/// Drops all capabilities except `kept`. Programs that the process executes inherit `kept`, and
/// cannot gain privileges.
pub(crate) fn keep_only(kept: CapabilitySet) -> Result<()> {
    let sets = CapabilitySets { effective: kept, permitted: kept, inheritable: kept };
    rustix::thread::set_capabilities(None, sets)?;
    for capability in kept.iter() {
        rustix::thread::configure_capability_in_ambient_set(capability, true)?;
    }
    Ok(rustix::thread::set_no_new_privs(true)?)
}

impl Confinement {
    /// Removes all privileges of the calling process except those granted here. The process is
    /// about to execute `program`.
    pub(crate) fn apply(&self, program: &OwnedFd) -> Result<()> {
        let identity = &self.identity;
        if identity.user == 0 || identity.group == 0 || identity.groups.contains(&0) {
            return Err(crate::Error::from_raw_os_error(libc::EINVAL));
        }
        set_limit(Resource::Core, 0)?;
        set_limit(Resource::Nofile, self.files)?;
        self.processes.map_or(Ok(()), |most| set_limit(Resource::Nproc, most))?;
        set_limit(Resource::Memlock, 0)?;
        if !self.network {
            leave_network()?;
        }
        let mut kept = CapabilitySet::empty();
        kept.set(CapabilitySet::NET_BIND_SERVICE, self.low_ports);
        kept.set(CapabilitySet::NET_ADMIN, self.network_admin);
        kept.set(WRITE, self.foreign_files);
        drop_privileges(identity, kept)?;
        match &self.reach {
            FileScope::All => Ok(()),
            FileScope::Nothing => sandbox::restrict_files(program, None),
            FileScope::Below(directory) => sandbox::restrict_files(program, Some(directory)),
        }
    }
}
