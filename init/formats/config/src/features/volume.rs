//! `[[volume]]`: a file system for the services of its group, on a partition that two nodes mirror,
//! or on a shared disk. A `[[sync]]` is a volume in memory.
//!
//! `group` checks that group and its nodes; `replication` tells how the replicas reach each other.

pub(crate) mod database;
pub(crate) mod group;
mod persistent;
mod replication;
pub(crate) mod sync;

use core::ops::{Range, RangeInclusive};
use core::time::Duration;
use std::collections::BTreeSet;

use kodo_config_derive::Documented;
use kodo_engine::config as engine;
use kodo_node::config::ResourceTarget;
use kodo_node::io::VolumeId;
use kodo_node::limits::VOLUMES;
use kodo_settings::time::ExactDuration;
use serde::{Deserialize, Serialize};
use toml::Spanned;

use crate::cluster::identity::spec_hash;
use crate::cluster::{Cluster, Member, Volume, VolumeStorage};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::features::node::partition::PartitionName;
use crate::shared::changes::{ChangeCost, NamedTable, Row, comma_list, or_none};
use crate::shared::check::{take_all, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::fixed::{fixed_string, id};
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::place::{RootPath, is_within};
use crate::shared::resources::Resources;
use crate::shared::size;
use crate::shared::value::{Choice, Name, Parse, ParseError, Text};

pub(crate) use kodo_settings::volume::{BootDisk, FileSystem, Partition};

/// The default number of days between two comparisons of the replicas.
const DEFAULT_COMPARE_DAYS: u32 = 30;
/// The most days between two comparisons. Nothing else finds bad sectors that nobody
/// reads.
const COMPARE_MAX: u32 = 365;
/// The smallest size for `boot_disk`. ext4 needs room for its journal.
const MIN_BOOT_DISK_SIZE: u64 = 16 << 20;
/// The most durable directories of a volume. Each is a mount.
const DURABLE_MAX: usize = 16;
/// The partitions of `kodo.img`, from which a node may have started.
const IMAGE_PARTITIONS: [&str; 6] =
    ["kodo-bios", "kodo-esp", "kodo-boot", "kodo-a", "kodo-b", "kodo-state"];
/// Directories that every service gets from the node.
const NODE_DIRECTORIES: [&str; 4] = ["/dev", "/proc", "/sys", "/usr/lib/kodo"];
/// Directories with the programs of a service's root, their libraries and their configuration.
const PROGRAM_DIRECTORIES: [&str; 9] =
    ["/bin", "/etc", "/lib", "/lib64", "/sbin", "/usr", "/usr/bin", "/usr/lib", "/usr/sbin"];
/// The default `start_timeout`, which includes a check of the file system, and its bounds.
const DEFAULT_START_TIMEOUT: Duration = Duration::from_secs(60);
const START_TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_secs(20)..=Duration::from_secs(3600);
/// The default `stop_timeout`: everything that was written must reach both disks. After a minute
/// the kernel takes the unmount for a hung task.
const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(20);
const STOP_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(15)..=Duration::from_secs(60);
/// DRBD allows a `disk_timeout` of up to ten minutes.
const DISK_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_secs(600);

/// A partition that is [mirrored between two nodes](../configure/volumes.md). A group may have one
/// volume, which must come before the services in `members`. Unless the volume is `shared`, exactly
/// two nodes may run that group. `split_brain` must be `"witness"`, `"quorum"` or `"fence"`.
///
/// Change: image
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    name: Text<Name>,
    /// The name of its partition in the disk's GPT; the same on both nodes.
    partition: Text<PartitionName>,
    /// A node that lacks the partition [makes it on its boot
    /// disk](../configure/volumes.md#the-partition), once: with a size such as `"100G"`, or with
    /// `"all"` of the free space.
    ///
    /// Default: none; `kodo disk use` makes the partition
    boot_disk: Option<Text<BootDisk>>,
    /// `"ext4"` or `"xfs"`.
    ///
    /// Default: `"ext4"`
    file_system: Option<Text<FileSystem>>,
    /// The directory where the services of its group see it: `"/data"`.
    mount: Text<RootPath>,
    /// Up to 16 directories in which [every write survives a power
    /// loss](../configure/volumes.md#what-survives-a-power-loss): `["/data/uploads"]`.
    durable: Option<Vec<Text<RootPath>>>,
    /// The days between comparisons of the two replicas, up to 365, or `"never"`.
    ///
    /// Default: `30`
    compare: Option<Text<CompareInterval>>,
    /// `false`: it is never [mirrored over the LAN](security-model.md#unprotected-traffic), not
    /// even while the crossover is down.
    ///
    /// Default: `true`
    lan_fallback: Option<bool>,
    /// The partition is on a [disk that the nodes share](../configure/shared-disks.md), and is not
    /// mirrored.
    ///
    /// Default: `false`
    shared: Option<Spanned<bool>>,
    /// Time for the check of the file system and the mount, from `"20s"` to an hour.
    ///
    /// Default: `"60s"`
    start_timeout: Option<Text<Duration>>,
    /// Time for the unmount, from `"15s"` to `"60s"`; if the unmount takes longer, the node resets
    /// itself.
    ///
    /// Default: `"20s"`
    stop_timeout: Option<Text<Duration>>,
    /// How long a replica's disk may stall before it counts as failed, from `"10s"` to `"10m"`.
    /// Writes wait meanwhile. The default outlasts a SAN's path failover; with local disks, a
    /// shorter time gives an earlier failover.
    ///
    /// Default: `"3m"`
    disk_timeout: Option<Text<Duration>>,
}

/// The form that enters hashes. That of a mirrored volume is fixed by earlier releases. The others
/// have an empty string in place of the partition, whose name is never empty, so forms differ.
impl Serialize for Volume {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self { name, mount, store, timeouts, .. } = self;
        match store {
            _ if *timeouts != [DEFAULT_START_TIMEOUT, DEFAULT_STOP_TIMEOUT] => {
                (name, "", "", store, mount, timeouts).serialize(to)
            }
            VolumeStorage::Mirrored(partition, compare) => {
                (name, partition, mount, compare).serialize(to)
            }
            _ => (name, "", store, mount).serialize(to),
        }
    }
}

impl Choice for FileSystem {
    const WHAT: &'static str = "a supported file system";
    const WORDS: &'static [(&'static str, Self)] = &[("ext4", Self::Ext4), ("xfs", Self::Xfs)];
}

impl Parse for BootDisk {
    const WHAT: &'static str = "a size in quotes such as \"100G\", or \"all\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        if text == "all" {
            return Ok(Self::All);
        }
        let help = "write a whole number and M or G, from \"16M\" on, or \"all\"";
        match size::Size::parse(text) {
            Ok(size::Size(bytes)) if bytes >= MIN_BOOT_DISK_SIZE => Ok(Self::Bytes(bytes)),
            Ok(_) => Err(ParseError::new(format!("{text} is too small for a volume"), help)),
            Err(error) => Err(ParseError { help: Some(help.into()), ..error }),
        }
    }
}

/// The values of `compare`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CompareInterval {
    Never,
    Days(u32),
}

impl Parse for CompareInterval {
    const WHAT: &'static str = "a number of days, or \"never\" in quotes";
    fn parse(text: &str) -> Result<Self, ParseError> {
        match text {
            "never" => Ok(Self::Never),
            _ => Err(ParseError::new(
                format!("\"{text}\" is not a number of days"),
                "write a number without quotes and without a unit, such as 30, or \"never\"",
            )),
        }
    }
    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        let days = u32::try_from(number).ok().filter(|days| (1..=COMPARE_MAX).contains(days));
        Some(days.map(Self::Days).ok_or_else(|| {
            ParseError::new(
                format!("the replicas cannot be compared every {number} days"),
                format!("write 1 to {COMPARE_MAX}, or \"never\" in quotes"),
            )
        }))
    }
}

/// Checks all `[[volume]]` and `[[sync]]` tables, and adds them to `all`.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    (tables, synced): (Vec<Entry<Table>>, Vec<Entry<sync::Table>>),
    nodes: &Nodes,
    all: &mut Resources,
) {
    let places =
        tables.iter().map(|table| &table.span).chain(synced.iter().map(|table| &table.span));
    let what = if synced.is_empty() { "volumes" } else { "volumes and synced directories" };
    refuse_too_many(sink, what, &places.cloned().collect::<Vec<_>>(), VOLUMES);
    let mut partitions = UniqueValues::new();
    let own = nodes.list.iter().flat_map(|node| [&node.state_partition, &node.heartbeat_partition]);
    for name in own.flatten() {
        partitions.insert(name.get_ref().0.clone(), name.span());
    }
    for Entry { value: table, .. } in tables {
        let name = take_parsed(sink, table.name);
        let partition = take_parsed(sink, table.partition);
        let file_system = match table.file_system {
            Some(text) => take_parsed(sink, text).map(Spanned::into_inner),
            None => Some(FileSystem::default()),
        };
        let mount = take_parsed(sink, table.mount);
        let shared = table.shared.filter(|shared| *shared.get_ref());
        if let Some((shared, compare)) = shared.as_ref().zip(table.compare.as_ref()) {
            sink.error(compare, "a shared volume has no replicas to compare")
                .see(shared, "the volume is on one disk")
                .help("remove `compare`");
        }
        if let Some((shared, timeout)) = shared.as_ref().zip(table.disk_timeout.as_ref()) {
            sink.error(timeout, "`disk_timeout` is for the disks of a mirrored volume")
                .see(shared, "the volume is on one disk")
                .help("remove `disk_timeout`");
        }
        if let Some((shared, size)) = shared.as_ref().zip(table.boot_disk.as_ref()) {
            sink.error(size, "a shared volume cannot be on a node's boot disk")
                .see(shared, "the volume is on a disk that all nodes reach")
                .help("remove `boot_disk`; `kodo disk use` makes the partition");
        }
        let boot_disk = table.boot_disk.and_then(|size| take_parsed(sink, size));
        let disk_timeout = read_timeout(sink, table.disk_timeout, "disk_timeout", &DISK_TIMEOUTS);
        let compare = match table.compare {
            Some(text) => take_parsed(sink, text).map(Spanned::into_inner),
            None => Some(CompareInterval::Days(DEFAULT_COMPARE_DAYS)),
        };
        let timeouts = [
            read_timeout(sink, table.start_timeout, "start_timeout", &START_TIMEOUTS)
                .unwrap_or(DEFAULT_START_TIMEOUT),
            read_timeout(sink, table.stop_timeout, "stop_timeout", &STOP_TIMEOUTS)
                .unwrap_or(DEFAULT_STOP_TIMEOUT),
        ];
        if let Some(partition) = &partition {
            let first = partitions.insert(partition.get_ref().0.clone(), partition.span());
            check_partition_is_free(sink, partition, first);
        }
        if let Some(mount) = &mount {
            check_mount_point(sink, mount);
        }
        let (Some(name), Some(partition), Some(file_system), Some(mount), Some(compare)) =
            (name, partition, file_system, mount, compare)
        else {
            all.complete = false;
            continue;
        };
        let partition = Partition { name: partition.into_inner().0, file_system };
        let store = match compare {
            _ if shared.is_some() => VolumeStorage::Shared(partition),
            CompareInterval::Never => VolumeStorage::Mirrored(partition, None),
            CompareInterval::Days(days) => VolumeStorage::Mirrored(partition, Some(days)),
        };
        let durable = read_durable(sink, table.durable, &mount);
        let volume = add_volume(sink, all, name, mount, store, timeouts);
        volume.durable = durable;
        volume.lan_fallback = table.lan_fallback.unwrap_or(true);
        volume.disk_timeout = disk_timeout.unwrap_or(Volume::DISK_TIMEOUT);
        volume.boot_disk = boot_disk.map(Spanned::into_inner);
    }
    sync::read(sink, synced, all);
}

/// Reads `durable`, without the directories that are inside others.
fn read_durable(
    sink: &mut DiagnosticSink<'_>,
    list: Option<Vec<Text<RootPath>>>,
    mount: &Spanned<RootPath>,
) -> Vec<String> {
    let places = take_all(sink, list);
    let top = &mount.get_ref().0;
    refuse_too_many(
        sink,
        "durable directories",
        &places.iter().map(Spanned::span).collect::<Vec<_>>(),
        DURABLE_MAX,
    );
    for place in places.iter().filter(|place| !is_within(&place.get_ref().0, top)) {
        let help = format!(
            "write a directory such as \"{top}/uploads\"; a service's `persistent` links other paths to it"
        );
        sink.error(place, format!("{} is not on the volume", place.get_ref().0))
            .see(mount, "the volume is mounted here")
            .help(help);
    }
    let paths: BTreeSet<_> = places.into_iter().map(|place| place.into_inner().0).collect();
    let is_outermost =
        |path: &&String| paths.iter().all(|other| other == *path || !is_within(path, other));
    paths.iter().filter(is_outermost).cloned().collect()
}

/// Reads the timeout `key`, and reports an error if it is outside `bounds`.
fn read_timeout(
    sink: &mut DiagnosticSink<'_>,
    text: Option<Text<Duration>>,
    key: &str,
    bounds: &RangeInclusive<Duration>,
) -> Option<Duration> {
    let value = take_parsed(sink, text?)?;
    if !bounds.contains(value.get_ref()) {
        sink.error(
            &value,
            format!("`{key}` {} is out of range for a volume", ExactDuration(*value.get_ref())),
        )
        .help(format!(
            "write {} to {}",
            ExactDuration(*bounds.start()),
            ExactDuration(*bounds.end())
        ));
    }
    Some(value.into_inner())
}

/// Adds a volume with default settings to `all`, and returns it. `timeouts` are those of start and
/// stop.
fn add_volume<'a>(
    sink: &mut DiagnosticSink<'_>,
    all: &'a mut Resources,
    name: Spanned<Name>,
    mount: Spanned<RootPath>,
    store: VolumeStorage,
    timeouts: [Duration; 2],
) -> &'a mut Volume {
    let position = all.volumes.len();
    all.register(sink, &name, Member::Volume(position));
    all.volume_mounts.push(mount.span());
    all.volumes.push(Volume {
        name: name.into_inner().0,
        mount: mount.into_inner().0,
        store,
        timeouts,
        durable: Vec::new(),
        lan_fallback: true,
        disk_timeout: Volume::DISK_TIMEOUT,
        boot_disk: None,
    });
    &mut all.volumes[position]
}

/// Refuses a port of a service or the API that a volume needs.
pub(crate) fn refuse_replication_port(
    sink: &mut DiagnosticSink<'_>,
    all: &Resources,
    port: u16,
    place: &Range<usize>,
) {
    let mut copied = (0..all.volumes.len()).filter(|at| !all.volumes[*at].is_shared());
    if let Some(at) = copied.find(|at| replication::port(*at) == port) {
        sink.error(place, format!("port {port} is already in use"))
            .see(all.name(Member::Volume(at)), "this volume uses it for replication")
            .because("services and the API listen on every address of their node")
            .help("write another `port`");
    }
}

/// Refuses a partition that something else needs. `first` is the place where it was named before.
fn check_partition_is_free(
    sink: &mut DiagnosticSink<'_>,
    partition: &Spanned<PartitionName>,
    first: Option<Range<usize>>,
) {
    let name = &partition.get_ref().0;
    if IMAGE_PARTITIONS.contains(&name.as_str()) {
        sink.error(partition, format!("the partition {name} is reserved"))
            .because("it is a partition of `kodo.img`, from which nodes boot")
            .help(
                "write another name, such as \"data\"; with `boot_disk`, the nodes make that partition",
            );
    } else if let Some(first) = first {
        sink.error(partition, format!("the partition {name} is already in use"))
            .see(first, "it is named here")
            .because("a volume uses its whole partition, and would overwrite the other data")
            .help("create a separate partition with a unique name for each volume");
    }
}

/// Refuses a directory that a service needs for something else.
fn check_mount_point(sink: &mut DiagnosticSink<'_>, mount: &Spanned<RootPath>) {
    let path = mount.get_ref().0.as_str();
    let provided = NODE_DIRECTORIES.into_iter().find(|own| is_within(path, own));
    let why = match provided {
        _ if path == "/" => "the service's own program is there".to_owned(),
        Some(own) => format!("the node provides {own} to every service"),
        None if PROGRAM_DIRECTORIES.contains(&path) => {
            "the volume would hide the programs, libraries or settings that are there".to_owned()
        }
        None => return,
    };
    sink.error(mount, format!("a volume cannot be mounted at {path}"))
        .because(why)
        .help("write a dedicated data directory, such as \"/data\" or \"/var/lib/NAME\"");
}

/// A volume with its file, which says on which nodes it is and what their images contain.
pub(crate) struct VolumeInFile<'c> {
    file: &'c Cluster,
    volume: &'c Volume,
    position: usize,
}

impl<'c> VolumeInFile<'c> {
    pub(crate) fn all(file: &'c Cluster) -> Vec<Self> {
        let volumes = file.volumes.iter().enumerate();
        volumes.map(|(position, volume)| Self { file, volume, position }).collect()
    }
}

impl NamedTable for VolumeInFile<'_> {
    fn name(&self) -> &str {
        &self.volume.name
    }

    fn summary(&self) -> String {
        let mount = &self.volume.mount;
        match self.volume.partition() {
            Some(partition) => {
                format!(
                    "{} on the partition {}, at {mount}",
                    partition.file_system.name(),
                    partition.name
                )
            }
            None => format!("a synced directory at {mount}"),
        }
    }

    /// A node has the volumes with which it was started.
    fn added(&self) -> ChangeCost {
        ChangeCost::Images
    }

    fn rows(&self, _: Option<&Self>) -> Vec<Row> {
        let Volume {
            name: _,
            mount,
            durable,
            lan_fallback,
            disk_timeout,
            boot_disk,
            store,
            timeouts,
        } = self.volume;
        let [start, stop] = timeouts;
        let partition = self.volume.partition();
        let (compare, size) = match store {
            VolumeStorage::Mirrored(_, compare) => (*compare, None),
            VolumeStorage::Shared(_) => (None, None),
            VolumeStorage::Synced(bytes) => (None, Some(size::format_size(*bytes))),
        };
        let boot_disk = boot_disk.map(|size| match size {
            BootDisk::All => "all".to_owned(),
            BootDisk::Bytes(bytes) => size::format_size(bytes),
        });
        // A node sets its replicas up when it starts, and images have the directories for them.
        let images = ChangeCost::Images;
        let nodes = self.file.replica_nodes(self.position).map(|node| &self.file.nodes[node].name);
        let port = replication::port(self.position);
        vec![
            ("partition", images, or_none(&partition.map(|partition| &partition.name))),
            (
                "file_system",
                images,
                or_none(&partition.map(|partition| partition.file_system.name())),
            ),
            ("boot_disk", images, or_none(&boot_disk)),
            ("shared", images, self.volume.is_shared().to_string()),
            ("size", images, or_none(&size)),
            ("mount", images, mount.clone()),
            ("durable", images, comma_list(durable)),
            ("lan_fallback", images, lan_fallback.to_string()),
            ("compare", images, compare.map_or("never".to_owned(), |days| days.to_string())),
            ("start_timeout", images, ExactDuration(*start).to_string()),
            ("stop_timeout", images, ExactDuration(*stop).to_string()),
            ("disk_timeout", images, ExactDuration(*disk_timeout).to_string()),
            ("nodes", images, comma_list(nodes)),
            ("port", images, port.to_string()),
        ]
    }
}

/// The node's target for the volume at this position.
pub(crate) fn target(position: usize) -> ResourceTarget {
    ResourceTarget::Volume(VolumeId(id(position)))
}

impl Volume {
    /// The resource for the engine. If the hash changes, the volume was redefined and must be
    /// mounted anew.
    pub(crate) fn resource(&self, position: usize) -> engine::Resource {
        let mount = &self.mount;
        let port = replication::port(position);
        let (exclusivity, spec_hash) = match &self.store {
            VolumeStorage::Mirrored(partition, _) => {
                (engine::Exclusivity::Mirrored, spec_hash(&(partition, mount, port)))
            }
            store => (engine::Exclusivity::Seized, spec_hash(&(store, mount, port))),
        };
        engine::Resource {
            starts_early: false,
            name: fixed_string(&self.name),
            exclusivity,
            spec_hash,
            start_timeout: self.timeouts[0],
            stop_timeout: self.timeouts[1],
        }
    }
}
