//! The search for a watchdog.
//!
//! Owns the order of preference, unless the cluster file names a driver. A hardware watchdog with
//! its own driver comes first, then one on the management controller (IPMI). The kernel's software
//! timer is used only if the cluster file allows it and no other watchdog appeared in time, because
//! it cannot reset a dead kernel. The watchdog is opened here, and [`countdown`] chooses its
//! timeout.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_processes::Process;
use kodo_processes::dev::{FoundWatchdog, FromDev};
use kodo_processes::spawn::{self, SpawnContext};
use kodo_sys::watchdog::Watchdog;
use kodo_sys::{AsFd as _, Result, clock, seqpacket};

use super::countdown;
use crate::helpers::module_index::ModuleIndex;

/// Interval of the search while nothing is found.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);
/// How long feeding the watchdog is assumed to take, if the BMC does not answer at boot.
const SLOW_FEEDING: Duration = Duration::from_millis(250);

/// The result of a search, as PID 1 gets it, with the descriptor that is attached.
pub(super) type SearchResult = (FromDev, Option<OwnedFd>);

/// The state of the search.
pub(super) struct WatchdogSearch {
    /// The longest time from the last feeding to the reset that other nodes count on.
    bound: Duration,
    softdog: bool,
    next: Duration,
    /// Errors of the watchdogs that were found.
    errors: Vec<String>,
    refused: Vec<PathBuf>,
}

impl WatchdogSearch {
    pub(super) fn new(bound: Duration, softdog: bool) -> WatchdogSearch {
        WatchdogSearch {
            bound,
            softdog,
            next: Duration::ZERO,
            errors: Vec::new(),
            refused: Vec::new(),
        }
    }

    /// Time until the next search.
    pub(super) fn wake_in(&self, now: Duration) -> Option<Duration> {
        Some(self.next.saturating_sub(now))
    }

    /// Searches once. `late`: all drivers were loaded some time ago. `None` if nothing was found
    /// yet.
    pub(super) fn search_once(
        &mut self,
        now: Duration,
        late: bool,
        index: &mut ModuleIndex,
    ) -> Option<SearchResult> {
        self.next = now + SEARCH_INTERVAL;
        let software = late && self.softdog;
        for path in devices() {
            if self.refused.contains(&path) || !software && is_software(&path) {
                continue;
            }
            match self.open(&path) {
                Ok(found) => return Some(found),
                Err(error) => {
                    self.errors.push(format!("{}: {error}", path.display()));
                    self.refused.push(path);
                }
            }
        }
        if !late {
            return None;
        }
        if self.softdog {
            match index.load_with_dependencies("softdog") {
                Ok(true) => return None,
                Ok(false) => {}
                Err(error) => self.errors.push(format!("softdog: {error}")),
            }
        }
        let why = if self.errors.is_empty() {
            index.watchdog.as_ref().map_or("no device".into(), |driver| {
                format!("the driver {driver} of `[watchdog]` finds no device")
            })
        } else {
            self.errors.join("; ")
        };
        Some((FromDev::NoWatchdog { why, is_named: index.watchdog.is_some() }, None))
    }

    /// Opens a watchdog, sets its timeout, and feeds it once.
    fn open(&self, path: &Path) -> Result<SearchResult> {
        let watchdog = Watchdog::open(path)?;
        let name = watchdog.identity().unwrap_or_else(|_| "unnamed".into());
        // Not every driver has a pretimeout.
        let _ = watchdog.disable_pretimeout();
        let through_helper = name == "IPMI";
        // When PID 1 stops, one feeding may be in progress and another one waiting.
        let delay = if through_helper {
            2 * measure_feeding(&watchdog).unwrap_or(SLOW_FEEDING)
        } else {
            Duration::ZERO
        };
        let latest = |timeout| countdown::latest_reset(&name, timeout) + delay;
        let set =
            countdown::choose_timeout(self.bound, latest, |seconds| watchdog.set_timeout(seconds));
        let granted = match set {
            Some(granted) => granted,
            None => latest(watchdog.timeout()?),
        };
        // An error is ignored, because returning would close the device and leave the watchdog
        // running unfed. PID 1 reports persistent errors.
        let _ = watchdog.feed();
        let caused_last_reset = watchdog.caused_last_reset().unwrap_or(false);
        let descriptor = if through_helper { start_feeder(watchdog)? } else { watchdog.into_fd() };
        let found =
            FromDev::Watchdog(FoundWatchdog { name, granted, caused_last_reset, through_helper });
        Ok((found, Some(descriptor)))
    }
}

/// The time that a management controller takes for one feeding. The first feeding also sets it up.
fn measure_feeding(watchdog: &Watchdog) -> Result<Duration> {
    watchdog.feed()?;
    let began = clock::boottime();
    watchdog.feed()?;
    Ok(clock::boottime().saturating_sub(began))
}

/// The watchdogs of the kernel's framework, or else the device of a driver outside of it.
pub(super) fn devices() -> Vec<PathBuf> {
    let mut names: Vec<_> = super::children(Path::new("/sys/class/watchdog"))
        .iter()
        .filter_map(|path| Some(Path::new("/dev").join(path.file_name()?)))
        .collect();
    names.sort();
    let legacy = PathBuf::from("/dev/watchdog");
    if names.is_empty() && legacy.exists() {
        names.push(legacy);
    }
    names
}

/// Whether it is the kernel's software timer, which is built into some kernels.
fn is_software(device: &Path) -> bool {
    let name = device.file_name().unwrap_or_default();
    let identity = Path::new("/sys/class/watchdog").join(name).join("identity");
    std::fs::read_to_string(identity).is_ok_and(|name| name.trim() == "Software Watchdog")
}

/// Starts a process that feeds a slow watchdog each time PID 1 asks for it.
fn start_feeder(watchdog: Watchdog) -> Result<OwnedFd> {
    let (ours, theirs) = seqpacket::pair()?;
    let device = watchdog.into_fd();

    spawn::start(
        Process::Feeder,
        &theirs,
        SpawnContext { device: Some(device.as_fd()), ..SpawnContext::default() },
    )?;
    Ok(ours.into())
}
