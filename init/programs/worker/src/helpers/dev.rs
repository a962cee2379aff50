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
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::{AsFd, Result, clock, time_of_day};

use self::button::Buttons;
use self::checkup::HealthMonitor;
use self::devices::Device;
use self::watchdog::WatchdogSearch;
use super::children;
use super::module_index::{DeviceClass, ModuleIndex};
use super::uevent::Uevent;
use crate::enrolled;

const KEY_PID1: u64 = 0;
const KEY_UEVENTS: u64 = 1;
/// Plus the button's number.
const KEY_BUTTON: u64 = 0x100;

/// Bytes of uevents that are buffered while a driver loads.
const UEVENT_BUFFER: usize = 4 << 20;
/// Time after coldplug in which a watchdog may still appear. Some are on a slow bus.
const WATCHDOG_GRACE: Duration = Duration::from_secs(3);
const ENOENT: i32 = 2;
const ENODEV: i32 = 19;
const ENXIO: i32 = 6;

/// Modules that no device alias selects. Each is loaded if the path before it exists.
const WITHOUT_ALIAS: [(&str, &str); 3] = [
    ("/proc", "af_packet"),
    ("/sys/class/input", "evdev"),
    ("/sys/firmware/efi/efivars", "efi_pstore"),
];

pub(crate) fn run(pid1: Link) -> Result<()> {
    Helper::new(pid1, ModuleIndex::of_this_kernel())?.serve()
}

struct Helper {
    pid1: Link,
    poller: Poller,
    uevents: Events,
    index: ModuleIndex,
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
    search: Option<WatchdogSearch>,
    /// Whether a watchdog was found.
    has_watchdog: bool,
    /// Watchdog drivers other than the configured one. They are loaded only after the search for a
    /// watchdog has ended, because they could take the configured watchdog's device name.
    postponed: Option<Vec<String>>,
    buttons: Buttons,
    checkup: HealthMonitor,
}

impl Helper {
    fn new(pid1: Link, index: ModuleIndex) -> Result<Helper> {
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
            has_watchdog: false,
            buttons: Buttons::default(),
            checkup: HealthMonitor::new(clock::boottime()),
        })
    }

    fn serve(&mut self) -> Result<()> {
        if let Some(why) = self.index.trouble.take() {
            self.report_error(&why)?;
        }
        self.scan_all_devices()?;
        let mut ready = EventBuffer::new();
        loop {
            let timeout = match (self.work.is_empty(), self.search.as_ref()) {
                (false, _) => Some(Duration::ZERO),
                (true, Some(search)) => search.wake_in(clock::boottime()),
                (true, None) => None,
            };
            let next_check = self.checkup.wake_in(clock::boottime());
            let timeout = Some(timeout.map_or(next_check, |timeout| timeout.min(next_check)));
            self.poller.wait(&mut ready, timeout)?;
            for wake in ready.iter() {
                match wake.key {
                    KEY_PID1 => match self.pid1.receive_one()? {
                        Incoming::Message(ToDev::Setup { lines, watchdog, softdog }, _) => {
                            self.lines = lines.into_iter().map(|line| (line, false)).collect();
                            self.search = Some(WatchdogSearch::new(watchdog, softdog));
                            self.open_lines()?;
                        }
                        Incoming::Message(ToDev::Enrol(token), running) => {
                            let done = enrolled::store_keys(running).map_err(|why| why.to_string());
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
                    KEY_UEVENTS => self.handle_uevents()?,
                    key if wake.gone => {
                        if let Some(button) = self.buttons.remove(key - KEY_BUTTON) {
                            self.poller.remove(&button)?;
                        }
                    }
                    key => {
                        if self.buttons.was_pressed(key - KEY_BUTTON) {
                            self.pid1.send(&FromDev::PowerButton)?;
                        }
                    }
                }
            }
            self.load_next_module()?;
            self.search_watchdog()?;
            if let Some((health, why)) = self.checkup.check_if_due(clock::boottime()) {
                self.pid1.send(&FromDev::Health(health, why))?;
            }
        }
    }

    /// Scans all devices that exist now: at the start, and after lost uevents.
    fn scan_all_devices(&mut self) -> Result<()> {
        for module in self.index.modules_for_all() {
            self.queue_module(&module);
        }
        // Processors contain their sensors, and share one alias.
        if let Ok(alias) = fs::read_to_string("/sys/devices/system/cpu/modalias") {
            self.queue_modules_for(alias.trim());
        }
        for (condition, module) in WITHOUT_ALIAS {
            if Path::new(condition).exists() {
                self.queue_module(module);
            }
        }
        for nic in children(Path::new("/sys/class/net")) {
            self.report_nic(&nic)?;
        }
        for input in children(Path::new("/sys/class/input")) {
            self.watch_if_power_button(&input)?;
        }
        self.open_lines()
    }

    fn handle_uevents(&mut self) -> Result<()> {
        let mut buffer = [0; 8192];
        loop {
            let len = match self.uevents.receive(&mut buffer) {
                Ok(len) => len,
                Err(error) if kodo_sys::would_block(&error) => return Ok(()),
                // Some events were lost: scan the present state instead.
                Err(_) => return self.scan_all_devices(),
            };
            let Some(event) = Uevent::parse(&buffer[..len]) else {
                continue;
            };
            if let (true, Some(alias)) = (event.added, event.modalias) {
                self.queue_modules_for(alias);
            }
            let device = Path::new("/sys").join(event.path.trim_start_matches('/'));
            match (event.subsystem, event.added) {
                ("net", true) => self.report_nic(&device)?,
                ("net", false) => {
                    if let Some(index) = event.index {
                        self.nics.remove(&index);
                    }
                }
                ("input", true) => self.watch_if_power_button(&device)?,
                ("tty", true) => self.open_lines()?,
                // The disk's controller has a driver now.
                ("block", true) => self.publish_devices()?,
                ("tty", false) => self.handle_line_removal(event.name)?,
                _ => {}
            }
        }
    }

    /// Queues the modules for a device.
    fn queue_modules_for(&mut self, alias: &str) {
        for module in self.index.modules_for_new(alias) {
            self.queue_module(&module);
        }
    }

    /// Queues a module for loading, in the order of its kind. Skips disk drivers and modules that
    /// were queued before.
    fn queue_module(&mut self, module: &str) {
        // The disk helper loads these, because finding a disk may hang.
        let disk = self.index.kind(module) == DeviceClass::Disk;
        if disk || !self.index.has(module) || !self.wanted.insert(module.to_owned()) {
            return;
        }
        let kind = self.index.kind(module);
        if let Some(postponed) = &mut self.postponed
            && kind == DeviceClass::Watchdog
            && self.index.watchdog.as_deref() != Some(module)
        {
            postponed.push(module.to_owned());
            return;
        }
        let later = |other: &String| self.index.kind(other) > kind;
        let place = self.work.iter().position(later).unwrap_or(self.work.len());
        self.work.insert(place, module.to_owned());
    }

    /// Loads the next queued module with its dependencies. If the queue is empty, reports that to
    /// PID 1.
    fn load_next_module(&mut self) -> Result<()> {
        let Some(module) = self.work.pop_front() else {
            return self.report_settled();
        };
        let is_watchdog = |module: &String| self.index.kind(module) == DeviceClass::Watchdog;
        if self.has_watchdog && is_watchdog(&module) && !self.work.iter().all(is_watchdog) {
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
                    self.report_error(&format!("cannot load kernel module {name}: {error}"))?;
                    break;
                }
            }
        }
        Ok(())
    }

    /// Reports once that all modules are loaded.
    fn report_settled(&mut self) -> Result<()> {
        // Events caused by the last module may still arrive.
        if self.settled.is_some() {
            return Ok(());
        }
        self.handle_uevents()?;
        if let Some(chosen) = self.index.watchdog.clone() {
            self.queue_module(&chosen);
        } else if self.wanted.contains("ipmi_si") && watchdog::devices().is_empty() {
            // No alias selects the watchdog of the management controller, and it would take the
            // place of the first one.
            self.queue_module("ipmi_watchdog");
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
        for text in crash::take_crash_lines(Path::new("/sys/fs/pstore")) {
            self.pid1.send(&FromDev::LastWords { is_panic: text.contains(crash::PANIC), text })?;
        }
        self.publish_devices()
    }

    /// Sends PID 1 the list of PCI devices if it has changed. Sends nothing until the drivers of
    /// the boot are loaded.
    fn publish_devices(&mut self) -> Result<()> {
        let devices = devices::list(Path::new("/sys/bus/pci/devices"));
        if self.settled.is_none() || devices == self.devices {
            return Ok(());
        }
        self.devices.clone_from(&devices);
        self.pid1.send(&FromDev::Devices(devices))
    }

    /// Reports a NIC to PID 1, unless PID 1 knows it already.
    fn report_nic(&mut self, device: &Path) -> Result<()> {
        if let Some(nic) = read_nic(device)
            && self.nics.insert(nic.index)
        {
            self.pid1.send(&FromDev::Nic(nic))?;
        }
        Ok(())
    }

    fn watch_if_power_button(&mut self, device: &Path) -> Result<()> {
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
                Err(error) => self.report_error(&format!("{}: {error}", path.display()))?,
            }
        }
        Ok(())
    }

    fn handle_line_removal(&mut self, name: Option<&str>) -> Result<()> {
        for (setup, open) in &mut self.lines {
            if *open && name == Some(setup.device.as_str()) {
                *open = false;
                let line = setup.line;
                self.pid1.send(&FromDev::LineGone(line))?;
            }
        }
        Ok(())
    }

    /// Continues the search for a watchdog, and sends PID 1 the result once there is one.
    fn search_watchdog(&mut self) -> Result<()> {
        let Some(search) = &mut self.search else {
            return Ok(());
        };
        let now = clock::boottime();
        let late = self.settled.is_some_and(|at| now >= at + WATCHDOG_GRACE);
        let Some((found, device)) = search.search_once(now, late, &mut self.index) else {
            return Ok(());
        };
        self.search = None;
        self.has_watchdog = device.is_some();
        self.work.extend(self.postponed.take().into_iter().flatten());
        let device = device.as_ref().map(AsFd::as_fd);
        self.pid1.send_with(&found, device)
    }

    fn report_error(&mut self, text: &str) -> Result<()> {
        self.pid1.send(&FromDev::Trouble(text.into()))
    }
}

/// An Ethernet NIC of real or emulated hardware. `None` for loopback, bridges and the like.
fn read_nic(device: &Path) -> Option<Nic> {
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
        let bytes = name.as_bytes();
        bytes.len() == 12
            && (bytes[4], bytes[7], bytes[10]) == (b':', b':', b'.')
            && bytes
                .iter()
                .enumerate()
                .all(|(at, byte)| matches!(at, 4 | 7 | 10) || byte.is_ascii_hexdigit())
    };
    let mut names = path.iter().rev().filter_map(|name| name.to_str());
    names.find(|name| is_address(name)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nic_has_the_innermost_pci_address_of_its_path() {
        let path = Path::new("/sys/devices/pci0000:00/0000:00:1c.0/0000:02:00.1/virtio3/net/eth0");
        assert_eq!(pci_address(path).as_deref(), Some("0000:02:00.1"));
        assert_eq!(pci_address(Path::new("/sys/devices/virtual/net/lo")), None);
    }

    #[test]
    fn mac_needs_six_hexadecimal_bytes() {
        assert_eq!(parse_mac("52:54:00:00:01:02"), Some([0x52, 0x54, 0, 0, 1, 2]));
        for wrong in ["", "52:54:00:00:01", "52:54:00:00:01:02:03", "52:54:00:00:01:zz"] {
            assert_eq!(parse_mac(wrong), None, "{wrong}");
        }
    }
}
