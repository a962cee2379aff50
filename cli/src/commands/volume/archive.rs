//! `kodo volume NAME export` and `import`: a tar archive from or to the volume's active node.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kodo_api::{Bytes, Direction, VOLUME_ARCHIVE, VolumeKind};
use kodo_engine::Key;
use kodo_sealed::archive::{self, Answer, PIECE, Request, Summary};
use kodo_sys::machine::random;

use super::deletions::{Names, describe};
use super::{Arguments, Found};
use crate::cluster::client::{Client, Failure};
use crate::cluster::groups;
use crate::error::{Error, Kind};
use crate::local::cluster_file::loaded;
use crate::output::terminal::Progress;

/// The name of standard input or output.
const PIPE: &str = "-";
/// Pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(100);
/// A request without an answer is repeated for so long. The node waits as long for the next one.
const SILENCE: Duration = Duration::from_secs(30);
/// Without a known size, progress is shown in steps of so many bytes.
const STEP: u64 = 64 << 20;

pub(super) fn run(
    asked: &Arguments,
    cluster: &Path,
    direction: Direction,
    found: &[Found],
    all_answer: bool,
) -> Result<(), Error> {
    let name = &asked.volume;
    let Some(file) = &asked.target else {
        return Err(Error::usage(format!("{direction} needs a FILE")));
    };
    if found[0].volume.kind == VolumeKind::Synced {
        return Err(Error::refused(format!("{name} is a synced directory, not a volume")));
    }
    let active = found.iter().find(|one| one.volume.mounted).ok_or_else(|| {
        if !all_answer {
            return Error::unknown(format!(
                "it is unknown where {name} is mounted, because a node did not answer"
            ))
            .hint("repeat the command; that node may be busy");
        }
        Error::refused(format!("{name} is not mounted on any of the named nodes"))
            .hint("name all nodes with --node; its group must be running")
    })?;
    let key = archive::key(&loaded(cluster).map_err(Error::invalid_file)?.keys[0]);
    let status = active.client.status()?;
    let mut session =
        Session { client: &active.client, volume: name, direction, key, first: 0, number: 0 };
    let summary = match direction {
        Direction::Export => export(&mut session, file, asked.stop),
        Direction::Import => import(&mut session, file, asked, active),
    }?;
    let Summary { entries, changed } = summary;
    eprintln!("{direction}ed {entries} files, directories and links");
    if (asked.stop || direction == Direction::Import)
        && let Some(group) = groups::group_of(&status, name)
    {
        groups::await_restart(&active.client, &active.node, group)?;
        eprintln!("{} is running again on {}", group.name, active.node);
    }
    match changed {
        true => Err(Error::refused(
            "files changed during the export: the archive is complete, but may be inconsistent",
        )
        .hint("export with --stop, or use the backup tool of the database")),
        false => Ok(()),
    }
}

/// The archive gets its name only when all of it is on the disk.
fn export(session: &mut Session<'_>, file: &str, stop: bool) -> Result<Summary, Error> {
    if file == PIPE {
        return match io::stdout().is_terminal() {
            true => Err(Error::usage("an archive is not written to a terminal")),
            false => session.run(|session| session.download(stop, &mut io::stdout().lock())),
        };
    }
    if Path::new(file).symlink_metadata().is_ok() {
        return Err(Error::usage(format!("{file} exists already, and is not overwritten")));
    }
    let partial = format!("{file}.partial");
    let unwritten = |error| Error::refused(format!("cannot write {partial}: {error}"));
    let created = File::options().write(true).create_new(true).mode(0o600).open(&partial);
    let mut out = created.map_err(unwritten)?;
    let result = session.run(|session| session.download(stop, &mut out)).and_then(|summary| {
        let directory = Path::new(".").join(file).with_file_name(".");
        let kept = out.sync_all().and_then(|()| fs::rename(&partial, file));
        kept.and_then(|()| File::open(directory)?.sync_all()).map(|()| summary).map_err(unwritten)
    });
    result.inspect_err(|_| drop(fs::remove_file(&partial)))
}

fn import(
    session: &mut Session<'_>,
    file: &str,
    asked: &Arguments,
    active: &Found,
) -> Result<Summary, Error> {
    let name = &asked.volume;
    let unread = |error| Error::usage(format!("cannot read {file}: {error}"));
    let mut input = File::open(if file == PIPE { "/dev/stdin" } else { file }).map_err(unread)?;
    let size = Some(input.metadata().map_err(unread)?.len()).filter(|size| *size > 0);
    if let Some((size, free)) = size.zip(active.volume.free).filter(|(size, free)| size > free) {
        return Err(Error::refused(format!("the archive has {}, and {name} has {} free: the old files stay until the new ones are complete", Bytes(size), Bytes(free))).hint(format!("enlarge the disks, and `kodo volume {name} grow`")));
    }
    let names = Names::of(&mut input).map_err(|why| {
        let why = why.to_string();
        Error::refused(format!(
            "{file} is not a usable tar archive: {}. The volume's files are unchanged",
            why.escape_debug()
        ))
        .hint("decompress a compressed archive first")
    })?;
    // An import must also work on a volume that cannot be read to its end.
    match session.list() {
        Ok(list) => eprint!("{}", describe(name, archive::read_list(&list), names.as_ref())),
        Err(why) => eprintln!(
            "The import deletes all files of {name}. They cannot be listed, as with nodes of 0.5.0: {}",
            why.cause
        ),
    }
    asked.confirm(&format!("Import {file}, and restart the services of {name}?"))?;
    session.run(|session| session.upload(&mut input, size))
}

/// The requests of one transfer.
struct Session<'a> {
    client: &'a Client,
    volume: &'a str,
    direction: Direction,
    key: Key,
    /// The serial number from which requests count.
    first: u64,
    /// The number of the next request.
    number: u64,
}

impl Session<'_> {
    /// Runs a transfer. If it fails on this host, the node is told, so that it need not wait.
    fn run(
        &mut self,
        transfer: impl FnOnce(&mut Self) -> Result<Summary, Error>,
    ) -> Result<Summary, Error> {
        let answer = u64::from_le_bytes(random().map_err(Error::refused)?);
        let hello = Request::Hello { answer, volume: self.volume.to_owned() };
        let Answer::Session(first) = self.exchange(&hello, [0, answer])? else {
            return Err(unexpected());
        };
        self.first = first;
        transfer(self).inspect_err(|error| {
            if error.kind != Kind::Unknown {
                let _ = self.ask(&Request::Cancel);
            }
        })
    }

    /// Lists the volume's files, in a transfer of its own.
    fn list(&self) -> Result<Vec<u8>, Error> {
        let mut session = Session { direction: Direction::Export, key: self.key.clone(), ..*self };
        let mut list = Vec::new();
        session.run(|session| {
            loop {
                match session.ask(&Request::List)? {
                    Answer::Piece { bytes, .. } => list.extend(bytes),
                    Answer::Done(summary) => return Ok(summary),
                    _ => return Err(unexpected()),
                }
            }
        })?;
        Ok(list)
    }

    fn download(&mut self, stop: bool, out: &mut impl Write) -> Result<Summary, Error> {
        let unwritten = |error| Error::refused(format!("cannot write the archive: {error}"));
        let mut meter = Meter::new();
        loop {
            match self.ask(&Request::Read { stop })? {
                Answer::Piece { bytes, total } => {
                    out.write_all(&bytes).map_err(unwritten)?;
                    meter.add(bytes.len(), Some(total));
                }
                Answer::Done(summary) => return out.flush().map(|()| summary).map_err(unwritten),
                _ => return Err(unexpected()),
            }
        }
    }

    fn upload(&mut self, input: &mut impl Read, size: Option<u64>) -> Result<Summary, Error> {
        let mut meter = Meter::new();
        loop {
            let mut piece = Vec::with_capacity(PIECE);
            let read = input.take(PIECE as u64).read_to_end(&mut piece);
            let length =
                read.map_err(|error| Error::refused(format!("cannot read the archive: {error}")))?;
            if length == 0 {
                break;
            }
            if self.ask(&Request::Write(piece))? != Answer::Written {
                return Err(unexpected());
            }
            meter.add(length, size);
        }
        meter.progress.say("replacing the files", meter.begun.elapsed());
        match self.ask(&Request::Replace) {
            Ok(Answer::Done(summary)) => Ok(summary),
            Ok(_) => Err(unexpected()),
            Err(error) if error.kind == Kind::Unknown => Err(error
                .followed_by("The volume has either all old or all new files. Repeat the import.")),
            Err(error) => Err(error),
        }
    }

    /// Repeats a request until the node has more to say than `Wait`.
    fn ask(&mut self, request: &Request) -> Result<Answer, Error> {
        loop {
            match self.exchange(request, [self.first.wrapping_add(self.number); 2])? {
                Answer::Wait => sleep(PAUSE),
                Answer::Failed(why) => {
                    return Err(Error::refused(format!("the {} failed: {why}", self.direction)));
                }
                answer => return Ok(answer),
            }
        }
    }

    /// One request and its answer, with their serial numbers.
    fn exchange(&mut self, request: &Request, [ours, theirs]: [u64; 2]) -> Result<Answer, Error> {
        let nonce = random().map_err(Error::refused)?;
        let sealed = request.seal(&self.key, ours, nonce).map_err(|_| unexpected())?;
        let Session { volume, direction, number, .. } = self;
        let path =
            format!("{VOLUME_ARCHIVE}?volume={volume}&direction={direction}&number={number}");
        let begun = Instant::now();
        let answer = loop {
            match self.client.bytes("POST", &path, &sealed) {
                Err(Failure::Uncertain(..) | Failure::Unreachable(_))
                    if begun.elapsed() < SILENCE =>
                {
                    sleep(PAUSE);
                }
                answer => break answer?,
            }
        };
        self.number += 1;
        Answer::open(answer, &self.key, theirs).ok_or_else(unexpected)
    }
}

fn unexpected() -> Error {
    Error::unknown("the node's answer is damaged, or does not fit the request")
}

/// Shows how many bytes are done.
struct Meter {
    progress: Progress,
    begun: Instant,
    done: u64,
}

impl Meter {
    fn new() -> Meter {
        Meter { progress: Progress::new(), begun: Instant::now(), done: 0 }
    }

    fn add(&mut self, bytes: usize, total: Option<u64>) {
        self.done += bytes as u64;
        let text = match total.map(|total| total.max(1)) {
            Some(total) => {
                format!("{} % of {}", (self.done * 20 / total).min(20) * 5, Bytes(total))
            }
            None => Bytes(self.done / STEP * STEP).to_string(),
        };
        self.progress.say(&text, self.begun.elapsed());
    }
}
