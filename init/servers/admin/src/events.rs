//! The admin process's lines in the node's log.
//!
//! Anybody on the network can cause these events as often as they like. So the first event of a
//! kind is logged at once, and later ones as a sum after each pause.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kodo_node::fact::LogClass;
use tokio::time::sleep;

use crate::limits;
use crate::node::Pid1Connection;

/// Events that clients cause and that an administrator should know about.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClientFault {
    /// A client presented an unknown token.
    WrongToken,
    /// A client's connection was closed to make room for another client.
    TooManyConnections,
}

impl ClientFault {
    fn text(self, count: u32, last: IpAddr) -> String {
        match (self, count) {
            (ClientFault::WrongToken, 1) => format!("refused a wrong token from {last}"),
            (ClientFault::WrongToken, _) => {
                format!("refused {count} wrong tokens, the last from {last}")
            }
            (ClientFault::TooManyConnections, 1) => {
                format!("too many connections: closed one from {last}")
            }
            (ClientFault::TooManyConnections, _) => {
                format!("too many connections: closed {count}, the last from {last}")
            }
        }
    }
}

/// Writes a line to the log. Standard error goes to the kernel log, whose errors appear on the
/// console.
pub(crate) fn log_to_console(text: &str) {
    // The kernel log takes each write for a line, and `eprintln!` writes in parts.
    let line = format!("<3>kodo: admin: {text}\n");
    eprint!("{line}");
}

/// Events of one kind since the last log line about them.
#[derive(Debug, Default)]
struct FaultCount {
    count: u32,
    last: Option<IpAddr>,
    /// A line was logged lately, and a task waits to log the next one.
    is_throttled: bool,
}

/// Logs the faults that clients cause, at a limited rate for each kind.
#[derive(Debug)]
pub(crate) struct ClientFaultLog {
    counts: [Mutex<FaultCount>; 2],
    node: Arc<Pid1Connection>,
}

impl ClientFaultLog {
    pub(crate) fn new(node: Arc<Pid1Connection>) -> ClientFaultLog {
        ClientFaultLog { counts: Default::default(), node }
    }

    /// Counts an event that a client caused.
    pub(crate) fn record(self: &Arc<Self>, what: ClientFault, from: IpAddr) {
        let mut since = self.since(what);
        since.count = since.count.saturating_add(1);
        since.last = Some(from);
        if !std::mem::replace(&mut since.is_throttled, true) {
            tokio::spawn(Arc::clone(self).log_summaries(what));
        }
    }

    /// Logs the events, until a pause passes without any.
    async fn log_summaries(self: Arc<Self>, what: ClientFault) {
        loop {
            let text = {
                let mut since = self.since(what);
                let count = std::mem::take(&mut since.count);
                let Some(last) = since.last.take() else {
                    since.is_throttled = false;
                    return;
                };
                what.text(count, last)
            };
            self.node.note(LogClass::WARN, &format!("admin: {text}")).await;
            sleep(limits::LOG_PAUSE).await;
        }
    }

    fn since(&self, what: ClientFault) -> MutexGuard<'_, FaultCount> {
        let since = &self.counts[what as usize];
        since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
