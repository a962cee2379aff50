//! IPMI against pyghmi's server, which OpenStack's VirtualBMC is built on. It answers every
//! proposal with cipher suite 3, and draws a new random number for each RAKP 1.

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use kodo_fence::{Bmc as _, Device, Error, Permission, Power, Protocol, Secret};

/// Prints its port. The argument is the key Kg, or empty.
const SERVER: &str = "
import socket, sys
from pyghmi.ipmi import bmc

class Machine(bmc.Bmc):
    state = 'on'
    def get_power_state(self): return self.state
    def power_off(self): self.state = 'off'
    def power_on(self): self.state = 'on'

with socket.socket(type=socket.SOCK_DGRAM) as free:
    free.bind(('127.0.0.1', 0))
    port = free.getsockname()[1]
machine = Machine({'kodo': 'secret'}, port=port, address='::ffff:127.0.0.1')
machine.set_kg(sys.argv[1] or None)
print(port, flush=True)
machine.listen()
";

/// A server process, which ends with the test.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(kg: &str) -> (Process, Device) {
    let mut python = Command::new("/usr/bin/python3");
    let python = python.args(["-c", SERVER, kg]).stdout(Stdio::piped());
    let mut process = Process(python.spawn().expect("Debian's package python3-pyghmi"));
    let mut port = String::new();
    BufReader::new(process.0.stdout.as_mut().unwrap()).read_line(&mut port).unwrap();
    let port = port.trim().parse().expect("Debian's package python3-pyghmi");
    let device = Device {
        protocol: Protocol::Ipmi,
        address: (Ipv4Addr::LOCALHOST, port).into(),
        user: "kodo".to_owned(),
        password: Secret::from("secret".to_owned()),
        level: 1,
        timeout: Duration::from_secs(30),
    };
    (process, device)
}

/// Starts a relay for one client at a time that delays RAKP 1 and 3, as a slow BMC does.
fn slow_relay(bmc: SocketAddr) -> SocketAddr {
    const RAKP: [u8; 2] = [0x12, 0x14];
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = socket.local_addr().unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 1024];
        let mut client = bmc;
        loop {
            let (length, from) = socket.recv_from(&mut buffer).unwrap();
            if from != bmc {
                client = from;
            }
            if from != bmc && RAKP.contains(&buffer[5]) {
                let socket = socket.try_clone().unwrap();
                thread::spawn(move || {
                    thread::sleep(Duration::from_millis(1200));
                    socket.send_to(&buffer[..length], bmc)
                });
            } else {
                socket.send_to(&buffer[..length], if from == bmc { client } else { bmc }).unwrap();
            }
        }
    });
    address
}

#[test]
#[ignore = "needs pyghmi"]
fn a_machine_is_powered_off_and_on() {
    let (_process, device) = start("");
    assert_eq!((device.status(), device.permission()), (Ok(Power::On), Permission::Granted));
    assert_eq!((device.off(), device.status()), (Ok(()), Ok(Power::Off)));
    assert_eq!((device.on(), device.status()), (Ok(()), Ok(Power::On)));
    let password = Secret::from("another one".to_owned());
    assert_eq!(Device { password, ..device }.off(), Err(Error::Login));
}

#[test]
#[ignore = "needs pyghmi"]
fn a_slow_login_succeeds() {
    let (_process, device) = start("");
    assert_eq!(Device { address: slow_relay(device.address), ..device }.off(), Ok(()));
}

#[test]
#[ignore = "needs pyghmi"]
fn a_bmc_key_is_not_reported_as_a_wrong_password() {
    let (_process, device) = start("a key of the BMC");
    assert_eq!(device.status(), Err(Error::BmcKey));
}
