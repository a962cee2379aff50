//! What the [table](crate::table!) declares of a process.

use std::time::Duration;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct ProcessSpec {
    /// Its name in the log, the name of its cgroup, and the argument of its program.
    pub name: &'static str,
    /// The path of its program.
    pub program: &'static str,
    /// What it does, to follow the words "this node cannot".
    pub job: &'static str,
    /// Who starts it, and when.
    pub start: StartedBy,
    /// What it may access.
    pub privileges: Privileges,
    /// Its share of processors and memory.
    pub share: ResourceShare,
    /// How a hang is noticed.
    pub hang: HangDetection,
    /// What its death means.
    pub death: OnDeath,
}

/// Who starts a process. PID 1 does not fork after the boot, because a fork may wait for memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartedBy {
    /// PID 1 during the boot, and the svc helper after a death.
    AtBoot,
    /// The svc helper, whenever PID 1 has settings for it.
    WithSettings,
    /// The svc helper, when PID 1 has a task for it.
    OnDemand,
    /// The svc helper, when the admin process has a stream for it.
    ForStreams,
    /// The helper for which it works.
    ByHelper,
}

/// What a process may access. All but `Root` include the common seccomp filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privileges {
    /// Everything.
    Root,
    /// It starts as root, and calls [`jail`](crate::spawn::jail) before it parses anything.
    Jailed,
    /// The user of a service's files, in a root with nothing else.
    Owner,
    /// A user of its own.
    User(NetworkAccess, FileAccess),
}

/// The network access of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkAccess {
    /// An empty network namespace.
    None,
    /// It may connect, and bind ports from 1024 on.
    Ports,
    /// It may bind all ports.
    LowPorts,
    /// Like `Ports`, with sockets for ICMP echo requests.
    Echo,
    /// Like `Ports`, with `CAP_NET_ADMIN`.
    Admin,
}

/// The files and devices of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// No file.
    Nothing,
    /// `/etc`, for `resolv.conf`. Only root can enter `/etc/kodo`.
    Etc,
    /// `/proc`, and the kernel's log as descriptor [`DEVICE`](crate::spawn::DEVICE).
    Kernel,
    /// `/proc`.
    Proc,
    /// An unbound packet socket as descriptor [`DEVICE`](crate::spawn::DEVICE).
    Packets,
    /// The files from which this node booted over the network. Without them it is not started.
    BootFiles,
    /// The console as descriptor 1, and the first virtual terminal, if any, as descriptor 0.
    Consoles,
}

/// A process's share of processors and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceShare {
    /// A real-time priority below that of PID 1. What it starts has normal priority again.
    RealTime(u8),
    /// Before services.
    High,
    /// The kernel's default.
    Normal,
    /// After services, and the first to be killed when memory runs out.
    Low,
    /// In a cgroup with four times the weight of all services.
    Favoured(Limits),
    /// In a cgroup with the same weight as all services.
    Equal(Limits),
    /// In a cgroup with a quarter of that weight, because requests from the network keep it busy.
    Restrained(Limits),
}

/// The limits of a process with a cgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of memory.
    pub memory: u64,
    /// Processes and threads.
    pub threads: u32,
    /// Open files.
    pub files: u64,
}

/// How a hang is noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HangDetection {
    /// It is pinged. If it does not answer, it is killed; a privileged helper only raises an alert.
    Ping {
        /// The time without a message after which it is pinged.
        silence: Duration,
        /// The time for its answer.
        answer_timeout: Duration,
    },
    /// Its task fails after this time.
    Deadline(Duration),
    /// The watchdog is no longer fed.
    Watchdog,
    /// It may wait for a device for any time, and nothing depends on it.
    Tolerated,
}

/// What the death of a process means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDeath {
    /// The node resets: it could not stop its resources any more.
    Reset,
    /// It is restarted, and gets its settings again. It adopts what its predecessor has left.
    Restart,
    /// Its task fails. The next task gets a new process.
    TaskFails,
}

impl ProcessSpec {
    /// Whether it is a privileged helper. PID 1 trusts those, and never kills them.
    #[must_use]
    pub const fn is_helper(&self) -> bool {
        matches!(self.privileges, Privileges::Root)
    }

    /// The limits of its cgroup, if it has one.
    #[must_use]
    pub const fn limits(&self) -> Option<Limits> {
        match self.share {
            ResourceShare::Favoured(limits)
            | ResourceShare::Equal(limits)
            | ResourceShare::Restrained(limits) => Some(limits),
            ResourceShare::RealTime(_)
            | ResourceShare::High
            | ResourceShare::Normal
            | ResourceShare::Low => None,
        }
    }

    /// The time for its task, if it has a [`HangDetection::Deadline`].
    #[must_use]
    pub const fn deadline(&self) -> Option<Duration> {
        if let HangDetection::Deadline(time) = self.hang { Some(time) } else { None }
    }
}
