//! DHCP exchanges. The `dhcproto` crate encodes the requests and decodes the replies.

use std::time::Duration;

use dhcproto::v4::{Architecture, DhcpOption, Message, MessageType, OptionCode};
use dhcproto::{Decodable as _, Decoder, Encodable as _};
use tempfile::TempDir;

use super::*;
use crate::Network;

const SERVER: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 5);
const NOWHERE: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 68);
/// The last byte of node1's MAC address.
const NODE1: u8 = 7;

struct Fixture {
    dhcp: Dhcp,
    now: Instant,
    directory: TempDir,
}

impl Fixture {
    fn new(change: impl FnOnce(&mut BootServer)) -> Fixture {
        let directory = tempfile::tempdir().unwrap();
        let mac = "02:00:00:00:00:07".to_owned();
        let mut config = BootServer {
            only_range: false,
            directory: directory.path().to_owned(),
            address: SERVER,
            length: 24,
            range: Some(([192, 168, 0, 200].into(), [192, 168, 0, 201].into())),
            first: vec![mac.clone()],
            port: Some(80),
            names: [(mac, "node1".to_owned())].into(),
            anonymous: Vec::new(),
            any_machine: false,
            networks: Vec::new(),
            enrolled: false,
        };
        change(&mut config);
        Fixture { dhcp: Dhcp::new(config), now: Instant::now(), directory }
    }

    fn proxy() -> Fixture {
        Fixture::new(|config| config.range = None)
    }

    fn send(
        &mut self,
        request: &Message,
        from: SocketAddrV4,
        port: u16,
    ) -> Option<(Vec<u8>, SocketAddrV4)> {
        self.dhcp.handle(&request.to_vec().unwrap(), from, port, self.now)
    }

    fn broadcast(&mut self, request: &Message) -> Option<Message> {
        self.send(request, NOWHERE, SERVER_PORT).map(|(bytes, _)| decode(&bytes))
    }

    /// The file in the offer to a machine's transaction.
    fn offered(&mut self, machine: u8, xid: u32) -> String {
        file(&self.broadcast(discover(machine).set_xid(xid)).unwrap())
    }

    fn slots(&self, change: impl FnOnce(&mut Slots)) {
        Slots::change(self.directory.path(), change).unwrap();
    }
}

fn decode(bytes: &[u8]) -> Message {
    Message::decode(&mut Decoder::new(bytes)).unwrap()
}

fn file(reply: &Message) -> String {
    reply.fname_str().unwrap().unwrap().trim_end_matches('\0').to_owned()
}

fn with_option(mut message: Message, option: DhcpOption) -> Message {
    message.opts_mut().insert(option);
    message
}

/// The DHCPDISCOVER of boot firmware whose MAC address ends in `machine`.
fn firmware(machine: u8, class: &str, architecture: Architecture) -> Message {
    let mut message = Message::default();
    message.set_chaddr(&[2, 0, 0, 0, 0, machine]);
    let message = with_option(message, DhcpOption::MessageType(MessageType::Discover));
    let message = with_option(message, DhcpOption::ClassIdentifier(class.into()));
    with_option(message, DhcpOption::ClientSystemArchitecture(architecture))
}

fn discover(machine: u8) -> Message {
    firmware(machine, "PXEClient:Arch:00007", Architecture::X64)
}

fn request(machine: u8) -> Message {
    with_option(discover(machine), DhcpOption::MessageType(MessageType::Request))
}

#[test]
fn each_firmware_gets_its_file() {
    for (class, architecture, expected) in [
        ("PXEClient:Arch:00007", Architecture::X64, "kodo.efi"),
        ("PXEClient:Arch:00009", Architecture::BC, "kodo.efi"),
        ("HTTPClient:Arch:00016", Architecture::X64_Http, "http://192.168.0.5:80/kodo.efi"),
    ] {
        for (mut fixture, assigns) in [(Fixture::new(|_| {}), true), (Fixture::proxy(), false)] {
            let offer = fixture.broadcast(&firmware(NODE1, class, architecture)).unwrap();
            assert_eq!(offer.opts().msg_type(), Some(MessageType::Offer));
            assert_eq!((file(&offer).as_str(), offer.siaddr()), (expected, SERVER));
            assert_eq!(offer.yiaddr().is_unspecified(), !assigns);
        }
    }
    let bios = firmware(NODE1, "PXEClient", Architecture::X86_Bios);
    assert_eq!(file(&Fixture::new(|_| {}).broadcast(&bios).unwrap()), "kodo.pxe");
    assert!(Fixture::proxy().broadcast(&bios).is_none(), "GRUB would ask the other server");
    let other = firmware(NODE1, "udhcp 1.36", Architecture::X86_Bios);
    assert!(Fixture::new(|_| {}).broadcast(&other).is_none(), "not boot firmware");
}

#[test]
fn foreign_machines_are_ignored_and_logged() {
    for mut fixture in [Fixture::new(|_| {}), Fixture::proxy()] {
        assert!(fixture.broadcast(&discover(9)).is_none());
        let why = "ignored 02:00:00:00:00:09: no node of this cluster has this MAC address";
        assert_eq!(fixture.dhcp.take_events(), [Event::Warning(why.to_owned())]);
    }
    let mut open = Fixture::new(|config| config.any_machine = true);
    assert!(open.broadcast(&discover(9)).is_some());
    for (class, architecture) in [
        ("PXEClient", Architecture::Arm64),
        ("PXEClient", Architecture::X86),
        ("HTTPClient", Architecture::Arm64_Http),
    ] {
        assert!(open.broadcast(&firmware(9, class, architecture)).is_none(), "{architecture:?}");
    }
}

#[test]
fn nodes_without_a_mac_address_boot_and_are_updated() {
    let mut fixture = Fixture::new(|config| {
        config.range = None;
        config.anonymous = vec!["node2".to_owned(), "node3".to_owned()];
    });
    assert_eq!(fixture.offered(2, 1), "kodo.efi");
    fixture.slots(|slots| slots.offer("node1"));
    assert_eq!(fixture.offered(2, 2), "kodo.efi", "node1 is known by its MAC address");
    fixture.slots(|slots| slots.offer("node2"));
    assert_eq!(fixture.offered(2, 3), "/b/kodo.efi");
    fixture.slots(|slots| slots.offer("node3"));
    assert_eq!(fixture.offered(3, 4), "/b/kodo.efi");
    fixture.slots(|slots| slots.withdraw("node3"));
    assert_eq!(fixture.offered(3, 5), "kodo.efi", "it rolls back although node2 has tries left");
}

#[test]
fn replies_have_the_form_that_firmware_needs() {
    let id = DhcpOption::ClientMachineIdentifier((0..17).collect());
    for mut fixture in [Fixture::new(|_| {}), Fixture::proxy()] {
        let (short, _) = fixture.send(&discover(NODE1), NOWHERE, SERVER_PORT).unwrap();
        assert!(short.len() >= 300, "{}", short.len());
        let offer = fixture.broadcast(&with_option(discover(NODE1), id.clone())).unwrap();
        let name = DhcpOption::BootfileName(b"kodo.efi\0".into());
        assert_eq!(offer.opts().get(OptionCode::BootfileName), Some(&name));
        assert_eq!(offer.opts().get(OptionCode::ClientMachineIdentifier), Some(&id));
        assert_eq!(offer.opts().get(OptionCode::VendorExtensions), None);
    }
}

#[test]
fn a_boot_is_counted_once_and_keeps_its_slot() {
    let mut fixture = Fixture::proxy();
    fixture.slots(|slots| slots.offer("node1"));
    let client = SocketAddrV4::new([192, 168, 0, 77].into(), PROXY_PORT);
    for xid in 1..=3 {
        for _ in 0..4 {
            assert_eq!(fixture.offered(NODE1, xid), "/b/kodo.efi", "boot {xid}");
        }
        let (ack, to) =
            fixture.send(request(NODE1).set_xid(xid + 100), client, PROXY_PORT).unwrap();
        assert_eq!((file(&decode(&ack)).as_str(), to), ("/b/kodo.efi", client));
    }
    assert_eq!(fixture.offered(NODE1, 4), "kodo.efi", "it has had its three tries");
}

#[test]
fn update_and_rollback_reach_a_machine_that_repeats_its_transaction_id() {
    for mut fixture in [Fixture::new(|_| {}), Fixture::proxy()] {
        assert_eq!(fixture.offered(NODE1, 1), "kodo.efi");
        fixture.slots(|slots| slots.offer("node1"));
        assert_eq!(fixture.offered(NODE1, 1), "/b/kodo.efi");
        fixture.slots(|slots| slots.withdraw("node1"));
        assert_eq!(fixture.offered(NODE1, 1), "kodo.efi");
    }
}

#[test]
fn a_relayed_request_is_answered_through_the_relay() {
    let relay = SocketAddrV4::new([10, 1, 0, 1].into(), SERVER_PORT);
    // Option 82 with its sub-options out of their numerical order, and the end of the options.
    let echo = [82, 7, 2, 1, b'r', 1, 2, b'p', b'7', 255];
    let mut relayed = discover(NODE1).set_giaddr(*relay.ip()).to_vec().unwrap();
    relayed.pop();
    relayed.extend(echo);
    let send =
        |fixture: &mut Fixture| fixture.dhcp.handle(&relayed, relay, SERVER_PORT, fixture.now);

    let mut fixture = Fixture::new(|_| {});
    assert_eq!(send(&mut fixture), None);
    assert!(format!("{:?}", fixture.dhcp.take_events()).contains("came through 10.1.0.1"));

    let network = Network { address: [10, 1, 0, 0].into(), length: 24 };
    let mut fixture = Fixture::new(|config| config.networks = vec![network]);
    let (bytes, to) = send(&mut fixture).unwrap();
    let offer = decode(&bytes);
    assert_eq!((to, offer.giaddr()), (relay, *relay.ip()));
    assert!(offer.yiaddr().is_unspecified(), "the range is of another network");
    assert!(bytes.windows(echo.len()).any(|part| part == echo));
}

#[test]
fn a_request_for_another_address_is_refused() {
    let mut fixture = Fixture::new(|_| {});
    let mut answer = |last: u8| {
        let wanted = DhcpOption::RequestedIpAddress([192, 168, 0, last].into());
        let reply = fixture.broadcast(&with_option(request(NODE1), wanted)).unwrap();
        (reply.opts().msg_type().unwrap(), reply.yiaddr().octets()[3])
    };
    assert_eq!([answer(200), answer(77)], [(MessageType::Ack, 200), (MessageType::Nak, 0)]);
    let elsewhere = DhcpOption::ServerIdentifier([192, 168, 0, 1].into());
    assert!(fixture.broadcast(&with_option(request(NODE1), elsewhere)).is_none());
}

#[test]
fn a_hardware_address_that_is_too_long_gets_no_answer() {
    let mut bytes = discover(1).to_vec().unwrap();
    for (length, answered) in [(6, true), (16, true), (17, false), (255, false)] {
        bytes[2] = length;
        let mut fixture = Fixture::new(|config| config.any_machine = true);
        let reply = fixture.dhcp.handle(&bytes, NOWHERE, SERVER_PORT, fixture.now);
        assert_eq!(reply.is_some(), answered, "{length}");
    }
}

#[test]
fn nodes_keep_their_addresses_and_other_leases_expire() {
    let mut fixture = Fixture::new(|config| config.any_machine = true);
    let leased = |fixture: &mut Fixture, machine| {
        fixture.broadcast(&discover(machine)).map(|offer| offer.yiaddr().octets()[3])
    };
    let first = [1, NODE1, 1, 2].map(|machine| leased(&mut fixture, machine));
    assert_eq!(first, [Some(201), Some(200), Some(201), None]);
    fixture.now += Duration::from_secs(limits::LEASE.into());
    let later = [2, 1, NODE1].map(|machine| leased(&mut fixture, machine));
    assert_eq!(later, [Some(201), None, Some(200)]);
}

#[test]
fn ipxe_gets_a_url_only_if_it_can_use_it() {
    // Sub-options of iPXE as code, length and value. 0x13 is HTTP, and 0x18 is bzImage.
    let full: &[u8] = &[0x13, 1, 1, 0x18, 1, 1];
    let without_http: &[u8] = &[0xb1, 2, 0x13, 1, 0x18, 9];
    for (files, architecture, features, expected) in [
        ("kodo.ipxe", 0, full, "http://192.168.0.5:80/kodo.ipxe"),
        ("kodo.ipxe", 0, without_http, "kodo.pxe"),
        ("kodo.pxe", 0, full, "kodo.pxe"),
        ("kodo.ipxe", 7, full, "http://192.168.0.5:80/kodo.efi"),
        ("kodo.ipxe grub", 7, full, "http://192.168.0.5:80/kodo.ipxe"),
    ] {
        let mut fixture = Fixture::new(|_| {});
        files
            .split(' ')
            .for_each(|name| std::fs::write(fixture.directory.path().join(name), "").unwrap());
        let features = dhcproto::v4::UnknownOption::new(option::IPXE.into(), features.to_vec());
        let request = with_option(
            firmware(NODE1, "PXEClient", Architecture::from(architecture)),
            DhcpOption::Unknown(features),
        );
        assert_eq!(file(&fixture.broadcast(&request).unwrap()), expected);
    }
}

#[test]
fn node_sends_files_only_to_its_range() {
    let fixture = Fixture::new(|config| config.only_range = true);
    let served = [199, 200, 201, 202]
        .map(|host| fixture.dhcp.config.refusal([192, 168, 0, host].into()).is_none());
    assert_eq!(served, [false, true, true, false]);
}
