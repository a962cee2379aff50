//! The device from which a volume is mounted. It passes all I/O on to the volume's own device, and
//! exists so that a [snapshot](super::snapshot) can be put between the two while the services run,
//! and so that their I/O can be held back.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kodo_node::io::VolumeId;
use kodo_sys::clock;
use kodo_sys::mapper::{self, Device, SECTOR, Target};

use super::partition;

/// The minor numbers of each volume: one for this device, and two for its snapshot.
const DEVICES: u8 = 3;
/// A freeze outlasts a tick of the kernel's clock, so a file that changes after it gets another
/// ctime. The next backup skips files whose ctime is the same.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(super) struct DeviceMapping {
    device: Device,
    state: Arc<Mutex<State>>,
    /// The bytes of the volume that a snapshot uses. It can be read while a freeze holds `state`.
    borrowed: Arc<AtomicU64>,
}

#[derive(Default)]
struct State {
    /// `None` while the mapping does not exist.
    origin: Option<OriginDevice>,
    has_snapshot: bool,
}

/// The volume's own device.
#[derive(Clone)]
pub(super) struct OriginDevice {
    pub(super) number: String,
    pub(super) sectors: u64,
}

impl State {
    fn origin(&self) -> Result<OriginDevice> {
        self.origin.clone().ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn table(&self) -> Result<[Target; 1]> {
        let OriginDevice { number, sectors } = self.origin()?;
        Ok([if self.has_snapshot {
            Target { sectors, kind: "snapshot-origin", parameters: number }
        } else {
            Target { sectors, kind: "linear", parameters: format!("{number} 0") }
        }])
    }
}

impl DeviceMapping {
    pub(super) fn of(volume: VolumeId) -> DeviceMapping {
        let device = Device(volume.0 * DEVICES);
        DeviceMapping { device, state: Arc::default(), borrowed: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn path(&self) -> PathBuf {
        self.device.path()
    }

    /// The two devices for a snapshot, unless there is one. The store of a second one could get
    /// blocks that the first one still shows.
    pub(super) fn spare_devices(&self) -> Option<[Device; 2]> {
        (!self.state().has_snapshot).then(|| [1, 2].map(|offset| Device(self.device.0 + offset)))
    }

    pub(super) fn origin(&self) -> Result<OriginDevice> {
        self.state().origin()
    }

    /// Maps all of `origin`, which may have grown since the last call.
    pub(super) fn map(&self, origin: &Path) -> Result<()> {
        let origin = OriginDevice {
            number: mapper::number(origin)?,
            sectors: partition::size(origin) / SECTOR,
        };
        let mut state = self.state();
        if state.origin.is_none() {
            self.device.create()?;
        }
        state.origin = Some(origin);
        self.reload(&state)
    }

    /// Fails while the file system is in use, in any mount namespace.
    pub(super) fn remove(&self) -> Result<()> {
        let mut state = self.state();
        self.device.remove()?;
        state.origin = None;
        Ok(())
    }

    /// Runs `action` while the file system has no I/O in flight.
    pub(super) fn while_suspended<T>(&self, action: impl FnOnce() -> T) -> Result<T> {
        let state = self.state();
        if state.origin.is_none() {
            return Ok(action());
        }
        self.device.suspend()?;
        let result = action();
        // It can fail only for want of memory or descriptors, and nothing else would end the wait.
        while self.device.resume().is_err() {
            clock::sleep(TICK);
        }
        Ok(result)
    }

    /// Starts a snapshot whose table is loaded, while the file system is frozen. Whatever the
    /// result, [`DeviceMapping::end_snapshot`] must follow.
    pub(super) fn begin_snapshot(&self, snapshot: Device, borrowed: u64) -> Result<()> {
        let mut state = self.state();
        state.has_snapshot = true;
        self.borrowed.store(borrowed, Ordering::Relaxed);
        self.device.load(&state.table()?)?;
        self.device.freeze()?;
        let started = snapshot.resume();
        clock::sleep(TICK);
        self.device.resume().and(started)
    }

    pub(super) fn end_snapshot(&self) -> Result<()> {
        let mut state = self.state();
        state.has_snapshot = false;
        self.borrowed.store(0, Ordering::Relaxed);
        self.reload(&state)
    }

    pub(super) fn borrowed(&self) -> u64 {
        self.borrowed.load(Ordering::Relaxed)
    }

    fn reload(&self, state: &State) -> Result<()> {
        self.device.load(&state.table()?)?;
        self.device.resume()
    }
}
