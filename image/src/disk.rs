//! `kodo.img`: one image that boots as a disk, a USB drive and a CD, by BIOS and by UEFI.
//!
//! ```text
//!  0         BIOS boot code, protective MBR, partition tables, volume of the CD
//!  1 MiB  1  kodo-bios   GRUB for BIOS, as disk and as CD
//!  2 MiB  2  kodo-esp    shim and GRUB for UEFI, and the choice of the slot (`grub.cfg`)
//! 10 MiB  3  kodo-boot   `env`: the good slot, the next one, and how many tries it has left
//! 11 MiB  4  kodo-a      a slot: the node's kernel, initramfs and command line as one program
//!         5  kodo-b      the other slot, empty at first
//!         6  kodo-state  operator settings and applied files
//! ```
//!
//! An update writes the inactive slot and two bytes of `env`, nothing else. Each part has its own
//! module: `fat`, `uki`, `tables`, `cd`, `loaders`. `layout` chooses the sizes, and
//! `install` writes the image to a real disk.

mod cd;
mod fat;
mod install;
mod layout;
mod loaders;
mod sign;
mod tables;
mod uki;

use std::io::{Seek, SeekFrom, Write};
use std::path::Path;

use fat::{Entry, Volume};
use kodo_config::cluster::Console;
use kodo_sealed::slot::{Label, PARAMETER, PLACE};
use sha2::{Digest, Sha256};
use tables::{Partition, PartitionType};

use crate::apt::Repository;
use crate::archive::{Tree, pack};
use crate::artefact::name;
use crate::cache::{Cache, make_directory, read};
use crate::error::{Error, Result};
use crate::hex::hex;
use crate::memory::{self, MinimumMemory};
use crate::plan::Plan;
use crate::private::{create_private, remove, write_private};
use crate::progress::Progress;

pub use install::InstallTarget;
pub use layout::Sizes;
use loaders::Loaders;
pub use sign::Keys;

const MIB: u64 = 1 << 20;
/// Start of the first partition.
const MARGIN: u64 = MIB;
const BIOS_SIZE: u64 = MIB;
const ESP_SIZE: u64 = 8 * MIB;
const ENV_SIZE: u64 = MIB;

const GRUB_CONFIG: &str = include_str!("disk/grub.cfg");
/// GRUB requires an environment block of exactly this size.
const ENV_BLOCK_SIZE: usize = 1024;

/// Options of `kodo.img`.
#[derive(Clone, Debug, Default)]
pub struct DiskImageOptions {
    /// The keys that sign it for Secure Boot, if any.
    pub keys: Option<Keys>,
    /// The sizes of its partitions.
    pub sizes: Sizes,
}

impl DiskImageOptions {
    /// Writes `kodo.img` beside the other files of the build, with the first initramfs. The second
    /// one is for machines that boot over the network. Returns the image's size.
    pub fn write(
        &self,
        out: &Path,
        (initrd, served): (&[u8], &[u8]),
        memory: MinimumMemory,
        plan: &Plan,
        repository: &Repository,
        progress: &mut dyn Progress,
    ) -> Result<u64> {
        let loaders = Loaders::fetch(repository, progress)?;
        let cache = repository.cache();
        progress.begin(&format!("write {}", name::DISK), None);
        let signed = |program: &[u8]| self.signed(program, cache);
        let kernel = read(&out.join(name::KERNEL))?;
        let digest = Sha256::new().chain_update(&kernel).chain_update(initrd);
        let image = &hex(&digest.finalize())[..16];
        let initrd = &with_description(initrd, image, memory)?;
        let served = with_description(served, image, memory)?;
        let append = format!("{} {PARAMETER}={image}", plan.command_line(None));
        // Build the program for slot a.
        let uki = uki::join(&loaders.stub, &append, &kernel, initrd)?;
        let bios = uki.bios_commands(&append);
        let uki = signed(&uki.bytes)?;
        // The file system is only as large as its files need, so it is valid in a slot of any disk.
        let content = (uki.len() as u64 + MIB / 2).next_multiple_of(MIB);
        let states = plan.state_partitions();
        let layout::Layout { slot, state } = self.sizes.layout(content, states.len() as u64)?;
        // Build the file systems, in the order of their partitions.
        let settings = initial_env();
        let script = grub_config(plan.image.console);
        let env = [Entry::File(*b"ENV        ", &settings)];
        let image_files =
            [Entry::File(*b"KODO    EFI", &uki), Entry::File(*b"BIOS    CFG", bios.as_bytes())];
        let mut volumes = [
            // Raw GRUB, without a file system.
            Volume::default(),
            self.esp(&signed(&loaders.shim)?, &signed(&loaders.grub)?, &script)?,
            Volume::new("KODO-BOOT", ENV_SIZE, &env)?,
            Volume::new("KODO-A", content, &image_files)?,
        ];
        Label::write(&mut volumes[3].bytes, image, &plan.signer);

        // Lay out the partitions, and write the file.
        let mut parts = vec![
            Partition::new("kodo-bios", PartitionType::Bios, BIOS_SIZE),
            Partition::new("kodo-esp", PartitionType::Efi, ESP_SIZE),
            Partition::new("kodo-boot", PartitionType::Data, ENV_SIZE),
            Partition::new("kodo-a", PartitionType::Data, slot),
            Partition::new("kodo-b", PartitionType::Data, slot),
        ];
        parts.extend(
            states.into_iter().map(|name| Partition::new(name, PartitionType::Data, state)),
        );
        let end = tables::place(&mut parts, MARGIN);
        let bios = parts[0].start;
        let esp = parts[1].start;
        assert_eq!(parts[3].start, PLACE, "`kodo update` looks there");
        let core = cd::patched_core(&loaders.core, bios)?;

        let path = out.join(name::DISK);
        let mut file = create_private(&path)?;
        let mut fill = || -> std::io::Result<()> {
            file.set_len(end)?;
            let mut put = |at: u64, bytes: &[u8]| {
                file.seek(SeekFrom::Start(at))?;
                file.write_all(bytes)
            };
            put(0, &cd::boot_sector(&loaders.boot, bios))?;
            put(cd::VOLUME_START, &cd::volume(end, bios, [esp, ESP_SIZE], &script))?;
            put(bios, &core)?;
            for (part, volume) in parts.iter().zip(&volumes) {
                put(part.start, &volume.bytes)?;
            }
            tables::write(&mut file, end, &parts, image).map_err(std::io::Error::other)
        };
        fill().map_err(|error| Error::file("write", &path, &error))?;
        let [slot, state] = [slot, state].map(crate::report::size);
        progress.end(&format!("slots of {slot}, state partition of {state}"));
        self.write_network(out, (&kernel, &served, &plan.network_command_line()), &loaders, cache)?;
        Ok(end)
    }

    /// Writes the files that `kodo boot-server` serves: one program for UEFI; for BIOS, GRUB, a
    /// script for iPXE, and the two files that they fetch.
    fn write_network(
        &self,
        out: &Path,
        (kernel, initrd, append): (&[u8], &[u8], &str),
        loaders: &Loaders,
        cache: &Cache,
    ) -> Result<()> {
        let directory = out.join(name::NETWORK);
        make_directory(&directory)?;
        // Slots written by an earlier update are older than this build.
        remove(&directory.join("slots"))?;
        let uki = uki::join(&loaders.stub, append, kernel, initrd)?;
        for (name, content) in [
            ("kodo.efi", self.signed(&uki.bytes, cache)?),
            ("kodo.pxe", loaders.network(append, cache)?),
            ("kodo.ipxe", loaders::ipxe_script(append).into_bytes()),
            ("vmlinuz", kernel.to_vec()),
            ("initrd", initrd.to_vec()),
        ] {
            write_private(&directory.join(name), &content)?;
        }
        Ok(())
    }

    /// The program, signed if there are keys.
    fn signed(&self, program: &[u8], cache: &Cache) -> Result<Vec<u8>> {
        match &self.keys {
            Some(keys) => keys.sign(program, cache),
            None => Ok(program.to_vec()),
        }
    }

    /// The EFI system partition: loaders, and the certificate to enrol.
    fn esp(&self, shim: &[u8], grub: &[u8], script: &[u8]) -> Result<Volume> {
        let boot = [Entry::File(*b"BOOTX64 EFI", shim), Entry::File(*b"GRUBX64 EFI", grub)];
        let debian = [Entry::File(*b"GRUB    CFG", script)];
        let efi =
            [Entry::Directory(*b"BOOT       ", &boot), Entry::Directory(*b"DEBIAN     ", &debian)];
        let mut root = vec![Entry::Directory(*b"EFI        ", &efi)];
        if let Some(keys) = &self.keys {
            root.push(Entry::File(*b"KODO    CER", &keys.enrolled));
        }
        Volume::new("KODO-ESP", ESP_SIZE, &root)
    }
}

/// The files with which a node boots others: GRUB for BIOS and UEFI, which fetches this kernel and
/// the initramfs that the node itself booted from.
pub fn served(
    kernel: Vec<u8>,
    append: &str,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<[(&'static str, Vec<u8>); 6]> {
    let loaders = Loaders::fetch(repository, progress)?;
    let cache = repository.cache();
    let script = loaders::script("(pxe)", append);
    Ok([
        ("vmlinuz", kernel),
        // Empty here: the node gets its own initramfs from the kernel and puts it here.
        ("initrd", Vec::new()),
        ("kodo.pxe", loaders.network(append, cache)?),
        ("kodo.ipxe", loaders::ipxe_script(append).into_bytes()),
        ("grub/grub.cfg", script.into_bytes()),
        ("kodo.efi", loaders.net),
    ])
}

/// Appends an archive to `initrd`, with the image's name and its minimum memory.
fn with_description(initrd: &[u8], image: &str, memory: MinimumMemory) -> Result<Vec<u8>> {
    let mut tree = Tree::default();
    tree.directory("etc/kodo", 0o700);
    tree.file(kodo_settings::image::NAME.trim_start_matches('/'), 0o600, image.into(), "kodo.img");
    let memory = serde_json::to_vec(&memory).map_err(|error| Error::new(error.to_string()))?;
    tree.file(memory::FILE, 0o600, memory, "kodo.img");
    Ok([initrd, &pack(&tree.to_cpio()?, 1)?].concat())
}

/// `grub.cfg` for this console.
fn grub_config(console: Console) -> Vec<u8> {
    let options = |Console { port, baud }| format!("serial --unit={port} --speed={baud}");
    let default = options(Console::default());
    assert!(GRUB_CONFIG.contains(&default), "grub.cfg sets up the default console");
    GRUB_CONFIG.replace(&default, &options(console)).into_bytes()
}

/// The first `env`: slot a is good, and no other slot is to be tried.
fn initial_env() -> Vec<u8> {
    let mut text = b"# GRUB Environment Block\ngood=a\nnext=\nleft=0\n".to_vec();
    text.resize(ENV_BLOCK_SIZE, b'#');
    text
}

/// Pseudo-random bytes that are the same in every build.
fn derived_bytes<const N: usize>(what: &str) -> [u8; N] {
    let digest = Sha256::digest(format!("kodo.img {what}"));
    std::array::from_fn(|n| digest[n])
}
