//! The settings for building and booting images.

use core::fmt;
use core::net::Ipv4Addr;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

/// The addresses from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct BootRange {
    /// The first address, at most `last`.
    pub first: Ipv4Addr,
    /// The last address, at least `first`.
    pub last: Ipv4Addr,
}

impl BootRange {
    /// Whether the range contains this address.
    #[must_use]
    pub fn contains(self, address: Ipv4Addr) -> bool {
        (self.first..=self.last).contains(&address)
    }
}

impl FromStr for BootRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = text.split_once('-').and_then(|(first, last)| {
            let range = Self { first: first.trim().parse().ok()?, last: last.trim().parse().ok()? };
            (range.first <= range.last).then_some(range)
        });
        parsed.ok_or("write the first and the last address: \"192.168.0.200-192.168.0.220\"")
    }
}

impl fmt::Display for BootRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

/// Which firmware for NICs an image contains. Much of it is not free software.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Firmware {
    /// The firmware in the package sources of the host that builds the image.
    #[default]
    Found,
    /// All firmware. Without it no image is built.
    All,
}

/// What the cluster file sets for its images.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// The Debian release that the packages come from, if the file names one.
    pub suite: Option<Suite>,
    /// The serial console.
    pub console: Console,
    /// Additional kernel modules, with `_` in place of `-`.
    pub modules: Vec<String>,
    /// Further parameters on the kernel's command line.
    pub kernel_parameters: Vec<String>,
    /// The module of the watchdog to use, if the file names one.
    pub watchdog_driver: Option<String>,
    /// The CPU microcode in the image.
    pub microcode: Microcode,
}

/// A Debian release. The default never changes, so that a file keeps its meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Suite {
    /// Debian 12.
    #[default]
    Bookworm,
    /// Debian 13.
    Trixie,
}

impl Suite {
    /// The suite of new cluster files, and of every image's loaders for UEFI.
    pub const NEWEST: Suite = Suite::Trixie;

    /// The warning to show if this Debian release no longer has regular support.
    #[must_use]
    pub fn end_of_support(self) -> Option<&'static str> {
        (self == Suite::Bookworm).then_some(
            "Debian 12 (bookworm) has had no regular support since July 2026, and its long-term \
             support ends in June 2028\n  \
             help: write `suite = \"trixie\"` in `[cluster]`, build an image, and install it with \
             `kodo update`. A database keeps its version: see docs/operate/packages.md",
        )
    }
}

/// The CPUs for which an image has microcode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Microcode {
    /// None: the CPU keeps the revision of the machine's firmware.
    #[default]
    None,
    /// Intel's.
    Intel,
    /// AMD's.
    Amd,
    /// Both.
    All,
}

/// The serial console. It is displayed in the form of the kernel's parameter `console`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Console {
    /// The number after `ttyS`.
    pub port: u8,
    /// Bits per second.
    pub baud: u32,
}

impl Default for Console {
    fn default() -> Self {
        Self { port: 0, baud: 115_200 }
    }
}

impl fmt::Display for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ttyS{},{}", self.port, self.baud)
    }
}
