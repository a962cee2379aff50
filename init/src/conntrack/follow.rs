//! Writes another node's connections into this kernel.

use std::net::{IpAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use kodo_processes::filter::FromConntrack;
use kodo_settings::filter::{DATAGRAMS, FORWARDED, PORT};
use kodo_sync::channel::Side;
use kodo_sys::Result;
use kodo_sys::conntrack::Table;

use super::serve::REFRESH;
use super::{Message, PATIENCE, QUIET, Shared};

const CONNECT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(300);
/// Two bits of a mark tell one copy of the table from the one before it, and from the entries that this
/// node made itself. What lacks the bit of a complete copy has ended unnoticed.
const COPIES: u32 = 0b1100;
static COPY: AtomicU32 = AtomicU32::new(0b0100);

pub(super) fn run(shared: &Shared, peer: &String, addresses: &[IpAddr]) {
    for address in addresses.iter().cycle() {
        // The status shows the lack of the table.
        let _ = follow(shared, peer, *address);
        shared.change(|it| {
            it.copied.remove(peer);
            it.idle.remove(peer);
        });
        std::thread::sleep(RETRY);
    }
}

fn follow(shared: &Shared, peer: &String, address: IpAddr) -> Result<()> {
    let mut channel = shared
        .secure(&TcpStream::connect_timeout(&(address, PORT).into(), CONNECT)?, Side::Caller)?;
    channel.send(&shared.setup.node)?;
    let (mut table, mut told_at) = (Table::open(PATIENCE)?, Instant::now());
    // Whether all messages since the last `Begin` were applied, and whether one was an `End`.
    let (mut is_sound, mut is_complete) = (false, false);
    loop {
        let (message, copy) = (channel.receive()?, COPY.load(Ordering::Relaxed));
        let (is_idle, is_active) = (matches!(message, Message::Idle), shared.state().is_active);
        match if is_active { Message::Idle } else { message } {
            Message::Idle => is_sound = false,
            Message::Begin { lost } => {
                COPY.store(copy ^ COPIES, Ordering::Relaxed);
                (is_sound, is_complete) = (true, is_complete && !lost);
            }
            Message::Changes(mut changes) => {
                for entry in changes.iter_mut().filter_map(|it| it.1.as_mut()) {
                    entry.mark = entry.mark & (FORWARDED | DATAGRAMS) | copy;
                    entry.timeout = entry.timeout.saturating_add(2 * REFRESH);
                }
                is_sound &= table.apply(&changes).is_ok();
                if is_sound && !is_complete && told_at.elapsed() > QUIET {
                    told_at = Instant::now();
                    shared.tell(&FromConntrack::Loading);
                }
            }
            Message::End => is_complete = table.flush(FORWARDED, FORWARDED | copy).is_ok(),
        }
        is_complete &= is_sound;
        shared.change(|it| {
            for (all, holds) in [(&mut it.copied, is_complete), (&mut it.idle, is_idle)] {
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
