//! Adds the service whose jobs make a backup to the file's resources, and to its volume's group.

use core::time::Duration;
use std::collections::BTreeMap;

use kodo_settings::backup::{RESTIC, Source, Task};
use kodo_settings::service::{Job, ProbeKind, ResourceLimits, Signal};
use toml::Spanned;

use super::{Retention, Table};
use crate::cluster::service::BUSY_TIMEOUT;
use crate::cluster::{
    ApplicationLayout, Member, Probe, Root, RootOrigin, Seccomp, Service, ServiceKind,
};
use crate::diagnostic::DiagnosticSink;
use crate::features::group;
use crate::features::service::bounds::DEFAULT_PIDS;
use crate::features::service::job;
use crate::shared::check::{suggest, take_all, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::refuse_too_many;
use crate::shared::resources::Resources;
use crate::shared::size;
use crate::shared::value::{Name, Parsed, Text};

const DEFAULT_NAME: &str = "backup";
const VERIFY: &str = "47 5 * * sun";
const PRUNE: &str = "17 5 * * *";
/// The timeout of each job. A stopped run is not wasted: the next one skips the data already sent.
const TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// The most that the default `max_age` exceeds the schedule's longest interval.
const GRACE: Duration = Duration::from_secs(6 * 3600);
const MEMORY: u64 = 1 << 30;
const LEAST_MEMORY: u64 = 256 << 20;
/// The part of `memory` for the files that restic is uploading.
const TEMPORARY: u64 = 160 << 20;

/// Adds a service for each `[[backup]]`. Returns the tables that got one, each with the position of
/// its service.
pub(crate) fn add(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Entry<Table>>,
    groups: &mut [Entry<group::Table>],
    all: &mut Resources,
) -> Vec<(Entry<Table>, usize)> {
    let mut added = Vec::new();
    for table in tables {
        let place = table.span.clone();
        let default = Spanned::new(place.clone(), Name(DEFAULT_NAME.to_owned()));
        let name = table.value.name.clone().map_or(Some(default), |name| take_parsed(sink, name));
        let Some((name, volume)) = name.zip(volume_name(sink, &table.value, all)) else { continue };
        let is_volume = |member: &Text<Name>| member.as_str() == Some(&volume);
        let position = all.services.len();
        all.register(sink, &name, Member::Service(position));
        all.services.push(backup_service(sink, &table, &name.get_ref().0, volume.clone()));
        let places = vec![place.clone(); all.services.len()];
        refuse_too_many(
            sink,
            "services, with those of backups",
            &places,
            kodo_node::limits::SERVICES,
        );
        // It comes before the other services, so that it also runs while they cannot start.
        for members in groups.iter_mut().map(|group| group.value.members.get_mut()) {
            if let Some(at) = members.iter().position(is_volume) {
                let member = Text::new(place.clone(), Parsed(Ok(name.get_ref().clone())));
                members.insert(at + 1, member);
            }
        }
        added.push((table, position));
    }
    added
}

/// The name of the backup's volume. `None` if the file has no such volume on a disk.
fn volume_name(sink: &mut DiagnosticSink<'_>, table: &Table, all: &Resources) -> Option<String> {
    let written = take_parsed(sink, table.volume.clone())?;
    let name = &written.get_ref().0;
    let on_disks = all.volumes.iter().filter(|volume| volume.partition().is_some());
    let known: Vec<&str> = on_disks.map(|volume| volume.name.as_str()).collect();
    if known.contains(&name.as_str()) {
        return Some(name.clone());
    }
    if all.complete {
        suggest(sink.error(&written, format!("there is no `[[volume]]` `{name}`")), name, &known);
    }
    None
}

/// The jobs that create, verify and, with `keep`, prune the backups.
fn backup_jobs(sink: &mut DiagnosticSink<'_>, entry: &Entry<Table>) -> Vec<Job> {
    let table = &entry.value;
    let default = |times: &str| Spanned::new(entry.span.clone(), times.to_owned());
    let job = |sink: &mut DiagnosticSink<'_>,
               task: Task,
               times: &Spanned<String>,
               arguments: &[String]| {
        let gap = job::read_schedule(sink, times).map(|schedule| schedule.longest_interval());
        Job {
            name: task.word().to_owned(),
            schedule: times.get_ref().clone(),
            time_zone: None,
            command: task.command(arguments),
            timeout: TIMEOUT,
            max_age: gap.map(|gap| gap + gap.min(GRACE)),
            begins_at_once: task == Task::Create,
        }
    };
    let mut create = job(sink, Task::Create, &table.schedule, &[]);
    create.max_age =
        job::read_max_age(sink, table.max_age.clone(), &create.schedule).or(create.max_age);
    let verify = table.verify.clone().unwrap_or_else(|| default(VERIFY));
    let mut jobs = vec![create, job(sink, Task::Verify, &verify, &[])];
    let keep = take_all(sink, table.keep.clone()).into_iter().map(Spanned::into_inner);
    let mut policy: Vec<String> =
        keep.map(|Retention { count, period }| format!("--keep-{period}={count}")).collect();
    if !policy.is_empty() {
        policy.push("--keep-within=24h".to_owned());
        jobs.push(job(sink, Task::Prune, &default(PRUNE), &policy));
    }
    jobs
}

/// Reads `memory`, in bytes. Reports an error if restic needs more.
fn memory_limit(sink: &mut DiagnosticSink<'_>, table: &Table) -> u64 {
    let Some(written) = table.memory.clone().and_then(|text| take_parsed(sink, text)) else {
        return MEMORY;
    };
    if written.get_ref().0 < LEAST_MEMORY {
        sink.error(&written, "this is too little memory for restic")
            .help(format!("write {} or more", size::format_size(LEAST_MEMORY)));
    }
    written.get_ref().0.max(LEAST_MEMORY)
}

fn backup_service(
    sink: &mut DiagnosticSink<'_>,
    table: &Entry<Table>,
    name: &str,
    volume: String,
) -> Service {
    let memory = memory_limit(sink, &table.value);
    Service {
        name: name.to_owned(),
        kind: ServiceKind::Root(Box::new(restic_root(table, memory))),
        port: 0,
        other_ports: Vec::new(),
        open_files: None,
        files: None,
        promotable: false,
        everywhere: false,
        bounds: ResourceLimits { memory: Some(memory), pids: DEFAULT_PIDS, cpu: None },
        stop_signal: Signal::Term,
        reload_signal: None,
        probe: Probe {
            kind: ProbeKind::Process,
            host: None,
            interval: Duration::from_secs(1),
            timeout: Duration::from_secs(1),
            rise: 1,
            fall: 3,
            busy_timeout: BUSY_TIMEOUT,
        },
        start_timeout: Duration::from_secs(30),
        stop_timeout: Duration::from_secs(1),
        backoff_min: Duration::from_millis(200),
        backoff_max: Duration::from_secs(30),
        jobs: backup_jobs(sink, table),
        environment_file: table.value.environment_file.clone().map(Spanned::into_inner),
        restart_for_files: false,
        start_early: false,
        request_log: false,
        private: false,
        hashed: None,
        proxies_of: None,
        backup: Some(Source { volume, host: String::new() }),
    }
}

/// The service's root file system, which has restic.
fn restic_root(table: &Entry<Table>, memory: u64) -> Root {
    let packages = ["restic", "ca-certificates"].map(str::to_owned).into();
    // Go needs more memory with each processor, and does not know the limit of its cgroup.
    let variables = [("GOMAXPROCS", 2), ("GOMEMLIMIT", memory - TEMPORARY)];
    Root {
        origin: Spanned::new(table.span.clone(), RootOrigin::Debian(packages)),
        recipe: None,
        keep: Vec::new(),
        files_at: None,
        links: BTreeMap::new(),
        agent: None,
        // The root is reduced to what this program needs. The node starts its own one.
        command: Some(RESTIC.to_owned()),
        arguments: None,
        environment: variables
            .map(|(name, value)| (name.to_owned(), value.to_string().into()))
            .into(),
        directory: None,
        writable: vec!["/tmp".to_owned()],
        user: None,
        seccomp: Seccomp::Common,
        before_start: Vec::new(),
        before_stop: Vec::new(),
        notifies: false,
        shared_memory: None,
        check_arguments: None,
        check_lacks_hook: false,
        document_root: None,
        lacks_secrets: false,
        layout: ApplicationLayout { writable_size: Some(memory), ..ApplicationLayout::default() },
    }
}
