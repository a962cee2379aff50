//! Packets that nftables logs to a group (`linux/netfilter/nfnetlink_log.h`).

use std::time::Duration;

use rustix::net::netlink::NETFILTER;

use crate::Result;
use crate::netlink::{Events, Messages, RouteSocket, attribute, find, number};

const PACKET: u16 = 0x400;
const CONFIGURE: u16 = 0x401;
// `enum nfulnl_attr_config`, and the command that binds.
const COMMAND: u16 = 1;
const BIND: u8 = 1;
// `enum nfulnl_attr_type`.
const ARRIVAL_LINK: u16 = 4;
const PAYLOAD: u16 = 9;
const PREFIX: u16 = 10;

/// One logged packet.
#[derive(Clone, Debug)]
pub struct LoggedPacket {
    /// The text that its rule gives it.
    pub prefix: String,
    /// The index of the link on which it arrived.
    pub link: u32,
    /// Its beginning, from the IP header on.
    pub head: Vec<u8>,
}

/// The receiver of a group. It needs `CAP_NET_ADMIN`. What does not fit into its socket is lost.
#[derive(Debug)]
pub struct NflogGroup(Events);

/// Parses the payload of a `PACKET` message. Returns `None` if it lacks the prefix or the packet.
fn parse_packet(payload: &[u8]) -> Option<LoggedPacket> {
    let all = payload.get(crate::netlink::NETFILTER_HEADER..)?;
    Some(LoggedPacket {
        prefix: str::from_utf8(find(all, PREFIX)?).ok()?.trim_end_matches('\0').to_owned(),
        link: number(all, ARRIVAL_LINK).map_or(0, u32::from_be),
        head: find(all, PAYLOAD)?.to_vec(),
    })
}

impl NflogGroup {
    /// Subscribes to a log group. The kernel batches packets, so they arrive up to a second late.
    pub fn bind(group: u16, timeout: Duration) -> Result<NflogGroup> {
        let mut socket = RouteSocket::of(Some(NETFILTER), timeout)?;
        socket.request(
            CONFIGURE,
            0,
            &[&[0, 0][..], &group.to_be_bytes(), &attribute(COMMAND, &[BIND])].concat(),
        )?;
        Ok(NflogGroup(socket.into_events()))
    }

    /// Returns the packets that have arrived, without waiting. Stops reading once it has `most`;
    /// the last batch may exceed that number.
    #[must_use]
    pub fn take(&self, most: usize) -> Vec<LoggedPacket> {
        let mut all = Vec::new();
        let mut buffer = [0; 16 << 10];
        while all.len() < most {
            match self.0.receive(&mut buffer) {
                Ok(length) => {
                    let packets =
                        Messages::new(&buffer[..length]).filter(|message| message.kind == PACKET);
                    all.extend(packets.filter_map(|message| parse_packet(message.payload)));
                }
                Err(error) if crate::errno(&error) == libc::ENOBUFS => {}
                Err(_) => break,
            }
        }
        all
    }
}
