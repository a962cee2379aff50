//! Waits for TCP connections, and resets them. Many sockets take seconds, so each task has a
//! thread.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kodo_node::io::Token;
use kodo_node::limits::DRAIN;
use kodo_processes::channel::Link;
use kodo_processes::net::FromNet;
use kodo_sys::{clock, sockets};

use super::TIMEOUT;
use crate::helpers::ModuleIndex;

/// The pause before each check of the sockets. The first one lets the last SYNs arrive.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn spawn(task: impl FnOnce() + Send + 'static) {
    let _ = std::thread::Builder::new().spawn(move || {
        // Another helper loads it too, but only some seconds after the boot.
        let _ = ModuleIndex::of_this_kernel().load_with_dependencies("tcp_diag");
        task();
    });
}

/// Resets the TCP connections of these addresses in the background. After a failure, the
/// connections last until their programs' timeouts.
pub(super) fn reset(addresses: Vec<IpAddr>) {
    spawn(move || _ = sockets::reset(&addresses, TIMEOUT));
}

/// Answers `token` when no request is under way. Without an answer, the node goes on by itself.
pub(super) fn drain(mut pid1: Link, token: Token, addresses: Vec<IpAddr>, ports: Vec<u16>) {
    let until = clock::boottime() + DRAIN;
    spawn(move || {
        let selected =
            |local: SocketAddr| addresses.contains(&local.ip()) || ports.contains(&local.port());
        // Two checks, because a request may be between a proxy and its server.
        let mut quiet = 0;
        while quiet < 2 {
            if clock::boottime() >= until {
                return;
            }
            clock::sleep(POLL_INTERVAL);
            let is_busy = sockets::has_requests(TIMEOUT, selected).unwrap_or(true);
            quiet = if is_busy { 0 } else { quiet + 1 };
        }
        if !addresses.is_empty() {
            let _ = sockets::reset(&addresses, TIMEOUT);
        }
        let _ = pid1.send(&FromNet::Done(token, Ok(())));
    });
}
