//! Writes another node's connections into this kernel.

use std::net::{IpAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kodo_processes::filter::FromConntrack;
use kodo_settings::filter::{DATAGRAMS, FORWARDED, PORT};
use kodo_sync::channel::Side;
use kodo_sys::Result;
use kodo_sys::conntrack::{Change, ConntrackSocket, Entry};

use super::message::{Batch, Hello, Message, OptionalLastField};
use super::{KEEPALIVE, ReplicationIntervals, SharedState, TIMEOUT};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// Two bits of a mark tell one copy of the table from the one before it, and from the entries that
/// this node made itself. What lacks the bit of a complete copy has ended unnoticed.
const COPY_MARKS: u32 = 0b1100;
pub(super) const FIRST_COPY: u32 = 0b0100;
/// The kernel's timeouts in seconds for established TCP: while data is unacknowledged, and
/// otherwise.
const UNACKNOWLEDGED_TIMEOUT: u32 = 300;
const ESTABLISHED_TIMEOUT: u32 = 5 * 86_400;
/// Longer than the pause between two checks of the largest table.
const TCP_MARGIN: Duration = Duration::from_secs(3 * 3600);

/// Returns the timeout in seconds for the copy of an entry: that of the original, plus a margin. A
/// long timeout does no harm, because the active node reports the end of each connection.
fn lifetime(entry: &Entry, timers: ReplicationIntervals) -> u32 {
    let (own, margin) = if !entry.is_open_tcp() {
        (entry.timeout, 2 * timers.refresh)
    } else if entry.is_established() && entry.timeout <= UNACKNOWLEDGED_TIMEOUT {
        // Once its data is acknowledged, the original gets the long timeout without any event.
        (ESTABLISHED_TIMEOUT, TCP_MARGIN)
    } else {
        (entry.timeout, TCP_MARGIN)
    };
    own.saturating_add(margin.as_secs().try_into().unwrap_or(u32::MAX))
}

/// Unpacks a batch for this node's kernel: extends each timeout, and marks each entry with `copy`,
/// the bit of the current copy of the table.
fn to_local_changes(batch: Batch, copy: u32, timers: ReplicationIntervals) -> Vec<Change> {
    let mut changes = batch.into_changes();
    for entry in changes.iter_mut().filter_map(|(_, entry)| entry.as_mut()) {
        entry.mark = entry.mark & (FORWARDED | DATAGRAMS) | copy;
        entry.timeout = lifetime(entry, timers);
    }
    changes
}

/// Follows `peer` for ever, and tries its next address after each error.
pub(super) fn run(shared: &SharedState, peer: &String, addresses: &[IpAddr]) {
    for address in addresses.iter().cycle() {
        // The status shows the lack of the table.
        let _ = follow(shared, peer, *address);
        shared.update_state(|state| {
            state.copied.remove(peer);
            state.idle.remove(peer);
        });
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// Connects to `peer` at one of its addresses, and applies its messages to this kernel's table
/// while this node is not active. Answers each message with whether the copy is complete. Returns
/// only on an error.
fn follow(shared: &SharedState, peer: &String, address: IpAddr) -> Result<()> {
    let mut channel = shared.open_channel(
        &TcpStream::connect_timeout(&(address, PORT).into(), CONNECT_TIMEOUT)?,
        Side::Caller,
    )?;
    channel
        .send(&Hello { node: shared.setup.node.clone(), is_current: OptionalLastField(true) })?;
    let mut table = ConntrackSocket::open(TIMEOUT)?;
    let mut reported_at = Instant::now();
    // Whether all messages since the last `Begin` were applied, and whether one was an `End`.
    let mut is_sound = false;
    let mut is_complete = false;
    loop {
        let message = channel.receive()?;
        let copy = shared.copy.load(Ordering::Relaxed);
        let is_idle = matches!(message, Message::Idle);
        let is_active = shared.state().is_active;
        match if is_active { Message::Idle } else { message } {
            Message::Idle => is_sound = false,
            Message::Begin { lost } => {
                shared.copy.store(copy ^ COPY_MARKS, Ordering::Relaxed);
                is_sound = true;
                is_complete = is_complete && !lost;
            }
            Message::Check(batch) => {
                let entries = to_local_changes(batch, copy, shared.timers).into_iter();
                let entries: Vec<_> =
                    entries.filter_map(|(tuple, entry)| Some((tuple, entry?))).collect();
                // A few missing entries are normal: a connection may end while it is listed.
                is_sound &=
                    table.renew(&entries).is_ok_and(|missing| missing <= 1 + entries.len() / 50);
            }
            Message::Changes(batch) => {
                is_sound &= table.apply(&to_local_changes(batch, copy, shared.timers)).is_ok();
                if is_sound && !is_complete && reported_at.elapsed() > KEEPALIVE {
                    reported_at = Instant::now();
                    shared.send(&FromConntrack::Loading);
                }
            }
            // Remove the forwarded connections that are not part of the new copy.
            Message::End => is_complete = table.flush(FORWARDED, FORWARDED | copy).is_ok(),
        }
        is_complete &= is_sound;
        shared.update_state(|state| {
            for (all, holds) in [(&mut state.copied, is_complete), (&mut state.idle, is_idle)] {
                if holds {
                    all.insert(peer.clone());
                } else {
                    all.remove(peer);
                }
            }
        });
        channel.send(&is_complete)?;
    }
}
