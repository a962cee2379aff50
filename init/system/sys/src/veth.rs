//! A veth pair for tests and benches. The kernel answers on one end, the port of a node. The caller
//! sends and receives frames on the other end, the plug.
//!
//! Owns the pair in the network namespace of the calling thread, which should be a new one
//! ([`crate::process::unshare_network`]). Needs CAP_NET_ADMIN and CAP_NET_RAW.

use std::ffi::CStr;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::net::{RecvFlags, SendFlags, SocketFlags};

use crate::netlink::{CREATE, RouteSocket, attribute};
use crate::packet::{bind, raw_socket};
use crate::{Error, Result, link};

const RTM_DELLINK: u16 = 17;
const RTM_NEWADDR: u16 = 20;
const PORT: &CStr = c"port";
const PLUG: &CStr = c"plug";
const TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between two polls.
const PAUSE: Duration = Duration::from_micros(200);

/// Both ends of the pair.
#[derive(Debug)]
pub struct VethPair {
    plug: OwnedFd,
    nic: u32,
}

/// `ip link add port type veth peer name plug`
fn add_pair(route: &mut RouteSocket) -> Result<()> {
    const IFLA_IFNAME: u16 = 3;
    const IFLA_LINKINFO: u16 = 18;
    const IFLA_INFO_KIND: u16 = 1;
    const IFLA_INFO_DATA: u16 = 2;
    const VETH_INFO_PEER: u16 = 1;
    let named = |name: &CStr| {
        let mut link = vec![0; 16];
        link.extend(attribute(IFLA_IFNAME, name.to_bytes_with_nul()));
        link
    };
    let peer = attribute(VETH_INFO_PEER, &named(PLUG));
    let mut info = attribute(IFLA_INFO_KIND, b"veth");
    info.extend(attribute(IFLA_INFO_DATA, &peer));
    let mut request = named(PORT);
    request.extend(attribute(IFLA_LINKINFO, &info));
    route.request(link::SET, CREATE, &request)
}

/// `ip address add … nodad`
fn add_address(route: &mut RouteSocket, nic: u32, address: IpAddr, prefix: u8) -> Result<()> {
    const IFA_ADDRESS: u16 = 1;
    const IFA_LOCAL: u16 = 2;
    const NO_DAD: u8 = 2;
    let (family, octets) = match address {
        IpAddr::V4(address) => (libc::AF_INET, address.octets().to_vec()),
        IpAddr::V6(address) => (libc::AF_INET6, address.octets().to_vec()),
    };
    let mut request = vec![u8::try_from(family).unwrap_or(0), prefix, NO_DAD, 0];
    request.extend(nic.to_ne_bytes());
    request.extend(attribute(IFA_LOCAL, &octets));
    request.extend(attribute(IFA_ADDRESS, &octets));
    route.request(RTM_NEWADDR, CREATE, &request)
}

fn index(name: &CStr) -> Result<u32> {
    // SAFETY: a string with its end, which the call only reads.
    match unsafe { libc::if_nametoindex(name.as_ptr()) } {
        0 => Err(Error::last_os_error()),
        index => Ok(index),
    }
}

impl VethPair {
    /// Creates the pair, gives the port these addresses, and brings both ends up. Fails with
    /// `EOPNOTSUPP` if the kernel has no virtual NICs.
    pub fn new(addresses: &[(IpAddr, u8)]) -> Result<VethPair> {
        let mut route = RouteSocket::open(TIMEOUT)?;
        add_pair(&mut route)?;
        // The plug must send nothing of its own, unlike a host.
        std::fs::write("/proc/sys/net/ipv6/conf/plug/disable_ipv6", "1")?;
        let nic = index(PORT)?;
        let plug = index(PLUG)?;
        for end in [plug, nic] {
            route.request(link::SET, 0, &link::up(end))?;
        }
        for (address, prefix) in addresses {
            add_address(&mut route, nic, *address, *prefix)?;
        }
        let socket = raw_socket(SocketFlags::empty())?;
        bind(&socket, plug, crate::filter::ALL_TYPES)?;
        Ok(VethPair { plug: socket, nic })
    }

    /// Index of the node's port.
    #[must_use]
    pub fn nic(&self) -> u32 {
        self.nic
    }

    /// Removes the port.
    pub fn unplug(&self) -> Result<()> {
        RouteSocket::open(TIMEOUT)?.request(RTM_DELLINK, 0, &link::of(self.nic))
    }

    /// Sends a frame from the plug to the port.
    pub fn send(&self, frame: &[u8]) -> Result<()> {
        rustix::net::send(&self.plug, frame, SendFlags::empty())?;
        Ok(())
    }

    /// The next frame that has left the port, if any.
    pub fn receive<'b>(&self, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
        let (len, _) = rustix::net::recv(&self.plug, &mut *buffer, RecvFlags::DONTWAIT).ok()?;
        Some(&buffer[..len])
    }

    /// Collects frames from the port until `last` accepts one, for at most `timeout`.
    pub fn listen(&self, timeout: Duration, last: impl Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let end = Instant::now() + timeout;
        let mut seen: Vec<Vec<u8>> = Vec::new();
        let mut buffer = [0; 2048];
        while Instant::now() < end && !seen.last().is_some_and(|frame| last(frame)) {
            match self.receive(&mut buffer) {
                Some(frame) => seen.push(frame.to_vec()),
                None => std::thread::sleep(PAUSE),
            }
        }
        seen
    }
}
