//! `kodo boot-server`: boots nodes over the network from the files of an image build.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use kodo_boot_server::{self as boot_server, UEFI};
use kodo_config::BootRange;

/// Arguments of `kodo boot-server`.
#[derive(Debug, clap::Args)]
pub(crate) struct BootServer {
    /// The directory that `kodo image` wrote.
    directory: PathBuf,
    /// This host's address on the nodes' LAN, with the prefix length, such as 192.168.0.5/24.
    // `--node` already uses the id that clap would derive from the field's name.
    #[arg(long, id = "own_address", value_name = "ADDR/LEN", value_parser = lan)]
    address: (Ipv4Addr, u8),
    /// Addresses for machines while they boot. Without this option, another DHCP server on that LAN
    /// must give them addresses.
    #[arg(long, value_name = "FIRST-LAST")]
    range: Option<BootRange>,
    /// TCP port for machines that boot by HTTP.
    #[arg(long, value_name = "PORT", default_value_t = 80)]
    port: u16,
}

fn lan(text: &str) -> Result<(Ipv4Addr, u8), String> {
    let parsed = text.split_once('/').and_then(|(address, length)| {
        let length = length.parse().ok().filter(|length| *length <= 32)?;
        Some((address.parse().ok()?, length))
    });
    parsed.ok_or_else(|| "write it like 192.168.0.5/24".to_owned())
}

/// The directory with the network boot files of an image build.
///
/// # Errors
/// When the build has none.
pub(crate) fn network_files(build: &Path) -> Result<PathBuf, String> {
    let files = build.join("network");
    match files.join(UEFI).exists() {
        true => Ok(files),
        false => Err(format!(
            "{} has no files for starting over the network: `kodo image --cluster FILE --out DIR` writes them",
            build.display()
        )),
    }
}

/// Serves until it is ended.
///
/// # Errors
/// Why it cannot serve.
pub(crate) fn run(asked: &BootServer) -> Result<(), String> {
    let directory = network_files(&asked.directory)?;
    let (address, length) = asked.address;
    let boot = std::fs::read(asked.directory.join("boot.json")).unwrap_or_default();
    let boot: serde_json::Value = serde_json::from_slice(&boot).unwrap_or_default();
    let server = boot_server::BootServer {
        directory,
        address,
        length,
        range: asked.range.map(|range| (range.first, range.last)),
        first: Vec::new(),
        port: Some(asked.port),
        names: names(&boot).unwrap_or_default(),
        enrolled: boot["enrolled"] == true,
    };
    Err(boot_server::run(server, |line| println!("{line}")))
}

/// Names of the nodes by the MAC addresses in `boot.json`, if it has them.
fn names(boot: &serde_json::Value) -> Option<BTreeMap<String, String>> {
    let mut names = BTreeMap::new();
    for (node, machine) in boot["nodes"].as_object()? {
        let nics = machine["nics"].as_array().into_iter().flatten();
        let macs = nics.filter_map(|nic| nic["mac"].as_str());
        names.extend(macs.map(|mac| (mac.to_lowercase(), node.clone())));
    }
    Some(names)
}
