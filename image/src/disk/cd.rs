//! BIOS boot code for disk and CD, and the CD's volume. The volume is an ISO 9660 file system with
//! one small file. Its boot catalogue (El Torito) names GRUB for BIOS and the partition for UEFI.

use crate::error::{Error, Result};

/// Start of the volume: the sixteenth sector of a CD.
pub(super) const VOLUME_START: u64 = 16 * BLOCK;
const BLOCK: u64 = 2048;
/// Size of GRUB's code for CDs, which comes before its code for disks, in sectors of 512 bytes.
const CD_CODE: u64 = 4;

/// The first sector of a disk: GRUB's code, with the place of its next part.
pub(super) fn boot_sector(code: &[u8], core: u64) -> Vec<u8> {
    // An MBR has 440 bytes for code. GRUB reads the sector of its next part at 0x5c.
    let mut sector = code[..code.len().min(440)].to_vec();
    sector.resize(440, 0);
    sector[0x5c..0x64].copy_from_slice(&(core / 512 + CD_CODE).to_le_bytes());
    // Removes a jump that skips GRUB's check of the drive number. Some BIOSes pass the number of a
    // floppy.
    sector[0x66..0x68].copy_from_slice(&[0x90, 0x90]);
    sector
}

/// GRUB's core image, patched with its own position: `offset` bytes from the start of the medium.
/// The same copy boots from a disk and from a CD.
pub(super) fn patched_core(image: &[u8], offset: u64) -> Result<Vec<u8>> {
    /// Where the image has the number of the first sector that it loads.
    const FIRST_SECTOR_AT: usize = 2548;
    let mut image = image.to_vec();
    let length = u32::try_from(image.len()).ok();
    let length = length
        .filter(|length| *length > 4096)
        .ok_or_else(|| Error::new("grub-mkimage made no loader for BIOS"))?;
    image.resize(image.len().next_multiple_of(4), 0);
    // The boot information table at offset 8. Its checksum covers everything from offset
    // 64.
    let (words, _) = image[64..].as_chunks::<4>();
    let words = words.iter().map(|word| u32::from_le_bytes(*word));
    let sum = words.fold(0_u32, u32::wrapping_add);
    let table = [block_number(VOLUME_START), block_number(offset), length, sum];
    for (n, word) in table.into_iter().enumerate() {
        image[8 + 4 * n..12 + 4 * n].copy_from_slice(&word.to_le_bytes());
    }
    // The code for disks is followed by the rest, which it reads in sectors of 512 bytes.
    let rest = offset / 512 + CD_CODE + 1;
    image[FIRST_SECTOR_AT..FIRST_SECTOR_AT + 8].copy_from_slice(&rest.to_le_bytes());
    Ok(image)
}

fn block_number(at: u64) -> u32 {
    u32::try_from(at / BLOCK).unwrap_or(u32::MAX)
}

/// The volume: three descriptors, the catalogue, two path tables, and the directories with the
/// configuration file that GRUB for UEFI reads.
pub(super) fn volume(size: u64, bios: u64, esp: [u64; 2], grub: &[u8]) -> Vec<u8> {
    let first = block_number(VOLUME_START);
    let at = |n: u32| first + n;
    let [catalogue, paths, root, efi, boot, file] = [3, 4, 6, 7, 8, 9].map(at);
    let length = u32::try_from(grub.len()).unwrap_or(u32::MAX);
    let directory = |own: u32, above: u32, name: &[u8], inside: u32, length: u32| {
        let itself = directory_record(&[0], own, 2048);
        let above = directory_record(&[1], above, 2048);
        [itself, above, directory_record(name, inside, length)].concat()
    };
    let blocks = [
        primary_descriptor(block_number(size), paths, root),
        boot_record(catalogue),
        descriptor(255),
        boot_catalogue(block_number(bios), block_number(esp[0]), esp[1] / 512),
        path_table([root, efi, boot].map(u32::to_le_bytes), u16::to_le_bytes),
        path_table([root, efi, boot].map(u32::to_be_bytes), u16::to_be_bytes),
        directory(root, root, b"EFI", efi, 2048),
        directory(efi, root, b"BOOT", boot, 2048),
        directory(boot, efi, b"GRUB.CFG;1", file, length),
        grub.to_vec(),
    ];
    let pad = |mut block: Vec<u8>| {
        block.resize(block.len().next_multiple_of(2048), 0);
        block
    };
    blocks.into_iter().flat_map(pad).collect()
}

/// The start of a volume descriptor: its type, the standard's identifier, and version 1.
fn descriptor(kind: u8) -> Vec<u8> {
    [&[kind][..], b"CD001", &[1]].concat()
}

/// A number in both byte orders, as ISO 9660 requires.
fn both_endian(number: u32) -> Vec<u8> {
    [number.to_le_bytes(), number.to_be_bytes()].concat()
}

fn both_endian_u16(number: u16) -> Vec<u8> {
    [number.to_le_bytes(), number.to_be_bytes()].concat()
}

/// The primary volume descriptor (ECMA-119, 8.4). The arguments are in blocks.
fn primary_descriptor(size: u32, paths: u32, root: u32) -> Vec<u8> {
    let spaces = |count: usize| vec![b' '; count];
    let mut volume = [
        descriptor(1),
        vec![0],
        spaces(32),
        b"KODO".to_vec(),
        spaces(28),
        vec![0; 8],
        both_endian(size),
        vec![0; 32],
        both_endian_u16(1), // number of discs
        both_endian_u16(1), // number of this disc
        both_endian_u16(2048),
        both_endian(34), // bytes of a path table
        paths.to_le_bytes().to_vec(),
        vec![0; 4],
        (paths + 1).to_be_bytes().to_vec(),
        vec![0; 4],
        directory_record(&[0], root, 2048),
        spaces(623),
    ]
    .concat();
    for _ in 0..4 {
        // no date
        volume.extend([b'0'; 16]);
        volume.push(0);
    }
    volume.push(1);
    volume
}

/// The El Torito boot record, which points to the boot catalogue.
fn boot_record(catalogue: u32) -> Vec<u8> {
    let mut record = [descriptor(0), b"EL TORITO SPECIFICATION".to_vec()].concat();
    record.resize(0x47, 0);
    record.extend(catalogue.to_le_bytes());
    record
}

/// The El Torito boot catalogue, with one entry for BIOS and one for UEFI.
fn boot_catalogue(bios: u32, esp: u32, esp_sectors: u64) -> Vec<u8> {
    let start = |sectors: u16, at: u32| {
        // Bootable, without emulation.
        let mut entry = vec![0x88, 0, 0, 0, 0, 0];
        entry.extend(sectors.to_le_bytes());
        entry.extend(at.to_le_bytes());
        entry.resize(32, 0);
        entry
    };
    // The sum of all words must be zero: 1 + 0x55aa + this one.
    let mut first = vec![1];
    first.resize(28, 0);
    first.extend(0xaa55_u16.wrapping_neg().wrapping_sub(1).to_le_bytes());
    first.extend([0x55, 0xaa]);
    // The header of the last section: for UEFI, with one entry.
    let mut more = vec![0x91, 0xef, 1, 0];
    more.resize(32, 0);
    let sectors = u16::try_from(esp_sectors).unwrap_or(u16::MAX);
    [first, start(4, bios), more, start(sectors, esp)].concat()
}

/// The path table: all directories, each with the number of its parent.
fn path_table(at: [[u8; 4]; 3], number: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let names: [&[u8]; 3] = [&[0, 0], b"EFI\0", b"BOOT"];
    let line = |((name, at), above): ((&[u8], [u8; 4]), u16)| {
        let length = name.iter().filter(|byte| **byte != 0).count().max(1);
        let length = u8::try_from(length).unwrap_or(u8::MAX);
        [&[length, 0][..], &at, &number(above), name].concat()
    };
    let lines = names.into_iter().zip(at).zip([1, 1, 2]);
    lines.flat_map(line).collect()
}

/// A directory record. Names of directories have no version.
fn directory_record(name: &[u8], at: u32, length: u32) -> Vec<u8> {
    let size = u8::try_from((33 + name.len()).next_multiple_of(2)).unwrap_or(u8::MAX);
    // The file flags: 2 marks a directory.
    let kind = if name.contains(&b';') { 0 } else { 2 };
    let mut line = [
        vec![size, 0],
        both_endian(at),
        both_endian(length),
        vec![70, 1, 1, 0, 0, 0, 0], // 1 January 1970
        vec![kind, 0, 0],
        both_endian_u16(1),
        vec![u8::try_from(name.len()).unwrap_or(u8::MAX)],
        name.to_vec(),
    ]
    .concat();
    line.resize(usize::from(size), 0);
    line
}
