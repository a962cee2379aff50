//! Collects this node's events, and stores the journal on the state partition.

use std::sync::Arc;

use kodo_node::io::{Reply, Request};
use kodo_processes::admin::JOURNAL;
use tokio::time::{Instant, sleep};

use crate::app::App;
use crate::clock::{now_ms, uptime_ms};
use crate::lock::lock;
use crate::stores::output::Scope;
use crate::{AdminConfig, limits};

/// The first bytes of the services' output, which gets the room after the events.
const OUTPUT_FORMAT: &str = "kodo output 1";

/// The least of that room.
pub(crate) const OUTPUT_ROOM: usize = 16 << 10;

impl App {
    /// Fetches this node's new events from PID 1.
    pub(crate) async fn fetch_own_events(&self) {
        loop {
            let from = {
                let mut journal = lock(&self.journal);
                journal.set_clock(now_ms().saturating_sub(uptime_ms()));
                journal.own().next()
            };
            let Ok(Reply::Log { lines, .. }) = self.node.ask(Request::Log { from }).await else {
                return;
            };
            lock(&self.journal).add_own(&lines);
            if !lines.is_full() {
                return;
            }
        }
    }
}

/// Collects this node's events for ever, and has them and the services' output stored if there is a
/// state partition.
pub(crate) async fn collect(app: Arc<App>) {
    // The versions that were stored last, and when. Nothing is written before the old events were
    // read.
    let mut stored = None;
    while app.config().boot != 0 {
        sleep(limits::REPORT).await;
        app.fetch_own_events().await;
        let AdminConfig { cluster, node, .. } = &*app.config();
        if let Some(bytes) = lock(&app.node.stored).take() {
            let rest = lock(&app.journal).restore(cluster, &bytes);
            if let Some(Ok((OUTPUT_FORMAT, lines))) = rest.map(postcard::from_bytes) {
                lock(&app.node.output).keep(lines);
            }
            stored = Some(((0, 0), Instant::now()));
        }
        let events = lock(&app.journal).version;
        let output = lock(&app.node.output).version;
        let is_due = |((old_events, old_output), at): ((u64, u64), Instant)| {
            (old_events != events && at.elapsed() >= limits::STORE)
                || (old_output != output && at.elapsed() >= limits::STORE_OUTPUT)
        };
        if stored.is_some_and(is_due) {
            let mut bytes = lock(&app.journal).encode(cluster);
            let room = JOURNAL - bytes.len() - 2 * OUTPUT_FORMAT.len();
            let lines = lock(&app.node.output).copy(node, (0, 0), Scope::WithKept, room).kept;
            bytes.extend(postcard::to_allocvec(&(OUTPUT_FORMAT, lines)).unwrap_or_default());
            app.node.store(&bytes).await;
            stored = Some(((events, output), Instant::now()));
        }
    }
}
