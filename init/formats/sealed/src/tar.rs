//! Reads tar archives from outside: volume archives, container images and their layers.
//!
//! The parser keeps long names, pax records and the maps of sparse files in memory, whatever size
//! the archive declares for them. This reader limits the bytes between the contents of two entries.

use std::cell::Cell;
use std::io::{Error, ErrorKind, Read, Result, Seek, SeekFrom};
use std::rc::Rc;

use tar::{Archive, Entries, Entry};

/// Bytes of the headers of one entry. The map of a sparse file with 100,000 holes has 2.4 MB.
pub const HEADERS: u64 = 4 << 20;

/// A tar archive. Headers beyond [`HEADERS`] are an error of the kind [`ErrorKind::FileTooLarge`].
pub struct Tar<R: Read> {
    /// The parser, for its settings.
    pub archive: Archive<HeaderLimitedReader<R>>,
    end: Rc<Cell<u64>>,
}

/// The input of the parser.
#[derive(Debug)]
pub struct HeaderLimitedReader<R> {
    input: R,
    position: u64,
    /// The position by which the next entry's content must have begun.
    end: Rc<Cell<u64>>,
}

impl<R: Read> Tar<R> {
    /// An archive that begins at the first byte of `input`.
    pub fn new(input: R) -> Tar<R> {
        let end = Rc::new(Cell::new(HEADERS));
        Tar {
            archive: Archive::new(HeaderLimitedReader { input, position: 0, end: Rc::clone(&end) }),
            end,
        }
    }

    /// The entries, in their order.
    ///
    /// # Errors
    /// If entries were read before.
    pub fn entries(
        &mut self,
    ) -> Result<impl Iterator<Item = Result<Entry<'_, HeaderLimitedReader<R>>>>> {
        Ok(allow_contents(self.archive.entries()?, &self.end))
    }

    /// The rest of the input.
    pub fn into_inner(self) -> R {
        self.archive.into_inner().input
    }
}

impl<R: Read + Seek> Tar<R> {
    /// Like [`Tar::entries`], but contents that the caller does not read are skipped.
    ///
    /// # Errors
    /// As [`Tar::entries`].
    pub fn entries_with_seek(
        &mut self,
    ) -> Result<impl Iterator<Item = Result<Entry<'_, HeaderLimitedReader<R>>>>> {
        Ok(allow_contents(self.archive.entries_with_seek()?, &self.end))
    }
}

/// Moves `end` past the content of each entry, and the headers of the next one.
fn allow_contents<'a, R: Read>(
    entries: Entries<'a, R>,
    end: &'a Cell<u64>,
) -> impl Iterator<Item = Result<Entry<'a, R>>> {
    entries.map(|entry| {
        let mut entry = entry?;
        // A sparse file is larger than its content, and its map lies after its position.
        let stored = if entry.header().entry_type().is_gnu_sparse() {
            // The parser would prefer that size, and does not show it. No program writes both.
            let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
            if records.any(|record| record.key_bytes() == b"size") {
                return Err(Error::other("a sparse file has two sizes"));
            }
            entry.header().entry_size()?.saturating_add(HEADERS)
        } else {
            entry.size()
        };
        end.set(entry.raw_file_position().saturating_add(stored).saturating_add(HEADERS));
        Ok(entry)
    })
}

impl<R: Read> Read for HeaderLimitedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let left = self.end.get().saturating_sub(self.position);
        if left == 0 {
            let why = format!("the headers of an entry have more than {} MB", HEADERS >> 20);
            return Err(Error::new(ErrorKind::FileTooLarge, why));
        }
        let count = self.input.by_ref().take(left).read(buffer)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl<R: Seek> Seek for HeaderLimitedReader<R> {
    fn seek(&mut self, to: SeekFrom) -> Result<u64> {
        self.position = self.input.seek(to)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Cursor};

    use tar::{Builder, EntryType, Header};

    use super::*;

    fn header(kind: EntryType, size: u64) -> Header {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_cksum();
        header
    }

    #[test]
    fn endless_header_is_refused_also_after_a_large_file() {
        let mut builder = Builder::new(Vec::new());
        let content = io::repeat(1).take(3 * HEADERS);
        builder.append(&header(EntryType::Regular, 3 * HEADERS), content).unwrap();
        let file = builder.get_ref().clone();
        for kind in [EntryType::GNULongName, EntryType::GNULongLink, EntryType::XHeader] {
            let start = [&file[..], header(kind, 1 << 40).as_bytes()].concat();
            let mut tar = Tar::new(Cursor::new(start).chain(io::repeat(b'a')));
            let mut entries = tar.entries().unwrap();
            let read = io::copy(&mut entries.next().unwrap().unwrap(), &mut io::sink());
            assert_eq!(read.unwrap(), 3 * HEADERS);
            let error = entries.next().unwrap().err().unwrap();
            assert_eq!(error.kind(), ErrorKind::FileTooLarge, "{kind:?}");
        }
    }
}
