//! Runs the file system's own repair, on an operator's command.
//!
//! It runs on the node that holds the group, while the services are held down. So the engine
//! decides who may write, as always, and a mirrored volume replicates each change. If the group is
//! down because its mount fails, the next start skips the mount, and repairs first.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_settings::disks::{Progress, Refusal, Step};
use kodo_settings::volume::FileSystem;
use kodo_sys::disk::{self, Disk};
use kodo_sys::{clock, mount};

use super::format::{self, VolumeContent};
use super::hold::Hold;
use super::{Outcome, Volume, file_system, tools};

/// Time for the group to start on this node.
const GROUP_START_TIMEOUT: Duration = Duration::from_secs(180);
/// Time for the last users of the volume to end.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
/// e2fsck is repeated until it finds nothing, at most so often.
const PASSES: usize = 4;
/// The newest lines of the output that are kept, those of one reply, and the bytes of each.
const LINES: usize = 5000;
const REPLY_LINES: usize = 400;
const LINE_BYTES: usize = 250;
const PAUSE: Duration = Duration::from_millis(100);

/// The latest repair of a volume.
#[derive(Clone, Default)]
pub(super) struct Repair(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    step: Option<Step>,
    /// When that step began.
    since: Duration,
    lines: VecDeque<String>,
    /// The number of lines before these.
    dropped: u64,
}

impl Repair {
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.step == Some(Step::AwaitingGroup)
            && clock::boottime() >= state.since + GROUP_START_TIMEOUT
        {
            let why = "the volume's group has not started on this node, so nothing was repaired";
            state.step = Some(Step::Ended(Err(Refusal::new(why, "`kodo status` shows why"))));
        }
        state
    }

    pub(super) fn require_idle(&self) -> Result<(), Refusal> {
        let busy = || Refusal::new("a repair is in progress", "`kodo log` shows when it ends");
        // One that only waits for its group is replaced.
        self.step().filter(|step| *step != Step::AwaitingGroup).map_or(Ok(()), |_| Err(busy()))
    }

    pub(super) fn begin(&self, step: Step) {
        *self.state() = State::default();
        self.set_step(step);
    }

    /// `None` unless a repair is in progress.
    pub(super) fn step(&self) -> Option<Step> {
        self.state().step.clone().filter(|step| !matches!(step, Step::Ended(_)))
    }

    pub(super) fn set_step(&self, step: Step) {
        let mut state = self.state();
        state.step = Some(step);
        state.since = clock::boottime();
    }

    /// Its end is reported only with the last lines.
    pub(super) fn progress(&self, line: u64) -> Progress {
        let state = self.state();
        let skipped = usize::try_from(line.saturating_sub(state.dropped)).unwrap_or(usize::MAX);
        let lines: Vec<String> =
            state.lines.iter().skip(skipped).take(REPLY_LINES).cloned().collect();
        let step =
            if lines.len() == REPLY_LINES { Some(Step::Repairing) } else { state.step.clone() };
        let next_line = line.max(state.dropped) + lines.len() as u64;
        Progress { step: step.unwrap_or_default(), lines, next_line }
    }

    fn print(&self, line: &str) {
        let mut state = self.state();
        state
            .lines
            .push_back(line[..line.floor_char_boundary(LINE_BYTES)].replace(char::is_control, " "));
        if state.lines.len() > LINES {
            state.lines.pop_front();
            state.dropped += 1;
        }
    }
}

/// As [`file_system::mount`]. But if a repair waits, this only holds the services down, and
/// [`run_if_due`] must follow.
pub(super) fn mount_unless_due(device: &Path, kind: FileSystem, volume: &Volume) -> Outcome<bool> {
    if volume.repair.step() != Some(Step::AwaitingGroup) {
        return file_system::mount(device, kind, volume);
    }
    volume.repair.set_step(Step::Stopping);
    volume.set_hold(Hold::Repair, true);
    Ok(false)
}

/// Carries out a repair that waits for this node to hold the group. `verify` has the last word.
pub(super) fn run_if_due(
    volume: &Volume,
    device: &Path,
    kind: FileSystem,
    verify: impl FnOnce() -> Result<(), Refusal>,
) {
    match volume.repair.step() {
        Some(Step::AwaitingGroup) => volume.set_hold(Hold::Repair, true),
        Some(Step::Stopping) => {}
        _ => return,
    }
    volume.repair.set_step(Step::Stopping);
    let result = unmount(volume, device).and_then(|()| {
        volume.repair.set_step(Step::Repairing);
        require_kind(device, kind)?;
        let repaired = match kind {
            FileSystem::Ext4 => repair_ext4(volume, device),
            FileSystem::Xfs => repair_xfs(volume, device),
        };
        let remedy = "repeat the command; if it fails again, erase the volume and import a backup";
        let mounted = repaired.and_then(|()| file_system::mount(device, kind, volume));
        mounted.map_err(|why| Refusal::new(why, remedy))
    });
    if result.is_err() {
        let _ = file_system::unmount(volume, || Ok(()));
        remove_mount_point(volume);
    }
    volume.set_hold(Hold::Repair, false);
    let result = result.and_then(|_| verify());
    match &result {
        Ok(()) => volume.log(LogClass::INFO, "its file system is repaired"),
        Err(refusal) => volume.alert(&format!("its repair has failed: {}", refusal.why)),
    }
    volume.repair.set_step(Step::Ended(result));
}

/// Waits a moment. Fails if the group is to stop on this node.
fn pause_unless_stopped(volume: &Volume) -> Outcome {
    if !volume.wanted.load(Ordering::Relaxed) {
        return Err("its group was stopped on this node before the repair had finished".to_owned());
    }
    clock::sleep(PAUSE);
    Ok(())
}

fn unmount(volume: &Volume, device: &Path) -> Result<(), Refusal> {
    // Each service has a time limit for its stop.
    while !volume.situation().is_held {
        pause_unless_stopped(volume)?;
    }
    // Jobs and commands may still be ending.
    let deadline = clock::boottime() + RELEASE_TIMEOUT;
    let release = || disk::unused(device).map_err(|error| error.to_string());
    while let Err(why) = file_system::unmount(volume, release) {
        if clock::boottime() >= deadline {
            return Err(Refusal::new(why, "nothing was repaired; repeat the command"));
        }
        pause_unless_stopped(volume)?;
    }
    remove_mount_point(volume);
    Ok(())
}

/// Without it a service fails to start, and its group stops as after any failure. A mount makes it
/// again.
fn remove_mount_point(volume: &Volume) {
    let _ = std::fs::remove_dir(file_system::mount_point(&volume.name));
}

/// Both programs search for backup superblocks, and would write to other data on the strength of an
/// old one.
fn require_kind(device: &Path, kind: FileSystem) -> Result<(), Refusal> {
    let disk = Disk::open(device)?;
    match format::examine(&disk, disk.size()?)? {
        VolumeContent::FileSystem(found) if found.kind == kind => Ok(()),
        VolumeContent::Damaged => Ok(()),
        _ => Err(format!("it does not contain {}, so nothing was repaired", kind.name()).into()),
    }
}

fn repair_ext4(volume: &Volume, device: &Path) -> Outcome {
    for _ in 0..PASSES {
        // Bit 0: it has changed something. Bit 2: errors are left.
        match run(volume, "usr/sbin/e2fsck", &["-f", "-y"], device)? {
            0 => return Ok(()),
            ..=7 => {}
            status => return Err(format!("e2fsck exited with status {status}")),
        }
    }
    Err(format!("e2fsck still finds errors after {PASSES} passes"))
}

fn repair_xfs(volume: &Volume, device: &Path) -> Outcome {
    const PROGRAM: &str = "usr/sbin/xfs_repair";
    const HAS_LOG: i32 = 2;
    /// `EBADMSG` and `EUCLEAN`.
    const CORRUPT: [i32; 2] = [74, 117];
    let mut status = run(volume, PROGRAM, &[], device)?;
    if status == HAS_LOG {
        let place = file_system::mount_point(&volume.name);
        let replayed = std::fs::create_dir_all(&place)
            .and_then(|()| mount::mount_device(device, "xfs", &place, c"", false))
            .and_then(|()| mount::unmount(&place));
        let options: &[&str] = match replayed {
            Ok(()) => &[],
            Err(error) if CORRUPT.contains(&kodo_sys::errno(&error)) => {
                volume.repair.print("kodo: the log is damaged, so its changes are lost");
                &["-L"]
            }
            Err(error) => return Err(format!("its log cannot be replayed: {error}")),
        };
        status = run(volume, PROGRAM, options, device)?;
    }
    if status == 0 { Ok(()) } else { Err(format!("xfs_repair exited with status {status}")) }
}

/// Runs a program on the device, and keeps its output. Returns its exit status.
fn run(volume: &Volume, program: &str, options: &[&str], device: &Path) -> Outcome<i32> {
    let device = device.to_string_lossy();
    let failed = |error| format!("{program} cannot be run: {error}");
    let (mut child, output) =
        tools::start(program, &[options, &[&device]].concat()).map_err(failed)?;
    // It may need more memory than the node has, and would inherit this helper's protection.
    let _ = std::fs::write(format!("/proc/{}/oom_score_adj", child.id()), "1000");
    let repair = volume.repair.clone();
    let reader = std::thread::spawn(move || {
        for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
            repair.print(&String::from_utf8_lossy(&line));
        }
    });
    let mut waited = Ok(());
    while !reader.is_finished() && waited.is_ok() {
        waited = pause_unless_stopped(volume).inspect_err(|_| drop(child.kill()));
    }
    let status = child.wait().map_err(failed)?;
    waited?;
    status.code().ok_or_else(|| {
        format!("{program} was killed; `kodo log --kernel` shows whether memory ran out")
    })
}
