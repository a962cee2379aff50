//! Builds the cables of a cluster from its `boot.json`.
//!
//! Owns the connection of machines to the Ethernet cables of [`crate::topology`], and the serial
//! links: the n-th heartbeat lines between two nodes share a null-modem cable.

mod hosts;

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) use hosts::{LoopbackPorts, NodePorts};

use crate::boot::{BootDescription, BootNode, NicRole, Serial, SerialRole};
use crate::error::{Context, Result};
use crate::network::fabric::{Socket, StationPlug, SwitchId};
use crate::network::flow::CableKind;
use crate::network::mac::Mac;
use crate::options::Options;
use crate::place::LabDirs;
use crate::pump::{Port, PortId, PortKind, World};
use crate::topology::{self, MachinePort, Peer, Segment, numbered};

/// The cable ends of one machine. QEMU connects to the sockets at these paths.
pub(crate) struct MachineEnds {
    pub(crate) node: Arc<str>,
    pub(crate) boot: BootNode,
    pub(crate) qmp: PathBuf,
    pub(crate) nics: Vec<NicEnd>,
    /// By serial port; `None` if nothing is connected.
    pub(crate) serial: Vec<Option<PathBuf>>,
    /// The plugs of the heartbeat lines.
    pub(crate) lines: Vec<StationPlug>,
    pub(crate) ports: Vec<PortId>,
    pub(crate) console: Option<PortId>,
    /// The file of the disk, if the machine has one.
    pub(crate) disk: Option<PathBuf>,
}

/// The cable end of a NIC.
pub(crate) struct NicEnd {
    pub(crate) mac: Mac,
    pub(crate) path: PathBuf,
    /// `None` until the cable exists.
    pub(crate) plug: Option<StationPlug>,
}

impl MachineEnds {
    pub(crate) fn plugs(&self) -> impl Iterator<Item = StationPlug> {
        let nics = self.nics.iter().filter_map(|nic| nic.plug);
        nics.chain(self.lines.iter().copied())
    }
}

/// Adds cables, machines' ports and hosts to a world.
pub(crate) struct WorldBuilder<'a> {
    pub(crate) boot: &'a BootDescription,
    pub(crate) options: &'a Options,
    pub(crate) place: &'a LabDirs,
    pub(crate) world: &'a mut World,
}

/// The segments of a cluster, and the switch of each. Ports that are cabled to each other have
/// none.
pub(crate) struct Network {
    segments: Vec<Segment>,
    switches: Vec<Option<SwitchId>>,
}

impl Network {
    /// The switch of the first LAN.
    pub(crate) fn lan(&self) -> Option<SwitchId> {
        self.switches[self.segments.iter().position(|segment| segment.role == NicRole::Lan)?]
    }
}

impl WorldBuilder<'_> {
    /// Connects all machines. Returns them sorted by name, and their network.
    pub(crate) fn connect_machines(&mut self) -> Result<(Vec<MachineEnds>, Network)> {
        let named = self.boot.nodes.iter().enumerate();
        let mut machines: Vec<MachineEnds> =
            named.map(|(n, (name, node))| self.unconnected_machine(n, name, node)).collect();
        let network = self.connect_ethernet(&mut machines)?;
        for (name, ends) in null_modems(self.boot) {
            let [(one, line), (other, _)] = ends;
            let baud = machines[one].boot.serial[line].baud;
            let plugs =
                self.add_direct_cable(&name, CableKind::Serial { baud }, [one, other], &machines)?;
            for ((machine, line), plug) in ends.into_iter().zip(plugs) {
                let (path, port) = self.listen(machine, &format!("tty{line}"), PortKind::Bytes)?;
                let machine = &mut machines[machine];
                machine.ports.push(self.world.add_wire(port, plug));
                machine.serial[line] = Some(path);
                machine.lines.push(plug);
            }
        }
        for (n, machine) in machines.iter_mut().enumerate() {
            self.connect_console(n, machine)?;
        }
        Ok((machines, network))
    }

    /// Adds the switches, and a cable to each NIC.
    fn connect_ethernet(&mut self, all: &mut [MachineEnds]) -> Result<Network> {
        let segments = topology::segments(self.boot);
        let mut switches = vec![None; segments.len()];
        for topology::Cable { name, nic, peer } in topology::cables(self.boot, &segments) {
            match peer {
                Peer::Nic(other) => {
                    let plugs =
                        self.add_direct_cable(&name, CableKind::Ethernet, [nic.0, other.0], all)?;
                    self.plug_nic(nic, plugs[0], all)?;
                    self.plug_nic(other, plugs[1], all)?;
                }
                Peer::Switches(vlans) => {
                    let switch = |&(vlan, at): &(Option<u16>, usize)| {
                        (vlan, *switches[at].get_or_insert_with(|| self.add_switch(&segments[at])))
                    };
                    let trunk: Vec<_> = vlans.iter().map(switch).collect();
                    let ends =
                        [(&*all[nic.0].node, Socket::Outside), ("switch", Socket::Trunk(&trunk))];
                    let plug = self.add_cable(&name, CableKind::Ethernet, ends)?[0];
                    self.plug_nic(nic, plug, all)?;
                    if vlans.iter().any(|(_, at)| segments[*at].role == NicRole::Lan) {
                        self.world.fabric.watch(plug);
                    }
                }
            }
        }
        Ok(Network { segments, switches })
    }

    fn add_switch(&mut self, segment: &Segment) -> SwitchId {
        let switch = self.world.fabric.add_switch(&segment.name);
        if segment.is_ip_only() {
            self.world.fabric.pass_only_ip(switch);
        }
        switch
    }

    /// The ends of the n-th machine, before any cable is connected.
    fn unconnected_machine(&self, n: usize, name: &str, node: &BootNode) -> MachineEnds {
        let nics = node.nics.iter().enumerate().map(|(nic, of)| NicEnd {
            // A NIC needs a MAC address even if the node finds it by its PCI address.
            mac: of.mac.unwrap_or(Mac([0x52, 0x54, 0x00, 0x6b, low_byte(n + 1), low_byte(nic)])),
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

    /// Adds a cable between two machines. Returns the plugs of its ends.
    fn add_direct_cable(
        &mut self,
        name: &str,
        medium: CableKind,
        members: [usize; 2],
        all: &[MachineEnds],
    ) -> Result<Vec<StationPlug>> {
        let ends = members.map(|machine| (&*all[machine].node, Socket::Outside));
        self.add_cable(name, medium, ends)
    }

    /// Adds a recorded cable. Returns the plugs of its ends.
    fn add_cable(
        &mut self,
        name: &str,
        medium: CableKind,
        ends: [(&str, Socket<'_>); 2],
    ) -> Result<Vec<StationPlug>> {
        let capture = self.place.dir().join(format!("{name}.pcap"));
        let fabric = &mut self.world.fabric;
        let plugs =
            fabric.add_cable(name, medium, ends, self.options.captures.then_some(&capture))?;
        Ok(plugs.into_iter().flatten().collect())
    }

    /// Creates the socket of a NIC, and connects it to a cable's plug.
    fn plug_nic(
        &mut self,
        spot: MachinePort,
        plug: StationPlug,
        all: &mut [MachineEnds],
    ) -> Result<()> {
        let (machine, nic) = spot;
        let (path, port) = self.listen(machine, &format!("nic{nic}"), PortKind::Frames)?;
        let machine = &mut all[machine];
        machine.ports.push(self.world.add_wire(port, plug));
        machine.nics[nic].path = path;
        machine.nics[nic].plug = Some(plug);
        Ok(())
    }

    /// Connects the n-th machine's console, if it has one, to the journal and to a log file.
    fn connect_console(&mut self, n: usize, machine: &mut MachineEnds) -> Result<()> {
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

/// The null-modem cables, each as two ports. With two machines, a line need not name its peer. A
/// line without a counterpart stays unconnected.
fn null_modems(boot: &BootDescription) -> Vec<(String, [MachinePort; 2])> {
    let nodes: Vec<(&String, &BootNode)> = boot.nodes.iter().collect();
    let lines = |machine: usize, other: usize| -> Vec<MachinePort> {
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
    fn lines(nodes: &[(&str, &[Option<&str>])]) -> Vec<(String, [MachinePort; 2])> {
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

    fn cable(name: &str, ends: [MachinePort; 2]) -> (String, [MachinePort; 2]) {
        (name.to_owned(), ends)
    }

    #[test]
    fn serial_lines_of_two_nodes_need_no_peer() {
        let cables = lines(&[("a", &[None, Some("b")]), ("b", &[None, None, None])]);
        let second = cable("serial2", [(0, 2), (1, 2)]);
        assert_eq!(cables, [cable("serial", [(0, 1), (1, 1)]), second]);
    }

    #[test]
    fn serial_lines_of_three_nodes_connect_the_named_peers() {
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
