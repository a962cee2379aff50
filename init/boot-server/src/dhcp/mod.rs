//! DHCP for firmware that boots over the network, by the PXE specification 2.1 and HTTP boot of
//! UEFI 2.5. Other DHCP requests get no answer.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

use dhcproto::v4::{
    Architecture, DhcpOption, DhcpOptions, Message, MessageType, Opcode, OptionCode,
};
use dhcproto::{Decodable as _, Decoder, Encodable as _, Encoder};

use super::{BIOS, BootServer, Slots, UEFI, Word};

const CLIENT: u16 = 68;
/// Bytes of the longest hardware address that fits in a message.
const HARDWARE: usize = 16;
/// Lease time of an address, in seconds. Nodes have their own addresses once they run.
const LEASE: u32 = 600;
/// The PXE option "boot the file that is named here, without a menu".
const NO_MENU: [u8; 4] = [6, 1, 8, 255];

/// The DHCP server on the machines' LAN.
#[derive(Debug)]
pub(crate) struct Lan {
    own: BootServer,
    leases: Mutex<Vec<Lease>>,
    say: mpsc::Sender<Word>,
}

/// How a machine boots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Bios,
    Uefi,
    Http,
}

impl Way {
    fn of(asked: &Message) -> Option<Way> {
        let class = match asked.opts().get(OptionCode::ClassIdentifier)? {
            DhcpOption::ClassIdentifier(class) => class.as_slice(),
            _ => return None,
        };
        let pc = matches!(
            asked.opts().get(OptionCode::ClientSystemArchitecture),
            None | Some(DhcpOption::ClientSystemArchitecture(Architecture::X86_Bios))
        );
        match class {
            _ if class.starts_with(b"HTTPClient") => Some(Way::Http),
            _ if !class.starts_with(b"PXEClient") => None,
            _ if pc => Some(Way::Bios),
            _ => Some(Way::Uefi),
        }
    }

    fn word(self) -> &'static str {
        match self {
            Way::Bios => "BIOS",
            Way::Uefi => "UEFI",
            Way::Http => "UEFI, HTTP",
        }
    }
}

/// The machine that has an address. Its position is that of the address in the range.
#[derive(Debug)]
struct Lease {
    mac: String,
    /// `None` for a node of the cluster: its place is reserved.
    until: Option<Instant>,
}

impl Lease {
    fn has_ended(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| until <= now)
    }
}

impl Lan {
    pub(crate) fn new(own: BootServer, say: mpsc::Sender<Word>) -> Lan {
        let reserved = |mac: &String| Lease { mac: mac.clone(), until: None };
        let leases = Mutex::new(own.first.iter().map(reserved).collect());
        Lan { own, leases, say }
    }

    fn tell(&self, line: String) {
        // When another of the servers has ended, nobody receives this, and this server ends too.
        let _ = self.say.send(Ok(line));
    }

    /// The settings that another DHCP server needs to replace this one.
    pub(crate) fn settings(&self) -> String {
        let who = match self.own.range {
            Some((first, last)) => {
                format!("this server gives addresses from {first} to {last}")
            }
            None => "another DHCP server gives addresses".to_owned(),
        };
        let by_http = self.file(Way::Http, "");
        let by_http = by_http.map(|file| format!(", {file} for HTTP"));
        let keys = match self.own.enrolled {
            true => "The files hold no key: a machine starts from them after `kodo enrol`.",
            false => "The files hold the cluster key: everybody on this LAN can fetch them.",
        };
        format!(
            "{who}\nA DHCP server can start nodes from here by itself: next server {}, file {BIOS} for BIOS, {UEFI} for UEFI{}\n{keys}",
            self.own.address,
            by_http.unwrap_or_default()
        )
    }

    /// The file that boots a machine in this way, from the slot at this path.
    fn file(&self, way: Way, place: &str) -> Option<String> {
        match way {
            Way::Bios => Some(format!("{place}{BIOS}")),
            Way::Uefi => Some(format!("{place}{UEFI}")),
            Way::Http => {
                let port = self.own.port?;
                let path = format!("{place}{UEFI}");
                let path = path.trim_start_matches('/');
                Some(format!("http://{}:{port}/{path}", self.own.address))
            }
        }
    }

    /// Answers requests for ever.
    pub(crate) fn serve(&self, asks: &UdpSocket, answers: &UdpSocket) -> io::Result<()> {
        let mut buffer = [0; 1500];
        loop {
            let (length, from) = asks.recv_from(&mut buffer)?;
            let Ok(asked) = Message::decode(&mut Decoder::new(&buffer[..length])) else {
                continue;
            };
            let Some(answer) = self.answer(&asked) else {
                continue;
            };
            let mut bytes = Vec::new();
            if answer.encode(&mut Encoder::new(&mut bytes)).is_err() {
                continue;
            }
            let to = match from.ip().is_unspecified() {
                true => SocketAddr::from((Ipv4Addr::BROADCAST, CLIENT)),
                false => from,
            };
            if let Err(error) = answers.send_to(&bytes, to) {
                self.tell(format!("no answer to {to}: {error}"));
            }
        }
    }

    fn answer(&self, asked: &Message) -> Option<Message> {
        // `chaddr` panics for a longer one.
        if usize::from(asked.hlen()) > HARDWARE {
            return None;
        }
        let way = Way::of(asked)?;
        let node = self.own.names.get(&hardware(asked.chaddr()));
        let slots = Slots::read(&self.own.directory);
        let file = self.file(way, slots.place(node.map(String::as_str)))?;
        let kind = match asked.opts().msg_type()? {
            MessageType::Discover => MessageType::Offer,
            MessageType::Request => MessageType::Ack,
            _ => return None,
        };
        if let Some(DhcpOption::ServerIdentifier(chosen)) =
            asked.opts().get(OptionCode::ServerIdentifier)
            && *chosen != self.own.address
        {
            return None;
        }
        // GRUB fetches its files from the server that gave the address.
        if way == Way::Bios && self.own.range.is_none() {
            if kind == MessageType::Offer {
                self.tell(format!(
                    "{} asks by BIOS: set the next server of the other DHCP server, or --range here",
                    self.who(asked)
                ));
            }
            return None;
        }
        let mut answer = asked.clone();
        answer
            .set_opcode(Opcode::BootReply)
            .set_hops(0)
            .set_secs(0)
            .set_siaddr(self.own.address)
            .set_fname_str(&file)
            .set_opts(DhcpOptions::new());
        let range = self.own.range;
        let given = range.map(|range| self.give(range, asked.chaddr(), Instant::now()));
        let class = match way {
            Way::Http => "HTTPClient",
            Way::Bios | Way::Uefi => "PXEClient",
        };
        let options = answer.opts_mut();
        options.insert(DhcpOption::MessageType(kind));
        options.insert(DhcpOption::ServerIdentifier(self.own.address));
        options.insert(DhcpOption::BootfileName(file.clone().into_bytes()));
        // With this option, a machine that has its address from here would ask for a menu as well.
        if given.is_none() || way == Way::Http {
            options.insert(DhcpOption::ClassIdentifier(class.into()));
        }
        if given.is_none() && way != Way::Http {
            options.insert(DhcpOption::VendorExtensions(NO_MENU.to_vec()));
        }
        if let Some(given) = given {
            let given = given?;
            let host = 32 - u32::from(self.own.length);
            let mask = u32::MAX.checked_shl(host).unwrap_or(0);
            options.insert(DhcpOption::SubnetMask(mask.into()));
            options.insert(DhcpOption::AddressLeaseTime(LEASE));
            answer.set_yiaddr(given);
        }
        // A machine with an address from another server may ask only once.
        if (kind == MessageType::Ack) == self.own.range.is_some() {
            self.tell(self.line(asked, way, &file, given.flatten()));
            if let Some(node) = node
                && let Err(error) = Slots::change(&self.own.directory, |slots| slots.count(node))
            {
                self.tell(format!("this start of a new image is not counted: {error}"));
            }
        }
        Some(answer)
    }

    /// Leases an address to a machine: the one that it had before, a new one, or one whose lease
    /// has ended. `None` when the range is used up.
    fn give(&self, range: (Ipv4Addr, Ipv4Addr), mac: &[u8], now: Instant) -> Option<Ipv4Addr> {
        let mac = hardware(mac);
        let first = range.0.to_bits();
        let size = (range.1.to_bits().checked_sub(first)? as usize).saturating_add(1);
        let mut leases = self.leases.lock().unwrap_or_else(PoisonError::into_inner);
        let known = leases.iter().position(|lease| lease.mac == mac);
        let unused = || (leases.len() < size).then_some(leases.len());
        let ended = || leases.iter().position(|lease| lease.has_ended(now));
        let place = known.or_else(unused).or_else(ended);
        let Some(place) = place.filter(|place| *place < size) else {
            self.tell(format!("no address is left for {mac}: give a larger range"));
            return None;
        };
        let until = Some(now + Duration::from_secs(LEASE.into()));
        match leases.get_mut(place) {
            // The nodes of the cluster keep their places for ever.
            Some(lease) if lease.until.is_none() => {}
            Some(lease) => *lease = Lease { mac, until },
            None => leases.push(Lease { mac, until }),
        }
        Some((first + u32::try_from(place).ok()?).into())
    }

    fn who(&self, asked: &Message) -> String {
        let mac = hardware(asked.chaddr());
        let name = self.own.names.get(&mac);
        let name = name.map_or("no node of this cluster", String::as_str);
        format!("{mac} ({name})")
    }

    /// The log line about a machine that boots, and its file.
    fn line(&self, asked: &Message, way: Way, file: &str, given: Option<Ipv4Addr>) -> String {
        let given = given.map_or(String::new(), |address| format!(" as {address}"));
        let (who, way) = (self.who(asked), way.word());
        format!("{who} starts{given} by {way}: {file}")
    }
}

fn hardware(mac: &[u8]) -> String {
    let digits: Vec<String> = mac.iter().map(|byte| format!("{byte:02x}")).collect();
    digits.join(":")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn lan(range: bool) -> Lan {
        let range = range.then_some(([192, 168, 0, 200].into(), [192, 168, 0, 201].into()));
        let own = BootServer {
            directory: "/nowhere".into(),
            address: [192, 168, 0, 5].into(),
            length: 24,
            range,
            first: vec!["02:00:00:00:00:07".to_owned()],
            port: Some(80),
            names: BTreeMap::new(),
            enrolled: false,
        };
        Lan::new(own, mpsc::channel().0)
    }

    fn asks(last: u8, class: &str, by: Architecture, kind: MessageType) -> Message {
        let mut message = Message::default();
        message.set_chaddr(&[2, 0, 0, 0, 0, last]);
        let options = message.opts_mut();
        options.insert(DhcpOption::MessageType(kind));
        options.insert(DhcpOption::ClassIdentifier(class.into()));
        options.insert(DhcpOption::ClientSystemArchitecture(by));
        message
    }

    #[test]
    fn each_firmware_gets_its_file() {
        for (class, by, file) in [
            ("PXEClient:Arch:00007", Architecture::BC, "kodo.efi"),
            ("HTTPClient:Arch:00016", Architecture::X64_Http, "http://192.168.0.5:80/kodo.efi"),
        ] {
            for (range, kind, answers) in [
                (true, MessageType::Discover, MessageType::Offer),
                (false, MessageType::Request, MessageType::Ack),
            ] {
                let answer = lan(range).answer(&asks(1, class, by, kind)).unwrap();
                assert_eq!(answer.opts().msg_type(), Some(answers));
                assert_eq!(answer.fname_str(), Some(Ok(file)));
                assert_eq!(answer.yiaddr().is_unspecified(), !range);
            }
        }
        let bios = asks(1, "PXEClient", Architecture::X86_Bios, MessageType::Discover);
        let answer = lan(true).answer(&bios).unwrap();
        assert_eq!(answer.fname_str(), Some(Ok("kodo.pxe")));
        assert!(lan(false).answer(&bios).is_none(), "GRUB would ask the other server");
        let other = asks(1, "udhcp 1.36", Architecture::X86_Bios, MessageType::Discover);
        assert!(lan(true).answer(&other).is_none(), "not ours to answer");
    }

    #[test]
    fn a_hardware_address_that_is_too_long_gets_no_answer() {
        let asked = asks(1, "PXEClient", Architecture::BC, MessageType::Discover);
        let mut bytes = Vec::new();
        asked.encode(&mut Encoder::new(&mut bytes)).unwrap();
        for (length, answered) in [(6, true), (16, true), (17, false), (255, false)] {
            bytes[2] = length;
            let asked = Message::decode(&mut Decoder::new(&bytes)).unwrap();
            assert_eq!(lan(true).answer(&asked).is_some(), answered, "{length}");
        }
    }

    #[test]
    fn a_range_has_an_address_for_the_machines_that_are_known() {
        let lan = lan(true);
        let given = |last: u8| {
            let asked = asks(last, "PXEClient", Architecture::BC, MessageType::Discover);
            lan.answer(&asked).map(|answer| answer.yiaddr().octets()[3])
        };
        assert_eq!([1, 7, 1, 2].map(given), [Some(201), Some(200), Some(201), None]);
        let range = lan.own.range.unwrap();
        let later = Instant::now() + Duration::from_secs(LEASE.into());
        let given = |last: u8| lan.give(range, &[2, 0, 0, 0, 0, last], later);
        let [node, guest] = [200, 201].map(|last| Some(Ipv4Addr::new(192, 168, 0, last)));
        assert_eq!(given(2), guest, "the lease of machine 1 has ended");
        assert_eq!([1, 7].map(given), [None, node], "a node keeps its place");
    }
}
