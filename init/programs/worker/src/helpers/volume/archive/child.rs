//! The process of one export or import. It opens the operator's requests and seals the answers.
//!
//! Its root has a view of the volume, which it can only read, or is the workplace of an import. A
//! second thread does the work on the disk, so that each request is answered in time.

use std::fs::{self, File};
use std::io::{self, BufWriter, Cursor, ErrorKind, Read, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kodo_api::Direction;
use kodo_engine::Key;
use kodo_processes::channel::Link;
use kodo_processes::channel::memory::content;
use kodo_sealed::archive::{Answer, LARGEST, NEW, PIECE, Paths, Plan, Request, Summary};
use kodo_sys::confine::FileAccessRights;
use kodo_sys::{Result, durable, machine, mount};
use serde::{Deserialize, Serialize};

use super::{pack, unpack};
use crate::helpers::volume::Outcome;
use crate::helpers::volume::durable::obstacle;

/// The directory in the root of an export where the helper shows the volume's files.
pub(super) const FILES: &str = "files";
/// Time that a request waits for the disk before it is answered with `Wait`.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Characters of a reason for a failure, which may quote an archive.
const MAX_REASON: usize = 240;

/// The first message to the child.
#[derive(Serialize, Deserialize)]
pub(super) struct Setup {
    pub(super) volume: String,
    pub(super) direction: Direction,
    pub(super) keys: Vec<Key>,
    pub(super) durable: Vec<String>,
}

/// Each further message. The attached memory has the request, and gets the answer.
#[derive(Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) number: u64,
    pub(super) stage: HelperStage,
}

/// What the helper has done for the transfer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HelperStage {
    /// The services are down.
    pub(super) is_held: bool,
    /// The files of an export can be read, or those that an import replaces in place are erased.
    pub(super) prepared: Option<Outcome>,
    pub(super) replaced: Option<Outcome>,
}

/// What the transfer needs of the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ChildNeed {
    /// Nothing: there was only a `Hello`, which may be a replay.
    Unproven,
    Nothing,
    /// Take note of this plan. If it is in place, hold the services down and erase the old files.
    Prepare(Plan),
    /// Show the files as they are: it only lists them.
    List,
    /// Show a snapshot of the files.
    Snapshot,
    /// Show the files as they are, and hold the services down.
    Hold,
    /// Hold them, and replace the files.
    Replace,
    /// Nothing any more.
    End(Outcome),
}

/// The reply to a [`Step`]. The error says why its request has no answer.
pub(super) type Reply = Outcome<ChildNeed>;

pub(crate) fn run(mut parent: Link) -> Result<()> {
    let Some((setup, _)) = parent.receive::<Setup>()? else { return Ok(()) };
    let access = if setup.direction == Direction::Import {
        FileAccessRights::Write
    } else {
        FileAccessRights::Read
    };
    kodo_processes::spawn::jail(access)?;
    let mut session = Session::new(setup, "/".into());
    while let Some((step, Some(memory))) = parent.receive::<Step>()? {
        let request = content(memory.try_clone()?, LARGEST)?;
        let answer = session.exchange(&step, request);
        if let Ok(answer) = &answer {
            let memory = File::from(memory);
            memory.set_len(0)?;
            memory.write_all_at(answer, 0)?;
        }
        parent.send::<Reply>(&answer.map(|_| session.need.clone()))?;
    }
    session.close();
    Ok(())
}

/// One transfer.
pub(super) struct Session {
    setup: Setup,
    root: PathBuf,
    /// The operator's key, and the serial number from which requests count.
    agreed: Option<(Key, u64)>,
    /// The number of the last request and its sealed answer, in case it is repeated.
    last: (u64, Vec<u8>),
    plan: Plan,
    worker: Option<Worker>,
    /// The worker's result. The transfer's result also depends on the helper.
    worker_result: Option<Outcome<Summary>>,
    /// Removes what an import has left.
    cleaner: Option<JoinHandle<()>>,
    pub(super) need: ChildNeed,
}

/// The thread that works on the disk.
struct Worker {
    thread: JoinHandle<()>,
    events: Receiver<WorkerEvent>,
    /// The way for the pieces of an import, until the last one.
    pieces: Option<Sender<Vec<u8>>>,
}

#[derive(Clone, Copy)]
enum Work {
    Export,
    List,
    Import,
}

enum WorkerEvent {
    /// A piece of an export, and the size of the archive.
    Piece(Vec<u8>, u64),
    /// An import needs its next piece.
    NeedsPiece,
    Ended(Result<Summary>),
}

impl Session {
    pub(super) fn new(setup: Setup, root: PathBuf) -> Session {
        Session {
            setup,
            root,
            agreed: None,
            last: (0, Vec::new()),
            plan: Plan::default(),
            worker: None,
            worker_result: None,
            cleaner: None,
            need: ChildNeed::Unproven,
        }
    }

    /// Returns the sealed answer to a sealed request.
    pub(super) fn exchange(&mut self, step: &Step, sealed: Vec<u8>) -> Outcome<Vec<u8>> {
        let Some((key, first)) = self.agreed.clone() else { return self.handle_hello(&sealed) };
        let serial = first.wrapping_add(step.number);
        let foreign = || "the request is damaged, or belongs to another transfer".to_owned();
        let request = Request::open(sealed, &key, serial).ok_or_else(foreign)?;
        if step.number == self.last.0 + 1 && !matches!(self.need, ChildNeed::End(_)) {
            let answer = self.answer(request, &step.stage).unwrap_or_else(|why| {
                let printable = why.chars().map(|c| if c.is_control() { '?' } else { c });
                Answer::Failed(printable.take(MAX_REASON).collect())
            });
            match &answer {
                Answer::Done(_) => self.end(Ok(())),
                Answer::Failed(why) => self.end(Err(why.clone())),
                _ => {}
            }
            self.last = (step.number, seal(&answer, &key, serial)?);
        }
        (step.number == self.last.0).then(|| self.last.1.clone()).ok_or_else(foreign)
    }

    /// Opens the operator's first request, and agrees on a key and the first serial number.
    fn handle_hello(&mut self, sealed: &[u8]) -> Outcome<Vec<u8>> {
        let open = |key: &Key| Some((key.clone(), Request::open(sealed.to_vec(), key, 0)?));
        match self.setup.keys.iter().find_map(open) {
            Some((key, Request::Hello { answer, volume })) if volume == self.setup.volume => {
                let first =
                    machine::random().map(u64::from_le_bytes).map_err(|error| error.to_string())?;
                self.agreed = Some((key.clone(), first));
                seal(&Answer::Session(first), &key, answer)
            }
            _ => Err("this node does not have the key of that cluster file".to_owned()),
        }
    }

    /// Carries out one request as far as the helper's `stage` allows, and records what the helper
    /// must do next.
    fn answer(&mut self, request: Request, stage: &HelperStage) -> Outcome<Answer> {
        stage.prepared.clone().transpose()?;
        let is_prepared = stage.prepared.is_some();
        match (self.setup.direction, request) {
            (direction, Request::Prepare(plan)) if self.worker.is_none() => {
                let plan =
                    Plan { in_place: plan.in_place && direction == Direction::Import, ..plan };
                self.need = ChildNeed::Prepare(plan.clone());
                self.plan = plan;
                Ok(if self.plan.in_place && !is_prepared { Answer::Wait } else { Answer::Written })
            }
            (Direction::Export, Request::Read { stop }) => {
                self.need = if stop { ChildNeed::Hold } else { ChildNeed::Snapshot };
                if is_prepared && (stage.is_held || !stop) {
                    self.next_piece(Work::Export)
                } else if self.worker.is_none() {
                    Ok(Answer::Wait)
                } else {
                    Err("the services did not stay down".to_owned())
                }
            }
            (Direction::Export, Request::List) => {
                self.need = ChildNeed::List;
                if is_prepared { self.next_piece(Work::List) } else { Ok(Answer::Wait) }
            }
            (Direction::Import, Request::Write(bytes)) => {
                self.need = ChildNeed::Nothing;
                Ok(if self.feed_import(Some(bytes))? { Answer::Written } else { Answer::Wait })
            }
            (Direction::Import, Request::Replace) => {
                if let Some((worker_result, replaced)) =
                    self.worker_result.clone().zip(stage.replaced.clone())
                {
                    return replaced.and(worker_result).map(Answer::Done);
                }
                if self.worker_result.is_none() {
                    self.feed_import(None)?;
                }
                self.need = if self.worker_result.is_some() {
                    ChildNeed::Replace
                } else {
                    ChildNeed::Nothing
                };
                Ok(Answer::Wait)
            }
            (_, Request::Cancel) => Err("`kodo` cancelled it".to_owned()),
            _ => Err("the request does not fit the transfer".to_owned()),
        }
    }

    fn next_piece(&mut self, work: Work) -> Outcome<Answer> {
        if let Some(result) = self.worker_result.clone() {
            return result.map(Answer::Done);
        }
        match self.next_worker_event(work)? {
            Some(WorkerEvent::Piece(bytes, total)) => return Ok(Answer::Piece { bytes, total }),
            // The helper checks the snapshot once more before the next request.
            Some(WorkerEvent::Ended(result)) => {
                self.worker_result = Some(result.map_err(|why| why.to_string()));
            }
            Some(WorkerEvent::NeedsPiece) | None => {}
        }
        Ok(Answer::Wait)
    }

    /// Gives an import its next piece, or the end of its input. False if it does not need that yet.
    fn feed_import(&mut self, piece: Option<Vec<u8>>) -> Outcome<bool> {
        match (self.next_worker_event(Work::Import)?, self.worker.as_mut()) {
            (Some(WorkerEvent::NeedsPiece), Some(worker)) => {
                match piece.zip(worker.pieces.as_ref()) {
                    // If the worker has failed meanwhile, its next event is the reason.
                    Some((piece, pieces)) => drop(pieces.send(piece)),
                    None => worker.pieces = None,
                }
                return Ok(true);
            }
            (Some(WorkerEvent::Ended(Ok(summary))), _) => self.worker_result = Some(Ok(summary)),
            (Some(WorkerEvent::Ended(Err(error))), _) if self.plan.in_place => {
                return Err(error.to_string());
            }
            (Some(WorkerEvent::Ended(Err(error))), _) => {
                return Err(format!("{error}. The volume's files are unchanged"));
            }
            _ => {}
        }
        Ok(false)
    }

    /// Returns the worker's next event, if it comes soon. Starts the worker first.
    fn next_worker_event(&mut self, work: Work) -> Outcome<Option<WorkerEvent>> {
        let Session { root, plan, setup, .. } = self;
        let start = || Worker::start(work, root.clone(), plan.clone(), setup.durable.clone());
        match self.worker.get_or_insert_with(start).events.recv_timeout(TIMEOUT) {
            Ok(events) => Ok(Some(events)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err("the transfer has ended".to_owned()),
        }
    }

    /// Stops the worker, and then removes what an import has left: its own files, or the old ones.
    fn end(&mut self, result: Outcome) {
        self.need = ChildNeed::End(result);
        let worker = self.worker.take().map(|worker| worker.thread);
        let root = self.root.clone();
        if self.setup.direction == Direction::Import && self.cleaner.is_none() {
            self.cleaner = Some(thread::spawn(move || {
                worker.into_iter().for_each(|thread| drop(thread.join()));
                // The next import or mount tries again.
                let _ = clear_directory(&root);
            }));
        }
    }

    pub(super) fn close(mut self) {
        self.end(Ok(()));
        self.cleaner.into_iter().for_each(|thread| drop(thread.join()));
    }
}

fn seal(answer: &Answer, key: &Key, serial: u64) -> Outcome<Vec<u8>> {
    let nonce = machine::random().map_err(|error| error.to_string())?;
    answer.seal(key, serial, nonce).map_err(|_| "the answer is too long".to_owned())
}

fn clear_directory(directory: &Path) -> Result<()> {
    fs::read_dir(directory)?.try_for_each(|entry| fs::remove_dir_all(entry?.path()))
}

impl Worker {
    fn start(work: Work, root: PathBuf, plan: Plan, durable: Vec<String>) -> Worker {
        let (sender, events) = sync_channel(1);
        let (pieces, input) = channel();
        let thread = thread::spawn(move || {
            let report =
                |events| sender.send(events).map_err(|_| io::Error::from(ErrorKind::BrokenPipe));
            let result = match work {
                Work::Export => export(&root.join(FILES), &plan.paths, report),
                Work::List => {
                    let pieces = PieceWriter(|piece| report(WorkerEvent::Piece(piece, 0)));
                    let out = BufWriter::with_capacity(PIECE, pieces);
                    pack::list(&root.join(FILES), &plan.paths, out)
                }
                Work::Import => {
                    let next = || report(WorkerEvent::NeedsPiece).map(|()| input.recv().ok());
                    let input = PieceReader { next: Some(next), piece: Cursor::default() };
                    import(&root, &plan, &durable, input)
                }
            };
            // Nobody waits for the result of a cancelled transfer.
            let _ = report(WorkerEvent::Ended(result));
        });
        Worker { thread, events, pieces: Some(pieces) }
    }
}

/// Packs files below `root` into an archive, and passes it to `report` piece by piece, each with
/// the estimated total size.
fn export(
    root: &Path,
    paths: &Paths,
    report: impl Fn(WorkerEvent) -> Result<()>,
) -> Result<Summary> {
    let total = pack::size(root, paths)?;
    let pieces = PieceWriter(|piece| report(WorkerEvent::Piece(piece, total)));
    pack::pack(root, paths, BufWriter::with_capacity(PIECE, pieces))
}

/// Fills a new directory below `root` with the archive's files, or waits for the backup program to
/// do so, and syncs it.
fn import(root: &Path, plan: &Plan, durable: &[String], mut input: impl Read) -> Result<Summary> {
    clear_directory(root)?;
    let new = root.join(NEW);
    fs::create_dir(&new)?;
    // Only this frees the blocks of the removed files.
    mount::sync(&new)?;
    let summary = if plan.from_backup {
        // The input is empty. It ends when the backup program has written the files.
        io::copy(&mut input, &mut io::sink())?;
        Summary { entries: pack::count(&new)?, changed: false }
    } else {
        unpack::unpack(input, &new, &plan.paths)?
    };
    // A mount skips the content of a directory that is marked already.
    for directory in durable.iter().map(Path::new) {
        if obstacle(&new, directory).is_none() && new.join(directory).exists() {
            durable::mark(&new.join(directory), true, Duration::MAX)?;
        }
    }
    mount::sync(&new)?;
    Ok(summary)
}

/// Cuts a stream into pieces.
struct PieceWriter<F>(F);

impl<F: FnMut(Vec<u8>) -> Result<()>> Write for PieceWriter<F> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        let piece = &bytes[..bytes.len().min(PIECE)];
        (self.0)(piece.to_vec()).map(|()| piece.len())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Joins pieces to a stream.
struct PieceReader<F> {
    /// Returns the next piece; `None` after the last one.
    next: Option<F>,
    piece: Cursor<Vec<u8>>,
}

impl<F: FnMut() -> Result<Option<Vec<u8>>>> Read for PieceReader<F> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        while self.piece.position() == self.piece.get_ref().len() as u64
            && let Some(next) = &mut self.next
        {
            match next()? {
                Some(piece) => self.piece = Cursor::new(piece),
                None => self.next = None,
            }
        }
        self.piece.read(buffer)
    }
}
