//! Receives a program's start notification: the protocol of `sd_notify(3)`.
//!
//! Owns a datagram socket with an abstract name, which every program in this network namespace can
//! reach. Accepts messages of one process only, identified by the process id that the kernel adds.
//! Of all messages, only `READY=1` counts.

use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SocketAddrUnix,
    SocketFlags, SocketType, sockopt,
};

use crate::Result;

/// The variable that names the socket.
pub const VARIABLE: &str = "NOTIFY_SOCKET";
/// Bytes of a message that are read. `READY=1` is at or near its beginning.
const MESSAGE: usize = 4096;

/// Reports that this process is ready, to the [`Listener`] that its environment names.
pub fn notify() -> Result<()> {
    let name = std::env::var(VARIABLE).unwrap_or_default();
    let address = SocketAddrUnix::new_abstract_name(name.trim_start_matches('@').as_bytes())?;
    let socket = std::os::unix::net::UnixDatagram::unbound()?;
    rustix::net::sendto(&socket, b"READY=1", rustix::net::SendFlags::empty(), &address)?;
    Ok(())
}

/// The socket for one program.
#[derive(Debug)]
pub struct Listener {
    socket: OwnedFd,
}

impl Listener {
    /// Binds an abstract name that the kernel chooses, so that no other program can occupy it. The
    /// program gets it as `@name`.
    pub fn bind() -> Result<(Listener, String)> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::DGRAM, flags, None)?;
        sockopt::set_socket_passcred(&socket, true)?;
        rustix::net::bind(&socket, &SocketAddrUnix::new_unnamed())?;
        let address = SocketAddrUnix::try_from(rustix::net::getsockname(&socket)?)?;
        let name =
            String::from_utf8_lossy(address.abstract_name().unwrap_or_default()).into_owned();
        Ok((Listener { socket }, name))
    }

    /// Reads one message. Returns whether the process `pid` has sent `READY=1`. Never waits.
    pub fn receive_ready(&self, pid: i32) -> Result<bool> {
        let mut buffer = [0; MESSAGE];
        // There is no room for descriptors, so the kernel closes any that are sent.
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
        let parts = &mut [IoSliceMut::new(&mut buffer)];
        let len = rustix::net::recvmsg(&self.socket, parts, &mut control, flags)?.bytes;
        let is_from_pid = control.drain().any(|part| match part {
            RecvAncillaryMessage::ScmCredentials(credentials) => {
                credentials.pid.as_raw_pid() == pid
            }
            _ => false,
        });
        let mut lines = buffer[..len].split(|byte| *byte == b'\n');
        Ok(is_from_pid && lines.any(|line| line == b"READY=1"))
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    #[test]
    fn only_ready_1_from_the_expected_process_counts() {
        let (listener, name) = Listener::bind().unwrap();
        let own_pid = i32::try_from(std::process::id()).unwrap();
        let sender = UnixDatagram::unbound().unwrap();
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let is_accepted = |message: &str, by: i32| {
            sender
                .send_to_addr(message.as_bytes(), &address)
                .map(|_| listener.receive_ready(by).unwrap())
                .unwrap()
        };
        assert!(is_accepted("READY=1", own_pid));
        assert!(is_accepted("STATUS=up and well\nREADY=1\n", own_pid));
        assert!(!is_accepted("READY=1", own_pid + 1), "somebody else");
        for other in ["", "READY=10", "STATUS=READY=1", "READY=0", "\n\n"] {
            assert!(!is_accepted(other, own_pid), "{other:?}");
        }
        assert!(crate::would_block(&listener.receive_ready(own_pid).unwrap_err()));
    }
}
