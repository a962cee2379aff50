//! Connections to the servers of the cluster file, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs as _, UdpSocket};
use std::sync::Arc;

use kodo_settings::monitoring::{Server, TrustedAuthorities};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::limits::{ACKNOWLEDGEMENT_POLL, KEEPALIVE, NETWORK_TIMEOUT};

/// The addresses of a server; at least one. Names are resolved anew for each connection.
pub(crate) fn resolve(server: &Server) -> io::Result<Vec<SocketAddr>> {
    let found =
        (server.host.as_str(), server.port).to_socket_addrs().map(Iterator::collect::<Vec<_>>);
    found.ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        io::Error::other("cannot resolve the name; check it, and `dns` in [cluster]")
    })
}

/// A server's only address, or the first of several that accepts a connection.
pub(crate) fn reachable_address(server: &Server) -> io::Result<SocketAddr> {
    match resolve(server)?[..] {
        [only] => Ok(only),
        _ => connect(server)?.peer_addr(),
    }
}

/// Opens a UDP socket that is connected to `to`.
pub(crate) fn connect_udp(to: SocketAddr) -> io::Result<UdpSocket> {
    let socket = if to.is_ipv4() {
        UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?
    } else {
        UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?
    };
    socket.connect(to).map(|()| socket)
}

/// Connects to the first of a server's addresses that accepts.
pub(crate) fn connect(server: &Server) -> io::Result<TcpStream> {
    let mut socket = Err(ErrorKind::AddrNotAvailable.into());
    for address in resolve(server)? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, NETWORK_TIMEOUT));
    }
    let socket: TcpStream = socket?;
    socket.set_read_timeout(Some(NETWORK_TIMEOUT))?;
    socket.set_write_timeout(Some(NETWORK_TIMEOUT))?;
    kodo_sys::tcp::watch_peer(&socket, KEEPALIVE, NETWORK_TIMEOUT)?;
    Ok(socket)
}

pub(crate) enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// Connects, and with `tls` also verifies the server's certificate and name.
    pub(crate) fn connect(server: &Server, tls: Option<&TrustedAuthorities>) -> io::Result<Stream> {
        let mut socket = connect(server)?;
        let Some(trust) = tls else {
            return Ok(Stream::Plain(socket));
        };
        let name = ServerName::try_from(server.host.clone()).map_err(io::Error::other)?;
        let mut session =
            ClientConnection::new(tls_config(trust)?, name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        Ok(Stream::Tls(Box::new(StreamOwned::new(session, socket))))
    }

    /// Whether the server has not closed the connection. A write would succeed once more after
    /// that, and its data would be lost. Discards what the server has sent.
    pub(crate) fn is_open(&mut self) -> bool {
        let _ = self.socket().set_nonblocking(true);
        let read = self.read(&mut [0; 512]);
        let open = read.map_or_else(|error| error.kind() == ErrorKind::WouldBlock, |n| n > 0);
        self.socket().set_nonblocking(false).is_ok() && open
    }

    /// Waits until the server's host has acknowledged all bytes that were sent. There is no timeout
    /// here: if the host stays silent, the kernel closes the connection, which is an error.
    pub(crate) fn confirm(&self) -> io::Result<()> {
        while !kodo_sys::tcp::is_acknowledged(self.socket())? {
            if let Err(closed) = self.socket().peer_addr() {
                return Err(self.socket().take_error()?.unwrap_or(closed));
            }
            std::thread::sleep(ACKNOWLEDGEMENT_POLL);
        }
        Ok(())
    }

    fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => &stream.sock,
        }
    }

    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.read(buffer),
            Stream::Tls(stream) => stream.read(buffer),
        }
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.write_all(bytes),
            Stream::Tls(stream) => stream.write_all(bytes).and_then(|()| stream.flush()),
        }
    }
}

/// An error of a connection to `server`, for an operator.
pub(crate) fn describe(server: &Server, error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => {
            format!("{server}: no answer within {} s", NETWORK_TIMEOUT.as_secs())
        }
        _ => format!("{server}: {error}"),
    }
}

/// The settings of a TLS client that verifies servers against the authorities in `trust`.
pub(crate) fn tls_config(trust: &TrustedAuthorities) -> io::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    match trust {
        TrustedAuthorities::Public => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        TrustedAuthorities::Only(pem) => {
            let bad = |why: String| io::Error::other(format!("`ca_file` is unusable: {why}"));
            for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
                let certificate = certificate.map_err(|error| bad(error.to_string()))?;
                roots.add(certificate).map_err(|error| bad(error.to_string()))?;
            }
        }
    }
    kodo_transport::tls::verified(roots).map(Arc::new).map_err(io::Error::other)
}
