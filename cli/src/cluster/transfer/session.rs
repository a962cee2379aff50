//! The sealed requests of one export or import.

use std::io::{Read, Write};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use kodo_api::{Bytes, Direction, VOLUME_ARCHIVE};
use kodo_config::Cluster;
use kodo_engine::Key;
use kodo_sealed::archive::{self, Answer, PIECE, Plan, Request, Summary};
use kodo_sys::machine::random;

use crate::cluster::client::{Client, RequestError};
use crate::error::{Error, Kind};
use crate::output::terminal::Progress;

/// Pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(100);
/// A request is repeated for so long if its connection fails. The node waits as long for the next.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Without a known size, progress is shown in steps of so many bytes.
const PROGRESS_STEP_BYTES: u64 = 64 << 20;
/// Without data for this long, an import sends an empty piece, so that the node goes on waiting.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// The requests of one transfer.
pub(crate) struct Session<'a> {
    client: &'a Client,
    volume: &'a str,
    direction: Direction,
    plan: Plan,
    key: Key,
    /// The serial number from which requests count.
    first: u64,
    /// The number of the next request.
    number: u64,
}

impl<'a> Session<'a> {
    pub(crate) fn new(
        client: &'a Client,
        cluster: &Cluster,
        volume: &'a str,
        direction: Direction,
        plan: Plan,
    ) -> Session<'a> {
        let key = archive::key(&cluster.keys[0]);
        Session { client, volume, direction, plan, key, first: 0, number: 0 }
    }

    /// Runs a transfer. If it fails on this host, the node is told, so that it need not wait.
    pub(crate) fn run(
        &mut self,
        transfer: impl FnOnce(&mut Self) -> Result<Summary, Error>,
    ) -> Result<Summary, Error> {
        let answer = u64::from_le_bytes(random().map_err(Error::refused)?);
        let hello = Request::Hello { answer, volume: self.volume.to_owned() };
        let Answer::Session(first) = self.exchange(&hello, [0, answer])? else {
            return Err(unexpected_answer());
        };
        self.first = first;
        self.prepare().and_then(|()| transfer(self)).inspect_err(|error| {
            if error.kind != Kind::Unknown {
                let _ = self.request(&Request::Cancel);
            }
        })
    }

    /// Sends the plan to the node, unless it is the default plan.
    fn prepare(&mut self) -> Result<(), Error> {
        if self.plan == Plan::default() {
            return Ok(());
        }
        if self.plan.in_place {
            eprintln!("stopping the services, and erasing the old files");
        }
        let answer =
            self.request(&Request::Prepare(self.plan.clone())).map_err(|error| {
                match self.number {
                    1 => error.hint(
                        "nodes of 0.5.0 can only export or import all files, beside the old ones",
                    ),
                    _ => error,
                }
            })?;
        if answer == Answer::Written { Ok(()) } else { Err(unexpected_answer()) }
    }

    /// Lists the volume's files. The direction must be that of an export.
    pub(super) fn list(mut self) -> Result<Vec<u8>, Error> {
        let mut list = Vec::new();
        self.run(|session| {
            loop {
                match session.request(&Request::List)? {
                    Answer::Piece { bytes, .. } => list.extend(bytes),
                    Answer::Done(summary) => return Ok(summary),
                    _ => return Err(unexpected_answer()),
                }
            }
        })?;
        Ok(list)
    }

    /// Writes the volume's archive to `out`. With `stop`, the services are stopped meanwhile.
    pub(crate) fn download(&mut self, stop: bool, out: &mut impl Write) -> Result<Summary, Error> {
        let write_error = |error| Error::refused(format!("cannot write the archive: {error}"));
        let mut meter = ProgressMeter::new();
        loop {
            match self.request(&Request::Read { stop })? {
                Answer::Piece { bytes, total } => {
                    out.write_all(&bytes).map_err(write_error)?;
                    meter.add(bytes.len(), Some(total));
                }
                Answer::Done(summary) => return out.flush().map(|()| summary).map_err(write_error),
                _ => return Err(unexpected_answer()),
            }
        }
    }

    /// Sends an archive, and has the node replace the volume's files. `size` is for the progress.
    pub(crate) fn upload(
        &mut self,
        mut input: impl Read + Send + 'static,
        size: Option<u64>,
    ) -> Result<Summary, Error> {
        let (sender, pieces) = sync_channel(1);
        thread::spawn(move || {
            loop {
                let mut piece = Vec::with_capacity(PIECE);
                let read = input.by_ref().take(PIECE as u64).read_to_end(&mut piece);
                if matches!(read, Ok(0)) || sender.send(read.map(|_| piece)).is_err() {
                    return;
                }
            }
        });
        let mut meter = ProgressMeter::new();
        loop {
            let piece = match pieces.recv_timeout(KEEP_ALIVE) {
                Ok(piece) => piece
                    .map_err(|error| Error::refused(format!("cannot read the archive: {error}")))?,
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => break,
            };
            let length = piece.len();
            self.write(piece)?;
            meter.add(length, size);
        }
        drop(meter);
        self.replace()
    }

    /// Keeps an import open while `work` has the backup program write its files.
    pub(crate) fn receive_from_backup(
        &mut self,
        work: impl FnOnce() -> Result<(), Error> + Send + 'static,
    ) -> Result<Summary, Error> {
        // The node accepts a piece only when it is ready for the files.
        self.write(Vec::new())?;
        let (sender, ended) = sync_channel(1);
        thread::spawn(move || sender.send(work()));
        loop {
            match ended.recv_timeout(KEEP_ALIVE) {
                Err(RecvTimeoutError::Timeout) => self.write(Vec::new())?,
                result => break result.map_err(|_| unexpected_answer())??,
            }
        }
        self.replace()
    }

    fn write(&mut self, piece: Vec<u8>) -> Result<(), Error> {
        if self.request(&Request::Write(piece))? == Answer::Written {
            Ok(())
        } else {
            Err(unexpected_answer())
        }
    }

    /// Has the node replace the volume's files by the uploaded ones.
    fn replace(&mut self) -> Result<Summary, Error> {
        eprintln!("replacing the files");
        match self.request(&Request::Replace) {
            Ok(Answer::Done(summary)) => Ok(summary),
            Ok(_) => Err(unexpected_answer()),
            Err(error) if error.kind == Kind::Unknown && !self.plan.in_place => Err(error
                .followed_by(
                    "The volume has either all old or all new files. Repeat the command.",
                )),
            Err(error) => Err(error),
        }
    }

    /// Sends a request, and repeats it for as long as the node answers `Wait`.
    fn request(&mut self, request: &Request) -> Result<Answer, Error> {
        loop {
            match self.exchange(request, [self.first.wrapping_add(self.number); 2])? {
                Answer::Wait => sleep(PAUSE),
                Answer::Failed(why) => {
                    let direction = self.direction.to_string();
                    let what = if self.plan.from_backup { "restore" } else { &direction };
                    return Err(Error::refused(format!("the {what} failed: {why}")));
                }
                answer => return Ok(answer),
            }
        }
    }

    /// One request and its answer, with their serial numbers.
    fn exchange(
        &mut self,
        request: &Request,
        [request_serial, answer_serial]: [u64; 2],
    ) -> Result<Answer, Error> {
        let nonce = random().map_err(Error::refused)?;
        let sealed =
            request.seal(&self.key, request_serial, nonce).map_err(|_| unexpected_answer())?;
        let Session { volume, direction, number, .. } = self;
        let path =
            format!("{VOLUME_ARCHIVE}?volume={volume}&direction={direction}&number={number}");
        let begun = Instant::now();
        let answer = loop {
            match self.client.bytes("POST", &path, &sealed) {
                Err(RequestError::Uncertain(..) | RequestError::Unreachable(_))
                    if begun.elapsed() < RETRY_TIMEOUT =>
                {
                    sleep(PAUSE);
                }
                answer => break answer?,
            }
        };
        self.number += 1;
        Answer::open(answer, &self.key, answer_serial).ok_or_else(unexpected_answer)
    }
}

fn unexpected_answer() -> Error {
    Error::unknown("the node's answer is damaged, or does not fit the request")
}

/// Shows how many bytes are done.
struct ProgressMeter {
    progress: Progress,
    begun: Instant,
    done: u64,
}

impl ProgressMeter {
    fn new() -> ProgressMeter {
        ProgressMeter { progress: Progress::new(), begun: Instant::now(), done: 0 }
    }

    fn add(&mut self, bytes: usize, total: Option<u64>) {
        self.done += bytes as u64;
        let text = match total.map(|total| total.max(1)) {
            Some(total) => {
                // In steps of 5 %.
                format!("{} % of {}", (self.done * 20 / total).min(20) * 5, Bytes(total))
            }
            None => Bytes(self.done / PROGRESS_STEP_BYTES * PROGRESS_STEP_BYTES).to_string(),
        };
        self.progress.say(&text, self.begun.elapsed());
    }
}
