//! Sends and receives whole Ethernet frames on one NIC.
//!
//! Owns `AF_PACKET` sockets. The net helper opens them, because joining a multicast group takes the
//! kernel's RTNL lock. PID 1 uses them, which takes no such lock.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

use crate::filter::{self, FrameClass};
use crate::{Result, check};

/// Bytes that may wait in a heartbeat socket: several rounds of the largest cluster.
const HEARTBEAT_BUFFER: usize = 512 * 1024;

/// A packet socket bound to one NIC.
#[derive(Debug)]
pub struct PacketSocket {
    fd: OwnedFd,
}

/// Calls setsockopt(2) with a plain value.
pub(crate) fn set_option<T>(fd: &OwnedFd, level: i32, name: i32, value: &T) -> Result<()> {
    let len = libc::socklen_t::try_from(size_of::<T>()).unwrap_or(0);
    // SAFETY: `value` is a plain C structure or integer of `len` bytes that the call only reads.
    check(unsafe {
        libc::setsockopt(fd.as_raw_fd(), level, name, (&raw const *value).cast(), len)
    })?;
    Ok(())
}

/// Attaches a filter to a socket. Frames that it refuses never reach the socket.
pub(crate) fn attach(fd: &OwnedFd, program: &mut [filter::Instruction]) -> Result<()> {
    let program = libc::sock_fprog {
        len: u16::try_from(program.len()).unwrap_or(0),
        filter: program.as_mut_ptr(),
    };
    set_option(fd, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)
}

/// A socket for whole frames, without those that this machine sends. Receives nothing until it is
/// bound.
pub(crate) fn raw_socket(flags: SocketFlags) -> Result<OwnedFd> {
    let flags = flags | SocketFlags::CLOEXEC;
    let fd = rustix::net::socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;
    set_option(&fd, libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, &1i32)?;
    Ok(fd)
}

/// Binds a packet socket to a NIC, for one EtherType or [`filter::ALL_TYPES`].
pub(crate) fn bind(fd: &OwnedFd, nic: u32, ethertype: u16) -> Result<()> {
    // SAFETY: sockaddr_ll is plain data; all zero is a valid value.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = u16::try_from(libc::AF_PACKET).unwrap_or(0);
    address.sll_protocol = ethertype.to_be();
    address.sll_ifindex = i32::try_from(nic).unwrap_or(0);
    let len = libc::socklen_t::try_from(size_of_val(&address)).unwrap_or(0);
    // SAFETY: `address` is a sockaddr_ll of `len` bytes that the call only reads.
    check(unsafe { libc::bind(fd.as_raw_fd(), (&raw const address).cast(), len) })?;
    Ok(())
}

impl PacketSocket {
    /// Opens a socket for some traffic on NIC `index`. It does not receive frames that this machine
    /// sends, and its filter cannot be removed. Needs CAP_NET_RAW and CAP_NET_ADMIN.
    pub fn open(index: u32, traffic: FrameClass) -> Result<PacketSocket> {
        let fd = raw_socket(SocketFlags::NONBLOCK)?;
        attach(&fd, &mut filter::program(index, traffic))?;
        set_option(&fd, libc::SOL_SOCKET, libc::SO_LOCK_FILTER, &1i32)?;
        // Heartbeats are sent before the service's bulk traffic.
        set_option(&fd, libc::SOL_SOCKET, libc::SO_PRIORITY, &7i32)?;
        bind(&fd, index, traffic.ethertype())?;
        let FrameClass::Heartbeats { group, .. } = traffic else {
            return Ok(PacketSocket { fd });
        };
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&fd, HEARTBEAT_BUFFER)?;
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&group);
        let membership = libc::packet_mreq {
            mr_ifindex: i32::try_from(index).unwrap_or(0),
            mr_type: u16::try_from(libc::PACKET_MR_MULTICAST).unwrap_or(0),
            mr_alen: 6,
            mr_address: bytes,
        };
        let join = libc::PACKET_ADD_MEMBERSHIP;
        set_option(&fd, libc::SOL_PACKET, join, &membership)?;
        Ok(PacketSocket { fd })
    }

    /// Takes over a socket that another process has opened.
    #[must_use]
    pub fn from_fd(fd: OwnedFd) -> PacketSocket {
        PacketSocket { fd }
    }

    /// The next frame, truncated to `buffer`. Fails once with `ENETDOWN` after the NIC went down.
    pub fn receive(&self, buffer: &mut [u8]) -> Result<usize> {
        let (len, _) = rustix::net::recv(&self.fd, buffer, RecvFlags::DONTWAIT)?;
        Ok(len)
    }

    /// Sends a whole frame, or nothing. Fails with `WouldBlock` or `ENOBUFS` if the queue is full.
    pub fn send(&self, frame: &[u8]) -> Result<()> {
        rustix::net::send(&self.fd, frame, SendFlags::DONTWAIT)?;
        Ok(())
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

impl From<PacketSocket> for OwnedFd {
    fn from(socket: PacketSocket) -> OwnedFd {
        socket.fd
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;

    const TYPE: u16 = 0x88b5;
    const REPLY_PORT: u16 = 5581;
    const GROUP: [u8; 6] = [0x03, 0x6b, 0x6f, 0x64, 0x6f, 0x00];

    const HEARTBEAT_PORT: u16 = REPLY_PORT + 2;
    const HEARTBEATS: FrameClass =
        FrameClass::Heartbeats { ethertype: TYPE, group: GROUP, udp: Some(HEARTBEAT_PORT) };

    const WITHOUT_UDP: FrameClass =
        FrameClass::Heartbeats { ethertype: 0x88b7, group: GROUP, udp: None };

    fn frame(ethertype: u16, payload: &[u8]) -> Vec<u8> {
        let mut frame = vec![0; 12];
        frame.extend(ethertype.to_be_bytes());
        frame.extend(payload);
        frame.resize(frame.len().max(60), 0);
        frame
    }

    /// Sends `frames` on the loopback of a new network namespace, where each frame is also
    /// received. Returns those that pass the filter.
    fn admitted(traffic: FrameClass, frames: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let frames = frames.to_vec();
        // In a thread, because the test's other threads need their network.
        std::thread::spawn(move || {
            crate::process::unshare_network().unwrap();
            let mut route =
                crate::netlink::RouteSocket::open(std::time::Duration::from_secs(5)).unwrap();
            route.request(crate::link::SET, 0, &crate::link::up(1)).unwrap();
            let ours = PacketSocket::open(1, traffic).unwrap();
            let sender = PacketSocket::open(1, FrameClass::Arp).unwrap();
            for frame in frames {
                sender.send(&frame).unwrap();
            }
            let mut seen = Vec::new();
            let mut buffer = [0; 2048];
            while let Ok(len) = ours.receive(&mut buffer) {
                seen.push(buffer[..len].to_vec());
            }
            seen
        })
        .join()
        .unwrap()
    }

    /// Each filter accepts its own traffic, and nothing else.
    #[test]
    #[ignore = "needs root"]
    fn only_what_is_for_pid_1_wakes_it() {
        if !kodo_tests_support::skip::require_root() {
            return;
        }
        let ipv4 = |protocol: u8, fragment: u16, kind: u8| {
            let mut packet = [0; 40];
            packet[0] = 0x45;
            packet[6..8].copy_from_slice(&fragment.to_be_bytes());
            packet[9] = protocol;
            packet[20] = kind;
            frame(0x0800, &packet)
        };
        let ipv6 = |next: u8, kind: u8| {
            let mut packet = [0; 60];
            packet[0] = 0x60;
            packet[6] = next;
            packet[40] = kind;
            frame(0x86dd, &packet)
        };
        let udp4 = |to: u16, fragment: u16| {
            let mut packet = [0; 40];
            packet[0] = 0x46; // with an option
            packet[6..8].copy_from_slice(&fragment.to_be_bytes());
            packet[9] = 17;
            packet[26..28].copy_from_slice(&to.to_be_bytes());
            frame(0x0800, &packet)
        };
        let udp6 = |to: u16| {
            let mut packet = [0; 60];
            packet[0] = 0x60;
            packet[6] = 17;
            packet[42..44].copy_from_slice(&to.to_be_bytes());
            frame(0x86dd, &packet)
        };
        let wanted = [
            (
                HEARTBEATS,
                vec![frame(TYPE, b"heartbeat"), udp4(HEARTBEAT_PORT, 0), udp6(HEARTBEAT_PORT)],
            ),
            (WITHOUT_UDP, vec![frame(0x88b7, b"heartbeat")]),
            (FrameClass::Arp, vec![frame(0x0806, &[0; 28])]),
            (FrameClass::Ndp, vec![ipv6(58, 135), ipv6(58, 136)]),
            (
                FrameClass::Replies(REPLY_PORT),
                vec![ipv4(1, 0, 0), ipv6(58, 129), udp4(REPLY_PORT, 0), udp6(REPLY_PORT)],
            ),
        ];
        // Another EtherType; TCP, echo requests, later fragments, a router advertisement, and UDP
        // to other ports.
        let unwanted = [
            frame(0x88b6, b"somebody else"),
            ipv4(6, 0, 0),
            ipv4(1, 0, 8),
            ipv4(1, 4, 0),
            ipv6(6, 129),
            ipv6(58, 128),
            ipv6(58, 134),
            udp4(REPLY_PORT + 1, 0),
            udp4(REPLY_PORT, 4),
            udp6(REPLY_PORT + 1),
        ];
        let each = wanted.iter().flat_map(|(_, frames)| frames);
        let all: Vec<_> = unwanted.iter().chain(each).chain(&unwanted).cloned().collect();
        for (traffic, frames) in wanted {
            assert_eq!(admitted(traffic, &all), frames);
        }
    }

    /// A frame with a tag for VLAN 0 is accepted, and one for another VLAN is not.
    #[test]
    #[ignore = "needs root"]
    fn a_priority_tag_hides_no_heartbeat() {
        if !kodo_tests_support::skip::require_root() {
            return;
        }
        for (traffic, kind) in
            [(HEARTBEATS, TYPE), (WITHOUT_UDP, 0x88b7), (FrameClass::Arp, 0x0806)]
        {
            let tagged =
                |tag: u16| frame(0x8100, &[tag.to_be_bytes(), kind.to_be_bytes()].concat());
            let counts = [0xc000, 0xc007].map(|tag| admitted(traffic, &[tagged(tag)]).len());
            assert_eq!(counts, [1, 0], "VLAN 0 and VLAN 7 for {traffic:?}");
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn an_arp_flood_displaces_no_heartbeat() {
        if !kodo_tests_support::skip::require_root() {
            return;
        }
        let heartbeats = vec![frame(TYPE, b"heartbeat"); 5];
        let all = [vec![frame(0x0806, &[0; 28]); 5_000], heartbeats.clone()].concat();
        assert_eq!(admitted(HEARTBEATS, &all), heartbeats);
    }

    #[test]
    #[ignore = "needs root"]
    fn a_socket_is_bound_to_its_nic() {
        if !kodo_tests_support::skip::require_root() {
            return;
        }
        assert_eq!(
            PacketSocket::open(u32::MAX >> 1, FrameClass::Arp).unwrap_err().raw_os_error(),
            Some(libc::ENODEV)
        );
        // On a socket of another kind, the option must fail.
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert!(
            set_option(&OwnedFd::from(udp), libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, &1i32)
                .is_err()
        );
    }
}
