//! Sends this kernel's forwarded connections to each node that follows it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use kodo_settings::filter::{DATAGRAMS, FORWARDED, PORT};
use kodo_sync::channel::{Channel, Side};
use kodo_sys::Result;
use kodo_sys::conntrack::{Change, ConntrackEvents, ConntrackSocket, Entry, TCP, Tuple, UDP};

use super::message::{Hello, Message, OptionalLastField};
use super::{Follower, KEEPALIVE, SharedState, TIMEOUT};

/// How long changes are collected. A power loss breaks the connections of that time.
const GATHER_TIME: Duration = Duration::from_millis(50);
/// Connections in one message.
const BATCH: usize = 512;
/// The pause after a check or a copy of all entries, as a multiple of the time that it took.
pub(super) const PAUSE_FACTOR: u32 = 20;
/// The wait after a copy that was incomplete.
const RECOPY_PAUSE: Duration = Duration::from_secs(5);

/// Listens for followers in the background, and serves each in a thread of its own. Connections
/// from other addresses than those of the peers are closed.
pub(super) fn start(shared: &'static SharedState) -> Result<()> {
    let any: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, PORT).into(), (Ipv4Addr::UNSPECIFIED, PORT).into()];
    let listener = TcpListener::bind(&any[..])?;
    let is_peer = |stream: &TcpStream| {
        stream.peer_addr().is_ok_and(|from| {
            let source = from.ip().to_canonical();
            shared.setup.peers.iter().any(|(_, addresses)| addresses.contains(&source))
        })
    };
    std::thread::spawn(move || {
        for (number, stream) in (0..).zip(listener.incoming().flatten().filter(is_peer)) {
            // After any failure, the other node connects again.
            let _ = std::thread::Builder::new().spawn(move || {
                let _ = serve(shared, number, &stream);
                shared.update_state(|state| _ = state.followers.remove(&number));
            });
        }
    });
    Ok(())
}

/// The connection to one follower, and what has been sent on it.
struct TableSender {
    shared: &'static SharedState,
    number: u64,
    channel: Channel,
    /// Whether the follower runs a newer release than 0.3.0.
    is_current: bool,
    batch: BTreeMap<Tuple, Option<Entry>>,
    /// During a check: the connections that have changed since its last part.
    changed: Option<BTreeSet<Tuple>>,
    sent_at: Instant,
    flushed: u64,
    is_complete: bool,
    has_lost: bool,
}

/// Serves one follower until an error: replicates the table while this node is active, and sends
/// `Idle` otherwise. `number` identifies the connection, which replaces any earlier one of the same
/// node.
fn serve(shared: &'static SharedState, number: u64, stream: &TcpStream) -> Result<()> {
    let mut channel = shared.open_channel(stream, Side::Server)?;
    let Hello { node: name, is_current: OptionalLastField(is_current) } = channel.receive()?;
    shared.update_state(|state| {
        state.followers.retain(|_, follower| follower.name != name);
        state.followers.insert(number, Follower { name, ..Follower::default() });
    });
    let mut sender = TableSender {
        shared,
        number,
        channel,
        is_current,
        batch: BTreeMap::new(),
        changed: None,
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
        drop(shared.woken.wait_timeout_while(shared.state(), KEEPALIVE, |state| !state.is_active));
    }
}

impl TableSender {
    /// Sends a message, and records the follower's answer: whether its copy is complete. Fails with
    /// `Interrupted` for any message but `Idle` once this node is no longer active.
    fn send(&mut self, message: &Message) -> Result<()> {
        if !matches!(message, Message::Idle) && !self.shared.state().is_active {
            return Err(ErrorKind::Interrupted.into());
        }
        self.channel.send(message)?;
        self.is_complete = self.channel.receive::<bool>()? && !self.has_lost;
        self.sent_at = Instant::now();
        self.shared.update_state(|state| {
            if let Some(follower) = state.followers.get_mut(&self.number) {
                follower.is_complete = self.is_complete;
                follower.flushed = self.flushed;
            }
        });
        Ok(())
    }

    /// Fills the pending batch with the kernel's queued changes, and sends it. An empty batch is
    /// sent only for a flush, or as a keepalive. Returns whether the kernel's queue is now empty.
    fn send_changes(&mut self, changes: &ConntrackEvents) -> Result<bool> {
        let flushes = self.shared.state().flushes;
        let mut left = 8 * BATCH;
        while left > 0
            && self.batch.len() < BATCH
            && let Some((tuple, entry)) = changes.next(FORWARDED, &mut self.has_lost)?
        {
            self.batch.insert(tuple, entry);
            self.changed.iter_mut().for_each(|changed| _ = changed.insert(tuple));
            left -= 1;
        }
        let is_all = left > 0 && self.batch.len() < BATCH;
        if !self.batch.is_empty() || flushes != self.flushed || self.sent_at.elapsed() >= KEEPALIVE
        {
            self.flushed = if is_all { flushes } else { self.flushed };
            let mut batch = std::mem::take(&mut self.batch);
            batch.retain(|tuple, _| self.is_current || [TCP, UDP].contains(&tuple.protocol));
            self.send(&Message::Changes(batch.into_iter().collect()))?;
        }
        Ok(is_all)
    }

    /// Sends all entries whose mark has `bits` set. They fill half of each message, which leaves
    /// room for the changes that happen meanwhile.
    fn send_table(&mut self, bits: u32, changes: &ConntrackEvents) -> Result<()> {
        let mut result = Ok(true);
        ConntrackSocket::open(TIMEOUT)?.dump(bits, |(tuple, entry)| {
            if result.is_ok() {
                self.batch.insert(tuple, entry);
                if self.batch.len() >= BATCH / 2 {
                    result = self.send_changes(changes);
                }
            }
        })?;
        result.and_then(|_| self.send_changes(changes)).map(drop)
    }

    /// Sends all entries whose mark has `bits` set, for the follower to check and renew. A follower
    /// of release 0.3.0 cannot check, and gets those that also have `DATAGRAMS` as ordinary
    /// changes.
    fn check(&mut self, bits: u32, changes: &ConntrackEvents) -> Result<()> {
        if !self.is_current {
            return self.send_table(bits | DATAGRAMS, changes);
        }
        let mut part = Vec::new();
        let mut earlier = BTreeSet::new();
        let mut result = Ok(());
        ConntrackSocket::open(TIMEOUT)?.dump(bits, |change| {
            if result.is_ok() {
                part.push(change);
                if part.len() >= BATCH / 2 {
                    let full = std::mem::take(&mut part);
                    result = self.send_check_batch(full, &mut earlier, changes);
                }
            }
        })?;
        result.and_then(|()| self.send_check_batch(part, &mut earlier, changes))
    }

    /// Sends the queued changes, and then the entries of `part` as one `Check`.
    ///
    /// Connections that have just changed are left out, because their listed state may be out of
    /// date. The kernel lists entries in advance, so the same applies to `earlier`: the connections
    /// that changed during the previous call. This call replaces that set.
    fn send_check_batch(
        &mut self,
        mut part: Vec<Change>,
        earlier: &mut BTreeSet<Tuple>,
        changes: &ConntrackEvents,
    ) -> Result<()> {
        const ROUNDS: usize = 16;
        self.changed = Some(BTreeSet::new());
        for _ in 0..ROUNDS {
            if self.send_changes(changes)? {
                break;
            }
        }
        let changed = self.changed.take().unwrap_or_default();
        part.retain(|(tuple, entry)| {
            entry.is_some() && !changed.contains(tuple) && !earlier.contains(tuple)
        });
        *earlier = changed;
        self.send(&Message::Check(part.into_iter().collect()))
    }

    /// Keeps the follower's table up to date until this node is no longer active. Each round does
    /// the first of these that is due: copy the whole table, check all entries, check those that
    /// are not TCP, or send the latest changes.
    fn replicate(&mut self) -> Result<()> {
        let changes = ConntrackEvents::follow(
            usize::try_from(kodo_sys::memory::total() / 64).unwrap_or(0).min(64 << 20),
        )?;
        let timers = self.shared.timers;
        let mut copied_at = None::<Instant>;
        let mut recopy = timers.recopy;
        let [mut refresh_at, mut check_at] =
            [timers.refresh, timers.check].map(|wait| Instant::now() + wait);
        while self.shared.state().is_active {
            let now = Instant::now();
            if copied_at
                .is_none_or(|at| now >= at + if self.is_complete { recopy } else { RECOPY_PAUSE })
            {
                self.has_lost = false;
                self.send(&Message::Begin { lost: !self.is_complete })?;
                self.send_table(FORWARDED, &changes)?;
                self.send(&Message::End)?;
                copied_at = Some(Instant::now());
                recopy = timers.recopy.max(PAUSE_FACTOR * now.elapsed());
            } else if now >= check_at {
                self.check(FORWARDED, &changes)?;
                let took = now.elapsed();
                refresh_at = now + took + timers.refresh;
                check_at = now + took + timers.check.max(PAUSE_FACTOR * took);
            } else if now >= refresh_at {
                self.check(FORWARDED | DATAGRAMS, &changes)?;
                refresh_at = Instant::now() + timers.refresh;
            } else if self.send_changes(&changes)? {
                drop(self.shared.woken.wait_timeout_while(
                    self.shared.state(),
                    GATHER_TIME,
                    |state| state.flushes == self.flushed,
                ));
            }
        }
        Ok(())
    }
}
