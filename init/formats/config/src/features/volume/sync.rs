//! `[[sync]]`: a directory in memory, which the other nodes of its group copy from the one that
//! runs the group.

use kodo_config_derive::Documented;
use serde::Deserialize;

use super::{DEFAULT_START_TIMEOUT, DEFAULT_STOP_TIMEOUT, add_volume, check_mount_point};
use crate::cluster::VolumeStorage;
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::take_parsed;
use crate::shared::entry::Entry;
use crate::shared::place::RootPath;
use crate::shared::resources::Resources;
use crate::shared::size::{Size, format_size};
use crate::shared::value::{Name, Text};

/// The default `size`.
const DEFAULT_SIZE: u64 = 64 << 20;
/// A new active node must be able to copy all of it within the start timeout.
const SIZES: core::ops::RangeInclusive<u64> = 1 << 20..=2 << 30;

/// A directory in memory that is [copied to the other nodes](../configure/sync.md) of its group. It
/// counts towards the limits on volumes, and is listed in the group's `members` like a volume.
///
/// Change: image
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    name: Text<Name>,
    /// The directory where the services of its group see it.
    mount: Text<RootPath>,
    /// The maximum total size of its files, from `"1M"` to `"2G"`.
    ///
    /// Default: `"64M"`
    size: Option<Text<Size>>,
}

/// Checks all `[[sync]]` tables, and adds each to `all` as a volume in memory.
pub(super) fn read(sink: &mut DiagnosticSink<'_>, tables: Vec<Entry<Table>>, all: &mut Resources) {
    for Entry { value: table, .. } in tables {
        let name = take_parsed(sink, table.name);
        let mount = take_parsed(sink, table.mount).inspect(|mount| check_mount_point(sink, mount));
        let size = table.size.and_then(|size| take_parsed(sink, size));
        if let Some(size) = size.as_ref().filter(|size| !SIZES.contains(&size.get_ref().0)) {
            let [least, most] = [*SIZES.start(), *SIZES.end()].map(format_size);
            sink.error(
                size,
                format!("a synced directory cannot have {}", format_size(size.get_ref().0)),
            )
            .because("it is kept in the memory of every node, and a booting node copies all of it")
            .help(format!("write \"{least}\" to \"{most}\"; for more, use a `[[volume]]`"));
        }
        let store = VolumeStorage::Synced(size.map_or(DEFAULT_SIZE, |size| size.get_ref().0));
        match name.zip(mount) {
            Some((name, mount)) => {
                _ = add_volume(
                    sink,
                    all,
                    name,
                    mount,
                    store,
                    [DEFAULT_START_TIMEOUT, DEFAULT_STOP_TIMEOUT],
                );
            }
            None => all.complete = false,
        }
    }
}
