//! The node's end of `kodo run`: opens the sealed requests, and seals the command's output.
//!
//! The svc helper starts the command, and passes its pipes here. The task that opens a session
//! lasts as long as the command. Each later request is a short task of its own.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Error, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kodo_config::cluster::{Cluster, Node};
use kodo_engine::Key;
use kodo_node::io::Exit;
use kodo_processes::channel::{Link, memory};
use kodo_processes::streams::{RunTask, StreamReply};
use kodo_processes::svc::{RunEvent, RunOrder};
use kodo_sealed::run::{self, Event, LARGEST, Request};
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::{Result, machine, seqpacket};

use super::{PROGRESS, PendingStream, StreamWriter};

/// The maximum number of concurrent commands. Each can occupy three tasks: its event stream, a
/// blocked write to its input, and one more request.
const SESSIONS: usize = 8;
/// Time in which a session must prove by a second request that it is not a replay.
const PROOF_TIMEOUT: Duration = Duration::from_secs(60);
/// The poller's key for the channel to the svc helper. The keys of the output pipes are 1 (stdout)
/// and 2 (stderr).
const SVC: u64 = 0;

/// Derives the keys that seal `kodo run` messages. Returns `None` if no service has a root.
pub(crate) fn keys(cluster: &Cluster, _: &Node) -> Option<Vec<Key>> {
    let has_root = cluster.services.iter().any(|service| service.kind.root().is_some());
    has_root.then(|| cluster.keys.iter().map(run::key).collect())
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let (keys, _) = pid1.expect()?;
    let server =
        RunServer { keys, pid1: Mutex::new(pid1.try_clone()?), sessions: Mutex::default() };
    super::serve(pid1, 3 * SESSIONS, |task, stream| server.serve(task, stream))
}

struct RunServer {
    keys: Vec<Key>,
    pid1: Mutex<Link>,
    /// The open sessions, keyed by the serial number that each expects in its next request.
    sessions: Mutex<BTreeMap<u64, Arc<RunSession>>>,
}

struct RunSession {
    key: Key,
    /// The serial number of the next event, and the stream.
    events: Mutex<(u64, BufWriter<StreamWriter>)>,
    svc: Mutex<SvcChannel>,
    input: Mutex<Option<File>>,
}

/// Both ends of the channel to the svc helper.
struct SvcChannel {
    /// `None` once the session has ended.
    ours: Option<Link>,
    /// The helper's end, until it is sent to PID 1.
    theirs: Option<OwnedFd>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RunServer {
    /// Unseals one request, and either opens a session or applies the request to its session.
    fn serve(&self, RunTask { operator }: &RunTask, mut stream: PendingStream) -> Result<()> {
        let sealed = memory::content(
            stream.attached.take().ok_or(std::io::ErrorKind::InvalidInput)?,
            LARGEST + 8,
        )?;
        let Some((key, (serial, request))) =
            self.keys.iter().find_map(|key| Some((key, Request::open(&sealed, key)?)))
        else {
            return stream.link.send(&StreamReply::WrongKey);
        };
        drop(sealed);
        if let Request::Open(first_event) = request {
            return self.open(key, first_event, stream);
        }
        let mut sessions = lock(&self.sessions);
        let session = sessions.remove(&serial);
        sessions.extend(session.clone().map(|session| (serial.wrapping_add(1), session)));
        drop(sessions);
        // An error is ignored, because the client learns the result from the event stream. A
        // replayed request finds no session, because the serial number has advanced.
        drop(stream.accept());
        let Some(session) = session else { return Ok(()) };
        match request {
            Request::Open(_) => Ok(()),
            Request::Reserve(service) => {
                let channel = lock(&session.svc).theirs.take();
                lock(&self.pid1).send_with(&service, channel.as_ref().map(OwnedFd::as_fd))
            }
            Request::Start(words) => {
                session.send_to_svc(&RunOrder::Start { operator: operator.clone(), words })
            }
            Request::Input(bytes) => {
                let Some(mut pipe) = lock(&session.input).take() else { return Ok(()) };
                if bytes.is_empty() {
                    return session.send_to_svc(&RunOrder::EndInput);
                }
                pipe.write_all(&bytes)?;
                session.await_input(pipe)
            }
        }
    }

    /// Opens a session, and relays its events to `stream` until it ends. `first_event` is the
    /// serial number of the first event.
    fn open(&self, key: &Key, first_event: u64, mut stream: PendingStream) -> Result<()> {
        if lock(&self.sessions).len() >= SESSIONS {
            return stream.link.send(&StreamReply::Busy);
        }
        let (ours, theirs) = seqpacket::pair()?;
        let svc = Link::new(ours);
        let first_request = u64::from_le_bytes(machine::random()?);
        let session = Arc::new(RunSession {
            key: key.clone(),
            events: Mutex::new((first_event, stream.accept()?)),
            svc: Mutex::new(SvcChannel {
                ours: Some(svc.try_clone()?),
                theirs: Some(theirs.into()),
            }),
            input: Mutex::default(),
        });
        lock(&self.sessions).insert(first_request, Arc::clone(&session));
        let relayed = session.send(&Event::Opened(first_request)).and_then(|()| session.relay(svc));
        lock(&self.sessions).retain(|_, other| !Arc::ptr_eq(other, &session));
        // Closing the channel stops the command, even while a task is blocked writing its input.
        *lock(&session.svc) = SvcChannel { ours: None, theirs: None };
        relayed
    }
}

impl RunSession {
    fn send(&self, event: &Event) -> Result<()> {
        let (serial, stream) = &mut *lock(&self.events);
        stream.write_all(
            &event.seal(&self.key, *serial, machine::random()?).map_err(Error::other)?,
        )?;
        *serial = serial.wrapping_add(1);
        stream.flush()
    }

    fn send_to_svc(&self, order: &RunOrder) -> Result<()> {
        lock(&self.svc).ours.as_mut().map_or(Ok(()), |svc| svc.send(order))
    }

    /// Stores the command's input pipe, and asks the client for more input.
    fn await_input(&self, pipe: File) -> Result<()> {
        *lock(&self.input) = Some(pipe);
        self.send(&Event::WantsInput)
    }

    /// Sends events until the command has ended and its output is complete.
    fn relay(&self, mut svc: Link) -> Result<()> {
        let poller = Poller::new()?;
        let mut ready = EventBuffer::new();
        let began = Instant::now();
        poller.add(&svc, SVC, Interest::Read)?;
        let mut pipes = BTreeMap::<u64, File>::new();
        let mut ended = None;
        let mut buffer = vec![0; 64 << 10];
        while began.elapsed() < PROOF_TIMEOUT || lock(&self.svc).theirs.is_none() {
            if let Some(result) = ended.take_if(|_| pipes.is_empty()) {
                return self.send(&Event::Ended(result));
            }
            poller.wait(&mut ready, Some(PROGRESS))?;
            if ready.iter().next().is_none() {
                self.send(&Event::Waiting)?;
            }
            for wake in ready.iter() {
                if let Some(pipe) = pipes.get_mut(&wake.key) {
                    match pipe.read(&mut buffer)? {
                        0 => pipes.remove(&wake.key).map_or(Ok(()), |pipe| poller.remove(pipe))?,
                        length if wake.key == 1 => {
                            self.send(&Event::Output(buffer[..length].to_vec()))?;
                        }
                        length => self.send(&Event::Errors(buffer[..length].to_vec()))?,
                    }
                    continue;
                }
                match svc.receive()? {
                    Some((RunEvent::Ready, _)) => self.send(&Event::Ready)?,
                    Some((RunEvent::Pipe(0), Some(pipe))) => self.await_input(pipe.into())?,
                    Some((RunEvent::Pipe(number), Some(pipe))) => {
                        poller.add(&pipe, number.into(), Interest::Read)?;
                        pipes.insert(number.into(), pipe.into());
                    }
                    Some((RunEvent::Ended(result), _)) => ended = Some(result.map(status)),
                    _ => ended = Some(Err("was refused: the node has no such service".to_owned())),
                }
                if ended.is_some() {
                    poller.remove(&svc)?;
                }
            }
        }
        Ok(())
    }
}

/// Converts `exit` to an exit status as a shell does: a signal becomes 128 plus its number.
fn status(exit: Exit) -> u8 {
    let status = match exit {
        Exit::Code(code) => code,
        Exit::Signal(signal) => 128 + signal,
    };
    u8::try_from(status).unwrap_or(u8::MAX)
}
