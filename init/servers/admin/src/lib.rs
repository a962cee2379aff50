//! The admin child: the HTTP API and the page, on the node's own addresses. `docs/openapi.json` has
//! the routes.
//!
//! Owns authentication, limits and the translation, and keeps what operators ask for later: events,
//! services' output, the other nodes' reports and the last hour's load. Knows no cluster key and
//! decides nothing. It never has more than [`limits::PENDING`] open requests to PID 1, so many
//! operators cost the decision loop a bounded amount of work.

mod app;
mod events;
mod http;
pub mod limits;
pub mod metrics;
mod node;
mod pollers;
mod routes;
mod stores;

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use thiserror::Error;
use tokio::task::JoinSet;

pub use kodo_node::status::Name;
pub use kodo_processes::admin_setup::{AdminConfig, Others, Proxies, Token};

use self::app::App;

/// Why the child cannot go on.
#[derive(Debug, Error)]
pub enum Error {
    /// The runtime or the socket to PID 1 failed.
    #[error("admin: the socket to PID 1 failed: {0}")]
    Io(#[from] io::Error),
    /// PID 1 closed its end.
    #[error("admin: PID 1 closed the socket")]
    Orphaned,
}

/// Serves operators for ever. `fd` is the socket to PID 1, with the messages of
/// [`kodo_processes::admin`]. `kernel_log` is `/dev/kmsg`, open for reading.
///
/// # Errors
/// When the socket fails or PID 1 closes it.
pub fn run(
    fd: OwnedFd,
    config: AdminConfig,
    kernel_log: Option<OwnedFd>,
) -> Result<Infallible, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let node = Arc::new(node::Node::new(fd, kernel_log)?);
        let app = Arc::new(App::new(config, Arc::clone(&node)));
        http::serve::start(&app);
        tokio::spawn(stores::journal::collect(Arc::clone(&app)));
        tokio::spawn(stores::load::record(Arc::clone(&app)));
        tokio::spawn(pollers::usage::watch(Arc::clone(&app)));
        tokio::spawn(pollers::console::inform(Arc::clone(&app)));
        tokio::spawn(pollers::last_reboot::explain(Arc::clone(&app)));
        tokio::spawn(pollers::expiry::watch(Arc::clone(&app)));
        loop {
            // These tasks end and begin again when the settings change.
            let mut tasks = JoinSet::new();
            tasks.spawn(routes::files::fetch_missing(Arc::clone(&app)));
            tasks.spawn(pollers::others::listen(Arc::clone(&app)));
            for other in app.config().others.nodes.clone() {
                tasks.spawn(pollers::reports::poll(Arc::clone(&app), other));
            }
            let current = app.config();
            for proxy in &current.proxies {
                tasks.spawn(pollers::proxies::watch(Arc::clone(&app), proxy.clone()));
            }
            app.configure(node.pump(&current).await?);
        }
    })
}
