//! A service's user, limits, signals, jobs and kind of health check.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// The largest UID of a service. The node's own processes have larger ones.
pub const ID_MAX: u32 = 60_000_000;

/// A user of a service's root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The user's number.
    pub user: u32,
    /// The number of its first group.
    pub group: u32,
    /// The numbers of its other groups.
    pub groups: Vec<u32>,
}

impl Identity {
    /// A user that is alone in a group of the same number.
    #[must_use]
    pub fn alone(user: u32) -> Self {
        Self { user, group: user, groups: Vec::new() }
    }
}

/// The limits for all processes of a service together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// Memory in bytes, files in memory included. By default all services share the node's.
    pub memory: Option<u64>,
    /// The number of processes and threads. It stops a fork bomb.
    pub pids: u32,
    /// Percent of one processor. By default the service may use all that is free.
    pub cpu: Option<u32>,
}

/// A signal to a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// SIGTERM: most programs end.
    #[default]
    Term,
    /// SIGINT
    Int,
    /// SIGQUIT: nginx and PHP-FPM finish their open requests and end.
    Quit,
    /// SIGHUP: most servers read their files again.
    Hup,
    /// SIGUSR1: HAProxy finishes its open requests and ends; Apache httpd reads its files again.
    Usr1,
    /// SIGUSR2: HAProxy and PHP-FPM read their files again.
    Usr2,
    /// SIGWINCH: Apache httpd finishes its open requests and ends.
    Winch,
}

/// A kind of health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeKind {
    /// Opens a connection to the service's port.
    Tcp,
    /// Requests a page from the service's port by HTTP GET.
    Http {
        /// Whether to use TLS. Any certificate is accepted.
        secure: bool,
        /// The path of the request.
        path: String,
        /// The only healthy status. By default all below 400 are healthy.
        status: Option<u16>,
        /// A text that the page must contain.
        body: Option<String>,
    },
    /// Runs a program of the service's root, with arguments. Exit code 0 means healthy.
    Exec(Vec<String>),
    /// Runs the health check of the agent that runs the service.
    Agent,
    /// Sends a DNS query by UDP. With a name, the lookup must succeed.
    Dns(Option<String>),
    /// There is no check: a worker is healthy while its process runs.
    Process,
}

/// A command that runs in a service's root at scheduled times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Its name, unique within the service.
    pub name: String,
    /// Its times, in crontab syntax.
    pub schedule: String,
    /// The zone of those times, unless it is UTC.
    pub time_zone: Option<TimeZone>,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The time after which it is stopped.
    pub timeout: Duration,
    /// With this, a missed or failed run is made up, and the job is overdue when its last success
    /// is older.
    pub max_age: Option<Duration>,
    /// It counts as missed until it has succeeded once.
    pub begins_at_once: bool,
}

/// A time zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeZone {
    /// Such as `Europe/Berlin`.
    pub name: String,
    /// Its present rule, in the form of the variable TZ.
    pub rule: String,
}

/// The variable of a job that says when its last successful run began, if one is known.
pub const LAST_SUCCESS: &str = "KODO_LAST_SUCCESS";

/// The place of the node's own program in every root. It prepares a start, and then becomes
/// the service or an operator's command.
pub const STARTER: &str = "/usr/lib/kodo/start";
/// The place of the node's own program in a service's root, as which it runs the agent.
pub const AGENT_RUNNER: &str = "/usr/lib/kodo/ocf";
