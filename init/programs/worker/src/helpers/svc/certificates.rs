//! A thread that reports to PID 1 when a certificate among a service's files nears its end.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use kodo_node::io::ServiceId;
use kodo_processes::channel::Link;
use kodo_processes::svc::FromSvc;
use kodo_sys::Result;

/// The wait after a start or a reload, during which the service needs the processor.
const SETTLE: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_secs(600);

/// A service that was started or has new files, with its root.
pub(super) type Changed = (ServiceId, PathBuf);

/// Starts the thread, and returns the channel on which it learns of changed services.
pub(super) fn start(pid1: Link) -> Result<Sender<Changed>> {
    let (sender, changes) = mpsc::channel();
    std::thread::Builder::new().spawn(move || serve(pid1, &changes))?;
    Ok(sender)
}

/// Reports to PID 1 the days that each known service's certificates have left: [`SETTLE`] after the
/// last change, and then every [`INTERVAL`]. Ends when the channel is closed.
fn serve(mut pid1: Link, changes: &Receiver<Changed>) -> Result<()> {
    // A large site has many directories.
    let _ = kodo_sys::schedule::yield_to_others();
    let mut roots = BTreeMap::new();
    let mut wait = SETTLE;
    loop {
        match changes.recv_timeout(wait) {
            Ok((id, root)) => {
                roots.insert(id.0, root);
                wait = SETTLE;
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {
                for (id, root) in &roots {
                    let days = kodo_probe::certificates::days_left(root);
                    pid1.send(&FromSvc::Certificate(ServiceId(*id), days))?;
                }
                wait = INTERVAL;
            }
        }
    }
}
