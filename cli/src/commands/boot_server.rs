//! `kodo boot-server`: boots nodes over the network from the files of an image build.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use kodo_boot_server::{self as boot_server, Network, UEFI};
use kodo_config::BootRange;
use serde_json::Value;

/// Arguments of `kodo boot-server`.
#[derive(Debug, clap::Args)]
pub(crate) struct BootServer {
    /// The directory that `kodo image` wrote.
    directory: PathBuf,
    /// This host's address on the nodes' LAN, with the prefix length, such as 192.168.0.5/24.
    // `--node` already uses the id that clap would derive from the field's name.
    #[arg(long, id = "own_address", value_name = "ADDR/LEN", value_parser = parse_network)]
    address: Network,
    /// Addresses for machines while they boot. Without this option, another DHCP server on that LAN
    /// must assign them.
    #[arg(long, value_name = "FIRST-LAST")]
    range: Option<BootRange>,
    /// TCP port for machines that boot by HTTP.
    #[arg(long, value_name = "PORT", default_value_t = 80)]
    port: u16,
    /// The MAC address that a node boots from, if the cluster file does not have it. May be
    /// repeated.
    #[arg(long, value_name = "NODE=MAC", value_parser = parse_machine)]
    machine: Vec<(String, String)>,
    /// Answer every x86 machine that boots from the network, not only the nodes.
    #[arg(long)]
    any_machine: bool,
    /// Also serve this network, whose machines reach this host through a DHCP relay. Its hosts can
    /// fetch the files. May be repeated.
    #[arg(long, value_name = "ADDR/LEN", value_parser = parse_network)]
    network: Vec<Network>,
}

fn parse_network(text: &str) -> Result<Network, String> {
    let parsed = text.split_once('/').and_then(|(address, length)| {
        let length = length.parse().ok().filter(|length| *length <= 32)?;
        Some(Network { address: address.parse::<Ipv4Addr>().ok()?, length })
    });
    parsed.ok_or_else(|| "write it like 192.168.0.5/24".to_owned())
}

/// Parses `NODE=MAC`. The MAC address is returned in lower case.
fn parse_machine(text: &str) -> Result<(String, String), String> {
    let is_byte = |part: &str| part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_mac = |mac: &str| mac.split(':').count() == 6 && mac.split(':').all(is_byte);
    match text.split_once('=') {
        Some((node, mac)) if !node.is_empty() && is_mac(mac) => {
            Ok((node.to_owned(), mac.to_lowercase()))
        }
        _ => Err("write it like node1=52:54:00:00:01:01".to_owned()),
    }
}

/// The directory with the network boot files of an image build.
///
/// # Errors
/// When the build has none.
pub(crate) fn network_files(build: &Path) -> Result<PathBuf, String> {
    let files = build.join("network");
    if files.join(UEFI).exists() {
        Ok(files)
    } else {
        Err(format!(
            "{} has no files for network boot: `kodo image --cluster FILE --out DIR` writes them",
            build.display()
        ))
    }
}

/// Serves until the process is terminated.
///
/// # Errors
/// Why it cannot serve.
pub(crate) fn run(args: &BootServer) -> Result<(), String> {
    let directory = network_files(&args.directory)?;
    let boot = std::fs::read(args.directory.join("boot.json")).unwrap_or_default();
    let boot: Value = serde_json::from_slice(&boot).unwrap_or_default();
    let server = configure(args, directory, &boot);
    if !server.anonymous.is_empty() {
        println!("to answer only the nodes, add --machine NODE=MAC for each node without a `mac`");
    } else if !server.answers_everyone() {
        println!(
            "to boot a node from a NIC that is not in the cluster file, add --machine NODE=MAC"
        );
    }
    Err(boot_server::run(server, |line| println!("{line}")))
}

/// Combines the arguments with the content of `boot.json`, which is null if there is none.
fn configure(args: &BootServer, directory: PathBuf, boot: &Value) -> boot_server::BootServer {
    let mut machines = Vec::new();
    let mut anonymous = Vec::new();
    for (node, machine) in boot["nodes"].as_object().into_iter().flatten() {
        let nics = || machine["nics"].as_array().into_iter().flatten();
        let macs = nics().filter_map(|nic| nic["mac"].as_str());
        machines.extend(macs.map(|mac| (node.clone(), mac.to_lowercase())));
        let lacks_mac = nics().any(|nic| nic["role"] == "lan" && nic["mac"].is_null());
        if lacks_mac && !args.machine.iter().any(|(named, _)| named == node) {
            anonymous.push(node.clone());
        }
    }
    machines.extend_from_slice(&args.machine);
    boot_server::BootServer {
        only_range: false,
        directory,
        address: args.address.address,
        length: args.address.length,
        range: args.range.map(|range| (range.first, range.last)),
        first: Vec::new(),
        port: Some(args.port),
        // Without `boot.json`, nothing is known about the nodes.
        any_machine: args.any_machine || (machines.is_empty() && anonymous.is_empty()),
        names: machines.into_iter().map(|(node, mac)| (mac, node)).collect(),
        anonymous,
        networks: args.network.clone(),
        enrolled: boot["enrolled"] == true,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        arguments: BootServer,
    }

    fn configured(options: &str, boot: &Value) -> boot_server::BootServer {
        let line = format!("boot-server out --address 192.168.0.5/24 {options}");
        configure(&CommandLine::parse_from(line.split_whitespace()).arguments, PathBuf::new(), boot)
    }

    #[test]
    fn everyone_is_answered_only_while_a_node_has_no_mac_address() {
        let boot = json!({ "nodes": {
            "node1": { "nics": [{ "role": "lan", "mac": "52:54:00:00:01:0A" }] },
            "node2": { "nics": [{ "role": "lan", "pci": "0000:03:00.0" }] },
        }});
        assert_eq!(configured("", &boot).anonymous, ["node2"]);
        let named = configured("--machine node2=52:54:00:00:02:0B", &boot);
        assert!(!named.answers_everyone());
        assert_eq!(
            named.names.keys().collect::<Vec<_>>(),
            ["52:54:00:00:01:0a", "52:54:00:00:02:0b"]
        );
        let options = "--machine node2=52:54:00:00:02:0b --any-machine";
        assert!(configured(options, &boot).answers_everyone());
        assert!(configured("", &Value::Null).answers_everyone());
    }
}
