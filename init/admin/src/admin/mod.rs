//! The admin child: HTTP and JSON for operators, on the node's static LAN addresses.
//!
//! | endpoint | body | answer |
//! | --- | --- | --- |
//! | `GET /` | | a status page for browsers; asks for a token |
//! | `GET /v1/status` | | [`api::Status`](kodo_api::Status) |
//! | `GET /v1/log?from=N` | | [`api::Log`](kodo_api::Log) |
//! | `GET /v1/net` | | [`api::Net`](kodo_api::Net) |
//! | `POST /v1/standby` | `{"node": "node1", "on": true}` | [`api::Done`](kodo_api::Done) |
//! | `POST /v1/move` | `{"group": "www", "node": "node2", "once": true}`; `once` may be left out | `Done` |
//! | `POST /v1/maintenance` | `{"on": true}` | `Done` |
//! | `POST /v1/manage` | `{"group": "www", "on": false}` | `Done` |
//! | `POST /v1/takeover-anyway` | | `Done` |
//! | `POST /v1/cleanup` | `{"group": "www"}` | `Done` |
//! | `POST /v1/reload` | `{"group": "www"}` | `Done`, for the answering node alone |
//! | `POST /v1/restart` | `{"service": "web"}` | `Done`, for the answering node alone |
//! | `POST /v1/drill` | `{"kind": "service-kill"}` | `Done` |
//! | `POST /v1/halt` | `{"kind": "power-off"}` | `Done` |
//! | `GET /v1/active` | | [`api::PeerReport`](kodo_api::PeerReport); for other nodes |
//! | `GET /v1/active/update` | | the sealed update that led to it; for other nodes |
//! | `POST /v1/file` | a sealed update, to be staged | [`api::FileRead`](kodo_api::FileRead) |
//! | `POST /v1/file/diff` | a sealed update, only to be compared with the running file | `FileRead` |
//! | `POST /v1/file/adopt` | `{"hash": "0123456789abcdef"}` | `Done` |
//! | `POST /v1/files/offer` | a sealed update whose files will be sent | `null` |
//! | `POST /v1/files` | a sealed message about those files | a sealed message; also for other nodes |
//! | `POST /v1/image?at=N` | a part of a new image, the first one with 0 | `null` |
//! | `POST /v1/image/start` | | `null`: the node starts the image next |
//! | `POST /v1/volume/archive?...` | a sealed request of an export or import | a sealed answer |
//! | `POST /v1/enrol` | | `null`: the machine stores the cluster's keys |
//!
//! Everything under `/v1` needs `Authorization: Bearer TOKEN`. A failed request gets an
//! [`api::Error`](kodo_api::Error) and one of these statuses: 400 bad request, 401 no valid token,
//! 403 drills are off, 404 not in the cluster file, 409 refused by the node, 413 too long, 422 a
//! file that this node cannot run, 503 too busy, 504 no answer from PID 1.
//!
//! Owns authentication, limits and the translation. Knows no cluster key and decides nothing.
//! Tokens travel in the clear: the management LAN must be trusted until the API speaks TLS. The
//! child never has more than [`limits::PENDING`] open requests to PID 1, so many operators cost the
//! decision loop a bounded amount of work.

mod archive;
mod auth;
mod events;
mod files;
mod gate;
mod image;
pub mod limits;
mod net;
mod node;
mod others;
mod page;
mod reply;
mod routes;
mod serve;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use thiserror::Error;

pub use auth::Token;
pub use kodo_node::status::Name;
pub use others::Others;

/// Configuration of the admin child.
#[derive(Clone, Debug)]
pub struct AdminConfig {
    /// Version and build of kodo on this node.
    pub release: String,
    /// TCP port; 5580 unless the cluster file says otherwise.
    pub port: u16,
    /// The node's static LAN addresses. The child waits for addresses that do not exist yet.
    pub addresses: Vec<IpAddr>,
    /// Tokens of the operators.
    pub tokens: Vec<Token>,
    /// Names of the nodes, in cluster-file order: the position is the `NodeId`.
    pub nodes: Vec<String>,
    /// Names of the groups, in cluster-file order: the position is the `GroupId`.
    pub groups: Vec<String>,
    /// The other nodes.
    pub others: Others,
}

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

/// Serves operators for ever. `fd` is the socket to PID 1, with the messages of [`crate::relay`].
///
/// # Errors
/// When the socket fails or PID 1 closes it.
pub fn run(fd: OwnedFd, config: AdminConfig) -> Result<Infallible, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let node = Arc::new(node::Node::new(fd)?);
        let app = Arc::new(routes::App::new(config, Arc::clone(&node)));
        serve::start(&app);
        tokio::spawn(files::fetch_missing(Arc::clone(&app)));
        tokio::spawn(image::listen(Arc::clone(&app)));
        tokio::spawn(others::listen(app));
        Err(node.pump().await)
    })
}
