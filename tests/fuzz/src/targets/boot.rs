//! The requests that any host of the LAN can send to a boot server.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Component, Path};
use std::time::Instant;

use dhcproto::Encodable as _;
use dhcproto::v4::{Architecture, DhcpOption, Message, MessageType};
use kodo_boot_server::BootServer;
use kodo_boot_server::dhcp::{Dhcp, PROXY_PORT, SERVER_PORT};
use kodo_boot_server::tftp::ReadRequest;

use super::Target;

/// DHCP requests.
pub const DHCP: Target = Target {
    name: "boot-dhcp",
    run: run_dhcp,
    examples: dhcp_examples,
    words: &[b"PXEClient", b"HTTPClient", &[82, 255], &[97, 17], &[93, 2], &[54, 4], &[121, 1, 99]],
    longest: 1500,
    inputs: 10_000,
};

/// TFTP requests.
pub const TFTP: Target = Target {
    name: "boot-tftp",
    run: run_tftp,
    examples: || vec![b"\0\x01/b/kodo.efi\0octet\0tsize\x000\0blksize\x001468\0".to_vec()],
    words: &[b"..", b"/", b"\0", b"\xff", b"windowsize\0", b"timeout\0", b"4294967296"],
    longest: 1500,
    inputs: 20_000,
};

fn dhcp_examples() -> Vec<Vec<u8>> {
    let example = |(kind, class, architecture, relay): (_, &str, _, [u8; 4])| {
        let mut message = Message::default();
        message.set_xid(1).set_chaddr(&[2, 0, 0, 0, 0, 1]).set_giaddr(relay);
        let options = message.opts_mut();
        options.insert(DhcpOption::MessageType(kind));
        options.insert(DhcpOption::ClassIdentifier(class.into()));
        options.insert(DhcpOption::ClientSystemArchitecture(architecture));
        options.insert(DhcpOption::ClientMachineIdentifier(vec![0; 17]));
        options.insert(DhcpOption::RequestedIpAddress([192, 0, 2, 200].into()));
        options.insert(DhcpOption::ServerIdentifier([192, 0, 2, 5].into()));
        message.to_vec().expect("a valid message")
    };
    [
        (MessageType::Discover, "PXEClient", Architecture::X86_Bios, [0; 4]),
        (MessageType::Request, "PXEClient", Architecture::X64, [192, 0, 2, 1]),
        (MessageType::Discover, "HTTPClient", Architecture::X64_Http, [0; 4]),
    ]
    .map(example)
    .into()
}

fn run_dhcp(bytes: &[u8]) {
    let mut server = Dhcp::new(BootServer {
        only_range: false,
        directory: "/nonexistent".into(),
        address: [192, 0, 2, 5].into(),
        length: 24,
        range: Some(([192, 0, 2, 200].into(), [192, 0, 2, 201].into())),
        first: Vec::new(),
        port: Some(80),
        names: [].into(),
        anonymous: Vec::new(),
        any_machine: true,
        networks: Vec::new(),
        enrolled: false,
    });
    let from = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 68);
    for port in [SERVER_PORT, PROXY_PORT] {
        if let Some((reply, to)) = server.handle(bytes, from, port, Instant::now()) {
            // A BOOTP reply (2) of the minimum length, with the transaction id of the request.
            assert!(reply.len() >= 300 && reply[0] == 2 && reply[4..8] == bytes[4..8]);
            let to = *to.ip();
            assert!(to.is_broadcast() || to.octets().starts_with(&[192, 0, 2]), "sent to {to}");
        }
    }
}

fn run_tftp(bytes: &[u8]) {
    if let Some(ReadRequest { path: Some(path), .. }) = ReadRequest::decode(bytes) {
        let stays = Path::new(&path)
            .components()
            .all(|component| matches!(component, Component::Normal(_)));
        assert!(stays, "{path:?} leaves the directory");
    }
}
