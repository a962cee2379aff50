//! Messages between PID 1 and the dev helper.

use std::time::Duration;

use kodo_api::Device;
use kodo_engine::surface::Health;
use kodo_node::io::{Line, Token};
use serde::{Deserialize, Serialize};

/// To the dev helper. It starts to load drivers before the first message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToDev {
    /// Devices that the cluster file names.
    Setup { lines: Vec<LineSetup>, watchdog: Duration, softdog: bool },
    /// Store the keys of the running file, which is attached, in the machine's firmware. Answered
    /// by `Enrolled`.
    Enrol(Token),
    /// Add this to the time of day, at once or gradually.
    Clock { micros: i64, step: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineSetup {
    /// The line that the device belongs to.
    pub line: Line,
    /// Its name under `/dev`.
    pub device: String,
    /// Bits per second.
    pub baud: u32,
}

/// From the dev helper, at any time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromDev {
    /// An Ethernet NIC exists.
    Nic(Nic),
    /// A configured serial line is open. It is attached.
    Line(Line),
    /// A configured serial line disappeared.
    LineGone(Line),
    /// The watchdog is open and running, with its timeout set. Attached is the watchdog itself, or,
    /// if feeding it may block, a channel to the process that feeds it.
    Watchdog(FoundWatchdog),
    /// There is no watchdog. `is_named`: the cluster file names its driver.
    NoWatchdog { why: String, is_named: bool },
    /// The drivers of all devices that existed at boot are loaded: number of modules, and the time
    /// that it took.
    Settled { modules: usize, took: Duration },
    /// The devices of this machine, after each change.
    Devices(Vec<Device>),
    /// To `Enrol`: done, or why not.
    Enrolled(Token, Result<(), String>),
    /// The kernel's last messages before this boot, from pstore.
    LastWords { text: String, is_panic: bool },
    /// The power button was pressed.
    PowerButton,
    /// The health of the machine, and the reason if it is not green. Repeated while it is not
    /// green.
    Health(Health, String),
    /// An error, for the log.
    Trouble(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nic {
    /// The kernel's name for it.
    pub name: String,
    /// The kernel's interface index.
    pub index: u32,
    pub mac: [u8; 6],
    pub pci: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FoundWatchdog {
    pub name: String,
    /// The longest time from the last feeding to the reset.
    pub granted: Duration,
    pub caused_last_reset: bool,
    pub through_helper: bool,
}
