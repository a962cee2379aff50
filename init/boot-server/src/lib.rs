//! Boots machines over the network, from a directory of files.
//!
//! Owns the three servers that firmware asks in turn: DHCP names the boot file ([`dhcp`]), and TFTP
//! or HTTP sends it. `kodo boot-server` runs them, and so does each node whose cluster file has a
//! `boot_range`.

mod dhcp;
mod slots;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use async_tftp::server::TftpServerBuilder;
use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};
use serde::{Deserialize, Serialize};

use dhcp::Lan;
use kodo_web_server::WebConfig;
pub use slots::Slots;

/// The boot file for UEFI.
pub const UEFI: &str = "kodo.efi";
/// The boot file for BIOS.
pub const BIOS: &str = "kodo.pxe";
const DHCP: u16 = 67;
/// UEFI sends its second request to this port if another server gave it its address.
const PROXY: u16 = 4011;
const TFTP: u16 = 69;
/// How often a part of a file is sent again, each time after a second. Firmware ends transfers
/// without notice, and each takes megabytes until the server gives it up.
const SENT_AGAIN: u32 = 10;

/// Configuration of the boot server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootServer {
    /// The directory with the files. It must contain nothing else.
    pub directory: PathBuf,
    /// This host's address on the machines' LAN.
    pub address: Ipv4Addr,
    /// Prefix length of that network.
    pub length: u8,
    /// The first and the last address for machines that boot. `None`: another server gives
    /// addresses.
    pub range: Option<(Ipv4Addr, Ipv4Addr)>,
    /// MAC addresses of the machines that get the first addresses of the range. Servers with the
    /// same list never give one address to two of these machines.
    pub first: Vec<String>,
    /// TCP port for machines that boot by HTTP.
    pub port: Option<u16>,
    /// Names of the nodes by their MAC addresses.
    pub names: BTreeMap<String, String>,
    /// The machines store the cluster's keys in their firmware, and the files contain none.
    pub enrolled: bool,
}

/// A message from a server: a log line, or the reason why it ended.
type Word = Result<String, String>;

/// Serves until a server fails, and returns the reason. `tell` gets a line for each machine that
/// boots.
pub fn run(config: BootServer, mut tell: impl FnMut(String)) -> String {
    let (say, heard) = mpsc::channel();
    match begin(config, &say) {
        Err(why) => why,
        Ok(()) => loop {
            match heard.recv() {
                Ok(Ok(line)) => tell(line),
                Ok(Err(why)) => return why,
                // This function holds a sender too, so the channel never closes.
                Err(gone) => return gone.to_string(),
            }
        },
    }
}

fn begin(config: BootServer, say: &mpsc::Sender<Word>) -> Result<(), String> {
    let address = config.address;
    let on = |address: Ipv4Addr, port| {
        let open = || -> io::Result<UdpSocket> {
            let socket = socket(AddressFamily::INET, SocketType::DGRAM, None)?;
            sockopt::set_socket_reuseaddr(&socket, true)?;
            sockopt::set_socket_broadcast(&socket, true)?;
            bind(&socket, &SocketAddr::from((address, port)))?;
            Ok(socket.into())
        };
        open().map_err(|error| format!("UDP port {port} of {address}: {error}"))
    };
    // Datagrams from this host's address leave by the right network card.
    let (asks, answers) = (on(Ipv4Addr::UNSPECIFIED, DHCP)?, on(address, DHCP)?);
    let again = on(address, PROXY)?;
    let tftp = TftpServerBuilder::with_dir_ro(&config.directory)
        .and_then(|server| server.std_socket(on(address, TFTP).map_err(io::Error::other)?))
        .map(|server| {
            let server = server.timeout(Duration::from_secs(1));
            server.max_send_retries(SENT_AGAIN)
        })
        .map_err(|error| format!("TFTP: {error}"))?;
    let site = config.port.map(|port| WebConfig {
        port,
        directory: Some(config.directory.clone()),
        node: "boot-server".to_owned(),
        cluster: String::new(),
        roles: None,
    });
    let lan = Arc::new(Lan::new(config, say.clone()));
    for line in lan.settings().lines() {
        // If the receiver is gone, another server has ended, and everything ends.
        let _ = say.send(Ok(line.to_owned()));
    }
    let work = |name: &'static str, serve: Box<dyn FnOnce() -> io::Result<()> + Send>| {
        let say = say.clone();
        thread::spawn(move || {
            let why = match serve() {
                Ok(()) => format!("{name} ended"),
                Err(error) => format!("{name}: {error}"),
            };
            let _ = say.send(Err(why));
        });
    };
    if let Some(site) = site {
        let serve =
            || kodo_web_server::run(site).map_err(|error| io::Error::other(error.to_string()));
        work("HTTP", Box::new(serve));
    }
    work(
        "TFTP",
        Box::new(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            let served = runtime.block_on(async { tftp.build().await?.serve().await });
            served.map_err(io::Error::other)
        }),
    );
    let proxy = Arc::clone(&lan);
    work("DHCP", Box::new(move || proxy.serve(&again, &again)));
    work("DHCP", Box::new(move || lan.serve(&asks, &answers)));
    Ok(())
}
