//! The role of a promotable instance, and the protocol to change it.
//!
//! The service's hook (`init web-role WORD`, run by the node as this service's user) and the server
//! share a private socket pair. The hook sends the new role, and the server adopts it and sends it
//! back. Only then does the hook succeed. It fails if there is no server, or if the answer differs.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Longer than any message.
const MESSAGE: usize = 32;

/// Role of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstanceRole {
    /// The promoted instance.
    Promoted,
    /// An ordinary instance.
    Unpromoted,
}

impl InstanceRole {
    /// The word for the role, for hooks and clients.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            InstanceRole::Promoted => "promoted",
            InstanceRole::Unpromoted => "unpromoted",
        }
    }

    /// Parses the word for a role.
    #[must_use]
    pub fn of(word: &str) -> Option<InstanceRole> {
        let all = [InstanceRole::Promoted, InstanceRole::Unpromoted];
        all.into_iter().find(|role| role.word() == word)
    }
}

/// The current role of this instance. It is unpromoted until a hook says otherwise.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentRole(Arc<AtomicBool>);

impl CurrentRole {
    pub(crate) fn get(&self) -> InstanceRole {
        if self.0.load(Ordering::Relaxed) {
            InstanceRole::Promoted
        } else {
            InstanceRole::Unpromoted
        }
    }

    /// Receives roles from hooks, until the node closes its end.
    pub(crate) async fn listen(self, hooks: tokio::net::UnixDatagram) {
        let mut buffer = [0; MESSAGE];
        while let Ok(length @ 1..) = hooks.recv(&mut buffer).await {
            let role = std::str::from_utf8(&buffer[..length]).ok().and_then(InstanceRole::of);
            let Some(role) = role else { continue };
            self.0.store(role == InstanceRole::Promoted, Ordering::Relaxed);
            if hooks.send(role.word().as_bytes()).await.is_err() {
                return;
            }
        }
    }
}

/// The hook's side: sends the role to the server at the other end of `fd`, and waits until the
/// server has adopted it. The node limits that wait.
///
/// # Errors
/// When the server is gone or answers something else.
pub fn send_role(fd: OwnedFd, role: InstanceRole) -> io::Result<()> {
    let socket = UnixDatagram::from(fd);
    socket.set_nonblocking(false)?;
    socket.send(role.word().as_bytes())?;
    let mut buffer = [0; MESSAGE];
    let length = socket.recv(&mut buffer)?;
    if buffer[..length] == *role.word().as_bytes() {
        Ok(())
    } else {
        Err(io::ErrorKind::InvalidData.into())
    }
}
