//! Copies connections between the nodes: the sockets, and what passes through them.
//!
//! The kernel's sending daemon talks to this process over loopback, so that the [`ConnectionTable`]
//! also gets the connections that begin while the crossover has no carrier. Its receiving daemon
//! reads the crossover itself, beside this process.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use kodo_processes::sizes::MachineLimits;
use kodo_sys::ipvs::{
    self, Destination, GROUP, Ipvs, Method, SYNC_PORT, ServiceMatch, SyncDaemon, multicast,
};
use kodo_sys::netlink::RouteSocket;
use kodo_sys::poll::{Interest, Poller};
use kodo_sys::{Result, inventory};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::listing::Listing;
use super::peers::Report;
use super::recent::RecentEntries;
use super::rules::UDP;
use super::table::{self, ConnectionTable, SharedAttributes};
use super::transfer::{ControlMessage, TableTransfer};
use super::{KEY_PEERS, TIMEOUT, seconds};

/// The UDP ports of the nodes' reports, of [`ControlMessage`], and of the sending daemon.
const REPORT_PORT: u16 = SYNC_PORT + 1;
const CONTROL_PORT: u16 = SYNC_PORT + 2;
const OWN_PORT: u16 = SYNC_PORT + 3;
const LOOPBACK: u32 = 1;
/// Bytes of a report with 31 answered requests.
const MAX_REPORT: usize = 512;
/// Datagrams that are read from one socket at a time.
const BATCH: usize = 128;
/// The interval at which the receiving daemon's backlog is checked.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The address of a virtual service whose connections push all others out of the sending daemon,
/// which holds them back for up to three seconds until a datagram is full.
const FILLER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 4);
pub(super) const FILLER_SERVICE: ServiceMatch =
    ServiceMatch::Port(UDP, SocketAddr::new(IpAddr::V4(FILLER), OWN_PORT));
/// More of them than fit into a datagram.
const FILLERS: usize = 40;

#[derive(Debug)]
struct CrossoverSockets {
    sync: UdpSocket,
    reports: UdpSocket,
    control: UdpSocket,
}

#[derive(Debug)]
pub(super) struct Relay {
    id: u8,
    own: UdpSocket,
    crossover: Option<CrossoverSockets>,
    table: ConnectionTable,
    recent: RecentEntries,
    /// The kernel's connections, while the table still lacks those from before this helper.
    pub(super) listing: Option<Listing>,
    /// The transfer to another node.
    pub(super) transfer: Option<TableTransfer>,
    /// The datagrams of parts that have arrived, by their tags.
    arrived: BTreeMap<u16, usize>,
    /// An answer that waits until the kernel has worked off what has arrived.
    answer: Option<ControlMessage>,
    /// The number of this node's newest flush. The first is random.
    own_flush: u64,
    /// Another node's flush, which is confirmed when the kernel has read all that has arrived.
    other_flush: Option<u64>,
    buffer: Vec<u8>,
}

/// What has happened in one turn.
#[derive(Debug, Default)]
pub(super) struct RelayEvents {
    /// The connections before [`Relay::flush`] have been sent.
    pub(super) flushed: bool,
    /// The number of answers to [`Relay::ask_for_confirmation`].
    pub(super) confirmations: usize,
    /// A part of the table has arrived.
    pub(super) loading: bool,
    pub(super) reports: Vec<Report>,
}

/// Sends a message to a port of the multicast group. Errors are ignored, because reports and parts
/// are repeated.
fn send(socket: &UdpSocket, port: u16, message: &impl Serialize) {
    if let Ok(bytes) = kodo_processes::channel::encode(message, &mut [0; MAX_REPORT]) {
        let _ = socket.send_to(bytes, (GROUP, port));
    }
}

/// Reads up to [`BATCH`] waiting datagrams, and returns the messages of those that decode.
fn receive_messages<T: DeserializeOwned>(socket: &UdpSocket) -> Vec<T> {
    let mut buffer = [0; MAX_REPORT];
    let next = || {
        socket
            .recv(&mut buffer)
            .ok()
            .map(|length| kodo_processes::channel::decode(&buffer[..length]))
    };
    std::iter::from_fn(next).take(BATCH).flatten().collect()
}

/// The unread bytes in the sockets on the sync port, including that of the kernel's receiving
/// daemon.
fn backlog() -> usize {
    let text = std::fs::read_to_string("/proc/net/udp").unwrap_or_default();
    let port = format!(":{SYNC_PORT:04X}");
    let queue = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        words.nth(1).filter(|local| local.ends_with(&port))?;
        usize::from_str_radix(words.nth(2)?.split_once(':')?.1, 16).ok()
    };
    text.lines().filter_map(queue).sum()
}

impl Relay {
    /// Starts the kernel's sending daemon on loopback, and adds the service for [`Relay::flush`].
    /// `id` is the sync ID, which distinguishes this cluster's messages from those of others.
    pub(super) fn start(ipvs: &mut Ipvs, poller: &Poller, id: u8) -> Result<Relay> {
        let own = multicast(LOOPBACK, OWN_PORT)?;
        poller.add(&own, KEY_PEERS, Interest::Read)?;
        ipvs.start_daemon(SyncDaemon::Sender, "lo", OWN_PORT, id)?;
        let filler = FILLER_SERVICE;
        let scheduler = "rr".to_owned();
        ipvs.set_service(filler, Some(&ipvs::Service { scheduler, persistence: 0 }))?;
        let itself = Destination { method: Method::Route, weight: 1, limit: 0 };
        ipvs.set_server(filler, (FILLER, OWN_PORT).into(), Some(itself))?;
        // The kernel's limit is checked only once a second.
        let limit = MachineLimits::of_this_machine().ipvs_entries() * 5 / 4;
        Ok(Relay {
            id,
            own,
            crossover: None,
            table: ConnectionTable::new(id, limit.try_into().unwrap_or(usize::MAX)),
            recent: RecentEntries::new(),
            listing: Some(Listing::open()?),
            transfer: None,
            arrived: BTreeMap::new(),
            answer: None,
            own_flush: kodo_sys::machine::unique()?,
            other_flush: None,
            buffer: vec![0; 1 << 16],
        })
    }

    /// Uses the link with this index as the crossover: starts the kernel's receiving daemon on it,
    /// and opens this process's sockets there.
    pub(super) fn connect(&mut self, ipvs: &mut Ipvs, poller: &Poller, link: u32) -> Result<()> {
        self.crossover = None;
        let links = inventory::links(&mut RouteSocket::open(TIMEOUT)?)?;
        let found = links.iter().find(|known| known.state.index == link);
        let name = &found.ok_or(std::io::ErrorKind::NotFound)?.name;
        ipvs.start_daemon(SyncDaemon::Receiver, name, SYNC_PORT, self.id)?;
        let open = |port| {
            let socket = multicast(link, port)?;
            poller.add(&socket, KEY_PEERS, Interest::Read).map(|()| socket)
        };
        let sync = open(SYNC_PORT)?;
        let reports = open(REPORT_PORT)?;
        let control = open(CONTROL_PORT)?;
        self.crossover = Some(CrossoverSockets { sync, reports, control });
        Ok(())
    }

    /// Moves the buffered recent entries into the table, and returns the table.
    pub(super) fn table(&mut self) -> &mut ConnectionTable {
        self.recent.flush(&mut self.table);
        &mut self.table
    }

    /// Sends this node's report over the crossover, if there is one.
    pub(super) fn announce(&self, report: &Report) {
        self.crossover.iter().for_each(|crossover| send(&crossover.reports, REPORT_PORT, report));
    }

    /// Makes the sending daemon send the connections that it holds back, by opening enough filler
    /// connections to fill its datagram. [`RelayEvents::flushed`] reports the result.
    pub(super) fn flush() -> Result<()> {
        let clients = (0..FILLERS).map(|_| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)));
        let clients = clients.collect::<Result<Vec<_>>>()?;
        clients.iter().try_for_each(|client| client.send_to(&[], (FILLER, OWN_PORT)).map(drop))
    }

    /// Asks the other nodes to answer when their kernels have the connections sent so far.
    pub(super) fn ask_for_confirmation(&mut self) {
        self.own_flush = self.own_flush.wrapping_add(1);
        if let Some(crossover) = &self.crossover {
            // A kernel that has taken this from its socket has entered all messages before it.
            let _ = crossover.sync.send_to(&table::empty_message(self.id), (GROUP, SYNC_PORT));
            send(
                &crossover.control,
                CONTROL_PORT,
                &ControlMessage::Flushed { number: self.own_flush },
            );
        }
    }

    /// The time at which the relay has work even if no datagram arrives. `None` if it only waits
    /// for datagrams.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let reads = self.listing.as_ref().map(|_| now);
        self.transfer
            .iter()
            .map(|transfer| transfer.due)
            .chain(
                (self.answer.is_some() || self.other_flush.is_some())
                    .then_some(now + BACKLOG_POLL_INTERVAL),
            )
            .chain(reads)
            .min()
    }

    /// Handles the waiting datagrams: forwards the local daemon's messages to the crossover,
    /// records the connections of all nodes, and acknowledges the parts of a transfer. `request` is
    /// the number of this node's request for the table.
    pub(super) fn exchange(&mut self, now: Duration, request: u64) -> RelayEvents {
        let mut events = RelayEvents::default();
        let second = seconds(now);
        for _ in 0..BATCH {
            let Ok(length) = self.own.recv(&mut self.buffer) else { break };
            table::extend_timeouts(&mut self.buffer[..length], self.id);
            let message = &self.buffer[..length];
            if let Some(crossover) = &self.crossover {
                // A node that misses messages requests the whole table.
                let _ = crossover.sync.send_to(message, (GROUP, SYNC_PORT));
            }
            for entry in table::entries(message, self.id) {
                self.recent.enter(second, entry, &mut self.table);
                events.flushed |= entry[table::PROTOCOL] == UDP
                    && table::address(entry, 1) == Some(FILLER.into());
            }
        }
        let Some(crossover) = &self.crossover else { return events };
        // Read these first, so that the datagrams that preceded them are counted in this call.
        let controls = receive_messages(&crossover.control);
        for _ in 0..BATCH {
            let Ok(length) = crossover.sync.recv(&mut self.buffer) else { break };
            for entry in table::entries(&self.buffer[..length], self.id) {
                self.recent.enter(second, entry, &mut self.table);
            }
            if let tag @ table::FIRST_TAG.. = table::tag(&self.buffer[..length]) {
                *self.arrived.entry(tag).or_default() += 1;
            }
        }
        for control in controls {
            match (control, &mut self.transfer) {
                (ControlMessage::Sent { request: theirs, tag, datagrams }, _) => {
                    let whole = self.arrived.remove(&tag) >= Some(datagrams);
                    if theirs == request {
                        self.answer = Some(ControlMessage::Got { request, tag, whole });
                        events.loading |= whole;
                    }
                }
                (ControlMessage::Got { request, tag, whole }, Some(transfer))
                    if transfer.request == request =>
                {
                    transfer.handle_ack(tag, whole);
                }
                (ControlMessage::Got { .. }, _) => {}
                (ControlMessage::Flushed { number }, _) => self.other_flush = Some(number),
                (ControlMessage::Confirmed { number }, _) => {
                    events.confirmations += usize::from(number == self.own_flush);
                }
            }
        }
        // Delaying the acknowledgement slows the sender down while the kernel is behind.
        if let Some(answer) = self.answer.take_if(|_| backlog() < ipvs::BUFFER / 4) {
            send(&crossover.control, CONTROL_PORT, &answer);
        }
        if let Some(number) = self.other_flush.take_if(|_| backlog() == 0) {
            send(&crossover.control, CONTROL_PORT, &ControlMessage::Confirmed { number });
        }
        events.reports = receive_messages(&crossover.reports);
        events
    }

    /// Sends the next part of the running transfer, if one is due, with the entries of the
    /// `selected` services. When the transfer is complete, returns the number of the request that
    /// it has answered.
    pub(super) fn send_part(
        &mut self,
        now: Duration,
        selected: impl Fn(SharedAttributes) -> bool,
    ) -> Option<u64> {
        let transfer = self.transfer.as_mut().filter(|transfer| now >= transfer.due)?;
        self.recent.flush(&mut self.table);
        let Some((part, sent)) = transfer.next_part(now, &self.table, selected) else {
            return self.transfer.take().map(|transfer| transfer.request);
        };
        let crossover = self.crossover.as_ref()?;
        for datagram in part {
            let _ = crossover.sync.send_to(&datagram, (GROUP, SYNC_PORT));
        }
        send(&crossover.control, CONTROL_PORT, &sent);
        None
    }
}
