//! The network ports: the topmost link of each, its packet sockets and its carrier.
//!
//! This process follows the carrier itself, not through the net helper. Receiving link events takes
//! no lock in the kernel. The net helper may block on the RTNL lock for seconds while a driver
//! resets its NIC, and just then a lost carrier must be noticed.

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::Reason;
use kodo_node::io::{Input, Port};
use kodo_node::limits;
use kodo_processes::Process;
use kodo_processes::console::{Link, PortState};
use kodo_processes::net::{DhcpLease, Socket, ToNet};
use kodo_processes::plan::Plan;
use kodo_settings::network::Mac;
use kodo_sys::clock;
use kodo_sys::link::LinkChange;
use kodo_sys::netlink::Messages;
use kodo_sys::packet::PacketSocket;

use crate::pid1::Pid1;
use crate::pid1::network::nics::Nics;
use crate::pid1::poll_source::PollSource;

/// Number of links whose state is remembered: NICs, bonds and VLANs, used or not.
const LINKS: usize = 2 * (limits::NICS + limits::PORTS);
/// After a link event the kernel holds further losses of carrier back for this long.
const HELD_BACK: Duration = Duration::from_secs(1);
/// Meanwhile it is asked for them at this interval.
const CARRIER_POLL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Ports {
    ports: Vec<PortIo>,
    pub(super) nics: Nics,
    /// The latest state of each link, also from before a port used it.
    links: heapless::Vec<LinkChange, LINKS>,
    carrier_poll: Option<CarrierPoll>,
    /// The lease of the port that uses DHCP.
    pub(super) lease: Option<DhcpLease>,
    /// When it ends, unless it is renewed.
    pub(super) lease_end: Duration,
    /// The latest leased address. The admin process listens on it.
    pub(super) leased: Option<std::net::IpAddr>,
    /// Number of frames that the kernel did not accept.
    pub(super) unsent: u32,
}

/// Repeated requests for the link events that the kernel holds back.
#[derive(Clone, Copy, Debug)]
struct CarrierPoll {
    next_at: Duration,
    ends_at: Duration,
}

/// The link and the sockets of one port.
#[derive(Debug, Default)]
struct PortIo {
    link: Option<u32>,
    mac: [u8; 6],
    sockets: [Option<PacketSocket>; Socket::ALL.len()],
    carrier: bool,
}

impl Ports {
    pub(super) fn new(plan: &Plan) -> Ports {
        Ports {
            ports: plan.ports().map(|_| PortIo::default()).collect(),
            nics: Nics::new(plan),
            links: heapless::Vec::new(),
            carrier_poll: None,
            lease: None,
            lease_end: Duration::ZERO,
            leased: None,
            unsent: 0,
        }
    }

    /// The index of a port's topmost link.
    pub(super) fn link(&self, port: Port) -> Option<u32> {
        self.ports.get(usize::from(port.0))?.link
    }

    fn socket(&self, port: Port, kind: Socket) -> Option<&PacketSocket> {
        self.ports.get(usize::from(port.0))?.sockets[kind as usize].as_ref()
    }

    /// How many frames a port with ping targets has received.
    pub(crate) fn received(&self, port: Port) -> Option<u64> {
        kodo_sys::link::received(self.socket(port, Socket::Replies)?, self.link(port)?)
    }

    /// The socket for the DHCP client, the hardware address of its port, and the end of its lease.
    /// `None` while the port has no carrier.
    pub(crate) fn dhcp(&self) -> Option<(&PacketSocket, [u8; 6], Duration)> {
        let mut ready = self.ports.iter().filter(|io| io.carrier);
        ready.find_map(|io| {
            Some((io.sockets[Socket::Dhcp as usize].as_ref()?, io.mac, self.lease_end))
        })
    }

    /// Stores a link's latest state. A full list drops its oldest entry.
    fn remember(&mut self, change: LinkChange) {
        self.links.retain(|known| known.index != change.index);
        if self.links.is_full() {
            self.links.remove(0);
        }
        // There is room after the removal.
        let _ = self.links.push(change);
    }

    /// The latest event of a link.
    pub(super) fn last_link_state(&self, index: u32) -> Option<LinkChange> {
        self.links.iter().find(|known| known.index == index).copied()
    }

    /// Sends a frame. A frame that cannot be sent now is lost. Announcements leave by a socket of
    /// their own, so that they never use up the room of a heartbeat.
    pub(crate) fn send(&mut self, port: Port, frame: &[u8]) {
        let socket = sockets_for(frame).into_iter().find_map(|kind| self.socket(port, kind));
        if socket.is_none_or(|socket| socket.send(frame).is_err()) {
            self.unsent = self.unsent.saturating_add(1);
        }
    }

    /// What the console shows of each port.
    pub(crate) fn states(&self, plan: &Plan) -> Vec<PortState> {
        let wires = plan.wires.iter();
        let ports = wires.flat_map(|wire| wire.setup.ports.iter().map(move |port| (wire, port)));
        let ports = ports.map(|(wire, plan)| {
            let io = &self.ports[usize::from(plan.port.0)];
            let lease = self.lease.filter(|_| plan.sockets.contains(&Socket::Dhcp));
            PortState {
                role: plan.name.clone(),
                link: match io.link {
                    Some(_) => Link::Present { mac: Mac(io.mac).to_string(), carrier: io.carrier },
                    None => Link::Missing(wire.nics[0].to_string()),
                },
                addresses: plan
                    .addresses
                    .iter()
                    .copied()
                    .chain(lease.map(|lease| lease.address))
                    .collect(),
            }
        });
        ports.collect()
    }

    /// Names and hardware addresses of the NICs that the cluster file does not have.
    pub(crate) fn unused_nics(&self) -> Vec<(String, String)> {
        self.nics.unused()
    }

    /// The latest leased address. The admin process listens on it.
    pub(crate) fn leased(&self) -> Option<std::net::IpAddr> {
        self.leased
    }

    pub(super) fn deadline(&self) -> Duration {
        self.carrier_poll.map_or(Duration::MAX, |poll| poll.next_at)
    }
}

/// The sockets that can send an Ethernet frame from the netstack, in order of preference.
fn sockets_for(frame: &[u8]) -> [Socket; 2] {
    // The EtherType, the IPv6 next header, and the ICMPv6 type.
    match (frame.get(12..14), frame.get(20), frame.get(54)) {
        (Some([0x08, 0x06]), ..) => [Socket::Arp; 2],
        // A neighbour solicitation or advertisement.
        (Some([0x86, 0xdd]), Some(58), Some(135 | 136)) => [Socket::Ndp; 2],
        _ => [Socket::Heartbeats, Socket::Replies],
    }
}

impl Pid1 {
    /// Starts to use a socket that the net helper has opened for a port.
    pub(super) fn attach_port_socket(&mut self, port: Port, kind: Socket, socket: OwnedFd) {
        let socket = PacketSocket::from_fd(socket);
        if kind != Socket::Dhcp
            && let Err(error) = self.listen(&socket, PollSource::Port(port, kind))
        {
            return self.set_fault(Reason::Setup, "a packet socket", Some(&error.to_string()));
        }
        if let Some(io) = self.network.ports.ports.get_mut(usize::from(port.0)) {
            io.sockets[kind as usize] = Some(socket);
        }
    }

    /// Starts to use a port that the net helper has set up.
    pub(super) fn handle_port_ready(
        &mut self,
        port: Port,
        index: u32,
        mac: [u8; 6],
        carrier: bool,
    ) {
        let carrier =
            self.network.ports.last_link_state(index).map_or(Some(carrier), |known| known.carrier);
        let Some(io) = self.network.ports.ports.get_mut(usize::from(port.0)) else { return };
        io.link = Some(index);
        io.mac = mac;
        self.handle_input(Input::PortReady(port, mac));
        self.set_carrier(port, carrier);
    }

    /// Passes the carrier of a port to the node. `None` means that its link is gone.
    fn set_carrier(&mut self, port: Port, carrier: Option<bool>) {
        let io = &mut self.network.ports.ports[usize::from(port.0)];
        let Some(carrier) = carrier else {
            for socket in std::mem::take(io).sockets.iter().flatten() {
                // The kernel also does this when the descriptor is closed.
                let _ = self.poller.remove(socket);
            }
            return self.handle_input(Input::PortGone(port));
        };
        io.carrier = carrier;
        let leases = carrier && io.sockets[Socket::Dhcp as usize].is_some();
        self.handle_input(Input::Carrier(port, carrier));
        if leases {
            self.restart_dhcp_client();
        }
    }

    /// Handles one frame.
    pub(crate) fn receive_packet(&mut self, port: Port, kind: Socket) {
        let Some(socket) = self.network.ports.socket(port, kind) else {
            return;
        };
        let mut frame = [0; limits::PACKET];
        // Errors (no frame after all, link down) are ignored: link events report them too.
        if let Ok(len) = socket.receive(&mut frame) {
            self.handle_input(Input::Packet(port, &frame[..len]));
        }
    }

    /// Handles one datagram of link events.
    pub(crate) fn receive_link_events(&mut self) {
        let mut buffer = [0; 8192];
        let len = match self.network.link_events.receive(&mut buffer) {
            Ok(len) => len,
            Err(error) if kodo_sys::would_block(&error) => return,
            // Some events were lost: the net helper looks up the present state.
            Err(_) => return self.query_all_carriers(),
        };
        for change in
            Messages::new(&buffer[..len]).filter_map(|message| LinkChange::parse(&message))
        {
            self.handle_link_change(change);
        }
        let now = clock::boottime();
        let next_at = self.network.ports.deadline().min(now + CARRIER_POLL);
        self.network.ports.carrier_poll = Some(CarrierPoll { next_at, ends_at: now + HELD_BACK });
    }

    /// Asks for the link events that the kernel holds back, if that is due. A bond watches its
    /// members itself, and a link without carrier has none to lose.
    pub(crate) fn poll_carriers(&mut self, now: Duration) {
        let carrier_poll = &mut self.network.ports.carrier_poll;
        let Some(poll) = carrier_poll.filter(|poll| now >= poll.next_at) else { return };
        *carrier_poll =
            (now < poll.ends_at).then_some(CarrierPoll { next_at: now + CARRIER_POLL, ..poll });
        let is_up = |index: &u32| {
            self.network
                .ports
                .last_link_state(*index)
                .is_some_and(|link| link.carrier == Some(true))
        };
        let links: Vec<u32> = self.network.ports.nics.unbonded(&self.plan).filter(is_up).collect();
        if !links.is_empty() && self.processes.is_idle(Process::Net) {
            // If this fails, the helper is stuck, and its overdue answers show that.
            let _ = self.processes.send(Process::Net, &ToNet::PollCarriers(links));
        }
    }

    /// Asks the net helper for the present state of all links in use.
    fn query_all_carriers(&mut self) {
        let tops = self.network.ports.ports.iter().filter_map(|port| port.link);
        for index in
            tops.chain(self.network.ports.nics.indices()).collect::<std::collections::BTreeSet<_>>()
        {
            // If this fails too, the helper is stuck, and its overdue answers show that.
            let _ = self.processes.send(Process::Net, &ToNet::Carrier(index));
        }
    }

    /// Handles a link's state, from the kernel or from the net helper.
    pub(crate) fn handle_link_change(&mut self, change: LinkChange) {
        let had_carrier = self
            .network
            .ports
            .last_link_state(change.index)
            .is_some_and(|old| old.carrier == Some(true));
        if change.carrier == Some(true)
            && !had_carrier
            && self.network.ports.nics.indices().any(|nic| nic == change.index)
        {
            self.request_packet_steering(change.index);
        }
        self.network.ports.remember(change);
        if change.carrier.is_none() {
            self.network.ports.nics.forget(change.index);
        }
        let mut ports = (0..).map(Port).zip(&self.network.ports.ports);
        let changed =
            |io: &PortIo| io.link == Some(change.index) && Some(io.carrier) != change.carrier;
        if let Some((port, _)) = ports.find(|(_, io)| changed(io)) {
            self.set_carrier(port, change.carrier);
        }
    }
}
