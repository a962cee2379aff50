//! Network namespaces for tests of the generated rules against this kernel.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::process::{Command, Stdio};

use kodo_config::Cluster;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

pub(crate) struct Namespace(File);

/// Creates `N` network namespaces with loopback up. Returns `None`, and marks the test as skipped,
/// if this machine lacks the privileges or tools.
pub(crate) fn several<const N: usize>() -> Option<[Namespace; N]> {
    let new = |_| {
        let enter = || {
            kodo_sys::process::unshare_network()
                .and_then(|()| File::open("/proc/thread-self/ns/net"))
        };
        std::thread::spawn(enter).join().unwrap().ok().map(Namespace)
    };
    let has_tools =
        ["/usr/sbin/nft", "ip"].iter().all(|tool| Command::new(tool).arg("-V").output().is_ok());
    let Some(all) = (0..N).map(new).collect::<Option<Vec<_>>>().filter(|_| has_tools) else {
        kodo_tests_support::skip::skip("needs root, nftables and iproute2");
        return None;
    };
    all.iter().for_each(|namespace| namespace.ip("link set lo up"));
    all.try_into().ok()
}

/// Parses the example `directors.toml`, changed into a gateway and without its FTP balancer, with
/// the TOML text `tables` appended.
pub(crate) fn gateway(tables: &str) -> Cluster {
    let example = include_str!("../../../../image/examples/directors.toml");
    let text = example[..example.rfind("[[balancer]]").unwrap()]
        .replace("gateway =", "forward = true\ngateway =")
        .replace("forward = true     ", "routes = [\"10.8.0.0/16 via 10.1.0.8\"]\nforward = true")
        .replace("\"192.168.0.33/24\"", "[\"192.168.0.33/24\", \"192.168.0.34/24\"]")
        .replace("port = 80", "port = 80\naddress = \"192.168.0.33\"")
        .replace("[cluster]\n", "[cluster]\ndns = [\"10.1.0.9\"]\n");
    Cluster::parse("", &(text + tables), &kodo_config::no_files)
        .unwrap_or_else(|errors| panic!("{errors:#?}"))
}

impl Namespace {
    /// Runs a closure in a thread inside this namespace. The sockets, threads and processes that it
    /// creates stay in the namespace.
    pub(crate) fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            work()
        };
        std::thread::scope(|scope| scope.spawn(inside).join()).unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn run(&self, line: &str, input: &str) -> String {
        let mut words = line.split(' ');
        let mut command = Command::new(words.next().unwrap());
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = self.enter(|| command.spawn()).unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{line}\n{input}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs `ip` in this namespace with these space-separated arguments. Panics if it fails.
    pub(crate) fn ip(&self, words: &str) {
        self.run(&format!("ip {words}"), "");
    }

    /// Loads an nftables script in this namespace. Panics if that fails.
    pub(crate) fn nft(&self, script: &str) {
        self.run("/usr/sbin/nft -f -", script);
    }

    /// Sets a file below `/proc/sys/net`.
    pub(crate) fn sysctl(&self, path: &str, value: u32) {
        self.enter(|| std::fs::write(format!("/proc/sys/net/{path}"), value.to_string()))
            .expect(path);
    }

    /// Like [`Self::sysctl`], but ignores errors, for a file that not every kernel has.
    pub(crate) fn try_sysctl(&self, path: &str, value: u32) {
        let _ = self.enter(|| std::fs::write(format!("/proc/sys/net/{path}"), value.to_string()));
    }

    /// Connects this namespace to `other` by a veth pair, whose ends are both called `name`. This
    /// end gets the address `NETWORK.1/24`, and the other end `NETWORK.2/24`.
    pub(crate) fn join(&self, other: &Namespace, name: &str, network: &str) {
        let there = format!("/proc/{}/fd/{}", std::process::id(), other.0.as_raw_fd());
        self.ip(&format!("link add {name} type veth peer name {name} netns {there}"));
        for (end, host) in [(self, 1), (other, 2)] {
            end.ip(&format!("address add {network}.{host}/24 dev {name}"));
            end.ip(&format!("link set {name} up"));
        }
    }
}
