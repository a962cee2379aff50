//! Joins kernel, initramfs and command line into one UEFI program: systemd's stub with three more
//! sections, named as its documentation requires, and a fourth with a new entry point. Under BIOS,
//! GRUB reads kernel and initramfs by their offset in the file.

use crate::error::{Error, Result};
use object::LittleEndian as LE;
use object::pe::{
    IMAGE_SCN_CNT_CODE, IMAGE_SCN_CNT_INITIALIZED_DATA, IMAGE_SCN_MEM_EXECUTE, IMAGE_SCN_MEM_READ,
    ImageDosHeader, ImageNtHeaders64, ImageSectionHeader,
};
use object::{U16, U32, pod};

const SECTOR: usize = 512;
const PAGE: usize = 4096;

/// Machine code that runs before the stub's entry point. It sets `LoadOptionsSize` of this program
/// to 0 (UEFI 2.10, section 9.1). Without Secure Boot, the stub would replace the built-in command
/// line with any options that its loader passes, and iPXE always passes the file's name.
const DROP_OPTIONS: [&[u8]; 13] = [
    &[0x51, 0x52],             // push rcx (the image's handle); push rdx (the system table)
    &[0x48, 0x83, 0xec, 0x28], // sub rsp, 0x28
    &[0x48, 0x8b, 0x42, 0x60], // mov rax, [rdx + BootServices]
    &[0x48, 0x8d, 0x15, 0xdf, 0xff, 0xff, 0xff], // lea rdx, [LOADED_IMAGE, just before this code]
    &[0x4c, 0x8d, 0x44, 0x24, 0x20], // lea r8, [rsp + 0x20]
    &[0xff, 0x90, 0x98, 0, 0, 0], // call [rax + HandleProtocol]
    &[0x48, 0x85, 0xc0],       // test rax, rax
    &[0x75, 0x09],             // jnz past the next two instructions
    &[0x48, 0x8b, 0x44, 0x24, 0x20], // mov rax, [rsp + 0x20]
    &[0x83, 0x60, 0x30, 0],    // and dword [rax + LoadOptionsSize], 0
    &[0x48, 0x83, 0xc4, 0x28], // add rsp, 0x28
    &[0x5a, 0x59],             // pop rdx; pop rcx
    &[0xe9],                   // jmp, by the distance that follows
];
/// The GUID of `EFI_LOADED_IMAGE_PROTOCOL`.
const LOADED_IMAGE: [u8; 16] = 0x3b72_69c9_a000_3f8e_11d2_9562_5b1b_31a1_u128.to_le_bytes();

/// The program, with the first sector and the number of sectors of kernel and initramfs.
pub(super) struct Uki {
    pub(super) bytes: Vec<u8>,
    kernel: [usize; 2],
    initrd: [usize; 2],
}

impl Uki {
    /// GRUB's commands to boot it under BIOS.
    pub(super) fn bios_commands(&self, append: &str) -> String {
        let [kernel, kernel_sectors] = self.kernel;
        let [initrd, initrd_sectors] = self.initrd;
        format!(
            "linux (uki){kernel}+{kernel_sectors} {append}\ninitrd (uki){initrd}+{initrd_sectors}\n"
        )
    }
}

/// Builds the program: appends the sections to a copy of the stub, and updates its headers.
pub(super) fn join(stub: &[u8], append: &str, kernel: &[u8], initrd: &[u8]) -> Result<Uki> {
    let damaged = |why: &str| Error::new("cannot use systemd's stub").because(why.to_owned());
    let mut bytes = stub.to_vec();
    let head = ImageDosHeader::parse(stub).map_err(|error| damaged(&error.to_string()))?;
    let at = head.nt_headers_offset() as usize;
    let headers = stub.get(at..).and_then(|rest| pod::from_bytes(rest).ok());
    let (headers, _) = headers.ok_or_else(|| damaged("it has no headers"))?;
    let mut headers: ImageNtHeaders64 = *headers;
    let file = headers.file_header;
    let table = at + 4 + size_of_val(&file) + usize::from(file.size_of_optional_header.get(LE));
    let mut count = usize::from(file.number_of_sections.get(LE));
    let sections = stub.get(table..);
    let sections = sections.and_then(|rest| pod::slice_from_bytes(rest, count).ok());
    let (sections, _) = sections.ok_or_else(|| damaged("its list of sections is cut off"))?;
    let end =
        |header: &ImageSectionHeader| header.virtual_address.get(LE) + header.virtual_size.get(LE);
    let mut address = sections.iter().map(end).max().unwrap_or(0) as usize;
    let mut places = Vec::new();
    let entry = entry_section(
        address.next_multiple_of(PAGE),
        &mut headers.optional_header.address_of_entry_point,
    )?;
    for (name, content, kind) in [
        (*b".entry\0\0", &entry[..], IMAGE_SCN_CNT_CODE | IMAGE_SCN_MEM_EXECUTE),
        (*b".cmdline", append.as_bytes(), IMAGE_SCN_CNT_INITIALIZED_DATA),
        (*b".linux\0\0", kernel, IMAGE_SCN_CNT_INITIALIZED_DATA),
        (*b".initrd\0", initrd, IMAGE_SCN_CNT_INITIALIZED_DATA),
    ] {
        address = address.next_multiple_of(PAGE);
        bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
        let start = bytes.len();
        let length = content.len().next_multiple_of(SECTOR);
        let section = ImageSectionHeader {
            name,
            virtual_size: pe_field(content.len())?,
            virtual_address: pe_field(address)?,
            size_of_raw_data: pe_field(length)?,
            pointer_to_raw_data: pe_field(start)?,
            pointer_to_relocations: U32::default(),
            pointer_to_linenumbers: U32::default(),
            number_of_relocations: U16::default(),
            number_of_linenumbers: U16::default(),
            characteristics: U32::new(LE, kind | IMAGE_SCN_MEM_READ),
        };
        let line = table + count * size_of_val(&section);
        let room = headers.optional_header.size_of_headers.get(LE) as usize;
        if line + size_of_val(&section) > room.min(stub.len()) {
            return Err(damaged("its list of sections is full"));
        }
        bytes[line..line + size_of_val(&section)].copy_from_slice(pod::bytes_of(&section));
        bytes.extend_from_slice(content);
        bytes.resize(start + length, 0);
        address += content.len();
        count += 1;
        headers.optional_header.size_of_image = pe_field(address.next_multiple_of(PAGE))?;
        places.push([start / SECTOR, length / SECTOR]);
    }
    let sections = u16::try_from(count).unwrap_or(u16::MAX);
    headers.file_header.number_of_sections = U16::new(LE, sections);
    headers.optional_header.check_sum = U32::default();
    bytes[at..at + size_of_val(&headers)].copy_from_slice(pod::bytes_of(&headers));
    Ok(Uki { bytes, kernel: places[2], initrd: places[3] })
}

/// Builds the section with [`DROP_OPTIONS`], to be loaded at `address`. Sets `entry_point` to that
/// code, which ends with a jump to the old entry point.
fn entry_section(address: usize, entry_point: &mut U32<LE>) -> Result<Vec<u8>> {
    let mut section = [&LOADED_IMAGE[..], &DROP_OPTIONS.concat()].concat();
    let end = pe_field(address + section.len() + size_of::<u32>())?;
    section.extend(entry_point.get(LE).wrapping_sub(end.get(LE)).to_le_bytes());
    *entry_point = pe_field(address + LOADED_IMAGE.len())?;
    Ok(section)
}

/// Converts a size or an address to a 32-bit field of a PE header.
fn pe_field(value: usize) -> Result<U32<LE>> {
    let too_large =
        |_| Error::new("the image is too large for UEFI").because("it has more than 4 GB");
    Ok(U32::new(LE, u32::try_from(value).map_err(too_large)?))
}
