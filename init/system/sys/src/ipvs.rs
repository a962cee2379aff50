//! The kernel's IP Virtual Server: its generic netlink family (`linux/ip_vs.h`), and a socket for
//! the multicast group of its sync daemon.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use rustix::net::netlink::GENERIC;
use rustix::net::sockopt;

use crate::netlink::{RouteSocket, attribute, find, number};
use crate::{Error, Result};

/// The multicast group of the sync daemon.
pub const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 81);
/// Its port.
pub const SYNC_PORT: u16 = 8848;
/// Bytes of a sync message that this node sends. It fits into the smallest MTU.
pub const DATAGRAM: u16 = 1200;
/// Bytes of a sync socket's buffers, if `rmem_max` and `wmem_max` allow them: 100,000 messages
/// about connections.
pub const BUFFER: usize = 4 << 20;

const AF_INET: u16 = 2;
const AF_INET6: u16 = 10;
/// Bytes of the header of a generic netlink message.
const HEADER: usize = 4;
/// The attributes of a command.
const SERVICE: u16 = 1;
const DESTINATION: u16 = 2;
const DAEMON: u16 = 3;

#[derive(Clone, Copy)]
enum Command {
    NewService = 1,
    SetService,
    DeleteService,
    GetServices,
    NewDestination,
    SetDestination,
    DeleteDestination,
    GetDestinations,
    NewDaemon,
    DeleteDaemon,
    SetTimeouts = 12,
}

/// Which packets belong to a virtual service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServiceMatch {
    /// Those of an IP protocol to an address and port.
    Port(u8, SocketAddr),
    /// Those with a firewall mark, of IPv6 if true.
    Mark(u32, bool),
}

/// The settings of a virtual service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// The name of its scheduler.
    pub scheduler: String,
    /// Seconds for which a client keeps its server; 0 for not at all.
    pub persistence: u32,
}

/// How packets reach a real server. The values are the kernel's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// NAT.
    Masquerade = 0,
    /// IP in IP.
    Tunnel = 2,
    /// Direct routing.
    Route = 3,
}

/// The settings of a real server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// How packets reach it.
    pub method: Method,
    /// Its share of new connections.
    pub weight: u32,
    /// With this many entries it gets no new connections; 0 for no limit.
    pub limit: u32,
}

/// A real server with its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DestinationLoad {
    /// The server; port 0 keeps the client's port.
    pub address: SocketAddr,
    /// Established TCP connections.
    pub active: u32,
    /// All others, and UDP flows.
    pub inactive: u32,
    /// Sticky clients.
    pub sticky: u32,
}

/// A connection to IPVS. Its module must be loaded.
#[derive(Debug)]
pub struct Ipvs {
    socket: RouteSocket,
    family: u16,
}

fn family(ipv6: bool) -> [u8; 2] {
    if ipv6 { AF_INET6 } else { AF_INET }.to_ne_bytes()
}

/// Encodes an address as a `union nf_inet_addr`.
fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// Reads the address in a `union nf_inet_addr`. The inverse of [`padded`].
fn unpadded(bytes: &[u8], ipv6: bool) -> Option<IpAddr> {
    Some(if ipv6 {
        IpAddr::from(*bytes.first_chunk::<16>()?)
    } else {
        IpAddr::from(*bytes.first_chunk::<4>()?)
    })
}

fn nul_terminated(text: &str) -> Vec<u8> {
    [text.as_bytes(), &[0]].concat()
}

impl ServiceMatch {
    fn is_ipv6(self) -> bool {
        match self {
            ServiceMatch::Port(_, address) => address.is_ipv6(),
            ServiceMatch::Mark(_, ipv6) => ipv6,
        }
    }

    /// Encodes the attribute of a virtual service: what identifies it, and its settings if given.
    fn encode(self, settings: Option<&Service>) -> Vec<u8> {
        const PERSISTENT: u32 = 1;
        /// With `sh` and `mh`, the clients of a server with weight 0 go to another one.
        const FALLBACK: u32 = 8;
        // `IPVS_SVC_ATTR_*`: 1 family, 2 protocol, 3 address, 4 port, 5 mark, 6 scheduler, 7 flags
        // and their mask, 8 timeout, 9 netmask.
        let mut all = vec![attribute(1, &family(self.is_ipv6()))];
        match self {
            ServiceMatch::Port(protocol, address) => all.extend([
                attribute(2, &u16::from(protocol).to_ne_bytes()),
                attribute(3, &padded(address.ip())),
                attribute(4, &address.port().to_be_bytes()),
            ]),
            ServiceMatch::Mark(mark, _) => all.push(attribute(5, &mark.to_ne_bytes())),
        }
        if let Some(Service { scheduler, persistence }) = settings {
            let flags = FALLBACK | if *persistence > 0 { PERSISTENT } else { 0 };
            let one_client: u32 = if self.is_ipv6() { 128 } else { u32::MAX };
            all.extend([
                attribute(6, &nul_terminated(scheduler)),
                attribute(7, &[flags.to_ne_bytes(), [0xff; 4]].concat()),
                attribute(8, &persistence.to_ne_bytes()),
                attribute(9, &one_client.to_ne_bytes()),
            ]);
        }
        attribute(SERVICE, &all.concat())
    }
}

/// Builds the payload of a generic netlink request, with version 1.
fn message(command: Command, attributes: &[u8]) -> Vec<u8> {
    [&[command as u8, 1, 0, 0], attributes].concat()
}

impl Ipvs {
    /// Connects. An answer that takes longer than `timeout` is an error.
    pub fn open(timeout: Duration) -> Result<Ipvs> {
        const CONTROLLER: u16 = 0x10;
        const GET_FAMILY: u8 = 3;
        let mut socket = RouteSocket::of(Some(GENERIC), timeout)?;
        // Attribute 2 is the name of the family, and attribute 1 of the answer its id.
        let request = [&[GET_FAMILY, 1, 0, 0][..], &attribute(2, &nul_terminated("IPVS"))].concat();
        let answer = socket.get(CONTROLLER, &request)?;
        let id = answer.message().payload.get(HEADER..).and_then(|all| find(all, 1)?.first_chunk());
        let family = u16::from_ne_bytes(*id.ok_or(Error::from_raw_os_error(libc::EBADMSG))?);
        Ok(Ipvs { socket, family })
    }

    fn request(&mut self, command: Command, attributes: &[u8]) -> Result<()> {
        self.socket.request(self.family, 0, &message(command, attributes))
    }

    /// Adds or changes an object.
    fn add_or_change(&mut self, [add, change]: [Command; 2], attributes: &[u8]) -> Result<()> {
        match self.request(add, attributes) {
            Err(error) if crate::errno(&error) == libc::EEXIST => self.request(change, attributes),
            result => result,
        }
    }

    /// Adds or changes a virtual service. Without settings, removes it and its servers.
    pub fn set_service(&mut self, service: ServiceMatch, settings: Option<&Service>) -> Result<()> {
        match settings {
            Some(_) => self.add_or_change(
                [Command::NewService, Command::SetService],
                &service.encode(settings),
            ),
            None => self.request(Command::DeleteService, &service.encode(None)),
        }
    }

    /// Adds or changes a real server. Without settings, removes it.
    pub fn set_server(
        &mut self,
        service: ServiceMatch,
        server: SocketAddr,
        settings: Option<Destination>,
    ) -> Result<()> {
        // `IPVS_DEST_ATTR_*`: 1 address, 2 port, 3 method, 4 weight, 5 and 6 upper and lower
        // threshold, 11 family.
        let mut all = vec![
            attribute(1, &padded(server.ip())),
            attribute(2, &server.port().to_be_bytes()),
            attribute(11, &family(server.is_ipv6())),
        ];
        if let Some(Destination { method, weight, limit }) = settings {
            let values = [(3, method as u32), (4, weight), (5, limit), (6, 0)];
            all.extend(values.map(|(kind, value)| attribute(kind, &value.to_ne_bytes())));
        }
        let attributes = [service.encode(None), attribute(DESTINATION, &all.concat())].concat();
        match settings {
            Some(_) => {
                self.add_or_change([Command::NewDestination, Command::SetDestination], &attributes)
            }
            None => self.request(Command::DeleteDestination, &attributes),
        }
    }

    /// All virtual services.
    pub fn services(&mut self) -> Result<Vec<ServiceMatch>> {
        let read = |payload: &[u8]| {
            let service = find(payload.get(HEADER..)?, SERVICE)?;
            // The attributes are those of `ServiceMatch::encode`.
            let ipv6 = *find(service, 1)?.first_chunk()? == family(true);
            if let Some(mark) = number(service, 5) {
                return Some(ServiceMatch::Mark(mark, ipv6));
            }
            let protocol = u16::from_ne_bytes(*find(service, 2)?.first_chunk()?);
            let port = u16::from_be_bytes(*find(service, 4)?.first_chunk()?);
            let address = unpadded(find(service, 3)?, ipv6)?;
            Some(ServiceMatch::Port(protocol.try_into().ok()?, SocketAddr::new(address, port)))
        };
        let mut all = Vec::new();
        let request = message(Command::GetServices, &[]);
        self.socket.dump(self.family, &request, |payload| all.extend(read(payload)))?;
        Ok(all)
    }

    /// The real servers of a virtual service.
    pub fn servers(&mut self, service: ServiceMatch) -> Result<Vec<DestinationLoad>> {
        let read = |payload: &[u8]| {
            let server = find(payload.get(HEADER..)?, DESTINATION)?;
            let address = unpadded(find(server, 1)?, service.is_ipv6())?;
            let port = u16::from_be_bytes(*find(server, 2)?.first_chunk()?);
            // `IPVS_DEST_ATTR_ACTIVE_CONNS`, `_INACT_CONNS` and `_PERSIST_CONNS`.
            let active = number(server, 7)?;
            let inactive = number(server, 8)?;
            let sticky = number(server, 9)?;
            Some(DestinationLoad {
                address: SocketAddr::new(address, port),
                active,
                inactive,
                sticky,
            })
        };
        let mut all = Vec::new();
        let request = message(Command::GetDestinations, &service.encode(None));
        self.socket.dump(self.family, &request, |payload| all.extend(read(payload)))?;
        Ok(all)
    }

    /// Sets the idle timeouts in seconds, in this order: established TCP, half-closed TCP, UDP.
    pub fn set_timeouts(&mut self, seconds: [u32; 3]) -> Result<()> {
        // `IPVS_CMD_ATTR_TIMEOUT_TCP` is 4, and the other two follow it.
        let all =
            (4..).zip(seconds).flat_map(|(kind, timeout)| attribute(kind, &timeout.to_ne_bytes()));
        self.request(Command::SetTimeouts, &all.collect::<Vec<u8>>())
    }

    /// Starts the kernel's sending or receiving sync daemon on a link and UDP port, with the sync
    /// ID `id`. A running daemon of that kind is stopped first.
    pub fn start_daemon(
        &mut self,
        daemon: SyncDaemon,
        link: &str,
        port: u16,
        id: u8,
    ) -> Result<()> {
        // `IPVS_DAEMON_ATTR_*`: 1 state, 2 link, 3 sync ID, 4 longest message, 7 port.
        let mut all = vec![
            attribute(1, &(daemon as u32).to_ne_bytes()),
            attribute(2, &nul_terminated(link)),
            attribute(3, &u32::from(id).to_ne_bytes()),
            attribute(7, &port.to_ne_bytes()),
        ];
        // The receiver takes all that the link's MTU allows.
        all.extend((daemon == SyncDaemon::Sender).then(|| attribute(4, &DATAGRAM.to_ne_bytes())));
        let daemon = attribute(DAEMON, &all.concat());
        // This fails if none runs.
        let _ = self.request(Command::DeleteDaemon, &daemon);
        self.request(Command::NewDaemon, &daemon)
    }
}

/// One of the kernel's two sync daemons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncDaemon {
    /// Sends the connections of this node.
    Sender = 1,
    /// Receives those of other nodes.
    Receiver = 2,
}

/// A socket that receives [`GROUP`] at a port, and sends to it, on one link only. The link needs no
/// address. It never blocks, and shares its port with a sync daemon. It does not receive what it
/// sends, and neither does that daemon.
pub fn multicast(link: u32, port: u16) -> Result<UdpSocket> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType};
    use std::os::fd::AsRawFd as _;
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::INET, SocketType::DGRAM, flags, None)?;
    let index = i32::try_from(link).map_err(Error::other)?;
    let fd = socket.as_raw_fd();
    let value = (&raw const index).cast();
    // SAFETY: the option's value is one int, which the call only reads.
    crate::check(unsafe {
        libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_BINDTOIFINDEX, value, 4)
    })?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    sockopt::set_socket_recv_buffer_size(&socket, BUFFER)?;
    sockopt::set_socket_send_buffer_size(&socket, BUFFER)?;
    rustix::net::bind(&socket, &SocketAddr::from((GROUP, port)))?;
    sockopt::set_ip_add_membership_with_ifindex(&socket, &GROUP, &Ipv4Addr::UNSPECIFIED, link)?;
    sockopt::set_ip_multicast_loop(&socket, false)?;
    Ok(socket.into())
}
