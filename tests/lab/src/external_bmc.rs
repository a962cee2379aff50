//! The BMC inside a machine: OpenIPMI's simulator, behind QEMU's `ipmi-bmc-extern`.
//!
//! The simulator answers all commands, but cannot restart a countdown that runs. So a relay between
//! the two keeps that countdown, by the settings that the node sends and the feedings that the
//! simulator accepts.

use std::io::{ErrorKind, Read as _, Result, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::controllers::start_ipmi_sim;
use crate::hosts::Daemon;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Network function and command of "Set Watchdog Timer" (IPMI 2.0, 27.6).
const SET_WATCHDOG: [u8; 2] = [0x18, 0x24];
/// The same for the answer to "Reset Watchdog Timer", with the code for success.
const WATCHDOG_FED: [u8; 3] = [0x1c, 0x22, 0];
/// Makes QEMU reset the machine.
const RESET: [u8; 2] = [0x04, 0xa1];

/// Starts the simulator. QEMU connects to it at this port.
pub fn start(home: &Path, port: u16) -> Daemon {
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("a port");
    let outer = listen(port);
    let inner = listen(0).local_addr().expect("an address");
    let settings = format!("serial 15 127.0.0.1 {} codec VM\n", inner.port());
    let (process, _) = start_ipmi_sim(home, 0, &settings).expect("ipmi_sim, of openipmi");
    std::thread::spawn(move || {
        // QEMU connects again if the simulator was not ready.
        let both = outer
            .incoming()
            .flatten()
            .find_map(|machine| Some((machine, TcpStream::connect(inner).ok()?)));
        drop(outer);
        both.map(|(machine, bmc)| relay(&machine, &bmc))
    });
    Daemon(process)
}

/// Runs until one side is gone.
fn relay(mut machine: &TcpStream, bmc: &TcpStream) -> Result<()> {
    let mut timeout = Duration::MAX;
    let mut fed = None::<Instant>;
    loop {
        if let Some(request) =
            forward(machine, bmc)?.windows(8).find(|bytes| bytes.starts_with(&SET_WATCHDOG))
        {
            // The countdown is in tenths of a second. Timeout action 1 is a hard reset.
            let tenths = u16::from_le_bytes([request[6], request[7]]);
            let resets = request[3] & 7 == 1;
            timeout =
                if resets { Duration::from_millis(100) * tenths.into() } else { Duration::MAX };
        }
        if forward(bmc, machine)?.windows(WATCHDOG_FED.len()).any(|bytes| bytes == WATCHDOG_FED) {
            fed = Some(Instant::now());
        }
        if fed.take_if(|at| at.elapsed() > timeout).is_some() {
            machine.write_all(&RESET)?;
        }
    }
}

/// Passes on what has arrived, and returns it.
fn forward(mut from: &TcpStream, mut to: &TcpStream) -> Result<Vec<u8>> {
    let mut bytes = [0; 4096];
    from.set_read_timeout(Some(POLL_INTERVAL))?;
    match from.read(&mut bytes) {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Ok(length) => to.write_all(&bytes[..length]).map(|()| bytes[..length].to_vec()),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}
