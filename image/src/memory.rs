//! The least memory with which a machine boots an image, and runs a small service.

use serde::{Deserialize, Serialize};

use crate::archive::Tree;
use crate::kernel::{self, Kernel};

/// The file of a `kodo.img` that has its [`MinimumMemory`], as JSON.
pub const FILE: &str = "etc/kodo/memory";

/// Lifts the limits of the root file system, which are otherwise half of the memory, and a file for
/// each 8 kB.
pub(crate) const ROOTFS_PARAMETER: &str = "initramfs_options=size=0,nr_inodes=16m";

/// Bytes that Debian's kernel, PID 1, its helpers and a small service use.
const SYSTEM: u64 = 88_000_000;
/// The same with the kernel that is compiled with our own options.
const TUNED_SYSTEM: u64 = 60_000_000;
/// Bytes that Debian's kernel does not report as memory, besides its table of pages.
const UNREPORTED: u64 = 56_000_000;
/// That table takes this part of the memory.
const PAGE_TABLE_PART: u64 = 64;
/// That table and the index of the files' pages add this part to what the files need.
const OVERHEAD_PART: u64 = 32;
/// Bytes that the kernel keeps free for huge pages. It does so from 512 MB on, so with about these
/// bytes of files.
const KEPT_FREE: u64 = 80_000_000;
const KEPT_FREE_FROM: u64 = 400_000_000;
/// Bytes of the buffers for 32-bit devices, which a machine has from about this size on.
const BOUNCE_BUFFERS: u64 = 64 << 20;
const BOUNCE_BUFFERS_FROM: u64 = 2_000_000_000;
/// Bytes that UEFI firmware keeps while the system runs.
const UEFI_KEEPS: u64 = 40_000_000;
/// Bytes of the firmware and of the unpacked kernel while an image is loaded.
const UEFI_LOADING: u64 = 160_000_000;
/// Copies of an image while UEFI loads it: GRUB's, the loaded program, the stub's and the kernel's.
const UEFI_COPIES: u64 = 4;

/// The least installed memory for each way to boot, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MinimumMemory {
    /// By BIOS, or from `boot.json`.
    pub bios: u64,
    /// By UEFI.
    pub uefi: u64,
}

impl MinimumMemory {
    /// The minimum for these archives, which have `packed` bytes together. The kernel keeps the
    /// packed form until it has unpacked all files.
    pub(crate) fn of(
        source: &kernel::Source,
        kernel: &Kernel,
        packed: u64,
        trees: &[&Tree],
    ) -> Self {
        let system = match source {
            kernel::Source::Tuned => TUNED_SYSTEM,
            kernel::Source::Apt | kernel::Source::Deb(_) => SYSTEM,
        };
        let files: u64 = trees.iter().map(|tree| tree.resident_size()).sum();
        let root = if knows_parameter(kernel) { files } else { 2 * files };
        let kept_free = if root > KEPT_FREE_FROM { KEPT_FREE } else { 0 };
        let image = packed + root;
        let bios = system + image + image / OVERHEAD_PART + kept_free + bounce_buffers(image);
        let program = packed + kernel.bzimage().metadata().map_or(0, |file| file.len());
        MinimumMemory { bios, uefi: (bios + UEFI_KEEPS).max(UEFI_LOADING + UEFI_COPIES * program) }
    }
}

/// The most installed memory of a machine whose kernel reports so many bytes.
#[must_use]
pub fn installed(reported: u64, may_be_uefi: bool) -> u64 {
    let firmware = if may_be_uefi { UEFI_KEEPS } else { 0 };
    reported + reported / (PAGE_TABLE_PART - 1) + UNREPORTED + firmware + bounce_buffers(reported)
}

fn bounce_buffers(memory: u64) -> u64 {
    if memory > BOUNCE_BUFFERS_FROM { BOUNCE_BUFFERS } else { 0 }
}

/// Whether the kernel knows [`ROOTFS_PARAMETER`]. One from an old lock file may not.
fn knows_parameter(kernel: &Kernel) -> bool {
    let name = ROOTFS_PARAMETER.split_inclusive('=').next().unwrap_or_default();
    let elf = kernel.elf().and_then(|path| std::fs::read(path).ok());
    elf.is_some_and(|elf| memchr::memmem::find(&elf, name.as_bytes()).is_some())
}
