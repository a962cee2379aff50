//! `kodo vm`: the definition of a node's virtual machine.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Args, ValueEnum};
use itertools::Itertools as _;
use kodo_config::Cluster;
use kodo_config::cluster::{Mac, Nic, NicId, PathKind};
use kodo_config::report::RequiredInputs;

use crate::error::Error;
use crate::local::cluster_file::load_without_secrets;
use crate::output::terminal::print;

/// The first UDP port of serial links. Each link takes two.
const SERIAL_PORTS: usize = 5600;

/// Arguments of `kodo vm`.
#[derive(Debug, Args)]

pub(crate) struct Vm {
    /// The hypervisor: libvirt gets a domain's XML, and Proxmox a command.
    hypervisor: Hypervisor,
    /// The node, optionally after a cluster file.
    #[arg(required = true, value_name = "NODE")]
    words: Vec<String>,
    /// The host's bridges, one for each NIC of the node, in the order of the cluster file.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', required = true)]
    bridges: Vec<String>,
    /// The absolute path of this node's own copy of kodo.img on the host.
    #[arg(long, value_name = "PATH")]
    disk: String,
    /// Memory in MiB.
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    memory: u32,
    /// Processors. Each NIC gets as many queues.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=64))]
    cpus: u8,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Hypervisor {
    Libvirt,
    Proxmox,
}

/// What the cluster file and the options say about a machine.
struct Machine<'a> {
    name: String,
    /// The hardware address of each NIC, and its bridge.
    nics: Vec<(Mac, &'a str)>,
    serial: Vec<SerialLink>,
}

struct SerialLink {
    /// The N of `ttySN`.
    port: u8,
    own_udp_port: usize,
    peer_udp_port: usize,
}

pub(crate) fn run(args: &Vm, cluster_file: &Path) -> Result<(), Error> {
    let (file, name) = match &args.words[..] {
        [name] => (cluster_file, name),
        [file, name] => (Path::new(file), name),
        _ => return Err(Error::usage("name one node")),
    };
    if !args.disk.starts_with('/') {
        return Err(Error::usage("--disk needs an absolute path on the hypervisor"));
    }
    let (cluster, ..) = load_without_secrets(file, RequiredInputs::Nothing)?;
    let machine = describe_machine(&cluster, name, args)?;
    for volume in &cluster.volumes {
        eprintln!("note: the definition has no disk for the volume {}; add one", volume.name);
    }
    print(&match args.hypervisor {
        Hypervisor::Libvirt => libvirt(&machine, args),
        Hypervisor::Proxmox => proxmox(&machine, args)?,
    })
}

fn describe_machine<'a>(cluster: &Cluster, name: &str, args: &'a Vm) -> Result<Machine<'a>, Error> {
    let position = cluster.node_by_name(name).ok_or_else(|| {
        let known = cluster.nodes.iter().map(|node| &node.name).join(", ");
        format!("the file has no node {name}; it has: {known}")
    })?;
    let node = &cluster.nodes[position];
    // VLANs share a NIC.
    let ids = node.nics.iter().flat_map(Nic::nics).unique_by(ToString::to_string);
    let macs = ids.map(|id| match id {
        NicId::Mac(mac) => Ok(*mac),
        other => Err(Error::refused(format!("{name} has the NIC {other}"))
            .hint("identify each NIC of a virtual machine by `mac`")),
    });
    let macs = macs.collect::<Result<Vec<_>, _>>()?;
    if macs.len() != args.bridges.len() {
        let all = macs.iter().join(", ");
        return Err(format!("--bridges needs one name for each NIC of {name}: {all}").into());
    }
    let mut serial = Vec::new();
    for (number, link) in
        cluster.paths.iter().filter(|path| path.kind == PathKind::Serial).enumerate()
    {
        let Some(side) = link.ends.iter().position(|end| end.node == position) else { continue };
        let device = &node.serial[link.ends[side].port].device;
        let port = device.strip_prefix("ttyS").and_then(|number| number.parse().ok());
        let port = port.filter(|port| (1..4).contains(port));
        let port = port.ok_or_else(|| {
            Error::refused(format!("a virtual machine has no {device} for heartbeats"))
                .hint("ttyS1, ttyS2 or ttyS3")
        })?;
        let first = SERIAL_PORTS + 2 * number;
        serial.push(SerialLink {
            port,
            own_udp_port: first + side,
            peer_udp_port: first + 1 - side,
        });
    }
    let nics = macs.into_iter().zip(args.bridges.iter().map(String::as_str)).collect();
    Ok(Machine { name: format!("{}-{name}", cluster.name), nics, serial })
}

/// The text as the value of an XML attribute in single quotes.
fn escape_xml(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('\'', "&apos;")
}

fn libvirt(
    Machine { name, nics, serial }: &Machine<'_>,
    Vm { memory, cpus, disk, .. }: &Vm,
) -> String {
    let mut devices = String::new();
    for (mac, bridge) in nics {
        let _ = writeln!(
            devices,
            "    <interface type='bridge'>
      <mac address='{mac}'/>
      <source bridge='{}'/>
      <model type='virtio'/>
      <driver queues='{cpus}'/>
    </interface>",
            escape_xml(bridge)
        );
    }
    devices += "    <serial type='pty'>\n      <target port='0'/>\n    </serial>\n";
    for SerialLink { port, own_udp_port, peer_udp_port } in serial {
        let _ = writeln!(
            devices,
            "    <serial type='udp'>
      <source mode='bind' host='127.0.0.1' service='{own_udp_port}'/>
      <source mode='connect' host='127.0.0.1' service='{peer_udp_port}'/>
      <target port='{port}'/>
    </serial>"
        );
    }
    format!(
        "<domain type='kvm'>
  <name>{name}</name>
  <memory unit='MiB'>{memory}</memory>
  <vcpu>{cpus}</vcpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
  </os>
  <features>
    <acpi/>
    <apic/>
  </features>
  <cpu mode='maximum'/>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='writethrough'/>
      <source file='{}'/>
      <target dev='vda' bus='virtio'/>
    </disk>
{devices}    <watchdog model='i6300esb' action='reset'/>
    <memballoon model='none'/>
  </devices>
</domain>
",
        escape_xml(disk)
    )
}

/// The text as one word of a shell command.
fn quote_for_shell(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}

fn proxmox(
    Machine { name, nics, serial }: &Machine<'_>,
    Vm { memory, cpus, disk, .. }: &Vm,
) -> Result<String, Error> {
    if !serial.is_empty() {
        return Err(Error::refused("Proxmox has no serial link between machines")
            .hint("replace `[[node.serial]]` by a second crossover"));
    }
    let mut words = vec![
        format!("qm create \"$(pvesh get /cluster/nextid)\" --name {}", name.replace('_', "-")),
        format!(
            "--ostype l26 --machine q35 --cpu host --cores {cpus} --memory {memory} --balloon 0 --onboot 1"
        ),
        format!(
            "--virtio0 \"${{STORAGE:-local-lvm}}\"{} --boot order=virtio0",
            quote_for_shell(&format!(":0,import-from={disk}"))
        ),
        "--watchdog model=i6300esb,action=reset --serial0 socket".to_owned(),
    ];
    for (number, (mac, bridge)) in nics.iter().enumerate() {
        words.push(format!(
            "--net{number} {}",
            quote_for_shell(&format!("virtio={mac},bridge={bridge},queues={cpus}"))
        ));
    }
    Ok(words.join(" \\\n  ") + "\n")
}
