//! Limits for the files that a cluster file names. Archives are untrusted, and all of their content
//! ends in a node's memory.

/// Bytes of one service's root. Even a node with a gigabyte of memory is large.
pub(crate) const ROOT_BYTES: u64 = 512 << 20;
/// Bytes of one service's `files`, of a recipe's overlay, and of a `program`. An initramfs must lie
/// in the first 2 GB of memory.
pub(crate) const FILES_BYTES: u64 = 2 << 30;
/// Lines of a `.kodoignore`.
pub(crate) const IGNORE_LINES: usize = 1000;
/// Files, directories and links of one root, and of one service's `files`.
/// Debian's whole base system has a tenth of this.
pub(crate) const ROOT_ENTRIES: usize = 200_000;
/// Bytes of a path in a root. The kernel's limit is 4096, and `/srv/NAME` is added in front.
pub(crate) const PATH_BYTES: usize = 2048;
/// Layers of a container image; builders stop at 127.
pub(crate) const LAYERS: usize = 128;
/// Bytes of a container image's index, manifest or configuration.
pub(crate) const JSON_BYTES: u64 = 4 << 20;
/// Entries of a container image's own archive: a few for each layer.
pub(crate) const ARCHIVE_ENTRIES: usize = 4096;
/// Bytes of a container image's own archive after decompression, and of all its layers. Layers may
/// replace files of lower layers, so it may be larger than the root.
pub(crate) const ARCHIVE_BYTES: u64 = 4 * ROOT_BYTES;
/// Entries of all its layers together.
pub(crate) const LAYER_ENTRIES: usize = 4 * ROOT_ENTRIES;
/// Nested indexes before a manifest. Registries nest one.
pub(crate) const INDEX_DEPTH: usize = 4;
/// Objects (ELF files and scripts) whose dependencies are followed for one root.
pub(crate) const OBJECTS: usize = 8192;

const _: () = assert!(JSON_BYTES < ROOT_BYTES);
const _: () = assert!(PATH_BYTES + 64 < 4096);
