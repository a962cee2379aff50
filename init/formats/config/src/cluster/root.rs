//! The root directory of a service that has an origin.

use core::fmt;
use kodo_settings::Secret;
use std::collections::BTreeMap;

use serde::Serialize;
use toml::Spanned;

use super::service::Recipe;

/// A service's own root directory: its origin, and the program that starts in it. The image knows
/// the values that the file and its recipe leave out (see [`crate::start`]).
#[derive(Clone, Debug, Serialize)]
pub struct Root {
    /// The origin of its files.
    pub origin: Spanned<RootOrigin>,
    /// The recipe, whose `overlay` goes into the root. Its settings are in the other fields.
    #[serde(skip)]
    pub recipe: Option<Recipe>,
    /// Patterns of further files to keep in the root. They are absolute; `*` stays within one name,
    /// `**` crosses directories.
    pub keep: Vec<String>,
    /// The place of `Service::files` in the root.
    pub files_at: Option<String>,
    /// Links to make in the root, with their targets, as Debian's `update-alternatives` would make
    /// them.
    pub links: BTreeMap<String, String>,
    /// The agent that runs the service. With one, [`Root::command`] is the agent's program, and
    /// [`Root::arguments`] are its positional parameters.
    pub agent: Option<Agent>,
    /// The program to start, as an absolute path in the root.
    pub command: Option<String>,
    /// Its arguments, without the zeroth one.
    pub arguments: Option<Vec<String>>,
    /// Its environment, beside the variables that every service gets.
    pub environment: BTreeMap<String, Secret>,
    /// Its working directory.
    pub directory: Option<String>,
    /// The directories to which it may write: in memory, empty at each start.
    pub writable: Vec<String>,
    /// The user that runs it; by default one of its own.
    pub user: Option<User>,
    /// Which system calls it may use.
    pub seccomp: Seccomp,
    /// A program with arguments that runs in the root before the service, as its user. Empty for
    /// none.
    pub before_start: Vec<String>,
    /// A program with arguments that runs beside the service before its stop signal. Empty for
    /// none.
    pub before_stop: Vec<String>,
    /// Whether the service itself reports that it is up, as by `sd_notify(3)`.
    pub notifies: bool,
    /// Arguments that are appended to [`Root::arguments`] to make the program test its files and
    /// exit. An empty list turns the recipe's test off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_arguments: Option<Vec<String>>,
    /// Whether that test is the recipe's, which does not know what the service's own `before_start`
    /// makes.
    #[serde(skip)]
    pub check_lacks_hook: bool,
    /// The size limit of `/dev/shm` in bytes; `None` for the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared_memory: Option<u64>,
    /// The directory that the service publishes. Only commands on the operator's host use it.
    #[serde(skip)]
    pub document_root: Option<String>,
    /// Whether `environment_file` was left unread on purpose, so that variables may be missing.
    #[serde(skip)]
    pub lacks_secrets: bool,
    /// The settings for applications. They are part of the file's hash only if any of them is set.
    #[serde(skip)]
    pub layout: ApplicationLayout,
}

/// The settings of a root for applications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ApplicationLayout {
    /// The packages of the origin that are kept whole, with their dependencies.
    pub whole_packages: Vec<String>,
    /// `files` in table form: maps each path in the root to the operator's file or directory. If
    /// the map is not empty, `files_at` is `/`.
    pub places: BTreeMap<String, String>,
    /// Maps each persistent directory of the root to the directory on the volume that it links to.
    pub persistent: BTreeMap<String, String>,
    /// The size limit of each writable directory in bytes; `None` for the default.
    pub writable_size: Option<u64>,
}

impl ApplicationLayout {
    /// The directory in a root that holds the initial content of the persistent directories. Each
    /// is stored there under its path on the volume.
    pub const SEEDS: &'static str = "/usr/lib/kodo/seeds";
    /// The file in a root that lists the persistent directories' paths on the volume, one per line.
    pub const SEED_LIST: &'static str = "/usr/lib/kodo/persistent";

    /// Translates an absolute path as the service sees it to its path in the built root. Only paths
    /// in persistent directories change: they are stored below [`Self::SEEDS`].
    #[must_use]
    pub fn stored_at(&self, path: &str) -> String {
        let moved = self.persistent.iter().find_map(|(from, to)| {
            let rest = path.strip_prefix(from)?;
            (rest.is_empty() || rest.starts_with('/')).then(|| format!("{}{to}{rest}", Self::SEEDS))
        });
        moved.unwrap_or_else(|| path.to_owned())
    }
}

/// Which system calls a service may use, within the rights of its user.
#[derive(Clone, Debug, Default, Serialize)]
pub enum Seccomp {
    /// Those of all services: the profile `image/seccomp.json`.
    #[default]
    Common,
    /// All system calls.
    None,
    /// Those of a profile in the containers' JSON format. It is a file, relative to the cluster
    /// file.
    Profile(Spanned<String>),
}

/// A program that starts, checks and stops a service, one action at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Agent {
    /// The kind of agent. It determines the agent's directory and actions.
    pub provider: Provider,
    /// The name of its program in that directory.
    pub kind: String,
    /// Its parameters. An OCF agent gets them as `OCF_RESKEY_` variables.
    pub parameters: BTreeMap<String, Secret>,
}

/// The kinds of agents, written as in `provider:type`. No provider of OCF agents has the name of
/// another kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Provider {
    /// OCF resource agents of this provider (Open Cluster Framework, resource agent API 1.1).
    Ocf(String),
    /// Init scripts of the Linux Standard Base.
    Lsb,
    /// Heartbeat's resource scripts, which have positional parameters.
    ResourceD,
}

impl Provider {
    const LSB: &'static str = "lsb";
    const RESOURCE_D: &'static str = "resource_d";

    /// The provider in `provider:type`.
    #[must_use]
    pub fn named(name: &str) -> Self {
        match name {
            Self::LSB => Self::Lsb,
            Self::RESOURCE_D => Self::ResourceD,
            other => Self::Ocf(other.into()),
        }
    }

    /// The directory of its agents in every root.
    #[must_use]
    pub fn directory(&self) -> String {
        match self {
            Self::Ocf(name) => format!("{}/{name}", Agent::ROOT),
            Self::Lsb => "/etc/init.d".into(),
            Self::ResourceD => "/etc/ha.d/resource.d".into(),
        }
    }

    /// What an agent of this kind is called in messages.
    pub(crate) fn description(&self) -> &'static str {
        match self {
            Self::Ocf(_) => "an OCF agent",
            Self::Lsb => "an init script",
            Self::ResourceD => "a script of resource.d",
        }
    }
}

impl fmt::Display for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ocf(name) => name,
            Self::Lsb => Self::LSB,
            Self::ResourceD => Self::RESOURCE_D,
        })
    }
}

/// Serialized by name, because `Cluster::file_hash` of files with OCF agents is older than the
/// other kinds.
impl Serialize for Provider {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_string())
    }
}

impl Agent {
    /// The directory of OCF agents in every root.
    pub const ROOT: &'static str = "/usr/lib/ocf/resource.d";
    /// The directory for the state of agents: in memory, empty at each start.
    pub const STATE: &'static str = "/run/resource-agents";
    /// Further names of that program in the root. Agents call them to report how suitable their
    /// instance is for promotion.
    pub const SCORE: [&'static str; 2] = ["/usr/sbin/crm_attribute", "/usr/sbin/crm_master"];

    /// The path of its program in the root.
    #[must_use]
    pub fn program(&self) -> String {
        format!("{}/{}", self.provider.directory(), self.kind)
    }
}

/// The origin of a service's root. Paths are relative to the cluster file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum RootOrigin {
    /// A program of the build host, with the libraries that it needs.
    Program(String),
    /// Debian packages with their dependencies, reduced to the program that starts and the files to
    /// keep.
    Debian(Vec<String>),
    /// A container image, whole: an OCI layout or a docker archive in one tar file.
    Oci(String),
}

/// The user of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum User {
    /// By number.
    Id(u32),
    /// By name in the root's `/etc/passwd`.
    Name(String),
}
