//! The dev helper: drivers and devices.
//!
//! Owns loading kernel modules for devices that exist at boot (coldplug) or appear later (uevents).
//! It finds the devices that the cluster file names: NICs, serial lines and the watchdog. It also
//! watches the power button and the machine's health, and reads the kernel's last messages of an
//! earlier boot. It opens devices and passes them to PID 1, because opening and setting up a device
//! may block.
//!
//! Watchdog drivers load first, so that the watchdog runs before anything else may hang. NIC
//! drivers come next, because the other node waits for heartbeats.

mod button;
mod checkup;
mod countdown;
mod crash;
mod devices;
mod heat;
mod pressure;
mod watchdog;

use std::collections::{HashSet, VecDeque};
use std::fs;
use std::path::Path;
use std::time::Duration;

use kodo_processes::channel::{Incoming, Link};
use kodo_processes::dev::{FromDev, LineSetup, Nic, ToDev};
use kodo_sys::netlink::Events;
use kodo_sys::poll::{Interest, Poller, Ready};
use kodo_sys::{AsFd, Result, clock, time_of_day};

use self::button::Buttons;
use self::checkup::Checkup;
use self::devices::Device;
use self::watchdog::Search;
use super::children;
use super::module_index::{Index, Kind};
use super::uevent::Uevent;
use crate::enrolled;

const KEY_PID1: u64 = 0;
const KEY_UEVENTS: u64 = 1;
/// Plus the button's number.
const KEY_BUTTON: u64 = 0x100;

/// Bytes of uevents that are buffered while a driver loads.
const UEVENT_BUFFER: usize = 4 << 20;
/// Time after coldplug in which a watchdog may still appear. Some are on a slow bus.
const GRACE: Duration = Duration::from_secs(3);
const ENOENT: i32 = 2;
const ENODEV: i32 = 19;
const ENXIO: i32 = 6;

/// Modules that no device alias selects. Each is loaded if the path before it exists.
const UNASKED: [(&str, &str); 3] = [
    ("/proc", "af_packet"),
    ("/sys/class/input", "evdev"),
    ("/sys/firmware/efi/efivars", "efi_pstore"),
];

pub(crate) fn run(pid1: Link) -> Result<()> {
    Helper::new(pid1, Index::of_this_kernel())?.serve()
}

struct Helper {
    pid1: Link,
    poller: Poller,
    uevents: Events,
    index: Index,
    /// Modules to load.
    work: VecDeque<String>,
    wanted: HashSet<String>,
    loaded: usize,
    started: Duration,
    settled: Option<Duration>,
    nics: HashSet<u32>,
    /// The list that PID 1 has.
    devices: Vec<Device>,
    lines: Vec<(LineSetup, bool)>,
    search: Option<Search>,
    /// Whether a watchdog was found.
    guarded: bool,
    /// Watchdog drivers other than the configured one. They are loaded only after the search for a
    /// watchdog has ended, because they could take the configured watchdog's device name.
    postponed: Option<Vec<String>>,
    buttons: Buttons,
    checkup: Checkup,
}

impl Helper {
    fn new(pid1: Link, index: Index) -> Result<Helper> {
        let poller = Poller::new()?;
        // Opened before the first scan of sysfs, so that no event is missed.
        let uevents = Events::devices(UEVENT_BUFFER)?;
        poller.add(&pid1, KEY_PID1, Interest::Read)?;
        poller.add(&uevents, KEY_UEVENTS, Interest::Read)?;
        Ok(Helper {
            pid1,
            poller,
            uevents,
            postponed: index.watchdog.as_ref().map(|_| Vec::new()),
            index,
            work: VecDeque::new(),
            wanted: HashSet::new(),
            loaded: 0,
            started: clock::boottime(),
            settled: None,
            nics: HashSet::new(),
            devices: Vec::new(),
            lines: Vec::new(),
            search: None,
            guarded: false,
            buttons: Buttons::default(),
            checkup: Checkup::new(clock::boottime()),
        })
    }

    fn serve(&mut self) -> Result<()> {
        if let Some(why) = self.index.trouble.take() {
            self.trouble(&why)?;
        }
        self.look_at_everything()?;
        let mut ready = Ready::new();
        loop {
            let timeout = match (self.work.is_empty(), self.search.as_ref()) {
                (false, _) => Some(Duration::ZERO),
                (true, Some(search)) => search.wake_in(clock::boottime()),
                (true, None) => None,
            };
            let look = self.checkup.wake_in(clock::boottime());
            let timeout = Some(timeout.map_or(look, |timeout| timeout.min(look)));
            self.poller.wait(&mut ready, timeout)?;
            for wake in ready.iter() {
                match wake.key {
                    KEY_PID1 => match self.pid1.receive_one()? {
                        Incoming::Message(ToDev::Setup { lines, watchdog, softdog }, _) => {
                            self.lines = lines.into_iter().map(|line| (line, false)).collect();
                            self.search = Some(Search::new(watchdog, softdog));
                            self.open_lines()?;
                        }
                        Incoming::Message(ToDev::Enrol(token), running) => {
                            let done = enrolled::keep(running).map_err(|why| why.to_string());
                            self.pid1.send(&FromDev::Enrolled(token, done))?;
                        }
                        Incoming::Message(ToDev::Clock { micros, step }, _) => {
                            let correct = if step { time_of_day::step } else { time_of_day::slew };
                            if let Err(error) =
                                correct(micros).and_then(|()| time_of_day::mark_synchronized())
                            {
                                self.pid1.send(&FromDev::Trouble(format!(
                                    "cannot set the clock: {error}"
                                )))?;
                            }
                        }
                        Incoming::Ping => {}
                        Incoming::Closed => return Ok(()),
                    },
                    KEY_UEVENTS => self.uevents()?,
                    key if wake.gone => {
                        if let Some(button) = self.buttons.take(key - KEY_BUTTON) {
                            self.poller.remove(&button)?;
                        }
                    }
                    key => {
                        if self.buttons.pressed(key - KEY_BUTTON) {
                            self.pid1.send(&FromDev::PowerButton)?;
                        }
                    }
                }
            }
            self.load_one()?;
            self.look_for_watchdog()?;
            if let Some((health, why)) = self.checkup.look(clock::boottime()) {
                self.pid1.send(&FromDev::Health(health, why))?;
            }
        }
    }

    /// Scans all devices that exist now: at the start, and after lost uevents.
    fn look_at_everything(&mut self) -> Result<()> {
        for module in self.index.modules_for_all() {
            self.want(&module);
        }
        // Processors contain their sensors, and share one alias.
        if let Ok(alias) = fs::read_to_string("/sys/devices/system/cpu/modalias") {
            self.want_for(alias.trim());
        }
        for (condition, module) in UNASKED {
            if Path::new(condition).exists() {
                self.want(module);
            }
        }
        for nic in children(Path::new("/sys/class/net")) {
            self.nic(&nic)?;
        }
        for input in children(Path::new("/sys/class/input")) {
            self.input(&input)?;
        }
        self.open_lines()
    }

    fn uevents(&mut self) -> Result<()> {
        let mut buffer = [0; 8192];
        loop {
            let len = match self.uevents.receive(&mut buffer) {
                Ok(len) => len,
                Err(error) if kodo_sys::would_block(&error) => return Ok(()),
                // Some events were lost: scan the present state instead.
                Err(_) => return self.look_at_everything(),
            };
            let Some(event) = Uevent::parse(&buffer[..len]) else {
                continue;
            };
            if let (true, Some(alias)) = (event.added, event.modalias) {
                self.want_for(alias);
            }
            let device = Path::new("/sys").join(event.path.trim_start_matches('/'));
            match (event.subsystem, event.added) {
                ("net", true) => self.nic(&device)?,
                ("net", false) => {
                    if let Some(index) = event.index {
                        self.nics.remove(&index);
                    }
                }
                ("input", true) => self.input(&device)?,
                ("tty", true) => self.open_lines()?,
                // The disk's controller has a driver now.
                ("block", true) => self.publish_devices()?,
                ("tty", false) => self.lost_line(event.name)?,
                _ => {}
            }
        }
    }

    /// Queues the modules for a device.
    fn want_for(&mut self, alias: &str) {
        for module in self.index.modules_for_new(alias) {
            self.want(&module);
        }
    }

    fn want(&mut self, module: &str) {
        // The disk helper loads these, because finding a disk may hang.
        let disk = self.index.kind(module) == Kind::Disk;
        if disk || !self.index.has(module) || !self.wanted.insert(module.to_owned()) {
            return;
        }
        let kind = self.index.kind(module);
        if let Some(postponed) = &mut self.postponed
            && kind == Kind::Watchdog
            && self.index.watchdog.as_deref() != Some(module)
        {
            postponed.push(module.to_owned());
            return;
        }
        let later = |other: &String| self.index.kind(other) > kind;
        let place = self.work.iter().position(later).unwrap_or(self.work.len());
        self.work.insert(place, module.to_owned());
    }

    fn load_one(&mut self) -> Result<()> {
        let Some(module) = self.work.pop_front() else {
            return self.settle();
        };
        let is_watchdog = |module: &String| self.index.kind(module) == Kind::Watchdog;
        if self.guarded && is_watchdog(&module) && !self.work.iter().all(is_watchdog) {
            // One watchdog is enough at first. The firmware may have started the others; their
            // drivers stop or feed them.
            self.work.push_back(module);
            return Ok(());
        }
        let mut lacks_device = false;
        for name in self.index.with_dependencies(&module) {
            match self.index.load(&name) {
                Ok(true) => self.loaded += 1,
                Ok(false) => {}
                // The driver found no device.
                Err(error) if matches!(kodo_sys::errno(&error), ENODEV | ENXIO) => {
                    lacks_device = true;
                }
                // It needs the symbols of such a driver, as amd64_edac does in a virtual machine.
                Err(error) if lacks_device && kodo_sys::errno(&error) == ENOENT => break,
                Err(error) => {
                    self.trouble(&format!("cannot load kernel module {name}: {error}"))?;
                    break;
                }
            }
        }
        Ok(())
    }

    /// Reports once that all modules are loaded.
    fn settle(&mut self) -> Result<()> {
        // Events caused by the last module may still arrive.
        if self.settled.is_some() {
            return Ok(());
        }
        self.uevents()?;
        if let Some(chosen) = self.index.watchdog.clone() {
            self.want(&chosen);
        } else if self.wanted.contains("ipmi_si") && watchdog::devices().is_empty() {
            // No alias selects the watchdog of the management controller, and it would take the
            // place of the first one.
            self.want("ipmi_watchdog");
        }
        if !self.work.is_empty() {
            return Ok(());
        }
        let now = clock::boottime();
        self.settled = Some(now);
        self.pid1.send(&FromDev::Settled {
            modules: self.loaded,
            took: now.saturating_sub(self.started),
        })?;
        for text in crash::last_words(Path::new("/sys/fs/pstore")) {
            self.pid1.send(&FromDev::LastWords { is_panic: text.contains(crash::PANIC), text })?;
        }
        self.publish_devices()
    }

    /// Sends PID 1 the list of PCI devices if it has changed. Sends nothing until the drivers of
    /// the boot are loaded.
    fn publish_devices(&mut self) -> Result<()> {
        let devices = devices::of(Path::new("/sys/bus/pci/devices"));
        if self.settled.is_none() || devices == self.devices {
            return Ok(());
        }
        self.devices.clone_from(&devices);
        self.pid1.send(&FromDev::Devices(devices))
    }

    fn nic(&mut self, device: &Path) -> Result<()> {
        if let Some(nic) = describe(device)
            && self.nics.insert(nic.index)
        {
            self.pid1.send(&FromDev::Nic(nic))?;
        }
        Ok(())
    }

    fn input(&mut self, device: &Path) -> Result<()> {
        if let Some((number, button)) = self.buttons.open(device) {
            self.poller.add(button, KEY_BUTTON + number, Interest::Read)?;
        }
        Ok(())
    }

    /// Opens the configured lines that exist and are not open yet.
    fn open_lines(&mut self) -> Result<()> {
        for position in 0..self.lines.len() {
            let (setup, open) = &self.lines[position];
            let path = Path::new("/dev").join(&setup.device);
            if *open || !path.exists() {
                continue;
            }
            let line = setup.line;
            match kodo_sys::tty::open_raw(&path, setup.baud) {
                Ok(tty) => {
                    self.lines[position].1 = true;
                    self.pid1.send_with(&FromDev::Line(line), Some(tty.as_fd()))?;
                }
                Err(error) => self.trouble(&format!("{}: {error}", path.display()))?,
            }
        }
        Ok(())
    }

    fn lost_line(&mut self, name: Option<&str>) -> Result<()> {
        for (setup, open) in &mut self.lines {
            if *open && name == Some(setup.device.as_str()) {
                *open = false;
                let line = setup.line;
                self.pid1.send(&FromDev::LineGone(line))?;
            }
        }
        Ok(())
    }

    fn look_for_watchdog(&mut self) -> Result<()> {
        let Some(search) = &mut self.search else {
            return Ok(());
        };
        let now = clock::boottime();
        let late = self.settled.is_some_and(|at| now >= at + GRACE);
        let Some((found, device)) = search.look(now, late, &mut self.index) else {
            return Ok(());
        };
        self.search = None;
        self.guarded = device.is_some();
        self.work.extend(self.postponed.take().into_iter().flatten());
        let device = device.as_ref().map(AsFd::as_fd);
        self.pid1.send_with(&found, device)
    }

    fn trouble(&mut self, text: &str) -> Result<()> {
        self.pid1.send(&FromDev::Trouble(text.into()))
    }
}

/// An Ethernet NIC of real or emulated hardware. `None` for loopback, bridges and the like.
fn describe(device: &Path) -> Option<Nic> {
    const ETHERNET: &str = "1";
    let read = |file: &str| {
        let text = fs::read_to_string(device.join(file)).ok()?;
        Some(text.trim().to_owned())
    };
    if read("type")? != ETHERNET || !device.join("device").exists() {
        return None;
    }
    Some(Nic {
        name: device.file_name()?.to_str()?.to_owned(),
        index: read("ifindex")?.parse().ok()?,
        mac: parse_mac(&read("address")?)?,
        pci: fs::canonicalize(device).ok().and_then(|path| pci_address(&path)),
    })
}

fn parse_mac(text: &str) -> Option<[u8; 6]> {
    let mut mac = [0; 6];
    let mut parts = text.split(':');
    for byte in &mut mac {
        *byte = u8::from_str_radix(parts.next()?, 16).ok()?;
    }
    parts.next().is_none().then_some(mac)
}

/// The last PCI address (`0000:00:03.0`) on the path to a device.
fn pci_address(path: &Path) -> Option<String> {
    let is_address = |name: &str| {
        let b = name.as_bytes();
        b.len() == 12
            && (b[4], b[7], b[10]) == (b':', b':', b'.')
            && b.iter().enumerate().all(|(i, c)| matches!(i, 4 | 7 | 10) || c.is_ascii_hexdigit())
    };
    let mut names = path.iter().rev().filter_map(|name| name.to_str());
    names.find(|name| is_address(name)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_pci_function_is_the_nic_s() {
        let path = Path::new("/sys/devices/pci0000:00/0000:00:1c.0/0000:02:00.1/virtio3/net/eth0");
        assert_eq!(pci_address(path).as_deref(), Some("0000:02:00.1"));
        assert_eq!(pci_address(Path::new("/sys/devices/virtual/net/lo")), None);
    }

    #[test]
    fn hardware_addresses() {
        assert_eq!(parse_mac("52:54:00:00:01:02"), Some([0x52, 0x54, 0, 0, 1, 2]));
        for wrong in ["", "52:54:00:00:01", "52:54:00:00:01:02:03", "52:54:00:00:01:zz"] {
            assert_eq!(parse_mac(wrong), None, "{wrong}");
        }
    }
}
