//! Writes to the kernel's log (`/dev/kmsg`) without allocating. It is the last place for messages
//! when everything else has failed. They survive a reset if the machine has pstore.
//! [`Records`] reads that log.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;

use crate::Result;

/// Importance of a line. PID 1 sets the console level so that only `Critical` is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Shown on the console: the last message before a reset.
    Critical,
    /// Kept in the kernel's ring buffer only.
    Quiet,
}

/// The kernel's log, open for writing.
#[derive(Debug)]
pub struct Kmsg {
    file: File,
}

impl Kmsg {
    /// Opens `/dev/kmsg`.
    pub fn open() -> Result<Kmsg> {
        let file =
            OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open("/dev/kmsg")?;
        Ok(Kmsg { file })
    }

    /// Writes one line, cut to 512 bytes. Errors are ignored, because there is no other place to
    /// report them.
    pub fn write(&self, severity: Severity, text: core::fmt::Arguments<'_>) {
        let level = match severity {
            Severity::Critical => "<2>",
            Severity::Quiet => "<6>",
        };
        let mut line = [0; 512];
        let mut room = &mut line[..];
        // If the line is full, the text is cut as intended.
        let _ = write!(room, "{level}kodo: {text}");
        let left = room.len();
        let _ = (&self.file).write(&line[..line.len() - left]);
    }
}

/// Opens the kernel's log for reading. Each read returns one record, and none waits.
pub fn reader() -> Result<File> {
    OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/kmsg")
}

/// The records that the kernel logs from now on. Iteration ends when there is none at present.
#[derive(Debug)]
pub struct Records(File);

impl Records {
    /// Opens `/dev/kmsg`.
    pub fn open() -> Result<Records> {
        let mut file = reader()?;
        file.seek(SeekFrom::End(0))?;
        Ok(Records(file))
    }
}

impl Iterator for Records {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        // The longest record: `Documentation/ABI/testing/dev-kmsg`.
        let mut record = [0; 8192];
        loop {
            match self.0.read(&mut record) {
                Ok(length @ 1..) => return Some(String::from_utf8_lossy(&record[..length]).into()),
                // Records were overwritten. The next read returns the oldest one that is left.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                _ => return None,
            }
        }
    }
}
