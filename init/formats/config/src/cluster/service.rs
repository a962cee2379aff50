//! Services and their health checks.

use core::time::Duration;

use kodo_sealed::files::digest;
use kodo_settings::service::{Job, ProbeKind, ResourceLimits, Signal};
use serde::{Serialize, Serializer};
use toml::Spanned;

use super::identity::{FileHasher, spec_hash};
use super::root::{ApplicationLayout, Root};

/// A service process.
#[derive(Clone, Debug, Serialize)]
#[serde(remote = "Self")]
pub struct Service {
    /// Its name.
    pub name: String,
    /// The program that it runs.
    pub kind: ServiceKind,
    /// The TCP port on which clients reach it; 0 for a worker.
    pub port: u16,
    /// Further ports on which it listens. Like other newer keys, it enters the hash only where it
    /// is set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_ports: Vec<u16>,
    /// The limit of open files of each process, unless that follows the node's memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_files: Option<u64>,
    /// A directory of files, relative to the cluster file. The image contains a copy.
    /// [`ApplicationLayout::places`] take precedence.
    pub files: Option<Spanned<String>>,
    /// Whether its instances have two roles: one of them can be promoted.
    pub promotable: bool,
    /// Whether it runs on every node that may have its group. Its clients reach it on one of them.
    pub everywhere: bool,
    /// The limits for all its processes together.
    pub bounds: ResourceLimits,
    /// The signal that asks it to end.
    pub stop_signal: Signal,
    /// The signal that asks it to read its files again, if there is one.
    pub reload_signal: Option<Signal>,
    /// How its health is checked.
    pub probe: Probe,
    /// The time after which a start has failed if the service is not ready.
    pub start_timeout: Duration,
    /// The time from [`Service::stop_signal`] to SIGKILL.
    pub stop_timeout: Duration,
    /// The shortest pause before a restart in place.
    pub backoff_min: Duration,
    /// The longest pause before a restart in place.
    pub backoff_max: Duration,
    /// Its scheduled commands.
    #[serde(skip)]
    pub jobs: Vec<Job>,
    /// The file with more of its variables, relative to the cluster file.
    #[serde(skip)]
    pub environment_file: Option<String>,
    /// Whether it is restarted for new `files`.
    #[serde(skip)]
    pub restart_for_files: bool,
    /// Whether it starts while the service before it in its group is still starting.
    #[serde(skip)]
    pub start_early: bool,
    /// Whether its standard output is a log of requests, for the syslog servers.
    #[serde(skip)]
    pub request_log: bool,
    /// Whether its ports answer only on the loopback interface.
    #[serde(skip)]
    pub private: bool,
    /// With a built-in recipe or a volume: the same service by the defaults of [`Edition::Hashed`].
    #[serde(skip)]
    pub(crate) hashed: Option<Box<Service>>,
    /// The group whose proxies it runs. Its files are generated then.
    #[serde(skip)]
    pub proxies_of: Option<String>,
    /// What it saves, if it is the service of a `[[backup]]`.
    #[serde(skip)]
    pub backup: Option<kodo_settings::backup::Source>,
}

/// The form that enters [`crate::Cluster::file_hash`].
impl Serialize for Service {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Service::serialize(self.hashed.as_deref().unwrap_or(self), serializer)
    }
}

impl Service {
    /// All ports on which it listens.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.other_ports.iter().copied().chain([self.port]).filter(|port| *port != 0)
    }

    /// The ports that other hosts can reach.
    pub fn public_ports(&self) -> impl Iterator<Item = u16> {
        self.ports().filter(|_| !self.private)
    }

    /// The layout of its root, unless that is the default.
    #[must_use]
    pub fn layout(&self) -> Option<&ApplicationLayout> {
        self.kind
            .root()
            .map(|root| &root.layout)
            .filter(|layout| **layout != ApplicationLayout::default())
    }

    /// Whether the service needs the right to bind ports below 1024. A generated HAProxy always
    /// does.
    #[must_use]
    pub fn has_low_port(&self) -> bool {
        self.proxies_of.is_some() || self.ports().any(|port| port < 1024)
    }

    /// Whether it has a command that tests its files.
    #[must_use]
    pub fn has_check(&self) -> bool {
        let arguments = self.kind.root().and_then(|root| root.check_arguments.as_ref());
        arguments.is_some_and(|arguments| !arguments.is_empty())
    }

    /// The time after which its check command has failed. That loads what a start loads, and shares
    /// the processors with the running service.
    #[must_use]
    pub fn check_timeout(&self) -> Duration {
        self.start_timeout.max(Duration::from_secs(60))
    }

    /// [`Service::start_timeout`] before its recipe was improved. A file that was accepted with
    /// that time is not refused because of a longer default.
    pub(crate) fn original_start_timeout(&self) -> Duration {
        self.hashed.as_deref().unwrap_or(self).start_timeout
    }

    /// Whether one of its instances has a role that the others do not have.
    pub(crate) fn has_role(&self) -> bool {
        self.promotable || self.everywhere
    }
}

/// The program that a service runs.
#[derive(Clone, Debug, Serialize)]
pub enum ServiceKind {
    /// The web server of the image.
    Builtin,
    /// A program in a root directory of its own: `/srv/NAME` in the image.
    Root(Box<Root>),
}

impl ServiceKind {
    /// The service's own root, if it has one.
    #[must_use]
    pub fn root(&self) -> Option<&Root> {
        match self {
            Self::Builtin => None,
            Self::Root(root) => Some(root),
        }
    }
}

impl Service {
    /// Whether `kodo apply` can deploy a new version by restarting only this service and the later
    /// services of its group. True for every service with a root, except a proxy.
    #[must_use]
    pub fn is_deployable(&self) -> bool {
        self.kind.root().is_some() && self.proxies_of.is_none()
    }

    /// If this hash changes, the service's group must stop.
    pub(crate) fn spec_hash(&self) -> u32 {
        let version = (!self.is_deployable()).then(|| self.start_hash());
        spec_hash(&(version, self.promotable, self.everywhere))
    }

    /// If this hash changes, the service must restart.
    #[must_use]
    pub fn start_hash(&self) -> u64 {
        let mut kind = self.kind.clone();
        if let ServiceKind::Root(root) = &mut kind {
            // The running service does not depend on it.
            root.check_arguments = None;
        }
        let limits =
            (self.open_files, self.has_low_port(), self.private.then_some(&self.other_ports));
        digest(&(
            kind,
            self.layout(),
            self.port,
            &self.files,
            limits,
            self.restart_for_files,
            self.root_hash(),
        ))
    }

    /// Hashes the settings from which the service's root is built. Stored updates contain this
    /// hash, so a setting that a later release adds must affect it only if that setting is used.
    #[must_use]
    pub fn root_hash(&self) -> u64 {
        let root = self.hashed.as_deref().unwrap_or(self).kind.root().map(|root| {
            let Root { origin, recipe, keep, links, files_at, writable, layout, .. } = root;
            let agent = root.agent.as_ref().map(|agent| (&agent.provider, &agent.kind));
            let layout = (
                &layout.whole_packages,
                layout.places.keys().collect::<Vec<_>>(),
                &layout.persistent,
            );
            (origin, recipe, keep, links, files_at, writable, agent, layout)
        });
        digest(&(root, self.port, self.files.is_some(), self.request_log))
    }
}

/// How the health of a service is checked.
#[derive(Clone, Debug, Serialize)]
pub struct Probe {
    /// The kind of check.
    #[serde(serialize_with = "serialize_probe_kind")]
    pub kind: ProbeKind,
    /// The `Host` header of an HTTP check, unless it is `localhost`.
    #[serde(skip)]
    pub host: Option<String>,
    /// The time from one probe to the next.
    pub interval: Duration,
    /// The time after which a missing answer counts as a bad one.
    pub timeout: Duration,
    /// The number of good answers in a row that make the service healthy.
    pub rise: u8,
    /// The number of bad answers in a row that make it failed.
    pub fall: u8,
    /// How long it may give no sign of work while it may be busy. Zero: it is never taken for busy.
    #[serde(skip)]
    pub busy_timeout: Duration,
}

/// The default of [`Probe::busy_timeout`]. Servers drop idle clients after about a minute.
pub(crate) const BUSY_TIMEOUT: Duration = Duration::from_secs(120);

/// [`crate::Cluster::file_hash`] is older than [`ProbeKind::Agent`], so an agent is hashed here as
/// [`ProbeKind::Tcp`]. The agent itself is hashed with the service's root.
fn serialize_probe_kind<S: Serializer>(kind: &ProbeKind, serializer: S) -> Result<S::Ok, S::Error> {
    match kind {
        ProbeKind::Agent => ProbeKind::Tcp.serialize(serializer),
        other => other.serialize(serializer),
    }
}

/// The recipe of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Recipe {
    /// One of [`crate::recipe::READY`], by name.
    Ready(String),
    /// A directory, relative to the cluster file.
    Directory(String),
}

/// Adds the settings that are left out of the serialized Service, if the file sets them.
pub(super) fn hash_newer_settings(services: &[Service], hash: &mut FileHasher) {
    for service in services.iter().filter(|service| service.start_early) {
        hash.add("early start", &service.name);
    }
    for service in services.iter().filter(|service| service.private) {
        hash.add("private", &service.name);
    }
    for service in
        services.iter().filter(|service| service.restart_for_files || service.request_log)
    {
        hash.add("deploy", &(&service.name, service.restart_for_files, service.request_log));
    }
    for service in services.iter().filter(|service| service.probe.busy_timeout != BUSY_TIMEOUT) {
        hash.add("busy timeout", &(&service.name, service.probe.busy_timeout));
    }
    for service in services.iter().map(|service| service.hashed.as_deref().unwrap_or(service)) {
        let Service { name, probe, jobs, .. } = service;
        if service.layout().is_some() || probe.host.is_some() || !jobs.is_empty() {
            let jobs: Vec<_> = jobs
                .iter()
                .map(|job| (&job.name, &job.schedule, &job.command, job.timeout))
                .collect();
            hash.add("application", &(name, service.layout(), &probe.host, jobs));
        }
        for job in jobs.iter().filter(|job| job.time_zone.is_some()) {
            hash.add("time zone", &(name, &job.name, &job.time_zone));
        }
        for job in jobs.iter().filter(|job| job.max_age.is_some()) {
            hash.add("max age", &(name, &job.name, job.max_age));
        }
    }
}
