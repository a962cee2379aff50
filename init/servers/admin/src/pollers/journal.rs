//! Collects this node's events, and stores the journal on the state partition.

use std::sync::Arc;

use kodo_node::io::{Reply, Request};
use kodo_processes::admin::JOURNAL;
use tokio::time::{Instant, sleep};

use crate::app::App;
use crate::clock::{now_ms, uptime_ms};
use crate::lock::lock;
use crate::{AdminConfig, limits};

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
            lock(&app.node.output).restore(rest.unwrap_or_default());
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
            bytes.extend(lock(&app.node.output).encode(node, JOURNAL - bytes.len()));
            app.node.store(&bytes).await;
            stored = Some(((events, output), Instant::now()));
        }
    }
}
