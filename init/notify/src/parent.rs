//! The channel to PID 1: the setup comes in, and reports of deliveries go out.

use std::io::ErrorKind;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use kodo_config::monitoring::{Delivery, Setup};

use crate::{limits, text};

/// The descriptor that PID 1 passes.
const CHANNEL: i32 = 3;

/// This end of the channel. `send` and `recv` are the same calls for `SOCK_SEQPACKET`.
pub(crate) struct Parent(Arc<UnixDatagram>);

impl Parent {
    /// Takes over the channel and waits for the setup.
    pub(crate) fn inherit() -> Result<(Parent, Setup), String> {
        let channel = kodo_sys::process::inherited(CHANNEL)
            .map_err(|error| format!("only a node's PID 1 can start this program: {error}"))?;
        let socket = UnixDatagram::from(channel);
        let mut buffer = vec![0; kodo_channel::DATAGRAM];
        let received = socket.set_nonblocking(false).and_then(|()| socket.recv(&mut buffer));
        let length = received.map_err(|error| format!("cannot receive the setup: {error}"))?;
        let setup = kodo_channel::decode(&buffer[..length]).map_err(|_| "malformed setup")?;
        Ok((Parent(Arc::new(socket)), setup))
    }

    pub(crate) fn reporter(&self, channel: &str) -> Reporter {
        Reporter { socket: self.0.clone(), channel: channel.to_owned() }
    }

    /// Returns when PID 1 has closed its end.
    pub(crate) fn wait(&self) {
        while self.0.recv(&mut [0]).map_or_else(|it| it.kind() == ErrorKind::Interrupted, |n| n > 0)
        {
        }
    }
}

/// Reports for one channel. They become the events `alert-sent` and `alert-failed`.
#[derive(Clone)]
pub(crate) struct Reporter {
    socket: Arc<UnixDatagram>,
    channel: String,
}

impl Reporter {
    pub(crate) fn report(&self, sent: bool, what: &str) {
        let text = text::cut(&text::line(what), limits::REPORT).to_owned();
        let delivery = Delivery { channel: self.channel.clone(), sent, text };
        if let Ok(datagram) = kodo_channel::encode(&delivery, &mut [0; 4 * limits::REPORT]) {
            // If PID 1 is gone, the main thread ends the process.
            let _ = self.socket.send(datagram);
        }
    }
}
