//! Joins kernel, initramfs and command line into one UEFI program: systemd's stub with three more
//! sections, named as its documentation requires. Under BIOS, GRUB reads kernel and initramfs by
//! their offset in the file.

use crate::error::{Error, Result};
use object::LittleEndian as LE;
use object::pe::{
    IMAGE_SCN_CNT_INITIALIZED_DATA, IMAGE_SCN_MEM_READ, ImageDosHeader, ImageNtHeaders64,
    ImageSectionHeader,
};
use object::{U16, U32, pod};

const SECTOR: usize = 512;
const PAGE: usize = 4096;

/// The program, with the first sector and the number of sectors of kernel and initramfs.
pub(super) struct Uki {
    pub(super) bytes: Vec<u8>,
    kernel: [usize; 2],
    initrd: [usize; 2],
}

impl Uki {
    /// GRUB's commands to boot it under BIOS.
    pub(super) fn bios(&self, append: &str) -> String {
        let ([kernel, kernels], [initrd, initrds]) = (self.kernel, self.initrd);
        format!("linux (uki){kernel}+{kernels} {append}\ninitrd (uki){initrd}+{initrds}\n")
    }
}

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
    for (name, content) in
        [(*b".cmdline", append.as_bytes()), (*b".linux\0\0", kernel), (*b".initrd\0", initrd)]
    {
        address = address.next_multiple_of(PAGE);
        bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
        let (start, length) = (bytes.len(), content.len().next_multiple_of(SECTOR));
        let number = |value: usize| {
            let value = u32::try_from(value).map_err(|_| {
                Error::new("the image is too large for UEFI").because("it has more than 4 GB")
            });
            value.map(|value| U32::new(LE, value))
        };
        let section = ImageSectionHeader {
            name,
            virtual_size: number(content.len())?,
            virtual_address: number(address)?,
            size_of_raw_data: number(length)?,
            pointer_to_raw_data: number(start)?,
            pointer_to_relocations: U32::default(),
            pointer_to_linenumbers: U32::default(),
            number_of_relocations: U16::default(),
            number_of_linenumbers: U16::default(),
            characteristics: U32::new(LE, IMAGE_SCN_CNT_INITIALIZED_DATA | IMAGE_SCN_MEM_READ),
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
        headers.optional_header.size_of_image = number(address.next_multiple_of(PAGE))?;
        places.push([start / SECTOR, length / SECTOR]);
    }
    let sections = u16::try_from(count).unwrap_or(u16::MAX);
    headers.file_header.number_of_sections = U16::new(LE, sections);
    headers.optional_header.check_sum = U32::default();
    bytes[at..at + size_of_val(&headers)].copy_from_slice(pod::bytes_of(&headers));
    Ok(Uki { bytes, kernel: places[1], initrd: places[2] })
}
