//! The wire thread with fake machines: Unix sockets and a TCP/IP stack in place of a QEMU.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Instant;

use smoltcp::socket::tcp;

use super::*;
use crate::boot::{BootDescription, Cidr};
use crate::cabling::{LoopbackPorts, MachineEnds, WorldBuilder};
use crate::host::Host;
use crate::journal::Journal;
use crate::network::fabric::{Fabric, StationPlug};
use crate::network::judge::overlaps;
use crate::network::mac::Mac;
use crate::network::vlan;
use crate::options::Options;
use crate::place::LabDirs;
use crate::time::Clock;

const VIP: [u8; 4] = [192, 168, 0, 33];
const TIMEOUT: Duration = Duration::from_secs(20);
/// Size of the fake service's answer, far more than any buffer holds.
const PAGE: usize = 300_000;

/// A machine that answers for addresses on its LAN port until it is dropped.
struct FakeMachine {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl FakeMachine {
    fn plug_in(path: &Path, mac: Mac, tag: Option<u16>, addresses: &[IpAddr]) -> Self {
        let stream = UnixStream::connect(path).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
        let addresses: Vec<Cidr> =
            addresses.iter().map(|addr| Cidr { addr: *addr, prefix: 24 }).collect();
        let host = Host::new(mac, StationPlug(0), &addresses, 7, Duration::ZERO);
        let stop = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let stop = Arc::clone(&stop);
            move || run_fake_machine(stream, host, tag, &stop)
        });
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for FakeMachine {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.thread.take().unwrap().join();
    }
}

/// Exchanges frames on `stream` and serves one large page on port 80, until `stop` is set.
fn run_fake_machine(mut stream: UnixStream, mut host: Host, tag: Option<u16>, stop: &AtomicBool) {
    let clock = Clock::start();
    let handle = host.listen(80);
    let mut left = 0;
    let mut bytes = Vec::new();
    let mut buffer = [0; 65_536];
    while !stop.load(Ordering::Relaxed) {
        match stream.read(&mut buffer) {
            Ok(0) => return,
            Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            Err(_) => {}
        }
        while bytes.len() >= 4 {
            let length = u32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize;
            if bytes.len() < 4 + length {
                break;
            }
            let frame: Vec<u8> = bytes.drain(..4 + length).skip(4).collect();
            if vlan::of(&frame) == tag {
                host.receive(vlan::stripped(&frame).into_owned());
            }
        }
        let socket = host.socket(handle);
        if socket.can_recv() {
            let _ = socket.recv(|request| (request.len(), ()));
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {PAGE}\r\n\r\n");
            left = head.len() + PAGE;
            left -= socket.send_slice(head.as_bytes()).unwrap();
        }
        if left > 0 && socket.can_send() {
            left -= socket.send_slice(&vec![b'x'; left.min(8192)]).unwrap();
            if left == 0 {
                socket.close();
            }
        }
        if !socket.is_open() {
            socket.listen(80).unwrap();
        } else if socket.state() == tcp::State::CloseWait && left == 0 {
            socket.close();
        }
        host.poll(clock.now());
        while let Some(frame) = host.transmit() {
            let frame = vlan::tagged(&frame, tag);
            let length = u32::try_from(frame.len()).unwrap().to_be_bytes();
            if stream.write_all(&[&length[..], &frame].concat()).is_err() {
                return;
            }
        }
    }
}

struct Fixture {
    pump: WireThread,
    machines: Vec<MachineEnds>,
    ports: LoopbackPorts,
    vlan: Option<u16>,
    _place: LabDirs,
}

/// Two machines whose LAN is this VLAN. Without one, their `boot.json` is that of an old release.
fn fixture(vlan: Option<u16>) -> Fixture {
    let place = LabDirs::make(None).unwrap();
    let node = |n: u8| {
        let port = |vlan| {
            let addresses = [format!("192.168.0.{n}/24")];
            serde_json::json!({"role": "lan", "nics": [0], "vlan": vlan, "addresses": addresses})
        };
        serde_json::json!({
            "kernel": "", "initrd": "", "append": "", "ports": vlan.map(port).as_slice(),
            "nics": [{"role": "lan", "mac": format!("02:00:00:00:00:{n:02}"), "address": format!("192.168.0.{n}/24")}]
        })
    };
    let boot = serde_json::json!({"schema": 1, "cluster": "fake", "vips": ["192.168.0.33/24"],
        "nodes": {"node1": node(18), "node2": node(19)}});
    let boot: BootDescription = serde_json::from_value(boot).unwrap();
    let clock = Clock::start();
    let fabric = Fabric::new(clock, 1, [VIP.into()]);
    let mut world = World::new(clock, fabric, Arc::new(Journal::default()));
    let mut options = Options { census: Duration::from_millis(20), ..Options::default() };
    // The fake service serves one client at a time, so the client's probes are off.
    options.probe.every = Duration::ZERO;
    let mut installer =
        WorldBuilder { boot: &boot, options: &options, place: &place, world: &mut world };
    let (machines, network) = installer.connect_machines().unwrap();
    let ports = installer.add_hosts(&network, &machines).unwrap();
    for machine in &machines {
        for plug in machine.plugs() {
            world.fabric.set_powered(plug, true);
        }
    }
    let pump = WireThread::start(world).unwrap();
    Fixture { pump, machines, ports, vlan, _place: place }
}

impl Fixture {
    fn plug_in(&self, machine: usize, addresses: &[[u8; 4]]) -> FakeMachine {
        let nic = &self.machines[machine].nics[0];
        let addresses: Vec<IpAddr> = addresses.iter().map(|addr| (*addr).into()).collect();
        FakeMachine::plug_in(&nic.path, nic.mac, self.vlan, &addresses)
    }

    /// Requests the page once through the loopback port. Returns the length of the answer.
    fn fetch_page(&self) -> std::io::Result<usize> {
        let service: SocketAddr = ([127, 0, 0, 1], self.ports.service.unwrap()).into();
        let mut stream = TcpStream::connect(service)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n")?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        Ok(answer.len())
    }

    /// Asks until a page arrives. The connection closes at once if no machine is there yet, or if
    /// the machine's only socket still closes the previous connection.
    fn wait_for_page(&self) -> usize {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let page = self.fetch_page().unwrap_or(0);
            if page > 0 {
                return page;
            }
            assert!(Instant::now() < deadline, "no page within {TIMEOUT:?}");
        }
    }
}

#[test]
fn a_loopback_port_carries_a_page_however_large() {
    let fixture = fixture(None);
    let _machine = fixture.plug_in(0, &[[192, 168, 0, 18], VIP]);
    for _ in 0..3 {
        let got = fixture.wait_for_page();
        assert!(got > PAGE, "{got}");
    }
    assert_eq!(fixture.ports.nodes.len(), 2);
}

#[test]
fn loopback_connection_closes_without_a_server() {
    let fixture = fixture(None);
    let begun = Instant::now();
    assert_eq!(fixture.fetch_page().unwrap_or(0), 0);
    assert!(begun.elapsed() < TIMEOUT);
}

#[test]
fn two_machines_with_one_address_are_caught_on_the_wire() {
    two_owners_are_caught(&fixture(None));
}

#[test]
fn two_machines_with_one_address_are_caught_on_a_vlan() {
    let fixture = fixture(Some(53));
    two_owners_are_caught(&fixture);
    let frames = fixture.pump.with(|world| world.fabric.recorded("lan-node1", Duration::ZERO));
    assert!(frames.unwrap().iter().all(|frame| vlan::of(&frame.data) == Some(53)));
}

fn two_owners_are_caught(fixture: &Fixture) {
    let first = fixture.plug_in(0, &[VIP]);
    let second = fixture.plug_in(1, &[VIP]);
    let deadline = Instant::now() + TIMEOUT;
    let seen = loop {
        let pump = &fixture.pump;
        let seen = pump.with(|world| world.fabric.sightings(VIP.into()));
        let mut by: BTreeMap<&str, usize> = BTreeMap::new();
        for sighting in &seen {
            *by.entry(&sighting.node).or_default() += 1;
        }
        if by.len() == 2 && by.values().all(|count| *count > 5) {
            break seen;
        }
        assert!(Instant::now() < deadline, "{by:?}");
        std::thread::yield_now();
    };
    let found = overlaps(&seen);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].duration() >= Duration::from_millis(60), "{}", found[0]);
    drop((first, second));
}
