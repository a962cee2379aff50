//! Builds the cables of a cluster from its `boot.json`.
//!
//! Owns the names of cables and the topology. The n-th LAN ports of all nodes share the n-th
//! switch. The n-th crossover ports of two nodes share a cable; those of any other number of nodes
//! share a separate switch. The n-th heartbeat lines between two nodes share a null-modem cable.

use std::collections::HashMap;
use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use crate::boot::{Boot, BootNode, Cidr, NicRole, Serial, SerialRole};
use crate::error::{Context, Result};
use crate::host::Host;
use crate::host::census::Census;
use crate::host::forward::Forward;
use crate::host::probe::Prober;
use crate::lan;
use crate::options::Options;
use crate::place::Place;
use crate::pump::{Port, PortId, PortKind, World};
use crate::wire::fabric::{Plug, Socket, SwitchId};
use crate::wire::flow::Medium;
use crate::wire::mac::Mac;

/// The cable ends of one machine. QEMU connects to the sockets at these paths.
pub(crate) struct MachineEnds {
    pub(crate) node: Arc<str>,
    pub(crate) boot: BootNode,
    pub(crate) qmp: PathBuf,
    pub(crate) nics: Vec<NicEnd>,
    /// By serial port; `None` if nothing is connected.
    pub(crate) serial: Vec<Option<PathBuf>>,
    /// The plugs of the heartbeat lines.
    pub(crate) lines: Vec<Plug>,
    pub(crate) ports: Vec<PortId>,
    pub(crate) console: Option<PortId>,
    /// The file of the disk, if the machine has one.
    pub(crate) disk: Option<PathBuf>,
}

/// The cable end of a network card.
pub(crate) struct NicEnd {
    pub(crate) mac: Mac,
    pub(crate) path: PathBuf,
    /// `None` until the cable exists.
    pub(crate) plug: Option<Plug>,
}

impl MachineEnds {
    pub(crate) fn plugs(&self) -> impl Iterator<Item = Plug> {
        let nics = self.nics.iter().filter_map(|nic| nic.plug);
        nics.chain(self.lines.iter().copied())
    }
}

/// Adds cables, machines' ports and hosts to a world.
pub(crate) struct Installer<'a> {
    pub(crate) boot: &'a Boot,
    pub(crate) options: &'a Options,
    pub(crate) place: &'a Place,
    pub(crate) world: &'a mut World,
}

/// A port of a machine: the indices of the machine and of the port.
type Spot = (usize, usize);

impl Installer<'_> {
    /// Connects all machines. Returns them sorted by name, and the switch of the first LAN.
    pub(crate) fn machines(&mut self) -> Result<(Vec<MachineEnds>, Option<SwitchId>)> {
        let named = self.boot.nodes.iter().enumerate();
        let mut machines: Vec<MachineEnds> =
            named.map(|(n, (name, node))| self.bare(n, name, node)).collect();
        let mut first_lan = None;
        for n in 0.. {
            let members = nth_nics(&machines, NicRole::Lan, n);
            if members.is_empty() {
                break;
            }
            let (switch, plugs) = self.star(&numbered("lan", n), &members, &mut machines)?;
            first_lan.get_or_insert(switch);
            for plug in plugs {
                self.world.fabric.watch(plug);
            }
        }
        for n in 0.. {
            let members = nth_nics(&machines, NicRole::Crossover, n);
            let name = numbered("crossover", n);
            match members.as_slice() {
                [] => break,
                [one, other] => {
                    let plugs = self.pair(&name, Medium::Ethernet, [one.0, other.0], &machines)?;
                    for (spot, plug) in members.iter().zip(plugs) {
                        self.plug_nic(*spot, plug, &mut machines)?;
                    }
                }
                several => {
                    self.star(&name, several, &mut machines)?;
                }
            }
        }
        for (name, ends) in null_modems(self.boot) {
            let [(one, line), (other, _)] = ends;
            let baud = machines[one].boot.serial[line].baud;
            let plugs = self.pair(&name, Medium::Serial { baud }, [one, other], &machines)?;
            for ((machine, line), plug) in ends.into_iter().zip(plugs) {
                let (path, port) = self.listen(machine, &format!("tty{line}"), PortKind::Bytes)?;
                let machine = &mut machines[machine];
                machine.ports.push(self.world.add_wire(port, plug));
                machine.serial[line] = Some(path);
                machine.lines.push(plug);
            }
        }
        for (n, machine) in machines.iter_mut().enumerate() {
            self.console(n, machine)?;
        }
        Ok((machines, first_lan))
    }

    /// Adds the lab's own hosts to the LAN, and opens the loopback ports.
    pub(crate) fn hosts(&mut self, lan: SwitchId, ends: &[MachineEnds]) -> Result<LoopbackPorts> {
        let options = self.options;
        let plan = lan::plan(self.boot, &options.gateway);
        self.host("gateway", lan::mac(1), &plan.gateway, lan)?;
        let client = self.host("client", lan::mac(2), &plan.client, lan)?;
        let observer = self.host("observer", lan::mac(3), &plan.observer, lan)?;
        let vips = self.boot.vips.iter().map(|vip| vip.addr);
        let census = Census::new(vips.clone().collect(), options.census);
        self.world.observer = Some((observer, census));
        let services = vips.zip(&options.service_ports);
        let services: Vec<SocketAddr> = services.map(|(vip, port)| (vip, *port).into()).collect();
        let macs = ends.iter().flat_map(|it| it.nics.iter().map(|nic| (nic.mac, it.node.clone())));
        let prober =
            |at: &SocketAddr| Prober::new(*at, options.probe.clone(), macs.clone().collect());
        self.world.client = Some(client);
        self.world.probers = services.iter().map(prober).collect();
        let service = services.first().map(|to| self.forward(options.port, *to));
        let mut nodes = HashMap::new();
        for (name, node) in &self.boot.nodes {
            let lan = node.nics.iter().find(|nic| nic.role == NicRole::Lan);
            if let Some(Cidr { addr, .. }) = lan.and_then(|nic| nic.address) {
                let port = options.service_ports.first().copied().unwrap_or(80);
                let ports = NodePorts {
                    admin: self.forward(0, (addr, options.admin_port).into())?,
                    own: self.forward(0, (addr, port).into())?,
                };
                nodes.insert(name.as_str().into(), ports);
            }
        }
        let service = service.transpose()?;
        Ok(LoopbackPorts { service, nodes })
    }

    pub(crate) fn host(
        &mut self,
        name: &str,
        mac: Mac,
        addresses: &[Cidr],
        lan: SwitchId,
    ) -> Result<usize> {
        let ends = [(name, Socket::Outside), ("switch", Socket::Switch(lan))];
        let plug = self.cable(&format!("lan-{name}"), Medium::Ethernet, ends)?[0];
        let seed = self.options.seed ^ u64::from(mac.0[5]);
        let host = Host::new(mac, plug, addresses, seed, self.world.clock.now());
        Ok(self.world.add_host(host))
    }

    fn forward(&mut self, port: u16, to: SocketAddr) -> Result<u16> {
        let forward = Forward::open(port, to)?;
        let port = forward.port;
        self.world.forwards.push(forward);
        Ok(port)
    }

    fn bare(&self, n: usize, name: &str, node: &BootNode) -> MachineEnds {
        let nics = node.nics.iter().enumerate().map(|(nic, of)| NicEnd {
            // A card needs a MAC address even if the node finds it by its PCI address.
            mac: of.mac.unwrap_or(lan::mac(0x40 + low_byte(n * 8 + nic))),
            path: PathBuf::new(),
            plug: None,
        });
        MachineEnds {
            node: name.into(),
            boot: node.clone(),
            qmp: self.place.sockets().join(format!("{n}-qmp")),
            nics: nics.collect(),
            serial: vec![None; node.serial.len()],
            lines: Vec::new(),
            ports: Vec::new(),
            console: None,
            disk: None,
        }
    }

    /// Adds a switch with a cable to each member. Returns the members' plugs too.
    fn star(
        &mut self,
        name: &str,
        members: &[Spot],
        all: &mut [MachineEnds],
    ) -> Result<(SwitchId, Vec<Plug>)> {
        let switch = self.world.fabric.add_switch(name);
        let mut plugs = Vec::new();
        for &spot in members {
            let node = Arc::clone(&all[spot.0].node);
            let outside = (&*node, Socket::Outside);
            let ends = [outside, ("switch", Socket::Switch(switch))];
            let plug = self.cable(&format!("{name}-{node}"), Medium::Ethernet, ends)?[0];
            self.plug_nic(spot, plug, all)?;
            plugs.push(plug);
        }
        Ok((switch, plugs))
    }

    fn pair(
        &mut self,
        name: &str,
        medium: Medium,
        members: [usize; 2],
        all: &[MachineEnds],
    ) -> Result<Vec<Plug>> {
        let ends = members.map(|machine| (&*all[machine].node, Socket::Outside));
        self.cable(name, medium, ends)
    }

    /// Adds a recorded cable. Returns the plugs of its ends.
    fn cable(
        &mut self,
        name: &str,
        medium: Medium,
        ends: [(&str, Socket); 2],
    ) -> Result<Vec<Plug>> {
        let capture = self.place.dir().join(format!("{name}.pcap"));
        let fabric = &mut self.world.fabric;
        let plugs = fabric.add_cable(name, medium, ends, Some(&capture))?;
        Ok(plugs.into_iter().flatten().collect())
    }

    fn plug_nic(&mut self, spot: Spot, plug: Plug, all: &mut [MachineEnds]) -> Result<()> {
        let (machine, nic) = spot;
        let (path, port) = self.listen(machine, &format!("nic{nic}"), PortKind::Frames)?;
        let machine = &mut all[machine];
        machine.ports.push(self.world.add_wire(port, plug));
        machine.nics[nic].path = path;
        machine.nics[nic].plug = Some(plug);
        Ok(())
    }

    fn console(&mut self, n: usize, machine: &mut MachineEnds) -> Result<()> {
        let mut serial = machine.boot.serial.iter();
        let Some(line) = serial.position(|line| line.role == SerialRole::Console) else {
            return Ok(());
        };
        let (path, port) = self.listen(n, &format!("tty{line}"), PortKind::Bytes)?;
        let log = format!("{}.console.log", machine.node);
        let log = self.place.dir().join(log);
        let file = File::create(&log).context(format!("cannot create {}", log.display()))?;
        let node = Arc::clone(&machine.node);
        let id = self.world.add_console(port, node, file);
        machine.serial[line] = Some(path);
        machine.ports.push(id);
        machine.console = Some(id);
        Ok(())
    }

    /// Creates the socket of a machine's port.
    fn listen(&self, machine: usize, name: &str, kind: PortKind) -> Result<(PathBuf, Port)> {
        let path = self.place.sockets().join(format!("{machine}-{name}"));
        let port = Port::listen(&path, kind)?;
        Ok((path, port))
    }
}

/// Loopback ports that lead to addresses on the LAN.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoopbackPorts {
    /// Leads to the service behind the first VIP.
    pub(crate) service: Option<u16>,
    pub(crate) nodes: HashMap<Arc<str>, NodePorts>,
}

/// The loopback ports for one node's own address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodePorts {
    pub(crate) admin: u16,
    /// Leads to the service on the node.
    pub(crate) own: u16,
}

/// Numbers the names from the second on: `lan`, `lan2`, `lan3`, ….
fn numbered(name: &str, n: usize) -> String {
    match n {
        0 => name.to_owned(),
        n => format!("{name}{}", n + 1),
    }
}

/// The n-th network card with this role, of every machine that has one.
fn nth_nics(all: &[MachineEnds], role: NicRole, n: usize) -> Vec<Spot> {
    let of = |(at, machine): (usize, &MachineEnds)| {
        let nics = machine.boot.nics.iter().enumerate();
        let mut fitting = nics.filter(|(_, nic)| nic.role == role);
        fitting.nth(n).map(|(nic, _)| (at, nic))
    };
    all.iter().enumerate().filter_map(of).collect()
}

/// The null-modem cables, each as two ports. With two machines, a line need not name its peer. A
/// line without a counterpart stays unconnected.
fn null_modems(boot: &Boot) -> Vec<(String, [Spot; 2])> {
    let nodes: Vec<(&String, &BootNode)> = boot.nodes.iter().collect();
    let lines = |machine: usize, other: usize| -> Vec<Spot> {
        let leads = |line: &Serial| match &line.peer {
            Some(peer) => peer == nodes[other].0,
            None => nodes.len() == 2,
        };
        let lines = nodes[machine].1.serial.iter().enumerate();
        lines
            .filter(|(_, line)| line.role == SerialRole::Heartbeat && leads(line))
            .map(|(port, _)| (machine, port))
            .collect()
    };
    let mut cables = Vec::new();
    for one in 0..nodes.len() {
        for other in one + 1..nodes.len() {
            let ends = lines(one, other).into_iter().zip(lines(other, one));
            for (n, (here, there)) in ends.enumerate() {
                let name = numbered("serial", n);
                let name = match nodes.len() {
                    2 => name,
                    _ => format!("{name}-{}-{}", nodes[one].0, nodes[other].0),
                };
                cables.push((name, [here, there]));
            }
        }
    }
    cables
}

fn low_byte(n: usize) -> u8 {
    n.to_le_bytes()[0]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster whose nodes have a console each, then heartbeat lines to these peers.
    fn lines(nodes: &[(&str, &[Option<&str>])]) -> Vec<(String, [Spot; 2])> {
        let node = |(name, peers): &(&str, &[Option<&str>])| {
            let line = |peer| serde_json::json!({"role": "heartbeat", "peer": peer});
            let console = serde_json::json!({"role": "console"});
            let serial: Vec<_> = [console].into_iter().chain(peers.iter().map(line)).collect();
            let node = serde_json::json!({
                "kernel": "k", "initrd": "i", "append": "", "nics": [], "serial": serial
            });
            ((*name).to_owned(), node)
        };
        let nodes: serde_json::Map<_, _> = nodes.iter().map(node).collect();
        let boot = serde_json::json!({"schema": 1, "cluster": "c", "nodes": nodes});
        null_modems(&serde_json::from_value(boot).unwrap())
    }

    fn cable(name: &str, ends: [Spot; 2]) -> (String, [Spot; 2]) {
        (name.to_owned(), ends)
    }

    #[test]
    fn lines_of_a_pair_need_no_names() {
        let cables = lines(&[("a", &[None, Some("b")]), ("b", &[None, None, None])]);
        let second = cable("serial2", [(0, 2), (1, 2)]);
        assert_eq!(cables, [cable("serial", [(0, 1), (1, 1)]), second]);
    }

    #[test]
    fn lines_of_several_lead_where_they_say() {
        let cables = lines(&[
            ("a", &[Some("c"), Some("b"), None]),
            ("b", &[Some("c"), Some("a")]),
            ("c", &[Some("b"), Some("a"), Some("a")]),
        ]);
        let expected = [
            cable("serial-a-b", [(0, 2), (1, 2)]),
            cable("serial-a-c", [(0, 1), (2, 2)]),
            cable("serial-b-c", [(1, 1), (2, 1)]),
        ];
        assert_eq!(cables, expected);
    }
}
