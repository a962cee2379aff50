//! A synced directory: a volume in memory, which `kodo-sync` keeps the same on all its nodes.
//!
//! That reads the network and a service's files. So it runs in a child, as the user of the files,
//! with a root that contains nothing else. This thread tells the child what to do in each round.

use std::fs;
use std::io::Error;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use kodo_engine::surface::ActionReason;
use kodo_node::fact::LogClass;
use kodo_node::io::{VolumeFacts, VolumeKind};
use kodo_processes::Process;
use kodo_processes::channel::Link;
use kodo_processes::spawn::{self, SpawnContext};
use kodo_processes::volume::SyncSetup;
use kodo_sync::{CURRENT, Replica, Round};
use kodo_sys::confine::Identity;
use kodo_sys::mount::{MountRestrictions, mount};
use kodo_sys::process::Child;
use kodo_sys::root::Root;
use kodo_sys::{Result, clock, seqpacket};

use super::{MOUNTED, Outcome, Volume, VolumeTask, file_system};

/// Time between two rounds.
const ROUND: Duration = Duration::from_secs(1);
/// So many failed rounds in a row are an alert. Files that change while they are copied cause
/// fewer.
const FAILURES: u32 = 15;
/// Time for the other nodes to fetch the last changes, because this one may be about to halt.
const HAND_OVER: Duration = Duration::from_secs(5);
/// Versions from the same node are logged at most this often, because one may come each second.
const LOG_PAUSE: Duration = Duration::from_secs(10 * 60);
/// The child's root, and in it this program and the directory's memory.
const ROOT: &str = "/run/sync";
const PROGRAM: &str = "/worker";
const HOME: &str = "/home";

/// Runs the unprivileged child process: performs each round of synchronization that its parent
/// requests, and answers with the result and the source of any new version.
pub(crate) fn child(mut parent: Link) -> Result<()> {
    let Some((SyncSetup { size, peers, .. }, _)) = parent.receive()? else { return Ok(()) };
    let port = peers.first().map_or(0, SocketAddr::port);
    let listener = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port))?;
    let mut replica = Replica::open(Path::new(HOME), size, listener, peers)?;
    // This thread answers pings during a long round.
    let (ask, asked) = std::sync::mpsc::channel();
    let mut requests = parent.try_clone()?;
    std::thread::Builder::new().spawn(move || {
        while requests
            .expect::<(Round, Vec<kodo_settings::Secret>)>()
            .is_ok_and(|(round, _)| ask.send(round).is_ok())
        {}
    })?;
    for (round, secrets) in asked {
        let done = replica.round(round, &secrets).map_err(|error| error.to_string());
        parent.send(&(done, replica.take_source()))?;
    }
    Ok(())
}

/// Runs the thread of a synced directory: carries out tasks, and runs a round every second.
pub(super) fn serve(volume: &Volume, setup: &SyncSetup, tasks: &Receiver<VolumeTask>) {
    let apart_since = Some(Duration::ZERO);
    let facts = VolumeFacts { kind: VolumeKind::Synced, apart_since, ..VolumeFacts::default() };
    volume.report_facts(facts);
    let home = match prepare(&volume.name, setup) {
        Ok(home) => home,
        Err(error) => return volume.alert(&format!("it cannot be created: {error}")),
    };
    volume.report_usable(true);
    let mut synced =
        SyncedDirectory { volume, setup, home, child: None, facts, failures: 0, logged: None };
    let mut regular = Round::Follow;
    loop {
        match tasks.recv_timeout(ROUND) {
            Ok(VolumeTask::Mount(token, why)) => {
                let taken = synced.take_over(why);
                regular = if taken.is_ok() { Round::Own } else { Round::Follow };
                volume.done(token, taken);
            }
            Ok(VolumeTask::Unmount(token)) => {
                if std::mem::replace(&mut regular, Round::Follow) == Round::Own
                    && let Err(why) = synced.release()
                {
                    volume.alert(&format!("its last changes may be lost: {why}"));
                }
                volume.done(token, Ok(()));
            }
            Ok(VolumeTask::Operator(token, _)) => {
                volume.answer_operator(
                    token,
                    Err("a synced directory has no such action".to_owned()),
                );
            }
            Ok(VolumeTask::Ask(..)) => {}
            // The round has counted its failure.
            Ok(VolumeTask::DisksChanged) | Err(RecvTimeoutError::Timeout) => {
                drop(synced.run_round(regular));
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Makes the child's root and the directory's memory. Returns where that is.
fn prepare(name: &str, setup: &SyncSetup) -> Result<PathBuf> {
    for directory in ["/dev", "/proc", HOME] {
        fs::create_dir_all(format!("{ROOT}{directory}"))?;
    }
    fs::write(format!("{ROOT}{PROGRAM}"), "")?;
    let home = file_system::mount_point(&format!("{name}.versions"));
    fs::create_dir_all(&home)?;
    // Room for the present version, the next one, and their number.
    let (user, group) = setup.owner;
    let size = 2 * setup.size + (64 << 10);
    let options = format!("mode=0700,uid={user},gid={group},size={size}");
    mount("tmpfs", &home, &options, MountRestrictions::Strict)?;
    std::os::unix::fs::symlink(home.join(CURRENT), file_system::mount_point(name))?;
    Ok(home)
}

struct SyncedDirectory<'a> {
    volume: &'a Volume,
    setup: &'a SyncSetup,
    home: PathBuf,
    child: Option<(Child, Link)>,
    facts: VolumeFacts,
    /// Failed rounds in a row.
    failures: u32,
    /// The source of the last version that was logged, and when.
    logged: Option<(IpAddr, Duration)>,
}

impl SyncedDirectory<'_> {
    /// Makes this node the owner of the directory, after fetching the last files for a planned
    /// move.
    fn take_over(&mut self, why: ActionReason) -> Outcome {
        if matches!(why, ActionReason::Move | ActionReason::Failback)
            && self.facts.apart_since.is_some()
        {
            // The last holder lives, and would lose its files to the ones here.
            self.run_round(Round::Follow)?;
        }
        self.run_round(Round::Take).or_else(|_| self.run_round(Round::Take))
    }

    /// Stops owning the directory, and waits for the other nodes to fetch the last changes.
    fn release(&mut self) -> Outcome {
        self.logged = None;
        self.run_round(Round::Release)?;
        let end = clock::boottime() + HAND_OVER;
        loop {
            match self.request_round(Round::Confirm).map_err(|error| error.to_string())? {
                Err(_) if clock::boottime() < end => clock::sleep(ROUND / 10),
                done => return done.map(drop),
            }
        }
    }

    /// Runs a round in the child, and reports the state after it.
    fn run_round(&mut self, round: Round) -> Outcome {
        let done = self.request_round(round).unwrap_or_else(|error| {
            self.child.take().into_iter().for_each(|(process, _)| process.end());
            let why = format!("its process failed: {error}");
            if self.failures == 0 {
                self.volume.log(LogClass::WARN, &why);
            }
            Err(why)
        });
        match &done {
            Ok(size) => {
                self.facts.size = *size;
                self.facts.apart_since = None;
                if std::mem::take(&mut self.failures) >= FAILURES {
                    self.volume.log(LogClass::INFO, "in sync again");
                }
            }
            Err(why) => {
                self.failures = self.failures.saturating_add(1);
                if self.failures == FAILURES {
                    let began = clock::boottime().saturating_sub(FAILURES * ROUND);
                    self.facts.apart_since.get_or_insert(began);
                    self.volume.alert(&format!("not in sync: {why}"));
                }
            }
        }
        self.volume.report_facts(self.facts);
        done.map(drop)
    }

    fn request_round(&mut self, round: Round) -> Result<Outcome<u64>> {
        let child = self.child.take().map_or_else(|| self.start(), Ok)?;
        let (_, link) = self.child.insert(child);
        let secrets = self.volume.node.secrets().replication.clone();
        link.send(&(round, secrets))?;
        let (answer, source) = spawn::answer(Process::Sync, link)?;
        self.log_version(source);
        // A link in its place would show services another directory of this node.
        if fs::symlink_metadata(self.home.join(CURRENT))?.is_dir() {
            Ok(answer)
        } else {
            Err(Error::other("it has removed the directory"))
        }
    }

    fn log_version(&mut self, source: Option<IpAddr>) {
        let now = clock::boottime();
        let is_news = |source: &IpAddr| {
            self.logged.is_none_or(|(last, at)| last != *source || now >= at + LOG_PAUSE)
        };
        if let Some(source) = source.filter(is_news) {
            self.logged = Some((source, now));
            self.volume.log(
                LogClass::INFO,
                &format!("replacing its files with the version from {source}"),
            );
        }
    }

    fn start(&self) -> Result<(Child, Link)> {
        let (ours, theirs) = seqpacket::pair()?;
        let mut link = Link::new(ours);
        link.send(self.setup)?;
        let root = Root {
            directory: ROOT.into(),
            writable: Vec::new(),
            room: 0,
            shared: 4096,
            own_program: Some(PROGRAM.into()),
            shown: Some((self.home.clone(), HOME.into())),
            hidden: MOUNTED.into(),
            host_name: None,
            read_only_proc: false,
            executes_writable: false,
        };
        let (user, group) = self.setup.owner;
        let owner = Some((&root, Identity { user, group, groups: Vec::new() }));
        let process = spawn::start(
            Process::Sync,
            &theirs,
            SpawnContext { owner, ..SpawnContext::default() },
        )?;
        Ok((process, link))
    }
}
