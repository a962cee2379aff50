//! Capture files, one per cable, for any packet analyser.
//!
//! Owns the classic pcap format with timestamps in nanoseconds (the magic number is from
//! draft-ietf-opsawg-pcap). Ignores write errors, because a full disk must not stop the traffic.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use super::flow::CableKind;
use crate::error::{Context, Result};

/// pcap with nanoseconds, in host byte order.
const MAGIC: u32 = 0xa1b2_3c4d;
const ETHERNET: u32 = 1;
/// LINKTYPE_USER0: a byte for the direction, then the bytes of a serial line.
const USER0: u32 = 147;
/// Longer frames are truncated.
const SNAP_LENGTH: u32 = 65_535;

/// Maximum size of a capture, so that a forgotten lab does not fill the disk.
const FILE_SIZE_MAX: u64 = 256 << 20;

#[derive(Debug)]
pub(super) struct Pcap {
    out: BufWriter<File>,
    serial: bool,
    written: u64,
}

impl Pcap {
    pub(super) fn create(path: &Path, medium: CableKind) -> Result<Self> {
        let serial = medium != CableKind::Ethernet;
        let file = File::create(path).context(format!("cannot create {}", path.display()))?;
        let mut out = BufWriter::with_capacity(64 * 1024, file);
        let link = if serial { USER0 } else { ETHERNET };
        let [version, sub_version] = [2u16, 4].map(u16::to_ne_bytes);
        let mut header = [&MAGIC.to_ne_bytes()[..], &version, &sub_version].concat();
        // Two reserved fields come first.
        for field in [0, 0, SNAP_LENGTH, link] {
            header.extend(field.to_ne_bytes());
        }
        let written = out.write_all(&header);
        written.context(format!("cannot write {}", path.display()))?;
        Ok(Self { out, serial, written: 0 })
    }

    /// Adds a frame, or serial bytes. `at` is the time since 1970, `from` the sending end.
    pub(super) fn add(&mut self, at: Duration, from: usize, data: &[u8]) {
        if self.written > FILE_SIZE_MAX {
            return;
        }
        let extra = usize::from(self.serial);
        let data = &data[..data.len().min(SNAP_LENGTH as usize - extra)];
        let len = u32::try_from(data.len() + extra).unwrap_or(SNAP_LENGTH);
        let seconds = u32::try_from(at.as_secs()).unwrap_or(u32::MAX);
        let mut header = Vec::with_capacity(17);
        for field in [seconds, at.subsec_nanos(), len, len] {
            header.extend(field.to_ne_bytes());
        }
        if self.serial {
            header.push(u8::from(from != 0));
        }
        self.written += (header.len() + data.len()) as u64;
        // A full disk must not stop the traffic. The file is then incomplete.
        let _ = self.out.write_all(&[&header, data].concat());
    }

    pub(super) fn flush(&mut self) {
        let _ = self.out.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_the_documented_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.pcap");
        let mut pcap = Pcap::create(&path, CableKind::Serial { baud: 9600 }).unwrap();
        pcap.add(Duration::new(5, 7), 1, b"abc");
        pcap.flush();
        let bytes = std::fs::read(&path).unwrap();
        let word = |at: usize| u32::from_ne_bytes(bytes[at..at + 4].try_into().unwrap());
        assert_eq!((word(0), word(16), word(20)), (MAGIC, SNAP_LENGTH, USER0));
        assert_eq!((word(24), word(28), word(32), word(36)), (5, 7, 4, 4));
        assert_eq!(&bytes[40..], b"\x01abc");
    }
}
