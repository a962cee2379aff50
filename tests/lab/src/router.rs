//! Debian's FRR or BIRD as the router of a cluster with routed VIPs.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use kodo_qemu::{BootDescription, Lab};

use crate::FileEdits;
use crate::hosts::{self, Daemon, Host};

/// The routed VIP.
pub const VIP: &str = "203.0.113.80";
const PROGRAMS: &str = "/usr/lib/frr";

/// Gives the pair that VIP, and a second LAN in place of its crossover.
pub const ROUTED: FileEdits = &[
    ("role = \"crossover\"", "role = \"lan\""),
    (":01:02\"", ":01:02\"\naddress = [\"10.1.0.11/24\"]"),
    (":02:02\"", ":02:02\"\naddress = [\"10.1.0.12/24\"]"),
    ("\"192.168.0.1\"", "\"192.168.0.254\""),
    ("name = \"node1\"", "name = \"node1\"\nbgp = [{ peer = \"192.168.0.254\", asn = 65000 }]"),
    ("name = \"node2\"", "name = \"node2\"\nbgp = [{ peer = \"192.168.0.254\", asn = 65000 }]"),
    ("address = \"192.168.0.33/24\"", "routed = true\naddress = [\"203.0.113.80/32\"]"),
    ("[watchdog]", "[bgp]\nasn = 65001\nbfd = \"100ms\"\n\n[watchdog]"),
];

/// Why the routers cannot run, if so.
pub fn skip_reason() -> Option<&'static str> {
    hosts::skip_reason()
        .or((![PROGRAMS, "/usr/sbin/bird"].iter().all(|path| std::path::Path::new(path).exists()))
            .then_some("frr or bird2 is not installed"))
}

/// Leaves the gateways' addresses to the router, and puts the lab's client on the second LAN.
pub fn behind_router(mut boot: BootDescription) -> BootDescription {
    boot.nodes.values_mut().flat_map(|node| &mut node.ports).for_each(|port| port.routers.clear());
    boot.vip_lans = vec![2; boot.vips.len()];
    boot
}

/// The host 192.168.0.254, in AS 65000.
#[derive(Debug)]
pub struct Router {
    /// Its namespace.
    pub host: Host,
    daemons: Vec<Daemon>,
    home: tempfile::TempDir,
}

impl Router {
    /// Connects it to the first LAN. FRR does not run yet.
    pub fn join(lab: &Lab) -> Router {
        let host = Host::join(lab, "lan", "frr", &["192.168.0.254/24", "fd00::254/64"]);
        for (path, value) in [
            ("ipv4/ip_forward", "1"),
            ("ipv6/conf/all/forwarding", "1"),
            ("ipv4/conf/all/send_redirects", "0"),
            ("ipv4/conf/eth0/send_redirects", "0"),
        ] {
            host.sysctl(path, value);
        }
        host.ip(&format!("route add blackhole {VIP} metric 4278190080"));
        let home = tempfile::tempdir().expect("a directory");
        std::fs::set_permissions(&home, PermissionsExt::from_mode(0o777)).expect("a mode");
        Router { host, daemons: Vec::new(), home }
    }

    /// Routes for the lab's client, which asks for the VIP by ARP.
    pub fn serve_client(&mut self, lab: &Lab) {
        self.host.plug(lab, "lan2", "frr-clients", &["203.0.113.254/24"]);
        self.host.sysctl("ipv4/neigh/eth1/proxy_delay", "0");
        self.host.ip(&format!("neighbour add proxy {VIP} dev eth1"));
    }

    /// Starts FRR with every node's addresses on its first LAN as neighbours, and more lines about
    /// them.
    pub fn start(&mut self, lab: &Lab, more: &str) {
        let nodes =
            lab.boot().nodes.values().flat_map(|node| node.ports().swap_remove(0).addresses);
        let neighbours: String =
            nodes.map(|node| format!("neighbor {} peer-group kodo\n", node.addr)).collect();
        let bgp = format!(
            "router bgp 65000\nbgp router-id 192.168.0.254\nno bgp ebgp-requires-policy\nneighbor kodo peer-group\nneighbor kodo remote-as 65001\n\
             neighbor kodo bfd profile fast\n{neighbours}{more}\naddress-family ipv6 unicast\nneighbor kodo activate\n"
        );
        let home = self.home.path().display();
        for (name, text) in [
            ("zebra", ""),
            ("bfdd", "bfd\nprofile fast\nreceive-interval 100\ntransmit-interval 100\n"),
            ("bgpd", &bgp),
        ] {
            std::fs::write(format!("{home}/{name}.conf"), text).expect("written");
            let mut frr = Command::new(format!("{PROGRAMS}/{name}"));
            frr.args(format!("-P 0 -f {home}/{name}.conf -i {home}/{name}.pid -z {home}/zserv --vty_socket {home}").split(' '));
            frr.args((name == "bfdd").then(|| format!("--bfdctl={home}/bfd")));
            self.daemons.push(self.host.start(frr.stdout(Stdio::null())));
            let listens = |_: &Lab| {
                std::os::unix::net::UnixStream::connect(format!("{home}/{name}.vty")).ok()
            };
            lab.wait_for(name, Duration::from_secs(30), listens).expect("FRR");
        }
    }

    /// Starts BIRD instead, with ECMP by addresses and ports, and with these settings for each
    /// session.
    pub fn start_bird(&mut self, lab: &Lab, settings: &str) {
        self.host.sysctl("ipv4/fib_multipath_hash_policy", "1");
        let mut text = "router id 192.168.0.254; protocol device { } protocol bfd { }\n\
            protocol kernel { ipv4 { export all; }; merge paths on; }\n"
            .to_owned();
        for address in
            lab.boot().nodes.values().flat_map(|node| node.ports().swap_remove(0).addresses)
        {
            text += &format!(
                "protocol bgp {{ local as 65000; neighbor {} as 65001; {settings} error wait time 1, 1; ipv4 {{ import all; export none; }}; }}\n",
                address.addr
            );
        }
        std::fs::write(self.home.path().join("bird.conf"), text).expect("written");
        let mut bird = Command::new("/usr/sbin/bird");
        self.daemons.push(
            self.host.start(
                bird.args(["-f", "-c", "bird.conf", "-s", "control"]).current_dir(&self.home),
            ),
        );
    }

    /// How many nodes its kernel has as next hops to the VIP.
    pub fn next_hops(&self) -> usize {
        let routes = self.host.run(Command::new("ip").args(["route", "show", VIP])).stdout;
        String::from_utf8_lossy(&routes).matches("via ").count()
    }

    /// Kills FRR, and forgets its routes.
    pub fn stop(&mut self) {
        self.daemons.clear();
        self.host.ip("nexthop flush");
    }

    /// The nodes that announce the VIP at present, by their addresses.
    pub fn announcers(&self) -> Vec<String> {
        let mut vtysh = Command::new("vtysh");
        vtysh.arg("--vty_socket").arg(self.home.path()).args([
            "-d",
            "bgpd",
            "-c",
            &format!("show ip bgp {VIP}/32 json"),
        ]);
        let route: serde_json::Value =
            serde_json::from_slice(&self.host.run(&mut vtysh).stdout).expect("FRR's answer");
        route["paths"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|path| Some(path["peer"]["peerId"].as_str()?.to_owned()))
            .collect()
    }
}
