//! Starts, signals and reaps processes.
//!
//! Owns `clone3` with a pidfd, a cgroup and a clean state for the child. Between `clone` and `exec`
//! the child only makes system calls and allocates nothing. So locks that other threads of its
//! parent held do not matter.

use std::ffi::{CStr, CString, OsStr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::OFlags;
use rustix::io::{Errno, FdFlags, fcntl_setfd, retry_on_intr};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{
    Pid, Signal, WaitOptions, kill_process_group, pidfd_send_signal,
    set_parent_process_death_signal, waitpid,
};

use crate::confine::Confinement;
use crate::root::{self, ChildRoot};
use crate::{Error, Result, ignore_errno, open};

/// A descriptor for a child.
#[derive(Clone, Copy, Debug)]
pub struct InheritedFd<'fd> {
    /// Its number in the child.
    pub number: RawFd,
    /// The descriptor in this process.
    pub descriptor: BorrowedFd<'fd>,
}

/// The description of a process to start.
#[derive(Debug)]
pub struct Spawn<'a> {
    /// The program file, as the child sees it.
    pub program: &'a Path,
    /// Its arguments, including argument zero.
    pub arguments: &'a [String],
    /// Its whole environment, `NAME=value`.
    pub environment: &'a [String],
    /// Its working directory, as the child sees it.
    pub directory: &'a Path,
    /// Its file system and process namespace.
    pub home: ChildRoot<'a>,
    /// Its open descriptors. 0, 1 and 2 are `/dev/null` if not given. All others are closed.
    pub give: &'a [InheritedFd<'a>],
    /// The cgroup (v2) directory in which it starts.
    pub cgroup: Option<BorrowedFd<'a>>,
    /// Its restrictions; `None` leaves it privileged.
    pub confinement: Option<Confinement>,
    /// `oom_score_adj`: with -1000 the OOM killer never kills it, 0 is the default.
    pub oom_score: i16,
    /// Whether it is killed when its parent ends.
    pub die_with_parent: bool,
}

/// A started process.
#[derive(Debug)]
pub struct Child {
    /// Its process id.
    pub pid: i32,
    /// A descriptor for it. It never refers to a later process with the same id.
    pub pidfd: OwnedFd,
    /// Only for a child with its own root: dropping this kills all other processes there.
    namespace_init: Option<NamespaceInit>,
}

impl Child {
    /// Kills the child. If it has its own root, this also kills all other processes there.
    pub fn kill(&mut self) {
        self.namespace_init = None;
        // This fails only if the process is gone.
        let _ = signal(&self.pidfd, Send::Kill);
    }

    /// Kills it and waits for its end, for a parent that does not use [`reap_any`].
    pub fn end(self) {
        let namespace_init = self.namespace_init.as_ref().map(|NamespaceInit(pidfd)| pidfd);
        for process in [&self.pidfd].into_iter().chain(namespace_init) {
            // These fail only if the process is gone.
            let _ = signal(process, Send::Kill);
            let id = rustix::process::WaitId::PidFd(process.as_fd());
            let _ = rustix::process::waitid(id, rustix::process::WaitIdOptions::EXITED);
        }
    }
}

/// The first process of a PID namespace. When it ends, the kernel kills all others, and reports its
/// end only when they are gone. With a loaded web server that takes 100 ms, too long for a
/// takeover. So a service is never this process: it only waits, and reaps orphans.
#[derive(Debug)]
struct NamespaceInit(OwnedFd);

impl NamespaceInit {
    /// Its name in `/proc`: `NAME` if it dies with its parent, and else `LASTING`.
    const NAME: &CStr = c"pid-namespace";
    const LASTING: &CStr = c"lasting-root";

    /// Starts the first process of a new PID namespace, in `cgroup` if one is given.
    fn start(cgroup: Option<BorrowedFd<'_>>, die_with_parent: bool) -> Result<NamespaceInit> {
        match clone_with(cgroup, libc::CLONE_NEWPID)? {
            Some(namespace_init) => Ok(NamespaceInit(namespace_init.pidfd)),
            None => NamespaceInit::wait_forever(die_with_parent),
        }
    }

    /// The whole life of the first process: closes all descriptors, and sleeps until it is killed.
    fn wait_forever(die_with_parent: bool) -> ! {
        // SAFETY: this child uses no descriptor ever after.
        unsafe { libc::close_range(0, u32::MAX, 0) };
        // SAFETY: sets no function of this program. So the kernel reaps orphans by itself.
        unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
        // These fail only for an invalid name or signal.
        let _ = rustix::thread::set_name(if die_with_parent {
            NamespaceInit::NAME
        } else {
            NamespaceInit::LASTING
        });
        let _ = set_parent_process_death_signal(die_with_parent.then_some(Signal::KILL));
        loop {
            // SAFETY: waits for a signal, which ends this process.
            unsafe { libc::pause() };
        }
    }
}

impl Drop for NamespaceInit {
    fn drop(&mut self) {
        // Fails only if the process is gone.
        let _ = signal(&self.0, Send::Kill);
    }
}

/// Kills every process that was started in a root of its own without `die_with_parent`, also by an
/// earlier parent. It finds the first process of each such PID namespace by its name, and killing
/// that one ends the others.
pub fn kill_lasting_roots() -> Result<()> {
    use std::os::unix::fs::MetadataExt as _;
    for entry in std::fs::read_dir("/proc")?.flatten() {
        let name = std::fs::read(entry.path().join("comm")).unwrap_or_default();
        let is_namespace_init = name.trim_ascii_end() == NamespaceInit::LASTING.to_bytes()
            && entry.metadata().is_ok_and(|owner| owner.uid() == 0);
        let pid = entry.file_name().to_str().and_then(|pid| pid.parse().ok());
        if let Some(pid) =
            pid.and_then(rustix::process::Pid::from_raw).filter(|_| is_namespace_init)
        {
            // Fails only if the process is gone.
            let _ = rustix::process::kill_process(pid, Signal::KILL);
        }
    }
    Ok(())
}

/// The exit status of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessExit {
    /// Exited with this code.
    Code(i32),
    /// Killed by this signal.
    Signal(i32),
}

fn c_string(text: &OsStr) -> Result<CString> {
    Ok(CString::new(text.as_bytes())?)
}

fn c_strings(texts: &[String]) -> Result<Vec<CString>> {
    let texts = texts.iter().map(OsStr::new);
    texts.map(c_string).collect()
}

fn pointers(strings: &[CString]) -> Vec<*const libc::c_char> {
    let pointers = strings.iter().map(|string| string.as_ptr());
    pointers.chain([std::ptr::null()]).collect()
}

impl Spawn<'_> {
    /// Starts the process and waits until its program runs. This takes about as long as reading the
    /// program's first pages. Fails with the errno of the first failed step, up to `execve` in the
    /// child.
    pub fn start(&self) -> Result<Child> {
        self.start_in(0, &|| Ok(()))
    }

    /// Like [`Spawn::start`], but with additional `CLONE_NEW*` flags in `namespaces`. A child with
    /// [`ChildRoot::Ours`] calls `enter` to set them up, which must not allocate.
    pub(crate) fn start_in(
        &self,
        namespaces: libc::c_int,
        enter: &dyn Fn() -> Result<()>,
    ) -> Result<Child> {
        if self.give.len() > GIVEN {
            return Err(Error::from_raw_os_error(libc::EINVAL));
        }
        let program = c_string(self.program.as_os_str())?;
        let directory = c_string(self.directory.as_os_str())?;
        let arguments = c_strings(self.arguments)?;
        let environment = c_strings(self.environment)?;
        let arguments = pointers(&arguments);
        let environment = pointers(&environment);
        let owner = self
            .confinement
            .as_ref()
            .map_or((0, 0), |confined| (confined.identity.user, confined.identity.group));
        let root = match self.home {
            ChildRoot::Own(root) => Some(root.prepare(owner)?),
            ChildRoot::Ours | ChildRoot::With(_) => None,
        };
        let prepared = PreparedSpawn {
            root: root.as_ref(),
            enter,
            program: &program,
            directory: &directory,
            arguments: &arguments,
            environment: &environment,
            oom_score: &self.oom_score.to_string(),
        };
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;

        let namespaces = namespaces | if root.is_some() { root::NAMESPACES } else { 0 };
        let namespace_init = if root.is_some() {
            Some(NamespaceInit::start(self.cgroup, self.die_with_parent)?)
        } else {
            None
        };
        let pid_namespace = match (&namespace_init, self.home) {
            (Some(NamespaceInit(pidfd)), _) => Some(root::PidNamespaceGuard::with(pidfd.as_fd())?),
            (None, ChildRoot::With(pidfd)) => Some(root::PidNamespaceGuard::with(pidfd)?),
            (None, _) => None,
        };
        let Some(mut child) = clone_with(self.cgroup, namespaces)? else {
            drop(reader);
            let error = self.become_child(&prepared);
            let _ = rustix::io::write(&writer, &crate::errno(&error).to_ne_bytes());
            // SAFETY: ends this process without running anything of the parent's.
            unsafe { libc::_exit(127) };
        };
        drop((writer, pid_namespace));

        // A successful exec closes the pipe. Otherwise the child writes its errno.
        let mut code = [0; 4];
        if retry_on_intr(|| rustix::io::read(&reader, &mut code))? == code.len() {
            let _ = reap(child.pid);
            return Err(Error::from_raw_os_error(i32::from_ne_bytes(code)));
        }
        child.namespace_init = namespace_init;
        Ok(child)
    }

    /// Runs in the child. Returns only on failure.
    fn become_child(&self, prepared: &PreparedSpawn<'_>) -> Error {
        if let Err(error) = self.set_up_child(prepared) {
            return error;
        }
        let arguments = prepared.arguments.as_ptr();
        let environment = prepared.environment.as_ptr();
        // SAFETY: all strings are NUL-terminated and the arrays end with a null pointer.
        unsafe { libc::execve(prepared.program.as_ptr(), arguments, environment) };
        Error::last_os_error()
    }

    /// Runs all steps between `clone` and `exec`, in the child.
    fn set_up_child(&self, prepared: &PreparedSpawn<'_>) -> Result<()> {
        crate::signal::reset();
        rustix::process::setsid()?;
        let oom = open("/proc/self/oom_score_adj", OFlags::RDWR)?;
        rustix::io::write(&oom, prepared.oom_score.as_bytes())?;
        match (prepared.root, self.home) {
            (Some(root), _) => root.enter()?,
            (None, ChildRoot::With(pidfd)) => root::join(pidfd)?,
            (None, _) => (prepared.enter)()?,
        }
        rustix::process::chdir(prepared.directory.as_c_str())?;
        self.place_descriptors()?;
        if let Some(confinement) = &self.confinement {
            // Open the program with the current rights, before they are dropped.
            confinement.apply(&open(prepared.program, OFlags::PATH)?)?;
        }
        if self.die_with_parent {
            // Must follow the change of identity, which clears this setting.
            set_parent_process_death_signal(Some(Signal::KILL))?;
        }
        let confinement = self.confinement.as_ref();
        if let Some(filter) = confinement.and_then(|confined| confined.filter.as_ref()) {
            // The last step, because the filter may refuse the system calls of the earlier ones.
            filter.install()?;
        }
        Ok(())
    }

    /// Installs the child's descriptors. All are first copied to numbers above the given ones, so
    /// that none overwrites another.
    fn place_descriptors(&self) -> Result<()> {
        const FIRST_SPARE_NUMBER: RawFd = 64;
        const CLOEXEC: libc::c_int = 4;
        // SAFETY: marks descriptors to close on exec, whoever made them; closes none now.
        crate::check(unsafe { libc::close_range(0, u32::MAX, CLOEXEC) })?;
        // Missing only before /dev is mounted.
        let null = open("/dev/null", OFlags::RDWR).ok();
        let mut copies: [Option<OwnedFd>; GIVEN] = [const { None }; GIVEN];
        for (copy, give) in copies.iter_mut().zip(self.give) {
            *copy = Some(rustix::io::fcntl_dupfd_cloexec(give.descriptor, FIRST_SPARE_NUMBER)?);
        }
        if let Some(null) = &null {
            for number in 0..3 {
                install_descriptor(null, number)?;
            }
        }
        for (copy, give) in copies.iter().zip(self.give) {
            if let Some(copy) = copy {
                install_descriptor(copy, give.number)?;
            }
        }
        // The copies are close-on-exec, so they need not be closed here.
        std::mem::forget(copies);
        // The descriptor may itself be one of the numbers 0 to 2 that were just installed.
        std::mem::forget(null);
        Ok(())
    }
}

/// Most descriptors for one child.
pub const GIVEN: usize = 6;

/// Everything for the child that must be allocated before `clone`.
struct PreparedSpawn<'a> {
    root: Option<&'a root::PreparedRoot>,
    enter: &'a dyn Fn() -> Result<()>,
    program: &'a CString,
    directory: &'a CString,
    arguments: &'a [*const libc::c_char],
    environment: &'a [*const libc::c_char],
    oom_score: &'a str,
}

/// Makes `descriptor` available as `number` after the exec.
fn install_descriptor(descriptor: &OwnedFd, number: RawFd) -> Result<()> {
    if descriptor.as_raw_fd() == number {
        // The descriptor already has this number. `dup2` onto itself would keep close-on-exec.
        return Ok(fcntl_setfd(descriptor, FdFlags::empty())?);
    }
    // SAFETY: in the child before exec; whatever had this number belongs to the child's
    // copy of the table and is not used afterwards.
    crate::check(unsafe { libc::dup2(descriptor.as_raw_fd(), number) })?;
    Ok(())
}

/// libc declares this constant with a type that is too small.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// `clone3` into new namespaces. Returns `None` in the child.
fn clone_with(cgroup: Option<BorrowedFd<'_>>, namespaces: libc::c_int) -> Result<Option<Child>> {
    let mut pidfd: RawFd = -1;
    // SAFETY: clone_args is plain data; all zero is a valid value.
    let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
    args.flags = u64::try_from(libc::CLONE_PIDFD | namespaces).unwrap_or(0);
    args.pidfd = (&raw mut pidfd) as u64;
    args.exit_signal = u64::try_from(libc::SIGCHLD).unwrap_or(0);
    if let Some(cgroup) = cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = u64::try_from(cgroup.as_raw_fd()).unwrap_or(0);
    }
    // SAFETY: `args` is valid for its size and asks for a copy of this process (no
    // CLONE_VM); the child only makes system calls until it execs or exits.
    let pid = unsafe { libc::syscall(libc::SYS_clone3, &raw mut args, size_of_val(&args)) };
    match i32::try_from(pid).unwrap_or(-1) {
        0 => Ok(None),
        pid if pid > 0 => {
            // SAFETY: the kernel just gave us this descriptor; nobody else owns it.
            let pidfd = unsafe { OwnedFd::from_raw_fd(pidfd) };
            Ok(Some(Child { pid, pidfd, namespace_init: None }))
        }
        _ => Err(Error::last_os_error()),
    }
}

/// A signal: SIGTERM, SIGKILL, or one that the program defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
#[allow(missing_docs, reason = "they are the kernel's")]
pub enum Send {
    Terminate = libc::SIGTERM,
    Interrupt = libc::SIGINT,
    Quit = libc::SIGQUIT,
    HangUp = libc::SIGHUP,
    User1 = libc::SIGUSR1,
    User2 = libc::SIGUSR2,
    Window = libc::SIGWINCH,
    Kill = libc::SIGKILL,
}

/// Signals the process of `pidfd`. If it is gone, that is success.
pub fn signal(pidfd: impl AsFd, what: Send) -> Result<()> {
    let signal = Signal::from_named_raw(what as i32).ok_or(Errno::INVAL)?;
    ignore_errno(Errno::SRCH, pidfd_send_signal(pidfd, signal))
}

/// What a process does with a signal: see signal(7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// It has a handler.
    Handled,
    /// The kernel discards the signal.
    Ignored,
    /// Neither, or the process is gone.
    Default,
}

/// Reads what a child does with a signal at this moment.
#[must_use]
pub fn disposition(child: &Child, what: Send) -> Disposition {
    let status = std::fs::read_to_string(format!("/proc/{}/status", child.pid)).unwrap_or_default();
    let is_in = |set: &str| {
        let bits = status.lines().find_map(|line| line.strip_prefix(set));
        let bits = bits.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
        bits.is_some_and(|bits| bits & 1 << (what as i32 - 1) != 0)
    };
    if is_in("SigCgt:") {
        Disposition::Handled
    } else if is_in("SigIgn:") {
        Disposition::Ignored
    } else {
        Disposition::Default
    }
}

/// Sends SIGKILL to a child and to all its descendants that are still in its session. If they are
/// gone, that is success.
pub fn kill_session(child: &Child) -> Result<()> {
    let leader = Pid::from_raw(child.pid).ok_or(Errno::INVAL)?;
    // Every child starts a session of its own, so its process group has no other members.
    ignore_errno(Errno::SRCH, kill_process_group(leader, Signal::KILL))
}

/// Reaps one ended child of this process, if any.
#[must_use]
pub fn reap_any() -> Option<(i32, ProcessExit)> {
    let (pid, status) = retry_on_intr(|| rustix::process::wait(WaitOptions::NOHANG)).ok()??;
    decode_status(pid, status)
}

/// Waits until the child `pid` ends, and returns its id and exit status. Returns `None` if the wait
/// fails.
pub(crate) fn reap(pid: i32) -> Option<(i32, ProcessExit)> {
    let pid = Pid::from_raw(pid)?;
    let (pid, status) = waitpid(Some(pid), WaitOptions::empty()).ok()??;
    decode_status(pid, status)
}

fn decode_status(pid: Pid, status: rustix::process::WaitStatus) -> Option<(i32, ProcessExit)> {
    let ended = match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => ProcessExit::Code(code),
        (_, Some(signal)) => ProcessExit::Signal(signal),
        // Stopped children are not reported.
        _ => return None,
    };
    Some((pid.as_raw_pid(), ended))
}

/// Orphaned descendants become children of this process instead of PID 1.
pub fn adopt_orphans() -> Result<()> {
    let own = rustix::process::getpid();
    Ok(rustix::process::set_child_subreaper(Some(own))?)
}

/// Sets the name of this process in process lists.
pub fn set_name(name: &str) {
    if let Ok(name) = CString::new(name) {
        // The name is only informative, so an error does not matter.
        let _ = rustix::thread::set_name(&name);
    }
}

/// Opens a directory for a [`Confinement`].
pub fn open_directory(path: &str) -> Result<OwnedFd> {
    open(path, OFlags::PATH | OFlags::DIRECTORY)
}

/// Takes over a descriptor that this process has inherited. Fails the second time, and for one
/// that this process has opened. A standard stream is duplicated.
pub fn inherited(number: RawFd) -> Result<OwnedFd> {
    static CLAIMING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _lock = CLAIMING.lock();
    // SAFETY: F_GETFD reads a flag of whatever is there.
    if unsafe { libc::fcntl(number, libc::F_GETFD) } != 0 {
        return Err(std::io::Error::from_raw_os_error(libc::EBADF));
    }
    if number <= libc::STDERR_FILENO {
        // SAFETY: it is open, and nothing closes a standard stream.
        return unsafe { BorrowedFd::borrow_raw(number) }.try_clone_to_owned();
    }
    // SAFETY: it is open without close-on-exec. Every descriptor that has an owner has that flag.
    let fd = unsafe { OwnedFd::from_raw_fd(number) };
    fcntl_setfd(&fd, FdFlags::CLOEXEC)?;
    Ok(fd)
}

/// A close-on-exec pipe whose reading end never blocks. `owner` becomes its owner, because only the
/// owner can open it again by a name such as `/dev/stdout`.
pub fn pipe(owner: u32) -> Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = blocking_pipe(owner)?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok((reader, writer))
}

/// Sets a pipe's capacity in bytes (`F_SETPIPE_SZ`, fcntl(2)).
pub fn resize_pipe(pipe: &OwnedFd, bytes: usize) -> Result<()> {
    Ok(rustix::pipe::fcntl_setpipe_size(pipe, bytes).map(drop)?)
}

/// Like [`pipe`], but both ends block.
pub fn blocking_pipe(owner: u32) -> Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
    let owner = rustix::process::Uid::from_raw(owner);
    rustix::fs::fchown(&writer, Some(owner), None)?;
    Ok((reader, writer))
}

/// Moves the calling thread into a network namespace of its own. For tests. Needs
/// CAP_SYS_ADMIN.
pub fn unshare_network() -> Result<()> {
    unshare(libc::CLONE_NEWNET)
}

/// Makes the calling process root in a new user namespace. For tests.
pub fn unshare_user() -> Result<()> {
    unshare(libc::CLONE_NEWUSER)
}

fn unshare(namespace: libc::c_int) -> Result<()> {
    // SAFETY: changes what this process is part of; no memory is involved.
    crate::check(unsafe { libc::unshare(namespace) })?;
    Ok(())
}

#[cfg(test)]
mod tests;
