//! Finds static files safely, and streams them.
//!
//! Owns the only way to open a file: relative to the directory's descriptor, and the kernel refuses
//! paths that leave the directory. Reads are synchronous, because the files are in memory.

use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};

use http_body::{Body, Frame, SizeHint};
use hyper::body::Bytes;
use rustix::fs::{Mode, OFlags, ResolveFlags};

use super::limits;

/// The directory that is served.
#[derive(Debug)]
pub(crate) struct Directory(OwnedFd);

/// The result of a search for a name.
#[derive(Debug)]
pub(crate) enum FoundEntry {
    File(File, Metadata),
    Directory,
}

impl Directory {
    pub(crate) fn open(path: &Path) -> io::Result<Directory> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Directory(rustix::fs::open(path, flags, Mode::empty())?))
    }

    /// Finds a name in the directory. `None`: there is nothing that may be served.
    pub(crate) fn find(&self, name: &str) -> Option<FoundEntry> {
        // NONBLOCK: opening a FIFO must not wait for its writer.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOCTTY | OFlags::NONBLOCK;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
        let fd = rustix::fs::openat2(&self.0, name, flags, Mode::empty(), resolve).ok()?;
        let file = File::from(fd);
        let metadata = file.metadata().ok()?;
        if metadata.is_file() {
            Some(FoundEntry::File(file, metadata))
        } else {
            metadata.is_dir().then_some(FoundEntry::Directory)
        }
    }
}

/// The content type for a name's ending.
pub(crate) fn content_type(name: &str) -> &'static str {
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    match ending.to_ascii_lowercase().as_str() {
        "html" | "htm" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "txt" | "md" => "text/plain; charset=utf-8",
        "csv" => "text/csv; charset=utf-8",
        "ics" => "text/calendar; charset=utf-8",
        "vtt" => "text/vtt; charset=utf-8",
        "webmanifest" => "application/manifest+json",
        "atom" => "application/atom+xml",
        "rss" => "application/rss+xml",
        "zip" => "application/zip",
        "gz" => "application/gzip",
        "json" | "map" => "application/json",
        "xml" => "application/xml",
        "wasm" => "application/wasm",
        "pdf" => "application/pdf",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        "gif" => "image/gif",
        "webp" => "image/webp",
        "avif" => "image/avif",
        "ico" => "image/x-icon",
        "woff2" => "font/woff2",
        "woff" => "font/woff",
        "ttf" => "font/ttf",
        "otf" => "font/otf",
        "mp3" => "audio/mpeg",
        "m4a" => "audio/mp4",
        "ogg" | "opus" => "audio/ogg",
        "flac" => "audio/flac",
        "wav" => "audio/wav",
        "mp4" => "video/mp4",
        "webm" => "video/webm",
        _ => "application/octet-stream",
    }
}

/// The body of an answer.
#[derive(Debug)]
pub(crate) enum Content {
    /// All bytes at once; empty after they were sent.
    Whole(Bytes),
    /// A file, and the part of it that is still to be sent.
    File(File, Range<u64>),
}

impl Body for Content {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let chunk = match &mut *self {
            Content::Whole(bytes) if bytes.is_empty() => None,
            Content::Whole(bytes) => Some(Ok(std::mem::take(bytes))),
            Content::File(_, left) if left.is_empty() => None,
            Content::File(file, left) => Some(read(file, left)),
        };
        Poll::Ready(chunk.map(|chunk| chunk.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.left() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left())
    }
}

impl Content {
    fn left(&self) -> u64 {
        match self {
            Content::Whole(bytes) => bytes.len() as u64,
            Content::File(_, left) => left.end - left.start,
        }
    }
}

/// Reads the next chunk of `left`. Fails if the file has become shorter, so that the client
/// notices.
pub(crate) fn read(file: &File, left: &mut Range<u64>) -> io::Result<Bytes> {
    let wanted = usize::try_from(left.end - left.start).unwrap_or(usize::MAX);
    let mut chunk = vec![0; wanted.min(limits::CHUNK)];
    file.read_exact_at(&mut chunk, left.start)?;
    left.start += chunk.len() as u64;
    Ok(chunk.into())
}
