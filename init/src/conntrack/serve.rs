//! Sends this kernel's forwarded connections to each node that follows it.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use kodo_settings::filter::{DATAGRAMS, FORWARDED, PORT};
use kodo_sync::channel::{Channel, Side};
use kodo_sys::Result;
use kodo_sys::conntrack::{Changes, Entry, Table, Tuple};

use super::{Follower, Message, PATIENCE, QUIET, Shared};

/// How long changes are collected. A power loss breaks the connections of that time.
const GATHER: Duration = Duration::from_millis(50);
/// Connections in one message.
const BATCH: usize = 512;
/// Seconds after which UDP entries are sent again: packets extend an entry without any event.
pub(super) const REFRESH: u32 = 30;
/// The same for all entries, and the wait after a copy that was incomplete.
const RECOPY: Duration = Duration::from_secs(3600);
const REPAIR: Duration = Duration::from_secs(5);

pub(super) fn start(shared: &'static Shared) -> Result<()> {
    let any: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, PORT).into(), (Ipv4Addr::UNSPECIFIED, PORT).into()];
    let listener = TcpListener::bind(&any[..])?;
    let is_peer = |it: &TcpStream| {
        it.peer_addr().is_ok_and(|from| {
            shared.setup.peers.iter().any(|it| it.1.contains(&from.ip().to_canonical()))
        })
    };
    std::thread::spawn(move || {
        for (number, stream) in (0..).zip(listener.incoming().flatten().filter(is_peer)) {
            // After any failure, the other node connects again.
            let _ = std::thread::Builder::new().spawn(move || {
                let _ = serve(shared, number, &stream);
                shared.change(|it| _ = it.followers.remove(&number));
            });
        }
    });
    Ok(())
}

struct Sender {
    shared: &'static Shared,
    number: u64,
    channel: Channel,
    batch: BTreeMap<Tuple, Option<Entry>>,
    sent_at: Instant,
    flushed: u64,
    is_complete: bool,
    has_lost: bool,
}

fn serve(shared: &'static Shared, number: u64, stream: &TcpStream) -> Result<()> {
    let mut channel = shared.secure(stream, Side::Server)?;
    let name: String = channel.receive()?;
    shared.change(|state| {
        state.followers.retain(|_, it| it.name != name);
        state.followers.insert(number, Follower { name, ..Follower::default() });
    });
    let mut sender = Sender {
        shared,
        number,
        channel,
        batch: BTreeMap::new(),
        sent_at: Instant::now(),
        flushed: 0,
        is_complete: false,
        has_lost: false,
    };
    loop {
        if shared.state().is_active {
            sender.replicate()?;
        }
        sender.flushed = shared.state().flushes;
        sender.send(&Message::Idle)?;
        drop(shared.woken.wait_timeout_while(shared.state(), QUIET, |it| !it.is_active));
    }
}

impl Sender {
    fn send(&mut self, message: &Message) -> Result<()> {
        if !matches!(message, Message::Idle) && !self.shared.state().is_active {
            return Err(ErrorKind::Interrupted.into());
        }
        self.channel.send(message)?;
        (self.is_complete, self.sent_at) =
            (self.channel.receive::<bool>()? && !self.has_lost, Instant::now());
        self.shared.change(|state| {
            if let Some(it) = state.followers.get_mut(&self.number) {
                (it.is_complete, it.flushed) = (self.is_complete, self.flushed);
            }
        });
        Ok(())
    }

    /// Sends the batch, with the changes that fit. Returns whether those were all.
    fn send_changes(&mut self, changes: &Changes) -> Result<bool> {
        let flushes = self.shared.state().flushes;
        let mut left = 8 * BATCH;
        while left > 0
            && self.batch.len() < BATCH
            && let Some((tuple, entry)) = changes.next(FORWARDED, &mut self.has_lost)?
        {
            self.batch.insert(tuple, entry);
            left -= 1;
        }
        let is_all = left > 0 && self.batch.len() < BATCH;
        if !self.batch.is_empty() || flushes != self.flushed || self.sent_at.elapsed() >= QUIET {
            self.flushed = if is_all { flushes } else { self.flushed };
            let batch = std::mem::take(&mut self.batch);
            self.send(&Message::Changes(batch.into_iter().collect()))?;
        }
        Ok(is_all)
    }

    /// Sends the entries whose mark has these bits. Changes get half of each message.
    fn send_table(&mut self, bits: u32, changes: &Changes) -> Result<()> {
        let mut result = Ok(true);
        Table::open(PATIENCE)?.dump(bits, |(tuple, entry)| {
            if result.is_ok() {
                self.batch.insert(tuple, entry);
                if self.batch.len() >= BATCH / 2 {
                    result = self.send_changes(changes);
                }
            }
        })?;
        result.and_then(|_| self.send_changes(changes)).map(drop)
    }

    /// Ends when this node is no longer active.
    fn replicate(&mut self) -> Result<()> {
        let changes = Changes::follow(
            usize::try_from(kodo_sys::memory::total() / 64).unwrap_or(0).min(64 << 20),
        )?;
        let (mut copied_at, mut refreshed_at) = (None::<Instant>, Instant::now());
        while self.shared.state().is_active {
            if copied_at
                .is_none_or(|at| at.elapsed() >= if self.is_complete { RECOPY } else { REPAIR })
            {
                self.has_lost = false;
                self.send(&Message::Begin { lost: !self.is_complete })?;
                self.send_table(FORWARDED, &changes)?;
                self.send(&Message::End)?;
                copied_at = Some(Instant::now());
            } else if refreshed_at.elapsed().as_secs() >= REFRESH.into() {
                self.send_table(FORWARDED | DATAGRAMS, &changes)?;
                refreshed_at = Instant::now();
            } else if self.send_changes(&changes)? {
                drop(self.shared.woken.wait_timeout_while(self.shared.state(), GATHER, |it| {
                    it.flushes == self.flushed
                }));
            }
        }
        Ok(())
    }
}
