//! Reads kodo's own files back from a finished image.

use std::collections::BTreeMap;
use std::io::{self, Read};

use kodo_sealed::slot::{Label, PLACE};
use object::read::pe::PeFile64;
use object::{Object as _, ObjectSection as _};

/// The first bytes of an archive that is not compressed.
const CPIO_MAGIC: &[u8] = b"070701";
/// The first bytes of a UEFI program.
const PE_MAGIC: &[u8] = b"MZ";

/// The files of `/etc/kodo` in an image, and its certificates, by their paths.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Extracts the [`Files`] from the initramfs in the bytes of a slot.
pub fn of_slot(slot: &[u8]) -> io::Result<Files> {
    // The UEFI program is in one piece, and begins at a sector of the slot's file system.
    let starts = (0..slot.len()).step_by(512).filter(|at| slot[*at..].starts_with(PE_MAGIC));
    let initrd = starts.into_iter().find_map(|at| initrd_of(&slot[at..]));
    extract(initrd.ok_or_else(|| io::Error::other("it has no initramfs"))?)
}

/// The [`Files`] of a `kodo.img`, a `kodo.efi` or an initramfs. `None` for any other content.
pub(crate) fn of_any(content: &[u8]) -> Option<Files> {
    let slot = content.get(usize::try_from(PLACE).ok()?..).filter(|at| Label::read(at).is_some());
    match slot {
        Some(slot) => of_slot(slot).ok(),
        None if content.starts_with(PE_MAGIC) => extract(initrd_of(content)?).ok(),
        None if content.starts_with(CPIO_MAGIC) || is_zstd(content) => extract(content).ok(),
        None => None,
    }
}

fn is_zstd(content: &[u8]) -> bool {
    content.starts_with(&zstd::zstd_safe::MAGICNUMBER.to_le_bytes())
}

fn initrd_of(program: &[u8]) -> Option<&[u8]> {
    PeFile64::parse(program).ok()?.section_by_name(".initrd")?.data().ok()
}

/// Collects the [`Files`] from all archives of an initramfs.
fn extract(mut rest: &[u8]) -> io::Result<Files> {
    let mut files = BTreeMap::new();
    // Archives follow each other, compressed or not, with zeros in between.
    while let Some(start) = rest.iter().position(|byte| *byte != 0) {
        rest = &rest[start..];
        if rest.starts_with(CPIO_MAGIC) {
            unpack(&mut rest, &mut files)?;
        } else {
            let mut frame = zstd::Decoder::with_buffer(&mut rest)?.single_frame();
            unpack(&mut frame, &mut files)?;
            io::copy(&mut frame, &mut io::sink())?;
        }
    }
    Ok(files)
}

/// Reads one cpio archive to its end, and adds kodo's own files and all certificates to `files`.
fn unpack(mut archive: impl Read, files: &mut Files) -> io::Result<()> {
    loop {
        let mut entry = cpio::NewcReader::new(archive)?;
        let name = entry.entry().name().to_owned();
        let is_last = entry.entry().is_trailer();
        if name.starts_with("etc/kodo/") || kodo_config::files::is_certificate(&name) {
            entry.read_to_end(files.entry(name).or_default())?;
        }
        archive = entry.finish()?;
        if is_last {
            return Ok(());
        }
    }
}
