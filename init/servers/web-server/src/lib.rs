//! The built-in web service: a node's own page, and static files from the image.
//!
//! | path | answer |
//! | --- | --- |
//! | `/kodo` | the node page: the node, the cluster, and how long the service has run |
//! | `/` | `index.html` of the directory, or the node page when there is none |
//! | anything else | the file of that name in the directory |
//!
//! Every answer names the node in `X-Kodo-Node`. A promotable service also gives its role in
//! `X-Kodo-Role` ([`role`]). The kernel opens files with `openat2(RESOLVE_BENEATH)`, so no path
//! leaves the directory, not even through a symbolic link (`files`).
//!
//! The supervisor starts and stops it like any other service, and it exits gracefully on TERM. It
//! knows only the names of the node and the cluster. The image is in memory, so a read never waits
//! for a disk and needs no threads. It uses hyper alone: tower-http's file service brings tokio's
//! blocking thread pool, a MIME database and date handling, which a node with one content per image
//! does not need.

mod conditional;
mod connections;
mod etag;
mod files;
mod limits;
mod page;
mod path;
pub mod role;
mod serve;
mod socket;

pub use limits::CONNECTIONS;

use std::io;
use std::net::{IpAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;

use thiserror::Error;

/// Configuration of the web service.
#[derive(Debug)]
pub struct WebConfig {
    /// TCP port, on every IPv4 and IPv6 address of the node, because the VIP comes and goes.
    pub port: u16,
    /// Directory with the files; `None`: there is only the node page.
    pub directory: Option<PathBuf>,
    /// This node's name.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// The socket on which hooks report the role, if the service has one.
    pub roles: Option<OwnedFd>,
}

/// Why the service cannot run.
#[derive(Debug, Error)]
pub enum Error {
    /// The port could not be bound.
    #[error("web: cannot listen on port {0}: {1}")]
    Bind(u16, io::Error),
    /// The directory could not be opened.
    #[error("web: cannot open {path}: {1}", path = .0.display())]
    Directory(PathBuf, io::Error),
    /// The runtime or the signal handler could not be created.
    #[error("web: {0}")]
    Io(#[from] io::Error),
}

/// Serves until SIGTERM, then finishes open requests within a time limit.
///
/// # Errors
/// When it cannot start.
pub fn run(config: WebConfig) -> Result<(), Error> {
    let port = config.port;
    let listen = || connections::bind(port).map_err(|error| Error::Bind(port, error));
    serve_until_term(&listen, &|_| true, config)
}

/// Like [`run`], but on the given socket, and only for clients whose address `admits` accepts.
///
/// # Errors
/// When it cannot start.
pub fn run_on(
    listener: &TcpListener,
    admits: &dyn Fn(IpAddr) -> bool,
    config: WebConfig,
) -> Result<(), Error> {
    listener.set_nonblocking(true)?;
    let listen = || Ok(tokio::net::TcpListener::from_std(listener.try_clone()?)?);
    serve_until_term(&listen, admits, config)
}

fn serve_until_term(
    listen: &dyn Fn() -> Result<tokio::net::TcpListener, Error>,
    admits: &dyn Fn(IpAddr) -> bool,
    mut config: WebConfig,
) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut term = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        let listener = listen()?;
        let role = match config.roles.take() {
            None => None,
            Some(fd) => {
                let role = role::CurrentRole::default();
                let hooks = UnixDatagram::from(fd);
                hooks.set_nonblocking(true)?;
                let hooks = tokio::net::UnixDatagram::from_std(hooks)?;
                tokio::spawn(role.clone().listen(hooks));
                Some(role)
            }
        };
        let site = serve::Site::open(config, role)?;
        connections::serve(listener, admits, site, async move {
            term.recv().await;
        })
        .await;
        Ok(())
    })
}
