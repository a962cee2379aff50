//! The connections process: lists sockets, balanced connections and flows one by one, and deletes
//! flows.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use kodo_api::{Connection, ConnectionKind};
use kodo_config::filter::protocol_name;
use kodo_processes::channel::Link;
use kodo_processes::streams::ConnectionsTask;
use kodo_settings::filter::FORWARDED;
use kodo_sys::Result;
use kodo_sys::conntrack::{ConntrackSocket, Entry, TCP, Tuple};

use super::{JsonLines, sockets};
use crate::helpers::balancer::listing::ListedConnection;
use crate::helpers::balancer::table::{Key, Page};

/// Lists at once.
const MAX_TASKS: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(30);
/// Ends a list that has reached its limit.
const LIMIT_REACHED: io::ErrorKind = io::ErrorKind::QuotaExceeded;

pub(crate) fn run(pid1: Link) -> Result<()> {
    super::serve(pid1, MAX_TASKS, |task: &ConnectionsTask, mut stream| {
        let mut helper = stream.attached.take().map(Link::from);
        stream.write_lines(|lines| {
            task.kinds.iter().try_for_each(|kind| {
                let mut list = ListWriter { task, lines, left: task.limit.unwrap_or(u64::MAX) };
                let listed = match kind {
                    ConnectionKind::Socket => list.write_sockets(),
                    ConnectionKind::Balanced => list.write_balanced(helper.take()),
                    ConnectionKind::Flow => list.write_flows(),
                };
                listed.or_else(
                    |error| if error.kind() == LIMIT_REACHED { Ok(()) } else { Err(error) },
                )
            })
        })
    })
}

struct ListWriter<'a> {
    task: &'a ConnectionsTask,
    lines: &'a mut JsonLines,
    /// The items that it may still have.
    left: u64,
}

/// Converts an entry of the kernel's connection tracking for the API.
fn flow_connection(tuple: Tuple, entry: &Entry) -> Connection {
    Connection {
        kind: ConnectionKind::Flow,
        protocol: protocol_name(tuple.protocol),
        source: tuple.from,
        destination: tuple.to,
        translated: Some(entry.reply.to).filter(|source| *source != tuple.from),
        server: Some(entry.reply.from).filter(|server| *server != tuple.to),
        state: entry.state().to_owned(),
        expires_ms: Some(u64::from(entry.timeout) * 1000),
        user: None,
        replicated: entry.mark & FORWARDED != 0,
    }
}

/// Converts an IPVS connection for the API. Returns `None` if it has ended, or is one of the
/// balancer helper's own on loopback.
fn balanced_connection(
    ListedConnection { protocol, client, vip, server, state, expires }: ListedConnection,
) -> Option<Connection> {
    let state = match &*state {
        _ if client.port() == 0 => "sticky",
        "ESTABLISHED" => "established",
        "UDP" => "active",
        "NONE" | "SYN_SENT" | "SYN_RECV" | "SYNACK" => "opening",
        "TIME_WAIT" | "CLOSE" => return None,
        _ => "closing",
    };
    (!vip.ip().is_loopback()).then(|| Connection {
        kind: ConnectionKind::Balanced,
        protocol: protocol_name(if protocol == 0 { TCP } else { protocol }),
        source: client,
        // A sticky client of a balancer with several ports has that balancer's mark here.
        destination: if protocol == 0 { SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)) } else { vip },
        translated: None,
        server: Some(server),
        state: state.to_owned(),
        expires_ms: Some(u64::from(expires) * 1000),
        user: None,
        replicated: state != "opening",
    })
}

impl ListWriter<'_> {
    /// Writes a connection if it matches the task's network, port and protocol, and returns whether
    /// it does. `None` only counts as examined. Fails with [`LIMIT_REACHED`] if the list is at its
    /// limit.
    fn write_if_selected(&mut self, connection: Option<Connection>) -> Result<bool> {
        self.lines.count_examined()?;
        let Some(connection) = connection else { return Ok(false) };
        let ends = [
            Some(connection.source),
            Some(connection.destination),
            connection.translated,
            connection.server,
        ];
        let ConnectionsTask { network, port, protocol, .. } = self.task;
        let is_selected = network
            .is_none_or(|network| ends.iter().flatten().any(|end| network.contains(end.ip())))
            && port.is_none_or(|port| ends.iter().flatten().any(|end| end.port() == port))
            && protocol.is_none_or(|protocol| connection.protocol == protocol_name(protocol));
        if is_selected {
            self.left = self.left.checked_sub(1).ok_or(LIMIT_REACHED)?;
            self.lines.write_item(&connection)?;
        }
        Ok(is_selected)
    }

    /// Lists the connections in a file of `/proc/net`, with `parse` for each line. A missing file
    /// counts as empty, because the kernel may lack IPv6 or IPVS.
    fn write_from_proc(
        &mut self,
        name: &str,
        mut parse: impl FnMut(&str) -> Option<Connection>,
    ) -> Result<()> {
        match File::open(format!("/proc/thread-self/net/{name}")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            file => BufReader::new(file?)
                .lines()
                .try_for_each(|line| self.write_if_selected(parse(&line?)).map(drop)),
        }
    }

    /// Lists the node's own TCP and UDP sockets.
    fn write_sockets(&mut self) -> Result<()> {
        sockets::FILES.iter().try_for_each(|(name, protocol)| {
            let mut listening = BTreeSet::new();
            self.write_from_proc(name, |line| sockets::parse(line, *protocol, &mut listening))
        })
    }

    /// Lists the IPVS connections: page by page from the balancer helper if it has a copy of the
    /// table, else from `/proc`.
    fn write_balanced(&mut self, mut helper: Option<Link>) -> Result<()> {
        let mut page = |cursor: Key| {
            let helper = helper.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            helper.send(&cursor).and_then(|()| helper.expect::<Page>()).map(|(page, _)| page)
        };
        // A helper without a table closes the channel.
        if let Ok(mut current) = page(Key::default()) {
            while let (listed, Some(cursor)) = current {
                for connection in listed {
                    self.write_if_selected(balanced_connection(connection))?;
                }
                current = page(cursor)?;
            }
            return Ok(());
        }
        self.write_from_proc("ip_vs_conn", |line| {
            balanced_connection(ListedConnection::parse(line)?)
        })
    }

    /// Lists the kernel's tracked connections. If the task asks for it, also deletes those that it
    /// lists.
    fn write_flows(&mut self) -> Result<()> {
        let mut deletions = ConntrackSocket::open(TIMEOUT)?;
        // Spacers are dummy entries that let the kernel pause while it lists a large table, so that
        // no heartbeat is delayed. A node without a standby has none yet. Adding fails only while
        // the table is full.
        let _ = crate::conntrack::add_spacers();
        ConntrackSocket::open(TIMEOUT)?.list(|found| {
            let is_selected = self.write_if_selected(
                found.as_ref().map(|(tuple, entry)| flow_connection(*tuple, entry)),
            )?;
            match found.filter(|_| is_selected && self.task.deletes) {
                Some((tuple, _)) => deletions.apply(&[(tuple, None)]),
                None => Ok(()),
            }
        })
    }
}
