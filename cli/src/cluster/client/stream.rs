//! Streamed responses, which time out when the node stops sending.

use std::io::{self, BufRead as _, BufReader, Cursor, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use kodo_api::Line;
use serde::de::DeserializeOwned;

use super::{Client, RequestError};
use crate::error::Error;

/// A stream has a sign of life every second, unless its node is overloaded.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);
const CHUNK_BYTES: usize = 64 << 10;

/// The body of an answer. A thread reads it, because the HTTP client has no limit for a single
/// read.
pub(crate) struct Stream {
    parts: Receiver<io::Result<Vec<u8>>>,
    part: Cursor<Vec<u8>>,
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64 {
            self.part = Cursor::new(match self.parts.recv_timeout(IDLE_TIMEOUT) {
                Ok(part) => part?,
                Err(RecvTimeoutError::Disconnected) => Vec::new(),
                Err(RecvTimeoutError::Timeout) => {
                    return Err(io::Error::other("the node has fallen silent"));
                }
            });
        }
        self.part.read(buffer)
    }
}

impl Client {
    /// Sends a request, and returns its response as a stream. A thread reads the response, so that
    /// the caller can time out if the node stops sending.
    pub(crate) fn stream(
        &self,
        method: &'static str,
        path: &str,
        body: Vec<u8>,
    ) -> Result<Stream, RequestError> {
        let client = Client { streams: true, ..self.clone() };
        let path = path.to_owned();
        let (opened_sender, opened_receiver) = sync_channel(1);
        let (sender, parts) = sync_channel(4);
        std::thread::spawn(move || {
            let opened = client.request(method, &path, &body).and_then(|(node, mut answer)| {
                match answer.stream.take() {
                    Some(stream) => Ok(Some(stream.into_reader())),
                    None => answer.read(node).map(|()| None),
                }
            });
            let mut reader = match opened {
                Ok(reader) => opened_sender.send(Ok(())).ok().and(reader)?,
                Err(failure) => return opened_sender.send(Err(failure)).ok(),
            };
            let mut buffer = vec![0; CHUNK_BYTES];
            loop {
                match reader.read(&mut buffer) {
                    Ok(0) => return None,
                    Ok(length) => sender.send(Ok(buffer[..length].to_vec())).ok()?,
                    Err(error) => return sender.send(Err(error)).ok(),
                }
            }
        });
        let timed_out = |_| {
            RequestError::Unreachable(
                self.nodes.iter().map(|node| (node.clone(), "timeout".to_owned())).collect(),
            )
        };
        opened_receiver
            .recv_timeout(IDLE_TIMEOUT)
            .map_err(timed_out)?
            .map(|()| Stream { parts, part: Cursor::default() })
    }
}

impl Stream {
    /// Parses the stream as lines of JSON, and calls `each` for every item and progress report.
    /// Fails if the node reports an error, or if the end marker is missing.
    pub(crate) fn lines<T: DeserializeOwned>(
        self,
        node: &str,
        mut each: impl FnMut(Line<T>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let incomplete = |why: &dyn std::fmt::Display| {
            Error::unknown(format!("the answer of {node} is incomplete: {why}")).hint("kodo status")
        };
        for line in BufReader::new(self).lines() {
            match serde_json::from_str(&line.map_err(|why| incomplete(&why))?)
                .map_err(|why| incomplete(&why))?
            {
                Line::End(_) => return Ok(()),
                Line::Error(why) => {
                    return Err(Error::refused(format!("{node} has failed: {why}")));
                }
                line => each(line)?,
            }
        }
        Err(incomplete(&"it was cut off"))
    }
}
