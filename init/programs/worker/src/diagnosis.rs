//! The processes that answer an operator with a [stream](kodo_processes::streams).
//!
//! Each runs only while it has a task. A slow reader slows the task down, and one that leaves ends
//! it.

pub(crate) mod capture;
pub(crate) mod connections;
pub(crate) mod net_test;
pub(crate) mod run;
mod sockets;
#[cfg(test)]
mod tests;

use std::io::{self, BufWriter, Write};
use std::os::fd::OwnedFd;
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use kodo_api::Line;
use kodo_processes::channel::{Incoming, Link};
use kodo_processes::streams::{PART, StreamReply};
use kodo_sys::Result;
use kodo_sys::seqpacket::Channel;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The interval at which a process checks whether its tasks have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval of a stream's signs of life.
const PROGRESS: Duration = Duration::from_secs(1);

/// The channel of a task that is neither accepted nor refused yet.
struct PendingStream {
    link: Link,
    /// What came with the task.
    attached: Option<OwnedFd>,
}

/// The bytes of an accepted stream.
struct StreamWriter(Channel);

impl Write for StreamWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(PART)];
        self.0.send_waiting(part, None).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl PendingStream {
    fn refuse(mut self, why: String) -> Result<()> {
        self.link.send(&StreamReply::Refused(why))
    }

    fn accept(mut self) -> Result<BufWriter<StreamWriter>> {
        self.link.send(&StreamReply::Accepted)?;
        Ok(BufWriter::with_capacity(PART, StreamWriter(Channel::from_fd(self.link.into_fd()))))
    }

    /// Accepts the task, and writes the lines of `work`, and then its end or its error.
    fn write_lines(self, work: impl FnOnce(&mut JsonLines) -> Result<()>) -> Result<()> {
        let mut lines =
            JsonLines { out: self.accept()?, items: 0, examined: 0, flushed_at: Instant::now() };
        let last = work(&mut lines)
            .map_or_else(|error| Line::Error(error.to_string()), |()| Line::End(lines.items));
        lines.write::<()>(&last)?;
        lines.out.flush()
    }
}

/// A stream of JSON.
struct JsonLines {
    out: BufWriter<StreamWriter>,
    items: u64,
    examined: u64,
    flushed_at: Instant,
}

impl JsonLines {
    fn write<T: Serialize>(&mut self, line: &Line<T>) -> Result<()> {
        serde_json::to_writer(&mut self.out, line)?;
        self.out.write_all(b"\n")
    }

    fn write_item(&mut self, item: &impl Serialize) -> Result<()> {
        self.items += 1;
        self.write(&Line::Item(item))
    }

    /// Counts an examined entry, whether it is listed or not, and reports the progress if that is
    /// due.
    fn count_examined(&mut self) -> Result<()> {
        self.examined += 1;
        // Reading the clock is a system call on some machines.
        if self.examined.is_multiple_of(32) && self.flushed_at.elapsed() >= PROGRESS {
            self.write::<()>(&Line::Progress(self.examined))?;
            self.out.flush()?;
            self.flushed_at = Instant::now();
        }
        Ok(())
    }
}

/// Receives a task on `channel`, and runs `work` on it.
fn run_task<T: DeserializeOwned>(
    channel: OwnedFd,
    work: impl FnOnce(&T, PendingStream) -> Result<()>,
) -> Result<()> {
    let mut link = Link::from(channel);
    let (task, attached) = link.expect()?;
    work(&task, PendingStream { link, attached })
}

/// Runs each task in a thread, and returns when all have ended. The reader sees an error as a cut
/// stream.
fn serve<T: DeserializeOwned>(
    mut pid1: Link,
    most: usize,
    work: impl Fn(&T, PendingStream) -> Result<()> + Sync,
) -> Result<()> {
    std::thread::scope(|scope| {
        let mut tasks = Vec::<ScopedJoinHandle<'_, _>>::new();
        loop {
            if !pid1.is_readable_within(Some(POLL_INTERVAL))? {
                if tasks.iter().all(ScopedJoinHandle::is_finished) {
                    return Ok(());
                }
                continue;
            }
            match pid1.receive_one::<bool>()? {
                Incoming::Message(_, Some(channel)) => {
                    tasks.retain(|task| !task.is_finished());
                    if tasks.len() < most {
                        tasks.push(
                            std::thread::Builder::new()
                                .spawn_scoped(scope, || run_task(channel, &work))?,
                        );
                    } else {
                        let _ = run_task(channel, |_: &T, mut stream| {
                            stream.link.send(&StreamReply::Busy)
                        });
                    }
                }
                Incoming::Message(_, None) | Incoming::Ping => {}
                Incoming::Closed => return Ok(()),
            }
        }
    })
}
