//! The admin process's lines in the node's log.
//!
//! Anybody on the network can cause these events as often as they like. So the first event of a
//! kind is logged at once, and later ones as a sum after each pause.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kodo_node::fact::Class;
use tokio::time::sleep;

use crate::limits;
use crate::node::Node;

/// Events that clients cause and that an administrator should know about.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClientFault {
    /// A client presented an unknown token.
    WrongToken,
    /// A client's connection was closed to make room for another client.
    Crowd,
}

impl ClientFault {
    fn text(self, count: u32, last: IpAddr) -> String {
        match (self, count) {
            (ClientFault::WrongToken, 1) => format!("refused a wrong token from {last}"),
            (ClientFault::WrongToken, _) => {
                format!("refused {count} wrong tokens, the last from {last}")
            }
            (ClientFault::Crowd, 1) => format!("too many connections: closed one from {last}"),
            (ClientFault::Crowd, _) => {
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
struct Since {
    count: u32,
    last: Option<IpAddr>,
    /// A line was logged lately, and a task waits to log the next one.
    is_throttled: bool,
}

/// All events, by kind.
#[derive(Debug)]
pub(crate) struct Events([Mutex<Since>; 2], Arc<Node>);

impl Events {
    pub(crate) fn new(node: Arc<Node>) -> Events {
        Events(Default::default(), node)
    }

    /// Counts an event that a client caused.
    pub(crate) fn happened(self: &Arc<Self>, what: ClientFault, from: IpAddr) {
        let mut since = self.since(what);
        since.count = since.count.saturating_add(1);
        since.last = Some(from);
        if !std::mem::replace(&mut since.is_throttled, true) {
            tokio::spawn(Arc::clone(self).sum_up(what));
        }
    }

    /// Logs the events, until a pause passes without any.
    async fn sum_up(self: Arc<Self>, what: ClientFault) {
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
            self.1.note(Class::WARN, &format!("admin: {text}")).await;
            sleep(limits::LOG_PAUSE).await;
        }
    }

    fn since(&self, what: ClientFault) -> MutexGuard<'_, Since> {
        let since = &self.0[what as usize];
        since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
