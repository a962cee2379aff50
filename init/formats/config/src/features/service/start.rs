//! How a service starts: the settings of the cluster file, completed by the image.
//!
//! Some values are only known once the root is built: the number of a user name in its
//! `/etc/passwd`, and the command and environment of a container image. The image builder stores
//! them as a [`ImageStartSettings`] beside the cluster file. PID 1 joins both. The cluster file
//! takes precedence, so that a changed file has its effect.

use std::collections::BTreeMap;

use kodo_sealed::bundle::{encoded, whole};
use kodo_settings::haproxy::{CONTROL, LOCAL, LOCAL_CONFIGURATION, MASTER};
use serde::{Deserialize, Serialize};

use crate::cluster::{Provider, Root, Seccomp, Service};

pub use kodo_settings::image::{BOOT, COMMON_FILTER};
pub use kodo_settings::service::Identity;

pub use crate::shared::place::check_uid;

/// Adds arguments to the command of the HAProxy service on `port`: the node's local configuration,
/// which is read first, and the master's command sockets. These arguments are not in the file's
/// hash.
pub(crate) fn complete_haproxy_command(command: &mut Vec<String>, port: u16) {
    command.splice(1..1, ["-f".to_owned(), format!("{LOCAL}/{LOCAL_CONFIGURATION}")]);
    command.extend(["-S".to_owned(), format!("ipv4@{MASTER}:{port},level,user")]);
    command.extend(["-S".to_owned(), format!("{CONTROL},level,admin")]);
}

/// The directory of an image that has the [`ImageStartSettings`] of each service, by the service's
/// name.
pub const DIRECTORY: &str = "/etc/kodo/start";
/// The directory of an image that has the seccomp filters of services with a profile, by the
/// service's name.
pub const FILTERS: &str = "/etc/kodo/seccomp";
/// Size limit of a service's command, arguments and environment together: one message to a helper
/// contains those of all services.
pub const BYTES: usize = 32_000;
/// The default user id of the first service; later services count up from it.
pub const FIRST_USER: u32 = 200;

/// All default user ids. A running service keeps its id when others are added or removed, so its
/// position in the file does not tell which of these it has.
pub fn default_users() -> impl Iterator<Item = u32> {
    (FIRST_USER..).take(kodo_node::limits::SERVICES)
}

/// The default `PATH` of a service.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What an image knows about the start of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageStartSettings {
    /// The entry point of the container image, or the program. The first part is an absolute path
    /// in the root.
    pub entrypoint: Vec<String>,
    /// The arguments after it, unless the file has `arguments`.
    pub arguments: Vec<String>,
    /// The container image's environment.
    pub environment: BTreeMap<String, String>,
    /// The container image's working directory.
    pub directory: Option<String>,
    /// The user that runs it; by default one of its own.
    pub identity: Option<Identity>,
}

/// A service with all values for its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedStart {
    /// The program, as an absolute path in the root.
    pub command: String,
    /// The arguments. The zeroth is the command.
    pub arguments: Vec<String>,
    /// Variables as `NAME=value`, `PATH` included.
    pub environment: Vec<String>,
    /// The working directory in the root.
    pub directory: String,
    /// The user that runs it; by default one of its own.
    pub identity: Option<Identity>,
}

impl ImageStartSettings {
    /// Encodes the values for an image.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        encoded(self)
    }

    /// Decodes the values from an image.
    ///
    /// # Errors
    /// If they were not written by the image builder of this version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let read = whole(bytes);
        read.ok_or_else(|| {
            "it is damaged, or from another release of kodo; rebuild the image".into()
        })
    }
}

/// The prefix of the variables for an agent's parameters. Positional parameters have their numbers
/// as names.
pub const PARAMETER: &str = "OCF_RESKEY_";

impl Root {
    /// The variables with the agent's parameters.
    fn parameters(&self) -> Vec<(String, String)> {
        let named = |name: &dyn core::fmt::Display, value: &str| {
            (format!("{PARAMETER}{name}"), value.to_owned())
        };
        match &self.agent {
            None => Vec::new(),
            Some(agent) if agent.provider == Provider::ResourceD => {
                let arguments = self.arguments.iter().flatten();
                (1..).zip(arguments).map(|(n, value)| named(&n, value)).collect()
            }
            Some(agent) => {
                let parameters = agent.parameters.iter();
                parameters.map(|(name, value)| named(name, value.expose())).collect()
            }
        }
    }

    /// The path of the seccomp filter in the image, if the service has one.
    #[must_use]
    pub fn filter(&self, service: &str) -> Option<String> {
        match self.seccomp {
            Seccomp::Common => Some(COMMON_FILTER.to_owned()),
            Seccomp::None => None,
            Seccomp::Profile(_) => Some(format!("{FILTERS}/{service}")),
        }
    }

    /// Joins the settings of the file with the values of the image. The file takes precedence.
    ///
    /// # Errors
    /// If neither has a command, or if the result is too long.
    pub fn launch(&self, start: &ImageStartSettings) -> Result<ResolvedStart, String> {
        let own = self.command.iter().cloned();
        let (mut arguments, known): (Vec<String>, &[String]) = match &self.command {
            Some(_) => (own.collect(), &[]),
            None => (start.entrypoint.clone(), &start.arguments),
        };
        let command = arguments.first().cloned().ok_or("the service has no program to start")?;
        arguments.extend_from_slice(self.arguments.as_deref().unwrap_or(known));
        let mut environment = BTreeMap::from([("PATH".to_owned(), PATH.to_owned())]);
        environment.extend(start.environment.clone());
        environment.extend(
            self.environment.iter().map(|(name, value)| (name.clone(), value.expose().to_owned())),
        );
        environment.extend(self.parameters());
        let launch = ResolvedStart {
            command,
            arguments,
            environment: environment
                .into_iter()
                .map(|(name, value)| format!("{name}={value}"))
                .collect(),
            directory: self
                .directory
                .as_ref()
                .or(start.directory.as_ref())
                .map_or_else(|| "/".into(), Clone::clone),
            identity: start.identity.clone(),
        };
        let strings = launch.arguments.iter().chain(&launch.environment);
        let beside = self.before_start.iter().chain(&self.before_stop);
        let strings = strings.chain(&self.writable).chain(beside);
        let bytes: usize = strings.map(String::len).sum();
        if bytes > BYTES {
            return Err(format!(
                "arguments, environment and writable paths total {bytes} bytes; the limit is \
                 {BYTES}"
            ));
        }
        Ok(launch)
    }
}

impl Service {
    /// How a service with a root is started.
    ///
    /// # Errors
    /// As [`Root::launch`], and if it has no root.
    pub fn launch(&self, start: &ImageStartSettings) -> Result<ResolvedStart, String> {
        let mut launch = self.kind.root().ok_or("the service is built in")?.launch(start)?;
        if self.proxies_of.is_some() {
            complete_haproxy_command(&mut launch.arguments, self.port);
        }
        Ok(launch)
    }

    /// The command that tests the service's files: its start command with `check_arguments`
    /// appended. `None` if the service has no such test. `kodo image` runs the command on the build
    /// host, and `kodo apply` on a node.
    ///
    /// # Errors
    /// As [`Service::launch`].
    pub fn check_command(
        &self,
        start: &ImageStartSettings,
    ) -> Result<Option<ResolvedStart>, String> {
        let Some(root) = self.kind.root().filter(|_| self.has_check()) else { return Ok(None) };
        let mut launch = self.launch(start)?;
        launch.arguments.extend(root.check_arguments.iter().flatten().cloned());
        Ok(Some(launch))
    }
}
