//! The storage helper: lists this node's disks, and changes them on an operator's command.
//!
//! [`survey`] keeps the list. [`plan`] decides what a command may destroy, and [`commands`] starts
//! it: [`erase`], [`assign`] or [`install`]. Without a command, only the boot disk is ever written:
//! [`boot_disk`]. Any disk may hang, so each request has a thread of its own.

mod assign;
mod boot_disk;
mod commands;
mod content;
mod erase;
mod install;
mod inventory;
mod plan;
mod survey;
mod withdraw;

use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_node::io::{Token, VolumeId};
use kodo_processes::channel::Link;
use kodo_processes::storage::{FromStorage, Reply, StorageSetup, ToStorage, VolumeQuery};
use kodo_processes::volume::VolumeSetup;
use kodo_settings::disks::Refusal;
use kodo_sys::{Result, seqpacket};

use super::block_devices::{self, DiskEvent, DiskWatcher};

/// The most requests at a time. Each may wait for a disk for ever.
const REQUESTS: usize = 16;
/// Time for a volume's thread to reply.
const REPLY: Duration = Duration::from_secs(20);
/// The end of the name that a volume's partition gets when its replica moves to another disk.
const RETIRED: &str = ".old";

type Outcome<T = ()> = std::result::Result<T, Refusal>;

/// The state that all threads share.
struct Helper {
    setup: StorageSetup,
    pid1: Mutex<Link>,
    survey: Mutex<survey::DiskSurvey>,
    /// Notified when the survey changes, or should be repeated.
    changed: Condvar,
    commands: Mutex<commands::Commands>,
    requests: AtomicUsize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let Some((ToStorage::Setup(setup), _)) = pid1.receive()? else { return Ok(()) };
    block_devices::show_hidden();
    let mut storage = DiskWatcher::new(&pid1)?;
    let helper = Arc::new(Helper {
        setup,
        pid1: Mutex::new(pid1.try_clone()?),
        survey: Mutex::default(),
        changed: Condvar::new(),
        commands: Mutex::default(),
        requests: AtomicUsize::new(0),
    });
    let own = Arc::clone(&helper);
    thread::spawn(move || own.watch());
    while let Some(next) = storage.next(&mut pid1)? {
        match next {
            DiskEvent::Changed(_) => helper.survey_soon(),
            DiskEvent::Request(ToStorage::Scan(token), _) => {
                helper.answer_in_thread(token, |helper| {
                    helper.scan(survey::SMART_ON_REQUEST);
                    Ok(())
                });
            }
            DiskEvent::Request(ToStorage::Command { token, operator, keys }, Some(memory)) => {
                helper.answer_in_thread(token, move |helper| {
                    helper.exchange(memory, &keys, &operator)
                });
            }
            DiskEvent::Request(..) => {}
        }
    }
    Ok(())
}

impl Helper {
    /// Answers a request with the result of `work`, which runs in a new thread.
    fn answer_in_thread(
        self: &Arc<Helper>,
        token: Token,
        work: impl FnOnce(&Arc<Helper>) -> std::result::Result<(), String> + Send + 'static,
    ) {
        if self.requests.load(Ordering::Relaxed) >= REQUESTS {
            let why = "earlier requests still wait for a disk".to_owned();
            return self.send(&FromStorage::Done(token, Err(why)), None);
        }
        self.requests.fetch_add(1, Ordering::Relaxed);
        let own = Arc::clone(self);
        thread::spawn(move || {
            own.send(&FromStorage::Done(token, work(&own)), None);
            own.requests.fetch_sub(1, Ordering::Relaxed);
        });
    }

    fn send(&self, message: &FromStorage, attached: Option<BorrowedFd<'_>>) {
        // If PID 1 is gone, so is this node.
        let _ = lock(&self.pid1).send_with(message, attached);
    }

    fn log(&self, class: LogClass, text: String) {
        self.send(&FromStorage::Log(class, text), None);
    }

    /// Sends the volume helper a question about a volume, and waits for the reply.
    fn ask_volume(&self, volume: VolumeId, question: VolumeQuery) -> Reply {
        let (ours, theirs) = seqpacket::pair()?;
        self.send(&FromStorage::Ask(volume, question), Some(theirs.as_fd()));
        drop(theirs);
        let mut link = Link::new(ours);
        if link.is_readable_within(Some(REPLY))?
            && let Some((reply, _)) = link.receive()?
        {
            return reply;
        }
        Err(Refusal::new(
            "the volume is busy, or waits for a disk",
            "see `kodo status`, and try again",
        ))
    }
}

/// The volumes that have a partition, each with its name.
fn volumes(setup: &StorageSetup) -> impl Iterator<Item = (VolumeId, &VolumeSetup, &str)> {
    let all = (0..).map(VolumeId).zip(&setup.volumes);
    all.filter_map(|(id, volume)| {
        Some((id, volume.as_ref()?, &*volume.as_ref()?.partition()?.name))
    })
}

/// The name of a retired partition. A GPT has room for 36 characters.
fn retired_name(name: &str) -> String {
    name.chars().take(36 - RETIRED.len()).chain(RETIRED.chars()).collect()
}
