//! Boots machines over the network (PXE), from a directory of files.
//!
//! Owns the three servers that firmware asks in turn: DHCP names the boot file ([`dhcp`]), and TFTP
//! ([`tftp`]) or HTTP sends it. `kodo boot-server` runs them, and so does each node whose cluster
//! file has a `boot_range`.
//!
//! DHCP answers only the cluster's own machines, as far as they can be told from others. The files
//! usually contain the cluster key, so only clients in the served networks get them.

pub mod dhcp;
mod limits;
mod log;
mod slots;
pub mod tftp;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use kodo_web_server::WebConfig;
use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};
use serde::{Deserialize, Serialize};

use crate::dhcp::Dhcp;
use crate::log::{Event, Log};
pub use crate::slots::Slots;

/// The boot file for UEFI.
pub const UEFI: &str = "kodo.efi";
/// The boot file for BIOS.
pub const BIOS: &str = "kodo.pxe";
/// The script for iPXE. Builds of releases before 0.5.0 lack it.
pub const IPXE: &str = "kodo.ipxe";
/// Interval at which the log is polled for lines that have become due.
const TICK: Duration = Duration::from_secs(1);

/// Configuration of the boot server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootServer {
    /// The directory with the files. It must contain nothing else.
    pub directory: PathBuf,
    /// This host's address on the machines' LAN.
    pub address: Ipv4Addr,
    /// Prefix length of that network.
    pub length: u8,
    /// The first and the last address for machines that boot. `None`: another server assigns
    /// addresses.
    pub range: Option<(Ipv4Addr, Ipv4Addr)>,
    /// Only the addresses of the range get files, and not the rest of the LAN.
    pub only_range: bool,
    /// MAC addresses of the machines that get the first addresses of the range. Servers with the
    /// same list never lease one address to two of these machines.
    pub first: Vec<String>,
    /// TCP port for machines that boot by HTTP.
    pub port: Option<u16>,
    /// Names of the nodes by their MAC addresses, in lower case.
    pub names: BTreeMap<String, String>,
    /// Nodes that may boot from a NIC whose MAC address is not known. While there is one, every
    /// machine is answered.
    pub anonymous: Vec<String>,
    /// Every machine is answered in any case.
    pub any_machine: bool,
    /// Networks besides the LAN whose machines may boot from here, through a DHCP relay.
    pub networks: Vec<Network>,
    /// The machines store the cluster's keys in their firmware, and the files contain none.
    pub enrolled: bool,
}

/// An IPv4 network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Any address in it.
    pub address: Ipv4Addr,
    /// Its prefix length.
    pub length: u8,
}

impl Network {
    fn mask(self) -> Ipv4Addr {
        u32::MAX.checked_shl(32_u32.saturating_sub(self.length.into())).unwrap_or(0).into()
    }

    /// Whether an address is in this network.
    #[must_use]
    pub fn contains(self, address: Ipv4Addr) -> bool {
        address & self.mask() == self.address & self.mask()
    }
}

impl BootServer {
    fn lan(&self) -> Network {
        Network { address: self.address, length: self.length }
    }

    /// Whether a client is in a served network. Binding to one address is not enough, because Linux
    /// accepts packets for it on every interface.
    fn serves(&self, client: IpAddr) -> bool {
        let IpAddr::V4(client) = client else {
            return false;
        };
        self.lan().contains(client) || self.networks.iter().any(|network| network.contains(client))
    }

    /// Why a client may not fetch the boot files; `None` if it may.
    fn refusal(&self, client: IpAddr) -> Option<&'static str> {
        match self.range.filter(|_| self.only_range) {
            Some((first, last)) => {
                (client < first || client > last).then_some("it is not in `boot_range`")
            }
            None => (!self.serves(client)).then_some("it is not in a served network"),
        }
    }

    /// Whether machines with unknown MAC addresses are answered.
    #[must_use]
    pub fn answers_everyone(&self) -> bool {
        self.any_machine || !self.anonymous.is_empty()
    }

    /// Whether the file [`UEFI`] is just GRUB, which needs TFTP. That is so when a node is the boot
    /// server. Otherwise the file contains the whole image.
    fn has_grub(&self) -> bool {
        self.directory.join("grub").exists()
    }

    /// The URL of a file in the slot with this path prefix.
    fn url(&self, slot: &str, file: &str) -> Option<String> {
        let slot = slot.trim_start_matches('/');
        Some(format!("http://{}:{}/{slot}{file}", self.address, self.port?))
    }

    /// The first lines of the log.
    fn summary(&self) -> [String; 4] {
        let addresses = match self.range {
            Some((first, last)) => format!("assigning addresses from {first} to {last}"),
            None => "proxy DHCP: another DHCP server assigns addresses".to_owned(),
        };
        let machines = match &self.anonymous[..] {
            _ if !self.answers_everyone() => "answering only the nodes' MAC addresses".to_owned(),
            [] => "answering EVERY x86 machine that boots from this network".to_owned(),
            nodes => format!(
                "answering EVERY x86 machine that boots from this network: no `mac` is known for {}",
                nodes.join(", ")
            ),
        };
        let http = self
            .url("", UEFI)
            .filter(|_| !self.has_grub())
            .map(|url| format!(", {url} for HTTP"))
            .unwrap_or_default();
        let settings = format!(
            "settings for your own DHCP server: next server {}, file {BIOS} for BIOS, {UEFI} for UEFI{http}",
            self.address
        );
        let keys = if self.enrolled {
            "the files contain no key: a machine can boot from them after `kodo enrol`"
        } else {
            "the files contain the cluster key: every host on this LAN can fetch them"
        };
        [addresses, machines, settings, keys.to_owned()]
    }
}

/// The channel from the servers to the log.
#[derive(Clone)]
struct EventSender(mpsc::SyncSender<Event>);

impl EventSender {
    /// Drops the event if the log is behind: booting the machine matters more.
    fn send(&self, event: Event) {
        let _ = self.0.try_send(event);
    }

    fn warn(&self, line: String) {
        self.send(Event::Warning(line));
    }

    /// Runs a server in a thread of its own. The server returns why it stopped.
    fn spawn(&self, serve: impl FnOnce(&EventSender) -> String + Send + 'static) {
        let events = self.clone();
        // Without a receiver, another server has stopped first.
        thread::spawn(move || events.0.send(Event::Stopped(serve(&events))));
    }
}

/// Serves until a server fails, and returns the reason. `log` gets the lines of the log.
pub fn run(config: BootServer, mut log: impl FnMut(String)) -> String {
    let (sender, receiver) = mpsc::sync_channel(limits::EVENTS);
    let config = Arc::new(config);
    let events = EventSender(sender);
    if let Err(why) = start(&config, &events) {
        return why;
    }
    config.summary().into_iter().for_each(&mut log);
    let mut lines = Log::default();
    loop {
        let line = match receiver.recv_timeout(TICK) {
            Ok(Event::Stopped(why)) => return why,
            Ok(event) => lines.handle(event, Instant::now()),
            Err(_) => None,
        };
        line.into_iter().chain(lines.poll(Instant::now())).for_each(&mut log);
    }
}

/// Binds all sockets, and starts a thread for each server.
fn start(config: &Arc<BootServer>, events: &EventSender) -> Result<(), String> {
    let address = config.address;
    let broadcasts = listen(Ipv4Addr::UNSPECIFIED, dhcp::SERVER_PORT)?;
    let unicasts = listen(address, dhcp::SERVER_PORT)?;
    let proxy = listen(address, dhcp::PROXY_PORT)?;
    let files = listen(address, tftp::PORT)?;
    if let Some(port) = config.port {
        let listener = TcpListener::bind((address, port))
            .map_err(|error| format!("cannot listen on TCP port {port} of {address}: {error}"))?;
        let config = Arc::clone(config);
        events.spawn(move |events| serve_http(&listener, port, &config, events));
    }
    let own = Arc::clone(config);
    events.spawn(move |events| format!("TFTP: {}", tftp::serve(&files, &own, events)));
    let dhcp = Arc::new(Mutex::new(Dhcp::new(BootServer::clone(config))));
    // A broadcast that is sent from this host's address leaves by the right NIC.
    for (requests, replies, port) in [
        (broadcasts, Arc::clone(&unicasts), dhcp::SERVER_PORT),
        (Arc::clone(&unicasts), unicasts, dhcp::SERVER_PORT),
        (Arc::clone(&proxy), proxy, dhcp::PROXY_PORT),
    ] {
        let dhcp = Arc::clone(&dhcp);
        events.spawn(move |events| {
            format!("DHCP: {}", serve_dhcp(&dhcp, &requests, &replies, port, events))
        });
    }
    Ok(())
}

fn listen(address: Ipv4Addr, port: u16) -> Result<Arc<UdpSocket>, String> {
    let open = || -> io::Result<UdpSocket> {
        let socket = socket(AddressFamily::INET, SocketType::DGRAM, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        sockopt::set_socket_broadcast(&socket, true)?;
        bind(&socket, &SocketAddr::from((address, port)))?;
        Ok(socket.into())
    };
    let failed = |error| format!("cannot listen on UDP port {port} of {address}: {error}");
    open().map(Arc::new).map_err(failed)
}

/// Answers the datagrams from `requests` through `replies`, until receiving fails.
fn serve_dhcp(
    dhcp: &Mutex<Dhcp>,
    requests: &UdpSocket,
    replies: &UdpSocket,
    port: u16,
    events: &EventSender,
) -> io::Error {
    let mut buffer = [0; limits::DATAGRAM];
    loop {
        let (length, from) = match requests.recv_from(&mut buffer) {
            Ok((length, SocketAddr::V4(from))) => (length, from),
            Ok(_) => continue,
            Err(error) => return error,
        };
        let mut dhcp = dhcp.lock().unwrap_or_else(PoisonError::into_inner);
        let reply = dhcp.handle(&buffer[..length], from, port, Instant::now());
        dhcp.take_events().into_iter().for_each(|event| events.send(event));
        if let Some((reply, to)) = reply
            && let Err(error) = replies.send_to(&reply, to)
        {
            events.warn(format!("DHCP: cannot reply to {to}: {error}"));
        }
    }
}

/// Serves the boot files by HTTP, and returns why that stopped.
fn serve_http(
    listener: &TcpListener,
    port: u16,
    config: &BootServer,
    events: &EventSender,
) -> String {
    let site = WebConfig {
        port,
        directory: Some(config.directory.clone()),
        node: "boot-server".to_owned(),
        cluster: String::new(),
        roles: None,
    };
    let admits = |client: IpAddr| {
        config
            .refusal(client)
            .inspect(|why| events.warn(format!("HTTP: refused {client}: {why}")))
            .is_none()
    };
    match kodo_web_server::run_on(listener, &admits, site) {
        Ok(()) => "terminated".to_owned(),
        Err(error) => error.to_string(),
    }
}
