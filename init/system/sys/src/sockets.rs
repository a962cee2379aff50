//! The kernel's TCP sockets, by sock_diag(7). Needs the module `tcp_diag`.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustix::net::netlink::SOCK_DIAG;

use crate::Result;
use crate::netlink::{RouteSocket, find};

const BY_FAMILY: u16 = 20;
const DESTROY: u16 = 21;
/// The attribute with `struct tcp_info`.
const INFO: u16 = 2;
/// Bytes of `struct inet_diag_msg`, and of the `inet_diag_sockid` in it.
const MESSAGE: usize = 72;
const ID: usize = 48;
/// Offsets in that message.
const STATE: usize = 1;
const LOCAL_PORT: usize = 4;
const LOCAL_ADDRESS: usize = 8;
const COOKIE: usize = 44;
const UNREAD: usize = 56;
const UNSENT: usize = 60;
const USER: usize = 64;
const INODE: usize = 68;
/// The offsets of `tcpi_bytes_acked` and `tcpi_bytes_received` in `struct tcp_info`.
const BYTES_ACKED: usize = 120;
const BYTES_RECEIVED: usize = 128;
/// Those of `tcpi_last_data_sent`, `tcpi_last_data_recv` and `tcpi_last_ack_recv`.
const LAST_SENT: usize = 44;
const LAST_RECEIVED: usize = 52;
const LAST_ACKNOWLEDGED: usize = 56;
/// The kernel's numbers of TCP states.
const TCP_ESTABLISHED: u8 = 1;
const TCP_CLOSE_WAIT: u8 = 8;
const TCP_LISTEN: u8 = 10;

/// The state of a socket, as far as it tells what its program did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It listens.
    Listening,
    /// Neither side has closed it.
    Open,
    /// Only the other side has closed it.
    PeerClosed,
    /// This side has closed it.
    Closed,
}

/// One TCP socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket {
    /// Unique since the boot.
    pub cookie: u64,
    /// Its own address and port. A mapped IPv4 address is given as IPv4.
    pub local: SocketAddr,
    /// Its state.
    pub state: State,
    /// The user whose program has it open. `None` before it is accepted, and after it is closed.
    pub user: Option<u32>,
    /// Bytes that the program has written to it.
    pub written: u64,
    /// Those that the other side has not acknowledged.
    pub unsent: u32,
    /// Bytes that the program has read from it.
    pub read: u64,
    /// Bytes that have arrived and were not read.
    pub unread: u32,
}

/// Parses a `struct inet_diag_msg` and its `tcp_info`.
fn parse(message: &[u8]) -> Option<Socket> {
    let u32_at = |at: usize| Some(u32::from_ne_bytes(*message.get(at..)?.first_chunk()?));
    let address = match i32::from(*message.first()?) {
        libc::AF_INET => IpAddr::from(*message.get(LOCAL_ADDRESS..)?.first_chunk::<4>()?),
        _ => IpAddr::from(*message.get(LOCAL_ADDRESS..)?.first_chunk::<16>()?).to_canonical(),
    };
    let state = match *message.get(STATE)? {
        TCP_LISTEN => State::Listening,
        TCP_ESTABLISHED => State::Open,
        TCP_CLOSE_WAIT => State::PeerClosed,
        _ => State::Closed,
    };
    // A socket in TIME_WAIT has no such figures.
    let info = find(message.get(MESSAGE..)?, INFO);
    let counter = |at: usize| Some(u64::from_ne_bytes(*info?.get(at..)?.first_chunk()?));
    // A FIN counts as one byte.
    let [their_fin, our_fin] =
        [State::PeerClosed, State::Closed].map(|other| u8::from(state == other));
    let unsent = u32_at(UNSENT)?;
    let written = counter(BYTES_ACKED).map_or(0, |acked| acked + u64::from(unsent));
    Some(Socket {
        cookie: u64::from(u32_at(COOKIE)?) | u64::from(u32_at(COOKIE + 4)?) << 32,
        local: SocketAddr::new(
            address,
            u16::from_be_bytes(*message.get(LOCAL_PORT..)?.first_chunk()?),
        ),
        state,
        user: (u32_at(INODE)? != 0).then_some(u32_at(USER)?),
        written: written.saturating_sub(our_fin.into()),
        unsent,
        read: counter(BYTES_RECEIVED).unwrap_or(0).saturating_sub(u32_at(UNREAD)?.into()),
        unread: u32_at(UNREAD)?.saturating_sub(their_fin.into()),
    })
}

/// Calls `each` for every TCP socket of IPv4 and IPv6 whose state has its bit in `states`. The
/// second argument is the kernel's raw message about the socket.
fn dump(states: u32, timeout: Duration, mut each: impl FnMut(Socket, &[u8])) -> Result<()> {
    let mut socket = RouteSocket::of(Some(SOCK_DIAG), timeout)?;
    for family in [libc::AF_INET, libc::AF_INET6] {
        let [family, tcp] = [family, libc::IPPROTO_TCP].map(|number| number.to_le_bytes()[0]);
        // `struct inet_diag_req_v2`: family, protocol, the wanted attributes, padding; states; id.
        let head = [family, tcp, 1 << (INFO - 1), 0];
        let request = [&head[..], &states.to_ne_bytes(), &[0; ID]].concat();
        socket.dump(BY_FAMILY, &request, |message| {
            parse(message).into_iter().for_each(|found| each(found, message));
        })?;
    }
    Ok(())
}

// Sets of TCP states, with one bit for each state number.
const LISTEN: u32 = 1 << 10;
const SYN_RECEIVED: u32 = 1 << 3;
const HANDSHAKE: u32 = 1 << 2 | SYN_RECEIVED;
const CLOSE: u32 = 1 << 7;
const CONNECTED: u32 = 0xfff & !(LISTEN | HANDSHAKE | CLOSE);

/// Calls `each` for every listening socket.
pub fn listeners(timeout: Duration, mut each: impl FnMut(Socket)) -> Result<()> {
    dump(LISTEN, timeout, |socket, _| each(socket))
}

/// Calls `each` for every connection whose handshake is complete.
pub fn connections(timeout: Duration, mut each: impl FnMut(Socket)) -> Result<()> {
    dump(CONNECTED, timeout, |socket, _| each(socket))
}

/// Whether a request may be under way on a connection whose local end is `selected`.
///
/// That is so while data waits, while the client has sent last, and for a second after the last
/// answer. A client that has sent nothing in its first seconds has only connected in advance.
pub fn has_requests(timeout: Duration, selected: impl Fn(SocketAddr) -> bool) -> Result<bool> {
    const PAUSE_MS: u32 = 1000;
    let mut found = false;
    dump(CONNECTED | SYN_RECEIVED, timeout, |socket, message| {
        let info = message.get(MESSAGE..).and_then(|attributes| find(attributes, INFO));
        let age = |at: usize| Some(u32::from_ne_bytes(*info?.get(at..)?.first_chunk()?));
        let has_request = match age(LAST_SENT).zip(age(LAST_RECEIVED)) {
            _ if socket.state == State::Closed => 1 << message[STATE] == SYN_RECEIVED,
            Some((sent, _)) if socket.read == 0 => sent < 2 * PAUSE_MS,
            Some((sent, _)) if socket.written == 0 || sent < PAUSE_MS => true,
            // Both in one tick of the kernel's clock. A later acknowledgement shows that the answer
            // was last.
            Some((sent, received)) if received == sent => age(LAST_ACKNOWLEDGED) == Some(sent),
            Some((sent, received)) => received < sent,
            None => false,
        };
        found |= selected(socket.local) && (has_request || socket.unread > 0 || socket.unsent > 0);
    })?;
    Ok(found)
}

/// Resets the connections that programs have open at these local addresses.
pub fn reset(addresses: &[IpAddr], timeout: Duration) -> Result<()> {
    let mut requests = RouteSocket::of(Some(SOCK_DIAG), timeout)?;
    dump(CONNECTED, timeout, |socket, message| {
        if socket.user.is_some() && addresses.contains(&socket.local.ip()) {
            let head = [message[0], libc::IPPROTO_TCP.to_le_bytes()[0], 0, 0];
            // It may have ended meanwhile.
            let _ = requests.request(
                DESTROY,
                0,
                &[&head[..], &CONNECTED.to_ne_bytes(), &message[4..4 + ID]].concat(),
            );
        }
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn request_right_after_an_answer_is_awaited_until_its_own_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        let server = listener.accept().unwrap().0;
        let pass = |mut from: &TcpStream, mut to: &TcpStream| {
            from.write_all(b"x").and_then(|()| to.read_exact(&mut [0])).unwrap();
        };
        let is_busy_later = || {
            // Any connection counts as busy for a second.
            std::thread::sleep(Duration::from_millis(1100));
            has_requests(Duration::from_secs(5), |local| local == address).unwrap()
        };
        pass(&client, &server);
        pass(&server, &client);
        pass(&client, &server);
        assert!(is_busy_later());
        pass(&server, &client);
        assert!(!is_busy_later());
    }
}
