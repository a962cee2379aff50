//! The sealed exchange of `kodo run` with one node.

use std::io::{self, Read as _};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use kodo_api::RUN;
use kodo_engine::Key;
use kodo_sealed::run::{Event, PIECE, Request};
use kodo_sys::machine::random;

use crate::cluster::client::{Client, RequestError, Stream};
use crate::error::Error;

/// How long an unanswered request is retried.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Bytes of one read of the standard input.
const READ_BYTES: usize = 64 << 10;

/// The sending half of a session.
pub(super) struct RequestSender {
    pub(super) client: Client,
    key: Key,
    serial: u64,
}

/// The receiving half of a session. Dropping it ends the session.
pub(super) struct EventReceiver {
    stream: Stream,
    key: Key,
    serial: u64,
}

/// Converts a failure on this host to an `Error`.
fn local_error(error: impl std::fmt::Display) -> Error {
    Error::refused(error)
}

/// Opens a session with a node, and returns its two halves.
pub(super) fn open(client: Client, key: &Key) -> Result<(RequestSender, EventReceiver), Error> {
    let serial = u64::from_le_bytes(random().map_err(local_error)?);
    let sealed =
        Request::Open(serial).seal(key, 0, random().map_err(local_error)?).map_err(local_error)?;
    let mut events =
        EventReceiver { stream: client.stream("POST", RUN, sealed)?, key: key.clone(), serial };
    match events.receive() {
        Ok(Event::Opened(serial)) => {
            Ok((RequestSender { client, key: key.clone(), serial }, events))
        }
        _ => Err(Error::unknown("nothing was run: the node's answer is damaged or incomplete")),
    }
}

impl EventReceiver {
    pub(super) fn receive(&mut self) -> io::Result<Event> {
        let event = Event::read(&mut self.stream, &self.key, self.serial);
        self.serial = self.serial.wrapping_add(1);
        event
    }
}

impl RequestSender {
    /// Sends a request, and retries if no answer arrives. Retries are safe: the node ignores
    /// duplicates.
    pub(super) fn send(&mut self, request: &Request) -> Result<(), Error> {
        let sealed = request
            .seal(&self.key, self.serial, random().map_err(local_error)?)
            .map_err(local_error)?;
        self.serial = self.serial.wrapping_add(1);
        let began = Instant::now();
        loop {
            match self.client.bytes("POST", RUN, &sealed) {
                Err(RequestError::Uncertain(..) | RequestError::Unreachable(_))
                    if began.elapsed() < TIMEOUT =>
                {
                    std::thread::sleep(PAUSE);
                }
                answer => return Ok(answer.map(drop)?),
            }
        }
    }

    /// Sends the standard input that has arrived, each time the node wants more.
    pub(super) fn send_input(
        mut self,
        mut input: io::Stdin,
        wanted: &Receiver<()>,
    ) -> Result<(), Error> {
        let (sender, reads) = sync_channel(PIECE / READ_BYTES);
        std::thread::spawn(move || {
            let mut buffer = vec![0; READ_BYTES];
            loop {
                let read = input.read(&mut buffer);
                if matches!(read, Ok(0))
                    || sender.send(read.map(|length| buffer[..length].to_vec())).is_err()
                {
                    return;
                }
            }
        });
        for () in wanted {
            let arrived = reads.iter().take(1).chain(reads.try_iter()).take(PIECE / READ_BYTES);
            let piece = arrived
                .collect::<io::Result<Vec<_>>>()
                .map_err(|error| local_error(format!("cannot read the input: {error}")))?;
            self.send(&Request::Input(piece.concat()))?;
        }
        Ok(())
    }
}
