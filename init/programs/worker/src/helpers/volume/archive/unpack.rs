//! Unpacks a tar archive with its modes and numeric owners. An archive that would arrive incomplete
//! is refused, because it is about to replace a volume's files.

use std::error::Error as _;
use std::io::{BufReader, Error, ErrorKind, Read, Result};
use std::path::Path;

use kodo_sealed::archive::{Paths, Summary, unpacked_path};
use kodo_sealed::tar::Tar;
use tar::EntryType;

/// An archive ends with two blocks of zeroes. The parser reads the first.
const BLOCK: usize = 512;

/// Unpacks the entries at `paths`, and their parents.
pub(super) fn unpack(input: impl Read, into: &Path, paths: &Paths) -> Result<Summary> {
    let mut tar = Tar::new(input);
    tar.archive.set_preserve_permissions(true);
    tar.archive.set_preserve_ownerships(true);
    let mut entries = 0;
    for entry in tar.entries()? {
        let mut entry = entry.map_err(|error| match entries {
            _ if error.kind() == ErrorKind::FileTooLarge => error,
            0 => Error::other("this is not a tar archive; decompress a compressed one first"),
            _ => Error::other(format!("the archive is damaged after {entries} entries: {error}")),
        })?;
        let name = entry.path()?.into_owned();
        let refuse = |why: &str| Err(Error::other(format!("{name:?} {why}")));
        match entry.header().entry_type() {
            _ if !paths.touch(&unpacked_path(&name)) => continue,
            EntryType::XGlobalHeader => continue,
            EntryType::Regular
            | EntryType::Continuous
            | EntryType::GNUSparse
            | EntryType::Directory
            | EntryType::Symlink
            | EntryType::Link => {}
            _ => return refuse("is not a file, directory or link: leave it out of the archive"),
        }
        // The parser would store the map of such a file as its content.
        let mut keys = entry.pax_extensions()?.into_iter().flatten().flatten();
        if keys.any(|key| key.key_bytes().starts_with(b"GNU.sparse.")) {
            return refuse("is a sparse file in the pax format: use `tar --format=gnu`");
        }
        match entry.unpack_in(into) {
            Ok(true) => entries += u64::from(name.file_name().is_some()),
            Ok(false) => return refuse("leads out of the volume"),
            // The parser has no other sign of an input that ends within a file.
            Err(error) if cause(&error) == "failed to write entire file" => {
                return refuse("is incomplete: the archive is truncated");
            }
            Err(error) => return refuse(&format!("cannot be unpacked: {}", cause(&error))),
        }
    }
    expect_end(tar.into_inner())?;
    match entries {
        0 if paths.is_all() => Err(Error::other("the archive is empty")),
        0 => Err(Error::other(format!("the archive lacks {paths}"))),
        _ => Ok(Summary { entries, changed: false }),
    }
}

/// The parser takes the end of its input for the end of the archive, and ignores what follows that.
fn expect_end(rest: impl Read) -> Result<()> {
    let mut zeroes = 0;
    for byte in BufReader::new(rest).bytes() {
        if byte? != 0 {
            return Err(Error::other("the archive is damaged: it has data after its end"));
        }
        zeroes += 1;
    }
    if zeroes < BLOCK { Err(Error::other("the archive is truncated")) } else { Ok(()) }
}

/// The innermost error. The others only repeat the path.
fn cause(error: &Error) -> String {
    let causes = std::iter::successors(error.source(), |error| (*error).source());
    causes.last().map_or_else(|| error.to_string(), ToString::to_string)
}
