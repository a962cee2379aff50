//! A machine's port: the Unix socket to which its QEMU connects.
//!
//! Owns the framing of QEMU's `stream` netdev (four bytes of length, big-endian, then the frame),
//! and the limit on data that waits for a slow machine.

use std::io::{ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;

use rustix::net::sockopt::set_socket_send_buffer_size;

use crate::error::{Context, Result};

/// A larger length is an error. QEMU's own limit is a little higher.
const FRAME_MAX: usize = 65_536;
/// Socket buffer for a machine's network port, about as large as a NIC's ring.
const FRAME_BUFFER: usize = 256 * 1024;
/// The smallest socket buffer that the host allows. A UART has hardly any buffer.
const SERIAL_BUFFER: usize = 4096;
/// Serial bytes that are kept here while the socket is full.
const BYTES_WAITING: usize = 2048;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortKind {
    /// Ethernet frames.
    Frames,
    /// Bytes of a serial line or a console.
    Bytes,
}

pub(crate) struct Port {
    pub(crate) kind: PortKind,
    pub(crate) listener: Arc<UnixListener>,
    pub(crate) stream: Option<Arc<UnixStream>>,
    incoming: Vec<u8>,
    outgoing: Vec<u8>,
}

impl Port {
    /// Listens for a QEMU at `path`.
    pub(crate) fn listen(path: &Path, kind: PortKind) -> Result<Self> {
        let what = format!("cannot listen at {}", path.display());
        let listener = UnixListener::bind(path).context(&what)?;
        listener.set_nonblocking(true).context(&what)?;
        Ok(Self {
            kind,
            listener: Arc::new(listener),
            stream: None,
            incoming: Vec::new(),
            outgoing: Vec::new(),
        })
    }

    /// Accepts a new connection, which replaces the one of an earlier QEMU.
    pub(crate) fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            let room = match self.kind {
                PortKind::Frames => FRAME_BUFFER,
                PortKind::Bytes => SERIAL_BUFFER,
            };
            // If this fails, the buffer is only somewhat larger.
            let _ = set_socket_send_buffer_size(stream.as_fd(), room);
            if stream.set_nonblocking(true).is_ok() {
                self.incoming.clear();
                self.outgoing.clear();
                self.stream = Some(Arc::new(stream));
            }
        }
    }

    /// Whether data waits for the machine.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Reads all available data: complete frames, or bytes in one piece. False if QEMU has ended.
    pub(crate) fn read(&mut self, received: &mut Vec<Vec<u8>>) -> bool {
        let Some(stream) = self.stream.clone() else {
            return true;
        };
        let mut buffer = [0; 65_536];
        let alive = match (&*stream).read(&mut buffer) {
            Ok(0) => false,
            Ok(count) => {
                self.incoming.extend_from_slice(&buffer[..count]);
                true
            }
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        };
        let whole = match self.kind {
            PortKind::Bytes => {
                if !self.incoming.is_empty() {
                    received.push(std::mem::take(&mut self.incoming));
                }
                true
            }
            PortKind::Frames => self.split_frames(received),
        };
        if !alive || !whole {
            self.stream = None;
            self.incoming.clear();
            self.outgoing.clear();
        }
        alive && whole
    }

    /// Sends a frame or bytes to the machine. False if it has no room, or is not connected.
    pub(crate) fn write(&mut self, data: &[u8]) -> bool {
        self.flush();
        if self.stream.is_none() {
            return false;
        }
        match self.kind {
            PortKind::Frames => {
                if self.has_backlog() || data.len() > FRAME_MAX {
                    return false;
                }
                let length = u32::try_from(data.len()).unwrap_or(0);
                self.outgoing.extend(length.to_be_bytes());
                self.outgoing.extend_from_slice(data);
                // A frame is sent completely or not at all. If not one byte of it was sent, it is
                // dropped, so that it does not delay the next frames.
                let whole = self.outgoing.len();
                self.flush();
                if self.outgoing.len() == whole {
                    self.outgoing.clear();
                    return false;
                }
                true
            }
            PortKind::Bytes => {
                let room = BYTES_WAITING.saturating_sub(self.outgoing.len());
                let fits = data.len().min(room);
                self.outgoing.extend_from_slice(&data[..fits]);
                self.flush();
                fits == data.len()
            }
        }
    }

    /// Sends waiting data until the socket is full.
    pub(crate) fn flush(&mut self) {
        let Some(stream) = self.stream.clone() else {
            return;
        };
        while !self.outgoing.is_empty() {
            match (&*stream).write(&self.outgoing) {
                Ok(count) => {
                    self.outgoing.drain(..count);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The next read reports a broken connection.
                Err(_) => break,
            }
        }
    }

    /// Splits the input into complete frames. False if the framing is invalid.
    fn split_frames(&mut self, received: &mut Vec<Vec<u8>>) -> bool {
        let mut at = 0;
        let is_valid = loop {
            let Some(length) = self.incoming.get(at..at + 4) else {
                break true;
            };
            let length = u32::from_be_bytes(length.try_into().unwrap_or_default()) as usize;
            if length > FRAME_MAX {
                break false;
            }
            let Some(frame) = self.incoming.get(at + 4..at + 4 + length) else {
                break true;
            };
            received.push(frame.to_vec());
            at += 4 + length;
        };
        self.incoming.drain(..at);
        is_valid
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn connected(kind: PortKind) -> (TempDir, Port, UnixStream) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("port");
        let mut port = Port::listen(&path, kind).unwrap();
        let machine = UnixStream::connect(&path).unwrap();
        port.accept();
        (dir, port, machine)
    }

    #[test]
    fn frames_are_reassembled_from_single_bytes() {
        let (_dir, mut port, mut machine) = connected(PortKind::Frames);
        let bytes = [&[0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0], &[0, 0, 0, 2], b"de"].concat();
        let mut received = Vec::new();
        for byte in bytes {
            machine.write_all(&[byte]).unwrap();
            assert!(port.read(&mut received));
        }
        assert_eq!(received, [b"abc".to_vec(), vec![], b"de".to_vec()]);
    }

    #[test]
    fn invalid_length_or_hangup_disconnects() {
        let (_dir, mut port, mut machine) = connected(PortKind::Frames);
        machine.write_all(&[0xff; 8]).unwrap();
        assert!(!port.read(&mut Vec::new()) && port.stream.is_none());
        let (_dir, mut port, machine) = connected(PortKind::Bytes);
        drop(machine);
        assert!(!port.read(&mut Vec::new()));
    }

    #[test]
    fn full_socket_drops_only_whole_frames() {
        let (_dir, mut port, mut machine) = connected(PortKind::Frames);
        let frame = |n: u32| n.to_be_bytes().repeat(300);
        let taken: Vec<u32> = (0..2000).filter(|n| port.write(&frame(*n))).collect();
        assert!(taken.len() > 20 && taken.len() < 1000, "{}", taken.len());
        machine.set_nonblocking(true).unwrap();
        let mut bytes = Vec::new();
        let mut buffer = [0; 4096];
        loop {
            match machine.read(&mut buffer) {
                Ok(count) => bytes.extend_from_slice(&buffer[..count]),
                Err(_) if port.has_backlog() => port.flush(),
                Err(_) => break,
            }
        }
        let mut reader = Port { incoming: bytes, ..port };
        let mut received = Vec::new();
        assert!(reader.split_frames(&mut received));
        assert_eq!(received, taken.iter().map(|n| frame(*n)).collect::<Vec<_>>());
    }

    #[test]
    fn serial_bytes_are_bounded_too() {
        let (_dir, mut port, _machine) = connected(PortKind::Bytes);
        let lost = (0..20_000).filter(|_| !port.write(b"0123456789")).count();
        assert!(lost > 10_000);
        assert!(port.outgoing.len() <= BYTES_WAITING);
    }
}
