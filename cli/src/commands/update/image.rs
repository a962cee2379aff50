//! Reads the image in a `kodo.img`, and from its initramfs the cluster key and the nodes'
//! addresses.
//!
//! The image may be of an older or a newer release, so an update depends only on these few keys of
//! its cluster file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use kodo_api::{Machine, Status};
use kodo_config::FileKind;
use kodo_config::cluster::Network;
use kodo_config::secrets::{self, parse_keys};
use kodo_engine::Key;
use kodo_image::initramfs::{self, Files};
use kodo_image::memory::{self, MinimumMemory};
use kodo_image::report::size;
use kodo_sealed::slot::{IncomingImage, Label, PAGE, PLACE, signer};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::precedence::{Configuration, certificate_expiry_warnings};
use crate::cluster::client::PORT;
use crate::error::Error;

pub(crate) const CLUSTER_FILE: &str = "etc/kodo/cluster.toml";
const KEY_FILE: &str = "etc/kodo/key";

/// The image in a `kodo.img`.
pub(crate) struct Image {
    pub(crate) name: String,
    pub(super) bytes: Vec<u8>,
    /// The cluster key that signed it.
    pub(crate) key: Key,
    /// Its cluster file and services' files, if this release can read them.
    pub(super) configuration: Option<Configuration>,
    /// Lines on its certificates that expire.
    pub(super) warnings: String,
    /// The number of groups in its file; `None` if its release works only with few.
    pub(super) groups: Option<usize>,
    /// The memory that it needs. Images of older releases do not have the figure.
    memory: Option<MinimumMemory>,
    /// The networks from which it can be reached; empty for all.
    admin_from: Vec<Network>,
    /// The addresses of each node's API.
    addresses: BTreeMap<String, Vec<SocketAddr>>,
}

#[derive(Deserialize)]
struct ClusterFile {
    cluster: ClusterTable,
    #[serde(default)]
    admin: AdminTable,
    node: Vec<NodeTable>,
    filter: Option<toml::Table>,
    #[serde(default)]
    group: Vec<IgnoredAny>,
    #[serde(default)]
    service: Vec<ServiceTable>,
}

#[derive(Deserialize)]
struct ServiceTable {
    mode: Option<String>,
}

#[derive(Deserialize)]
struct ClusterTable {
    key: Option<String>,
}

#[derive(Default, Deserialize)]
struct AdminTable {
    port: Option<u16>,
}

#[derive(Deserialize)]
struct NodeTable {
    name: String,
    #[serde(default)]
    nic: Vec<NicTable>,
}

#[derive(Deserialize)]
struct NicTable {
    role: String,
    address: Option<toml::Value>,
}

impl Image {
    /// Reads the image, and verifies its signature.
    ///
    /// # Errors
    /// If the file is not a `kodo.img`, or is damaged.
    pub(crate) fn read(path: &Path) -> Result<Image, Error> {
        let failed = |why: &str| Error::usage(format!("{}: {why}", path.display()));
        let slot = read_slot(path).map_err(|error| failed(&error.to_string()))?;
        let (name, bytes) =
            slot.ok_or_else(|| failed("this is not a complete kodo.img; `kodo image` writes one"))?;
        let damaged = |why: String| failed(&format!("the image is damaged: {why}; build it again"));
        let files = initramfs::of_slot(&bytes).map_err(|error| damaged(error.to_string()))?;
        let (file, keys) = contents(&files).map_err(damaged)?;
        let key = keys[0].clone();
        let verified = IncomingImage::begin(&bytes[..PAGE], u64::MAX, &[signer(&key)])
            .and_then(|mut incoming| incoming.take(&bytes[PAGE..]).and_then(|()| incoming.end()));
        let label = verified.map_err(|_| damaged("its signature does not match".to_owned()))?;
        // A hot standby is a group of its own.
        let hot =
            file.service.iter().filter(|service| service.mode.as_deref() == Some("everywhere"));
        let groups = label.many_groups.then(|| file.group.len() + hot.count());
        let port = file.admin.port.unwrap_or(PORT);
        let fixed = file.node.iter().filter(|node| !node.uses_dhcp());
        let addresses = fixed.map(|node| (node.name.clone(), node.addresses(port)));
        let written =
            file.filter.iter().filter_map(|filter| filter.get("admin_from")).flat_map(|value| {
                value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
            });
        let admin_from = written.filter_map(|value| Network::read(value.as_str()?)).collect();
        let configuration = Configuration::of(&files, &keys);
        let warnings = certificate_expiry_warnings(&files);
        Ok(Image {
            name,
            bytes,
            key,
            configuration,
            warnings,
            groups,
            memory: files.get(memory::FILE).and_then(|json| serde_json::from_slice(json).ok()),
            admin_from,
            addresses: addresses.collect(),
        })
    }

    /// Refuses a node that has too little memory to boot the image.
    pub(super) fn check_memory(&self, status: &Status, machine: &Machine) -> Result<(), Error> {
        let Some((minimum, slots)) = self.memory.zip(status.image.as_ref()) else { return Ok(()) };
        let is_uefi = slots.uefi == Some(true);
        let needed = if is_uefi { minimum.uefi } else { minimum.bios };
        let installed =
            memory::installed(machine.memory_total + slots.retained, slots.uefi != Some(false));
        if installed >= needed {
            if slots.uefi.is_none() && installed < minimum.uefi {
                eprintln!(
                    "warning: {} has at most {} of memory. If it boots by UEFI, the image needs {}, and the node will return to its old image",
                    status.node,
                    size(installed),
                    size(minimum.uefi),
                );
            }
            return Ok(());
        }
        let firmware = if is_uefi { "UEFI" } else { "BIOS" };
        let error = Error::refused(format!(
            "the image needs {} of memory to boot by {firmware}, and {} has at most {}, so nothing was changed",
            size(needed),
            status.node,
            size(installed),
        ));
        Err(error.hint(
            "add memory, or make the image smaller: `kodo image -v` prints the size of each service",
        ))
    }

    /// Returns this host's source address towards `node` if the image's `admin_from` excludes it,
    /// and otherwise `None`. Through a tunnel the node sees another address, so loopback is never
    /// reported.
    pub(super) fn locks_out(&self, node: &str) -> Option<IpAddr> {
        let local_address = |any| {
            let socket = std::net::UdpSocket::bind(any).ok()?;
            socket.connect(node).and_then(|()| socket.local_addr()).ok()
        };
        let source_address = ["0.0.0.0:0", "[::]:0"]
            .into_iter()
            .filter(|_| !self.admin_from.is_empty())
            .find_map(local_address)?
            .ip();
        (!source_address.is_loopback()
            && !self.admin_from.iter().any(|network| network.0.contains(source_address)))
        .then_some(source_address)
    }

    /// The address at which a node answers with this image, if that is not the present one. A
    /// loopback address is the end of a tunnel, which says nothing about the node's own. Nor does
    /// the file know an address by DHCP.
    pub(super) fn new_address(&self, node: &str, present: SocketAddr) -> Option<SocketAddr> {
        let all = self.addresses.get(node)?;
        let moved = !present.ip().is_loopback() && !all.contains(&present);
        let alike = all.iter().find(|address| address.is_ipv4() == present.is_ipv4());
        alike.or(all.first()).copied().filter(|_| moved)
    }
}

impl NodeTable {
    fn uses_dhcp(&self) -> bool {
        let mut addresses = self.nic.iter().filter_map(|nic| nic.address.as_ref()?.as_str());
        addresses.any(|address| address.eq_ignore_ascii_case("dhcp"))
    }

    fn addresses(&self, port: u16) -> Vec<SocketAddr> {
        let lan = self.nic.iter().filter(|nic| nic.role != "crossover");
        let values = lan.filter_map(|nic| nic.address.as_ref());
        let values = values
            .flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), |all| all));
        let ip = |value: &toml::Value| value.as_str()?.split('/').next()?.parse::<IpAddr>().ok();
        values.filter_map(ip).map(|ip| SocketAddr::new(ip, port)).collect()
    }
}

/// Reads from the image the file that its cluster file names as `path`. A sealed secret is
/// decrypted with `keys`.
pub(crate) fn read_named_file(
    image: &Files,
    keys: &[Key],
    secret: FileKind,
    path: &str,
) -> Result<String, String> {
    let name = format!("etc/kodo/{}", secrets::name_in_image(secret, path));
    let bytes = image.get(&name).ok_or("it is not in the image")?.clone();
    match secret {
        FileKind::Sealed => kodo_sealed::open_secret(keys, bytes).ok_or("another key".into()),
        _ => kodo_config::text::decode(bytes),
    }
}

/// The files of the image in slot a, and its cluster keys.
pub(crate) fn read_files(path: &Path) -> Result<(Files, Vec<Key>), String> {
    let slot = read_slot(path).map_err(|error| error.to_string())?;
    let (_, bytes) = slot.ok_or("this is not a kodo.img, or its first slot is empty")?;
    let files = initramfs::of_slot(&bytes).map_err(|error| error.to_string())?;
    contents(&files).map(|(_, keys)| (files, keys))
}

/// The name and the bytes of the image in slot a.
fn read_slot(path: &Path) -> io::Result<Option<(String, Vec<u8>)>> {
    if path.is_dir() {
        return Err(io::Error::other("this is a directory; name the kodo.img in it"));
    }
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(PLACE))?;
    (&file).take(PAGE as u64).read_to_end(&mut bytes)?;
    let Some(label) = Label::read(&bytes).filter(|label| label.length >= PAGE as u64) else {
        return Ok(None);
    };
    if label.length > file_system_size(&bytes) {
        return Err(io::Error::other(
            "its first slot is damaged: the image would be longer than its file system",
        ));
    }
    (&file).take(label.length - PAGE as u64).read_to_end(&mut bytes)?;
    Ok((bytes.len() as u64 == label.length).then_some((label.image, bytes)))
}

/// Reads the size in bytes of a FAT file system from its boot sector in `page`. The 16-bit and the
/// 32-bit sector counts can be added, because one of them is always zero.
fn file_system_size(page: &[u8]) -> u64 {
    let field = |at: usize, bytes| {
        page.iter().skip(at).take(bytes).rfold(0, |number, byte| number << 8 | u64::from(*byte))
    };
    let bytes_per_sector = field(11, 2);
    let sectors = field(19, 2) + field(32, 4);
    bytes_per_sector * sectors
}

/// Parses the cluster file and the cluster keys in an image's files. There is at least one key.
fn contents(files: &Files) -> Result<(ClusterFile, Vec<Key>), String> {
    let text = |path| files.get(path).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    // The parser's message would quote the file, which may hold the key.
    let file: ClusterFile = toml::from_str(&text(CLUSTER_FILE).ok_or("it has no cluster file")?)
        .map_err(|_| "its cluster file is not valid")?;
    let keys = file.cluster.key.clone().or(text(KEY_FILE)).ok_or("it has no cluster key")?;
    Ok((file, parse_keys(keys.trim_start_matches('\u{feff}'))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_place_of_an_image_is_named_as_the_cause() {
        let directory = tempfile::tempdir().unwrap();
        let error = read_slot(directory.path()).unwrap_err();
        assert_eq!(error.to_string(), "this is a directory; name the kodo.img in it");
    }

    #[test]
    fn a_node_is_followed_to_its_new_address() {
        let text = "name = 'node2'\n[[nic]]\nrole = 'crossover'\naddress = ['10.0.0.2/24']\n\
                    [[nic]]\nrole = 'lan'\naddress = ['fd00::29/64', '192.0.2.29/24']";
        let node: NodeTable = toml::from_str(text).unwrap();
        let addresses = BTreeMap::from([(node.name.clone(), node.addresses(5580))]);
        let image = Image {
            memory: None,
            admin_from: Vec::new(),
            configuration: None,
            warnings: String::new(),
            groups: None,
            name: String::new(),
            bytes: Vec::new(),
            key: Key([0; 32]),
            addresses,
        };
        let moved = |from: &str| image.new_address("node2", from.parse().unwrap());
        assert_eq!(moved("192.0.2.19:5580"), "192.0.2.29:5580".parse().ok());
        assert_eq!(moved("[fd00::19]:5580"), "[fd00::29]:5580".parse().ok());
        assert_eq!([moved("192.0.2.29:5580"), moved("127.0.0.1:40000")], [None; 2]);
    }
}
