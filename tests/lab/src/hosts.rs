//! Real Linux hosts on the lab's switches: each is a network namespace behind a TAP device.
//!
//! Owns the namespace, and the threads that copy frames between its NIC and its cable. A host
//! shares files and processes with the scenario. It reaches nothing but its switch.

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Output, Stdio};
use std::thread;

use kodo_qemu::Lab;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// The name of each host's NIC.
pub const NIC: &str = "eth0";
/// Room for the largest frame of a jumbo MTU.
const MAX_FRAME: usize = 9216;

/// A host.
#[derive(Debug)]
pub struct Host {
    namespace: File,
    cables: Vec<UnixStream>,
}

/// A program on a host. Dropping it kills the program.
#[derive(Debug)]
pub struct Daemon(pub Child);

/// Why this process cannot create hosts, if so. A test then skips with this reason.
pub fn skip_reason() -> Option<&'static str> {
    let works = thread::spawn(|| enter_new_namespace().is_ok()).join().expect("no panic");
    let has_ip = Command::new("ip").arg("-V").output().is_ok();
    (!works || !has_ip).then_some("hosts in network namespaces need root, TUN and iproute2")
}

/// Moves this thread into a new namespace with one NIC. Returns both.
fn enter_new_namespace() -> std::io::Result<(File, File)> {
    kodo_sys::process::unshare_network()?;
    Ok((File::open("/proc/thread-self/ns/net")?, kodo_sys::tap::create(NIC)?))
}

impl Host {
    /// Connects a new host to a switch, such as `lan2`. Its cable is `SWITCH-NAME`. Addresses have
    /// prefix lengths.
    pub fn join(lab: &Lab, switch: &str, name: &str, addresses: &[&str]) -> Host {
        let made = thread::spawn(enter_new_namespace).join().expect("no panic");
        let (namespace, nic) = made.expect("a network namespace with a TAP device");
        let mut host = Host { namespace, cables: Vec::new() };
        host.connect_nic(lab, (switch, name), &nic, addresses);
        host
    }

    /// A host without a NIC, and without IPv6.
    pub fn alone() -> Host {
        let (namespace, _) = thread::spawn(enter_new_namespace)
            .join()
            .expect("no panic")
            .expect("a network namespace");
        let host = Host { namespace, cables: Vec::new() };
        host.sysctl("ipv6/conf/default/disable_ipv6", "1");
        host.ip("link set lo up");
        host
    }

    /// Connects two hosts directly, by a NIC of this name on each.
    pub fn link(&self, other: &Host, name: &str) {
        let there = format!("/proc/{}/fd/{}", std::process::id(), other.namespace.as_raw_fd());
        self.ip(&format!("link add {name} type veth peer name {name} netns {there}"));
        for end in [self, other] {
            end.ip(&format!("link set {name} up"));
        }
    }

    /// Runs a program of `/usr/sbin` with this input, and returns its output. It must succeed.
    pub fn run_with_input(&self, line: &str, input: &str) -> String {
        let mut words = line.split(' ');
        let mut command = Command::new(format!("/usr/sbin/{}", words.next().unwrap_or_default()));
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = self.enter(|| command.spawn()).expect(line);
        child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("its input");
        let output = child.wait_with_output().expect(line);
        assert!(output.status.success(), "{line}\n{input}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Connects one more NIC, `eth1` and so on.
    pub fn plug(&mut self, lab: &Lab, switch: &str, name: &str, addresses: &[&str]) {
        let nic = self.enter(|| kodo_sys::tap::create(&self.next_nic())).expect("a TAP device");
        self.connect_nic(lab, (switch, name), &nic, addresses);
    }

    fn next_nic(&self) -> String {
        format!("eth{}", self.cables.len())
    }

    /// Connects a TAP device to a switch, and configures it as the host's next NIC.
    fn connect_nic(
        &mut self,
        lab: &Lab,
        (switch, name): (&str, &str),
        nic: &File,
        addresses: &[&str],
    ) {
        let cable = lab.attach(switch, name).unwrap_or_else(|error| panic!("{error}"));
        let end = || (nic.try_clone().expect("a copy"), cable.try_clone().expect("a copy"));
        for (copy, (nic, cable)) in
            [(copy_to_nic as fn(&_, &_) -> _, end()), (copy_to_cable, end())]
        {
            thread::spawn(move || copy(&nic, &cable));
        }
        let nic = self.next_nic();
        self.cables.push(cable);
        self.sysctl(&format!("ipv6/conf/{nic}/accept_dad"), "0");
        for link in ["lo", &nic] {
            self.ip(&format!("link set {link} up"));
        }
        for address in addresses {
            self.ip(&format!("address add {address} dev {nic}"));
        }
    }

    /// Runs a closure on this host. Its sockets, threads and child processes stay there.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            let network = Some(LinkNameSpaceType::Network);
            move_into_link_name_space(self.namespace.as_fd(), network).expect("the namespace");
            work()
        };
        let result = thread::scope(|scope| scope.spawn(inside).join());
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Runs a program on this host until it exits.
    pub fn run(&self, command: &mut Command) -> Output {
        self.enter(|| command.output()).unwrap_or_else(|error| panic!("{command:?}: {error}"))
    }

    /// Starts a program on this host.
    pub fn start(&self, command: &mut Command) -> Daemon {
        let child = self.enter(|| command.spawn());
        Daemon(child.unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    /// Runs `ip WORDS`, which must succeed.
    pub fn ip(&self, words: &str) {
        let done = self.run(Command::new("ip").args(words.split(' ')));
        assert!(done.status.success(), "ip {words}: {}", String::from_utf8_lossy(&done.stderr));
    }

    /// Sets a file below `/proc/sys/net`.
    pub fn sysctl(&self, path: &str, value: &str) {
        let written = self.enter(|| std::fs::write(format!("/proc/sys/net/{path}"), value));
        written.unwrap_or_else(|error| panic!("{path}: {error}"));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Ends both threads. If this fails, the lab has ended them already.
        self.cables.iter().for_each(|cable| drop(cable.shutdown(Shutdown::Both)));
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Copies frames from the cable to the NIC, until the cable is closed.
fn copy_to_nic(mut nic: &File, cable: &UnixStream) -> std::io::Result<()> {
    let mut cable = BufReader::with_capacity(8 * MAX_FRAME, cable);
    let mut length = [0; 4];
    let mut frame = Vec::new();
    loop {
        cable.read_exact(&mut length)?;
        frame.resize(u32::from_be_bytes(length) as usize, 0);
        cable.read_exact(&mut frame)?;
        // A NIC that is down drops the frame.
        let _ = nic.write(&frame);
    }
}

/// Copies frames from the NIC to the cable, until the cable is closed.
fn copy_to_cable(mut nic: &File, mut cable: &UnixStream) -> std::io::Result<()> {
    let mut buffer = [0; 4 + MAX_FRAME];
    loop {
        let mut both = [PollFd::new(nic, PollFlags::IN), PollFd::new(cable, PollFlags::RDHUP)];
        rustix::io::retry_on_intr(|| poll(&mut both, None))?;
        if !both[1].revents().is_empty() {
            return Ok(());
        }
        let length = nic.read(&mut buffer[4..])?;
        buffer[..4].copy_from_slice(&u32::try_from(length).expect("one frame").to_be_bytes());
        cable.write_all(&buffer[..4 + length])?;
    }
}
