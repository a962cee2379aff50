//! `[[service]]`: programs that the cluster keeps running.
//!
//! A new setting that recipes can have as well goes into [`words`]: its field in `Table` and in
//! `RootSettings`, its check, and the line that joins both. A setting of services alone goes into
//! [`Table`] here. Its checked value is a field of [`Service`] or [`root::Root`]. The cost of a
//! change is a row in [`changes`], which does not compile without it.

pub(crate) mod bounds;
mod changes;
mod compose;
pub(crate) mod environment_file;
mod files;
pub(crate) mod job;
pub(crate) mod probe;
pub mod recipe;
#[cfg(feature = "seccomp")]
pub mod seccomp;
pub mod start;
pub(crate) mod words;

use core::ops::Range;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_engine::config as engine;
use kodo_node::limits;
use kodo_resource::service::{ProbeConfig, ServiceConfig};
use kodo_settings::service::{ProbeKind, ResourceLimits};
use kodo_settings::time::ExactDuration;
use serde::Deserialize;
use toml::Spanned;

use self::recipe::RecipeEdition;
use self::words::RootSettings;
use crate::cluster::{Member, Provider, Recipe, Root, Service, ServiceKind};
use crate::diagnostic::DiagnosticSink;
use crate::features::admin::CheckedAdmin;
use crate::features::group;
use crate::features::volume::{self, database};
use crate::shared::check::{duration_at_least, read_port_number, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::fixed::fixed_string;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::resources::Resources;
use crate::shared::secrets::Loader;
use crate::shared::spelling;
use crate::shared::value::{Choice, Name, Text};

/// A [supervised program](../configure/services.md). The program comes from `recipe`,
/// `whole_packages`, `debian`, `program` or `oci`: the service's *origin*. A service without an
/// origin runs the built-in web server.
///
/// Change: deploy
#[derive(Clone, Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    ///
    /// Change: image
    pub(crate) name: Text<Name>,
    /// The networks that may reach the service's ports. Needs the [packet
    /// filter](../configure/filter.md).
    ///
    /// Default: anywhere
    ///
    /// Change: live
    pub(crate) from: spelling::Networks,
    /// `"worker"`: a [program without a port](../configure/jobs.md#workers). `"builtin"`: the
    /// built-in web server.
    ///
    /// Change: image
    kind: Option<Text<SpecialKind>>,
    /// Its TCP port, for clients and for its health check. Each service needs a different port.
    ///
    /// Default: `80`; for the recipes `php` and `python` as a proxy's `service`, the first free
    /// port from `8080`
    pub(crate) port: Option<Spanned<u16>>,
    /// Further ports on which it listens.
    ///
    /// Change: live; deploy with `private`, or for the first port below 1024
    other_ports: Option<Vec<Spanned<u16>>>,
    /// `true`: only services on the same node [reach its ports](security-model.md#ports), at
    /// 127.0.0.1.
    ///
    /// Default: `false`
    private: Option<Spanned<bool>>,
    /// The most open files per process, up to 1,048,576.
    ///
    /// Default: [by memory](sizing.md)
    open_files: Option<Spanned<u64>>,
    /// A ready-made service: `"php"`, `"python"`, `"apache"`, `"apache-tls"`, `"nginx"`,
    /// `"nginx-tls"`, `"haproxy"`, `"unbound"`, `"ocf-apache"`, `"ocf-dummy"`, `"ocf-stateful"`,
    /// `"postgresql"`, `"postgresql-volume"`, `"mariadb-volume"`, `"lsb"`, `"resource-d"`; or the
    /// path of your own recipe.
    pub(crate) recipe: Option<Spanned<String>>,
    /// Your directory with the service's [code, pages or
    /// configuration](../configure/services.md#its-files), or a file or directory for each of
    /// several paths: `{ "/app" = "src", "/etc/app.ini" = "app.ini" }`.
    ///
    /// Change: deploy; image for the built-in web server. The content is live
    files: Option<Spanned<files::Files>>,
    /// A [file of variables](../configure/applications.md#secrets), such as `"app.env"`.
    /// `environment` takes precedence.
    environment_file: Option<Spanned<String>>,
    /// `true`: new `files` [restart](../operate/deploys.md) the service.
    ///
    /// Default: `false`
    restart_for_files: Option<Spanned<bool>>,
    /// `true`: its standard output goes to the syslog servers as a [request
    /// log](../operate/monitoring.md#request-logs).
    ///
    /// Default: `false`
    request_log: Option<Spanned<bool>>,
    /// `true`: its instances [have two roles](../configure/placement.md#services-with-two-roles),
    /// promoted and unpromoted.
    ///
    /// Default: `false`
    ///
    /// Change: restart
    promotable: Option<Spanned<bool>>,
    /// `"everywhere"`: a [hot standby](../configure/placement.md#hot-standby) that runs on all
    /// nodes, so a failover starts nothing.
    ///
    /// Default: `"with-group"`
    ///
    /// Change: restart
    mode: Option<Text<ServiceMode>>,
    /// The start fails if the service is not ready by then. Time in which the node itself stalls
    /// does not count.
    ///
    /// Default: `"10s"`; agents `"20s"`; with `whole_packages` or `persistent` `"2min"`; beside a
    /// `[[volume]]`, databases and all programs without a built-in recipe `"3min"`
    ///
    /// Change: live
    start_timeout: Option<Text<Duration>>,
    /// `true`: it [starts together with](../configure/applications.md#a-shorter-failover) the
    /// service before it in `members`. Its health checks and its `start_timeout` begin when that
    /// service is ready.
    ///
    /// Default: `false`
    ///
    /// Change: live
    start_early: Option<Spanned<bool>>,
    /// The time from the stop signal until the service is killed.
    ///
    /// Default: `"2s"`; with `whole_packages` or `persistent` `"10s"`; agents, and those with 3
    /// minutes to start, `"20s"`
    ///
    /// Change: live
    stop_timeout: Option<Text<Duration>>,
    /// The first pause before a failed service is restarted on the same node; later pauses grow.
    ///
    /// Default: `"200ms"`
    ///
    /// Change: live
    backoff_min: Option<Text<Duration>>,
    /// The longest pause before a restart.
    ///
    /// Default: `"30s"`
    ///
    /// Change: live
    backoff_max: Option<Text<Duration>>,
}

/// A service that is not an ordinary server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpecialKind {
    /// The web server of the image.
    Builtin,
    /// A program that listens on no port.
    Worker,
}

impl Choice for SpecialKind {
    const WHAT: &'static str = "a kind of service";
    const WORDS: &'static [(&'static str, Self)] =
        &[("builtin", Self::Builtin), ("worker", Self::Worker)];
}

/// On which nodes a service runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServiceMode {
    /// On the node that has its group.
    WithGroup,
    /// On every node that may have its group.
    Everywhere,
}

impl Choice for ServiceMode {
    const WHAT: &'static str = "a service mode";
    const WORDS: &'static [(&'static str, Self)] =
        &[("with-group", Self::WithGroup), ("everywhere", Self::Everywhere)];
}

/// Checks all `[[service]]` tables, adds them to `all`, and refuses ports that are used twice.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    services: Vec<ServiceEntry>,
    groups: &[Entry<group::Table>],
    admin: Option<&CheckedAdmin>,
    load: Loader<'_>,
    all: &mut Resources,
) {
    let mut ports = UniqueValues::new();
    if let Some(admin) = admin {
        ports.insert(admin.value.port, admin.port.clone());
        volume::refuse_replication_port(sink, all, admin.value.port, &admin.port);
    }
    let spans: Vec<_> = services.iter().map(|(entry, ..)| entry.span.clone()).collect();
    refuse_too_many(sink, "services", &spans, limits::SERVICES);
    for (entry, probe, jobs) in services {
        let span = entry.span.clone();
        let written = entry.place("port");
        let label = match written {
            Some(_) => "this port",
            None => "port 80 is the default",
        };
        let port = written.unwrap_or(span);
        let has_volume = has_volume(&entry.value.0.name, groups, all);
        let entry = (entry, probe, jobs);
        let read = read_service(sink, entry.clone(), RecipeEdition::Current, has_volume, load);
        let Some((mut service, name)) = read else {
            all.complete = false;
            continue;
        };
        if has_volume
            || matches!(service.kind.root(), Some(Root { recipe: Some(Recipe::Ready(_)), .. }))
        {
            service.hashed = read_hashed_edition(sink, entry, load);
        }
        all.register(sink, &name, Member::Service(all.services.len()));
        volume::refuse_replication_port(sink, all, service.port, &port);
        if service.port != 0
            && let Some(first) = ports.insert(service.port, port.clone())
        {
            sink.error(port, format!("port {} is already in use", service.port))
                .label(label)
                .see(first, "by this one")
                .because("a service listens on every address of its node")
                .help("write another `port`");
        }
        all.services.push(service);
    }
}

/// Whether the group of the service `name` has a volume on a disk.
fn has_volume(name: &Text<Name>, groups: &[Entry<group::Table>], all: &Resources) -> bool {
    let is_on_disk = |member: &Text<Name>| {
        let volume = member.as_str().and_then(|member| all.named(member)?.volume());
        volume.is_some_and(|at| all.volumes[at].partition().is_some())
    };
    groups.iter().map(|group| group.value.members.get_ref()).any(|members| {
        members.iter().any(|member| member.as_str() == name.as_str())
            && members.iter().any(is_on_disk)
    })
}

/// The service by the [`RecipeEdition::Hashed`] of its recipe and its default timeouts. `None` if
/// its settings do not fit that edition: no release with that edition accepted the file then.
fn read_hashed_edition(
    sink: &DiagnosticSink<'_>,
    entry: ServiceEntry,
    load: Loader<'_>,
) -> Option<Box<Service>> {
    let mut unreported = DiagnosticSink::new("", sink.whole_text());
    let (service, _) = read_service(&mut unreported, entry, RecipeEdition::Hashed, false, load)?;
    (!unreported.has_errors()).then(|| Box::new(service))
}

/// Checks one `[[service]]`, and merges it with its recipe in the given `edition`. `None` if a
/// required value is invalid.
fn read_service(
    sink: &mut DiagnosticSink<'_>,
    (entry, probe, jobs): ServiceEntry,
    edition: RecipeEdition,
    has_volume: bool,
    load: Loader<'_>,
) -> Option<(Service, Spanned<Name>)> {
    let backoff = entry.place("backoff_min").or(entry.place("backoff_max"));
    let Entry { span, keys, value } = entry;
    let (raw, settings) = value;
    let mut own = words::check(sink, &keys, settings);
    let name = take_parsed(sink, raw.name);
    let mut builtin = raw.kind.and_then(|kind| take_parsed(sink, kind));
    let worker = builtin.take_if(|kind| *kind.get_ref() == SpecialKind::Worker);
    // The service's own settings.
    let (files, places) = raw.files.map(|files| files::read(sink, files)).unzip();
    own.layout.places = places.unwrap_or_default();
    let [restart_for_files, request_log] = [raw.restart_for_files, raw.request_log]
        .map(|key| key.filter(|key| *key.get_ref()).map(|key| key.span()));
    let keys_needing_origin = [
        ("restart_for_files", restart_for_files.clone()),
        ("request_log", request_log.clone()),
        ("kind = \"worker\"", worker.as_ref().map(Spanned::span)),
        ("environment_file", raw.environment_file.as_ref().map(Spanned::span)),
        ("[[service.job]]", jobs.first().map(|job| job.span.clone())),
        (
            "files = { ... }",
            files.as_ref().filter(|_| !own.layout.places.is_empty()).map(Spanned::span),
        ),
    ];
    own.need_origin.extend(
        keys_needing_origin.into_iter().filter_map(|(key, place)| Some((key.to_owned(), place?))),
    );
    // The recipe, whose settings are the defaults.
    let has_recipe = raw.recipe.is_some();
    let loaded = raw.recipe.and_then(|name| recipe::load_recipe(sink, &name, edition, load));
    // The recipe could not be read, so it is not known what the service runs.
    let is_recipe_unreadable = has_recipe && loaded.is_none();
    let (recipe, mut base, recipe_probe) = match loaded {
        Some(loaded) => (Some(loaded.recipe), loaded.words, loaded.probe),
        None => (None, RootSettings::default(), None),
    };
    let own_files_at = own.files_at.is_some();
    // Without its master process, HAProxy cannot reload.
    let is_haproxy = matches!(recipe.as_ref().map(Spanned::get_ref), Some(Recipe::Ready(name)) if name == "haproxy");
    if is_haproxy
        && own
            .arguments
            .as_ref()
            .is_some_and(|all| !all.iter().any(|argument| argument.starts_with("-W")))
    {
        base.reload_signal = None;
    }
    if let Some(path) = &raw.environment_file {
        let variables = environment_file::read(sink, path, load);
        own.lacks_secrets = variables.is_none();
        base.environment.extend(variables.into_iter().flatten());
    }
    // These recipe settings are for the recipe's server, not for a worker's own command.
    if worker.is_some() && own.command.is_some() {
        base.arguments = None;
        base.ready = None;
        base.stop_signal = None;
        base.reload_signal = None;
    }
    // Merge both, and check the result.
    let is_built_in = matches!(recipe.as_ref().map(Spanned::get_ref), Some(Recipe::Ready(_)));
    let mut settings =
        own.merge_with_recipe(sink, base, is_built_in && edition == RecipeEdition::Current);
    let jobs = job::read(sink, jobs, settings.environment.contains_key("CRON_TZ"), load);
    let other_ports = raw
        .other_ports
        .into_iter()
        .flatten()
        .map(|number| read_port_number(sink, Some(number), 443, "remove it"))
        .collect();
    let open_files = raw.open_files.map(|count| checked_open_files(sink, &count));
    let agent = settings.agent().cloned();
    if let Some((worker, port)) = worker.as_ref().zip(raw.port.as_ref()) {
        sink.error(port, "a worker has no port")
            .see(worker, "this service is a worker")
            .help("remove `port`, or remove `kind`");
    }
    let port = match worker {
        Some(_) => 0,
        None => read_port_number(sink, raw.port, 80, "write the port that clients use: 80"),
    };
    // Expand the placeholders through which a recipe passes service settings to its program.
    for value in settings.environment.values_mut() {
        match (value.as_str(), &settings.document_root) {
            ("@SERVICE_PORT@", _) => *value = port.to_string(),
            ("@DOCUMENT_ROOT@", Some(directory)) => value.clone_from(directory),
            _ => {}
        }
    }
    // Timeouts, the health check and limits.
    let (start, stop) =
        default_timeouts(&settings, recipe.as_ref().map(Spanned::get_ref), edition, has_volume);
    let start_timeout = duration_at_least(sink, raw.start_timeout, "start_timeout", start, 100);
    let stop_timeout = duration_at_least(sink, raw.stop_timeout, "stop_timeout", stop, 10);
    let delays =
        restart_delays(sink, backoff.unwrap_or(span.clone()), raw.backoff_min, raw.backoff_max);
    let probe_kind_span = probe.as_ref().and_then(|probe| probe.place("kind"));
    let probe = match worker {
        Some(_) if agent.is_none() => probe::read_for_worker(sink, probe),
        _ => probe::read(sink, probe, recipe_probe, agent.as_ref()),
    };
    let bounds = ResourceLimits {
        memory: settings.memory,
        pids: settings.pids.unwrap_or(bounds::DEFAULT_PIDS),
        cpu: settings.cpu,
    };
    let stop_signal = settings.stop_signal.unwrap_or_default();
    let reload_signal = settings.reload_signal;
    // What the service runs, and its role.
    let builtin = builtin.as_ref().map(Spanned::span);

    let kind = if is_recipe_unreadable {
        None
    } else {
        compose::service_kind(sink, &span, builtin, files.as_ref(), own_files_at, settings, recipe)
    };
    let mode = raw.mode.and_then(|text| take_parsed(sink, text));
    let everywhere = mode.filter(|mode| *mode.get_ref() == ServiceMode::Everywhere);
    let promotable = raw.promotable.filter(|promotable| *promotable.get_ref());
    if let Some(promotable) = &promotable {
        check_promotable(sink, promotable, kind.as_ref(), agent.as_ref(), everywhere.as_ref());
    }
    if let (Some(ServiceKind::Builtin), Some(probe)) = (&kind, &probe) {
        check_builtin_probe(sink, &span, &probe.kind, probe_kind_span);
    }
    let name = name?;
    let service = Service {
        environment_file: raw.environment_file.map(Spanned::into_inner),
        name: name.get_ref().0.clone(),
        kind: kind?,
        port,
        other_ports,
        open_files,
        files,
        promotable: promotable.is_some(),
        everywhere: everywhere.is_some(),
        bounds,
        stop_signal,
        reload_signal,
        probe: probe?,
        start_timeout: start_timeout?,
        stop_timeout: stop_timeout?,
        backoff_min: delays?.0,
        backoff_max: delays?.1,
        jobs,
        restart_for_files: restart_for_files.is_some(),
        start_early: raw.start_early.is_some_and(Spanned::into_inner),
        request_log: request_log.is_some(),
        private: raw.private.is_some_and(Spanned::into_inner),
        hashed: None,
        proxies_of: None,
        backup: None,
    };
    Some((service, name))
}

fn checked_open_files(sink: &mut DiagnosticSink<'_>, count: &Spanned<u64>) -> u64 {
    let allowed = 64..=bounds::OPEN_FILES;
    if !allowed.contains(count.get_ref()) {
        let help = format!("write {} to {}", allowed.start(), allowed.end());
        sink.error(count, format!("`open_files` cannot be {}", count.get_ref())).help(help);
    }
    *count.get_ref()
}

/// The defaults of `start_timeout` and `stop_timeout`, in milliseconds.
fn default_timeouts(
    words: &RootSettings,
    recipe: Option<&Recipe>,
    edition: RecipeEdition,
    has_volume: bool,
) -> (u64, u64) {
    let may_be_database =
        has_volume && words.origin.is_some() && !matches!(recipe, Some(Recipe::Ready(_)));
    if words.agent().is_some() {
        AGENT_TIMEOUTS_MS
    } else if edition == RecipeEdition::Current
        && (may_be_database || database::is_database_recipe(recipe))
    {
        database::TIMEOUTS_MS
    } else if !words.layout.whole_packages.is_empty() || !words.layout.persistent.is_empty() {
        APPLICATION_TIMEOUTS_MS
    } else {
        (10_000, 2_000)
    }
}

/// Reads `backoff_min` and `backoff_max`.
fn restart_delays(
    sink: &mut DiagnosticSink<'_>,
    place: Range<usize>,
    min: Option<Text<Duration>>,
    max: Option<Text<Duration>>,
) -> Option<(Duration, Duration)> {
    let min = duration_at_least(sink, min, "backoff_min", 200, 10);
    let max = duration_at_least(sink, max, "backoff_max", 30_000.max(min.map_or(0, millis)), 10);
    let (min, max) = min.zip(max)?;
    if min > max {
        let [min, max] = [min, max].map(ExactDuration);
        sink.error(place, format!("`backoff_min` {min} is longer than `backoff_max` {max}"))
            .because("the restart delay starts at `backoff_min` and grows to `backoff_max`")
            .help("swap the two values, or omit one");
    }
    Some((min, max))
}

/// Refuses `promotable` for a service that cannot have a role.
fn check_promotable(
    sink: &mut DiagnosticSink<'_>,
    promotable: &Spanned<bool>,
    kind: Option<&ServiceKind>,
    agent: Option<&Provider>,
    everywhere: Option<&Spanned<ServiceMode>>,
) {
    if let Some(root) = kind.and_then(ServiceKind::root)
        && !matches!(agent, Some(Provider::Ocf(_)))
    {
        sink.error(promotable, "this program cannot be promoted")
            .see(&root.origin, "the program's origin")
            .because("only the built-in web server and OCF agents support promotion")
            .help("remove `promotable`, or set `ocf` to an agent that can promote it");
    }
    if let Some(mode) = everywhere {
        sink.error(mode, "a promotable service cannot use `mode`")
            .see(promotable, "one of its instances is promoted")
            .help("remove `mode`, and write two groups: a clone, and a group that promotes it");
    }
}

/// Refuses a health check that the built-in web server cannot answer. `kind` is the place of the
/// probe's `kind` key.
fn check_builtin_probe(
    sink: &mut DiagnosticSink<'_>,
    span: &Range<usize>,
    probe: &ProbeKind,
    kind: Option<Range<usize>>,
) {
    match (probe, kind) {
        (ProbeKind::Exec(_), _) => {
            sink.error(span, "the built-in web server cannot run a health check program")
                .because(
                    "a health check of kind \"exec\" runs in the service's root file system, \
                     and this service has none",
                )
                .help("use an HTTP health check with `path`, `status` and `body`");
        }
        (ProbeKind::Dns(_), _) => {
            sink.error(span, "the built-in web server answers no DNS query")
                .help("use a DNS server: recipe = \"unbound\"");
        }
        (ProbeKind::Http { secure: true, .. }, Some(kind)) => {
            sink.error(kind, "the built-in web server does not support TLS")
                .because("the health check would always fail")
                .help("write kind = \"http\", or use a server with TLS: recipe = \"nginx\"")
                .fix("\"http\"");
        }
        _ => {}
    }
}

/// The default timeouts for an agent's start and stop in milliseconds. Pacemaker has the same
/// default for both.
const AGENT_TIMEOUTS_MS: (u64, u64) = (20_000, 20_000);
/// The default start and stop timeouts of an application, in milliseconds. An application may load
/// much code, or copy files at its first start.
const APPLICATION_TIMEOUTS_MS: (u64, u64) = (120_000, 10_000);

fn millis(value: Duration) -> u64 {
    u64::try_from(value.as_millis()).unwrap_or(u64::MAX)
}

impl Service {
    /// The configuration for the supervisor, which starts, probes and stops the service.
    pub(crate) fn config(&self) -> ServiceConfig {
        ServiceConfig {
            name: fixed_string(&self.name),
            start_timeout: self.start_timeout,
            stop_timeout: self.stop_timeout,
            probe: (self.probe.kind != ProbeKind::Process).then_some(ProbeConfig {
                interval: self.probe.interval,
                timeout: self.probe.timeout,
                rise: self.probe.rise,
                fall: self.probe.fall,
                busy_timeout: self.probe.busy_timeout,
            }),
            reloads: self.reload_signal.is_some(),
            told: self.promotable,
            backoff_min: self.backoff_min,
            backoff_max: self.backoff_max,
        }
    }

    /// The resource for the engine.
    pub(crate) fn resource(&self, act_timeout: Duration) -> engine::Resource {
        let config = self.config();
        engine::Resource {
            exclusivity: engine::Exclusivity::Shared,
            spec_hash: self.spec_hash(),
            starts_early: self.start_early,
            // The supervisor answers within its own limit. The helper's last answer comes on top.
            // Before a stop, clients may still need the service for a while.
            start_timeout: config.start_bound() + act_timeout,
            stop_timeout: kodo_node::limits::LINGER + config.stop_bound() + act_timeout,
            name: config.name,
        }
    }
}

/// The settings that only a service has, those that a recipe can have as well,
/// `[service.probe]` and the jobs.
pub(crate) type ServiceEntry =
    (Entry<(Table, words::Table)>, Option<Entry<probe::Table>>, Vec<Entry<job::Table>>);
